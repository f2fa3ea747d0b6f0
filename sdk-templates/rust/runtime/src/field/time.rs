//! [`Field`] for the `time` crate.

use prost_types::{Duration, Timestamp};
use time::{OffsetDateTime, UtcDateTime};

use super::time_range::{self, out_of_range};
use super::{Field, FieldError};

/// A `Timestamp` has no offset, so a received time is in UTC.
impl Field<Timestamp> for OffsetDateTime {
    fn to_wire(&self) -> Result<Timestamp, FieldError> {
        time_range::timestamp(self.unix_timestamp_nanos())
    }

    fn from_wire(wire: Timestamp) -> Result<OffsetDateTime, FieldError> {
        let nanos = time_range::timestamp_nanos(wire)?;
        OffsetDateTime::from_unix_timestamp_nanos(nanos).map_err(|_| out_of_range())
    }
}

impl Field<Timestamp> for UtcDateTime {
    fn to_wire(&self) -> Result<Timestamp, FieldError> {
        time_range::timestamp(self.unix_timestamp_nanos())
    }

    fn from_wire(wire: Timestamp) -> Result<UtcDateTime, FieldError> {
        OffsetDateTime::from_wire(wire).map(UtcDateTime::from)
    }
}

impl Field<Duration> for time::Duration {
    fn to_wire(&self) -> Result<Duration, FieldError> {
        time_range::duration(self.whole_nanoseconds())
    }

    fn from_wire(wire: Duration) -> Result<time::Duration, FieldError> {
        time_range::duration_nanos(wire)?;
        Ok(time::Duration::new(wire.seconds, wire.nanos))
    }
}
