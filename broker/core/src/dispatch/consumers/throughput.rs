//! Measures how fast a consumer or group settles messages, at the cost of a few additions per
//! settlement.
//!
//! It does not affect deliveries. `inspect/` reads it.

use crate::ids::Millis;

/// The recent figures cover the period that runs and the one before it. A period lasts at least
/// this long.
const PERIOD_MS: Millis = 30_000;

/// A group remembers its longest time for this long at least, and for twice as long at most.
const LONGEST_KEPT_MS: Millis = 3_600_000;

/// The deliveries that were settled since a time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Settlements {
    /// When the work on the first one began.
    pub since: Millis,
    /// How many they are. An attempt that failed counts too.
    pub count: u64,
    /// The sum of their times from delivery to settlement.
    pub held_ms: u64,
    /// The same without the time that they waited in the consumer's prefetch.
    pub worked_ms: u64,
}

impl Settlements {
    /// The mean time from delivery to settlement.
    #[must_use]
    pub fn mean_held_ms(&self) -> Option<u64> {
        self.held_ms.checked_div(self.count)
    }

    /// The mean time that a handler took for a message.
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
    /// When the last one was. 0: there was none.
    pub(crate) last_at: Millis,
}

impl Throughput {
    /// Counts a settlement of a consumer that worked on `at_once` messages. Returns the time of its
    /// handler.
    #[inline]
    pub(crate) fn note(&mut self, granted_at: Millis, now: Millis, at_once: u32) -> u64 {
        // The broker does not see when a handler begins. The time since the last settlement went
        // into all messages in progress.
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

    pub(crate) fn recent(&self) -> Settlements {
        let current = self.current;
        let previous = self.previous;
        Settlements {
            since: if previous.count == 0 { current.since } else { previous.since },
            count: previous.count + current.count,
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
    pub(crate) held_ms: u64,
    pub(crate) worked_ms: u64,
    /// The longest time until an ack since `longest_since`, and in the time before.
    longest_ms: [u64; 2],
    longest_since: Millis,
}

impl GroupThroughput {
    #[inline]
    pub(crate) fn note(&mut self, granted_at: Millis, now: Millis, is_acked: bool) {
        let held_ms = now.saturating_sub(granted_at);
        self.throughput.note(granted_at, now, 1);
        self.count += 1;
        self.held_ms += held_ms;
        if is_acked {
            if now >= self.longest_since + LONGEST_KEPT_MS {
                (self.longest_ms, self.longest_since) = ([0, self.longest_ms[0]], now);
            }
            self.longest_ms[0] = self.longest_ms[0].max(held_ms);
        }
    }

    /// The longest time after which a message was still acknowledged lately.
    pub(crate) fn longest_ms(&self) -> u64 {
        self.longest_ms[0].max(self.longest_ms[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_in_a_prefetch_is_not_the_time_of_the_handler() {
        let mut throughput = Throughput::default();
        (1..=10).for_each(|n| _ = throughput.note(1_000, 1_000 + n * 350, 1));
        assert_eq!(
            (throughput.recent().mean_worked_ms(), throughput.recent().mean_held_ms()),
            (Some(350), Some(1_925))
        );
    }

    #[test]
    fn the_figures_follow_a_consumer_that_becomes_slow() {
        let mut throughput = Throughput::default();
        (1..=100_000).for_each(|now| _ = throughput.note(now - 1, now, 4));
        assert_eq!(throughput.recent().mean_worked_ms(), Some(4));
        (1..=61)
            .map(|n| 100_000 + n * 1_000)
            .for_each(|now| _ = throughput.note(now - 4_000, now, 4));
        assert_eq!(throughput.recent().mean_worked_ms(), Some(4_000));
    }
}
