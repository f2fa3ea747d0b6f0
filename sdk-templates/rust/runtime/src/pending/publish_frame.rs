//! A specialized codec for PUBLISH and PUBLISH_ACK, the publisher's hot path. It avoids
//! intermediate prost structs. The tests compare it with prost.

use bytes::{BufMut, BytesMut};
use prost::Message as _;
use prost::encoding::{self, WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use qwerq_proto::frame::encode_header;
use qwerq_proto::{Frame, Opcode, wire};

use crate::codec::fields::{Fields, Value, low_32, malformed};
use crate::codec::wire_time::{epoch_millis, millis};
use crate::error::{Error, Refusal};
use crate::id::MessageId;
use crate::message::{Durability, Message, Published};
use crate::pending::batch::{Batch, Key, PublishQueue};
use crate::pending::retry_key::{RetryKey, RetryKeys};

/// Protobuf fields of `Publish`.
mod publish {
    pub(super) const QUEUE: u32 = 1;
    pub(super) const ITEMS: u32 = 2;
    pub(super) const ATOMIC: u32 = 3;
    pub(super) const CONTRACT: u32 = 4;
    pub(super) const DESCRIPTORS: u32 = 5;
}

/// Protobuf fields of `PublishItem`.
mod item {
    pub(super) const PAYLOAD: u32 = 1;
    pub(super) const HEADERS: u32 = 2;
    pub(super) const ORDERING_KEY: u32 = 3;
    pub(super) const IDEMPOTENCY_KEY: u32 = 4;
    pub(super) const DELAY_MS: u32 = 5;
    pub(super) const DELIVER_AT_MS: u32 = 6;
    pub(super) const TTL_MS: u32 = 7;
    pub(super) const ID: u32 = 8;
    pub(super) const LANE: u32 = 9;
    pub(super) const PRIORITY: u32 = 10;
    pub(super) const DELAY_KEY: u32 = 11;
    pub(super) const ATTACHMENT: u32 = 12;
    pub(super) const MAX_DELAY_MS: u32 = 13;
    pub(super) const UNIQUE_KEY: u32 = 14;
    pub(super) const PARTS: u32 = 15;
    pub(super) const PART: u32 = 16;
    pub(super) const CONTRACT: u32 = 17;
    pub(super) const WAS_STORED: u32 = 18;
}

/// A message with its precomputed encoded size.
#[derive(Debug)]
pub(crate) struct Item<'m> {
    message: &'m Message,
    /// The generated idempotency key, if the caller set none.
    retry_key: Option<RetryKey>,
    headers: Vec<&'m wire::Header>,
    /// Encoded bytes without the field's own tag and length.
    body_len: usize,
}

