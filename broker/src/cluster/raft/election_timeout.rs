//! The election timeout, and the heartbeat interval and leader lease that follow from it.
//!
//! Only the leader's setting is in force. The leader announces it in the handshake of each
//! replication connection, so it must not change while the process runs. `promise.rs` and
//! `lease.rs` are the two sides that rely on it.

use std::str::FromStr;
use std::time::Duration;

use qwerq_proto::duration;

use crate::limits::{ELECTION_MAX, ELECTION_TIMEOUT_MIN, LEADER_HEARTBEAT, LEADER_LEASE};

/// How long followers wait for a silent leader before they elect another one: from 200 ms to 1 s.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ElectionTimeout(Duration);

impl ElectionTimeout {
    pub(crate) const MIN: ElectionTimeout = ElectionTimeout(ELECTION_TIMEOUT_MIN);
    pub(crate) const MAX: ElectionTimeout = ElectionTimeout(ELECTION_MAX);

    /// Returns `None` if `ms` is out of range.
    pub(crate) fn from_millis(ms: u64) -> Option<ElectionTimeout> {
        let timeout = Duration::from_millis(ms);
        (Self::MIN.0..=Self::MAX.0).contains(&timeout).then_some(ElectionTimeout(timeout))
    }

    pub(crate) fn as_millis(self) -> u64 {
        u64::try_from(self.0.as_millis()).expect("at most a second")
    }

    /// Returns the length of the timeout.
    pub fn duration(self) -> Duration {
        self.0
    }

    /// Returns the interval of the leader's heartbeats.
    pub(crate) fn heartbeat(self) -> Duration {
        self.scale(LEADER_HEARTBEAT)
    }

    /// Returns how long the leader may serve after it has sent a request that a quorum answers.
    pub(crate) fn lease(self) -> Duration {
        self.scale(LEADER_LEASE)
    }

    /// Shortens a duration that suits the longest timeout in proportion to this one.
    fn scale(self, longest: Duration) -> Duration {
        Duration::from_nanos_u128(longest.as_nanos() * self.0.as_nanos() / ELECTION_MAX.as_nanos())
    }
}

impl Default for ElectionTimeout {
    /// Returns the longest timeout, which is a safe promise to any leader.
    fn default() -> ElectionTimeout {
        ElectionTimeout::MAX
    }
}

impl FromStr for ElectionTimeout {
    type Err = String;

    fn from_str(text: &str) -> Result<ElectionTimeout, String> {
        ElectionTimeout::from_millis(duration::parse_ms(text)?).ok_or_else(|| {
            let min = duration::format(Self::MIN.0);
            let max = duration::format(Self::MAX.0);
            format!("it must be between {min} and {max}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_and_lease_are_proportional_to_the_timeout() {
        for (text, heartbeat_ms, lease_ms) in
            [("200ms", 30, 160), ("0.5s", 75, 400), ("1s", 150, 800)]
        {
            let timeout: ElectionTimeout = text.parse().unwrap();
            assert_eq!(timeout.heartbeat(), Duration::from_millis(heartbeat_ms));
            assert_eq!(timeout.lease(), Duration::from_millis(lease_ms));
        }
    }

    #[test]
    fn timeout_outside_the_range_is_refused() {
        for text in ["0", "199ms", "1001ms", "200s"] {
            let error = text.parse::<ElectionTimeout>().unwrap_err();
            assert_eq!(error, "it must be between 200ms and 1s");
        }
    }
}
