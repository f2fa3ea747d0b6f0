//! Times and durations as the wire writes them: whole milliseconds, times since the Unix epoch.
//! Reads no clock.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// An effectively infinite duration that cannot overflow an instant.
pub(crate) const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Converts to milliseconds, rounding up so that a delay is never shortened.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

/// Milliseconds since the Unix epoch; a time before it is the epoch.
pub(crate) fn epoch_millis(time: SystemTime) -> u64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Converts Unix milliseconds to a time. Returns the epoch on overflow.
pub(crate) fn from_epoch_millis(ms: u64) -> SystemTime {
    UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(UNIX_EPOCH)
}
