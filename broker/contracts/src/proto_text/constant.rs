//! Prints option values in .proto syntax: literals, enum value names and text-format messages.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, Value};

/// Formats option values.
#[derive(Clone, Copy)]
pub(super) struct Constants<'a> {
    /// The names of the files that are written in an edition.
    pub(super) in_editions: &'a HashSet<&'a str>,
}

impl Constants<'_> {
    /// Returns the name and value of every option that is set. A repeated option appears once per
    /// element.
    pub(super) fn settings(self, options: &DynamicMessage) -> Vec<(String, String)> {
        let mut settings = Vec::new();
        for (field, value) in options.fields() {
            for value in elements(value) {
                settings.push((field.name().to_owned(), self.constant(&field.kind(), &value)));
            }
        }
        for (extension, value) in options.extensions() {
            let name = format!("({})", extension.full_name());
            for value in elements(value) {
                settings.push((name.clone(), self.constant(&extension.kind(), &value)));
            }
        }
        settings
    }

    fn constant(self, kind: &Kind, value: &Value) -> String {
        match value {
            Value::Bool(value) => value.to_string(),
            Value::I32(value) => value.to_string(),
            Value::I64(value) => value.to_string(),
            Value::U32(value) => value.to_string(),
            Value::U64(value) => value.to_string(),
            Value::F32(value) => float(f64::from(*value), &value.to_string()),
            Value::F64(value) => float(*value, &value.to_string()),
            Value::String(text) => quoted(text.as_bytes()),
            Value::Bytes(bytes) => quoted(bytes),
            Value::EnumNumber(number) => {
                match kind.as_enum().and_then(|values| values.get_value(*number)) {
                    Some(value) => value.name().to_owned(),
                    None => number.to_string(),
                }
            }
            Value::Message(message) => format!("{{ {} }}", self.text(message)),
            // An option is not a map itself, and lists are written element by element.
            Value::List(_) | Value::Map(_) => String::new(),
        }
    }

    /// A message in text format, on one line.
    fn text(self, message: &DynamicMessage) -> String {
        let mut parts = Vec::new();
        for (field, value) in message.fields() {
            match value {
                Value::Map(entries) => parts.extend(self.map_entries(&field, entries)),
                value => parts.extend(elements(value).iter().map(|value| {
                    format!("{}: {}", self.field_name(&field), self.constant(&field.kind(), value))
                })),
            }
        }

        for (extension, value) in message.extensions() {
            let name = extension.full_name();
            parts.extend(
                elements(value)
                    .iter()
                    .map(|value| format!("[{name}]: {}", self.constant(&extension.kind(), value))),
            );
        }
        parts.join(", ")
    }

    /// Returns a field's name in text format. A group uses its type's name. An edition's delimited
    /// field does not, although it is lowered to a group.
    fn field_name(self, field: &FieldDescriptor) -> String {
        match field.kind() {
            Kind::Message(group)
                if field.is_group() && !self.in_editions.contains(field.parent_file().name()) =>
            {
                group.name().to_owned()
            }
            _ => field.name().to_owned(),
        }
    }

    fn map_entries(self, field: &FieldDescriptor, entries: &HashMap<MapKey, Value>) -> Vec<String> {
        let Kind::Message(entry) = field.kind() else { return Vec::new() };
        let key_kind = entry.map_entry_key_field().kind();
        let value_kind = entry.map_entry_value_field().kind();
        let mut printed: Vec<String> = entries
            .iter()
            .map(|(key, value)| {
                let key = self.constant(&key_kind, &Value::from(key.clone()));
                format!(
                    "{}: {{ key: {key}, value: {} }}",
                    field.name(),
                    self.constant(&value_kind, value)
                )
            })
            .collect();
        printed.sort();
        printed
    }
}

fn elements(value: &Value) -> Vec<Value> {
    match value {
        Value::List(values) => values.clone(),
        single => vec![single.clone()],
    }
}

fn float(value: f64, shown: &str) -> String {
    match (value.is_nan(), value.is_infinite(), value > 0.0) {
        (true, ..) => "nan".to_owned(),
        (_, true, true) => "inf".to_owned(),
        (_, true, false) => "-inf".to_owned(),
        _ => shown.to_owned(),
    }
}

/// Formats a string or bytes literal. Everything but printable ASCII is escaped, so that the file
/// is ASCII.
#[must_use]
pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for byte in bytes {
        match byte {
            b'"' => text.push_str("\\\""),
            b'\\' => text.push_str("\\\\"),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            0x20..0x7f => text.push(char::from(*byte)),
            // Always three octal digits, so that a following digit does not become part of the
            // escape.
            other => write!(text, "\\{other:03o}").expect("a String takes everything"),
        }
    }
    text.push('"');
    text
}
