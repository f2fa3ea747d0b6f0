//! Finds the bad message of a batch that fails as a whole, without dead-lettering the good ones.
//!
//! - Messages that were in two crashes are cut into *parts*, which `lease/isolation.rs` delivers
//!   one at a time. That uses one consumer, so a group cuts only one batch at a time.
//! - A [key run](super::runs) that fails is cut into parts too, but only once.
//!
//! None of this is stored. After a restart a crash may repeat, which costs no good message its last
//! attempt.

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::Dispatch;
use crate::dispatch::consumers::subscription::Subscription;
use crate::dispatch::context::Context;
use crate::ids::Seq;
use crate::options::OnFailure;

/// The number of parts into which a failed batch is cut. Fewer parts would need more failures to
/// find a bad message, and more would cost more calls after a transient failure.
pub(crate) const PARTS: usize = 4;

/// With fewer attempts than this, no message has one to spare for the failure of a part.
pub(crate) const ATTEMPTS_MIN: u32 = 3;

/// Whether a group's crashed batches are cut into parts. A queue that retries forever has no last
/// attempt to protect.
pub(crate) fn cuts_crashed_batches(context: Context<'_>) -> bool {
    context.rules().max_deliveries() >= ATTEMPTS_MIN
        && context.queue.on_failure() != OnFailure::RetryForever
}

/// Cuts `seqs` into at most `count` parts of equal length.
pub(crate) fn parts(seqs: &[Seq], count: usize) -> impl Iterator<Item = &[Seq]> {
    seqs.chunks(seqs.len().div_ceil(count).max(1))
}

/// The unsettled messages of a group that were in a crashed batch.
#[derive(Debug, Default)]
pub(crate) struct FailedBatches {
    /// Messages that a batcher held when it crashed.
    crashed: BTreeSet<Seq>,
    /// Messages that wait to be delivered in a part, each with the last message of that part.
    pub(crate) part_ends: BTreeMap<Seq, Seq>,
    /// The last message of the part that is being delivered.
    pub(crate) current_end: Option<Seq>,
}

impl FailedBatches {
    /// Drops the state of a settled message.
    #[inline]
    pub(crate) fn forget(&mut self, seq: Seq) {
        if !self.crashed.is_empty() {
            self.crashed.remove(&seq);
            self.part_ends.remove(&seq);
        }
    }

    /// Drops the state of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.crashed = self.crashed.split_off(&to);
        self.part_ends = self.part_ends.split_off(&to);
    }
}

impl Dispatch {
    /// Records the messages of a crashed batcher, and cuts those that were in an earlier crash into
    /// parts. A first crash changes no batch, because most crashes are not a message's fault.
    pub(crate) fn split_crashed_batch(&mut self, batcher: &Subscription) {
        let live = self.groups.get_mut(&batcher.group).expect("a subscription's group exists");
        let mut repeated = Vec::new();
        for counter in self.leases.of(batcher.leases) {
            if let Some(lease) = self.leases.get(counter).filter(|lease| !lease.settling)
                && !live.failed.crashed.insert(lease.seq)
                && !live.follows_in_run(lease.seq)
            {
                repeated.push(lease.seq);
            }
        }

        // If a whole fleet crashes, its other batches must not queue up for one consumer.
        let held_part = batcher.reserved;
        if !held_part && !live.failed.part_ends.is_empty() {
            return;
        }

        // The oldest message has paid for the crash, so it must not be in the next one by chance.
        let (oldest, others) = repeated.split_at_mut_checked(1).unwrap_or_default();
        others.sort_unstable();
        for part in parts(oldest, 1).chain(parts(others, PARTS)) {
            let end = *part.last().expect("a part is not empty");
            live.failed.part_ends.extend(part.iter().map(|seq| (*seq, end)));
        }
    }
}
