//! Throttles wrong tokens by address: it counts and logs them, and delays each refusal a little
//! longer. A valid token is never delayed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of wrong tokens per address that are refused without a delay. They may be typing
/// errors, or services whose token has expired.
const FREE: u32 = 100;

/// The delay that each further wrong token adds, and the longest delay.
const STEP: Duration = Duration::from_millis(100);
const SLOWEST: Duration = Duration::from_secs(3);

/// The count of an address is reset after this time without a wrong token.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// Addresses that are remembered.
const ADDRESSES_MAX: usize = 10_000;

/// The recent wrong tokens, by address.
#[derive(Debug, Default)]
pub(super) struct Throttle(Mutex<HashMap<IpAddr, (u32, Instant)>>);

impl Throttle {
    /// Counts a wrong token. Returns the delay of its refusal.
    pub(super) fn failed(&self, address: IpAddr, now: Instant) -> Duration {
        // A panic cannot leave the map inconsistent.
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= ADDRESSES_MAX {
            known.retain(|_, (_, last)| now.duration_since(*last) < FORGOTTEN_AFTER);
            if known.len() >= ADDRESSES_MAX {
                // This many addresses at once indicate an attack.
                return SLOWEST;
            }
        }

        let (count, last) = known.entry(address).or_insert((0, now));
        if now.duration_since(*last) >= FORGOTTEN_AFTER {
            *count = 0;
        }
        *count = count.saturating_add(1);
        *last = now;

        // Only the 1st, 10th, 100th and so on are logged, so that an attacker cannot fill the log.
        if count.ilog10() != (*count - 1).checked_ilog10().unwrap_or(u32::MAX) {
            tracing::warn!(
                %address,
                attempts = *count,
                "a client sent an invalid token or no token"
            );
        }
        (STEP * count.saturating_sub(FREE)).min(SLOWEST)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn repeated_wrong_tokens_delay_only_their_own_address() {
        let attempts = Throttle::default();
        let now = Instant::now();
        let one = Ipv4Addr::new(10, 0, 0, 1).into();
        let other = Ipv4Addr::new(10, 0, 0, 2).into();
        for _ in 0..FREE {
            assert_eq!(attempts.failed(one, now), Duration::ZERO);
        }
        assert_eq!([attempts.failed(one, now), attempts.failed(one, now)], [STEP, 2 * STEP]);
        assert_eq!(attempts.failed(other, now), Duration::ZERO);
        (0..1_000).for_each(|_| assert!(attempts.failed(one, now) <= SLOWEST));
        assert_eq!(attempts.failed(one, now), SLOWEST);
        assert_eq!(attempts.failed(one, now + FORGOTTEN_AFTER), Duration::ZERO);
    }
}
