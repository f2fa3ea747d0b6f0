//! Range checks, parsing, formatting and accessors for CEL timestamps and durations. Both are
//! stored as nanoseconds.

use jiff::{Timestamp, tz::TimeZoneDatabase};

use super::{
    functions::{OVERFLOW, WRONG_TYPE},
    signatures::TimePart,
};
use crate::json::time::{
    DURATION_SECONDS_MAX, SECONDS_PER_DAY, TIMESTAMP_SECONDS, Time, date, days, zone_seconds,
};
use crate::values::{
    Evaluated, EvaluationError,
    steps::Steps,
    value::{SECOND, Value},
};

/// The cost in steps of looking up a time zone by name.
const ZONE_STEPS: usize = 100;

const UNITS: [(&str, i128); 8] = [
    ("ns", 1),
    ("us", 1_000),
    // The micro sign and the Greek letter mu.
    ("\u{b5}s", 1_000),
    ("\u{3bc}s", 1_000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
];

pub(super) fn timestamp<'a>(nanos: i128) -> Evaluated<Value<'a>> {
    seconds_of(nanos).map(|_| Value::Timestamp(nanos))
}

pub(super) fn duration<'a>(nanos: i128) -> Evaluated<Value<'a>> {
    if nanos.abs() / SECOND <= DURATION_SECONDS_MAX.into() {
        Ok(Value::Duration(nanos))
    } else {
        Err(OVERFLOW)
    }
}

/// Returns a timestamp's whole seconds. Fails outside the years 1 to 9999.
fn seconds_of(nanos: i128) -> Evaluated<i64> {
    i64::try_from(nanos.div_euclid(SECOND))
        .ok()
        .filter(|seconds| TIMESTAMP_SECONDS.contains(seconds))
        .ok_or(OVERFLOW)
}

pub(super) fn parse_timestamp(text: &str) -> Option<i128> {
    Time::timestamp(text).map(|time| i128::from(time.seconds) * SECOND + i128::from(time.nanos))
}

/// Parses a duration such as `1h30m` or `-0.5s`.
pub(super) fn parse_duration(text: &str) -> Option<i128> {
    let (sign, mut rest) = text
        .strip_prefix('-')
        .map_or((1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest));
    if rest == "0" {
        return Some(0);
    }

    let mut nanos = 0i128;
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (name, unit) = UNITS.iter().find(|(name, _)| after.starts_with(name))?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = &fraction[..fraction.len().min(18)];
        let digits: i128 = [whole, fraction].concat().parse().ok()?;
        nanos = nanos.checked_add(
            digits.checked_mul(*unit)? / 10i128.pow(u32::try_from(fraction.len()).ok()?),
        )?;
        rest = &after[name.len()..];
        if rest.is_empty() {
            return duration(nanos).is_ok().then_some(sign * nanos);
        }
    }
}

pub(super) fn timestamp_text(nanos: i128) -> Evaluated<String> {
    let whole =
        Time { seconds: seconds_of(nanos)?, nanos: 0 }.timestamp_text().map_err(|_| OVERFLOW)?;
    Ok(format!("{}{}Z", whole.trim_end_matches('Z'), fraction(nanos.rem_euclid(SECOND))))
}

pub(super) fn duration_text(nanos: i128) -> String {
    format!(
        "{}{}{}s",
        if nanos < 0 { "-" } else { "" },
        nanos.abs() / SECOND,
        fraction(nanos.abs() % SECOND)
    )
}

fn fraction(nanos: i128) -> String {
    format!(".{nanos:09}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub(super) fn is_zone(zone: &str) -> bool {
    offset(zone, 0).is_some()
}

/// A zone's UTC offset in seconds at a given time. The time zone database is compiled in, so all
/// nodes agree.
fn offset(zone: &str, seconds: i64) -> Option<i64> {
    zone_seconds(zone).or_else(|| {
        let zone = TimeZoneDatabase::bundled().get(zone).ok()?;
        Some(
            zone.to_offset(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX))
                .seconds()
                .into(),
        )
    })
}

pub(super) fn part<'a>(
    part: TimePart,
    operands: &[Value<'a>],
    steps: &mut Steps,
) -> Evaluated<Value<'a>> {
    steps.charge(4)?;
    let number = match operands {
        [Value::Timestamp(nanos)] => timestamp_part(part, *nanos, 0)?,
        [Value::Timestamp(nanos), Value::String(zone)] => {
            steps.charge(ZONE_STEPS + zone.len())?;
            timestamp_part(
                part,
                *nanos,
                offset(zone, seconds_of(*nanos)?)
                    .ok_or(EvaluationError::Failed("a time zone does not exist"))?,
            )?
        }
        [Value::Duration(nanos)] => match part {
            TimePart::Hours => nanos / (3_600 * SECOND),
            TimePart::Minutes => nanos / (60 * SECOND),
            TimePart::Seconds => nanos / SECOND,
            TimePart::Milliseconds => nanos / 1_000_000,
            _ => return Err(WRONG_TYPE),
        },
        _ => return Err(WRONG_TYPE),
    };
    number.try_into().map(Value::Int).map_err(|_| OVERFLOW)
}

fn timestamp_part(part: TimePart, nanos: i128, offset: i64) -> Evaluated<i128> {
    let seconds = seconds_of(nanos)? + offset;
    let day_number = seconds.div_euclid(SECONDS_PER_DAY);
    let second = seconds.rem_euclid(SECONDS_PER_DAY);
    let (year, month, day) = date(day_number);
    Ok(i128::from(match part {
        TimePart::FullYear => year,
        TimePart::Month => month - 1,
        TimePart::Date => day,
        TimePart::DayOfMonth => day - 1,
        // The first day of 1970 was a Thursday, and Sunday is 0.
        TimePart::DayOfWeek => (day_number + 4).rem_euclid(7),
        TimePart::DayOfYear => day_number - days(year, 1, 1).ok_or(OVERFLOW)?,
        TimePart::Hours => second / 3_600,
        TimePart::Minutes => second / 60 % 60,
        TimePart::Seconds => second % 60,
        TimePart::Milliseconds => return Ok(nanos.rem_euclid(SECOND) / 1_000_000),
    }))
}
