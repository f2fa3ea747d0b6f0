//! Decodes the fields of a payload with one version's types, and pairs them by name with another
//! version's.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::narrowing::Integer;
use super::pair::{Field, Pair, fields, numbered};
use crate::raw_fields::{RawFields, RawValue};
use crate::validator::tables::{FieldKind, Tables};
use crate::values::reader::Stored;

/// The fields and enum values that may be visited for any payload, and for each of its bytes.
const VISITS_MIN: usize = 4_096;
const VISITS_PER_BYTE: usize = 32;

/// The maximum number of visits for one payload, which take some tens of milliseconds.
const VISITS_MAX: usize = 400_000;

/// The maximum nesting of messages, as in the validator.
const DEPTH_MAX: usize = 100;

/// Why a payload's values do not carry over: the full name of a field, or an empty name if the
/// payload is too costly to check.
pub(super) type Culprit = String;

/// One value of a field. Enums and `bool` are integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Value<'a> {
    Integer(i128),
    /// The bits of an `f64`.
    Float(u64),
    Bytes(&'a [u8]),
    Message(&'a [u8]),
}

/// The occurrences of a message's fields, by number.
pub(super) struct Decoded<'a>(pub(super) BTreeMap<u32, Vec<RawValue<'a>>>);

/// A walk over one payload with the types of two versions.
pub(super) struct Walk<'a> {
    pub(super) writer: &'a Tables,
    pub(super) reader: &'a Tables,
    visits_left: usize,
    depth: usize,
}

impl<'a> Walk<'a> {
    pub(super) fn new(writer: &'a Tables, reader: &'a Tables, payload: &[u8]) -> Walk<'a> {
        let visits = VISITS_MIN + payload.len().saturating_mul(VISITS_PER_BYTE);
        Walk { writer, reader, visits_left: visits.min(VISITS_MAX), depth: 0 }
    }

    /// Runs `work` on a nested message.
    pub(super) fn descend<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, Culprit>,
    ) -> Result<T, Culprit> {
        if self.depth == DEPTH_MAX {
            return Err(Culprit::new());
        }
        self.depth += 1;
        let outcome = work(self);
        self.depth -= 1;
        outcome
    }

    fn visit(&mut self, visits: usize) -> Result<(), Culprit> {
        self.visits_left = self.visits_left.checked_sub(visits).ok_or_else(Culprit::new)?;
        Ok(())
    }

    /// Returns each of the reader's fields with the writer's field that has the same meaning: the
    /// one with its name, or else the one with its number if that has only been renamed.
    pub(super) fn sources(
        &mut self,
        pair: Pair<'a>,
    ) -> Result<Vec<(Field<'a>, Option<Field<'a>>)>, Culprit> {
        let written: HashMap<&str, Field<'a>> =
            fields(self.writer, pair.written).map(|field| (field.name(), field)).collect();
        let read_names: HashSet<&str> = fields(self.reader, pair.read).map(Field::name).collect();
        self.visit(1 + written.len() + read_names.len())?;

        let mut sources = Vec::with_capacity(read_names.len());
        for read in fields(self.reader, pair.read) {
            let renamed = numbered(self.writer, pair.written, read.info.number)
                .filter(|written| !read_names.contains(written.name()));
            sources.push((read, written.get(read.name()).copied().or(renamed)));
        }
        Ok(sources)
    }

    /// Returns the value that means to the reader what `value` means to the writer, if there is one.
    /// Only an enum's value differs. A value that the reader lacks keeps its number, unless that
    /// number now stands for another of the writer's values.
    pub(super) fn translate<'v>(
        &mut self,
        written: Field<'a>,
        read: Field<'a>,
        value: Value<'v>,
    ) -> Result<Option<Value<'v>>, Culprit> {
        let (FieldKind::Enum, FieldKind::Enum, Value::Integer(number)) =
            (written.info.kind, read.info.kind, value)
        else {
            return Ok(Some(value));
        };
        let from = &self.writer.declarations.enums[written.info.target as usize];
        let to = &self.reader.declarations.enums[read.info.target as usize];
        // Searching the names costs about as much as a field for each 64 bytes.
        self.visit((from.name_bytes() + to.name_bytes()) / 64)?;

        let has_number = |value: &(&str, i32)| i128::from(value.1) == number;
        if let Some((name, _)) = from.values().find(has_number)
            && let Some((_, translated)) = to.values().find(|(other, _)| *other == name)
        {
            return Ok(Some(Value::Integer(translated.into())));
        }
        let read_name = to.values().find(has_number).map(|(name, _)| name);
        let is_taken = from.values().any(|(name, _)| Some(name) == read_name);
        Ok((!is_taken).then_some(value))
    }
}

