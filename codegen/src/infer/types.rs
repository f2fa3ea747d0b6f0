//! Renders shapes as .proto source. Ambiguous samples get the more permissive type, unless that
//! would change their JSON in a round trip.

use std::fmt::Write as _;
use std::ops::Range;

use qwerq_contracts::default_json_name;
use qwerq_proto::printable;

use super::names::{self, Messages, is_identifier};
use super::shape::{Numbers, Object, Record, Shape};

pub(super) const VALUE: &str = "google.protobuf.Value";
pub(super) const LIST: &str = "google.protobuf.ListValue";
pub(super) const STRUCT: &str = "google.protobuf.Struct";

/// The maximum number of fields per file. Further objects become `Struct`s.
const FIELDS_MAX: usize = 20_000;

/// An object with at least this many keys is a map if none of them is an identifier.
const ODD_KEYS: usize = 10;

/// An object with at least this many distinct keys is a map if the average sample has fewer than
/// one in [`RARE`] of them.
const MANY_KEYS: usize = 100;
const RARE: usize = 10;

/// Integer types in order of preference. JSON encodes 64-bit types as strings, and `int32` has too
/// little headroom for Unix timestamps.
const INTEGERS: [(&str, Range<i128>); 5] = [
    ("int32", -(1 << 30)..1 << 30),
    ("uint32", 0..1 << 32),
    ("int32", -(1 << 31)..1 << 31),
    ("int64", -(1 << 63)..1 << 63),
    ("uint64", 0..1 << 64),
];

/// The text of the file, and the full name of the type that takes the samples.
pub(super) fn file(shape: &Shape, full_name: &str) -> (String, String) {
    let (package, name) = full_name.rsplit_once('.').unwrap_or(("", full_name));
    let mut file = File::default();
    file.names.take(name);
    let message_type = match (shape.kinds() + usize::from(shape.null), shape.object.as_deref()) {
        (1, Some(Object::Record(record))) => {
            file.message(name, record);
            full_name
        }
        (1, Some(Object::Map(_))) => file.well_known(STRUCT),
        (1, None) if shape.elements.is_some() => file.well_known(LIST),
        _ => file.well_known(VALUE),
    };
    let mut parts = vec!["syntax = \"proto3\";\n".to_owned()];
    parts.extend((!package.is_empty()).then(|| format!("package {package};\n")));
    parts.extend(
        file.has_well_known.then(|| "import \"google/protobuf/struct.proto\";\n".to_owned()),
    );
    parts.extend(file.messages.is_empty().then(|| {
        format!(
            "// The samples do not fit a custom message. Use the type \
                {message_type}.\n"
        )
    }));
    parts.extend(file.messages);
    (parts.join("\n"), message_type.to_owned())
}

#[derive(Default)]
struct File {
    /// The source of each message, ordered before the messages that it uses.
    messages: Vec<String>,
    names: Messages,
    fields: usize,
    has_well_known: bool,
}

/// The field that a type is for.
#[derive(Clone, Copy)]
struct Place<'a> {
    message: &'a str,
    field: &'a str,
}

impl File {
    fn message(&mut self, name: &str, record: &Record) {
        let at = self.messages.len();
        self.messages.push(String::new());
        self.fields += record.fields.len();
        let keys: Vec<&str> = record.fields.iter().map(|(key, _)| key.as_str()).collect();
        let mut text = format!("message {name} {{\n");
        for ((number, field), (key, shape)) in (1..).zip(names::fields(&keys)).zip(&record.fields) {
            let kind = self.field(Place { message: name, field: &field }, shape);
            let option = if default_json_name(&field) == *key {
                String::new()
            } else {
                format!(" [json_name = {}]", quoted(key))
            };
            writeln!(text, "  {kind} {field} = {number}{option};")
                .expect("writing to a String cannot fail");
        }
        self.messages[at] = text + "}\n";
    }

    /// The label and the type of a field. A `null` beside other values is a field that is not set.
    fn field(&mut self, place: Place<'_>, shape: &Shape) -> String {
        match (shape.kinds(), &shape.elements, shape.object.as_deref()) {
            (1, Some(elements), _) => format!("repeated {}", self.element(place, elements)),
            (1, _, Some(Object::Map(values))) => {
                format!("map<string, {}>", self.element(place, values))
            }
            (1, _, Some(Object::Record(record))) => match values_as_map(record) {
                Some(values) => format!("map<string, {}>", self.element(place, &values)),
                None => self.record(place, record),
            },
            // Without `optional` a zero, `false` and an empty text would not come back.
            (1, None, None) => format!("optional {}", scalar(shape)),
            _ => self.well_known(VALUE).to_owned(),
        }
    }

    /// The type of the elements of a list, or of the values of a map. It cannot be a list or a map
    /// itself, and only `Value` has a `null`.
    fn element(&mut self, place: Place<'_>, shape: &Shape) -> String {
        match shape.object.as_deref() {
            _ if shape.null || shape.kinds() != 1 => self.well_known(VALUE).to_owned(),
            Some(Object::Record(record)) if values_as_map(record).is_none() => {
                self.record(place, record)
            }
            Some(_) => self.well_known(STRUCT).to_owned(),
            None if shape.elements.is_some() => self.well_known(LIST).to_owned(),
            None => scalar(shape).to_owned(),
        }
    }

    fn record(&mut self, place: Place<'_>, record: &Record) -> String {
        // A message without fields would refuse the first object that has one.
        if record.fields.is_empty() || self.fields + record.fields.len() > FIELDS_MAX {
            return self.well_known(STRUCT).to_owned();
        }
        let name = self.names.of_field(place.message, place.field);
        self.message(&name, record);
        name
    }

    fn well_known(&mut self, name: &'static str) -> &'static str {
        self.has_well_known = true;
        name
    }
}

/// The values of a record whose keys are data, such as ids or dates; `None`: its keys are the names
/// of fields.
fn values_as_map(record: &Record) -> Option<Shape> {
    let keys = record.fields.len();
    let are_odd = keys >= ODD_KEYS
        && !record.fields.iter().any(|(key, _)| is_identifier(key) || is_non_ascii_word(key));
    let are_rare = keys >= MANY_KEYS
        && record.entries.saturating_mul(RARE) < record.objects.saturating_mul(keys);
    let values = (are_odd || are_rare)
        .then(|| record.fields.iter().map(|(_, shape)| shape.clone()).collect::<Shape>());
    values.filter(|values| values.kinds() == 1)
}

/// Whether a key is a word, though not of ASCII.
fn is_non_ascii_word(key: &str) -> bool {
    key.chars().all(|c| c.is_alphabetic() || c == '_')
}

fn scalar(shape: &Shape) -> &'static str {
    match shape.numbers {
        Some(Numbers::Whole(min, max)) => INTEGERS
            .iter()
            .find(|(_, range)| range.contains(&min) && range.contains(&max))
            .map_or("double", |(name, _)| name),
        Some(Numbers::Real) => "double",
        None if shape.bool => "bool",
        None => "string",
    }
}

/// Returns a string literal that keeps letters readable and escapes control characters.
pub(super) fn quoted(key: &str) -> String {
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        c if printable::is_control(c) || c == '\u{feff}' => format!("\\U{:08x}", u32::from(c)),
        c => c.to_string(),
    };
    format!("\"{}\"", key.chars().map(escaped).collect::<String>())
}
