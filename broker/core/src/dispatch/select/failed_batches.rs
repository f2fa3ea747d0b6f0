//! Finds the bad message of a batch that fails as a whole, without dead-lettering the good ones.
//!
//! - Before its last attempt, which a client runs alone, a message has a *shared try* in an
//!   ordinary batch. It repeats the previous attempt's number, so its failure counts no attempt. After
//!   an outage, batches are therefore full.
//! - Messages that were in two crashes are cut into *parts*, which `deliver/isolation.rs` delivers
//!   one at a time. That uses one consumer, so a group cuts only one batch at a time.
//! - A [key run](super::runs) that fails is cut into parts too, but only once.
//!
//! None of this is stored. After a restart a shared try or a crash may repeat, which costs no good
//! message its last attempt.

use std::collections::BTreeMap;

use crate::dispatch::context::Context;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::ids::Seq;
use crate::options::OnFailure;

/// The number of parts into which a failed batch is cut. Fewer parts would need more failures to
/// find a bad message, and more would cost more calls after a transient failure.
pub(crate) const PARTS: usize = 4;

/// With fewer attempts than this, each try counts. Such a queue has asked for few repetitions.
pub(crate) const ATTEMPTS_MIN: u32 = 3;

/// Whether a group's batches get tries that count no attempt. A queue that retries forever has no
/// last attempt to protect.
pub(crate) fn has_free_tries(context: Context<'_>) -> bool {
    context.rules().max_deliveries() >= ATTEMPTS_MIN
        && context.queue.on_failure() != OnFailure::RetryForever
}

/// Cuts `seqs` into at most `count` parts of equal length.
pub(crate) fn parts(seqs: &[Seq], count: usize) -> impl Iterator<Item = &[Seq]> {
    seqs.chunks(seqs.len().div_ceil(count).max(1))
}

/// The parts of a group's crashed batch.
#[derive(Debug, Default)]
pub(crate) struct FailedBatches {
    /// Messages that wait to be delivered in a part, each with the last message of that part.
    pub(crate) part_ends: BTreeMap<Seq, Seq>,
    /// The last message of the part that is being delivered.
    pub(crate) current_end: Option<Seq>,
}

impl GroupDispatch {
    /// Whether the last attempt of a message must be preceded by a shared try. A suspect has none,
    /// because it might crash the batch.
    pub(crate) fn owes_shared_try(&self, context: Context<'_>, seq: Seq) -> bool {
        has_free_tries(context)
            && !self.histories.get(seq).has_used_shared_try
            && !self.is_suspect(context, seq)
    }

    /// Records the messages of a crashed batcher, oldest first, and cuts those that were in an
    /// earlier crash into parts. A first crash changes no batch, because most crashes are not a
    /// message's fault. `is_part` is whether the batcher held a part already.
    pub(crate) fn split_crashed_batch(&mut self, seqs: impl Iterator<Item = Seq>, is_part: bool) {
        let mut repeated = Vec::new();
        for seq in seqs {
            let before = self.histories.update(seq, |it| it.was_in_crashed_batch = true);
            if before.was_in_crashed_batch && !self.follows_in_run(seq) {
                repeated.push(seq);
            }
        }

        // If a whole fleet crashes, its other batches must not queue up for one consumer.
        if !is_part && !self.failed.part_ends.is_empty() {
            return;
        }

        // The oldest message has paid for the crash, so it must not be in the next one by chance.
        let (oldest, others) = repeated.split_at_mut_checked(1).unwrap_or_default();
        others.sort_unstable();
        for part in parts(oldest, 1).chain(parts(others, PARTS)) {
            let end = *part.last().expect("a part is not empty");
            self.failed.part_ends.extend(part.iter().map(|seq| (*seq, end)));
        }
    }
}
