//! Replies, which wait for the commit of everything before them. The broker therefore confirms
//! nothing before it is durable, and each connection receives its replies in request order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use prost::Message;
use qwerq_core::UniqueKey;
use qwerq_core::stored::{field_bytes, field_length, field_varint, varint_len};
use qwerq_core::{MessageId, Seq};
use qwerq_proto::{
    ErrorCode, FrameDecoder, MAX_FRAME_BYTES, Opcode, encode_frame, encode_payload_frame, wire,
};

use crate::limits::PUBLISH_ACK_LONG_BYTES;
use crate::session::{PublishPermit, Requester};

use crate::shard::command::Traced;
use crate::shard::delivery::fetch::Fetch;
use crate::shard::fault::Fault;

/// A reply that waits for the commit.
#[derive(Debug)]
pub(in crate::shard) enum Reply {
    /// PUBLISH_ACK.
    Publish(PublishReply),
    /// FETCHED, which is built when the reply is due to be sent, unless the fetch waits for a
    /// message.
    Fetch(Fetch),
    /// The connection has closed. No reply follows.
    End(qwerq_core::SessionId),
    /// Any reply that is already encoded.
    Frames {
        /// The recipient.
        session: qwerq_core::SessionId,
        /// Complete, encoded frames.
        bytes: Vec<u8>,
    },
}

impl Reply {
    /// Returns the size of the reply, or 0 if it is not encoded yet.
    pub(in crate::shard) fn bytes(&self) -> usize {
        match self {
            Reply::Frames { bytes, .. } => bytes.len(),
            _ => 0,
        }
    }
}

/// A PUBLISH_ACK whose positions are known once its entries are applied.
#[derive(Debug)]
pub(in crate::shard) struct PublishReply {
    pub(in crate::shard) requester: Requester,
    /// The permit that is released with the reply.
    pub(in crate::shard) permit: Option<PublishPermit>,
    pub(in crate::shard) schema_version: u32,
    /// Overrides `schema_version` for each item, unless it is empty.
    pub(in crate::shard) item_versions: Vec<u32>,
    pub(in crate::shard) contract_unknown: bool,
    pub(in crate::shard) items: Vec<ItemReply>,
    /// When the request arrived.
    pub(in crate::shard) received: Instant,
    /// The queue's name and the items whose publisher records a trace, if there are any.
    pub(in crate::shard) traced: Option<(Arc<str>, Vec<Traced>)>,
}

/// The outcome of one item of a publish.
#[derive(Debug)]
pub(in crate::shard) enum ItemReply {
    /// Stored as item `at` of the batch's entry number `entry`.
    Stored { id: MessageId, entry: usize, at: u32, replaced: bool, late: bool },
    /// Stored until it falls due; it has no position yet.
    Delayed { id: MessageId, replaced: bool, late: bool },
    /// Dead-lettered because it violates the contract.
    DeadLettered { id: MessageId, error: Box<wire::Error> },
    /// A duplicate of a committed message. `seq` is `None` if the original had no position yet.
    /// `resent` means that the original has the item's retry key.
    Duplicate { id: MessageId, seq: Option<Seq>, resent: bool },
    /// A duplicate of a message that is not committed yet.
    DuplicateOfPending { id: MessageId, original: Box<PendingOriginal>, resent: bool },
    /// Not stored.
    Refused(Box<wire::Error>),
}

/// The keys by which the position of a pending message is looked up after its commit. It is boxed,
/// because every message of a publish has an [`ItemReply`].
#[derive(Debug)]
pub(in crate::shard) struct PendingOriginal {
    pub(in crate::shard) queue: qwerq_core::QueueId,
    /// The idempotency key, or an empty string.
    pub(in crate::shard) key: String,
    pub(in crate::shard) unique: Option<UniqueKey>,
}

/// The result of a request handler.
pub(in crate::shard) type Handled<T> = Result<T, NoReply>;

/// Why a handler has no reply.
pub(in crate::shard) enum NoReply {
    /// The client gets this error.
    Refused(wire::Error),
    /// The shard cannot continue.
    Fault(Fault),
    /// The handler takes care of the reply: now, in a job, or when the request runs again. Also
    /// used if the client has disconnected.
    Deferred,
}

impl From<wire::Error> for NoReply {
    fn from(error: wire::Error) -> NoReply {
        NoReply::Refused(error)
    }
}

impl From<Fault> for NoReply {
    fn from(fault: Fault) -> NoReply {
        NoReply::Fault(fault)
    }
}

/// Returns the result of a handler that sends its own reply.
pub(in crate::shard) fn deferred<T>(outcome: Result<(), Fault>) -> Handled<T> {
    outcome?;
    Err(NoReply::Deferred)
}

