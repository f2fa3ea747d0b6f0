//! Suspects: messages that may crash their consumers. `deliver/isolation.rs` delivers them alone.
//!
//! If an outage crashes the consumers, many sound messages become suspects, and delivering each
//! alone would stall the group after it recovers. So when a suspect is acknowledged, the others
//! that have crashed no more often are *cleared*: they are delivered normally again. If one of them
//! or another suspect then crashes, all are suspects once more. A message that really causes
//! crashes soon has the highest count, so it stays a suspect.
//!
//! A suspect that also crashes alone is a *poison message*. `status` names it, and `verdict.rs` gives
//! it up early.

use crate::dispatch::context::Context;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::select::history::LostAlone;
use crate::dispatch::select::lanes::Slot;
use crate::dispatch::verdict::LOST_ATTEMPTS_MAX;
use crate::group::Group;
use crate::ids::{Millis, Seq, SubscriptionKey};
use crate::options::OnFailure;
use crate::queue::Queue;

/// A message that waits to be delivered alone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suspect {
    pub(crate) lane: Slot,
    /// When a consumer was first reserved for it. A limit may end each reservation at once, so its
    /// wait counts from then.
    pub(crate) reserved_since: Option<Millis>,
    /// When it first let other messages go ahead.
    pub(crate) yields_since: Option<Millis>,
}

impl Suspect {
    /// Creates a suspect that has just become due.
    pub(crate) fn new(lane: Slot) -> Suspect {
        Suspect { lane, reserved_since: None, yields_since: None }
    }
}

/// The state of the group's current isolation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// A consumer receives no new messages until it is idle, or until the deadline.
    Reserved {
        /// The reserved consumer.
        consumer: SubscriptionKey,
        /// The suspect that it is reserved for.
        suspect: Seq,
        /// When the suspect is delivered even if the consumer is not idle.
        until: Millis,
    },
    /// The suspect is leased.
    Running {
        /// The lease's counter. For a part of a crashed batch, that of its newest lease.
        counter: u64,
    },
}

impl GroupDispatch {
    /// Whether a returned message joins the suspects, to go alone or in a part of a crashed batch.
    pub(crate) fn needs_isolation(&self, context: Context<'_>, seq: Seq) -> bool {
        self.is_suspect(context, seq) || self.failed.part_ends.contains_key(&seq)
    }

    /// Whether the next delivery of a message must be isolated.
    pub(crate) fn is_suspect(&self, context: Context<'_>, seq: Seq) -> bool {
        self.keeps_crashing(seq) || is_last_of_suspect(context.queue, context.group, seq)
    }

    /// Whether a message has lost so many attempts in a row that each further one is isolated, and
    /// is not cleared.
    pub(crate) fn keeps_crashing(&self, seq: Seq) -> bool {
        let lost = self.histories.get(seq).lost_attempts;
        u32::from(lost) > LOST_ATTEMPTS_MAX && lost > self.cleared_attempts
    }

    /// Clears the suspects that have lost no more attempts than an acknowledged message.
    pub(crate) fn clear_suspects_like(&mut self, acked: Seq) {
        if self.keeps_crashing(acked) {
            self.cleared_attempts = self.histories.get(acked).lost_attempts;
            self.review();
        }
    }

    /// Makes the cleared messages suspects again, if the attempt that `seq` has just ended is one
    /// crash too many.
    pub(crate) fn renew_suspicion(&mut self, seq: Seq) {
        let lost = self.histories.get(seq).lost_attempts;
        if self.cleared_attempts > 0 && u32::from(lost) > LOST_ATTEMPTS_MAX {
            self.cleared_attempts = 0;
            self.review();
        }
    }

    /// Whether a message has lost another attempt after it [kept crashing](Self::keeps_crashing).
    pub(crate) fn has_crashed_again(&self, seq: Seq) -> bool {
        u32::from(self.histories.get(seq).lost_attempts) > LOST_ATTEMPTS_MAX + 1
    }

    /// Returns the counts that a message would have after losing this lease, or `None` if it was not
    /// delivered alone.
    pub(crate) fn after_loss(&self, counter: u64, seq: Seq, is_crash: bool) -> Option<LostAlone> {
        if self.isolation != Some(Isolation::Running { counter }) || self.is_delivering_part() {
            return None;
        }
        let before = self.histories.lost_alone.get(&seq).copied().unwrap_or_default();
        Some(before.after(is_crash, self.settled.acks))
    }

    /// Whether a consumer holds a part of a crashed batch.
    pub(crate) fn is_delivering_part(&self) -> bool {
        matches!(self.isolation, Some(Isolation::Running { .. }))
            && self.failed.current_end.is_some()
    }
}

/// Whether the next attempt is the last, and an earlier one ended by a timeout or a disconnect.
fn is_last_of_suspect(queue: &Queue, group: &Group, seq: Seq) -> bool {
    !group.attempts().is_empty()
        && queue.on_failure() != OnFailure::RetryForever
        && group.attempts().get(&seq).is_some_and(|attempt| {
            attempt.suspect && attempt.ended + 1 >= queue.rules(group).max_deliveries()
        })
}
