//! Rewrites descriptors for the Python pool: drops default `json_name`s as protoc does, and
//! substitutes the registered file names.
//!
//! Operates on encoded bytes to preserve custom options.

use std::fmt::Write as _;

use prost::encoding::{WireType, encode_key, encode_varint};

use crate::{descriptor::wire_fields::split, ir::Part};

/// FileDescriptorProto.name, dependency, public_dependency and weak_dependency.
const FILE_NAME: u32 = 1;
const FILE_DEPENDENCY: u32 = 3;
const FILE_PUBLIC: u32 = 10;
const FILE_WEAK: u32 = 11;
/// FieldDescriptorProto.name and json_name.
const FIELD_NAME: u32 = 1;
const FIELD_JSON_NAME: u32 = 10;

/// The names of a file and its imports in the descriptor pool.
pub(super) struct Names<'a> {
    pub(super) own: &'a str,
    pub(super) imports: Vec<&'a str>,
    /// The indices of the public imports in `imports`.
    pub(super) public: Vec<usize>,
}

/// A FileDescriptorProto in the form that is registered.
pub(super) fn registered(file: &[u8], names: &Names<'_>) -> Vec<u8> {
    let plain = without_json_names(Part::File, file).unwrap_or_else(|| file.to_vec());
    let fields = split(&plain).expect("it was decoded before");
    let texts = |number: u32| -> Vec<&[u8]> {
        fields
            .iter()
            .filter(|field| field.number == number)
            .filter_map(|field| field.content)
            .collect()
    };
    let imports: Vec<&[u8]> = names.imports.iter().map(|name| name.as_bytes()).collect();
    if texts(FILE_NAME) == [names.own.as_bytes()] && texts(FILE_DEPENDENCY) == imports {
        return plain;
    }

    let mut parts: Vec<(u32, Vec<u8>)> = vec![(FILE_NAME, text(FILE_NAME, names.own.as_bytes()))];
    parts
        .extend(imports.into_iter().map(|import| (FILE_DEPENDENCY, text(FILE_DEPENDENCY, import))));
    for public in &names.public {
        let mut bytes = Vec::new();
        encode_key(FILE_PUBLIC, WireType::Varint, &mut bytes);
        encode_varint(*public as u64, &mut bytes);
        parts.push((FILE_PUBLIC, bytes));
    }

    let rest = fields.iter().filter(|field| {
        ![FILE_NAME, FILE_DEPENDENCY, FILE_PUBLIC, FILE_WEAK].contains(&field.number)
    });
    parts.extend(rest.map(|field| (field.number, field.whole.to_vec())));
    parts.sort_by_key(|(number, _)| *number);
    parts.into_iter().flat_map(|(_, bytes)| bytes).collect()
}

fn text(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(content.len() + 4);
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(content.len() as u64, &mut out);
    out.extend_from_slice(content);
    out
}

/// Compilers add `json_name` to every field when they write descriptor sets. protoc's Python code
/// has it only where the text has.
fn without_json_names(part: Part, bytes: &[u8]) -> Option<Vec<u8>> {
    let fields = split(bytes)?;
    let name = fields
        .iter()
        .rev()
        .find(|field| field.number == FIELD_NAME)
        .and_then(|field| field.content)
        .unwrap_or_default();
    let mut out = Vec::with_capacity(bytes.len());
    for field in &fields {
        let is_field = matches!(part, Part::Field | Part::Extension);
        if is_field
            && field.number == FIELD_JSON_NAME
            && field.content == Some(json_name(name).as_slice())
        {
            continue;
        }
        match (part.field(field.number), field.content) {
            (Some(inner @ (Part::Message | Part::Field | Part::Extension)), Some(content)) => {
                out.extend(text(field.number, &without_json_names(inner, content)?));
            }
            _ => out.extend_from_slice(field.whole),
        }
    }
    Some(out)
}

/// Returns a field's default JSON name: underscores are removed and the next letter is capitalized.
fn json_name(name: &[u8]) -> Vec<u8> {
    let before = std::iter::once(&b' ').chain(name);
    let letters = name.iter().zip(before).filter(|(letter, _)| **letter != b'_');
    letters
        .map(|(letter, before)| if *before == b'_' { letter.to_ascii_uppercase() } else { *letter })
        .collect()
}

/// Formats a Python bytes literal.
pub(super) fn literal(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len() * 2);
    out.push_str("b\"");
    for byte in bytes {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(*byte)]),
            b'\n' => out.push_str("\\n"),
            b' '..=b'~' => out.push(char::from(*byte)),
            byte => write!(out, "\\x{byte:02x}").expect("writing to a String cannot fail"),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_json_names_are_omitted() {
        let field =
            |name: &str, json: &str| [text(1, name.as_bytes()), text(10, json.as_bytes())].concat();
        let message = |fields: &[Vec<u8>]| {
            text(4, &fields.iter().flat_map(|field| text(2, field)).collect::<Vec<_>>())
        };
        let file = [
            text(1, b"a.proto"),
            message(&[field("order_id", "orderId"), field("other", "OTHER")]),
        ]
        .concat();
        let expected =
            [text(1, b"a.proto"), message(&[text(1, b"order_id"), field("other", "OTHER")])]
                .concat();
        assert_eq!(
            registered(&file, &Names { own: "a.proto", imports: Vec::new(), public: Vec::new() }),
            expected
        );
    }

    #[test]
    fn descriptors_use_the_registered_file_names() {
        let file = [
            text(1, b"a.proto"),
            text(2, b"p"),
            text(3, b"b.proto"),
            text(3, b"c.proto"),
            vec![0x50, 1],
        ]
        .concat();
        let names = Names { own: "a_2.proto", imports: vec!["c_2.proto"], public: vec![0] };
        assert_eq!(
            registered(&file, &names),
            [text(1, b"a_2.proto"), text(2, b"p"), text(3, b"c_2.proto"), vec![0x50, 0]].concat()
        );
    }

    #[test]
    fn bytes_are_escaped_as_a_python_literal() {
        assert_eq!(literal(b"a\"\\\n\x00\x7f\xff'"), r#"b"a\"\\\n\x00\x7f\xff'""#);
    }
}
