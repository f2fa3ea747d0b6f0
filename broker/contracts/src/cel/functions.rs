//! Implements the built-in functions. `strings` and `time` have those for strings and times.

use std::cmp::Ordering;

use super::{
    format::{format, text_of},
    signatures::{Conversion, Function, TextFormat},
    strings, time,
};
use crate::formats::{self, address, uri};
use crate::pattern::{NOT_UTF8, Pattern};
use crate::values::{
    Evaluated, EvaluationError,
    reader::Reader,
    steps::Steps,
    value::{SECOND, Shared, Value},
};

pub(super) const WRONG_TYPE: EvaluationError =
    EvaluationError::Failed("a value has the wrong type for its operation");
pub(super) const OVERFLOW: EvaluationError =
    EvaluationError::Failed("a number or a time is out of range");
const NOT_CONVERTIBLE: EvaluationError =
    EvaluationError::Failed("a string cannot be converted to the type");

pub(super) fn call<'a>(
    function: Function,
    operands: &[Value<'a>],
    reader: &mut Reader<'a>,
) -> Evaluated<Value<'a>> {
    let steps = &mut reader.steps;
    match (function, operands) {
        (Function::Size, [Value::String(text)]) => {
            steps.compare(text.len()).map(|()| size(text.chars().count()))
        }
        (Function::Size, [Value::Bytes(bytes)]) => Ok(size(bytes.len())),
        (Function::Size, [Value::List(elements)]) => Ok(size(elements.len())),
        (Function::Size, [Value::Map(entries)]) => Ok(size(entries.len())),
        (Function::Matches, [Value::String(text), Value::String(pattern)]) => {
            match Pattern::for_one_use(pattern, steps) {
                Ok(pattern) => pattern.is_match(text.as_bytes(), steps).map(Value::Bool),
                Err(_) => {
                    steps.charge(1).and(Err(EvaluationError::Failed("a pattern is not valid")))
                }
            }
        }
        (Function::Unique, [Value::List(elements)]) => is_unique(elements, steps).map(Value::Bool),
        (Function::IsNan, [Value::Double(number)]) => Ok(Value::Bool(number.is_nan())),
        (Function::IsInf, [Value::Double(number)] | [Value::Double(number), Value::Int(0)]) => {
            Ok(Value::Bool(number.is_infinite()))
        }
        (Function::IsInf, [Value::Double(number), Value::Int(sign)]) => {
            Ok(Value::Bool(number.is_infinite() && (*sign > 0) == (*number > 0.0)))
        }
        (Function::Format, [Value::String(template), Value::List(values)]) => {
            Value::text(&format(template, values, steps)?, steps)
        }
        (Function::TypeOf, [value]) => Ok(Value::Type(type_name(value, reader))),
        (Function::Convert(conversion), [value]) => convert(conversion, value, steps),
        (Function::Text(function), _) => strings::call(function, operands, steps),
        (Function::Is(format), [Value::String(text), options @ ..]) => {
            steps.charge(4 + text.len())?;
            has_format(format, text.as_bytes(), options).map(Value::Bool)
        }
        (Function::Get(part), _) => time::part(part, operands, steps),
        _ => Err(WRONG_TYPE),
    }
}

pub(super) fn size<'a>(size: usize) -> Value<'a> {
    Value::Int(i64::try_from(size).unwrap_or(i64::MAX))
}

/// Whether no two scalars are equal. NaN equals nothing.
pub(crate) fn is_unique(elements: &[Value<'_>], steps: &mut Steps) -> Evaluated<bool> {
    let rank = |value: &Value<'_>| match value {
        Value::Int(_) | Value::Uint(_) | Value::Double(_) => Some(0),
        Value::String(_) => Some(1),
        Value::Bytes(_) => Some(2),
        Value::Bool(_) => Some(3),
        Value::Timestamp(_) => Some(4),
        Value::Duration(_) => Some(5),
        Value::Null => Some(6),
        _ => None,
    };
    steps.sort(elements.len(), elements.iter().filter_map(Value::bytes).map(<[u8]>::len).sum())?;
    if elements.iter().any(|element| rank(element).is_none()) {
        return Err(WRONG_TYPE);
    }

    let order = |a: &&Value<'_>, b: &&Value<'_>| {
        rank(a).cmp(&rank(b)).then_with(|| a.order(b).flatten().unwrap_or(Ordering::Equal))
    };
    let mut sorted: Vec<&Value<'_>> = elements
        .iter()
        .filter(|element| !matches!(element, Value::Double(number) if number.is_nan()))
        .collect();
    sorted.sort_unstable_by(order);
    Ok(sorted.windows(2).all(|pair| order(&pair[0], &pair[1]).is_ne()))
}

