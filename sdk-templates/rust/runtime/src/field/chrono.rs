//! [`Field`] for the `chrono` crate.

use chrono::{DateTime, TimeDelta, Utc};
use prost_types::{Duration, Timestamp};

use super::time_range::{self, NANOS_PER_SECOND, out_of_range};
use super::{Field, FieldError};

/// A leap second is sent as the last nanosecond before it, because a `Timestamp` has none.
impl Field<Timestamp> for DateTime<Utc> {
    fn to_wire(&self) -> Result<Timestamp, FieldError> {
        let fraction = i128::from(self.timestamp_subsec_nanos()).min(NANOS_PER_SECOND - 1);
        time_range::timestamp(i128::from(self.timestamp()) * NANOS_PER_SECOND + fraction)
    }

    fn from_wire(wire: Timestamp) -> Result<DateTime<Utc>, FieldError> {
        time_range::timestamp_nanos(wire)?;
        DateTime::from_timestamp(wire.seconds, wire.nanos.unsigned_abs()).ok_or_else(out_of_range)
    }
}

impl Field<Duration> for TimeDelta {
    fn to_wire(&self) -> Result<Duration, FieldError> {
        let whole = i128::from(self.num_seconds()) * NANOS_PER_SECOND;
        time_range::duration(whole + i128::from(self.subsec_nanos()))
    }

    fn from_wire(wire: Duration) -> Result<TimeDelta, FieldError> {
        time_range::duration_nanos(wire)?;
        Ok(TimeDelta::seconds(wire.seconds) + TimeDelta::nanoseconds(wire.nanos.into()))
    }
}
