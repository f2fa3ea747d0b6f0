//! Turns a form of the query protocol into the parameters of the JSON protocol.
//!
//! A form numbers the items of lists and maps: `TagKey.1=a`, or `Tag.1.Key=a&Tag.1.Value=b`. All
//! its values are text.

use std::collections::BTreeMap;

use bytes::Bytes;
use percent_encoding::percent_decode;
use serde_json::{Map, Value};

use crate::error::{Error, Kind};

/// The most fields of a form. A batch of ten messages with ten attributes each has fewer than 400.
const FIELDS_MAX: usize = 2_000;

/// The longest name of a field, in bytes. It bounds how deep the parameters nest.
const NAME_BYTES_MAX: usize = 200;

/// The rest of a field's name, and its value.
type Field<'a> = (&'a str, String);

/// How the numbered fields of one name are put together.
enum Shape {
    List,
    /// The field that has the key of each entry.
    Map(&'static str),
}

/// The parameter that numbered fields of this name make. `None`: they are no list and no map.
fn collection(name: &str) -> Option<(&'static str, Shape)> {
    // Some SDKs give an empty one the name of its parameter.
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

/// The action and the parameters of a request, from the query of its URL and from its body.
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

/// Refuses what is not UTF-8. Libraries for forms would replace it, and so change a message
/// silently.
fn decode(text: &[u8]) -> Result<String, Error> {
    let mut decoded = Vec::with_capacity(text.len());
    for word in text.split(|byte| *byte == b'+') {
        decoded.extend(percent_decode(word).chain([b' ']));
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

/// The items in the order of their numbers. A single item may lack its number, and a name without
/// number and value is no item.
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
