//! Protobuf's JSON mapping in both directions, for callers without generated code: REST, the
//! dashboard and the command line.
//!
//! It does not validate payloads (`registry` does), so the output of `decode` may lack a required
//! field. `tests/json` compares it with Python's implementation; docs/reference/json.md says where
//! the two differ and why. Start at `decode` (JSON to payload) and `encode` (payload to JSON).
//! `transcode` is the fast equivalent of `decode`, for callers that convert many messages.

mod added_fields;
mod decode;
mod display;
mod encode;
mod error;
mod field;
mod field_mask;
mod number;
mod omitted;
mod reserved;
mod scalar;
pub mod schema;
pub(crate) mod time;
mod transcode;
mod tree;
mod well_known;
mod wire;
mod zero_enums;

use bytes::Bytes;
use prost_reflect::MessageDescriptor;

use crate::Unknown;

pub use self::{
    added_fields::can_replace,
    display::{Displayed, display},
    error::JsonError,
    omitted::omitted,
    transcode::Transcoder,
    tree::Json,
    zero_enums::name_zero_enums,
};

/// Why a payload that the broker has hidden as a whole has no JSON form.
pub const HIDDEN_WHOLE: &str = "the payload is masked as a whole, because its secrets cannot be \
    told from the rest; --reveal shows it";

/// Converts JSON text to a payload.
///
/// # Errors
/// Fails if the text is not JSON or does not match the type. Unknown fields are errors, because
/// they would be lost, and so are values that would be read back as others.
pub fn decode(descriptor: &MessageDescriptor, text: &[u8]) -> Result<Bytes, JsonError> {
    decode_tree(descriptor, &Json::parse(text)?)
}

/// Like [`decode`], for a queue that treats unknown fields as `unknown` says. If it accepts them, a
/// key whose name the type reserves is ignored, so that removing a field stops no publisher.
/// `removed_fields` returns what earlier versions know about such fields.
///
/// # Errors
/// Fails if the text is not JSON or does not match the type.
pub fn decode_for(
    descriptor: &MessageDescriptor,
    text: &[u8],
    unknown: Unknown,
    removed_fields: &dyn Fn() -> Vec<qwerq_proto::wire::RemovedField>,
) -> Result<Bytes, JsonError> {
    let mut json = Json::parse(text)?;
    if unknown == Unknown::Accept {
        let history = reserved::History { look_up: removed_fields, fields: Default::default() };
        reserved::remove_keys(descriptor, &mut json, &history)?;
    }
    decode_tree(descriptor, &json)
}

/// Like [`decode`], for JSON that was already parsed, such as a part of a larger document.
///
/// # Errors
/// Fails if the JSON does not match the type.
pub fn decode_tree(descriptor: &MessageDescriptor, json: &Json) -> Result<Bytes, JsonError> {
    decode::message(descriptor, json, 1).map(Bytes::from)
}

/// Converts a payload to JSON, omitting fields that the contract does not know.
///
/// # Errors
/// Fails if the payload does not match the type, or has a value that JSON cannot represent: a time
/// outside the years 1 to 9999, an `Any` of a type that the contract lacks, a field mask that is
/// not in snake_case, or NaN in a `Value`.
pub fn encode(descriptor: &MessageDescriptor, payload: &[u8]) -> Result<Json, JsonError> {
    encode::payload(descriptor, payload, encode::Level::root(None))
}
