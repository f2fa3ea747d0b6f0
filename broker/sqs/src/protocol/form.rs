//! Converts a query-protocol form to JSON-protocol parameters.
//!
//! A form numbers the items of lists and maps: `TagKey.1=a`, or `Tag.1.Key=a&Tag.1.Value=b`. All of
//! its values are strings.

use std::collections::BTreeMap;

use bytes::Bytes;
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use crate::error::{Error, Kind};

/// Maximum number of fields in a form. A batch of ten messages with ten attributes each has fewer
/// than 400.
const FIELDS_MAX: usize = 2_000;

/// Maximum length of a field name, in bytes. It also bounds the nesting depth of parameters.
const NAME_BYTES_MAX: usize = 200;

/// The rest of a field's name, and its value.
type Field<'a> = (&'a str, String);

/// The collection that numbered fields with the same name form.
enum Shape {
    List,
    /// Holds the name of the field that contains each entry's key.
    Map(&'static str),
}

/// Returns the parameter name and shape for numbered fields called `name`, or `None` if they form
/// neither a list nor a map.
fn collection(name: &str) -> Option<(&'static str, Shape)> {
    // Some SDKs send an empty collection under the plural parameter name.
    Some(match name {
        "Attribute" | "Attributes" => ("Attributes", Shape::Map("Name")),
        "MessageAttribute" | "MessageAttributes" => ("MessageAttributes", Shape::Map("Name")),
        "MessageSystemAttribute" | "MessageSystemAttributes" => {
            ("MessageSystemAttributes", Shape::Map("Name"))
        }
        "Tag" | "Tags" | "tags" => ("Tags", Shape::Map("Key")),
        "AttributeName" | "AttributeNames" => ("AttributeNames", Shape::List),
        "MessageAttributeName" | "MessageAttributeNames" => ("MessageAttributeNames", Shape::List),
        "MessageSystemAttributeName" | "MessageSystemAttributeNames" => {
            ("MessageSystemAttributeNames", Shape::List)
        }
        "TagKey" | "TagKeys" => ("TagKeys", Shape::List),
        "AWSAccountId" | "AWSAccountIds" => ("AWSAccountIds", Shape::List),
        "ActionName" | "Actions" => ("Actions", Shape::List),
        "SendMessageBatchRequestEntry"
        | "DeleteMessageBatchRequestEntry"
        | "ChangeMessageVisibilityBatchRequestEntry"
        | "Entries" => ("Entries", Shape::List),
        _ => return None,
    })
}

/// Parses a request's action and parameters from its query string and body.
pub(super) fn read(query: &str, body: &[u8]) -> Result<(String, Bytes), Error> {
    let mut names = Vec::new();
    let mut values = Vec::new();
    for field in [query.as_bytes(), body]
        .into_iter()
        .flat_map(|form| form.split(|byte| *byte == b'&'))
        .filter(|field| !field.is_empty())
    {
        let mut parts = field.splitn(2, |byte| *byte == b'=');
        let name = parts.next().unwrap_or_default();
        if names.len() == FIELDS_MAX || name.len() > NAME_BYTES_MAX {
            let text = format!(
                "A form has at most {FIELDS_MAX} fields, with names of at most {NAME_BYTES_MAX} \
                 bytes. Send less at a time."
            );
            return Err(Kind::MalformedQueryString.with(text));
        }
        names.push(decode(name)?);
        values.push(decode(parts.next().unwrap_or_default())?);
    }

    let mut parameters = object(names.iter().map(String::as_str).zip(values).collect());
    let Some(Value::String(action)) = parameters.remove("Action") else {
        return Err(Kind::MissingAction
            .with("Name the action in a field of the form, such as Action=ListQueues."));
    };
    Ok((action, serde_json::to_vec(&parameters).expect("texts, lists and maps are JSON").into()))
}

/// Percent-decodes a field, refusing invalid UTF-8. Form libraries would replace it, silently
/// changing the message.
fn decode(text: &[u8]) -> Result<String, Error> {
    let mut decoded = Vec::with_capacity(text.len());
    for word in text.split(|byte| *byte == b'+') {
        decoded.extend(percent_decode(word).chain(*b" "));
    }
    decoded.pop();
    String::from_utf8(decoded).map_err(|_| {
        Kind::MalformedQueryString
            .with("A field of the form is not UTF-8. Send binary data in base64.")
    })
}

fn object(fields: Vec<Field<'_>>) -> Map<String, Value> {
    let mut by_name: BTreeMap<&str, Vec<Field<'_>>> = BTreeMap::new();
    for (path, text) in fields {
        let (name, rest) = path.split_once('.').unwrap_or((path, ""));
        by_name.entry(name).or_default().push((rest, text));
    }
    let parameter = |(name, fields): (&str, _)| match collection(name) {
        None => (name.to_owned(), value(fields)),
        Some((name, Shape::List)) => (name.to_owned(), items(fields).collect()),
        Some((name, Shape::Map(key))) => {
            (name.to_owned(), items(fields).map(|item| entry(item, key)).collect())
        }
    };
    by_name.into_iter().map(parameter).collect()
}

fn value(mut fields: Vec<Field<'_>>) -> Value {
    match fields.iter().rposition(|(rest, _)| rest.is_empty()) {
        Some(at) => Value::String(fields.swap_remove(at).1),
        None => Value::Object(object(fields)),
    }
}

/// Returns the items in numeric order. A single item may omit its number. A field with neither
/// number nor value is skipped.
fn items(fields: Vec<Field<'_>>) -> impl Iterator<Item = Value> {
    let mut by_number: BTreeMap<u32, Vec<Field<'_>>> = BTreeMap::new();
    for (path, text) in
        fields.into_iter().filter(|(path, text)| !path.is_empty() || !text.is_empty())
    {
        let (number, rest) = path.split_once('.').unwrap_or((path, ""));
        let (number, rest) = number.parse().map_or((0, path), |number| (number, rest));
        by_number.entry(number).or_default().push((rest, text));
    }
    by_number.into_values().map(value)
}

fn entry(mut item: Value, key: &str) -> (String, Value) {
    let value = item.get_mut("Value").map_or_else(|| Value::from(""), Value::take);
    (item[key].as_str().unwrap_or_default().to_owned(), value)
}
