//! Converts `Timestamp` and `Duration` to and from nanoseconds, within the ranges that protobuf
//! defines. Other languages cannot read values outside of them.

use std::ops::RangeInclusive;

use prost_types::{Duration, Timestamp};

use super::FieldError;

pub(super) const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// About 10,000 years in either direction.
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;

/// Returns the timestamp that is `nanos` after the Unix epoch.
pub(super) fn timestamp(nanos: i128) -> Result<Timestamp, FieldError> {
    let timestamp = Timestamp {
        seconds: nanos.div_euclid(NANOS_PER_SECOND).try_into().unwrap_or(i64::MAX),
        nanos: nanos.rem_euclid(NANOS_PER_SECOND).try_into().expect("it is less than a second"),
    };
    timestamp_nanos(timestamp).map(|_| timestamp)
}

/// Returns the nanoseconds since the Unix epoch.
pub(super) fn timestamp_nanos(Timestamp { seconds, nanos }: Timestamp) -> Result<i128, FieldError> {
    if !TIMESTAMP_SECONDS.contains(&seconds) {
        return Err(FieldError::new("the time is not within the years 1 to 9999"));
    }
    if !(0..NANOS_PER_SECOND).contains(&nanos.into()) {
        return Err(FieldError::new("`nanos` is not between 0 and 999,999,999"));
    }
    Ok(i128::from(seconds) * NANOS_PER_SECOND + i128::from(nanos))
}

/// Returns the duration of `nanos` nanoseconds.
pub(super) fn duration(nanos: i128) -> Result<Duration, FieldError> {
    let duration = Duration {
        seconds: (nanos / NANOS_PER_SECOND).try_into().unwrap_or(i64::MAX),
        nanos: (nanos % NANOS_PER_SECOND).try_into().expect("it is less than a second"),
    };
    duration_nanos(duration).map(|_| duration)
}

/// Returns the length of a duration in nanoseconds.
pub(super) fn duration_nanos(Duration { seconds, nanos }: Duration) -> Result<i128, FieldError> {
    if !DURATION_SECONDS.contains(&seconds) {
        return Err(FieldError::new("the duration is longer than 10,000 years"));
    }

    let seconds = i128::from(seconds);
    let nanos = i128::from(nanos);
    if nanos.abs() >= NANOS_PER_SECOND || seconds * nanos < 0 {
        return Err(FieldError::new("`nanos` is a second or more, or has the wrong sign"));
    }
    Ok(seconds * NANOS_PER_SECOND + nanos)
}

/// The error for a valid value that the Rust type cannot hold.
pub(super) fn out_of_range() -> FieldError {
    FieldError::new("the value is outside the range of the field's Rust type")
}
