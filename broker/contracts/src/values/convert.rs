//! Converts a field to a CEL value. Well-known types become times, scalars or JSON values.

use std::rc::Rc;

use super::{
    Evaluated, EvaluationError,
    declarations::WellKnown,
    reader::{Message, Reader, Stored, entry_fields, integer, real},
    value::{Shared, TOO_DEEP, Value},
};
use crate::validator::{
    fast::LEVELS_MAX,
    tables::{FieldKind, VarintKind},
};

impl<'a> Reader<'a> {
    /// Returns a field's value. An unset field has its default, except that an unset wrapper is
    /// `null`.
    #[inline]
    pub(crate) fn field(&mut self, message: &Message<'a>, index: u32) -> Evaluated<Value<'a>> {
        self.field_within(message, index, LEVELS_MAX)
    }

    /// The value of one occurrence of a field.
    #[inline]
    pub(crate) fn value(&mut self, index: u32, stored: Stored<'a>) -> Evaluated<Value<'a>> {
        self.value_within(index, stored, LEVELS_MAX)
    }

    /// The value of a whole message.
    pub(crate) fn message(&mut self, message: Message<'a>) -> Evaluated<Value<'a>> {
        self.message_within(message, LEVELS_MAX)
    }

    fn field_within(
        &mut self,
        message: &Message<'a>,
        index: u32,
        levels: u32,
    ) -> Evaluated<Value<'a>> {
        let field = self.tables.field(index);
        if field.is_repeated() {
            return self.collection(message, index, levels);
        }
        let stored = match self.single(message, index)? {
            Some(stored) => stored,
            None if field.is_message()
                && self.tables.declarations.well_known(field.target) == WellKnown::Wrapper =>
            {
                return Ok(Value::Null);
            }
            None => self.default(index),
        };
        self.value_within(index, stored, levels)
    }

    fn collection(
        &mut self,
        message: &Message<'a>,
        index: u32,
        levels: u32,
    ) -> Evaluated<Value<'a>> {
        self.steps.hold(1)?;
        if self.tables.field(index).map {
            let (key_index, value_index) = entry_fields(self.tables, index);
            let mut entries = Vec::new();
            for (key, value) in self.entries(message, index)? {
                entries.push((
                    self.value_within(key_index, key, levels)?,
                    self.value_within(value_index, value, levels)?,
                ));
            }
            return Ok(Value::Map(Rc::new(entries)));
        }

        let mut elements = Vec::new();
        self.elements::<EvaluationError>(message, index, |reader, element| {
            reader.steps.hold(1)?;
            elements.push(reader.value_within(index, element, levels)?);
            Ok(())
        })?;
        Ok(Value::list(elements))
    }

    #[inline]
    fn value_within(
        &mut self,
        index: u32,
        stored: Stored<'a>,
        levels: u32,
    ) -> Evaluated<Value<'a>> {
        let kind = self.tables.field(index).kind;
        match stored {
            Stored::Number(bits) => Ok(number(kind, bits)),
            Stored::Bytes(bytes) if kind == FieldKind::Bytes => {
                Ok(Value::Bytes(Shared::Borrowed(bytes)))
            }
            Stored::Bytes(bytes) => {
                self.steps.compare(bytes.len())?;
                Ok(Value::String(Shared::Borrowed(
                    std::str::from_utf8(bytes).map_err(|_| EvaluationError::Malformed)?,
                )))
            }
            Stored::Message(message) => self.message_within(message, levels),
        }
    }

    fn message_within(&mut self, message: Message<'a>, levels: u32) -> Evaluated<Value<'a>> {
        let fields = self.tables.field_range(message.index);
        let below = levels.checked_sub(1).ok_or(TOO_DEEP);
        match self.tables.declarations.well_known(message.index) {
            WellKnown::No | WellKnown::Any | WellKnown::FieldMask => Ok(Value::Message(message)),
            WellKnown::Timestamp => Ok(Value::Timestamp(self.nanoseconds(&message)?)),
            WellKnown::Duration => Ok(Value::Duration(self.nanoseconds(&message)?)),
            WellKnown::Wrapper | WellKnown::Struct | WellKnown::ListValue => {
                self.field_within(&message, fields.start, below?)
            }
            WellKnown::Value => {
                // The first member of its oneof is `null_value`.
                for index in fields.skip(1) {
                    if let Some(stored) = self.single(&message, index)? {
                        return self.value_within(index, stored, below?);
                    }
                }
                Ok(Value::Null)
            }
        }
    }
}

#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "the number came from 64 bits of the same sign"
)]
pub(crate) fn number<'a>(kind: FieldKind, bits: u64) -> Value<'a> {
    match kind {
        FieldKind::Float | FieldKind::Double => Value::Double(real(kind, bits)),
        FieldKind::Varint(VarintKind::Bool) => Value::Bool(bits != 0),
        FieldKind::Varint(VarintKind::Uint32 | VarintKind::Uint64)
        | FieldKind::Fixed32 { signed: false }
        | FieldKind::Fixed64 { signed: false } => Value::Uint(integer(kind, bits) as u64),
        _ => Value::Int(integer(kind, bits) as i64),
    }
}
