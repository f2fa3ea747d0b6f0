//! Limits repeated log lines, such as those about a node that is refused at each attempt to
//! connect.
//!
//! It writes no lines itself. Its users are in `network/`.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The shortest time between two lines with the same key.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// How many keys are remembered. Lines with further keys are suppressed.
const KEYS_MAX: usize = 64;

/// When each key was last logged.
#[derive(Debug, Default)]
pub(crate) struct LogThrottle(Mutex<BTreeMap<String, Instant>>);

impl LogThrottle {
    /// Whether a line with this key may be logged now. If so, it counts as logged.
    pub(crate) fn allows(&self, key: &str) -> bool {
        self.allows_at(key, Instant::now())
    }

    fn allows_at(&self, key: &str, now: Instant) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| now.saturating_duration_since(*at) < REPEAT_INTERVAL);
        if logged.len() >= KEYS_MAX || logged.contains_key(key) {
            return false;
        }
        logged.insert(key.to_owned(), now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_key_is_logged_once_a_minute() {
        let throttle = LogThrottle::default();
        let now = Instant::now();
        assert!(throttle.allows_at("a", now));
        assert!(!throttle.allows_at("a", now));
        assert!(throttle.allows_at("b", now));
        assert!(throttle.allows_at("a", now + REPEAT_INTERVAL));
    }
}
