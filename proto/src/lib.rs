//! All that two QWER-Q processes must agree on: opcodes, frames, messages and error codes, and the
//! options of a queue with the way in which users write them.
//!
//! The crate knows no socket, no clock and no broker. `docs/protocol.md` is the reference in prose,
//! and `tests/vectors.md` has the test vectors. Read on in [`frame`], then [`opcode`], [`op`] and
//! [`wire`].

pub mod change_effect;
pub mod controls;
pub mod duration;
pub mod error;
pub mod error_kind;
mod excerpt;
pub mod feature;
pub mod frame;
pub mod name;
pub mod op;
pub mod opcode;
pub mod parts;
pub mod printable;
pub mod queue_option;
pub mod queue_update;
pub mod rate;
pub mod secret;
pub mod size;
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

/// The protocol version that this crate speaks.
pub const PROTOCOL_VERSION: u32 = 1;

/// Default port of the broker's TCP protocol.
pub const BROKER_PORT: u16 = 9876;

/// Default port of HTTP: REST, metrics, dashboard, WebSocket.
pub const HTTP_PORT: u16 = 9877;

/// Default port between the nodes of a cluster.
pub const CLUSTER_PORT: u16 = 9878;

/// What the project's own command line calls itself in HELLO.
pub const COMMAND_LINE: &str = "qwer-q";

/// Largest frame payload before HELLO, in bytes.
pub const MAX_FRAME_BYTES_BEFORE_HELLO: u32 = 4 * 1024;

/// Largest frame payload after HELLO unless negotiated otherwise, in bytes.
pub const MAX_FRAME_BYTES: u32 = 16 * 1024 * 1024;

/// What a frame keeps free around its largest message: headers, ids, tags. A queue's
/// `max_message_bytes` is at most the frame less this.
pub const FRAME_OVERHEAD_BYTES: u32 = 64 * 1024;

/// Most messages of one PUBLISH.
pub const PUBLISH_ITEMS_MAX: usize = 65_536;

/// How many numbers of one client a queue remembers, so that a publish that the client sends again
/// by itself is stored once.
pub const RETRY_NUMBERS_MAX: u64 = 65_536;

/// The feature of HELLO that brings lanes, priorities, limits, pauses, delay keys and schedules. A
/// broker without it ignores their fields.
pub const FLOW_CONTROL: &str = "flow-control";

/// The feature of HELLO that brings STATUS, HISTORY, refusals, the requests about one message, and
/// dead letters by error. A broker without it ignores their fields.
pub const STATUS: &str = "status";

/// The feature of HELLO that brings value rules and filters. A broker without it ignores their
/// fields.
pub const VALUES: &str = "values";

/// The feature of HELLO that brings the queue option `groups` and rights for one group. A broker
/// without it ignores the option.
pub const GROUPS: &str = "groups";

/// The feature of HELLO that brings the queue option `dead_letter_queue`. A broker without it
/// ignores the option.
pub const DEAD_LETTER_QUEUE: &str = "dead-letter-queue";

/// Where the positions of `QUEUE.dlq` begin if `QUEUE` also has a named dead letter queue. A
/// request for the dead letters of `QUEUE` reads the named queue first, and adds this to each `seq`
/// of `QUEUE.dlq`. JavaScript holds such numbers exactly.
pub const OWN_DLQ_BASE: u64 = 1_000_000_000_000_000;

/// The feature of HELLO that brings all that version 0.1.1 adds. A broker without it ignores the
/// new fields.
pub const V0_1_1: &str = "0.1.1";

/// The feature that brings all that version 0.1.2 adds. Clients do not ask for it: a broker grants
/// it together with [`V0_1_1`].
pub const V0_1_2: &str = "0.1.2";

/// Longest name of a lane, in bytes.
pub const LANE_BYTES_MAX: usize = 128;

/// Longest path of the field that gives a message its lane, in bytes.
pub const LANE_BY_BYTES_MAX: usize = 256;

/// Longest delay key, in bytes.
pub const DELAY_KEY_BYTES_MAX: usize = 256;

/// Longest unique key, in bytes.
pub const UNIQUE_KEY_BYTES_MAX: usize = 1_024;

/// Largest result in an ack, in bytes.
pub const RESULT_BYTES_MAX: usize = 64 << 10;

/// How much of the text of a PROGRESS the broker keeps, in bytes.
pub const PROGRESS_TEXT_BYTES_MAX: usize = 256;

/// Longest value that FIND looks for, in bytes.
pub const FIND_VALUE_BYTES_MAX: usize = 1024;

/// The highest priority. The lowest is 0.
pub const PRIORITY_MAX: u8 = 9;

/// The priority of a message that has none.
pub const PRIORITY_DEFAULT: u8 = 4;

/// The rule of a finding that says that a version of a contract lacks the field of `lane_by`.
/// `force` does not pass it.
pub const LANE_RULE: &str = "lane-field";

/// The rule of a finding that says that a version of a contract lacks the field of `find_by`.
/// `force` does not pass it.
pub const FIND_RULE: &str = "find-field";

/// The rule of a finding that says that a version of a contract refuses the message of a schedule.
/// `force` does not pass it.
pub const SCHEDULE_RULE: &str = "schedule-message";

/// The rule of a finding that says that the filter of a group does not compile under a version of a
/// contract. `force` does not pass it.
pub const FILTER_RULE: &str = "group-filter";

/// The rule of a finding that says that a queue and its named dead letter queue would have
/// different contracts. `force` does not pass it.
pub const DEAD_LETTER_RULE: &str = "dead-letter-queue";

/// Length of a lease id on the wire, in bytes: epoch, counter and secret, each a big-endian u64.
pub const LEASE_ID_BYTES: usize = 24;

/// Length of a message id (a ULID) on the wire, in bytes.
pub const MESSAGE_ID_BYTES: usize = 16;
