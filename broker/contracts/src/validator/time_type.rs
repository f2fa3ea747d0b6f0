//! The well-known types whose values have a range: `Timestamp` and `Duration`.
//!
//! Libraries disagree about a value outside of that range. One reads milliseconds in `seconds` as the
//! year 58981, and another raises an error in the consumer.

use crate::descriptors::schema::{FieldType, Label, Message};
use crate::json::time::Time;

/// A message type that holds a [`Time`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeType {
    Timestamp,
    Duration,
}

impl TimeType {
    /// Recognizes a type by its full name and its fields. A user may have defined a different type
    /// with the same name.
    pub(crate) fn of(message: &Message) -> Option<TimeType> {
        let time_type = match message.full_name.as_str() {
            "google.protobuf.Timestamp" => TimeType::Timestamp,
            "google.protobuf.Duration" => TimeType::Duration,
            _ => return None,
        };
        let is_standard = message.fields.len() == 2
            && message.fields.iter().all(|field| {
                !matches!(field.label, Label::Repeated | Label::Required)
                    && matches!(
                        (field.number, field.kind),
                        (1, FieldType::Int64) | (2, FieldType::Int32)
                    )
            });
        is_standard.then_some(time_type)
    }

    /// Whether the varints of the fields `seconds` and `nanos` are in range.
    #[inline]
    pub(crate) fn contains(self, seconds: u64, nanos: u64) -> bool {
        let time = time(seconds, nanos);
        match self {
            TimeType::Timestamp => time.is_timestamp(),
            TimeType::Duration => time.is_duration(),
        }
    }

    /// Describes a value that is out of range, as the predicate of a violation's sentence.
    pub(crate) fn describe(self, seconds: u64, nanos: u64) -> &'static str {
        match (self, self.contains(seconds, 0), self.contains(0, nanos)) {
            (TimeType::Timestamp, false, _) => {
                "is outside the years 1 to 9999 (`seconds` must not be milliseconds)"
            }
            (TimeType::Timestamp, true, _) => "has `nanos` outside of 0 to 999999999",
            (TimeType::Duration, false, _) => "is longer than 10,000 years",
            (TimeType::Duration, true, false) => "has `nanos` of a second or more",
            (TimeType::Duration, true, true) => "has `seconds` and `nanos` with different signs",
        }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "bits beyond the field's width are dropped")]
fn time(seconds: u64, nanos: u64) -> Time {
    Time { seconds: seconds.cast_signed(), nanos: (nanos as u32).cast_signed() }
}
