//! Reads the options of protovalidate by their field numbers, which all versions of validate.proto
//! agree on.

use crate::raw_fields::{RawFields, RawValue};
use crate::validator::tables::FieldKind;
use crate::values::reader::take_number;

/// The number of `buf.validate.field`, `buf.validate.message` and `buf.validate.oneof`.
pub(super) const RULES: u32 = 1159;

/// The number of `buf.validate.predefined`.
pub(super) const PREDEFINED: u32 = 1160;

/// The values of a repeated string, bytes or message.
pub(super) fn each(options: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    RawFields::new(options).filter_map(move |field| match field.value {
        RawValue::Bytes(bytes) if field.number == number => Some(bytes),
        _ => None,
    })
}

/// A singular message with its parts merged. A compiler writes one part for each option.
pub(super) fn merged(options: &[u8], number: u32) -> Vec<u8> {
    each(options, number).flatten().copied().collect()
}

/// A singular string.
pub(super) fn text(options: &[u8], number: u32) -> String {
    String::from_utf8_lossy(each(options, number).last().unwrap_or_default()).into_owned()
}

/// Returns the raw values of a numeric field, packed or not.
pub(super) fn numbers(options: &[u8], number: u32, kind: FieldKind) -> Vec<u64> {
    let mut numbers = Vec::new();
    for field in RawFields::new(options).filter(|field| field.number == number) {
        match field.value {
            RawValue::Varint(bits) => numbers.push(bits),
            RawValue::Fixed32(bits) => numbers.push(u32::from_le_bytes(bits).into()),
            RawValue::Fixed64(bits) => numbers.push(u64::from_le_bytes(bits)),
            RawValue::Bytes(mut run) => {
                numbers.extend(std::iter::from_fn(|| take_number(kind, &mut run)))
            }
            RawValue::Group(_) => {}
        }
    }
    numbers
}

/// The numbers of the fields that are set, in order.
pub(super) fn present(options: &[u8]) -> Vec<u32> {
    let mut numbers: Vec<u32> = RawFields::new(options).map(|field| field.number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}
