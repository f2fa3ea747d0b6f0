//! Parses and formats timestamps, written in RFC 3339 or as a duration before now.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use qwerq_proto::duration;
use qwerq_text::timestamp;

/// Reads `2026-12-01T11:48:03Z`; the error is a sentence for the user.
pub fn parse(text: &str) -> Result<SystemTime, String> {
    timestamp::parse_ms(text).map(at_ms)
}

/// Reads `2026-12-01T11:48:03Z`, or `10m` for ten minutes before now.
pub fn parse_past(text: &str) -> Result<SystemTime, String> {
    before(text, SystemTime::now())
}

fn before(text: &str, now: SystemTime) -> Result<SystemTime, String> {
    if let Ok(ago) = duration::parse(text) {
        return Ok(now.checked_sub(ago).filter(|time| *time >= UNIX_EPOCH).unwrap_or(UNIX_EPOCH));
    }
    parse(text).map_err(|_| {
        format!(
            "'{text}' is not a time; write it as 2026-12-01T11:48:03Z, or \
        as 10m for ten minutes ago"
        )
    })
}

/// Formats a time as RFC 3339, such as `2026-12-01T11:48:03.250Z`.
pub fn format(time: SystemTime) -> String {
    timestamp::format_ms(to_ms(time))
}

/// Milliseconds since the Unix epoch.
pub fn to_ms(time: SystemTime) -> u64 {
    u64::try_from(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
        .unwrap_or(u64::MAX)
}

/// Formats Unix milliseconds as `11:48:03` in UTC, adding the date unless it is today.
pub fn to_the_second(ms: u64) -> String {
    format_time_of_day(ms, SystemTime::now(), "11:48:03".len())
}

/// Like [`to_the_second`], but omits the seconds.
pub fn to_the_minute(ms: u64) -> String {
    format_time_of_day(ms, SystemTime::now(), "11:48".len())
}

/// Returns the milliseconds elapsed since `ms` on the local clock, or 0 if it is in the future.
pub fn ms_since(ms: u64) -> u64 {
    at_ms(ms).elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn format_time_of_day(ms: u64, now: SystemTime, length: usize) -> String {
    let whole = timestamp::format_ms(ms);
    let (date, time) = whole.split_once('T').expect("RFC 3339 has a T");
    if format(now).starts_with(date) {
        time[..length].to_owned()
    } else {
        format!("{date} {}", &time[..length])
    }
}

pub(crate) fn at_ms(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_absolute_or_ago() {
        let now = at_ms(1_796_125_683_250);
        for (text, ms) in [
            ("10m", 1_796_125_083_250),
            ("0", 1_796_125_683_250),
            ("1970-01-01T00:00:01Z", 1_000),
            ("99999999d", 0),
        ] {
            assert_eq!(before(text, now), Ok(at_ms(ms)), "{text}");
        }

        assert!(before("yesterday", now).is_err());
        assert!(parse("10m").is_err());
        assert_eq!(format(now), "2026-12-01T11:48:03.250Z");
        assert_eq!(
            [format_time_of_day(1_796_125_083_250, now, 5), format_time_of_day(1_000, now, 8)],
            ["11:38", "1970-01-01 00:00:01"]
        );
    }
}