impl<'m> Item<'m> {
    /// With `keys`, a message without an idempotency key gets one of the client's own.
    pub(crate) fn new(message: &'m Message, keys: Option<&RetryKeys>) -> Item<'m> {
        let retry_key =
            keys.filter(|_| text(&message.options.idempotency_key).is_empty()).map(RetryKeys::take);
        let mut item = Item {
            message,
            retry_key,
            headers: message.options.headers.wire().iter().collect(),
            body_len: 0,
        };
        item.body_len = item.measure();
        item
    }

    /// Returns the source of the message's idempotency key.
    pub(crate) fn key(&self) -> Key {
        match &self.retry_key {
            Some(key) => Key::Client(key.number),
            None if text(&self.message.options.idempotency_key).is_empty() => Key::None,
            None => Key::Caller,
        }
    }

    fn idempotency_key(&self) -> &[u8] {
        self.retry_key
            .as_ref()
            .map_or_else(|| text(&self.message.options.idempotency_key), RetryKey::text)
    }

    /// Bytes that [`Item::encode`] appends.
    pub(crate) fn encoded_len(&self) -> usize {
        key_len(publish::ITEMS) + encoded_len_varint(self.body_len as u64) + self.body_len
    }

    fn measure(&self) -> usize {
        let options = &self.message.options;
        let number = |field, value: Option<u64>| {
            value.map_or(0, |value| encoding::uint64::encoded_len(field, &value))
        };
        let headers: usize = self
            .headers
            .iter()
            .map(|header| encoding::message::encoded_len(item::HEADERS, *header))
            .sum();
        bytes_len(item::PAYLOAD, &self.message.payload)
            + headers
            + bytes_len(item::ORDERING_KEY, text(&options.ordering_key))
            + bytes_len(item::IDEMPOTENCY_KEY, self.idempotency_key())
            + number(item::DELAY_MS, options.delay.map(millis))
            + number(item::DELIVER_AT_MS, options.deliver_at.map(epoch_millis))
            + number(item::TTL_MS, options.ttl.map(millis))
            + options.id.as_ref().map_or(0, |id| bytes_len(item::ID, id.as_bytes()))
            + options.flow().map_or(0, |flow| {
                bytes_len(item::LANE, text(&flow.lane))
                    + number(item::PRIORITY, flow.priority.map(u64::from))
                    + bytes_len(item::DELAY_KEY, text(&flow.delay_key))
                    + bytes_len(item::ATTACHMENT, &flow.attachment)
                    + number(item::MAX_DELAY_MS, flow.max_delay.map(millis))
                    + bytes_len(item::UNIQUE_KEY, text(&flow.unique_key))
                    + flow.contract.map_or(0, |contract| bytes_len(item::CONTRACT, &contract))
                    + number(item::WAS_STORED, flow.was_stored.then_some(1))
                    + flow
                        .parts
                        .as_ref()
                        .map_or(0, |parts| encoding::message::encoded_len(item::PARTS, parts))
                    + flow
                        .part
                        .as_ref()
                        .map_or(0, |part| encoding::message::encoded_len(item::PART, part))
            })
    }

    /// Appends the message as one more of `Publish.items`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let options = &self.message.options;
        let begin = out.len();
        out.reserve(self.encoded_len());
        encode_key(publish::ITEMS, WireType::LengthDelimited, out);
        encode_varint(self.body_len as u64, out);
        encode_bytes(item::PAYLOAD, &self.message.payload, out);
        for header in &self.headers {
            encoding::message::encode(item::HEADERS, *header, out);
        }

        encode_bytes(item::ORDERING_KEY, text(&options.ordering_key), out);
        encode_bytes(item::IDEMPOTENCY_KEY, self.idempotency_key(), out);
        let numbers = [
            (item::DELAY_MS, options.delay.map(millis)),
            (item::DELIVER_AT_MS, options.deliver_at.map(epoch_millis)),
            (item::TTL_MS, options.ttl.map(millis)),
        ];
        for (field, value) in numbers {
            if let Some(value) = value {
                encoding::uint64::encode(field, &value, out);
            }
        }

        if let Some(id) = &options.id {
            encode_bytes(item::ID, id.as_bytes(), out);
        }
        if let Some(flow) = options.flow() {
            encode_bytes(item::LANE, text(&flow.lane), out);
            if let Some(priority) = flow.priority {
                encoding::uint32::encode(item::PRIORITY, &priority.into(), out);
            }
            encode_bytes(item::DELAY_KEY, text(&flow.delay_key), out);
            encode_bytes(item::ATTACHMENT, &flow.attachment, out);
            if let Some(delay) = flow.max_delay {
                encoding::uint64::encode(item::MAX_DELAY_MS, &millis(delay), out);
            }

            encode_bytes(item::UNIQUE_KEY, text(&flow.unique_key), out);
            if let Some(parts) = &flow.parts {
                encoding::message::encode(item::PARTS, parts, out);
            }
            if let Some(part) = &flow.part {
                encoding::message::encode(item::PART, part, out);
            }

            if let Some(contract) = &flow.contract {
                encode_bytes(item::CONTRACT, contract, out);
            }
            if flow.was_stored {
                encoding::bool::encode(item::WAS_STORED, &true, out);
            }
        }
        debug_assert_eq!(out.len() - begin, self.encoded_len());
    }
}

fn text(value: &Option<String>) -> &[u8] {
    value.as_deref().unwrap_or_default().as_bytes()
}

/// Bytes of a `bytes` or `string` field; an empty one is left out.
fn bytes_len(field: u32, value: &[u8]) -> usize {
    if value.is_empty() {
        0
    } else {
        key_len(field) + encoded_len_varint(value.len() as u64) + value.len()
    }
}

fn encode_bytes(field: u32, value: &[u8], out: &mut impl BufMut) {
    if !value.is_empty() {
        encode_key(field, WireType::LengthDelimited, out);
        encode_varint(value.len() as u64, out);
        out.put_slice(value);
    }
}

/// Bytes of the PUBLISH that carries `batch`.
pub(crate) fn payload_len(
    publish_queue: &PublishQueue,
    batch: &Batch,
    descriptors: &[u8],
) -> usize {
    let contract = publish_queue
        .contract
        .as_ref()
        .map_or(0, |contract| bytes_len(publish::CONTRACT, contract));
    let atomic = if batch.atomic { encoding::bool::encoded_len(publish::ATOMIC, &true) } else { 0 };
    bytes_len(publish::QUEUE, publish_queue.queue.as_bytes())
        + batch.items.len()
        + atomic
        + contract
        + bytes_len(publish::DESCRIPTORS, descriptors)
}

