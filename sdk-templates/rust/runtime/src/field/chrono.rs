//! [`Field`] for the `chrono` crate.

use std::fmt::Debug;
use std::str::FromStr;

use chrono::{
    DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, ParseError, TimeDelta, Utc,
};
use prost_types::{Duration, Timestamp};

use super::time_range::{self, NANOS_PER_SECOND, out_of_range};
use super::{Field, FieldError, ImpliedField};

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

macro_rules! iso_8601 {
    ($($own:ty),*) => {
        $(/// Uses ISO 8601, as chrono's `Serialize` does.
        impl Field<String> for $own {
            fn to_wire(&self) -> Result<String, FieldError> {
                format_iso(self)
            }

            fn from_wire(wire: String) -> Result<$own, FieldError> {
                parse_iso(&wire)
            }
        })*
    };
}

iso_8601!(NaiveDate, NaiveTime, NaiveDateTime, DateTime<FixedOffset>);

impl ImpliedField<String> for DateTime<Utc> {
    fn to_implied(&self) -> Result<String, FieldError> {
        format_iso(self)
    }

    fn from_implied(wire: String) -> Result<DateTime<Utc>, FieldError> {
        parse_iso(&wire)
    }
}

/// chrono's `Debug` is ISO 8601, except for values such as an offset with seconds.
fn format_iso<T: Debug + FromStr + PartialEq>(value: &T) -> Result<String, FieldError> {
    let text = format!("{value:?}");
    match text.parse::<T>() {
        Ok(parsed) if parsed == *value => Ok(text),
        _ => Err(FieldError::new("the value has no ISO 8601 form")),
    }
}

/// Also accepts a space between the date and the time, which `#[qwerq(string)]` sends.
fn parse_iso<T: FromStr<Err = ParseError>>(text: &str) -> Result<T, FieldError> {
    let parsed = text.parse().or_else(|_| text.replacen(' ', "T", 1).parse());
    parsed.map_err(|error| FieldError::new(format_args!("not in ISO 8601 form: {error}")))
}
