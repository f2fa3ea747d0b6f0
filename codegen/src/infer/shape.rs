//! Summarizes the sample values at one JSON path, including nested arrays and objects.

use std::collections::HashMap;

use qwerq_contracts::json::Json;
use serde_json::Number;

/// An object with more keys is a map.
const KEYS_MAX: usize = 1_000;

/// An object with a longer key is a map.
const KEY_BYTES_MAX: usize = 256;

/// All values that were seen at one place.
#[derive(Debug, Clone, Default)]
pub(super) struct Shape {
    pub(super) null: bool,
    pub(super) bool: bool,
    pub(super) string: bool,
    pub(super) numbers: Option<Numbers>,
    /// The elements of all arrays.
    pub(super) elements: Option<Box<Shape>>,
    pub(super) object: Option<Box<Object>>,
}

/// The range of numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Numbers {
    /// Integers from the first to the second.
    Whole(i128, i128),
    Real,
}

#[derive(Debug, Clone)]
pub(super) enum Object {
    Record(Record),
    /// The values of objects whose keys cannot be fields.
    Map(Shape),
}

/// Objects whose keys can be fields.
#[derive(Debug, Clone, Default)]
pub(super) struct Record {
    /// In the order in which they came first.
    pub(super) fields: Vec<(String, Shape)>,
    places: HashMap<String, usize>,
    /// How many objects there were, and how many keys they had together.
    pub(super) objects: usize,
    pub(super) entries: usize,
}

impl Shape {
    pub(super) fn of(json: &Json) -> Shape {
        let nothing = Shape::default();
        match json {
            Json::Null => Shape { null: true, ..nothing },
            Json::Bool(_) => Shape { bool: true, ..nothing },
            Json::String(_) => Shape { string: true, ..nothing },
            Json::Number(number) => Shape { numbers: Some(Numbers::of(number)), ..nothing },
            Json::Digits(_) => Shape { numbers: Some(Numbers::Real), ..nothing },
            Json::Array(elements) => Shape {
                elements: Some(Box::new(elements.iter().map(Shape::of).collect())),
                ..nothing
            },
            Json::Object(entries) => {
                let mut object = Object::Record(Record {
                    objects: 1,
                    entries: entries.len(),
                    ..Record::default()
                });
                for (key, value) in entries {
                    object.add_entry(key, Shape::of(value));
                }
                Shape { object: Some(Box::new(object)), ..nothing }
            }
        }
    }

    pub(super) fn add(&mut self, other: Shape) {
        self.null |= other.null;
        self.bool |= other.bool;
        self.string |= other.string;
        self.numbers = self.numbers.into_iter().chain(other.numbers).reduce(Numbers::with);
        if let Some(elements) = other.elements {
            self.elements.get_or_insert_default().add(*elements);
        }
        match (&mut self.object, other.object) {
            (Some(object), Some(other)) => object.add(*other),
            (None, other) => self.object = other,
            (Some(_), None) => {}
        }
    }

    /// How many kinds of values there were, beside `null`.
    pub(super) fn kinds(&self) -> usize {
        let kinds = [
            self.bool,
            self.string,
            self.numbers.is_some(),
            self.elements.is_some(),
            self.object.is_some(),
        ];
        kinds.into_iter().filter(|is_there| *is_there).count()
    }
}

impl FromIterator<Shape> for Shape {
    fn from_iter<I: IntoIterator<Item = Shape>>(shapes: I) -> Shape {
        let mut all = Shape::default();
        for shape in shapes {
            all.add(shape);
        }
        all
    }
}

impl Numbers {
    fn of(number: &Number) -> Numbers {
        number.as_i128().map_or(Numbers::Real, |number| Numbers::Whole(number, number))
    }

    fn with(self, other: Numbers) -> Numbers {
        match (self, other) {
            (Numbers::Whole(min, max), Numbers::Whole(other_min, other_max)) => {
                Numbers::Whole(min.min(other_min), max.max(other_max))
            }
            _ => Numbers::Real,
        }
    }
}

impl Object {
    fn add(&mut self, other: Object) {
        match other {
            Object::Map(values) => self.as_map().add(values),
            Object::Record(other) => {
                if let Object::Record(record) = self {
                    record.objects += other.objects;
                    record.entries += other.entries;
                }
                for (key, shape) in other.fields {
                    self.add_entry(&key, shape);
                }
            }
        }
    }

    fn add_entry(&mut self, key: &str, shape: Shape) {
        if let Object::Record(record) = self {
            if let Some(at) = record.places.get(key) {
                return record.fields[*at].1.add(shape);
            }
            if record.fields.len() < KEYS_MAX && can_be_json_name(key) {
                record.places.insert(key.to_owned(), record.fields.len());
                return record.fields.push((key.to_owned(), shape));
            }
        }
        self.as_map().add(shape);
    }

    /// Converts the object to a map and returns the shape of its values.
    fn as_map(&mut self) -> &mut Shape {
        if let Object::Record(record) = self {
            *self = Object::Map(record.fields.drain(..).map(|(_, shape)| shape).collect());
        }
        match self {
            Object::Map(values) => values,
            Object::Record(_) => unreachable!("it has just become a map"),
        }
    }
}

/// Brackets are reserved for extensions, and protoc rejects NUL bytes.
fn can_be_json_name(key: &str) -> bool {
    let has_brackets = key.starts_with('[') && key.ends_with(']');
    (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains('\0') && !has_brackets
}
