//! Settlements and their frames. ACK, NACK, REJECT, RELEASE and EXTEND_VISIBILITY each carry many
//! leases. PROGRESS and an ACK with a result have one lease.
//!
//! `lease` tracks the leases themselves.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use qwerq_proto::frame::encode_header;
use qwerq_proto::{LEASE_ID_BYTES, Opcode, wire};

use crate::codec::wire_time::millis;
use crate::id::LeaseId;
use crate::lease::ack_result::AckResult;
use crate::lease::progress::Progress;
use crate::sync::outcome::Outcome;

/// The maximum number of leases per frame.
pub(crate) const NOTE_LEASES_MAX: usize = 4096;

/// The reason of a snooze.
pub(crate) const SNOOZED: &str = "snoozed";

/// Protobuf field of `Settle.lease_ids` and of `Progress.lease_id`.
const LEASE_IDS_FIELD: u32 = 1;

/// A consumer's decision about a leased message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Settlement {
    /// The message was processed. The group does not receive it again.
    Ack,
    /// The attempt failed and is counted. The message is redelivered after a delay.
    Nack {
        /// Overrides the queue's `retry_backoff`. Zero retries immediately.
        delay: Option<Duration>,
        /// The error to record if the message is dead-lettered. May be empty.
        reason: String,
    },
    /// The message failed permanently. The queue's `on_failure` policy applies without further
    /// retries.
    Reject {
        /// The error to record if the message is dead-lettered. May be empty.
        reason: String,
    },
    /// Returns the message to the queue without using up an attempt.
    Release,
    /// Postpones the message without using up an attempt. Later messages with the same ordering key
    /// keep waiting for it.
    Snooze {
        /// How long the message waits.
        delay: Duration,
    },
}

/// An action on a lease: a settlement, renewal or progress report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LeaseAction {
    Settle(Settlement),
    /// The settlement of a failed handler, with its stack trace.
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

impl LeaseAction {
    /// `None` for a renewal and for progress.
    pub(crate) fn settlement(&self) -> Option<&Settlement> {
        match self {
            LeaseAction::Settle(settlement) | LeaseAction::Failed(settlement, _) => {
                Some(settlement)
            }
            LeaseAction::Result(_) => Some(&Settlement::Ack),
            LeaseAction::Extend { .. } | LeaseAction::Progress(_) => None,
        }
    }

    pub(crate) fn opcode(&self) -> Opcode {
        match self.settlement() {
            Some(Settlement::Ack) => Opcode::Ack,
            Some(Settlement::Nack { .. } | Settlement::Snooze { .. }) => Opcode::Nack,
            Some(Settlement::Reject { .. }) => Opcode::Reject,
            Some(Settlement::Release) => Opcode::Release,
            None if matches!(self, LeaseAction::Progress(_)) => Opcode::Progress,
            None => Opcode::ExtendVisibility,
        }
    }
}

/// One action applied to several leases, sent as one frame.
#[derive(Debug)]
pub(crate) struct Note {
    pub(crate) action: LeaseAction,
    pub(crate) leases: Vec<LeaseId>,
    /// The result slots, if a confirmation was requested.
    pub(crate) outcome: Option<Arc<Outcome<()>>>,
}

impl Note {
    /// Appends this note's frame without allocating per lease. `claim` is set for leases of an
    /// earlier connection.
    pub(crate) fn encode(&self, out: &mut BytesMut, id: Option<u32>, claim: Option<u32>) {
        match &self.action {
            LeaseAction::Progress(Progress { percent, text }) => {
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
            _ => self.encode_with(out, id, &wire::Settle { claim, ..self.without_leases() }),
        }
    }

    /// `rest` is the frame's message without the leases.
    fn encode_with(&self, out: &mut BytesMut, id: Option<u32>, rest: &impl prost::Message) {
        let lease_bytes =
            key_len(LEASE_IDS_FIELD) + encoded_len_varint(LEASE_ID_BYTES as u64) + LEASE_ID_BYTES;
        let payload_bytes = self.leases.len() * lease_bytes + rest.encoded_len();
        out.reserve(payload_bytes + 16);
        encode_header(out, self.action.opcode(), id, payload_bytes);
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
        match self.action.settlement() {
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

        match &self.action {
            LeaseAction::Settle(_) | LeaseAction::Progress(_) => {}
            LeaseAction::Result(result) => {
                (settle.result, settle.reason) =
                    (Some(result.payload.clone()), result.reason.clone().unwrap_or_default());
                settle.contract = result
                    .contract
                    .map_or_else(Bytes::new, |contract| Bytes::copy_from_slice(&contract));
            }
            LeaseAction::Failed(_, stack) => settle.stack.clone_from(stack),
            LeaseAction::Extend { length_ms, waiting } => {
                (settle.visibility_timeout_ms, settle.waiting) = (*length_ms, *waiting)
            }
        }
        settle
    }
}
