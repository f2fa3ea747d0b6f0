//! The traits of the Rust types that can be sent and received.
//!
//! Every prost message implements them. So does a struct under [`macro@crate::queue`] or
//! [`macro@crate::message`] that has its own field types, although it is no prost message. Use
//! these traits and [`AnyContract`](crate::AnyContract) as bounds in code that must accept both.
//!
//! ```
//! use qwerq::payload::Payload;
//!
//! async fn publish_twice<M: Payload>(queue: &qwerq::Queue<M>, message: &M) -> Result<(), qwerq::Error> {
//!     queue.publish_all([message, message]).await?;
//!     Ok(())
//! }
//! ```

use bytes::Bytes;

use crate::field::FieldError;

/// A type that can be encoded as a protobuf message.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    note = "use a struct with `#[qwerq::queue]` or `#[qwerq::message]`, or a generated message"
)]
pub trait Encode: Send + Sync {
    /// Returns the protobuf encoding.
    ///
    /// # Errors
    /// Fails if a field's value has no equivalent in the contract, such as a date after the year
    /// 9999. A prost message never fails.
    fn encode_payload(&self) -> Result<Vec<u8>, FieldError>;
}

/// A type that can be encoded and decoded as a protobuf message.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    note = "use a struct with `#[qwerq::queue]` or `#[qwerq::message]`, or a generated message"
)]
pub trait Payload: Encode + Sized {
    /// Decodes a message.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding, or a value does not convert to its field's
    /// type.
    fn decode_payload(payload: Bytes) -> Result<Self, prost::DecodeError>;

    /// Decodes a message inside another one, which extends the error's path.
    #[doc(hidden)]
    fn decode_nested(payload: Bytes) -> Result<Self, FieldError> {
        Self::decode_payload(payload).map_err(FieldError::new)
    }
}

#[diagnostic::do_not_recommend]
impl<M: prost::Message> Encode for M {
    fn encode_payload(&self) -> Result<Vec<u8>, FieldError> {
        Ok(self.encode_to_vec())
    }
}

#[diagnostic::do_not_recommend]
impl<M: prost::Message + Default> Payload for M {
    fn decode_payload(payload: Bytes) -> Result<M, prost::DecodeError> {
        M::decode(payload)
    }
}
