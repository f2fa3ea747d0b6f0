//! Checks that a field yields the same values from old payloads under a new contract version.
//!
//! It compares every part of a declaration that `reader` and `convert` use. It does not depend on
//! expressions or rules: `cel/equivalence.rs` and `value_rules/stricter.rs` select the fields.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use super::{
    convert::number,
    declarations::WellKnown,
    reader::{Stored, entry_fields, integer},
    steps::Steps,
};
use crate::validator::tables::{FieldInfo, FieldKind, Tables, VarintKind};

/// The maximum steps for comparing two versions. Anything that is not compared by then counts as
/// different.
const STEPS_MAX: u64 = 50_000_000;

/// The range of all integers.
pub(crate) const ANY_NUMBER: RangeInclusive<i128> = i128::MIN..=i128::MAX;

/// The result of a comparison. The error describes the difference.
pub(crate) type Equivalence = Result<(), String>;

/// How an expression uses a value. Each use is sensitive to more changes than the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Use {
    /// It selects fields of a message, or counts elements.
    Selects,
    /// It compares the value, and so all fields of a message.
    Compares,
    /// It calculates with the value, so an int is not a uint.
    Calculates,
}

/// The state of a comparison of two versions. In a pair of indices, the old one comes first.
pub(crate) struct Versions<'t> {
    pub(crate) old: &'t Tables,
    pub(crate) new: &'t Tables,
    steps: Steps,
    enums: HashMap<[u32; 2], Equivalence>,
}

