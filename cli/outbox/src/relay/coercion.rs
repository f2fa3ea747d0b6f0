//! Converts the JSON that PostgreSQL produces for SQL values into the forms that a message needs.
//!
//! Values are handled as raw JSON text, so a `numeric` keeps all its digits.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use qwerq_text::timestamp;
use serde_json::value::{RawValue, to_raw_value};

/// Messages nested deeper than this are not converted, because each level parses its text again.
const DEPTH_MAX: usize = 16;

type Raw = Box<RawValue>;

/// Returns a value as text, like SQL's `->>` operator.
pub(super) fn text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Completes a `date`, or a `timestamp` without a time zone, as UTC. Other text is unchanged.
pub(super) fn time(text: &str) -> String {
    let completed = ["Z", "T00:00:00Z"].into_iter().map(|suffix| format!("{text}{suffix}"));
    let mut valid = completed.filter(|time| timestamp::parse_ms(time).is_ok());
    valid.next().unwrap_or_else(|| text.to_owned())
}

/// Parses an `interval` such as `2 days 01:30:00.5` into microseconds. Months and years have no
/// fixed length, and are not accepted.
pub(super) fn interval_micros(text: &str) -> Option<i128> {
    let (days, clock) = match text.split(' ').collect::<Vec<_>>()[..] {
        [clock] => ("0", clock),
        [days, "day" | "days"] => (days, "0:0:0"),
        [days, "day" | "days", clock] => (days, clock),
        _ => return None,
    };
    let (sign, clock) = clock.strip_prefix('-').map_or((1, clock), |clock| (-1, clock));
    let [hours, minutes, seconds] = clock.split(':').collect::<Vec<_>>()[..] else { return None };
    let whole = |text: &str| text.parse::<i64>().ok().map(i128::from);
    let minutes = whole(hours)? * 60 + whole(minutes)?;

    // The seconds are below 60, so an `f64` holds their microseconds exactly enough.
    let nanos = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?.as_nanos();
    let micros = i128::try_from((nanos + 500) / 1_000).ok()?;
    Some(whole(days)? * 86_400_000_000 + sign * (minutes * 60_000_000 + micros))
}

/// Converts an `interval` to the JSON of a `Duration`.
fn duration(text: &str) -> Option<String> {
    let micros = interval_micros(text)?;
    let sign = if micros < 0 { "-" } else { "" };
    Some(format!("{sign}{}.{:06}s", micros.abs() / 1_000_000, micros.abs() % 1_000_000))
}

/// Rewrites a body as protobuf JSON for its message type. Returns `None` if nothing can be done.
/// Values without a conversion stay as they are, so that the encoder reports them.
pub(super) fn body(message: &MessageDescriptor, json: &str) -> Option<String> {
    let converted = single(&Kind::Message(message.clone()), serde_json::from_str(json).ok()?, 0)?;
    Some(converted.get().to_owned())
}

/// Converts one value. Returns `None` to keep it.
fn single(kind: &Kind, value: &RawValue, depth: usize) -> Option<Raw> {
    let string = || serde_json::from_str::<String>(value.get()).ok();
    let is_number = value.get().starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let converted = match kind {
        Kind::String if is_number => text(value),
        Kind::Bytes => base64(&string()?)?,
        Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => time(&string()?),
            Some("Duration") => duration(&string()?)?,
            Some("StringValue") => return single(&Kind::String, value, depth),
            Some("BytesValue") => return single(&Kind::Bytes, value, depth),
            None if depth < DEPTH_MAX => {
                return map_members(value, |name, member| {
                    let found = message.get_field_by_json_name(name);
                    field(&found.or_else(|| message.get_field_by_name(name))?, member, depth + 1)
                });
            }
            _ => return None,
        },
        _ => return None,
    };
    to_raw_value(&converted).ok()
}

/// Converts the value of a field, which may be a map or a list.
fn field(field: &FieldDescriptor, value: &RawValue, depth: usize) -> Option<Raw> {
    let kind = field.kind();
    if field.is_map() {
        let kind = kind.as_message()?.map_entry_value_field().kind();
        return map_members(value, |_, member| single(&kind, member, depth));
    }
    if field.is_list() {
        let items: Vec<Raw> = serde_json::from_str(value.get()).ok()?;
        let items = items.into_iter().map(|item| single(&kind, &item, depth).unwrap_or(item));
        return to_raw_value(&items.collect::<Vec<_>>()).ok();
    }
    single(&kind, value, depth)
}

fn map_members(object: &RawValue, convert: impl Fn(&str, &RawValue) -> Option<Raw>) -> Option<Raw> {
    let mut members: BTreeMap<String, Raw> = serde_json::from_str(object.get()).ok()?;
    for (name, member) in &mut members {
        if let Some(converted) = convert(name, member) {
            *member = converted;
        }
    }
    to_raw_value(&members).ok()
}

/// Converts the hex format of `bytea`, or the wrapped lines of `encode(..., 'base64')`.
fn base64(text: &str) -> Option<String> {
    match text.strip_prefix("\\x") {
        Some(digits) => Some(BASE64.encode(hex::decode(digits).ok()?)),
        None => Some(text.replace(['\r', '\n'], "")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_keeps_its_microseconds_and_its_sign() {
        for (interval, expected) in [
            ("100000 days 00:00:00.000001", Some("8640000000.000001s")),
            ("-1 days +01:00:00.3", Some("-82799.700000s")),
            ("-00:00:00.5", Some("-0.500000s")),
            ("1 mon", None),
        ] {
            assert_eq!(duration(interval).as_deref(), expected, "{interval}");
        }
    }
}