fn has_format(format: TextFormat, text: &[u8], options: &[Value<'_>]) -> Evaluated<bool> {
    Ok(match (format, options) {
        (TextFormat::Email, []) => formats::is_email(text),
        (TextFormat::Hostname, []) => address::is_hostname(text),
        (TextFormat::Ip, []) => address::is_ip(text, 0),
        (TextFormat::Ip, [Value::Int(version)]) => address::is_ip(text, *version),
        (TextFormat::IpPrefix, []) => address::is_ip_prefix(text, 0, false),
        (TextFormat::IpPrefix, [Value::Int(version)]) => {
            address::is_ip_prefix(text, *version, false)
        }
        (TextFormat::IpPrefix, [Value::Bool(strict)]) => address::is_ip_prefix(text, 0, *strict),
        (TextFormat::IpPrefix, [Value::Int(version), Value::Bool(strict)]) => {
            address::is_ip_prefix(text, *version, *strict)
        }
        (TextFormat::Uri, []) => uri::is_uri(text),
        (TextFormat::UriRef, []) => uri::is_uri_reference(text),
        (TextFormat::HostAndPort, [Value::Bool(port_required)]) => {
            address::is_host_and_port(text, *port_required)
        }
        _ => return Err(WRONG_TYPE),
    })
}

fn type_name<'a>(value: &Value<'a>, reader: &Reader<'a>) -> &'a str {
    match value {
        Value::Null => "null_type",
        Value::Bool(_) => "bool",
        Value::Int(_) => "int",
        Value::Uint(_) => "uint",
        Value::Double(_) => "double",
        Value::String(_) => "string",
        Value::Bytes(_) => "bytes",
        Value::Timestamp(_) => "google.protobuf.Timestamp",
        Value::Duration(_) => "google.protobuf.Duration",
        Value::List(_) => "list",
        Value::Map(_) => "map",
        Value::Message(message) => reader.tables.message_name(message.index),
        Value::Type(_) => "type",
    }
}

fn convert<'a>(
    conversion: Conversion,
    value: &Value<'a>,
    steps: &mut Steps,
) -> Evaluated<Value<'a>> {
    match (conversion, value) {
        (Conversion::Dyn, _)
        | (Conversion::Bool, Value::Bool(_))
        | (Conversion::Double, Value::Double(_))
        | (Conversion::String, Value::String(_))
        | (Conversion::Bytes, Value::Bytes(_))
        | (Conversion::Timestamp, Value::Timestamp(_))
        | (Conversion::Duration, Value::Duration(_)) => Ok(value.clone()),
        (Conversion::Bytes, Value::String(Shared::Borrowed(text))) => {
            Ok(Value::Bytes(Shared::Borrowed(text.as_bytes())))
        }
        (Conversion::Bytes, Value::String(Shared::Owned(text))) => {
            Ok(Value::Bytes(Shared::Owned(text.clone().into())))
        }
        (_, Value::String(text)) => steps
            .charge(8 + text.len())
            .and_then(|()| parse(conversion, text).ok_or(NOT_CONVERTIBLE)),
        (Conversion::String, Value::Bytes(bytes)) => {
            steps.compare(bytes.len())?;
            Value::text(std::str::from_utf8(bytes).map_err(|_| NOT_UTF8)?, steps)
        }
        (Conversion::String, Value::Null | Value::List(_) | Value::Map(_) | Value::Type(_)) => {
            Err(WRONG_TYPE)
        }
        (Conversion::String, _) => Value::text(&text_of(value, steps)?, steps),
        (Conversion::Int, Value::Timestamp(nanos)) => {
            nanos.div_euclid(SECOND).try_into().map(Value::Int).map_err(|_| OVERFLOW)
        }
        (Conversion::Int, _) => truncated(value)?.try_into().map(Value::Int).map_err(|_| OVERFLOW),
        (Conversion::Uint, _) => {
            truncated(value)?.try_into().map(Value::Uint).map_err(|_| OVERFLOW)
        }
        (Conversion::Double, _) => Ok(Value::Double(value.whole().ok_or(WRONG_TYPE)? as f64)),
        (Conversion::Timestamp, Value::Int(seconds)) => {
            time::timestamp(i128::from(*seconds) * SECOND)
        }
        _ => Err(WRONG_TYPE),
    }
}

fn truncated(value: &Value<'_>) -> Evaluated<i128> {
    match value {
        Value::Double(number) => Value::Double(number.trunc()).whole().ok_or(OVERFLOW),
        _ => value.whole().ok_or(WRONG_TYPE),
    }
}

fn parse<'a>(conversion: Conversion, text: &str) -> Option<Value<'a>> {
    match (conversion, text) {
        (Conversion::Bool, "true" | "True" | "TRUE" | "t" | "T" | "1") => Some(Value::Bool(true)),
        (Conversion::Bool, "false" | "False" | "FALSE" | "f" | "F" | "0") => {
            Some(Value::Bool(false))
        }
        (Conversion::Int, _) => text.parse().ok().map(Value::Int),
        (Conversion::Uint, _) => text.parse().ok().map(Value::Uint),
        (Conversion::Double, _) => text.parse().ok().map(Value::Double),
        (Conversion::Timestamp, _) => time::parse_timestamp(text).map(Value::Timestamp),
        (Conversion::Duration, _) => time::parse_duration(text).map(Value::Duration),
        _ => None,
    }
}
