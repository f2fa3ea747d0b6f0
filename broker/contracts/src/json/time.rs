//! Timestamps and durations as text, such as `1970-01-01T00:00:00.000000001Z` and `-3.100s`.
//!
//! Output has 0, 3, 6 or 9 fractional digits. Input may have up to 9, and a timestamp may use any
//! time zone.

use jiff::SignedDuration;
use jiff::civil::Date;

use super::error::JsonError;

/// The start of year 1 and the end of year 9999, in seconds since 1970.
pub(crate) const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> =
    -62_135_596_800..=253_402_300_799;

/// 10,000 years.
pub(crate) const DURATION_SECONDS_MAX: i64 = 315_576_000_000;

pub(crate) const SECONDS_PER_DAY: i64 = 24 * 60 * 60;

const EPOCH: Date = Date::constant(1970, 1, 1);

/// The Gregorian calendar repeats every 400 years. Dates are shifted by whole cycles into jiff's
/// range, which ends with 9999: east of UTC, the last valid timestamps fall in the year 10000.
const CYCLE_YEARS: i64 = 400;
const CYCLE_DAYS: i64 = 146_097;

/// The seconds and nanoseconds of a `Timestamp` or a `Duration`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Time {
    pub(crate) seconds: i64,
    pub(crate) nanos: i32,
}

