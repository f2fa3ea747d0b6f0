//! Maps an SQS message to the broker's stored message.
//!
//! The body becomes the payload, and text attributes become headers. Everything else goes in the
//! [`Attachment`], which only this front end reads.

pub(crate) mod attributes;
pub(crate) mod handle;

use md5::{Digest, Md5};

/// SQS-specific data that the broker stores with a message. Because it is stored, its field numbers
/// must never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Attachment {
    /// The original body, if a contract converted it to protobuf.
    #[prost(string, tag = "1")]
    pub(crate) text: String,
    /// The attributes that are not stored as headers, or whose type is not `String`.
    #[prost(message, repeated, tag = "2")]
    pub(crate) attributes: Vec<TypedAttribute>,
    #[prost(string, tag = "3")]
    pub(crate) deduplication_id: String,
    /// The message group id. Set only on a standard queue, where `lane_by` may override the lane.
    #[prost(string, tag = "4")]
    pub(crate) group_id: String,
    #[prost(string, tag = "5")]
    pub(crate) trace_header: String,
    /// The name of the sender's token.
    #[prost(string, tag = "6")]
    pub(crate) sender: String,
}

/// The type of an attribute. It also holds the value if that is binary, or does not fit in the
/// headers.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TypedAttribute {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    data_type: String,
    #[prost(bytes = "vec", optional, tag = "3")]
    value: Option<Vec<u8>>,
}

/// Converts a 16-byte message id to a number. The broker's ids increase, so this also serves as the
/// sequence number in a FIFO queue.
pub(crate) fn number_of(id: &[u8]) -> u128 {
    id.try_into().map_or(0, u128::from_be_bytes)
}

pub(crate) fn uuid(id: u128) -> String {
    let bytes = id.to_be_bytes();
    let mut text = String::with_capacity(36);
    for group in [&bytes[..4], &bytes[4..6], &bytes[6..8], &bytes[8..10]] {
        push_hex(&mut text, group);
        text.push('-');
    }
    push_hex(&mut text, &bytes[10..]);
    text
}

pub(crate) fn md5(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(32);
    push_hex(&mut text, &Md5::digest(bytes));
    text
}

/// Appends up to 16 bytes in hexadecimal. `hex::encode` would grow its string several times.
fn push_hex(text: &mut String, bytes: &[u8]) {
    let digits = &mut [0; 32][..2 * bytes.len()];
    hex::encode_to_slice(bytes, digits).expect("there are two digits for each byte");
    text.push_str(str::from_utf8(digits).expect("digits are ASCII"));
}