/// Encodes a reply. A reply that does not fit into a frame becomes an error, so handlers truncate
/// long lists beforehand.
pub(in crate::shard) fn frame(
    requester: Requester,
    opcode: Opcode,
    message: &impl Message,
) -> Reply {
    const REQUEST_ID_BYTES: usize = 4;
    let length = message.encoded_len();
    if length + REQUEST_ID_BYTES > MAX_FRAME_BYTES as usize {
        let text = format!(
            "the answer has {length} bytes, which exceeds the frame limit; narrow the request, \
             for example to one queue"
        );
        return error(
            requester,
            &ErrorCode::InvalidArgument
                .with(text)
                .detail("bytes", length)
                .detail("limit", MAX_FRAME_BYTES),
        );
    }

    let mut bytes = Vec::with_capacity(16 + length);
    encode_frame(&mut bytes, opcode, requester.request_id, message);
    Reply::Frames { session: requester.session, bytes }
}

/// An ERROR for one requester.
pub(in crate::shard) fn error(requester: Requester, error: &wire::Error) -> Reply {
    frame(requester, Opcode::Error, error)
}

/// Decodes the first frame if it is an ERROR.
pub(in crate::shard) fn refusal_in(frames: &[u8]) -> Option<wire::Error> {
    if frames.first() != Some(&(Opcode::Error as u8)) {
        return None;
    }
    let frame = FrameDecoder::new(u32::MAX).decode(&mut BytesMut::from(frames)).ok()??;
    wire::Error::decode(frame.payload).ok()
}

/// A flag of a `PublishResult`. The value is its field number.
#[derive(Clone, Copy)]
pub(super) enum ResultFlag {
    Duplicate = 4,
    Replaced = 7,
    Late = 8,
    Resent = 9,
}

impl ResultFlag {
    /// The flags of a new message.
    #[inline]
    pub(super) fn of(replaced: bool, late: bool) -> &'static [ResultFlag] {
        match (replaced, late) {
            (false, false) => &[],
            (true, false) => &[ResultFlag::Replaced],
            (false, true) => &[ResultFlag::Late],
            (true, true) => &[ResultFlag::Replaced, ResultFlag::Late],
        }
    }

    /// The flags of a duplicate.
    pub(super) fn of_duplicate(resent: bool) -> &'static [ResultFlag] {
        if resent { &[ResultFlag::Duplicate, ResultFlag::Resent] } else { &[ResultFlag::Duplicate] }
    }
}

/// Appends one result to a PUBLISH_ACK. It is encoded by hand, because there is one per message.
#[inline]
pub(super) fn put_stored_result(
    out: &mut Vec<u8>,
    id: MessageId,
    seq: Option<Seq>,
    schema_version: u32,
    marks: &[ResultFlag],
) {
    let seq_len = seq.map_or(0, |seq| 1 + varint_len(seq));
    let version_len =
        if schema_version == 0 { 0 } else { 1 + varint_len(u64::from(schema_version)) };
    let length = 18 + seq_len + version_len + 2 * marks.len();
    field_length(out, 1, length);
    field_bytes(out, 1, &id.0);
    if let Some(seq) = seq {
        field_varint(out, 2, seq);
    }

    if schema_version != 0 {
        field_varint(out, 3, u64::from(schema_version));
    }
    for mark in marks {
        field_varint(out, *mark as u8, 1);
    }
}

/// Shortens an item's error if earlier errors have filled the reply. The reply must fit into a
/// frame, however many items there are.
fn shorten_if_full(out: &[u8], error: wire::Error) -> wire::Error {
    if out.len() < PUBLISH_ACK_LONG_BYTES { error } else { brief(error) }
}

/// Repeats `error` for each item of a publish that is refused as a whole. Later copies are
/// shortened as in the reply, so they take no more memory than it does.
pub(crate) fn for_each_item(error: &wire::Error) -> impl Iterator<Item = wire::Error> + use<> {
    let in_full = PUBLISH_ACK_LONG_BYTES.div_ceil(error.encoded_len());
    std::iter::repeat_n(error.clone(), in_full).chain(std::iter::repeat(brief(error.clone())))
}

/// Replaces an error's message and details with a reference to the earlier errors.
fn brief(error: wire::Error) -> wire::Error {
    let message = "details omitted; see the earlier errors in this reply".to_owned();
    wire::Error { message, details: HashMap::new(), ..error }
}

/// Appends the result of a refused item to a PUBLISH_ACK.
pub(super) fn put_refused_result(out: &mut Vec<u8>, refused: wire::Error) {
    let result = wire::PublishResult {
        error: Some(shorten_if_full(out, refused)),
        ..wire::PublishResult::default()
    };
    field_bytes(out, 1, &result.encode_to_vec());
}