impl<'t> Versions<'t> {
    pub(crate) fn new(old: &'t Tables, new: &'t Tables) -> Versions<'t> {
        Versions { old, new, steps: Steps::new(STEPS_MAX), enums: HashMap::new() }
    }

    pub(crate) fn charge(&mut self, steps: usize) -> Equivalence {
        self.steps.charge(steps).map_err(|_| "the versions are too large to compare".to_owned())
    }

    /// Compares a field as an expression reads it from its message.
    pub(crate) fn field(&mut self, fields: [u32; 2], used: Use) -> Equivalence {
        let old = self.old.field(fields[0]);
        let new = self.new.field(fields[1]);
        if old.number != new.number {
            return Err(format!(
                "the number of field `{}` changes from {} to {}",
                self.name(fields),
                old.number,
                new.number
            ));
        }
        self.value(fields, used, ANY_NUMBER)?;
        if default(self.old, fields[0]) != default(self.new, fields[1]) && !new.is_repeated() {
            return Err(format!("the default of field `{}` changes", self.name(fields)));
        }
        self.rivals(fields)
    }

    /// Compares the result of `has` for a field.
    pub(crate) fn presence(&self, fields: [u32; 2]) -> Equivalence {
        match (
            self.old.declarations.has_presence(fields[0]),
            self.new.declarations.has_presence(fields[1]),
        ) {
            (true, false) => Err(format!(
                "field `{}` loses its presence, and a zero no longer counts as set",
                self.name(fields)
            )),
            (false, true) => Err(format!(
                "field `{}` gains presence, and a zero can count as set",
                self.name(fields)
            )),
            _ => Ok(()),
        }
    }

    /// Compares the value of a singular, repeated or map field that is set. Old payloads contain
    /// only numbers in the range `within`.
    pub(crate) fn value(
        &mut self,
        fields: [u32; 2],
        used: Use,
        within: RangeInclusive<i128>,
    ) -> Equivalence {
        let shape = |field: &FieldInfo| match (field.map, field.is_repeated()) {
            (true, _) => "a map",
            (false, true) => "a list",
            (false, false) => "a single value",
        };
        let old = self.old.field(fields[0]);
        let new = self.new.field(fields[1]);
        if shape(old) != shape(new) {
            return Err(format!(
                "field `{}` changes from {} to {}",
                self.name(fields),
                shape(old),
                shape(new)
            ));
        }

        if !old.map {
            return self.element(fields, used, within);
        }
        let old = entry_fields(self.old, fields[0]);
        let new = entry_fields(self.new, fields[1]);
        let entries = self
            .element([old.0, new.0], used, ANY_NUMBER)
            .and_then(|()| self.element([old.1, new.1], used, within));
        entries.map_err(|why| format!("in the map `{}`, {why}", self.name(fields)))
    }

    /// Compares one occurrence of a field.
    pub(crate) fn element(
        &mut self,
        fields: [u32; 2],
        used: Use,
        within: RangeInclusive<i128>,
    ) -> Equivalence {
        let old = self.old.field(fields[0]);
        let new = self.new.field(fields[1]);
        let keeps_numbers = numbers(old.kind).zip(numbers(new.kind)).is_some_and(
            |((old_form, had), (new_form, has))| {
                old_form == new_form
                    && has.start() <= had.start().max(within.start())
                    && had.end().min(within.end()) <= has.end()
            },
        );
        let keeps_sign = std::mem::discriminant(&number(old.kind, 0))
            == std::mem::discriminant(&number(new.kind, 0));
        let well_known = |tables: &Tables, field: &FieldInfo| {
            field.is_message().then(|| tables.declarations.well_known(field.target))
        };
        let is_closed = |tables: &Tables, field: &FieldInfo| {
            field.kind == FieldKind::Enum && tables.declarations.enums[field.target as usize].closed
        };
        let fits = old.kind == new.kind || keeps_numbers && (keeps_sign || used < Use::Calculates);
        if !fits || well_known(self.old, old) != well_known(self.new, new) {
            let before = self.old.type_name(old);
            let after = self.new.type_name(new);
            return Err(format!(
                "the type of field `{}` changes from {before} to {after}",
                self.name(fields)
            ));
        }

        match (old.kind, new.kind) {
            _ if is_closed(self.new, new) && !is_closed(self.old, old) => Err(format!(
                "the enum of field `{}` is closed now, so unknown numbers read as unset",
                self.name(fields)
            )),
            (FieldKind::Enum, FieldKind::Enum) => self
                .enumeration([old.target, new.target])
                .map_err(|why| why.replace('#', self.name(fields))),
            // A well-known type is compared as a whole, because it converts to one value.
            _ if old.is_message()
                && (used > Use::Selects || well_known(self.old, old) != Some(WellKnown::No)) =>
            {
                self.message([old.target, new.target], used)
            }
            _ => Ok(()),
        }
    }

    /// Compares all fields of two messages, and of the messages in them. Old payloads lack a field
    /// that is new.
    pub(crate) fn message(&mut self, messages: [u32; 2], used: Use) -> Equivalence {
        let mut pending = vec![messages];
        let mut seen = HashSet::from([messages]);
        while let Some([old_message, new_message]) = pending.pop() {
            for old_index in self.old.field_range(old_message) {
                self.charge(20)?;
                let old = self.old.field(old_index);
                let new_index = self.new.find_field(new_message, old.number);
                let new_index = new_index
                    .ok_or_else(|| format!("field `{}` is removed", self.old.field_name(old)))?;
                let fields = [old_index, new_index];
                let new = self.new.field(new_index);

                // A function can take a field by its name.
                if used == Use::Calculates && self.old.field_name(old) != self.name(fields) {
                    return Err(format!(
                        "field `{}` is now called `{}`",
                        self.old.field_name(old),
                        self.name(fields)
                    ));
                }

                self.presence(fields)?;
                if old.is_message()
                    && old.kind == new.kind
                    && old.is_repeated() == new.is_repeated()
                {
                    self.rivals(fields)?;
                    pending.extend(
                        seen.insert([old.target, new.target]).then_some([old.target, new.target]),
                    );
                } else {
                    self.field(fields, used)?;
                }
            }
        }
        Ok(())
    }

    /// Returns an old enum value whose number the new enum does not define.
    pub(crate) fn lost_value(&self, [old, new]: [u32; 2]) -> Option<&'t str> {
        self.old.declarations.enums[old as usize]
            .values()
            .find(|(_, number)| !self.new.enum_has(new, *number))
            .map(|(name, _)| name)
    }

    /// In the error, `#` stands for the name of the field.
    fn enumeration(&mut self, enums: [u32; 2]) -> Equivalence {
        if let Some(known) = self.enums.get(&enums) {
            return known.clone();
        }
        let old = &self.old.declarations.enums[enums[0] as usize];
        let new = &self.new.declarations.enums[enums[1] as usize];
        self.charge(old.name_bytes() + new.name_bytes())?;
        let numbers: HashMap<&str, i32> = old.values().collect();
        let moved = new
            .values()
            .find(|(value, number)| numbers.get(value).is_some_and(|former| former != number));
        let alike = match (moved, self.lost_value(enums).filter(|_| new.closed)) {
            (Some((value, _)), _) => {
                Err(format!("the value `{value}` of field `#` gets another number"))
            }
            (None, Some(value)) => {
                Err(format!("the closed enum of field `#` loses the value `{value}`"))
            }
            (None, None) => Ok(()),
        };
        self.enums.insert(enums, alike.clone());
        alike
    }

    /// Setting a oneof member clears the others. So an old payload loses data if two fields that it
    /// could both set now share a oneof.
    fn rivals(&mut self, fields: [u32; 2]) -> Equivalence {
        let old = self.old.field(fields[0]);
        let new = self.new.field(fields[1]);
        if new.oneof.is_none() {
            return Ok(());
        }

        let old_message = self.old.message_of(fields[0]);
        let members = self.new.field_range(self.new.message_of(fields[1]));
        self.charge(members.len())?;
        let mut rivals = members
            .map(|index| self.new.field(index))
            .filter(|rival| rival.oneof == new.oneof && rival.number != new.number);
        let stood_beside = |rival: &&FieldInfo| {
            self.old.find_field(old_message, rival.number).is_some_and(|index| {
                old.oneof.is_none() || self.old.field(index).oneof != old.oneof
            })
        };
        match rivals.find(stood_beside) {
            Some(rival) => Err(format!(
                "field `{}` now shares a oneof with `{}`",
                self.name(fields),
                self.new.field_name(rival)
            )),
            None => Ok(()),
        }
    }

    fn name(&self, fields: [u32; 2]) -> &'t str {
        self.new.field_name(self.new.field(fields[1]))
    }
}

