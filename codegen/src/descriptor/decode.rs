//! Decodes only the needed parts of a FileDescriptorProto.
//!
//! A file has a source location for nearly every token. Decoding all of them takes several times as
//! long as decoding the definitions.

use prost::{DecodeError, Message};
use prost_types::{FileDescriptorProto, SourceCodeInfo, source_code_info::Location};

use crate::descriptor::wire_fields;

/// FileDescriptorProto.source_code_info.
pub(crate) const SOURCE_CODE_INFO: u32 = 9;

/// SourceCodeInfo.location.
const LOCATION: u32 = 1;

/// Decodes a file without its source locations.
pub(crate) fn definitions(raw: &[u8]) -> Result<FileDescriptorProto, DecodeError> {
    let Some(fields) = wire_fields::split(raw) else { return FileDescriptorProto::decode(raw) };
    let mut file = FileDescriptorProto::default();
    for field in fields.iter().filter(|field| field.number != SOURCE_CODE_INFO) {
        file.merge(field.whole)?;
    }
    Ok(file)
}

/// Decodes a file with its [`declaration_locations`].
pub(crate) fn with_comments(raw: &[u8]) -> Result<FileDescriptorProto, DecodeError> {
    let mut file = definitions(raw)?;
    file.source_code_info = Some(declaration_locations(raw)?);
    Ok(file)
}

/// Decodes the locations of a file's declarations, which carry the comments. It skips the locations
/// of their parts, such as a field's name, type and number.
pub(crate) fn declaration_locations(raw: &[u8]) -> Result<SourceCodeInfo, DecodeError> {
    let mut kept = Vec::new();
    // Reusing this value saves the allocations of each skipped location.
    let mut location = Location::default();
    for info in contents(raw, SOURCE_CODE_INFO) {
        for encoded in contents(info, LOCATION) {
            location.clear();
            location.merge(encoded)?;
            if is_declaration(&location.path) {
                kept.push(location.clone());
            }
        }
    }
    Ok(SourceCodeInfo { location: kept })
}

/// A declaration's path has pairs of a field number and an index. `syntax` and `package` have only
/// a field number.
fn is_declaration(path: &[i32]) -> bool {
    path.len() == 1 || path.len().is_multiple_of(2)
}

/// Returns the payload of each field with this number.
fn contents(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    let fields = wire_fields::split(message).unwrap_or_default();
    fields.into_iter().filter(move |field| field.number == number).filter_map(|field| field.content)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(paths: &[&[i32]]) -> FileDescriptorProto {
        let location = |path: &&[i32]| Location {
            path: path.to_vec(),
            leading_comments: Some(format!("{path:?}")),
            ..Location::default()
        };
        FileDescriptorProto {
            name: Some("order.proto".to_owned()),
            syntax: Some("proto3".to_owned()),
            source_code_info: Some(SourceCodeInfo {
                location: paths.iter().map(location).collect(),
            }),
            ..FileDescriptorProto::default()
        }
    }

    #[test]
    fn only_declarations_keep_their_locations() {
        let raw = file(&[&[12], &[4, 0], &[4, 0, 1], &[4, 0, 2, 0]]).encode_to_vec();
        assert_eq!(with_comments(&raw), Ok(file(&[&[12], &[4, 0], &[4, 0, 2, 0]])));

        let bare = FileDescriptorProto { source_code_info: None, ..file(&[]) };
        assert_eq!(definitions(&raw), Ok(bare));
    }

    #[test]
    fn a_truncated_file_is_an_error() {
        let raw = file(&[&[12]]).encode_to_vec();
        assert!(definitions(&raw[..raw.len() - 1]).is_err());
    }
}
