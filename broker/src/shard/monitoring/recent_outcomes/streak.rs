//! [`Streak`]: the messages that have begun to fail since a group's last success. A quiet queue
//! never has enough failures for an outage, so it is judged by these.

use qwerq_core::dispatch::GRACE_MS;
use qwerq_core::{Group, Millis, Seq};

use super::{SAMPLED_MAX, is_failing};
use crate::metrics::Occurrences;

/// Failures without a success in between.
#[derive(Debug, Default)]
pub(super) struct Streak {
    /// When its first message failed.
    since: Millis,
    /// Its first few messages, each with whether it has failed more than once.
    messages: Vec<(Seq, bool)>,
    /// How many of their attempts are known to have failed, for the messages that were deleted.
    lost_attempts: u64,
    lost_at: Millis,
}

impl Streak {
    /// Adds a message that has failed for the first time. If the earlier ones are gone, the streak
    /// starts again.
    pub(super) fn begin(&mut self, group: &Group, now: Millis, seq: Seq) {
        let is_full = self.messages.len() == SAMPLED_MAX;
        if is_full && self.messages.iter().any(|(seq, _)| !group.is_settled(*seq)) {
            return;
        }
        self.messages.retain(|(seq, _)| !group.is_settled(*seq));
        if self.messages.is_empty() && self.recent_losses(now) == 0 {
            *self = Streak { since: now, ..Streak::default() };
        }
        self.messages.push((seq, false));
    }

    /// Counts another failure of a message, unless it began to fail before the streak.
    pub(super) fn fail_again(&mut self, seq: Seq) {
        if let Some((_, is_repeated)) = self.messages.iter_mut().find(|(it, _)| *it == seq) {
            *is_repeated = true;
        }
    }

    /// Counts a message that is deleted while it fails.
    pub(super) fn lose(&mut self, now: Millis, seq: Seq) {
        if let Some(is_repeated) = self.remove(seq) {
            self.lost_attempts += 1 + u64::from(is_repeated);
            self.lost_at = now;
        }
    }

    /// Stops counting a message, and returns whether it has failed more than once.
    pub(super) fn remove(&mut self, seq: Seq) -> Option<bool> {
        let at = self.messages.iter().position(|(it, _)| *it == seq)?;
        Some(self.messages.swap_remove(at).1)
    }

    /// Ends the streak after a success.
    #[inline]
    pub(super) fn end(&mut self) {
        self.messages.clear();
        self.lost_attempts = 0;
    }

    /// Returns when the streak began, if the group has failed repeatedly, and for longer than a short
    /// interruption. A message that has failed once does not count while its retry may succeed.
    pub(super) fn lasts_since(&self, group: &Group, now: Millis) -> Option<Millis> {
        let mut failures = self.recent_losses(now);
        for (seq, is_repeated) in &self.messages {
            if let Some(attempt) = group.attempts().get(seq).filter(|attempt| is_failing(attempt)) {
                failures += if *is_repeated { 2 } else { u64::from(attempt.not_before > now) };
            }
        }
        (failures >= 2 && now >= self.since + GRACE_MS).then_some(self.since)
    }

    fn recent_losses(&self, now: Millis) -> u64 {
        if now < self.lost_at + Occurrences::RECENT_MS { self.lost_attempts } else { 0 }
    }
}
