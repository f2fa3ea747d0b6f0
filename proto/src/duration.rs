//! Durations as users write them: `500ms`, `30s`, `1m30s`, `1.5h`, `7d`, and a bare `0`.
//!
//! The syntax is that of Go's `time.ParseDuration`, with `d` for days and without negative values.
//! `qwerq-macros` has its own parser of it.

use std::time::Duration;

/// The units that durations are formatted in, smallest first, with their milliseconds.
const UNITS: [(&str, u64); 5] =
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];

const NANOS_PER_MS: u128 = 1_000_000;

/// Later digits of a fraction are worth less than a nanosecond, in every unit.
const FRACTION_DIGITS_MAX: usize = 18;

/// Parses a duration, and rounds it up to whole milliseconds.
///
/// # Errors
/// Returns a user-facing message if `text` is malformed or out of range.
pub fn parse(text: &str) -> Result<Duration, String> {
    parse_ms(text).map(Duration::from_millis)
}

/// Parses a duration in milliseconds. It rounds up, because 0 often means "no limit".
///
/// # Errors
/// Returns a user-facing message if `text` is malformed or out of range.
pub fn parse_ms(text: &str) -> Result<u64, String> {
    let nanos = parse_nanos(text).ok_or_else(|| {
        format!("'{text}' is not a duration; write it as 500ms, 30s, 5m, 2h or 7d")
    })?;
    u64::try_from(nanos.div_ceil(NANOS_PER_MS)).map_err(|_| format!("'{text}' is too long"))
}

/// Parses a duration without rounding it to milliseconds.
///
/// # Errors
/// Returns a user-facing message if `text` is malformed or out of range.
pub fn parse_exact(text: &str) -> Result<Duration, String> {
    let rounded = parse(text)?;
    Ok(parse_nanos(text).map_or(rounded, Duration::from_nanos_u128))
}

/// Returns `None` if `text` is malformed. The result saturates.
fn parse_nanos(text: &str) -> Option<u128> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest == "0" {
        return Some(0);
    }

    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut nanos: u128 = 0;
    loop {
        let (number, tail) = rest.split_at(rest.find(|letter| !is_numeric(letter))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        nanos = nanos.saturating_add(scale(number, unit_nanos(unit)?)?);
        rest = tail;
        if rest.is_empty() {
            return Some(nanos);
        }
    }
}

fn unit_nanos(unit: &str) -> Option<u128> {
    match unit {
        "ns" => Some(1),
        // The micro sign and the Greek letter mu.
        "us" | "\u{b5}s" | "\u{3bc}s" => Some(1_000),
        _ => {
            let (_, ms) = UNITS.iter().find(|(name, _)| *name == unit)?;
            Some(u128::from(*ms) * NANOS_PER_MS)
        }
    }
}

/// Multiplies a unit by a number that consists of digits and dots.
fn scale(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.contains('.') || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }

    let value = |digits: &str| {
        let digits = digits.bytes().map(|digit| u128::from(digit - b'0'));
        digits.fold(0, |value: u128, digit| value.saturating_mul(10).saturating_add(digit))
    };
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS_MAX)];
    let divisor = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
    Some(value(whole).saturating_mul(unit).saturating_add(value(fraction) * unit / divisor))
}

/// Formats a duration in the largest unit that divides it.
#[must_use]
pub fn format(duration: Duration) -> String {
    match duration.as_nanos() {
        nanos if !nanos.is_multiple_of(1_000) => format!("{nanos}ns"),
        nanos if !nanos.is_multiple_of(NANOS_PER_MS) => format!("{}us", nanos / 1_000),
        _ => format_ms(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)),
    }
}

/// Formats milliseconds in the largest unit that divides them.
#[must_use]
pub fn format_ms(ms: u64) -> String {
    if ms == 0 {
        return "0".to_owned();
    }
    let (unit, unit_ms) = UNITS
        .iter()
        .rev()
        .find(|(_, unit_ms)| ms.is_multiple_of(*unit_ms))
        .expect("every number of milliseconds is a multiple of 1 ms");
    format!("{}{unit}", ms / unit_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for (text, ms) in [
            ("0", 0),
            ("500ms", 500),
            ("30s", 30_000),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
            assert_eq!(format_ms(ms), text);
        }
        assert_eq!(format_ms(90_000), "90s");
        assert_eq!(parse("1500ms"), Ok(Duration::from_millis(1_500)));
    }

    #[test]
    fn the_largest_unit_that_fits_is_used() {
        for (ms, text) in [
            (0, "0"),
            (500, "500ms"),
            (30_000, "30s"),
            (90_000, "90s"),
            (300_000, "5m"),
            (7_200_000, "2h"),
            (604_800_000, "7d"),
        ] {
            assert_eq!(format_ms(ms), text);
        }
    }

    #[test]
    fn malformed_or_oversized_duration_is_refused() {
        let malformed = ["", "5", "s", ".s", "1..5s", "-1s", "1 s", "1w", "1h30", "1h 30m", "1s."];
        for text in malformed.into_iter().chain(["99999999999999999d", &("9".repeat(50) + "s")]) {
            assert!(parse_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_forms_of_go_are_accepted() {
        for (text, ms) in [
            ("1m30s", 90_000),
            ("1h0m0s", 3_600_000),
            ("1d12h", 129_600_000),
            ("1.5h", 5_400_000),
            (".5s", 500),
            ("+2.s", 2_000),
            ("0.1s0.2s", 300),
            ("2000\u{b5}s", 2),
            ("2000\u{3bc}s", 2),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn less_than_a_millisecond_is_rounded_up_unless_it_must_be_exact() {
        for text in ["500us", "1ns"] {
            assert_eq!(parse_ms(text), Ok(1));
            assert_eq!(parse_exact(text).map(format).as_deref(), Ok(text));
        }
    }
}