impl<'a> Decoded<'a> {
    /// Merges the parts of a message, as a decoder of the type `message` does.
    pub(super) fn new(tables: &Tables, message: u32, parts: &[Value<'a>]) -> Decoded<'a> {
        let mut occurrences: BTreeMap<u32, Vec<RawValue<'a>>> = BTreeMap::new();
        let mut members = HashMap::new();
        for part in parts {
            let Value::Message(bytes) = *part else { continue };
            for raw in RawFields::new(bytes) {
                let field = numbered(tables, message, raw.number);
                if let Some(oneof) = field.and_then(|field| field.info.oneof)
                    && let Some(earlier) = members.insert(oneof, raw.number)
                    && earlier != raw.number
                {
                    occurrences.remove(&earlier);
                }
                occurrences.entry(raw.number).or_default().push(raw.value);
            }
        }
        Decoded(occurrences)
    }

    /// Returns a field's values, which for a singular message are its parts. Returns `None` if the
    /// bytes do not have the field's type.
    pub(super) fn values(&self, field: Field<'_>) -> Option<Vec<Value<'a>>> {
        let kind = field.info.kind;
        let mut values = Vec::new();
        for raw in self.0.get(&field.info.number).into_iter().flatten() {
            match *raw {
                RawValue::Bytes(mut packed) if field.info.is_repeated() && kind.packable() => {
                    while !packed.is_empty() {
                        values.push(number(kind, take_packed(kind, &mut packed)?)?);
                    }
                }
                raw => values.push(single(kind, raw)?),
            }
        }

        if !field.info.is_repeated() && !field.info.is_message() {
            values.drain(..values.len().saturating_sub(1));
        }
        Some(values)
    }
}

impl Value<'_> {
    /// Returns the value of a singular scalar field that a payload omits.
    pub(super) fn default_of(field: Field<'_>) -> Value<'_> {
        let kind = field.info.kind;
        match field.default() {
            Some(Stored::Bytes(bytes)) => Value::Bytes(bytes),
            Some(Stored::Number(bits)) => number(kind, bits).unwrap_or(Value::Integer(0)),
            Some(Stored::Message(_)) | None => number(kind, 0).unwrap_or(Value::Bytes(&[])),
        }
    }

    pub(super) fn is_zero(self) -> bool {
        matches!(self, Value::Integer(0) | Value::Float(0) | Value::Bytes([]))
    }
}

fn single(kind: FieldKind, raw: RawValue<'_>) -> Option<Value<'_>> {
    match (kind, raw) {
        (FieldKind::Message, RawValue::Bytes(bytes))
        | (FieldKind::Group, RawValue::Group(bytes)) => Some(Value::Message(bytes)),
        (FieldKind::Bytes, RawValue::Bytes(bytes)) => Some(Value::Bytes(bytes)),
        (FieldKind::String, RawValue::Bytes(bytes)) => {
            str::from_utf8(bytes).is_ok().then_some(Value::Bytes(bytes))
        }
        (_, RawValue::Varint(bits)) if kind.wire() == 0 => number(kind, bits),
        (_, RawValue::Fixed64(bytes)) if kind.wire() == 1 => {
            number(kind, u64::from_le_bytes(bytes))
        }
        (_, RawValue::Fixed32(bytes)) if kind.wire() == 5 => {
            number(kind, u32::from_le_bytes(bytes).into())
        }
        _ => None,
    }
}

/// Interprets a varint or the bits of a fixed number. Returns `None` if the type is not numeric.
fn number(kind: FieldKind, bits: u64) -> Option<Value<'static>> {
    Some(match kind {
        FieldKind::Double => Value::Float(bits),
        FieldKind::Float => {
            Value::Float(f64::from(f32::from_bits(u32::try_from(bits).ok()?)).to_bits())
        }
        _ => Value::Integer(Integer::from_kind(kind)?.decode(bits)),
    })
}

/// Removes the first number from a packed list.
fn take_packed(kind: FieldKind, packed: &mut &[u8]) -> Option<u64> {
    let of_same_size = match kind {
        FieldKind::Double => FieldKind::Fixed64 { signed: false },
        FieldKind::Float => FieldKind::Fixed32 { signed: false },
        _ => kind,
    };
    Integer::from_kind(of_same_size)?.take(packed)
}
