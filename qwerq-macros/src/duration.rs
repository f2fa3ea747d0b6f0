//! Parses durations in the command line's syntax, such as `500ms`, `1m30s`, `1.5h` or `7d`.
//!
//! It repeats `qwerq_proto::duration`, so that users need not compile that crate for the host too.

const NANOS_PER_MS: u128 = 1_000_000;

/// Further digits of a fraction are less than a nanosecond, in every unit.
const FRACTION_DIGITS_MAX: usize = 18;

/// Parses a duration into milliseconds, rounding up. The error is a message for the user.
pub(crate) fn parse_ms(text: &str) -> Result<u64, String> {
    let nanos = parse_nanos(text).ok_or_else(|| {
        format!(
            "invalid duration `{text}`; expected a value such as \"500ms\", \"30s\", \"5m\", \
            \"2h\" or \"7d\""
        )
    })?;
    u64::try_from(nanos.div_ceil(NANOS_PER_MS))
        .map_err(|_| format!("duration `{text}` is too long"))
}

/// Returns `None` if `text` is malformed. The result saturates.
fn parse_nanos(text: &str) -> Option<u128> {
    let is_numeric = |letter: char| letter.is_ascii_digit() || letter == '.';
    let mut rest = text.strip_prefix('+').unwrap_or(text);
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
    Some(match unit {
        "ns" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1_000,
        "ms" => NANOS_PER_MS,
        "s" => 1_000 * NANOS_PER_MS,
        "m" => 60_000 * NANOS_PER_MS,
        "h" => 3_600_000 * NANOS_PER_MS,
        "d" => 86_400_000 * NANOS_PER_MS,
        _ => return None,
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_a_number_and_a_unit() {
        for (text, ms) in [
            ("500ms", 500),
            ("30s", 30_000),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("7d", 604_800_000),
            ("1m30s", 90_000),
            ("1.5s", 1_500),
            ("500us", 1),
        ] {
            assert_eq!(parse_ms(text), Ok(ms), "{text}");
        }
        for text in ["", "5", "s", "1..5s", "-1s", "1 s", "1w", "99999999999999999d", "1h30"] {
            assert!(parse_ms(text).is_err(), "{text}");
        }
    }
}
