//! Reads JSON numbers exactly, and decides which of them a `google.protobuf.Value` can hold.
//!
//! `serde_json` rounds every number that is not a plain 64-bit integer to an `f64`. That would turn
//! `9007199254740993.0` into another integer, and `1.0000000000000000001` into an integer at all. So
//! the tree keeps the text of such a number, as [`Json::Digits`].

use serde_json::Number;

use super::error::JsonError;
use super::tree::Json;

/// 2^53. Every integer up to this magnitude is an `f64`.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// The exact value of a decimal number: `digits` times ten to the power of `exponent`.
#[derive(Debug, PartialEq, Eq)]
struct Decimal {
    is_negative: bool,
    /// Without leading and trailing zeros, and therefore empty for zero.
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Parses a number such as `-12`, `0.5` or `1.5e3`.
    fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let exponent: i64 = exponent.parse().ok()?;

        let significant = all.trim_end_matches('0');
        if significant.is_empty() {
            return Some(Decimal { is_negative: false, digits: String::new(), exponent: 0 });
        }
        let shift = i64::try_from(significant.len()).ok()? - i64::try_from(whole.len()).ok()?;
        Some(Decimal {
            is_negative: mantissa.starts_with('-'),
            digits: significant.trim_start_matches('0').to_owned(),
            exponent: exponent.checked_sub(shift)?,
        })
    }

    /// Returns the number that programs print for `value`: the shortest one that parses to it.
    fn printed(value: f64) -> Option<Decimal> {
        Decimal::parse(&format!("{value:e}"))
    }

    /// Returns `None` if the number has a fraction, or does not fit.
    fn integer(&self) -> Option<i128> {
        if self.digits.is_empty() {
            return Some(0);
        }
        let scale = 10_i128.checked_pow(u32::try_from(self.exponent).ok()?)?;
        let magnitude = self.digits.parse::<i128>().ok()?.checked_mul(scale)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }
}

/// Returns the exact value of a number, or of a string with one, if it is an integer.
pub(super) fn integer(json: &Json) -> Option<i128> {
    match json {
        Json::Number(number) => number.as_i128().or_else(|| whole(number.as_f64()?)),
        Json::Digits(text) | Json::String(text) => {
            text.parse().ok().or_else(|| Decimal::parse(text)?.integer())
        }
        _ => None,
    }
}

/// Returns the integer that `value` is printed as, unless it has a fraction.
fn whole(value: f64) -> Option<i128> {
    if value.fract() != 0.0 {
        return None;
    }
    #[expect(clippy::cast_possible_truncation, reason = "it is an integer of at most 53 bits")]
    if value.abs() <= EXACT_MAX {
        return Some(value as i128);
    }
    Decimal::printed(value)?.integer()
}

/// Returns the `f64` that a `Value` stores for a number.
///
/// # Errors
/// Fails for a number beyond 2^53 that would be printed back as another one. A smaller number loses
/// only digits of its fraction, and is rounded.
pub(super) fn to_free_form(json: &Json) -> Result<f64, JsonError> {
    let value = json.as_f64().unwrap_or_default();
    let is_kept = value.abs() < EXACT_MAX
        || match json {
            // C prints a double with 17 digits, which need not be its shortest form.
            Json::Digits(text) => {
                text.contains(['e', 'E'])
                    && Decimal::parse(text) == Decimal::parse(&format!("{value:.16e}"))
            }
            Json::Number(number) => number.is_f64() || number.as_i128() == whole(value),
            _ => true,
        };
    if is_kept {
        return Ok(value);
    }
    Err(JsonError::new(format!(
        "the number {} would lose digits, because a Struct or Value holds numbers as 64-bit floats; \
         put it in quotes",
        json.shown()
    )))
}

/// Converts the number in a `Value`, and writes a whole one without a fraction. Returns `None`
/// unless it is finite.
pub(super) fn from_free_form(value: f64) -> Option<Json> {
    let is_minus_zero = value == 0.0 && value.is_sign_negative();
    match whole(value).and_then(Number::from_i128) {
        Some(integer) if !is_minus_zero => Some(Json::Number(integer)),
        _ => Json::finite(value),
    }
}

/// Replaces each number that was rounded to another integer with its digits. `json` must have been
/// parsed from `text`.
pub(super) fn restore_digits(json: &mut Json, text: &[u8]) {
    if has_whole_float(json) {
        restore(json, &mut literals(text));
    }
}

