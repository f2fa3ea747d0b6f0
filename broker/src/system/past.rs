//! Lets the brokers of this process start in the past and catch up with the present. `qwer-q demo`
//! uses it, so that problems which take minutes appear within seconds. In every other process both
//! numbers stay 0.
//!
//! It moves only the clocks of `runtime.rs`. Timeouts of connections and of the disk keep the real
//! time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

static BEHIND_MS: AtomicU64 = AtomicU64::new(0);
static SKIPPED_MS: AtomicU64 = AtomicU64::new(0);

/// The time that the broker's clock is behind the present.
#[derive(Debug)]
pub struct Past(());

impl Past {
    /// Sets the clock back. Call it once, before a broker starts.
    #[must_use]
    pub fn begin(behind_ms: u64) -> Past {
        BEHIND_MS.store(behind_ms, Ordering::SeqCst);
        Past(())
    }

    /// Advances the clock by `wanted`, but never beyond the present. Returns the time skipped.
    pub fn skip(&mut self, wanted: Duration) -> Duration {
        let ms = u64::try_from(wanted.min(behind()).as_millis())
            .expect("it was stored as such a number");
        // In this order, so that both clocks are final when `behind` is zero.
        SKIPPED_MS.fetch_add(ms, Ordering::SeqCst);
        BEHIND_MS.fetch_sub(ms, Ordering::SeqCst);
        Duration::from_millis(ms)
    }

    /// Whether the clock has reached the present.
    #[must_use]
    pub fn is_over(&self) -> bool {
        behind().is_zero()
    }
}

/// How far the broker's wall clock is behind that of the system.
#[inline]
pub(crate) fn behind() -> Duration {
    Duration::from_millis(BEHIND_MS.load(Ordering::Acquire))
}

/// How far the broker's steady clock is ahead of that of the system. Unit tests have a simulated
/// clock.
#[cfg(not(test))]
#[inline]
pub(crate) fn skipped() -> Duration {
    Duration::from_millis(SKIPPED_MS.load(Ordering::Acquire))
}
