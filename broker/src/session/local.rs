//! The requests that only a front end can make, and the permission that each one needs. The
//! protocol has no frames for them.
//!
//! `front_end/local_requests.rs` sends these requests and documents their replies.

use bytes::Bytes;
use qwerq_core::dispatch::Redemption;
use qwerq_proto::wire;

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

/// A fetch whose messages come with receipts and attachments. It takes a suspect as it takes other
/// messages.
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
    /// `None`: as the options say. 0: the delivery counts, and the message is ready again at once.
    pub visibility_timeout_ms: Option<u64>,
    /// Take several messages of one ordering key, in order. The key waits until all of them are
    /// settled or have come back.
    pub runs: bool,
}

/// Settles or hides messages by their receipts.
#[derive(Debug, Clone, Default)]
pub struct Redeem {
    /// The queue that they came from.
    pub queue: String,
    /// The group that got them. Empty: the default group.
    pub group: String,
    /// Change nothing for a message that can be delivered again.
    pub refuse_late: bool,
    /// At most 1,000.
    pub receipts: Vec<(Bytes, Redemption)>,
}

/// One step of moving the messages of a queue to other queues. Each message moves in one durable
/// step, and its attempts begin at 1. A message that a consumer holds or has hidden stays.
#[derive(Debug, Clone, Default)]
pub struct MoveStep {
    /// The queue that has them.
    pub from: String,
    /// Empty: each dead letter goes back to its queue and group, and other messages stay.
    pub to: String,
    /// How many messages at most. 0: as many as one step takes.
    pub max: u32,
    /// 0, or the `next_seq` of the last step.
    pub from_seq: u64,
    /// `None`, or the `end_seq` of the last step. Later messages stay.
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
    /// How many at most. 0: all.
    pub limit: usize,
}

/// A request that the shard gets as it is.
#[derive(Debug)]
pub enum LocalRequest {
    /// Creates a queue that does not exist.
    Create(Box<QueueChange>),
    /// Changes a queue.
    Update(Box<QueueChange>),
    /// See [`Redeem`].
    Redeem(Redeem),
    /// See [`MoveStep`].
    Move(MoveStep),
}

impl LocalRequest {
    pub(crate) fn claim(&self) -> Claim<'_> {
        match self {
            LocalRequest::Create(change) | LocalRequest::Update(change) => {
                with_options(Some(&change.options), claim(Right::Manage, &change.name))
            }
            LocalRequest::Redeem(redeem) => consuming(&redeem.queue, &redeem.group),
            // Only the shard knows the sources of dead letters, so it checks the right for those.
            LocalRequest::Move(step) => Claim {
                besides: (!step.to.is_empty()).then_some((Right::Publish, &step.to)),
                ..claim(Right::Manage, &step.from)
            },
        }
    }
}

/// The claim of a right for a whole queue.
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

/// The claim of a consumer.
pub(crate) fn consuming<'a>(queue: &'a str, group: &'a str) -> Claim<'a> {
    Claim { group: Some(named_or_default(group)), ..claim(Right::Consume, queue) }
}

/// What a message in the FETCHED of a [`Receive`] has besides the fields of `Delivered`. Its
/// `lease_id` is the receipt.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReceivedFields {
    #[prost(bytes = "bytes", tag = "14")]
    pub(crate) attachment: Bytes,
    #[prost(uint64, tag = "1000")]
    pub(crate) first_delivered_at_ms: u64,
}
