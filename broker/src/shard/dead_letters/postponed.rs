//! Dead letters that wait for disk space, or for the next batch when many messages expire at once.
//!
//! Their messages stay in their queues, but are not delivered to the group. See
//! `dispatch/lease/postponed.rs` in the core.

use std::collections::VecDeque;

use qwerq_core::dispatch::{DeadLetter, Reason};
use qwerq_core::entry::MESSAGES_PER_ENTRY_MAX;
use qwerq_core::{Millis, Proposal};
use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::store::Write;

use crate::limits::MOVED_BYTES;
use crate::shard::Shard;

/// The approximate size of a dead letter's headers, excluding its error.
const HEADER_BYTES: usize = 512;

/// The memory limit for postponed dead letters. Beyond it they keep their leases, so that their
/// consumers receive no further messages.
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// The postponed dead letters, oldest first.
#[derive(Default)]
pub(in crate::shard) struct Postponed {
    line: VecDeque<DeadLetter>,
    memory_bytes: usize,
    /// The approximate size of the dead letters that the next commit writes.
    pub(in crate::shard) admitted_bytes: usize,
}

impl Postponed {
    pub(in crate::shard) fn len(&self) -> usize {
        self.line.len()
    }
}

/// Returns the memory that a postponed dead letter takes.
fn memory_bytes(dead_letter: &DeadLetter) -> usize {
    size_of::<DeadLetter>() + dead_letter.error.len() + dead_letter.stack.len()
}

/// The error for a consumer that wants a confirmation of its reject or its last nack.
pub(in crate::shard) fn not_written_yet() -> wire::Error {
    ErrorCode::StorageFull.with(
        "the disk is almost full, so the message becomes a dead letter only when there is room; \
         if the broker restarts before that, it delivers the message again. Consume or purge \
         messages, or free some space",
    )
}

impl Shard {
    /// Adds a dead letter to the batch, or postpones it.
    pub(in crate::shard) fn propose_dead_letter(&mut self, now: Millis, dead_letter: DeadLetter) {
        // A consumer may be waiting for the commit of its reject or nack. Nobody waits for the dead
        // letters that the broker creates by itself.
        let is_awaited = matches!(dead_letter.reason, Reason::Rejected | Reason::MaxDeliveries);
        let is_its_turn = is_awaited
            || self.leader.postponed.line.is_empty()
                && self.leader.postponed.admitted_bytes < MOVED_BYTES;
        if is_its_turn && self.has_room_for(Write::DeadLetter) {
            return self.admit_to_batch(now, dead_letter);
        }
        self.leader.postponed.memory_bytes += memory_bytes(&dead_letter);
        self.leader
            .dispatch
            .postpone(&dead_letter, self.leader.postponed.memory_bytes <= MEMORY_BYTES_MAX);
        self.leader.postponed.line.push_back(dead_letter);
    }

    /// Adds a dead letter to the batch, and counts its estimated size.
    fn admit_to_batch(&mut self, now: Millis, dead_letter: DeadLetter) {
        let facts = self
            .state
            .queue(dead_letter.queue)
            .and_then(|queue| queue.messages().get(dead_letter.seq));
        self.leader.postponed.admitted_bytes +=
            facts.map_or(0, |facts| facts.size as usize) + dead_letter.error.len() + HEADER_BYTES;
        self.log.propose(now, Proposal::DeadLetter(Box::new(dead_letter)));
    }

    /// Whether there are postponed dead letters, and disk space to write them.
    pub(in crate::shard) fn may_resume_dead_letters(&self) -> bool {
        !self.leader.postponed.line.is_empty() && self.has_room_for(Write::DeadLetter)
    }

    /// Adds postponed dead letters to the batch, up to the limit of one turn.
    pub(in crate::shard) fn resume_dead_letters(&mut self, now: Millis) {
        for _ in 0..MESSAGES_PER_ENTRY_MAX {
            if !self.may_resume_dead_letters()
                || self.leader.postponed.admitted_bytes >= MOVED_BYTES
            {
                return;
            }
            let Some(dead_letter) = self.leader.postponed.line.pop_front() else { return };
            self.leader.postponed.memory_bytes -= memory_bytes(&dead_letter);
            if self.is_still_due(&dead_letter) {
                self.admit_to_batch(now, dead_letter);
            }
            if self.leader.postponed.line.is_empty() {
                self.leader.postponed.line = VecDeque::new();
                self.leader.dispatch.resume_expiry();
            }
        }
    }

    /// Whether a postponed dead letter must still be written, which requires that its message
    /// exists.
    fn is_still_due(&self, dead_letter: &DeadLetter) -> bool {
        self.leader.dispatch.is_postponed(dead_letter)
            && self
                .state
                .queue(dead_letter.queue)
                .is_some_and(|queue| queue.messages().has(dead_letter.seq))
    }

    /// Returns the number of dead letters that wait for disk space. More messages may have expired
    /// meanwhile.
    pub(in crate::shard) fn dead_letters_without_room(&self) -> u64 {
        if self.has_room_for(Write::DeadLetter) {
            return 0;
        }
        self.leader
            .postponed
            .line
            .iter()
            .filter(|dead_letter| self.is_still_due(dead_letter))
            .count() as u64
    }
}
