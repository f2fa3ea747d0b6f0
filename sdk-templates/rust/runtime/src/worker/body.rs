//! The types of a consumer's first argument: a protobuf message or raw bytes.

use bytes::Bytes;

use crate::handler::ctx::Ctx;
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

    /// Decodes the message of an attempt.
    #[doc(hidden)]
    fn from_attempt(ctx: &Ctx) -> Result<Self, prost::DecodeError> {
        Self::from_payload(ctx.payload().clone())
    }
}

// Listing the implementors of prost's trait would obscure the note above.
#[diagnostic::do_not_recommend]
impl<M: Payload + 'static> Body for M {
    fn from_payload(payload: Bytes) -> Result<M, prost::DecodeError> {
        M::decode_payload(payload)
    }

    #[expect(deprecated, reason = "the error has no other constructor")]
    fn from_attempt(ctx: &Ctx) -> Result<M, prost::DecodeError> {
        if ctx.delivery().is_unreadable {
            return Err(prost::DecodeError::new(
                "it has another contract version, which this one would misread; take `qwerq::Raw` \
                 instead, or use a handler of that version",
            ));
        }
        M::decode_payload(ctx.payload().clone())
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
