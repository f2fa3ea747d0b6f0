//! Decodes requests and encodes replies, as protobuf or as its JSON.
//!
//! A payload in a JSON request stays text here. The method converts it with the queue's contract.

use bytes::Bytes;
use connectrpc::CodecFormat;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::MessageDescriptor;
use qwerq_broker::front_end::{ENTRY_MEMORY_BYTES, PUBLISH_HEADERS_MAX};
use qwerq_contracts::json::{self, Json};
use qwerq_proto::{ErrorCode, PUBLISH_ITEMS_MAX, wire};
use qwerq_web::{json_lists, upload};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::call::QueueCall;
use crate::{descriptors, rpc};

/// The maximum number of fields directly in a request: one list, and a few others.
const FIELDS_MAX: usize = PUBLISH_ITEMS_MAX + 8;

/// The memory for each such field, which may be a message with its result.
const FIELD_MEMORY_BYTES: u64 = 1 << 10;

/// A message type of [`descriptors::SHARED`].
pub(crate) trait Named: Message + Default {
    /// Its full name.
    const NAME: &str;

    /// The numbers of the fields that lead to its nested lists, if it has any.
    const NESTED: &[u32] = &[];

    fn descriptor() -> MessageDescriptor {
        descriptors::SHARED.get_message_by_name(Self::NAME).expect("the shared files have it")
    }

    /// Parses its JSON.
    fn from_json(text: &[u8]) -> Result<Self, wire::Error> {
        let encoded = json::decode(&Self::descriptor(), text).map_err(malformed)?;
        Self::decode(encoded).map_err(malformed)
    }

    /// Converts it to JSON.
    fn to_json(&self) -> Result<Json, wire::Error> {
        json::encode(&Self::descriptor(), &self.encode_to_vec())
            .map_err(|error| ErrorCode::Internal.with(format!("the reply has no JSON: {error}")))
    }
}

macro_rules! named {
    ($($name:ident),+) => {$(
        impl Named for rpc::$name {
            const NAME: &str = concat!("qwerq.rpc.v1.", stringify!($name));
        }
    )+};
}

named!(PublishOptions, Published, PublishedBatch, TakeRequest, Delivery, Leases, Failure, Settled);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonMessage<'a> {
    #[serde(borrow)]
    body: Option<&'a RawValue>,
    #[serde(borrow)]
    options: Option<&'a RawValue>,
}

impl Named for rpc::QueueMessage {
    const NAME: &str = "qwerq.rpc.v1.QueueMessage";
    const NESTED: &[u32] = &[2];

    fn from_json(text: &[u8]) -> Result<Self, wire::Error> {
        let JsonMessage { body, options } = serde_json::from_slice(text).map_err(malformed)?;
        let options = options.map(|it| rpc::PublishOptions::from_json(it.get().as_bytes()));
        Ok(rpc::QueueMessage {
            body: body.map(text_of),
            options: options.transpose()?.map(Box::new),
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct JsonBatch<'a> {
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
    atomic: bool,
}

impl Named for rpc::QueueBatch {
    const NAME: &str = "qwerq.rpc.v1.QueueBatch";
    const NESTED: &[u32] = &[1, 2];

    fn from_json(text: &[u8]) -> Result<Self, wire::Error> {
        let JsonBatch { messages, atomic } = serde_json::from_slice(text).map_err(malformed)?;
        let messages = messages.iter().map(|it| rpc::QueueMessage::from_json(it.get().as_bytes()));
        Ok(rpc::QueueBatch { messages: messages.collect::<Result<_, _>>()?, atomic })
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct JsonAck<'a> {
    leases: Vec<String>,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
}

impl Named for rpc::QueueAck {
    const NAME: &str = "qwerq.rpc.v1.QueueAck";

    fn from_json(text: &[u8]) -> Result<Self, wire::Error> {
        let JsonAck { leases, result } = serde_json::from_slice(text).map_err(malformed)?;
        Ok(rpc::QueueAck { leases, result: result.map(text_of) })
    }
}

fn text_of(value: &RawValue) -> Bytes {
    Bytes::copy_from_slice(value.get().as_bytes())
}

/// Returns the error for a request that is not of its method's type.
pub(crate) fn malformed(why: impl std::fmt::Display) -> wire::Error {
    ErrorCode::InvalidArgument.with(format!("the request cannot be decoded: {why}"))
}

/// Decodes a request that is known to be small.
pub(crate) fn decode<M: Named>(request: Bytes, format: CodecFormat) -> Result<M, wire::Error> {
    match format {
        CodecFormat::Json => M::from_json(&request),
        _ => M::decode(request).map_err(malformed),
    }
}

/// Encodes a reply.
pub(crate) fn encode<M: Named>(reply: &M, format: CodecFormat) -> Result<Bytes, wire::Error> {
    match format {
        CodecFormat::Json => Ok(json_text(&reply.to_json()?)),
        _ => Ok(reply.encode_to_vec().into()),
    }
}

pub(crate) fn json_text(json: &Json) -> Bytes {
    serde_json::to_vec(json).expect("a tree always serialises").into()
}

impl QueueCall<'_> {
    /// Decodes a request. It first reserves memory for the entries of its lists, because one of two
    /// bytes can take several hundred.
    pub(crate) async fn decode<M: Named>(&self, request: Bytes) -> Result<M, wire::Error> {
        let memory = match self.is_json() {
            true => json_lists::check_body(&request)?,
            false => memory_for_entries(&request, M::NESTED)?,
        };
        upload::reserve(&self.call.peer, 0, memory).await?;
        decode(request, self.format)
    }

    pub(crate) fn encode<M: Named>(&self, reply: &M) -> Result<Bytes, wire::Error> {
        encode(reply, self.format)
    }
}

fn memory_for_entries(request: &[u8], nested: &[u32]) -> Result<u64, wire::Error> {
    let fields = count_fields(request, &[]);
    let entries = if nested.is_empty() { fields } else { count_fields(request, nested) };
    if fields > FIELDS_MAX || entries > PUBLISH_HEADERS_MAX {
        return Err(ErrorCode::InvalidArgument.with(format!(
            "a request can have {PUBLISH_ITEMS_MAX} messages or leases, and \
             {PUBLISH_HEADERS_MAX} options and headers; send them in several requests"
        )));
    }
    Ok(fields as u64 * FIELD_MEMORY_BYTES + entries as u64 * ENTRY_MEMORY_BYTES)
}

/// Counts the fields of a message, and those of the messages along the path `nested`. It stops at
/// malformed bytes, which the decoder reports.
fn count_fields(mut message: &[u8], nested: &[u32]) -> usize {
    let mut count = 0;
    while !message.is_empty()
        && let Ok((number, wire_type)) = decode_key(&mut message)
    {
        let mut value = message;
        if skip_field(wire_type, number, &mut message, DecodeContext::default()).is_err() {
            break;
        }
        count += 1;
        if let [first, deeper @ ..] = nested
            && (number, wire_type) == (*first, WireType::LengthDelimited)
            && decode_varint(&mut value).is_ok()
        {
            count += count_fields(&value[..value.len() - message.len()], deeper);
        }
    }
    count
}
