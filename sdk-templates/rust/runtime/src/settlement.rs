//! What a client says about leases, and the frames that say it: ACK, NACK, REJECT, RELEASE and
//! EXTEND_VISIBILITY, many leases each. PROGRESS and an ACK with a result have one lease.
//!
//! Which leases there are is known to `lease`.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use qwerq_proto::frame::encode_header;
use qwerq_proto::{LEASE_ID_BYTES, Opcode, wire};

use crate::outcome::Outcome;
use crate::progress::Progress;
use crate::result::AckResult;
use crate::wire_time::millis;

/// A lease id as the broker gave it.
pub type LeaseId = [u8; LEASE_ID_BYTES];

/// Leases of one frame at most.
pub(crate) const NOTE_LEASES_MAX: usize = 4096;

/// The reason of a snooze.
pub(crate) const SNOOZED: &str = "snoozed";

/// The same for a broker without the feature `0.1.1`.
pub(crate) const SNOOZED_AND_COUNTED: &str =
    "snoozed, but this broker is older than 0.1.1 and counts an attempt";

/// Protobuf field of `Settle.lease_ids` and of `Progress.lease_id`.
const LEASE_IDS_FIELD: u32 = 1;

/// What is said about leases.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settlement {
    /// Done; the group never sees the message again.
    Ack,
    /// Failed; deliver it again, after the queue's backoff or the given delay. Counts an attempt.
    Nack {
        /// Instead of the queue's `retry_backoff`; zero: at once.
        delay: Option<Duration>,
        /// Goes into the dead letter's headers; may be empty.
        reason: String,
    },
    /// Hopeless; failure handling at once.
    Reject {
        /// Goes into the dead letter's headers.
        reason: String,
    },
    /// Not begun; back to the queue without counting an attempt.
    Release,
    /// Not now; deliver it again after the delay. Counts no attempt, and the message keeps its
    /// ordering key. A broker before 0.1.1 counts one.
    Snooze {
        /// How long the message waits.
        delay: Duration,
    },
}

/// A settlement or a renewal, as a frame says it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Say {
    Settle(Settlement),
    /// The settlement of a failed handler, and where it failed.
    Failed(Settlement, String),
    /// An ack with a result.
    Result(Box<AckResult>),
    Progress(Progress),
    Extend {
        length_ms: u64,
        /// The program has not taken these messages, so the broker may recall them.
        waiting: bool,
    },
}

impl Say {
    /// `None` for a renewal and for progress.
    pub(crate) fn settlement(&self) -> Option<&Settlement> {
        match self {
            Say::Settle(settlement) | Say::Failed(settlement, _) => Some(settlement),
            Say::Result(_) => Some(&Settlement::Ack),
            Say::Extend { .. } | Say::Progress(_) => None,
        }
    }

    pub(crate) fn opcode(&self) -> Opcode {
        match self.settlement() {
            Some(Settlement::Ack) => Opcode::Ack,
            Some(Settlement::Nack { .. } | Settlement::Snooze { .. }) => Opcode::Nack,
            Some(Settlement::Reject { .. }) => Opcode::Reject,
            Some(Settlement::Release) => Opcode::Release,
            None if matches!(self, Say::Progress(_)) => Opcode::Progress,
            None => Opcode::ExtendVisibility,
        }
    }
}

/// The same thing said about several leases: one frame.
#[derive(Debug)]
pub(crate) struct Note {
    pub(crate) say: Say,
    pub(crate) leases: Vec<LeaseId>,
    /// Where the answers go, if somebody wants them.
    pub(crate) outcome: Option<Arc<Outcome<()>>>,
}

impl Note {
    /// Appends the frame that says it. The leases, which may be many, are written without an
    /// allocation each.
    pub(crate) fn encode(&self, out: &mut BytesMut, id: Option<u32>) {
        match &self.say {
            Say::Progress(Progress { percent, text }) => {
                self.encode_with(
                    out,
                    id,
                    &wire::Progress {
                        percent: (*percent).into(),
                        text: text.clone(),
                        ..wire::Progress::default()
                    },
                );
            }
            _ => self.encode_with(out, id, &self.without_leases()),
        }
    }

    /// `rest` is the frame's message without the leases.
    fn encode_with(&self, out: &mut BytesMut, id: Option<u32>, rest: &impl prost::Message) {
        let lease_bytes =
            key_len(LEASE_IDS_FIELD) + encoded_len_varint(LEASE_ID_BYTES as u64) + LEASE_ID_BYTES;
        let payload_bytes = self.leases.len() * lease_bytes + rest.encoded_len();
        out.reserve(payload_bytes + 16);
        encode_header(out, self.say.opcode(), id, payload_bytes);
        for lease in &self.leases {
            encode_key(LEASE_IDS_FIELD, WireType::LengthDelimited, out);
            encode_varint(LEASE_ID_BYTES as u64, out);
            out.put_slice(lease);
        }
        rest.encode_raw(out);
    }

    fn without_leases(&self) -> wire::Settle {
        let mut settle =
            wire::Settle { confirm: self.outcome.is_some(), ..wire::Settle::default() };
        match self.say.settlement() {
            Some(Settlement::Ack | Settlement::Release) | None => {}
            Some(Settlement::Nack { delay, reason }) => {
                settle.delay_ms = delay.map(millis);
                settle.reason.clone_from(reason);
            }
            Some(Settlement::Reject { reason }) => settle.reason.clone_from(reason),
            Some(Settlement::Snooze { delay }) => {
                (settle.delay_ms, settle.snooze) = (Some(millis(*delay)), true);
                SNOOZED.clone_into(&mut settle.reason);
            }
        }
        match &self.say {
            Say::Settle(_) | Say::Progress(_) => {}
            Say::Result(result) => {
                (settle.result, settle.reason) =
                    (Some(result.payload.clone()), result.reason.clone().unwrap_or_default());
                settle.contract = result
                    .contract
                    .map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract));
            }
            Say::Failed(_, stack) => settle.stack.clone_from(stack),
            Say::Extend { length_ms, waiting } => {
                (settle.visibility_timeout_ms, settle.waiting) = (*length_ms, *waiting)
            }
        }
        settle
    }
}
