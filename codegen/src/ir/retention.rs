//! Strips options marked `retention = RETENTION_SOURCE` from embedded descriptors, as protoc-gen-go
//! does. Operates on encoded bytes to preserve custom options.

use prost::encoding::{WireType, encode_key, encode_varint};
use qwerq_contracts::editions::{Feature, Options};

use super::Part;
use crate::descriptor::wire_fields::{WireField, split};

/// `declaration` and `verification` of a range of extensions, and features for compilers.
fn has_source_retention(part: Part, number: u32) -> bool {
    match part {
        Part::Options(Options::ExtensionRange) => matches!(number, 2 | 3),
        Part::Features => Feature::of(number).is_some_and(|feature| feature.source_retention),
        _ => false,
    }
}

/// Strips source-retention options from a FileDescriptorProto. Malformed input is returned
/// unchanged.
pub(super) fn strip(file: &[u8]) -> Vec<u8> {
    stripped(Part::File, file).unwrap_or_else(|| file.to_vec())
}

fn stripped(part: Part, bytes: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(bytes.len());
    for WireField { number, whole, content } in split(bytes)? {
        if has_source_retention(part, number) {
            continue;
        }
        match (part.field(number).filter(|inner| *inner != Part::Leaf), content) {
            (Some(inner), Some(content)) => {
                let content = stripped(inner, content)?;
                encode_key(number, WireType::LengthDelimited, &mut out);
                encode_varint(content.len() as u64, &mut out);
                out.extend(content);
            }
            _ => out.extend_from_slice(whole),
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_options_with_source_retention_are_stripped() {
        let inside = |number: u32, content: &[u8]| {
            let mut out = Vec::new();
            encode_key(number, WireType::LengthDelimited, &mut out);
            encode_varint(content.len() as u64, &mut out);
            out.extend_from_slice(content);
            out
        };

        // Extension range 100 to 200, with a declaration, a verification and a custom option.
        let range = |options: &[u8]| {
            inside(4, &inside(5, &[&[0x08, 100, 0x10, 200, 1][..], &inside(3, options)].concat()))
        };
        let custom = inside(50_000, b"kept");
        let declared = range(&[inside(2, &[0x08, 100]), vec![0x18, 0], custom.clone()].concat());
        assert_eq!(strip(&declared), range(&custom));

        // File features that set both the naming style and field presence.
        let file =
            |features: &[u8]| [inside(1, b"a.proto"), inside(8, &inside(50, features))].concat();
        assert_eq!(strip(&file(&[0x08, 1, 0x38, 1, 0x40, 2])), file(&[0x08, 1]));
        assert_eq!(strip(&[0x22, 9]), [0x22, 9]);
    }
}
