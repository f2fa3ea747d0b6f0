//! Reads which fields the broker has masked in a payload, for clients that only have that form.

use std::collections::BTreeSet;

use qwerq_proto::mask::NUMBERS_FIELD;

use crate::Contract;
use crate::raw_fields::{RawField, RawFields, RawValue, take_varint};
use crate::validator::tables::Tables;

/// The maximum nesting of messages, as in the validator.
const DEPTH_MAX: u32 = 100;

/// Returns the numbers of the masked fields of one encoded message.
pub(crate) fn listed_numbers(message: &[u8]) -> BTreeSet<u32> {
    let mut numbers = BTreeSet::new();
    for field in RawFields::new(message) {
        if let RawField { number: NUMBERS_FIELD, value: RawValue::Bytes(mut packed) } = field {
            while let Some(number) = take_varint(&mut packed) {
                numbers.extend(u32::try_from(number).ok());
            }
        }
    }
    numbers
}

impl Contract {
    /// Returns the full names of the fields whose values a masked payload of this contract lacks.
    /// They include all fields inside a masked message.
    #[must_use]
    pub fn masked_fields(&self, payload: &[u8]) -> BTreeSet<String> {
        let tables = self.tables();
        let mut open = Vec::new();
        find_listed(tables, 0, payload, 0, &mut open);

        let mut names = BTreeSet::new();
        while let Some(index) = open.pop() {
            let field = tables.field(index);
            let message = tables.message_name(tables.message_of(index));
            if names.insert(format!("{message}.{}", tables.field_name(field))) && field.is_message()
            {
                open.extend(tables.field_range(field.target));
            }
        }
        names
    }
}

fn find_listed(tables: &Tables, message: u32, bytes: &[u8], depth: u32, found: &mut Vec<u32>) {
    let listed = listed_numbers(bytes).into_iter();
    found.extend(listed.filter_map(|number| tables.find_field(message, number)));

    for RawField { number, value } in RawFields::new(bytes) {
        if let RawValue::Bytes(inner) | RawValue::Group(inner) = value
            && let Some(field) = tables.find_field(message, number).map(|it| tables.field(it))
            && field.is_message()
            && depth < DEPTH_MAX
        {
            find_listed(tables, field.target, inner, depth + 1, found);
        }
    }
}
