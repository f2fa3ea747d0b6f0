//! Descriptor sets: splits them into files, links them, and lowers them for libraries without
//! editions.
//!
//! `link` resolves every name and builds the `schema`; `error` has its errors. `lowered` translates
//! editions to proto2 and proto3, and `pool` builds a `prost-reflect` pool. `rules` and `limits`
//! have the extra checks for new contracts. `imports` resolves public imports. `edition_files`
//! supports compiling .proto text in editions, and `reduced` is the form that clients send. Files
//! are kept as raw bytes, so that custom options survive.

pub(crate) mod edition_files;
pub(crate) mod error;
pub(crate) mod find;
pub(crate) mod imports;
pub(crate) mod limits;
pub(crate) mod link;
pub(crate) mod lowered;
pub(crate) mod name_conflicts;
pub(crate) mod option_order;
pub(crate) mod pool;
pub(crate) mod reduced;
pub(crate) mod rules;
pub(crate) mod schema;

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use self::error::SchemaError;
use crate::descriptor_proto::FileDescriptorSet;

/// The raw files of a descriptor set, in order. Exact duplicates are dropped.
///
/// # Errors
/// Fails if the set is malformed or empty.
pub fn split(descriptor_set: Bytes) -> Result<Vec<Bytes>, SchemaError> {
    let set = FileDescriptorSet::decode(descriptor_set).map_err(not_a_set)?;
    if set.file.is_empty() {
        return Err(SchemaError::Empty);
    }
    // Unlike a hash, a comparison does not read the whole file.
    let mut seen = BTreeSet::new();
    Ok(set.file.into_iter().filter(|file| seen.insert(file.clone())).collect())
}

/// A FileDescriptorSet of these raw files.
#[must_use]
pub fn descriptor_set<'a>(files: impl IntoIterator<Item = &'a Bytes>) -> Vec<u8> {
    let mut set = Vec::new();
    for file in files {
        encode_key(1, WireType::LengthDelimited, &mut set);
        encode_varint(file.len() as u64, &mut set);
        set.extend_from_slice(file);
    }
    set
}

fn not_a_set(error: prost::DecodeError) -> SchemaError {
    SchemaError::NotADescriptorSet { reason: error.to_string() }
}