/// Appends the result of a dead-lettered item to a PUBLISH_ACK.
pub(super) fn put_dead_lettered_result(out: &mut Vec<u8>, id: MessageId, violation: wire::Error) {
    let result = wire::PublishResult {
        id: Bytes::copy_from_slice(&id.0),
        error: Some(shorten_if_full(out, violation)),
        dead_lettered: true,
        ..wire::PublishResult::default()
    };
    field_bytes(out, 1, &result.encode_to_vec());
}

/// Ends a PUBLISH_ACK whose results are in `results` and appends it as a frame.
pub(super) fn put_publish_ack(
    out: &mut Vec<u8>,
    requester: Requester,
    results: &mut Vec<u8>,
    durability: wire::Durability,
    contract_unknown: bool,
) {
    field_varint(results, 2, u64::from((durability as i32).cast_unsigned()));
    if contract_unknown {
        field_varint(results, 3, 1);
    }
    encode_payload_frame(out, Opcode::PublishAck, requester.request_id, results);
}

/// Converts a [`qwerq_core::Rejection`] to a wire error.
pub(in crate::shard) fn refusal(rejection: &qwerq_core::Rejection) -> wire::Error {
    use qwerq_core::{Obstacle, Rejection};
    let text = rejection.to_string();
    match rejection {
        Rejection::QueueFull { queue, limit, value, obstacle } => {
            let error = ErrorCode::QueueFull
                .with(text)
                .detail("queue", queue)
                .detail("limit", limit)
                .detail("value", value);
            match obstacle {
                Obstacle::Group(group) => error.detail("group", group),
                _ => error,
            }
        }
        Rejection::LaneFull { queue, lane, max } => ErrorCode::QueueFull
            .with(text)
            .detail("queue", queue)
            .detail("limit", "lane_max_messages")
            .detail("value", max)
            .detail("lane", lane),
        Rejection::MessageTooLarge { queue, size, max } => ErrorCode::MessageTooLarge
            .with(text)
            .detail("queue", queue)
            .detail("bytes", size)
            .detail("limit", max),
        Rejection::DedupFull { queue, max } | Rejection::KeyMemoryFull { queue, keys: max } => {
            ErrorCode::DedupFull.with(text).detail("queue", queue).detail("limit", max)
        }
        Rejection::StaleLease { .. } => ErrorCode::StaleLease.with(text),
        Rejection::SubscriptionExists { number } => {
            ErrorCode::SubscriptionExists.with(text).detail("subscription", number)
        }
    }
}

/// Parses a lease id from the wire.
pub(in crate::shard) fn lease_id(bytes: &Bytes) -> Result<qwerq_core::LeaseId, wire::Error> {
    qwerq_core::LeaseId::from_bytes(bytes).ok_or_else(|| {
        ErrorCode::StaleLease.with(format!("a lease id has 24 bytes, this one {}", bytes.len()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::SHORT_RESULT_BYTES_MAX;
    use qwerq_core::SessionId;

    #[test]
    fn hand_encoded_publish_ack_decodes_with_prost() {
        let id = MessageId([7; 16]);
        let mut results = Vec::new();
        put_stored_result(&mut results, id, Some(300), 2, &[]);
        put_stored_result(&mut results, id, None, 0, &[ResultFlag::Duplicate]);
        put_refused_result(&mut results, ErrorCode::QueueFull.with("full"));
        let requester = Requester::in_tests(SessionId(1), None);
        let mut frame = Vec::new();
        put_publish_ack(&mut frame, requester, &mut results, wire::Durability::Interval, true);
        let ack = wire::PublishAck::decode(&frame[6..]).unwrap();
        let stored = |seq, schema_version, duplicate| wire::PublishResult {
            id: Bytes::copy_from_slice(&id.0),
            seq,
            schema_version,
            duplicate,
            ..wire::PublishResult::default()
        };
        let refused = wire::PublishResult {
            error: Some(ErrorCode::QueueFull.with("full")),
            ..wire::PublishResult::default()
        };
        assert_eq!(ack.results, [stored(Some(300), 2, false), stored(None, 0, true), refused]);
        assert_eq!(ack.durability(), wire::Durability::Interval);
        assert!(ack.contract_unknown);
    }

    #[test]
    fn shortened_errors_fit_the_per_result_limit() {
        for code in ErrorCode::ALL {
            let error = code
                .with("x".repeat(1_000))
                .detail("path", "x".repeat(1_000))
                .retry_after_ms(u64::MAX);
            let mut results = vec![0; PUBLISH_ACK_LONG_BYTES];
            put_dead_lettered_result(&mut results, MessageId([7; 16]), error);
            let added = results.len() - PUBLISH_ACK_LONG_BYTES;
            assert!(added <= SHORT_RESULT_BYTES_MAX, "{}: {added}", code.name());
        }
    }
}