impl Time {
    pub(crate) fn timestamp_text(self) -> Result<String, JsonError> {
        if !self.is_timestamp() {
            return Err(self.refused(
                "timestamp",
                "it is outside of the years 1 to 9999, or its nanos are not from 0 to 999999999",
            ));
        }
        let days = self.seconds.div_euclid(SECONDS_PER_DAY);
        let second = self.seconds.rem_euclid(SECONDS_PER_DAY);
        let (year, month, day) = date(days);
        let hour = second / 3_600;
        let minute = second / 60 % 60;
        let second = second % 60;
        let fraction = fraction(self.nanos.unsigned_abs());
        Ok(format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z"))
    }

    pub(super) fn duration_text(self) -> Result<String, JsonError> {
        if !self.is_duration() {
            return Err(self.refused(
                "duration",
                "it is over 10,000 years, its nanos are over 999999999, or their signs differ",
            ));
        }
        let sign = if self.seconds < 0 || self.nanos < 0 { "-" } else { "" };
        Ok(format!("{sign}{}{}s", self.seconds.unsigned_abs(), fraction(self.nanos.unsigned_abs())))
    }

    pub(crate) fn is_timestamp(self) -> bool {
        TIMESTAMP_SECONDS.contains(&self.seconds) && (0..1_000_000_000).contains(&self.nanos)
    }

    pub(crate) fn is_duration(self) -> bool {
        let same_sign =
            self.seconds == 0 || self.nanos == 0 || (self.seconds < 0) == (self.nanos < 0);
        self.seconds.unsigned_abs() <= DURATION_SECONDS_MAX.unsigned_abs()
            && self.nanos.unsigned_abs() < 1_000_000_000
            && same_sign
    }

    fn refused(self, what: &str, why: &str) -> JsonError {
        JsonError::new(format!(
            "the {what} of {} s and {} ns has no JSON form: {why}",
            self.seconds, self.nanos
        ))
    }

    /// Parses an RFC 3339 timestamp in upper case, with a time zone and up to 9 fractional digits.
    pub(crate) fn timestamp(text: &str) -> Option<Time> {
        let (local, rest) = text.split_at_checked("1970-01-01T00:00:00".len())?;
        let parts = local.as_bytes();
        let separators = [(4, b'-'), (7, b'-'), (10, b'T'), (13, b':'), (16, b':')];
        if separators.iter().any(|(at, separator)| parts[*at] != *separator) {
            return None;
        }

        let year = digits(&local[0..4])?;
        let month = digits(&local[5..7])?;
        let day = digits(&local[8..10])?;
        let hour = digits(&local[11..13])?;
        let minute = digits(&local[14..16])?;
        let second = digits(&local[17..19])?;
        let days = days(year, month, day)?;
        if hour > 23 || minute > 59 || second > 59 {
            return None;
        }

        let (nanos, zone) = match rest.strip_prefix('.') {
            Some(rest) => {
                let end = rest.find(|letter: char| !letter.is_ascii_digit())?;
                (nanos(&rest[..end])?, &rest[end..])
            }
            None => (0, rest),
        };
        let seconds =
            days * SECONDS_PER_DAY + hour * 3_600 + minute * 60 + second - zone_seconds(zone)?;
        TIMESTAMP_SECONDS.contains(&seconds).then_some(Time { seconds, nanos })
    }

    /// Parses seconds with up to 9 fractional digits, followed by `s`.
    pub(super) fn duration(text: &str) -> Option<Time> {
        let number = text.strip_suffix('s')?;
        let (negative, number) = match number.strip_prefix('-') {
            Some(number) => (true, number),
            None => (false, number),
        };
        let (whole, nanos) = match number.split_once('.') {
            Some((whole, fraction)) => (whole, nanos(fraction)?),
            None => (number, 0),
        };
        let seconds = digits(whole)?;
        let time = if negative {
            Time { seconds: -seconds, nanos: -nanos }
        } else {
            Time { seconds, nanos }
        };
        time.is_duration().then_some(time)
    }
}

/// Parses up to 18 ASCII digits, which cannot overflow.
fn digits(text: &str) -> Option<i64> {
    let good =
        !text.is_empty() && text.len() <= 18 && text.bytes().all(|letter| letter.is_ascii_digit());
    good.then(|| text.parse().ok()).flatten()
}

/// Converts the fractional digits of a second to nanoseconds.
fn nanos(fraction: &str) -> Option<i32> {
    let value = i32::try_from(digits(fraction).filter(|_| fraction.len() <= 9)?).ok()?;
    Some(value * 10_i32.pow(9 - u32::try_from(fraction.len()).ok()?))
}

/// Parses `Z` or `±hh:mm` as a UTC offset in seconds.
pub(crate) fn zone_seconds(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let (sign, offset) = match zone.strip_prefix('+') {
        Some(offset) => (1, offset),
        None => (-1, zone.strip_prefix('-')?),
    };
    let (hours, minutes) =
        offset.split_once(':').filter(|(hours, minutes)| hours.len() == 2 && minutes.len() == 2)?;
    let hours = digits(hours)?;
    let minutes = digits(minutes)?;
    (hours <= 23 && minutes <= 59).then_some(sign * (hours * 3_600 + minutes * 60))
}

/// The fraction of a second with its point, in 0, 3, 6 or 9 digits.
fn fraction(nanos: u32) -> String {
    match nanos {
        0 => String::new(),
        nanos if nanos.is_multiple_of(1_000_000) => format!(".{:03}", nanos / 1_000_000),
        nanos if nanos.is_multiple_of(1_000) => format!(".{:06}", nanos / 1_000),
        nanos => format!(".{nanos:09}"),
    }
}

/// Converts days since 1970 to year, month and day in the proleptic Gregorian calendar.
pub(crate) fn date(days: i64) -> (i64, i64, i64) {
    let offset = SignedDuration::from_secs(days.rem_euclid(CYCLE_DAYS) * SECONDS_PER_DAY);
    let date = EPOCH.checked_add(offset).expect("the date is between 1970 and 2370");
    let year = i64::from(date.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS;
    (year, date.month().into(), date.day().into())
}

/// Converts a date to days since 1970. Returns `None` if the date does not exist.
pub(crate) fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    let year_in_cycle = year.rem_euclid(CYCLE_YEARS).try_into().ok()?;
    let date = Date::new(year_in_cycle, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    let days = date.duration_since(EPOCH).as_secs() / SECONDS_PER_DAY;
    Some(days + year.div_euclid(CYCLE_YEARS) * CYCLE_DAYS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_round_trip() {
        for (text, seconds, nanos) in [
            ("1970-01-01T00:00:00Z", 0, 0),
            ("0001-01-01T00:00:00Z", -62_135_596_800, 0),
            ("9999-12-31T23:59:59.999999999Z", 253_402_300_799, 999_999_999),
            ("2024-02-29T12:30:45.010Z", 1_709_209_845, 10_000_000),
            ("1969-12-31T23:59:59.000001Z", -1, 1_000),
        ] {
            assert_eq!(Time::timestamp(text), Some(Time { seconds, nanos }));
            assert_eq!(Time { seconds, nanos }.timestamp_text().as_deref(), Ok(text));
        }
        assert_eq!(
            Time::timestamp("1970-01-01T01:30:00.5+01:30"),
            Some(Time { seconds: 0, nanos: 500_000_000 })
        );
    }

    #[test]
    fn invalid_timestamps_are_refused() {
        for text in [
            "",
            "1970-01-01",
            "1970-01-01T00:00:00",
            "1970-01-01t00:00:00Z",
            "1970-01-01T00:00:00z",
            "1970-01-01 00:00:00Z",
            "1970-01-01T00:00:00.Z",
            "1970-01-01T00:00:00.1234567891Z",
            "1970-01-01T00:00:00+1:00",
            "1970-01-01T00:00:00+24:00",
            "1970-01-01T00:00:00ZZ",
            "2023-02-29T00:00:00Z",
            "1970-13-01T00:00:00Z",
            "1970-00-01T00:00:00Z",
            "1970-01-01T24:00:00Z",
            "1970-01-01T00:00:60Z",
            "0000-01-01T00:00:00Z",
            "0001-01-01T00:00:00+01:00",
            "9999-12-31T23:59:59-00:01",
            "+970-01-01T00:00:00Z",
            "1970-01-01T00:00:0\u{e9}",
        ] {
            assert_eq!(Time::timestamp(text), None, "{text}");
        }
        assert!(Time { seconds: 0, nanos: -1 }.timestamp_text().is_err());
        assert!(Time { seconds: i64::MIN, nanos: 0 }.timestamp_text().is_err());
    }

    #[test]
    fn the_calendar_covers_every_timestamp_in_every_time_zone() {
        for (number, (year, month, day)) in [
            (-719_163, (0, 12, 31)),
            (-719_162, (1, 1, 1)),
            (-1, (1969, 12, 31)),
            (11_016, (2000, 2, 29)),
            (146_097, (2370, 1, 1)),
            (2_932_896, (9999, 12, 31)),
            (2_932_897, (10_000, 1, 1)),
        ] {
            assert_eq!(date(number), (year, month, day));
            assert_eq!(days(year, month, day), Some(number));
        }
        assert_eq!(days(1900, 2, 29), None);
    }

    #[test]
    fn valid_durations_round_trip_and_others_are_refused() {
        for (text, seconds, nanos) in [
            ("0s", 0, 0),
            ("1.010s", 1, 10_000_000),
            ("-3.100s", -3, -100_000_000),
            ("-0.000000001s", 0, -1),
            ("315576000000s", 315_576_000_000, 0),
        ] {
            assert_eq!(Time::duration(text), Some(Time { seconds, nanos }));
            assert_eq!(Time { seconds, nanos }.duration_text().as_deref(), Ok(text));
        }

        for text in [
            "",
            "s",
            "1",
            "1S",
            "1.s",
            ".5s",
            "--1s",
            "+1s",
            "1.1234567891s",
            "315576000001s",
            "99999999999999999999s",
            "1.-5s",
        ] {
            assert_eq!(Time::duration(text), None, "{text}");
        }
        assert!(Time { seconds: 1, nanos: -1 }.duration_text().is_err());
        assert!(Time { seconds: i64::MIN, nanos: i32::MIN }.duration_text().is_err());
    }
}
