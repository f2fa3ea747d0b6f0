//! Finds the fields of a message in its wire bytes, with the same result as a decoder.
//!
//! The last occurrence of a singular field wins, and the occurrences of a singular message are
//! merged. Setting a oneof member clears the previous one. A map keeps the last entry for each key.
//! A number that a closed enum does not define is ignored. The bytes need not be valid.

use std::{rc::Rc, slice};

use super::{Evaluated, EvaluationError, steps::Steps};
use crate::raw_fields::{RawFields, RawValue, take_varint};
use crate::validator::{
    fast::enum_number,
    tables::{FieldInfo, FieldKind, Tables, VarintKind},
};

/// A message that is not decoded.
#[derive(Debug, Clone)]
pub(crate) struct Message<'a> {
    /// Its type in the tables.
    pub(crate) index: u32,
    parts: Parts<'a>,
}

/// The bytes of a message. Several parts mean the same as their concatenation.
#[derive(Debug, Clone)]
enum Parts<'a> {
    One(&'a [u8]),
    Many(Rc<Vec<&'a [u8]>>),
}

/// One value of a field, in its wire representation.
#[derive(Debug, Clone)]
pub(crate) enum Stored<'a> {
    /// A varint, or the bits of a fixed number.
    Number(u64),
    Bytes(&'a [u8]),
    Message(Message<'a>),
}

/// The key of a map entry, in the order of keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Key<'a> {
    Bool(bool),
    Number(i128),
    Text(&'a [u8]),
}

/// Reads payloads of one contract, and counts the work.
pub(crate) struct Reader<'a> {
    pub(crate) tables: &'a Tables,
    pub(crate) steps: Steps,
}

impl<'a> Message<'a> {
    #[inline]
    pub(crate) fn new(index: u32, bytes: &'a [u8]) -> Message<'a> {
        Message { index, parts: Parts::One(bytes) }
    }

    #[inline]
    pub(crate) fn parts(&self) -> &[&'a [u8]] {
        match &self.parts {
            Parts::One(bytes) => slice::from_ref(bytes),
            Parts::Many(parts) => parts,
        }
    }

    /// Merges a further occurrence into it.
    pub(crate) fn add(&mut self, part: &'a [u8]) {
        match &mut self.parts {
            Parts::One([]) => self.parts = Parts::One(part),
            Parts::One(first) => self.parts = Parts::Many(Rc::new(vec![*first, part])),
            Parts::Many(parts) => Rc::make_mut(parts).push(part),
        }
    }
}

impl Stored<'_> {
    /// Whether a scalar is the zero value, which a field without presence omits. For a float that
    /// is `0.0`, but not `-0.0`.
    #[inline]
    pub(crate) fn is_zero(&self, kind: FieldKind) -> bool {
        match self {
            Stored::Number(number) => integer(kind, *number) == 0,
            Stored::Bytes(bytes) => bytes.is_empty(),
            Stored::Message(_) => false,
        }
    }
}

impl<'a> Reader<'a> {
    /// Calls `each` for every field of a message, with its number, its value, and its encoded bytes
    /// including the tag.
    #[inline]
    pub(crate) fn scan<E: From<EvaluationError>>(
        &mut self,
        message: &Message<'a>,
        mut each: impl FnMut(&mut Self, u32, RawValue<'a>, &'a [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        for part in message.parts() {
            self.steps.charge(1)?;
            let mut fields = RawFields::new(part);
            while !fields.rest().is_empty() {
                let before = fields.rest();
                let Some(field) = fields.next() else {
                    // A broken group may have been read to the end.
                    self.steps.charge(before.len())?;
                    return Err(EvaluationError::Malformed.into());
                };

                // A group has no length, so its fields were read to find its end.
                self.steps.charge(if let RawValue::Group(body) = field.value {
                    1 + body.len() / 2
                } else {
                    1
                })?;
                each(
                    self,
                    field.number,
                    field.value,
                    &before[..before.len() - fields.rest().len()],
                )?;
            }
        }
        Ok(())
    }

    /// The value of a singular field, if the message has one.
    pub(crate) fn single(
        &mut self,
        message: &Message<'a>,
        index: u32,
    ) -> Evaluated<Option<Stored<'a>>> {
        let tables = self.tables;
        let field = tables.field(index);
        let mut found = None;
        self.scan::<EvaluationError>(message, |reader, number, raw, _| {
            if number == field.number {
                match (stored(field, raw)?, &mut found) {
                    (Stored::Message(part), Some(Stored::Message(earlier))) => {
                        reader.steps.hold(1)?;
                        earlier.add(part.parts()[0]);
                    }
                    (value, _) if is_unnamed(tables, field, &value) => {}
                    (value, _) => found = Some(value),
                }
            } else if field.oneof.is_some()
                && found.is_some()
                && let Some(rival) =
                    tables.find_field(message.index, number).map(|index| tables.field(index))
                && rival.oneof == field.oneof
                && !is_unnamed(tables, rival, &stored(rival, raw)?)
            {
                found = None;
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// The value of a singular field, or its default.
    pub(crate) fn single_or_default(
        &mut self,
        message: &Message<'a>,
        index: u32,
    ) -> Evaluated<Stored<'a>> {
        Ok(self.single(message, index)?.unwrap_or_else(|| self.default(index)))
    }

    /// The value that a singular field has when it is not set.
    pub(crate) fn default(&self, index: u32) -> Stored<'a> {
        let field = self.tables.field(index);
        match field.kind {
            FieldKind::Message | FieldKind::Group => {
                Stored::Message(Message::new(field.target, &[]))
            }
            FieldKind::String | FieldKind::Bytes => {
                self.tables.declarations.default(index).unwrap_or(Stored::Bytes(&[]))
            }
            _ => self.tables.declarations.default(index).unwrap_or(Stored::Number(0)),
        }
    }

    /// Calls `each` for every element of a repeated field, packed or not.
    pub(crate) fn elements<E: From<EvaluationError>>(
        &mut self,
        message: &Message<'a>,
        index: u32,
        mut each: impl FnMut(&mut Self, Stored<'a>) -> Result<(), E>,
    ) -> Result<(), E> {
        let tables = self.tables;
        let field = tables.field(index);
        let mut each = |reader: &mut Self, element| {
            if is_unnamed(tables, field, &element) { Ok(()) } else { each(reader, element) }
        };
        self.scan(message, |reader, number, raw, _| match raw {
            _ if number != field.number => Ok(()),
            RawValue::Bytes(mut run) if field.kind.packable() => {
                while !run.is_empty() {
                    reader.steps.charge(1)?;
                    each(
                        reader,
                        Stored::Number(
                            take_number(field.kind, &mut run).ok_or(EvaluationError::Malformed)?,
                        ),
                    )?;
                }
                Ok(())
            }
            raw => each(reader, stored(field, raw)?),
        })
    }

    /// The keys and values of a map, ordered by key.
    pub(crate) fn entries(
        &mut self,
        message: &Message<'a>,
        index: u32,
    ) -> Evaluated<Vec<(Stored<'a>, Stored<'a>)>> {
        let tables = self.tables;
        let (key_index, value_index) = entry_fields(tables, index);
        let key_kind = tables.field(key_index).kind;
        let value_field = tables.field(value_index);
        let mut entries = Vec::new();
        let mut key_bytes = 0;
        self.elements(message, index, |reader, entry| {
            let Stored::Message(entry) = entry else { return Err(EvaluationError::Malformed) };
            let key = reader.single_or_default(&entry, key_index)?;
            let value = reader.single(&entry, value_index)?;
            // If a closed enum does not define the entry's value, the whole entry counts as an
            // unknown field.
            if value.is_none()
                && value_field.kind == FieldKind::Enum
                && reader.mentions(&entry, value_field.number)?
            {
                return Ok(());
            }
            reader.steps.hold(2)?;
            key_bytes += if let Stored::Bytes(text) = key { text.len() } else { 0 };
            entries.push((key, value.unwrap_or_else(|| reader.default(value_index))));
            Ok(())
        })?;
        self.steps.sort(entries.len(), key_bytes)?;

        // The sort is stable, so the last entry of a key comes first, and stays.
        entries.reverse();
        entries.sort_by_key(|(key, _)| Key::of(key_kind, key));
        entries.dedup_by_key(|(key, _)| Key::of(key_kind, key));
        Ok(entries)
    }

    /// Returns the number of elements in a repeated field, or of distinct keys in a map.
    pub(crate) fn count(&mut self, message: &Message<'a>, index: u32) -> Evaluated<usize> {
        if self.tables.field(index).map {
            return Ok(self.entries(message, index)?.len());
        }
        let mut count = 0;
        self.elements::<EvaluationError>(message, index, |_, _| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// Whether a field is set. One without presence is set when it is not zero or empty.
    pub(crate) fn has(&mut self, message: &Message<'a>, index: u32) -> Evaluated<bool> {
        let field = self.tables.field(index);
        if field.is_repeated() {
            return Ok(self.count(message, index)? > 0);
        }
        Ok(self.single(message, index)?.is_some_and(|value| {
            self.tables.declarations.has_presence(index) || !value.is_zero(field.kind)
        }))
    }

    /// Reads a `Timestamp` or a `Duration` as a total number of nanoseconds.
    pub(crate) fn nanoseconds(&mut self, message: &Message<'a>) -> Evaluated<i128> {
        let mut seconds = 0;
        let mut nanos = 0;
        self.scan(message, |_, number, raw, _| {
            match (number, raw) {
                (1, RawValue::Varint(value)) => seconds = value.cast_signed(),
                (2, RawValue::Varint(value)) => nanos = enum_number(value),
                (1 | 2, _) => return Err(EvaluationError::Malformed),
                _ => {}
            }
            Ok(())
        })?;
        Ok(i128::from(seconds) * super::value::SECOND + i128::from(nanos))
    }

    fn mentions(&mut self, message: &Message<'a>, wanted: u32) -> Evaluated<bool> {
        let mut mentioned = false;
        self.scan::<EvaluationError>(message, |_, number, _, _| {
            mentioned |= number == wanted;
            Ok(())
        })?;
        Ok(mentioned)
    }
}

impl<'a> Key<'a> {
    pub(crate) fn of(kind: FieldKind, key: &Stored<'a>) -> Key<'a> {
        match key {
            Stored::Number(number) if kind == FieldKind::Varint(VarintKind::Bool) => {
                Key::Bool(*number != 0)
            }
            Stored::Number(number) => Key::Number(integer(kind, *number)),
            Stored::Bytes(text) => Key::Text(text),
            Stored::Message(_) => unreachable!("the linker refuses a map whose key is a message"),
        }
    }
}

/// The fields of a map's key and value.
pub(crate) fn entry_fields(tables: &Tables, map: u32) -> (u32, u32) {
    let key = tables.field_range(tables.field(map).target).start;
    (key, key + 1)
}

/// Interprets a raw number according to its field type. For a float it returns the bits.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "a 32-bit field has the low bits of its varint"
)]
pub(crate) fn integer(kind: FieldKind, number: u64) -> i128 {
    let zigzag = |number: u64| (number >> 1).cast_signed() ^ -(number & 1).cast_signed();
    match kind {
        FieldKind::Varint(VarintKind::Int32)
        | FieldKind::Enum
        | FieldKind::Fixed32 { signed: true } => (number as i32).into(),
        FieldKind::Varint(VarintKind::Int64) | FieldKind::Fixed64 { signed: true } => {
            number.cast_signed().into()
        }
        FieldKind::Varint(VarintKind::Uint32) => (number as u32).into(),
        FieldKind::Varint(VarintKind::Sint32) => zigzag(number & 0xffff_ffff).into(),
        FieldKind::Varint(VarintKind::Sint64) => zigzag(number).into(),
        FieldKind::Varint(VarintKind::Bool) => (number != 0).into(),
        _ => number.into(),
    }
}

/// Interprets raw bits as a float or a double.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "a float has 32 bits")]
pub(crate) fn real(kind: FieldKind, bits: u64) -> f64 {
    if kind == FieldKind::Float { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) }
}

/// Takes one number of that kind from the front.
#[inline]
pub(crate) fn take_number(kind: FieldKind, bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = match kind.wire() {
        1 => bytes.split_first_chunk().map(|(bits, rest)| (u64::from_le_bytes(*bits), rest))?,
        5 => bytes
            .split_first_chunk()
            .map(|(bits, rest)| (u32::from_le_bytes(*bits).into(), rest))?,
        _ => return take_varint(bytes),
    };
    *bytes = rest;
    Some(number)
}

#[inline]
fn stored<'a>(field: &FieldInfo, raw: RawValue<'a>) -> Evaluated<Stored<'a>> {
    Ok(match (raw, field.kind) {
        (RawValue::Varint(number), FieldKind::Varint(_) | FieldKind::Enum) => {
            Stored::Number(number)
        }
        (RawValue::Fixed64(bits), FieldKind::Fixed64 { .. } | FieldKind::Double) => {
            Stored::Number(u64::from_le_bytes(bits))
        }
        (RawValue::Fixed32(bits), FieldKind::Fixed32 { .. } | FieldKind::Float) => {
            Stored::Number(u32::from_le_bytes(bits).into())
        }
        (RawValue::Bytes(bytes), FieldKind::String | FieldKind::Bytes) => Stored::Bytes(bytes),
        (RawValue::Bytes(bytes), FieldKind::Message)
        | (RawValue::Group(bytes), FieldKind::Group) => {
            Stored::Message(Message::new(field.target, bytes))
        }
        _ => return Err(EvaluationError::Malformed),
    })
}

/// Whether a value is a number that the field's closed enum does not name.
#[inline]
fn is_unnamed(tables: &Tables, field: &FieldInfo, value: &Stored<'_>) -> bool {
    field.kind == FieldKind::Enum
        && tables.declarations.enums[field.target as usize].closed
        && matches!(value, Stored::Number(number) if !tables.enum_has(field.target, enum_number(*number)))
}
