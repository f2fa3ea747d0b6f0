//! Finds how JSON samples change in a round trip through the inferred contract.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use prost_reflect::{FieldDescriptor, MessageDescriptor};
use qwerq_contracts::json::Json;
use serde_json::Number;

/// 2^53, above which a `double` cannot represent every integer.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A kind of difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A number becomes a string: `7` is returned as `"7"`.
    NumberAsText,
    /// A large number is rounded to the nearest `double`.
    Rounded,
    /// A key whose value is `null` is missing.
    NullLeftOut,
    /// A key whose value is `[]`, or an empty map, is missing.
    EmptyLeftOut,
}

impl Change {
    /// Returns a machine-readable identifier.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Change::NumberAsText => "number-as-text",
            Change::Rounded => "rounded",
            Change::NullLeftOut => "null-left-out",
            Change::EmptyLeftOut => "empty-left-out",
        }
    }

    /// Returns a human-readable description.
    #[must_use]
    pub fn sentence(self) -> &'static str {
        match self {
            Change::NumberAsText => {
                "64-bit numbers come back as text (\"7\" for 7; int32 keeps small ones numbers)"
            }
            Change::Rounded => {
                "numbers beyond 2^53 are rounded to a double (send them as strings to keep all \
                 digits)"
            }
            Change::NullLeftOut => "null is left out",
            Change::EmptyLeftOut => "empty lists and maps are left out",
        }
    }
}

/// One kind of difference, and where the samples have it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// The kind of difference.
    pub change: Change,
    /// Keys joined by `.`, sorted. Lists and maps add nothing to a path; the empty path is the
    /// whole sample.
    pub paths: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Differences {
    found: BTreeMap<Change, BTreeSet<String>>,
    /// The path of the value being compared.
    path: Vec<String>,
}

/// The protobuf type of a JSON object.
#[derive(Clone)]
enum Type {
    Message(MessageDescriptor),
    /// With the type of its values.
    Map(Box<Type>),
    Other,
}

impl Type {
    fn of_message(message: &MessageDescriptor) -> Type {
        if message.package_name() == "google.protobuf" {
            Type::Other
        } else {
            Type::Message(message.clone())
        }
    }

    fn of_field(field: &FieldDescriptor) -> Type {
        match field.kind().as_message() {
            Some(entry) if field.is_map() => {
                Type::Map(Box::new(Type::of_field(&entry.map_entry_value_field())))
            }
            Some(message) => Type::of_message(message),
            None => Type::Other,
        }
    }
}

impl Differences {
    /// Notes how `back` differs from `sample`.
    ///
    /// # Errors
    /// Fails on a difference that no [`Change`] describes.
    pub(super) fn compare(
        &mut self,
        message: &MessageDescriptor,
        sample: &Json,
        back: &Json,
    ) -> Result<(), String> {
        self.path.clear();
        self.value(&Type::of_message(message), sample, Some(back))
    }

    pub(super) fn into_list(self) -> Vec<Difference> {
        self.found
            .into_iter()
            .map(|(change, paths)| Difference { change, paths: paths.into_iter().collect() })
            .collect()
    }

    fn value(&mut self, kind: &Type, sample: &Json, back: Option<&Json>) -> Result<(), String> {
        let change = match (sample, back) {
            (Json::Object(entries), Some(Json::Object(back))) => {
                return self.object(kind, entries, back);
            }
            (Json::Array(elements), Some(Json::Array(back))) if elements.len() == back.len() => {
                return elements
                    .iter()
                    .zip(back)
                    .try_for_each(|(element, back)| self.value(kind, element, Some(back)));
            }
            (Json::Number(number), Some(Json::String(text))) if number.to_string() == *text => {
                Change::NumberAsText
            }
            (Json::Number(number), Some(Json::Number(back)))
                if number.as_f64() == back.as_f64() =>
            {
                match number == back || is_exact(number) {
                    true => return Ok(()),
                    false => Change::Rounded,
                }
            }
            (Json::Digits(_), Some(Json::Number(_))) => Change::Rounded,
            (Json::Null, None) => Change::NullLeftOut,
            (Json::Array(elements), None) if elements.is_empty() => Change::EmptyLeftOut,
            (Json::Object(entries), None) if entries.is_empty() => Change::EmptyLeftOut,
            _ if back == Some(sample) => return Ok(()),
            _ => {
                return Err(format!(
                    "`{}` does not survive a round trip through protobuf",
                    self.path.join(".")
                ));
            }
        };
        self.found.entry(change).or_default().insert(self.path.join("."));
        Ok(())
    }

    fn object(
        &mut self,
        kind: &Type,
        entries: &[(String, Json)],
        back: &[(String, Json)],
    ) -> Result<(), String> {
        let back: HashMap<&str, &Json> =
            back.iter().map(|(key, value)| (key.as_str(), value)).collect();
        for (key, value) in entries {
            let back = back.get(key.as_str()).copied();
            match kind {
                Type::Message(message) => {
                    let field = message.get_field_by_json_name(key);
                    self.path.push(key.clone());
                    self.value(&field.as_ref().map_or(Type::Other, Type::of_field), value, back)?;
                    self.path.pop();
                }
                Type::Map(values) => self.value(values, value, back)?,
                Type::Other => self.value(kind, value, back)?,
            }
        }
        Ok(())
    }
}

/// Returns whether a `double` is certain to represent the number exactly.
fn is_exact(number: &Number) -> bool {
    number.as_f64().is_some_and(|number| number.abs() < EXACT_MAX)
}
