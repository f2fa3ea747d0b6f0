//! [`Histories`]: what has happened to a group's unsettled messages, as far as it affects their
//! later deliveries. None of it is stored.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use crate::dispatch::context::Context;
use crate::dispatch::verdict::{FAILED_ATTEMPTS_MAX, Place};
use crate::group::Attempt;
use crate::ids::{Millis, Seq, SessionId};

/// The history of one message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// Its place until its next delivery.
    pub(crate) place: Place,
    /// Until its next delivery, the serial of the consumer whose stop cut off its job.
    pub(crate) cut_off_by: Option<NonZeroU64>,
    /// How often it was recalled in its current attempt from a slot that looked free.
    pub(crate) bounces: u8,
    /// How many of its latest attempts in a row a timeout or a crash has ended.
    pub(crate) lost_attempts: u8,
    /// A connection was lost while it may have been waiting for a shared slot.
    pub(crate) was_lost_waiting: bool,
    /// A batcher held it when it crashed.
    pub(crate) was_in_crashed_batch: bool,
    /// Its shared try has failed.
    pub(crate) has_used_shared_try: bool,
    /// It has left its backoff for an extra try (`lease/extra_tries.rs`).
    pub(crate) is_tried_early: bool,
}

impl History {
    /// Infers the history of a message from its stored attempts, or `None` if it has none.
    fn restore(attempt: &Attempt, now: Millis) -> Option<History> {
        let kept = History { place: Place::Kept, ..History::default() };
        if attempt.suspect {
            // Which of its attempts were lost is not stored, so all count.
            let lost_attempts = u8::try_from(attempt.ended).unwrap_or(u8::MAX);
            return Some(History { lost_attempts, ..kept });
        }

        // A job that a graceful stop has cut off is stored like any other nack without a delay.
        let may_be_cut_off =
            (1..=FAILED_ATTEMPTS_MAX).contains(&attempt.ended) && attempt.not_before <= now;
        may_be_cut_off.then_some(kept)
    }

    /// Counts a lost attempt, or resets that count after any other retry.
    pub(crate) fn count_retry(&mut self, is_lost: bool) {
        self.lost_attempts = if is_lost { self.lost_attempts.saturating_add(1) } else { 0 };
    }
}

/// The attempts in a row that a message has lost while it was delivered alone.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LostAlone {
    /// The number of timeouts and crashes.
    pub(crate) attempts: u32,
    /// The number of crashes, without those that no success separates from the previous one.
    pub(crate) crashes: u32,
    /// The group's count of acks at the last of those crashes.
    acks_at_crash: u64,
}

impl LostAlone {
    /// Returns the counts after another lost attempt. `acks` is the group's count of acks.
    pub(crate) fn after(mut self, is_crash: bool, acks: u64) -> LostAlone {
        self.attempts = self.attempts.saturating_add(1);
        if is_crash && (self.crashes == 0 || acks > self.acks_at_crash) {
            self.crashes = self.crashes.saturating_add(1);
            self.acks_at_crash = acks;
        }
        self
    }
}

/// The histories of a group's messages. Most messages have none.
#[derive(Debug, Default)]
pub(crate) struct Histories {
    /// No record has only default values.
    records: BTreeMap<Seq, History>,
    /// The connection that last failed or snoozed each message, or kept it waiting. After an outage
    /// millions of messages have one and no other history, so it is not in their records.
    pub(crate) avoided: BTreeMap<Seq, SessionId>,
    /// Few messages have these counts, and `status` lists them.
    pub(crate) lost_alone: BTreeMap<Seq, LostAlone>,
}

impl Histories {
    /// Infers the histories of a rebuilt group from its stored attempts.
    pub(crate) fn restore(Context { queue, group, now }: Context<'_>) -> Histories {
        // Pulls with receipts let leases time out on purpose.
        if queue.options.receipt_key.is_some() {
            return Histories::default();
        }

        let attempts = group.attempts().iter();
        let records = attempts.filter_map(|(seq, it)| Some((*seq, History::restore(it, now)?)));
        // Collecting fills the nodes of a tree, where inserting leaves them half empty.
        Histories { records: records.collect(), ..Histories::default() }
    }

    /// Whether no message has a history.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the history of a message.
    #[inline]
    pub(crate) fn get(&self, seq: Seq) -> History {
        self.records.get(&seq).copied().unwrap_or_default()
    }

    /// Changes the history of a message, and returns the previous one.
    #[inline]
    pub(crate) fn update(&mut self, seq: Seq, change: impl FnOnce(&mut History)) -> History {
        let before = self.get(seq);
        let mut after = before;
        change(&mut after);

        if after != History::default() {
            self.records.insert(seq, after);
        } else if after != before {
            self.records.remove(&seq);
        }
        before
    }

    /// Drops the history of a settled message.
    #[inline]
    pub(crate) fn forget(&mut self, seq: Seq) {
        if !self.records.is_empty() {
            self.records.remove(&seq);
        }
        if !self.avoided.is_empty() {
            self.avoided.remove(&seq);
        }
        if !self.lost_alone.is_empty() {
            self.lost_alone.remove(&seq);
        }
    }

    /// Drops the histories of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.records = self.records.split_off(&to);
        self.avoided = self.avoided.split_off(&to);
        self.lost_alone = self.lost_alone.split_off(&to);
    }
}
