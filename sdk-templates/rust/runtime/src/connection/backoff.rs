//! Reconnect delays: exponential backoff with full jitter.

use std::time::Duration;

use crate::settings::Reconnect;

/// The backoff resets after a connection has lasted this long.
const GOOD_CONNECTION: Duration = Duration::from_secs(5);

/// The maximum number of immediate reconnects without a stable connection in between.
const SKIPPED_MAX: u32 = 8;

/// The maximum delay while no broker is ready, unless the program has set a policy.
const OUTAGE_PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Backoff {
    policy: Reconnect,
    /// Whether the program has left the delays to the client.
    is_default: bool,
    /// The delay is between zero and `first * 2^doublings`.
    doublings: u32,
    failures: u32,
    /// Whether the next attempt is made at once.
    is_immediate: bool,
    /// The number of such attempts since the last stable connection.
    skipped: u32,
}

impl Backoff {
    pub(crate) fn new(policy: Option<Reconnect>) -> Backoff {
        Backoff {
            policy: policy.unwrap_or_default(),
            is_default: policy.is_none(),
            doublings: 0,
            failures: 0,
            is_immediate: false,
            skipped: 0,
        }
    }

    /// Whether the client closes after a number of failed attempts.
    pub(crate) fn is_limited(&self) -> bool {
        self.policy.attempts.is_some()
    }

    /// Like [`Backoff::next`], after an attempt that found no broker that was ready.
    pub(crate) fn next_in_outage(&mut self) -> Option<Duration> {
        if self.is_default && self.longest() > OUTAGE_PAUSE_MAX {
            return Some(jitter(OUTAGE_PAUSE_MAX));
        }
        self.next()
    }

    /// Returns the next delay, or `None` when the attempts are exhausted.
    pub(crate) fn next(&mut self) -> Option<Duration> {
        if self.policy.attempts.is_some_and(|attempts| self.failures >= attempts) {
            return None;
        }
        if std::mem::take(&mut self.is_immediate) {
            return Some(Duration::ZERO);
        }
        self.failures += 1;
        let longest = self.longest();
        self.doublings += 1;
        Some(jitter(longest))
    }

    /// Adds an attempt without delay, unless connections keep breaking.
    pub(crate) fn skip_next_delay(&mut self) {
        self.is_immediate = self.skipped < SKIPPED_MAX;
        self.skipped += u32::from(self.is_immediate);
    }

    /// Lets the last attempt count neither toward the limit nor toward the delay.
    pub(crate) fn refund(&mut self) {
        self.failures = self.failures.saturating_sub(1);
        self.doublings = self.doublings.saturating_sub(1);
    }

    /// Resets the failure count. The delay resets only once the connection has proved stable.
    pub(crate) fn connected(&mut self) {
        self.failures = 0;
    }

    /// Records how long a lost connection lasted.
    pub(crate) fn connected_for(&mut self, lasted: Duration) {
        if lasted >= GOOD_CONNECTION {
            self.doublings = 0;
            self.skipped = 0;
        }
    }

    fn longest(&self) -> Duration {
        let factor = 1_u32.checked_shl(self.doublings).unwrap_or(u32::MAX);
        self.policy.first.saturating_mul(factor).min(self.policy.max)
    }
}

/// Returns a random duration up to `most`.
pub(crate) fn jitter(most: Duration) -> Duration {
    let micros = u64::try_from(most.as_micros()).unwrap_or(u64::MAX);
    Duration::from_micros(rand::random_range(0..=micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(attempts: Option<u32>) -> Reconnect {
        Reconnect { first: Duration::from_millis(100), max: Duration::from_secs(10), attempts }
    }

    #[test]
    fn waits_double_up_to_the_limit_and_start_again_after_a_good_connection() {
        let mut backoff = Backoff::new(Some(policy(None)));
        for longest_ms in [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000] {
            assert_eq!(backoff.longest(), Duration::from_millis(longest_ms));
            assert!(backoff.next().expect("no limit") <= Duration::from_millis(longest_ms));
        }
        backoff.connected();
        backoff.connected_for(Duration::from_secs(1));
        assert_eq!(backoff.longest(), Duration::from_secs(10));
        backoff.connected_for(Duration::from_secs(6));
        assert_eq!(backoff.longest(), Duration::from_millis(100));
    }

    #[test]
    fn attempts_are_counted_between_connections() {
        let mut backoff = Backoff::new(Some(policy(Some(2))));
        assert!(backoff.next().is_some() && backoff.next().is_some());
        assert!(backoff.next().is_none());
        backoff.connected();
        assert!(backoff.next().is_some());
        assert!(Backoff::new(Some(policy(Some(0)))).next().is_none());
    }
}
