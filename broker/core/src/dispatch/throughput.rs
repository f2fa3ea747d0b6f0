//! Measures how fast a consumer or group settles messages, at the cost of a few additions per
//! settlement.
//!
//! It does not affect deliveries. `inspect/` reads it.

use crate::ids::Millis;

/// The minimum length of a period. Recent measurements cover the current and the previous period.
const PERIOD_MS: Millis = 30_000;

/// A group remembers its longest ack time for between one and two times this duration.
const LONGEST_KEPT_MS: Millis = 3_600_000;

/// Totals for the deliveries that were settled since some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Settlements {
    /// When work on the first delivery began.
    pub since: Millis,
    /// The number of deliveries, including failed attempts.
    pub count: u64,
    /// How many of them left the backlog, by an ack, as a dead letter or by being dropped. Only a
    /// group counts these.
    pub finished: u64,
    /// The sum of their times from delivery to settlement.
    pub held_ms: u64,
    /// Like `held_ms`, without the time spent waiting in the consumer's prefetch.
    pub worked_ms: u64,
}

impl Settlements {
    /// Returns the mean time from delivery to settlement.
    #[must_use]
    pub fn mean_held_ms(&self) -> Option<u64> {
        self.held_ms.checked_div(self.count)
    }

    /// Returns the mean handler time per message.
    #[must_use]
    pub fn mean_worked_ms(&self) -> Option<u64> {
        self.worked_ms.checked_div(self.count)
    }
}

/// The recent settlements of a consumer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Throughput {
    current: Settlements,
    previous: Settlements,
    /// The time of the last settlement, or 0 if there was none.
    pub(crate) last_at: Millis,
}

impl Throughput {
    /// Counts a settlement by a consumer that was handling `at_once` messages. Returns the
    /// estimated handler time.
    #[inline]
    pub(crate) fn note(&mut self, granted_at: Millis, now: Millis, at_once: u32) -> u64 {
        // The broker cannot see when a handler starts. It attributes the time since the last
        // settlement to all messages in progress.
        let began = granted_at.max(self.last_at);
        if self.current.count == 0 || now >= self.current.since + PERIOD_MS {
            self.previous = std::mem::replace(
                &mut self.current,
                Settlements { since: began, ..Settlements::default() },
            );
        }
        self.current.count += 1;
        self.current.held_ms += now.saturating_sub(granted_at);
        let worked_ms = now.saturating_sub(began) * u64::from(at_once);
        self.current.worked_ms += worked_ms;
        self.last_at = now;
        worked_ms
    }

    /// Returns the totals of the current and the previous period.
    pub(crate) fn recent(&self) -> Settlements {
        let current = self.current;
        let previous = self.previous;
        Settlements {
            since: if previous.count == 0 { current.since } else { previous.since },
            count: previous.count + current.count,
            finished: previous.finished + current.finished,
            held_ms: previous.held_ms + current.held_ms,
            worked_ms: previous.worked_ms + current.worked_ms,
        }
    }
}

/// The settlements of a group since the broker started.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GroupThroughput {
    pub(crate) throughput: Throughput,
    pub(crate) count: u64,
    pub(crate) acks: u64,
    pub(crate) held_ms: u64,
    pub(crate) worked_ms: u64,
    /// The longest time to an ack since `longest_since`, and in the period before.
    longest_ms: [u64; 2],
    longest_since: Millis,
    /// When a message last finished.
    finished_at: Millis,
}

impl GroupThroughput {
    /// Counts a settlement of a message that was leased at `granted_at`.
    #[inline]
    pub(crate) fn note(&mut self, granted_at: Millis, now: Millis, is_acked: bool) {
        let held_ms = now.saturating_sub(granted_at);
        self.throughput.note(granted_at, now, 1);
        self.count += 1;
        self.held_ms += held_ms;
        if is_acked {
            self.acks += 1;
            if now >= self.longest_since + LONGEST_KEPT_MS {
                self.longest_ms = [0, self.longest_ms[0]];
                self.longest_since = now;
            }
            self.longest_ms[0] = self.longest_ms[0].max(held_ms);
        }
    }

    /// Counts the settlement that was just noted as the end of its message.
    #[inline]
    pub(crate) fn note_finished(&mut self) {
        self.throughput.current.finished += 1;
        self.finished_at = self.throughput.last_at;
    }

    /// Returns the recent totals at `now`.
    ///
    /// Periods end only with a settlement, which a release is not. So finished messages no longer
    /// count once the group has finished none for far longer than a delivery takes.
    pub(crate) fn recent(&self, now: Millis) -> Settlements {
        let mut recent = self.throughput.recent();
        let allowed_ms = (2 * PERIOD_MS).max(3 * recent.mean_held_ms().unwrap_or(0));
        if now.saturating_sub(self.finished_at) > allowed_ms {
            recent.finished = 0;
        }
        recent
    }

    /// Returns the longest recent time from a delivery to its ack.
    pub(crate) fn longest_ms(&self) -> u64 {
        self.longest_ms[0].max(self.longest_ms[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handler_time_excludes_the_wait_in_the_prefetch() {
        let mut throughput = Throughput::default();
        (1..=10).for_each(|n| _ = throughput.note(1_000, 1_000 + n * 350, 1));
        assert_eq!(
            (throughput.recent().mean_worked_ms(), throughput.recent().mean_held_ms()),
            (Some(350), Some(1_925))
        );
    }

    #[test]
    fn recent_handler_time_follows_a_consumer_that_slows_down() {
        let mut throughput = Throughput::default();
        (1..=100_000).for_each(|now| _ = throughput.note(now - 1, now, 4));
        assert_eq!(throughput.recent().mean_worked_ms(), Some(4));
        (1..=61)
            .map(|n| 100_000 + n * 1_000)
            .for_each(|now| _ = throughput.note(now - 4_000, now, 4));
        assert_eq!(throughput.recent().mean_worked_ms(), Some(4_000));
    }
}
