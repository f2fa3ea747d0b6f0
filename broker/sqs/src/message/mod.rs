//! Maps an SQS message to the broker's stored message.
//!
//! The body is the payload, and attributes with text are headers. All else is in the
//! [`Attachment`], which only this port reads.

pub(crate) mod attributes;
pub(crate) mod handle;

use md5::{Digest, Md5};

/// What the broker keeps beside a message. It is stored, so the numbers of its fields never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Attachment {
    /// The body as it was sent, if a contract has turned it into protobuf.
    #[prost(string, tag = "1")]
    pub(crate) text: String,
    /// The attributes that are no headers, or whose type is not `String`.
    #[prost(message, repeated, tag = "2")]
    pub(crate) attributes: Vec<TypedAttribute>,
    #[prost(string, tag = "3")]
    pub(crate) deduplication_id: String,
    /// Only on a standard queue, where `lane_by` may replace the lane.
    #[prost(string, tag = "4")]
    pub(crate) group_id: String,
    #[prost(string, tag = "5")]
    pub(crate) trace_header: String,
    /// The name of the sender's token.
    #[prost(string, tag = "6")]
    pub(crate) sender: String,
}

/// The type of an attribute. Its value is here too if it is binary, or a text for which the headers
/// have no room.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TypedAttribute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    data_type: String,
    #[prost(bytes = "vec", optional, tag = "3")]
    value: Option<Vec<u8>>,
}

/// The 16 bytes of a message's id as a number. The broker's ids grow, so it is also the sequence
/// number in a FIFO queue.
pub(crate) fn number_of(id: &[u8]) -> u128 {
    id.try_into().map_or(0, u128::from_be_bytes)
}

pub(crate) fn uuid(id: u128) -> String {
    let digits = hex::encode(id.to_be_bytes());
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

pub(crate) fn md5(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}
