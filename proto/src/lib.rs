//! The QWER-Q wire protocol: opcodes, frames, messages, error codes, and queue options with their
//! text formats.
//!
//! This crate performs no I/O. `docs/reference/protocol.md` is the reference in prose, and
//! `tests/vectors.md` has the test vectors. See [`frame`], then [`opcode`], [`op`] and [`wire`].

pub mod change_effect;
pub mod controls;
pub mod duration;
pub mod error;
pub mod error_kind;
mod excerpt;
pub mod frame;
pub mod mask;
pub mod name;
pub mod op;
pub mod opcode;
// Shared by the broker's crates, which match on these enums exhaustively. Not for clients.
#[doc(hidden)]
pub mod option_value;
pub mod parts;
pub mod printable;
pub mod queue_option;
pub mod queue_update;
pub mod rate;
#[doc(hidden)]
pub mod report_text;
pub mod router;
pub mod secret;
pub mod size;
pub mod stack;
pub mod tracked;

/// The protobuf messages that frames carry, generated from `proto/qwerq/v1/wire.proto`; payloads
/// are [`bytes::Bytes`].
#[rustfmt::skip]
#[allow(missing_docs, clippy::all, reason = "generated code; the .proto carries the documentation")]
pub mod wire;

pub use error::{Class, ErrorCode};
pub use excerpt::{Excerpt, excerpt};
pub use frame::{
    FRAME_HEADER_BYTES, Frame, FrameDecoder, FrameError, encode_frame, encode_header,
    encode_payload_frame,
};
pub use opcode::Opcode;

/// The protocol version that this crate speaks. A client refuses a broker with a lower one, because
/// that broker would ignore the fields that it does not know.
pub const PROTOCOL_VERSION: u32 = 3;

/// The lowest protocol version that the broker serves. A client also offers it in HELLO, so that an
/// older broker replies with its own version, which the client's refusal names.
pub const PROTOCOL_VERSION_MIN: u32 = 1;

/// Default port of the broker's TCP protocol.
pub const BROKER_PORT: u16 = 9876;

/// Default port of HTTP: REST, metrics, dashboard, WebSocket.
pub const HTTP_PORT: u16 = 9877;

/// Default port between the nodes of a cluster.
pub const CLUSTER_PORT: u16 = 9878;

/// The client name that the `qwer-q` CLI sends in HELLO.
pub const COMMAND_LINE: &str = "qwer-q";

/// Largest frame payload before HELLO, in bytes.
pub const MAX_FRAME_BYTES_BEFORE_HELLO: u32 = 4 * 1024;

/// Largest frame payload after HELLO unless negotiated otherwise, in bytes.
pub const MAX_FRAME_BYTES: u32 = 16 * 1024 * 1024;

/// The bytes reserved in a frame for headers, ids and tags. A queue's `max_message_bytes` cannot
/// exceed the frame limit minus this.
pub const FRAME_OVERHEAD_BYTES: u32 = 64 * 1024;

/// The maximum number of messages per PUBLISH frame.
pub const PUBLISH_ITEMS_MAX: usize = 65_536;

/// The number of publish sequence numbers that a queue remembers per client to deduplicate
/// automatic retries.
pub const RETRY_NUMBERS_MAX: u64 = 65_536;

/// The offset added to positions in `QUEUE.dlq` if `QUEUE` also has a named dead letter queue. A
/// request for the dead letters of `QUEUE` reads the named queue first, and then `QUEUE.dlq` with
/// this added to each `seq`. JavaScript represents such numbers exactly.
pub const OWN_DLQ_BASE: u64 = 1_000_000_000_000_000;

/// The `ended` text of the RECALL for a refused claim. Clients compare it to tell a refused claim
/// from an operator's action, so it must not change.
pub const CLAIM_REFUSED: &str = "the lease ended while the client was disconnected";

/// The `claim` with which a client renews a fetched message, which has no subscription.
pub const FETCH_CLAIM: u32 = u32::MAX;

/// The queue label that holds the queue's owner, and the prefix of the other labels about owners.
pub const OWNER_LABEL: &str = "owner";

/// Returns the idempotency key of the message at `index` of a batch that has one key for all its
/// messages: `key`, `key#1`, `key#2` and so on. An empty key means no key.
#[must_use]
pub fn numbered_key(key: &str, index: u64) -> String {
    if index == 0 || key.is_empty() { key.to_owned() } else { format!("{key}#{index}") }
}

/// The maximum length of a lane name, in bytes.
pub const LANE_BYTES_MAX: usize = 128;

/// The maximum length of the field path in `lane_by`, in bytes.
pub const LANE_BY_BYTES_MAX: usize = 256;

/// The maximum length of a delay key, in bytes.
pub const DELAY_KEY_BYTES_MAX: usize = 256;

/// The maximum length of a unique key, in bytes.
pub const UNIQUE_KEY_BYTES_MAX: usize = 1_024;

/// Largest `descriptors` of a request that the broker reads, in bytes.
pub const DESCRIPTORS_BYTES_MAX: usize = 64 << 10;

/// Largest result in an ack, in bytes.
pub const RESULT_BYTES_MAX: usize = 64 << 10;

/// The maximum length of the text that the broker keeps from a PROGRESS, in bytes.
pub const PROGRESS_TEXT_BYTES_MAX: usize = 256;

/// The maximum length of a value that FIND looks for, in bytes.
pub const FIND_VALUE_BYTES_MAX: usize = 1024;

/// The highest priority. The lowest is 0.
pub const PRIORITY_MAX: u8 = 9;

/// The priority of a message that has none.
pub const PRIORITY_DEFAULT: u8 = 4;

/// The compatibility rule id reported when a version of a contract lacks the field of `lane_by`.
/// `force` cannot override it.
pub const LANE_RULE: &str = "lane-field";

/// The compatibility rule id reported when a version of a contract lacks the field of `find_by`.
/// `force` cannot override it.
pub const FIND_RULE: &str = "find-field";

/// The id of the warning that a known client cannot read a new member of a oneof. It never refuses
/// a version.
pub const ONEOF_MEMBER_RULE: &str = "oneof-member-added";

/// The id of the warning that a version misreads stored messages, or ignores one of their fields.
/// It never refuses a version.
pub const STORED_RULE: &str = "stored-messages";

/// The compatibility rule id reported when a version of a contract refuses the message of a
/// schedule. `force` cannot override it.
pub const SCHEDULE_RULE: &str = "schedule-message";

/// The compatibility rule id reported when the filter of a group does not compile under a version
/// of a contract. `force` cannot override it.
pub const FILTER_RULE: &str = "group-filter";

/// The compatibility rule id reported when a queue and its named dead letter queue would have
/// different contracts. `force` cannot override it.
pub const DEAD_LETTER_RULE: &str = "dead-letter-queue";

/// Length of a lease id on the wire, in bytes: epoch, counter and secret, each a big-endian u64.
pub const LEASE_ID_BYTES: usize = 24;

/// Length of a message id (a ULID) on the wire, in bytes.
pub const MESSAGE_ID_BYTES: usize = 16;

/// The number of every application error: an error that a call's handler names itself, such as
/// `not-found`. The broker never raises one, so it is not an [`ErrorCode`].
pub const APPLICATION_ERROR: u32 = 1200;

/// The detail that marks an error as the result of a call's handler. Its value is the queue that
/// was called.
pub const HANDLER_DETAIL: &str = "handler";

/// The detail of `not-leader` with which a node announces that it still answers the calls of this
/// connection. A client waits for those answers before it leaves.
pub const ANSWERS_CALLS_DETAIL: &str = "answers_calls";
