//! Finds the values in a payload that do not fit the reader's narrower type, and the oneof
//! members that the reader misreads or lacks.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use crate::raw_fields::{RawFields, RawValue, take_varint};
use crate::validator::tables::{FieldKind, VarintKind};

/// The checks, by pair of message types and field number. Pair 0 is the root.
#[derive(Debug, Default)]
pub(super) struct PayloadChecks(pub(super) HashMap<(usize, u32), Check>);

/// What to check in one field. `difference` is the index of the difference to report.
#[derive(Debug)]
pub(super) enum Check {
    /// The number must be in the reader's range.
    Range { written: Integer, read: Integer, difference: usize },
    /// The bytes must be UTF-8.
    Text { difference: usize },
    /// The field must be absent, because the reader lacks it or misreads its message type.
    Absent { difference: usize },
    /// The enum must have none of these numbers, each of which has its own `difference`.
    Excluded(HashMap<i128, usize>),
    /// The field holds a message of this pair.
    Message(usize),
}

impl PayloadChecks {
    /// Returns the `difference` of a check that a valid payload fails.
    pub(super) fn first_failure(&self, payload: &[u8]) -> Option<usize> {
        let mut open = vec![(0, RawFields::new(payload))];
        while let Some((pair, fields)) = open.last_mut() {
            let Some(field) = fields.next() else {
                open.pop();
                continue;
            };
            match (self.0.get(&(*pair, field.number)), field.value) {
                (Some(Check::Message(inner)), RawValue::Bytes(bytes) | RawValue::Group(bytes)) => {
                    open.push((*inner, RawFields::new(bytes)));
                }
                (Some(Check::Absent { difference }), _) => return Some(*difference),
                (Some(Check::Text { difference }), RawValue::Bytes(bytes))
                    if str::from_utf8(bytes).is_err() =>
                {
                    return Some(*difference);
                }
                (Some(Check::Range { written, read, difference }), value)
                    if !written.is_within(value, &read.range()) =>
                {
                    return Some(*difference);
                }
                (Some(Check::Excluded(numbers)), value) => {
                    let found = Integer::ENUM.find(value, |number| numbers.contains_key(&number));
                    if let Some(number) = found {
                        return Some(numbers[&number]);
                    }
                }
                _ => {}
            }
        }
        None
    }
}

/// An integer type, a `bool` or an enum.
#[derive(Debug, Clone, Copy)]
pub(super) struct Integer {
    pub(super) encoding: Encoding,
    bits: u32,
    is_signed: bool,
}

/// How an integer is written. Types with the same encoding are wire-compatible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Varint,
    Zigzag,
    Fixed32,
    Fixed64,
}

impl Integer {
    const ENUM: Integer = Integer { encoding: Encoding::Varint, bits: 32, is_signed: true };

    pub(super) fn from_kind(kind: FieldKind) -> Option<Integer> {
        let (encoding, bits, is_signed) = match kind {
            FieldKind::Varint(VarintKind::Bool) => (Encoding::Varint, 1, false),
            FieldKind::Varint(VarintKind::Int32) | FieldKind::Enum => (Encoding::Varint, 32, true),
            FieldKind::Varint(VarintKind::Int64) => (Encoding::Varint, 64, true),
            FieldKind::Varint(VarintKind::Uint32) => (Encoding::Varint, 32, false),
            FieldKind::Varint(VarintKind::Uint64) => (Encoding::Varint, 64, false),
            FieldKind::Varint(VarintKind::Sint32) => (Encoding::Zigzag, 32, true),
            FieldKind::Varint(VarintKind::Sint64) => (Encoding::Zigzag, 64, true),
            FieldKind::Fixed32 { signed } => (Encoding::Fixed32, 32, signed),
            FieldKind::Fixed64 { signed } => (Encoding::Fixed64, 64, signed),
            _ => return None,
        };
        Some(Integer { encoding, bits, is_signed })
    }

    /// Whether this type can hold every value of `other`.
    pub(super) fn includes(self, other: Integer) -> bool {
        let range = self.range();
        range.contains(other.range().start()) && range.contains(other.range().end())
    }

    pub(super) fn range(self) -> RangeInclusive<i128> {
        let values = 1i128 << self.bits;
        let min = if self.is_signed { -values / 2 } else { 0 };
        min..=min + values - 1
    }

    /// Returns the wire form of a number in this type's range.
    pub(super) fn encode(self, number: i128) -> RawValue<'static> {
        let number = if self.encoding == Encoding::Zigzag {
            (number << 1) ^ (number >> 127)
        } else {
            number
        };
        let bytes = number.to_le_bytes();
        let low: [u8; 8] = std::array::from_fn(|index| bytes[index]);
        match self.encoding {
            Encoding::Varint | Encoding::Zigzag => RawValue::Varint(u64::from_le_bytes(low)),
            Encoding::Fixed32 => RawValue::Fixed32(std::array::from_fn(|index| bytes[index])),
            Encoding::Fixed64 => RawValue::Fixed64(low),
        }
    }

    /// Whether a value of this type, or each value of a packed list, is in `range`.
    fn is_within(self, value: RawValue<'_>, range: &RangeInclusive<i128>) -> bool {
        self.find(value, |number| !range.contains(&number)).is_none()
    }

    /// Returns a value of this type if it is wanted, or the first such value of a packed list.
    fn find(self, value: RawValue<'_>, is_wanted: impl Fn(i128) -> bool) -> Option<i128> {
        let mut encoded: &[u8] = match &value {
            RawValue::Varint(raw) => return Some(self.decode(*raw)).filter(|it| is_wanted(*it)),
            RawValue::Fixed32(bytes) => bytes,
            RawValue::Fixed64(bytes) => bytes,
            RawValue::Bytes(bytes) | RawValue::Group(bytes) => bytes,
        };
        let numbers = std::iter::from_fn(|| self.take(&mut encoded));
        numbers.map(|raw| self.decode(raw)).find(|it| is_wanted(*it))
    }

    /// Removes the first number from `encoded`.
    pub(super) fn take(self, encoded: &mut &[u8]) -> Option<u64> {
        let length = match self.encoding {
            Encoding::Varint | Encoding::Zigzag => return take_varint(encoded),
            Encoding::Fixed32 => 4,
            Encoding::Fixed64 => 8,
        };
        let mut bytes = [0; 8];
        bytes[..length].copy_from_slice(encoded.split_off(..length)?);
        Some(u64::from_le_bytes(bytes))
    }

    /// Returns the number that a decoder of this type makes of its wire form.
    pub(super) fn decode(self, raw: u64) -> i128 {
        let values = 1i128 << self.bits;
        let low = i128::from(raw) % values;
        match self.encoding {
            Encoding::Zigzag => (low >> 1) ^ -(low & 1),
            _ if self.is_signed && low >= values / 2 => low - values,
            _ => low,
        }
    }
}
