//! The requests that only a front end can make, and the permission that each one needs. The
//! protocol has no frames for them.
//!
//! `front_end/local_requests.rs` sends these requests and documents their replies.

use bytes::Bytes;
use qwerq_core::dispatch::Redemption;
use qwerq_proto::{Opcode, wire};

use crate::token::Right;

use super::request::{named_or_default, with_options};
use super::{Claim, Need};

/// The options and labels of a new queue, or those that change. Both are stored in one step.
#[derive(Debug, Clone, Default)]
pub struct QueueChange {
    /// The queue.
    pub name: String,
    /// An absent option has the broker's default, or stays as it is.
    pub options: wire::QueueOptions,
    /// Each label with its new value. `None` removes it.
    pub labels: Vec<(String, Option<String>)>,
}

/// A fetch whose messages come with receipts and attachments. It does not isolate suspects.
#[derive(Debug, Clone, Default)]
pub struct Receive {
    /// The queue or stream. It must exist.
    pub queue: String,
    /// As in FETCH.
    pub group: String,
    /// How many messages, from 1 to 32.
    pub max: u32,
    /// How long to wait for the first one.
    pub wait_ms: u64,
    /// The lease duration, or `None` for the configured one. With 0, the delivery counts as an
    /// attempt, and the message is immediately ready again.
    pub visibility_timeout_ms: Option<u64>,
    /// Allows several messages of one ordering key, in order. The key is blocked until all of them
    /// are settled or returned.
    pub runs: bool,
}

/// Settles or hides messages by their receipts.
#[derive(Debug, Clone, Default)]
pub struct Redeem {
    /// The queue that they came from.
    pub queue: String,
    /// The group that received them, or empty for the default group.
    pub group: String,
    /// Leave a message unchanged if it has already become deliverable again.
    pub refuse_late: bool,
    /// The receipts, at most 1,000, each with its action.
    pub receipts: Vec<(Bytes, Redemption)>,
}

/// Settles or extends leases, provided that they belong to one queue.
#[derive(Debug)]
pub struct SettleLeases {
    /// ACK, NACK, REJECT, RELEASE or EXTEND_VISIBILITY.
    pub(crate) opcode: Opcode,
    pub(crate) queue: String,
    pub(crate) settle: wire::Settle,
}

/// One step of moving a queue's messages to other queues. Each message moves atomically, and its
/// attempts restart at 1. Messages that a consumer holds or has hidden are skipped.
#[derive(Debug, Clone, Default)]
pub struct MoveStep {
    /// The source queue.
    pub from: String,
    /// The destination. If it is empty, each dead letter returns to its source queue and group, and
    /// other messages are skipped.
    pub to: String,
    /// The maximum number of messages, or 0 for as many as one step allows.
    pub max: u32,
    /// Where to start: 0 at first, and then the previous step's `next_seq`.
    pub from_seq: u64,
    /// Where to stop: `None` at first, and then the previous step's `end_seq`. Later messages stay.
    pub end_seq: Option<u64>,
}

/// Which names of queues to list.
#[derive(Debug, Clone, Default)]
pub struct QueueNames {
    /// Only names that begin with this.
    pub prefix: String,
    /// Only names after this one.
    pub after: String,
    /// Only queues that name this one for their dead letters.
    pub dead_letter_queue: Option<String>,
    /// The maximum number of names, or 0 for all.
    pub limit: usize,
}

/// A request that is passed to the shard unchanged.
#[derive(Debug)]
pub enum LocalRequest {
    /// Creates a queue that does not exist.
    Create(Box<QueueChange>),
    /// Changes a queue.
    Update(Box<QueueChange>),
    /// See [`SettleLeases`].
    Settle(SettleLeases),
    /// See [`Redeem`].
    Redeem(Redeem),
    /// See [`MoveStep`].
    Move(MoveStep),
}

impl LocalRequest {
    /// Returns the permissions that the request requires.
    pub(crate) fn claim(&self) -> Claim<'_> {
        match self {
            LocalRequest::Create(change) | LocalRequest::Update(change) => {
                with_options(Some(&change.options), claim(Right::Manage, &change.name))
            }
            // The shard checks the group of each lease.
            LocalRequest::Settle(leases) => {
                Claim { need: Need::Nothing, ..claim(Right::Consume, &leases.queue) }
            }
            LocalRequest::Redeem(redeem) => consuming(&redeem.queue, &redeem.group),
            // Only the shard knows the sources of dead letters, so it checks the permission for
            // those.
            LocalRequest::Move(step) => Claim {
                besides: (!step.to.is_empty()).then_some((Right::Publish, &step.to)),
                ..claim(Right::Manage, &step.from)
            },
        }
    }
}

/// Builds the claim for a permission on a whole queue.
pub(crate) fn claim(right: Right, queue: &str) -> Claim<'_> {
    Claim {
        need: Need::Right(right),
        queue,
        group: None,
        other_groups: &[],
        besides: None,
        items: &[],
        subscription: None,
        action: None,
    }
}

/// Builds the claim of a consumer of `group`.
pub(crate) fn consuming<'a>(queue: &'a str, group: &'a str) -> Claim<'a> {
    Claim { group: Some(named_or_default(group)), ..claim(Right::Consume, queue) }
}

/// The fields that a message in the FETCHED of a [`Receive`] has in addition to those of
/// `Delivered`. Its `lease_id` is the receipt.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReceivedFields {
    #[prost(bytes = "bytes", tag = "14")]
    pub(crate) attachment: Bytes,
    #[prost(uint64, tag = "1000")]
    pub(crate) first_delivered_at_ms: u64,
}
