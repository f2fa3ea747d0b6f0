//! CEL's standard string functions and its strings extension. Positions count characters, not
//! bytes.

use memchr::memmem;

use super::{
    functions::{WRONG_TYPE, size},
    signatures::TextFunction,
};
use crate::values::{Evaluated, EvaluationError, steps::Steps, value::Value};

const OUT_OF_RANGE: EvaluationError = EvaluationError::Failed("a string index is out of range");

pub(super) fn call<'a>(
    function: TextFunction,
    operands: &[Value<'a>],
    steps: &mut Steps,
) -> Evaluated<Value<'a>> {
    match (function, operands) {
        (
            TextFunction::Contains | TextFunction::StartsWith | TextFunction::EndsWith,
            [whole, part],
        ) => {
            let (whole, part) = whole.bytes().zip(part.bytes()).ok_or(WRONG_TYPE)?;
            Ok(Value::Bool(match function {
                TextFunction::Contains => steps
                    .charge(4 + whole.len() / 4 + part.len() / 2)
                    .map(|()| memmem::find(whole, part).is_some())?,
                TextFunction::StartsWith => {
                    steps.compare(part.len()).map(|()| whole.starts_with(part))?
                }
                _ => steps.compare(part.len()).map(|()| whole.ends_with(part))?,
            }))
        }
        (TextFunction::Join, [Value::List(parts)]) => join(parts, "", steps),
        (TextFunction::Join, [Value::List(parts), Value::String(separator)]) => {
            join(parts, separator, steps)
        }
        (_, [Value::String(text), rest @ ..]) => {
            steps.inspect(operands.iter().filter_map(Value::bytes).map(<[u8]>::len).sum())?;
            call_on_text(function, text, rest, steps)
        }
        _ => Err(WRONG_TYPE),
    }
}

fn call_on_text<'a>(
    function: TextFunction,
    text: &str,
    operands: &[Value<'a>],
    steps: &mut Steps,
) -> Evaluated<Value<'a>> {
    let position = |found: Option<usize>| {
        Ok(found.map_or(Value::Int(-1), |at| size(text[..at].chars().count())))
    };
    match (function, operands) {
        (TextFunction::CharAt, [Value::Int(at)]) => {
            let rest = &text[offset(text, *at)?..];
            Value::text(&rest[..rest.chars().next().map_or(0, char::len_utf8)], steps)
        }
        (TextFunction::IndexOf, [Value::String(part)]) => position(text.find(&**part)),
        (TextFunction::IndexOf, [Value::String(part), Value::Int(from)]) => {
            let from = offset(text, *from)?;
            position(text[from..].find(&**part).map(|at| from + at))
        }
        (TextFunction::LastIndexOf, [Value::String(part)]) => position(text.rfind(&**part)),
        (TextFunction::LastIndexOf, [Value::String(part), Value::Int(last)]) => position(
            text[..text.floor_char_boundary(offset(text, *last)? + part.len())].rfind(&**part),
        ),
        (TextFunction::LowerAscii, []) => Value::text(&text.to_ascii_lowercase(), steps),
        (TextFunction::UpperAscii, []) => Value::text(&text.to_ascii_uppercase(), steps),
        (TextFunction::Replace, [Value::String(old), Value::String(new), limit @ ..]) => {
            let count = text.matches(&**old).take(limit_of(limit)?).count();
            steps.charge(count.saturating_mul(2 + new.len() / 2))?;
            Value::text(&text.replacen(&**old, new, count), steps)
        }
        (TextFunction::Split, [Value::String(separator), limit @ ..]) => {
            split(text, separator, limit_of(limit)?, steps)
        }
        (TextFunction::Substring, [Value::Int(from)]) => {
            Value::text(&text[offset(text, *from)?..], steps)
        }
        (TextFunction::Substring, [Value::Int(from), Value::Int(to)]) => Value::text(
            text.get(offset(text, *from)?..offset(text, *to)?).ok_or(OUT_OF_RANGE)?,
            steps,
        ),
        (TextFunction::Trim, []) => Value::text(text.trim(), steps),
        (TextFunction::Reverse, []) => Value::text(&text.chars().rev().collect::<String>(), steps),
        (TextFunction::Quote, []) => Value::text(&quoted(text), steps),
        _ => Err(WRONG_TYPE),
    }
}

/// Converts a character position to a byte offset. The end of the text is a valid position.
fn offset(text: &str, position: i64) -> Evaluated<usize> {
    let mut offsets = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    usize::try_from(position).ok().and_then(|position| offsets.nth(position)).ok_or(OUT_OF_RANGE)
}

/// Reads the optional limit of `replace` and `split`. A negative number means no limit.
fn limit_of(operand: &[Value<'_>]) -> Evaluated<usize> {
    match operand {
        [] => Ok(usize::MAX),
        [Value::Int(limit)] => Ok(usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => Err(WRONG_TYPE),
    }
}

fn split<'a>(text: &str, separator: &str, limit: usize, steps: &mut Steps) -> Evaluated<Value<'a>> {
    let part = |part: &str| steps.hold(1).and_then(|()| Value::text(part, steps));
    let parts: Evaluated<Vec<_>> = if separator.is_empty() {
        // Each character is a part, and the last part has the rest.
        let starts = text.char_indices().take(limit).enumerate();
        starts
            .map(
                |(count, (at, c))| {
                    if count + 1 == limit { &text[at..] } else { &text[at..at + c.len_utf8()] }
                },
            )
            .map(part)
            .collect()
    } else {
        text.splitn(limit, separator).map(part).collect()
    };
    parts.map(Value::list)
}

fn join<'a>(parts: &[Value<'a>], separator: &str, steps: &mut Steps) -> Evaluated<Value<'a>> {
    let mut joined = String::new();
    for (count, part) in parts.iter().enumerate() {
        let Value::String(part) = part else { return Err(WRONG_TYPE) };
        steps.charge(1 + (separator.len() + part.len()) / 2)?;
        joined.extend([if count == 0 { "" } else { separator }, &**part]);
    }
    Value::text(&joined, steps)
}

pub(super) fn quoted(text: &str) -> String {
    const ESCAPED: &str = "\x07\x08\x0c\n\r\t\x0b\\\"";
    const LETTERS: &str = "abfnrtv\\\"";
    let mut quoted = String::from('"');
    for c in text.chars() {
        match ESCAPED.find(c) {
            Some(at) => quoted.extend(["\\", &LETTERS[at..=at]]),
            None => quoted.push(c),
        }
    }
    quoted + "\""
}
