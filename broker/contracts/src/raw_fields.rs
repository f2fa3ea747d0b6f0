//! Iterates over the fields of an encoded message, and reads single options by number.
//!
//! It needs no schema. Malformed bytes end the iteration without an error, so an unreadable option
//! counts as not set. The caller's bytes are not changed.

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};

/// One field of an options message.
pub(crate) struct RawField<'a> {
    pub(crate) number: u32,
    pub(crate) value: RawValue<'a>,
}

/// A field's value in its wire representation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RawValue<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Fixed32([u8; 4]),
    Bytes(&'a [u8]),
    /// A group's content, without its end tag.
    Group(&'a [u8]),
}

/// Groups deeper than this end the walk.
const GROUP_DEPTH_MAX: u32 = 100;

/// The fields of a message, until its end or the first byte that is not wire format.
pub(crate) struct RawFields<'a> {
    rest: &'a [u8],
}

impl<'a> RawFields<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> RawFields<'a> {
        RawFields { rest: bytes }
    }

    /// Returns the unread bytes, which are empty at the end of a well-formed message.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl<'a> Iterator for RawFields<'a> {
    type Item = RawField<'a>;

    #[inline]
    fn next(&mut self) -> Option<RawField<'a>> {
        let mut rest = self.rest;
        // Filters read payloads through here, and most of their fields are varints or short texts
        // with a tag of one byte.
        let field = match rest {
            [tag @ 8..0x80, after @ ..] if tag & 7 == 0 => {
                rest = after;
                RawField {
                    number: u32::from(tag >> 3),
                    value: RawValue::Varint(take_varint(&mut rest)?),
                }
            }
            [tag @ 8..0x80, length @ ..0x80, after @ ..] if tag & 7 == 2 => {
                let value;
                (value, rest) = after.split_at_checked(usize::from(*length))?;
                RawField { number: u32::from(tag >> 3), value: RawValue::Bytes(value) }
            }
            _ => take_field(&mut rest, GROUP_DEPTH_MAX)?,
        };
        self.rest = rest;
        Some(field)
    }
}

fn take_field<'a>(s: &mut &'a [u8], depth: u32) -> Option<RawField<'a>> {
    let tag = u32::try_from(take_varint(s)?).ok()?;
    let number = tag >> 3;
    let value = match tag & 7 {
        0 => RawValue::Varint(take_varint(s)?),
        1 => RawValue::Fixed64(take_array(s)?),
        2 => {
            let len = usize::try_from(take_varint(s)?).ok()?;
            let (value, rest) = s.split_at_checked(len)?;
            *s = rest;
            RawValue::Bytes(value)
        }
        3 => {
            let start = *s;
            loop {
                let body = start.len() - s.len();
                let mut after_tag = *s;
                let inner = u32::try_from(take_varint(&mut after_tag)?).ok()?;
                if inner == number << 3 | 4 {
                    *s = after_tag;
                    break RawValue::Group(&start[..body]);
                }
                take_field(s, depth.checked_sub(1)?)?;
            }
        }
        5 => RawValue::Fixed32(take_array(s)?),
        _ => return None,
    };
    (number != 0).then_some(RawField { number, value })
}

#[inline]
pub(crate) fn take_varint(s: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for i in 0..10 {
        let (&byte, rest) = s.split_first()?;
        *s = rest;
        value |= u64::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn take_array<const N: usize>(s: &mut &[u8]) -> Option<[u8; N]> {
    let (value, rest) = s.split_first_chunk()?;
    *s = rest;
    Some(*value)
}

/// Appends a field.
pub(crate) fn put(out: &mut Vec<u8>, number: u32, value: RawValue<'_>) {
    match value {
        RawValue::Varint(value) => {
            encode_key(number, WireType::Varint, out);
            encode_varint(value, out);
        }
        RawValue::Fixed64(value) => {
            encode_key(number, WireType::SixtyFourBit, out);
            out.extend_from_slice(&value);
        }
        RawValue::Fixed32(value) => {
            encode_key(number, WireType::ThirtyTwoBit, out);
            out.extend_from_slice(&value);
        }
        RawValue::Bytes(value) => {
            encode_key(number, WireType::LengthDelimited, out);
            encode_varint(value.len() as u64, out);
            out.extend_from_slice(value);
        }
        RawValue::Group(value) => {
            encode_key(number, WireType::StartGroup, out);
            out.extend_from_slice(value);
            encode_key(number, WireType::EndGroup, out);
        }
    }
}

/// The parts of an options message as one message.
pub(crate) fn joined(parts: &[Bytes]) -> Bytes {
    match parts {
        [] => Bytes::new(),
        [only] => only.clone(),
        many => many.concat().into(),
    }
}

/// A bool option; the last one wins.
pub(crate) fn flag(options: &[u8], number: u32) -> bool {
    varint(options, number).is_some_and(|value| value != 0)
}

/// A varint option; the last one wins.
pub(crate) fn varint(options: &[u8], number: u32) -> Option<u64> {
    RawFields::new(options)
        .filter_map(|field| match field.value {
            RawValue::Varint(value) if field.number == number => Some(value),
            _ => None,
        })
        .last()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_an_option_wins_and_broken_bytes_end_the_walk() {
        assert!(flag(&[0x38, 0, 0x38, 1], 7));
        assert!(!flag(&[0x38, 1, 0x38, 0], 7));
        assert!(!flag(&[], 7));
        let mut fields = RawFields::new(&[0x08, 1, 0x0a, 9]);
        assert_eq!(fields.by_ref().count(), 1);
        assert_eq!(fields.rest(), [0x0a, 9]);
    }

    #[test]
    fn group_is_one_field_and_has_a_depth_limit() {
        let mut fields = RawFields::new(&[0x0b, 0x10, 1, 0x0c, 0x18, 2]);
        assert!(matches!(fields.next().map(|f| f.value), Some(RawValue::Group(&[0x10, 1]))));
        assert!(matches!(fields.next().map(|f| f.value), Some(RawValue::Varint(2))));
        assert!(RawFields::new(&[0x0b; 100_000]).next().is_none());
    }
}