/// Appends the PUBLISH that carries `batch`; `payload_bytes` is its [`payload_len`].
pub(crate) fn encode(
    out: &mut BytesMut,
    id: u32,
    publish_queue: &PublishQueue,
    batch: &Batch,
    descriptors: &[u8],
    payload_bytes: usize,
) {
    out.reserve(payload_bytes + 16);
    encode_header(out, Opcode::Publish, Some(id), payload_bytes);
    encode_bytes(publish::QUEUE, publish_queue.queue.as_bytes(), out);
    out.put_slice(&batch.items);
    if batch.atomic {
        encoding::bool::encode(publish::ATOMIC, &true, out);
    }
    if let Some(contract) = &publish_queue.contract {
        encode_bytes(publish::CONTRACT, contract, out);
    }
    encode_bytes(publish::DESCRIPTORS, descriptors, out);
}

/// A decoded PUBLISH_ACK.
#[derive(Debug)]
pub(crate) struct Ack {
    pub(crate) results: Vec<Result<Published, Error>>,
    pub(crate) any_error: bool,
    pub(crate) contract_unknown: bool,
}

impl Ack {
    /// Reads the answer to a PUBLISH of `count` messages.
    pub(crate) fn decode(frame: &Frame, count: usize) -> Result<Ack, Error> {
        let mut ack =
            Ack { results: Vec::with_capacity(count), any_error: false, contract_unknown: false };
        let mut durability = Durability::Unspecified;
        let mut fields = Fields::new(&frame.payload);
        while let Some(field) = fields.next()? {
            match field {
                (1, Value::Bytes(result)) => {
                    let result = read_result(result)?;
                    ack.any_error |= result.is_err();
                    ack.results.push(result);
                }
                (2, Value::Varint(value)) => {
                    let known = i32::try_from(value)
                        .ok()
                        .and_then(|value| Durability::try_from(value).ok());
                    durability = known.unwrap_or(Durability::Unspecified);
                }
                (3, Value::Varint(value)) => ack.contract_unknown = value != 0,
                _ => {}
            }
        }

        for published in ack.results.iter_mut().flatten() {
            published.durability = durability;
            published.contract_unknown = ack.contract_unknown;
        }
        Ok(ack)
    }
}

