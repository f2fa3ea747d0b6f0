//! Finds a number in JSON input that its payload does not hold exactly.
//!
//! A `Struct` stores every number as a 64-bit float, so a 19-digit id loses its last digits.
//! Protobuf's mapping accepts such input, so this is the basis of a warning and not an error.

use std::fmt;

use prost_reflect::{Kind, MessageDescriptor};

use super::decode::any_type;
use super::error::JsonError;
use super::field::Field;
use super::tree::Json;
use super::well_known::WellKnown;

/// The maximum number of characters of a number that a warning quotes.
const SHOWN_MAX: usize = 40;

/// A number that is rounded. It displays as a warning with the path and a remedy.
#[derive(Debug, Clone)]
pub struct Rounded(JsonError);

impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Returns the first number that [`super::decode()`] rounds. `text` must be input that it accepts.
///
/// A fraction in a `float` or `double` field does not count, because those types are approximate.
#[must_use]
pub fn first_rounded(descriptor: &MessageDescriptor, text: &str) -> Option<Rounded> {
    // Most input has no long number, and need not be parsed again.
    if literals(text).all(fits_in_double) {
        return None;
    }
    let json = Json::parse(text.as_bytes()).ok()?;
    let kind = Kind::Message(descriptor.clone());
    check(&kind, &json, &mut literals(text)).err().map(Rounded)
}

/// Returns the numbers of a JSON text as they are written, in order.
fn literals(text: &str) -> impl Iterator<Item = &str> {
    let mut bytes = text.bytes().enumerate().peekable();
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
                    return text.get(start..=last);
                }
                _ => {}
            }
        }
    })
}

/// Whether a reader of the nearest `f64` sees the same number.
fn fits_in_double(literal: &str) -> bool {
    if literal.len() <= 15 && !literal.contains(['e', 'E']) {
        return true;
    }
    let Ok(value) = literal.parse::<f64>() else { return true };
    let digits = significant_digits(literal);
    // Programs print a float either in its shortest form, or with 17 digits.
    digits == significant_digits(&format!("{value:e}"))
        || (!is_integer(literal) && digits == significant_digits(&format!("{value:.16e}")))
}

fn is_integer(literal: &str) -> bool {
    !literal.contains(['.', 'e', 'E'])
}

/// Returns the digits of a number without its exponent, and without leading and trailing zeros.
fn significant_digits(literal: &str) -> String {
    let mantissa = literal.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

/// Checks the numbers in `json`, which is one value or a list of values of type `kind`. The tree
/// keeps the order of the text, so each of its numbers is the next one of `literals`.
fn check<'a>(
    kind: &Kind,
    json: &Json,
    literals: &mut impl Iterator<Item = &'a str>,
) -> Result<(), JsonError> {
    match (json, kind) {
        (Json::Number(_), _) => literals.next().map_or(Ok(()), |it| check_number(kind, it)),
        (Json::Array(elements), _) => {
            for (index, element) in elements.iter().enumerate() {
                check(kind, element, literals).map_err(|error| error.at(index))?;
            }
            Ok(())
        }
        (Json::Object(entries), Kind::Message(message)) => {
            let content = content_of_any(message, entries);
            for (key, value) in entries {
                let kind = match &content {
                    Some(known) if WellKnown::of(known).is_some() => Kind::Message(known.clone()),
                    _ => member_kind(content.as_ref().unwrap_or(message), key),
                };
                check(&kind, value, literals).map_err(|error| error.under(key))?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the type that an `Any` holds, or `None` for another message.
fn content_of_any(
    message: &MessageDescriptor,
    entries: &[(String, Json)],
) -> Option<MessageDescriptor> {
    let Some(WellKnown::Any) = WellKnown::of(message) else { return None };
    let (_, Json::String(url)) = entries.iter().find(|(key, _)| key == "@type")? else {
        return None;
    };
    any_type(message, url).ok()
}

/// Returns the type of an object's member. Everything inside a `Struct` gets the type of that
/// `Struct`, because all of its numbers are stored alike.
fn member_kind(message: &MessageDescriptor, key: &str) -> Kind {
    if message.is_map_entry() {
        return message.map_entry_value_field().kind();
    }
    match Field::find(message, key).filter(|_| WellKnown::of(message).is_none()) {
        Some(field) => field.kind,
        None => Kind::Message(message.clone()),
    }
}

fn check_number(kind: &Kind, literal: &str) -> Result<(), JsonError> {
    if fits_in_double(literal) {
        return Ok(());
    }
    let advice = match kind {
        Kind::Message(message) => match (WellKnown::of(message), message.get_field(1)) {
            (Some(WellKnown::Wrapper), Some(field)) => return check_number(&field.kind(), literal),
            _ => "a Struct or Value holds numbers as 64-bit floats; put the number in quotes",
        },
        Kind::Double | Kind::Float if is_integer(literal) => {
            "the field is a floating-point number; use an integer or string field"
        }
        Kind::Double | Kind::Float => return Ok(()),
        _ if is_integer(literal) => return Ok(()),
        _ => "it is read as a 64-bit float; write it without a decimal point or an exponent",
    };
    let shown = match literal.get(..SHOWN_MAX) {
        Some(start) if literal.len() > SHOWN_MAX => format!("{start}..."),
        _ => literal.to_owned(),
    };
    Err(JsonError::new(format!("the number {shown} loses digits, because {advice}")))
}