/// Returns a field's default, both as a number and as bytes.
fn default(tables: &Tables, index: u32) -> (i128, &[u8]) {
    match tables.declarations.default(index) {
        Some(Stored::Number(bits)) => (integer(tables.field(index).kind, bits), &[]),
        Some(Stored::Bytes(bytes)) => (0, bytes),
        Some(Stored::Message(_)) | None => (0, &[]),
    }
}

/// Returns the encoding and the range of an integer type.
fn numbers(kind: FieldKind) -> Option<(&'static str, RangeInclusive<i128>)> {
    let of = |bits: u32, signed: bool| {
        if signed { -(1 << (bits - 1))..=(1 << (bits - 1)) - 1 } else { 0..=(1 << bits) - 1 }
    };
    Some(match kind {
        FieldKind::Varint(VarintKind::Int32) | FieldKind::Enum => ("varint", of(32, true)),
        FieldKind::Varint(VarintKind::Int64) => ("varint", of(64, true)),
        FieldKind::Varint(VarintKind::Uint32) => ("varint", of(32, false)),
        FieldKind::Varint(VarintKind::Uint64) => ("varint", of(64, false)),
        FieldKind::Varint(VarintKind::Sint32) => ("zigzag", of(32, true)),
        FieldKind::Varint(VarintKind::Sint64) => ("zigzag", of(64, true)),
        FieldKind::Fixed32 { signed } => ("fixed32", of(32, signed)),
        FieldKind::Fixed64 { signed } => ("fixed64", of(64, signed)),
        _ => return None,
    })
}
