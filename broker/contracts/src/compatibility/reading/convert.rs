//! Re-encodes a payload for another version, matching fields and enum values by name.

use std::collections::HashSet;

use super::decoded::{Culprit, Decoded, Value, Walk};
use super::narrowing::Integer;
use super::pair::{Field, Pair, WHOLE, confuses_time_and_duration, numbered};
use super::{Difference, Reading};
use crate::raw_fields::{RawValue, put};
use crate::registry::Side;
use crate::validator::tables::FieldKind;
use crate::{Contract, Unknown};

/// What it takes for one version to read another version's payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Conversion {
    /// The payload is read correctly as it is.
    Unneeded,
    /// These bytes have the payload's values in the reader's encoding.
    Converted(Vec<u8>),
    /// The payload is misread, and re-encoding it would lose a value.
    Lossy(Difference),
}

impl Contract {
    /// Re-encodes a valid message of `writer` if this version would misread it. `reading` must be
    /// this version's reading of all fields of `writer`.
    #[must_use]
    pub fn convert(&self, writer: &Contract, reading: &Reading, payload: &[u8]) -> Conversion {
        let Some(change) = self.first_change(writer, reading, None, payload) else {
            return Conversion::Unneeded;
        };
        let root =
            Pair::root(writer, self, Side::Message, &WHOLE).expect("both have a message type");
        let mut walk = Walk::new(writer.tables(), self.tables(), payload);
        match walk.convert(root, &[Value::Message(payload)]) {
            Ok(bytes) if self.validate_stored(&bytes, Unknown::Accept).is_ok() => {
                Conversion::Converted(bytes)
            }
            Ok(_) => Conversion::Lossy(change.clone()),
            Err(path) => Conversion::Lossy(reading.at(&path, change).clone()),
        }
    }
}

impl<'a> Walk<'a> {
    fn convert(&mut self, pair: Pair<'a>, parts: &[Value<'_>]) -> Result<Vec<u8>, Culprit> {
        let mut left = Decoded::new(self.writer, pair.written, parts);
        let mut out = Vec::new();
        let mut filled_numbers = HashSet::new();
        let mut filled_oneofs = HashSet::new();

        for (read, source) in self.sources(pair)? {
            let Some(written) = source else { continue };
            let lost = || pair.map.unwrap_or(read).path();
            let values = left.values(written).ok_or_else(lost)?;
            left.0.remove(&written.info.number);
            filled_numbers.insert(read.info.number);

            let length_before = out.len();
            let fits = if values.is_empty() {
                self.put_default(&mut out, written, read)?
            } else {
                self.put_values(&mut out, written, read, &values)?
            };
            let replaces_member = out.len() > length_before
                && read.info.oneof.is_some_and(|oneof| !filled_oneofs.insert(oneof));
            if !fits || replaces_member {
                return Err(lost());
            }
        }

        // Fields that the writer does not declare are kept, because the reader may.
        for (number, values) in left.0 {
            if let Some(dropped) = numbered(self.writer, pair.written, number) {
                return Err(dropped.path());
            }
            if filled_numbers.contains(&number) {
                return Err(Culprit::new());
            }
            for value in values {
                put(&mut out, number, value);
            }
        }
        Ok(out)
    }

    /// Encodes the value of an omitted field, unless the reader infers it too. Returns whether the
    /// reader's field can hold it.
    fn put_default(
        &mut self,
        out: &mut Vec<u8>,
        written: Field<'a>,
        read: Field<'a>,
    ) -> Result<bool, Culprit> {
        if written.info.is_repeated() || written.info.is_message() {
            return Ok(true);
        }
        let meant = Value::default_of(written);
        let assumed = Value::default_of(read);
        if written.has_presence() && meant.is_zero() && assumed.is_zero() {
            return Ok(true);
        }
        let Some(value) = self.translate(written, read, meant)? else { return Ok(false) };

        let gains_presence =
            read.has_presence() && !written.has_presence() && read.info.oneof.is_none();
        if value == assumed && !gains_presence {
            return Ok(true);
        }
        let is_implied = value.is_zero() && assumed.is_zero();
        Ok(put_scalar(out, read, value) || is_implied)
    }

    /// Encodes a field's values. Returns whether the reader's field can hold all of them.
    fn put_values(
        &mut self,
        out: &mut Vec<u8>,
        written: Field<'a>,
        read: Field<'a>,
        values: &[Value<'_>],
    ) -> Result<bool, Culprit> {
        if written.info.is_repeated() && !read.info.is_repeated() && values.len() > 1 {
            return Ok(false);
        }
        if !written.info.is_message() || !read.info.is_message() {
            for value in values {
                let translated = self.translate(written, read, *value)?;
                if !translated.is_some_and(|value| put_scalar(out, read, value)) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }

        if confuses_time_and_duration(written, read) {
            return Ok(false);
        }
        let parts_per_message = if written.info.is_repeated() { 1 } else { values.len() };
        for parts in values.chunks(parts_per_message) {
            let pair = Pair::inside(written, read, &WHOLE);
            let inner = self.descend(|walk| walk.convert(pair, parts))?;
            let is_group = read.info.kind == FieldKind::Group;
            let raw = if is_group { RawValue::Group(&inner) } else { RawValue::Bytes(&inner) };
            put(out, read.info.number, raw);
        }
        Ok(true)
    }
}

/// Encodes one value. Returns `false` if the field's type cannot hold it exactly.
fn put_scalar(out: &mut Vec<u8>, field: Field<'_>, value: Value<'_>) -> bool {
    let Some(raw) = wire_form(field, value) else { return false };
    put(out, field.info.number, raw);
    true
}

fn wire_form<'v>(field: Field<'_>, value: Value<'v>) -> Option<RawValue<'v>> {
    match (field.info.kind, value) {
        (FieldKind::Bytes, Value::Bytes(bytes)) => Some(RawValue::Bytes(bytes)),
        (FieldKind::String, Value::Bytes(bytes)) => {
            str::from_utf8(bytes).is_ok().then_some(RawValue::Bytes(bytes))
        }
        (FieldKind::Double, Value::Float(bits)) => Some(RawValue::Fixed64(bits.to_le_bytes())),
        (FieldKind::Float, Value::Float(bits)) => {
            #[expect(clippy::cast_possible_truncation, reason = "the result is checked below")]
            let narrow = f64::from_bits(bits) as f32;
            (f64::from(narrow).to_bits() == bits).then_some(RawValue::Fixed32(narrow.to_le_bytes()))
        }
        (FieldKind::Double | FieldKind::Float, Value::Integer(number)) => {
            wire_form(field, Value::Float(f64::from(i32::try_from(number).ok()?).to_bits()))
        }
        (kind, Value::Integer(number)) => {
            let integer = Integer::from_kind(kind)?;
            let fits = if kind == FieldKind::Enum {
                field.tables.enum_has(field.info.target, i32::try_from(number).ok()?)
            } else {
                integer.range().contains(&number)
            };
            fits.then(|| integer.encode(number))
        }
        _ => None,
    }
}
