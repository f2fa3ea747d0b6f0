//! Formats values for `string(value)`, `"...".format([values])` and the messages of standard rules.

use super::{
    functions::WRONG_TYPE,
    time::{duration_text, timestamp_text},
};
use crate::validator::fast::LEVELS_MAX;
use crate::values::{
    Evaluated, EvaluationError,
    steps::Steps,
    value::{TOO_DEEP, Value},
};

const BROKEN: EvaluationError =
    EvaluationError::Failed("the format string does not match its arguments");

/// The maximum number of digits after the decimal point.
const PRECISION_MAX: usize = 100;

/// The cost in steps of formatting one number or time.
const SCALAR_STEPS: usize = 30;

pub(super) fn format(template: &str, values: &[Value<'_>], steps: &mut Steps) -> Evaluated<String> {
    steps.allocate(template.len())?;
    let mut out = String::new();
    let mut rest = template;
    let mut values = values.iter();
    while let Some((text, clause)) = rest.split_once('%') {
        steps.charge(2)?;
        out.push_str(text);
        let (precision, clause) = match clause.strip_prefix('.') {
            Some(clause) => {
                let (digits, clause) =
                    clause.split_at(clause.bytes().take_while(u8::is_ascii_digit).count());
                (
                    digits
                        .parse()
                        .ok()
                        .filter(|precision| *precision <= PRECISION_MAX)
                        .ok_or(BROKEN)?,
                    clause,
                )
            }
            None => (6, clause),
        };
        let verb = clause.chars().next().ok_or(BROKEN)?;
        rest = &clause[verb.len_utf8()..];
        match verb {
            '%' => out.push('%'),
            's' => write(&mut out, values.next().ok_or(BROKEN)?, LEVELS_MAX, steps)?,
            _ => {
                let value = values.next().ok_or(BROKEN)?;
                steps.charge(SCALAR_STEPS + 2 * value.bytes().map_or(0, <[u8]>::len))?;
                let text = number(verb, precision, value)?;
                // Formatting a large double exactly is slow.
                steps.charge(10 * if value.bytes().is_some() { 0 } else { text.len() })?;
                out.push_str(&text);
            }
        }
    }
    Ok(out + rest)
}

/// Formats a value as `%s` does.
pub(crate) fn text_of(value: &Value<'_>, steps: &mut Steps) -> Evaluated<String> {
    let mut out = String::new();
    write(&mut out, value, LEVELS_MAX, steps).map(|()| out)
}

fn write(out: &mut String, value: &Value<'_>, levels: u32, steps: &mut Steps) -> Evaluated<()> {
    steps.charge(value.bytes().map_or(SCALAR_STEPS, |bytes| 1 + bytes.len()))?;
    let below = levels.checked_sub(1).ok_or(TOO_DEEP);
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(truth) => out.push_str(if *truth { "true" } else { "false" }),
        Value::Int(number) => out.push_str(&number.to_string()),
        Value::Uint(number) => out.push_str(&number.to_string()),
        Value::Double(number) => {
            let text = double(*number, || number.to_string());
            steps.inspect(text.len())?;
            out.push_str(&text);
        }
        Value::String(text) => out.push_str(text),
        Value::Bytes(bytes) => out.push_str(&String::from_utf8_lossy(bytes)),
        Value::Timestamp(nanos) => out.push_str(&timestamp_text(*nanos)?),
        Value::Duration(nanos) => out.push_str(&duration_text(*nanos)),
        Value::Type(name) => steps.inspect(name.len()).map(|()| out.push_str(name))?,
        Value::List(elements) => {
            out.push('[');
            for (count, element) in elements.iter().enumerate() {
                out.push_str(if count == 0 { "" } else { ", " });
                write(out, element, below?, steps)?;
            }
            out.push(']');
        }
        Value::Map(entries) => {
            out.push('{');
            for (count, (key, value)) in entries.iter().enumerate() {
                out.push_str(if count == 0 { "" } else { ", " });
                write(out, key, below?, steps)?;
                out.push_str(": ");
                write(out, value, below?, steps)?;
            }
            out.push('}');
        }
        Value::Message(_) => return Err(WRONG_TYPE),
    }
    Ok(())
}

/// Formats a value for one of the verbs `d`, `f`, `e`, `x`, `X`, `o` and `b`.
fn number(verb: char, precision: usize, value: &Value<'_>) -> Evaluated<String> {
    let whole = if matches!(value, Value::Double(_)) { None } else { value.whole() };
    let real = if let Value::Double(number) = value {
        Some(*number)
    } else {
        whole.map(|whole| whole as f64)
    };
    let sign = if whole.is_some_and(i128::is_negative) { "-" } else { "" };
    Ok(match (verb, whole.map(i128::unsigned_abs), real, value) {
        ('d', Some(size), ..) => format!("{sign}{size}"),
        ('x', Some(size), ..) => format!("{sign}{size:x}"),
        ('X', Some(size), ..) => format!("{sign}{size:X}"),
        ('o', Some(size), ..) => format!("{sign}{size:o}"),
        ('b', Some(size), ..) => format!("{sign}{size:b}"),
        ('b', .., Value::Bool(truth)) => u8::from(*truth).to_string(),
        ('d', _, Some(real), _) => double(real, || real.to_string()),
        ('f', _, Some(real), _) => double(real, || format!("{real:.precision$}")),
        ('e', _, Some(real), _) => double(real, || {
            let text = format!("{real:.precision$e}");
            let (digits, exponent) = text.split_once('e').unwrap_or_default();
            format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or_default())
        }),
        ('x', ..) => hex::encode(value.bytes().ok_or(BROKEN)?),
        ('X', ..) => hex::encode(value.bytes().ok_or(BROKEN)?).to_ascii_uppercase(),
        _ => return Err(BROKEN),
    })
}

fn double(number: f64, finite: impl FnOnce() -> String) -> String {
    match number {
        f64::INFINITY => "Infinity".to_owned(),
        f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ if number.is_nan() => "NaN".to_owned(),
        _ => finite(),
    }
}
