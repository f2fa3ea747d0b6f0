//! [`Field`] for the `jiff` crate.

use jiff::SignedDuration;
use prost_types::{Duration, Timestamp};

use super::time_range::{self, out_of_range};
use super::{Field, FieldError};

impl Field<Timestamp> for jiff::Timestamp {
    fn to_wire(&self) -> Result<Timestamp, FieldError> {
        time_range::timestamp(self.as_nanosecond())
    }

    fn from_wire(wire: Timestamp) -> Result<jiff::Timestamp, FieldError> {
        time_range::timestamp_nanos(wire)?;
        jiff::Timestamp::new(wire.seconds, wire.nanos).map_err(|_| out_of_range())
    }
}

impl Field<Duration> for SignedDuration {
    fn to_wire(&self) -> Result<Duration, FieldError> {
        time_range::duration(self.as_nanos())
    }

    fn from_wire(wire: Duration) -> Result<SignedDuration, FieldError> {
        time_range::duration_nanos(wire)?;
        Ok(SignedDuration::new(wire.seconds, wire.nanos))
    }
}