/// Decodes a `PublishResult`. The caller fills in the frame-level fields.
fn read_result(result: &[u8]) -> Result<Result<Published, Error>, Error> {
    let mut published = Published {
        id: MessageId::default(),
        seq: None,
        schema_version: 0,
        duplicate: false,
        replaced: false,
        late: false,
        contract_unknown: false,
        durability: Durability::Unspecified,
        dead_lettered: None,
    };
    let mut error = None;
    let mut dead_lettered = false;
    let mut resent = false;
    let mut fields = Fields::new(result);
    while let Some(field) = fields.next()? {
        match field {
            (1, Value::Bytes(id)) => published.id = MessageId::from_slice(id).unwrap_or_default(),
            (2, Value::Varint(seq)) => published.seq = Some(seq),
            (3, Value::Varint(version)) => published.schema_version = low_32(version),
            (4, Value::Varint(value)) => published.duplicate = value != 0,
            (5, Value::Bytes(bytes)) => {
                error = Some(Error::from(wire::Error::decode(bytes).map_err(malformed)?))
            }
            (6, Value::Varint(value)) => dead_lettered = value != 0,
            (7, Value::Varint(value)) => published.replaced = value != 0,
            (8, Value::Varint(value)) => published.late = value != 0,
            (9, Value::Varint(value)) => resent = value != 0,
            _ => {}
        }
    }
    // The caller has published a resent message once.
    published.duplicate &= !resent;

    match error {
        Some(error) if !dead_lettered => return Ok(Err(error)),
        error => {
            published.dead_lettered =
                error.as_ref().and_then(Error::refusal).cloned().map(Box::<Refusal>::new)
        }
    }
    Ok(Ok(published))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use bytes::Bytes;
    use proptest::prelude::*;
    use qwerq_proto::FrameDecoder;

    use super::*;
    use crate::message::PublishOptions;
    use crate::message::flow_control::FlowOptions;

    fn message() -> impl Strategy<Value = Message> {
        let text = || prop::option::of("[a-z]{0,9}");
        let ms = || prop::option::of(0..u64::from(u32::MAX));
        let texts = (text(), text(), prop::collection::vec(("[a-z]{0,200}", "[a-z]{0,9}"), 0..4));
        let rest = (
            prop::collection::vec(any::<u8>(), 0..300),
            ms(),
            ms(),
            ms(),
            prop::option::of(any::<[u8; 16]>()),
        );
        let flow = prop::option::of((text(), prop::option::of(0..=9_u8), text()));
        (texts, rest, flow).prop_map(
            |(
                (ordering_key, idempotency_key, headers),
                (payload, delay, deliver_at, ttl, id),
                flow,
            )| {
                let mut message = Message::new(payload).with(PublishOptions {
                    headers: headers.into_iter().collect(),
                    ordering_key,
                    idempotency_key,
                    delay: delay.map(Duration::from_millis),
                    deliver_at: deliver_at.map(|ms| UNIX_EPOCH + Duration::from_millis(ms)),
                    ttl: ttl.map(Duration::from_millis),
                    id: id.map(MessageId),
                    flow: None,
                });
                if let Some((lane, priority, delay_key)) = flow {
                    *message.options.flow_mut() = FlowOptions {
                        attachment: lane.clone().unwrap_or_default().into(),
                        max_delay: ttl.map(Duration::from_millis),
                        unique_key: lane.clone(),
                        was_stored: lane.is_some(),
                        contract: priority.map(|byte| [byte; 32]),
                        parts: priority.map(|count| wire::Parts {
                            count: count.into(),
                            ..wire::Parts::default()
                        }),
                        part: delay_key
                            .clone()
                            .map(|delay_key| wire::Part { delay_key, ..wire::Part::default() }),
                        lane,
                        priority,
                        delay_key,
                    };
                }
                message
            },
        )
    }

    fn to_wire(message: &Message) -> wire::PublishItem {
        let options = &message.options;
        wire::PublishItem {
            payload: message.payload.clone(),
            headers: options.headers.wire().to_vec(),
            ordering_key: options.ordering_key.clone().unwrap_or_default(),
            idempotency_key: options.idempotency_key.clone().unwrap_or_default(),
            delay_ms: options.delay.map(millis),
            deliver_at_ms: options.deliver_at.map(epoch_millis),
            ttl_ms: options.ttl.map(millis),
            id: options.id.map_or_else(Bytes::new, |id| Bytes::copy_from_slice(id.as_bytes())),
            lane: options.get_lane().unwrap_or_default().to_owned(),
            priority: options.get_priority().map(u32::from),
            delay_key: options.get_delay_key().unwrap_or_default().to_owned(),
            attachment: options.flow().map(|flow| flow.attachment.clone()).unwrap_or_default(),
            max_delay_ms: options.get_max_delay().map(millis),
            unique_key: options.get_unique_key().unwrap_or_default().to_owned(),
            parts: options.get_parts().cloned().map(Box::new),
            part: options.get_part().cloned().map(Box::new),
            contract: options.flow().and_then(|flow| flow.contract).into_iter().flatten().collect(),
            was_stored: options.flow().is_some_and(|flow| flow.was_stored),
        }
    }

    proptest! {
        #[test]
        fn a_publish_encodes_as_with_prost(
            messages in prop::collection::vec(message(), 1..4),
            contract: Option<[u8; 32]>,
            descriptors: Vec<u8>,
            queue in "[a-z]{1,250}",
        ) {
            let publish_queue = PublishQueue::new(queue.clone(), contract);
            let expected = wire::Publish {
                queue,
                items: messages.iter().map(to_wire).collect(),
                atomic: true,
                contract: contract.map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract)),
                descriptors: descriptors.clone().into(),
            };
            let batch = Batch::atomic(messages.into_iter(), None);
            let mut out = BytesMut::new();
            let bytes = payload_len(&publish_queue, &batch, &descriptors);
            encode(&mut out, 7, &publish_queue, &batch, &descriptors, bytes);
            let frame = FrameDecoder::new(u32::MAX).decode(&mut out).unwrap().unwrap();
            prop_assert_eq!((frame.request_id, out.len()), (Some(7), 0));
            prop_assert_eq!(wire::Publish::decode(frame.payload).unwrap(), expected);
        }

        #[test]
        fn garbage_is_refused_or_read_but_never_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let frame = Frame { opcode: Opcode::PublishAck as u8, request_id: Some(1), payload: bytes.into() };
            let _ = Ack::decode(&frame, 1);
        }
    }
}