fn has_whole_float(json: &Json) -> bool {
    match json {
        Json::Number(number) => whole_float(number).is_some(),
        Json::Array(elements) => elements.iter().any(has_whole_float),
        Json::Object(entries) => entries.iter().any(|(_, value)| has_whole_float(value)),
        _ => false,
    }
}

fn whole_float(number: &Number) -> Option<f64> {
    number.as_f64().filter(|value| number.is_f64() && value.fract() == 0.0)
}

/// The tree keeps the order of the text, so each of its numbers is the next one of `literals`.
fn restore<'a>(json: &mut Json, literals: &mut impl Iterator<Item = &'a str>) {
    match json {
        Json::Number(number) => {
            if let Some(literal) = literals.next()
                && let Some(value) = whole_float(number)
                && !is_short(literal)
                && Decimal::parse(literal) != Decimal::printed(value)
            {
                *json = Json::Digits(literal.to_owned());
            }
        }
        Json::Array(elements) => {
            for element in elements {
                restore(element, literals);
            }
        }
        Json::Object(entries) => {
            for (_, value) in entries {
                restore(value, literals);
            }
        }
        _ => {}
    }
}

/// Whether a number has so few digits that an `f64` certainly keeps them, as `2.0` has.
fn is_short(literal: &str) -> bool {
    literal.len() <= f64::DIGITS as usize && !literal.contains(['e', 'E'])
}

/// Returns the numbers of a JSON text as they are written, in order.
fn literals(text: &[u8]) -> impl Iterator<Item = &str> {
    let mut bytes = text.iter().copied().enumerate().peekable();
    std::iter::from_fn(move || {
        let mut is_in_string = false;
        loop {
            match (bytes.next()?, is_in_string) {
                ((_, b'"'), _) => is_in_string = !is_in_string,
                ((_, b'\\'), true) => {
                    bytes.next();
                }
                ((start, b'-' | b'0'..=b'9'), false) => {
                    let is_part = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
                    let mut last = start;
                    while let Some((at, _)) = bytes.next_if(|(_, byte)| is_part(*byte)) {
                        last = at;
                    }
                    return std::str::from_utf8(&text[start..=last]).ok();
                }
                _ => {}
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Json {
        Json::parse(text.as_bytes()).expect("it is JSON")
    }

    #[test]
    fn an_integer_is_exact_in_every_spelling_with_and_without_quotes() {
        for (text, expected) in [
            ("9007199254740993.0", Some(9_007_199_254_740_993)),
            ("9.007199254740993e15", Some(9_007_199_254_740_993)),
            ("90071992547409930E-1", Some(9_007_199_254_740_993)),
            ("1.2345678901234568e18", Some(1_234_567_890_123_456_800)),
            ("-9223372036854775809", Some(-9_223_372_036_854_775_809)),
            ("0.001e3", Some(1)),
            ("-0.0", Some(0)),
            ("0e99", Some(0)),
            ("1.0000000000000000001", None),
            ("9007199254740992.5", None),
            ("1e-400", None),
            ("1e-99999999999999999999", None),
            ("1e300", None),
        ] {
            assert_eq!(integer(&parsed(text)), expected, "{text}");
            assert_eq!(integer(&Json::string(text)), expected, "{text} in quotes");
        }
    }

    #[test]
    fn a_free_form_number_is_printed_back_or_refused() {
        for (text, expected) in [
            ("120", Some("120")),
            ("-120.0", Some("-120")),
            ("-0.0", Some("-0.0")),
            ("0.33333333333333333333", Some("0.3333333333333333")),
            ("9007199254740992", Some("9007199254740992")),
            ("1234567890123456800", Some("1234567890123456800")),
            ("1e19", Some("10000000000000000000")),
            ("1.1529215046068470e+18", Some("1152921504606847000")),
            ("9007199254740993", None),
            ("-9007199254740993.0", None),
            ("1152921504606846976", None),
            ("1.234567890123456789e18", None),
            ("18446744073709551615", None),
            ("123456789012345678901234567890", None),
        ] {
            let back = to_free_form(&parsed(text)).ok().and_then(from_free_form);
            assert_eq!(back.map(|json| json.to_string()).as_deref(), expected, "{text}");
        }
        assert_eq!(to_free_form(&parsed("9.9999999999999992e+22")), Ok(1e23));
    }

    #[test]
    fn digits_are_found_behind_strings_and_other_numbers() {
        let text = r#"{"1\"2":[3,"4.0",5.5,{"6":9007199254740993.0}],"e":true,"7":8.0}"#;
        assert_eq!(parsed(text).to_string(), text);
    }
}
