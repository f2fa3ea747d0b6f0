//! Support code for structs with their own field types, which may change without notice.
//!
//! The macros convert such a struct to a hidden prost message, using `containers` and `encoded`.
//! They learn about field types from `probe`, and enable impls with `selection`.

pub mod adapted;
pub(crate) mod encoded;
pub mod probe;
pub(crate) mod selection;
pub(crate) mod text;

use bytes::Bytes;
use prost::{DecodeError, Message};

use crate::field::{Field, FieldError};

/// Encodes a struct through its wire type.
///
/// # Errors
/// Fails if a field does not convert.
pub fn encode_via<T: Field<W>, W: Message>(message: &T) -> Result<Vec<u8>, FieldError> {
    Ok(message.to_wire()?.encode_to_vec())
}

/// Decodes a struct through its wire type.
///
/// # Errors
/// Fails if the payload is malformed or a field does not convert.
#[expect(
    deprecated,
    reason = "the client's API returns this error, which has no other constructor"
)]
pub fn decode_via<T: Field<W>, W: Message + Default>(payload: Bytes) -> Result<T, DecodeError> {
    T::from_wire(W::decode(payload)?).map_err(|error| DecodeError::new(error.to_string()))
}

/// Like [`decode_via`], for a nested message.
///
/// # Errors
/// Fails if the payload is malformed or a field does not convert.
pub fn decode_nested_via<T: Field<W>, W: Message + Default>(
    payload: Bytes,
) -> Result<T, FieldError> {
    let wire = W::decode(payload).map_err(FieldError::new)?;
    T::from_wire(wire)
}

/// Adds a field's name to the path of an error.
///
/// # Errors
/// Returns the error of `result`.
pub fn in_field<T>(name: &str, result: Result<T, FieldError>) -> Result<T, FieldError> {
    result.map_err(|error| error.within(name))
}

/// Returns the value of a field with `#[qwerq(skip)]`.
#[must_use]
pub fn skipped<T: Default>() -> T {
    T::default()
}
