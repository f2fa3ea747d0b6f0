//! Builds the `prost-reflect` pool used for JSON and options. That library does not support
//! editions, so it receives lowered files.

use std::panic;

use bytes::Bytes;
use prost_reflect::{DescriptorPool, MessageDescriptor};

use super::{
    descriptor_set, error::SchemaError, imports::needed_imports, lowered::lowered,
    name_conflicts::with_distinct_names, split,
};
use crate::raw_fields::{RawFields, RawValue, put};

/// An error from building a `prost-reflect` pool, or from looking up a message in it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    /// The set does not link.
    #[error(transparent)]
    LinkedFiles(#[from] SchemaError),
    /// The library refuses it, with this reason.
    #[error("{0}")]
    Refused(String),
    /// It has no message of this name.
    #[error("its descriptors hold no message {0}")]
    NoMessage(String),
}

/// Builds a pool from a `google.protobuf.FileDescriptorSet` that holds all imports. The pool is
/// large and slow to build.
///
/// # Errors
/// Fails if the set does not link, or if the library refuses it.
pub fn descriptor_pool(descriptor_set: &[u8]) -> Result<DescriptorPool, PoolError> {
    pool(&split(lowered(descriptor_set)?.into())?, true)
}

/// Checks that `prost-reflect` accepts files that use no editions. Source locations are removed
/// first, because it searches them linearly for each error.
pub(crate) fn check<'a>(raw_files: impl Iterator<Item = &'a Bytes>) -> Result<(), PoolError> {
    pool(&raw_files.cloned().collect::<Vec<_>>(), false).map(drop)
}

fn pool(raw_files: &[Bytes], with_places: bool) -> Result<DescriptorPool, PoolError> {
    let set = prepared(raw_files, with_places)?;
    // `prost-reflect` panics on some descriptors. This is a safety net, not normal control flow.
    match panic::catch_unwind(|| DescriptorPool::decode(set.as_slice())) {
        Ok(decoded) => decoded.map_err(|error| PoolError::Refused(error.to_string())),
        Err(_) => Err(PoolError::Refused("the descriptor library failed to process it".to_owned())),
    }
}

// Fields of a file.
const DEPENDENCY: u32 = 3;
const SOURCE_CODE_INFO: u32 = 9;
const PUBLIC_DEPENDENCY: u32 = 10;

/// Prepares the set for `prost-reflect`: renames conflicting fields, replaces public imports, and
/// drops source locations unless `with_places`.
fn prepared(raw_files: &[Bytes], with_places: bool) -> Result<Vec<u8>, SchemaError> {
    let needed = needed_imports(raw_files)?;
    let files: Vec<Bytes> = raw_files
        .iter()
        .enumerate()
        .map(|(at, file)| {
            let apart = with_distinct_names(file);
            let file = apart.as_ref().unwrap_or(file);
            let mut out = Vec::with_capacity(file.len());
            for field in RawFields::new(file) {
                let left_out = field.number == PUBLIC_DEPENDENCY
                    || field.number == SOURCE_CODE_INFO && !with_places;
                if !left_out {
                    put(&mut out, field.number, field.value);
                }
            }
            for import in needed.iter().flat_map(|needed| &needed[at]) {
                put(&mut out, DEPENDENCY, RawValue::Bytes(import.as_bytes()));
            }
            out.into()
        })
        .collect();
    Ok(descriptor_set(&files))
}

/// Looks up a message in a descriptor set by its full name. Its `parent_pool` has all other types.
///
/// # Errors
/// As [`descriptor_pool`], and if the set does not define the message.
pub fn message_descriptor(
    descriptor_set: &[u8],
    full_name: &str,
) -> Result<MessageDescriptor, PoolError> {
    descriptor_pool(descriptor_set)?
        .get_message_by_name(full_name)
        .ok_or_else(|| PoolError::NoMessage(full_name.to_owned()))
}
