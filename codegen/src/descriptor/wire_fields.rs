//! Splits an encoded protobuf message into raw fields, so that descriptors can be edited without
//! losing custom options.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// An encoded field, including its tag, and its payload if it is length-delimited.
pub(crate) struct WireField<'a> {
    pub(crate) number: u32,
    pub(crate) whole: &'a [u8],
    pub(crate) content: Option<&'a [u8]>,
}

/// Returns a message's fields in order, or `None` if it is malformed.
pub(crate) fn split(bytes: &[u8]) -> Option<Vec<WireField<'_>>> {
    let mut fields = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let before = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let mut content = None;
        if wire_type == WireType::LengthDelimited {
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            let (head, tail) = rest.split_at_checked(length)?;
            (content, rest) = (Some(head), tail);
        } else {
            skip_field(wire_type, number, &mut rest, DecodeContext::default()).ok()?;
        }
        fields.push(WireField { number, whole: &before[..before.len() - rest.len()], content });
    }
    Some(fields)
}
