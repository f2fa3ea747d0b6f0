//! Builds the base64 descriptor embedded in a generated file, without imports, source locations or
//! default `json_name`s.
//!
//! Operates on encoded bytes to preserve custom options. Fields are ordered as in protobuf-es:
//! known fields by number, then unknown fields in their original order.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use qwerq_contracts::default_json_name;

use super::rename::Renames;
use crate::ir::Part;

/// FileDescriptorProto.dependency and source_code_info.
const FILE_LEFT_OUT: [u32; 2] = [3, 9];
/// FieldDescriptorProto.name and json_name.
const FIELD_NAME: u32 = 1;
const FIELD_JSON_NAME: u32 = 10;

/// An encoded field.
struct WireField<'a> {
    number: u32,
    wire_type: WireType,
    /// Key included.
    whole: &'a [u8],
    /// The payload of a length-delimited field, or else empty.
    content: &'a [u8],
}

/// Applies `renames` to a FileDescriptorProto and encodes it in base64. Returns `None` if it is
/// malformed.
pub(super) fn embed(raw: &[u8], renames: &Renames) -> Option<String> {
    Some(BASE64_STANDARD_NO_PAD.encode(rewrite(Part::File, raw, &mut Vec::new(), renames)?))
}

fn rewrite(part: Part, bytes: &[u8], path: &mut Vec<i32>, renames: &Renames) -> Option<Vec<u8>> {
    if part == Part::Leaf {
        return Some(bytes.to_vec());
    }
    let renamed;
    let bytes = match renames.get(path.as_slice()) {
        Some(name) => {
            renamed = with_name(part, name, bytes)?;
            &renamed
        }
        None => bytes,
    };
    let fields = split(bytes)?;
    let mut out = Vec::with_capacity(bytes.len());
    let mut declared: Vec<&WireField<'_>> =
        fields.iter().filter(|field| part.field(field.number).is_some()).collect();
    declared.sort_by_key(|field| field.number);
    let mut at = 0;
    let mut position = (0, 0);
    while let Some(field) = declared.get(at) {
        position = if position.0 == field.number {
            (field.number, position.1 + 1)
        } else {
            (field.number, 0)
        };
        let child = part.field(field.number).expect("only declared ones were kept");
        let run = || declared[at..].iter().take_while(|other| other.number == field.number).count();
        let step = if child.is_singular() { run() } else { 1 };
        let parts = &declared[at..at + step];
        at += step;
        if is_left_out(part, field, &fields) {
            continue;
        }
        if child == Part::Leaf || field.wire_type != WireType::LengthDelimited {
            out.extend_from_slice(field.whole);
            continue;
        }

        let joined: Vec<u8> = parts.iter().flat_map(|part| part.content.iter().copied()).collect();
        path.extend([i32::try_from(field.number).ok()?, position.1]);
        let content = rewrite(child, &joined, path, renames)?;
        path.truncate(path.len() - 2);
        put(field.number, &content, &mut out);
    }

    for field in fields.iter().filter(|field| part.field(field.number).is_none()) {
        out.extend_from_slice(field.whole);
    }
    Some(out)
}

/// A field or oneof under another name. A field's JSON name stays what it was.
fn with_name(part: Part, name: &str, bytes: &[u8]) -> Option<Vec<u8>> {
    let fields = split(bytes)?;
    let mut out = Vec::with_capacity(bytes.len() + name.len());
    put(FIELD_NAME, name.as_bytes(), &mut out);
    let old = fields
        .iter()
        .find(|field| field.number == FIELD_NAME)
        .map(|field| field.content)
        .unwrap_or_default();
    if part == Part::Field && !fields.iter().any(|field| field.number == FIELD_JSON_NAME) {
        put(
            FIELD_JSON_NAME,
            default_json_name(std::str::from_utf8(old).ok()?).as_bytes(),
            &mut out,
        );
    }
    for field in fields.iter().filter(|field| field.number != FIELD_NAME) {
        out.extend_from_slice(field.whole);
    }
    Some(out)
}

fn put(number: u32, content: &[u8], out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

fn is_left_out(part: Part, field: &WireField<'_>, siblings: &[WireField<'_>]) -> bool {
    match part {
        Part::File => FILE_LEFT_OUT.contains(&field.number),
        Part::Field if field.number == FIELD_JSON_NAME => {
            let name = siblings
                .iter()
                .rev()
                .find(|sibling| sibling.number == FIELD_NAME)
                .map(|sibling| sibling.content);
            let name = std::str::from_utf8(name.unwrap_or_default()).unwrap_or_default();
            default_json_name(name).as_bytes() == field.content
        }
        _ => false,
    }
}

fn split(bytes: &[u8]) -> Option<Vec<WireField<'_>>> {
    let mut fields = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() {
        let before = rest;
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let content = match wire_type {
            WireType::Varint => {
                decode_varint(&mut rest).ok()?;
                &[][..]
            }
            WireType::ThirtyTwoBit => take(&mut rest, 4)?,
            WireType::SixtyFourBit => take(&mut rest, 8)?,
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                take(&mut rest, length)?
            }
            WireType::StartGroup => {
                prost::encoding::skip_field(
                    wire_type,
                    number,
                    &mut rest,
                    prost::encoding::DecodeContext::default(),
                )
                .ok()?;
                &[][..]
            }
            WireType::EndGroup => return None,
        };
        fields.push(WireField {
            number,
            wire_type,
            whole: &before[..before.len() - rest.len()],
            content,
        });
    }
    Some(fields)
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Option<&'a [u8]> {
    let (head, tail) = rest.split_at_checked(length)?;
    *rest = tail;
    Some(head)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_sorted_and_defaults_are_omitted() {
        // options (8) with an undeclared 1050 before a declared 1; message_type (4) with a field
        // named a_b; name (1); dependency (3).
        let field = [0x0a, 3, b'a', b'_', b'b', 0x52, 2, b'a', b'B'];
        let mut message = vec![0x12, 9];
        message.extend(field);
        let mut raw = vec![0x42, 6, 0xd0, 0x41, 1, 0x0a, 1, b'j', 0x22, 11];
        raw.extend(&message);
        raw.extend([0x0a, 1, b'f', 0x1a, 1, b'd']);
        let expected = [
            0x0a, 1, b'f', 0x22, 7, 0x12, 5, 0x0a, 3, b'a', b'_', b'b', 0x42, 6, 0x0a, 1, b'j',
            0xd0, 0x41, 1,
        ];
        assert_eq!(
            rewrite(Part::File, &raw, &mut Vec::new(), &Renames::new()).expect("well-formed"),
            expected
        );
        assert_eq!(rewrite(Part::File, &raw[..5], &mut Vec::new(), &Renames::new()), None);
    }
}
