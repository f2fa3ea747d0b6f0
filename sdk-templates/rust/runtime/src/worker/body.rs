//! The types of a consumer's first argument: a protobuf message or raw bytes.

use bytes::Bytes;

use crate::payload::Payload;

/// A type that a consumer can take as its first argument, decoded from the payload.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the message of a consumer",
    label = "the first argument is the message",
    note = "take a struct that #[qwerq::queue] binds, a generated message, or `qwerq::Raw` for \
        the bytes"
)]
pub trait Body: Sized + Send + 'static {
    /// Decodes a payload.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding of the expected type.
    fn from_payload(payload: Bytes) -> Result<Self, prost::DecodeError>;
}

// Listing the implementors of prost's trait would obscure the note above.
#[diagnostic::do_not_recommend]
impl<M: Payload + 'static> Body for M {
    fn from_payload(payload: Bytes) -> Result<M, prost::DecodeError> {
        M::decode_payload(payload)
    }
}

/// An undecoded payload, for queues without a contract and consumers that forward messages. A
/// consumer that takes it can also return it as its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Raw(pub Bytes);

impl Body for Raw {
    fn from_payload(payload: Bytes) -> Result<Raw, prost::DecodeError> {
        Ok(Raw(payload))
    }
}
