//! [`Obstacle`]: the reasons why a message is not being delivered.

use crate::ids::{Seq, SessionId};
use crate::messages::properties::Priority;
use crate::queue::rate::Rate;

/// The state of a message, or the reason why it is not being delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The message never existed, or was deleted.
    NotFound,
    /// The group has settled it.
    Settled,
    /// Its time to live has passed, and it is being removed.
    Expired,
    /// The group's filter has not evaluated it yet, must evaluate other messages first, or is
    /// settling it.
    Filtering,
    /// It is leased to a consumer.
    Leased {
        /// The connection that received it.
        session: SessionId,
        /// The lease outlives the connection.
        is_detached: bool,
        /// 1 for the first delivery.
        attempt: u32,
        /// The time until the lease expires.
        remaining_ms: u64,
        /// It is an isolated suspect, so its consumer receives nothing else.
        is_alone: bool,
        /// It is believed to be waiting in the client's prefetch buffer.
        waits: bool,
    },
    /// The end of its lease is being committed.
    Settling {
        /// The attempt that is ending.
        attempt: u32,
    },
    /// It waits for its retry.
    BackingOff {
        /// The number of failed attempts.
        attempts: u32,
        /// The time until the retry.
        remaining_ms: u64,
    },
    /// It waits behind another message of its ordering key, or a leased message with its unique
    /// key.
    KeyBlocked {
        /// The position of that message.
        by: Seq,
        /// The obstacle of that message.
        because: Box<Obstacle>,
    },
    /// It is a suspect that waits to be delivered alone.
    IsolatedSuspect {
        /// The suspect that is currently leased.
        after: Option<Seq>,
        /// The maximum remaining wait for the reserved consumer to become idle.
        remaining_ms: Option<u64>,
    },
    /// The group's only consumer waits for a message of its predecessor, to keep the order.
    AwaitsReturn {
        /// The position of that message.
        earlier: Seq,
    },
    /// The group has no consumer.
    NoConsumer,
    /// No consumer has credit.
    NoCredit(Consumers),
    /// Every consumer has been silent since one of its leases expired.
    SilentConsumers(Consumers),
    /// The group has settled too many messages out of order.
    Paused {
        /// The number of settled intervals above the floor.
        intervals: u64,
        /// The queue's `max_unsettled`.
        limit: u64,
    },
    /// An operator has paused the deliveries.
    PausedByOperator {
        /// The scope of the pause.
        scope: Scope,
        /// The time until the pause ends, or `None` if an operator must end it.
        remaining_ms: Option<u64>,
    },
    /// The group or the lane has reached its in-flight limit.
    AtLimit {
        /// The scope of the limit.
        scope: Scope,
        /// The number of leases. It can exceed a limit that was lowered.
        in_flight: u64,
        /// The limit.
        limit: u64,
    },
    /// The group or the lane has reached its rate limit.
    OverRate {
        /// The scope of the limit.
        scope: Scope,
        /// The rate limit.
        rate: Rate,
        /// The time until the next delivery is allowed.
        remaining_ms: u64,
    },
    /// The consumers are busy, and more urgent messages wait.
    LowerPriority {
        /// The priority of this message.
        priority: Priority,
        /// The number of more urgent messages, up to
        /// [`AHEAD_COUNTED_MAX`](crate::dispatch::AHEAD_COUNTED_MAX).
        ahead: u64,
    },
    /// The consumers are busy, and other lanes have their turn first.
    OtherLanes {
        /// The number of those lanes.
        ahead: u64,
        /// The number of leases in the message's lane.
        in_flight: u64,
    },
    /// Nothing blocks it, so the next consumer receives it.
    Ready,
    /// The group has settled everything.
    Idle,
}

/// Counts the consumers of a group by the reason why they take no message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Consumers {
    /// Open subscriptions and waiting pulls.
    pub all: u32,
    /// Consumers that have sent nothing since one of their leases expired.
    pub silent: u32,
    /// Consumers whose prefetch is 0.
    pub paused: u32,
    /// Consumers that are reserved for a suspect.
    pub reserved: u32,
    /// Consumers that are temporarily skipped after a recall.
    pub stalled: u32,
    /// The total number of their leases.
    pub in_flight: u64,
}

impl Obstacle {
    /// Returns its stable name, in kebab case.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Obstacle::NotFound => "not-found",
            Obstacle::Settled => "settled",
            Obstacle::Expired => "expired",
            Obstacle::Filtering => "filtering",
            Obstacle::Leased { .. } => "leased",
            Obstacle::Settling { .. } => "settling",
            Obstacle::BackingOff { .. } => "backing-off",
            Obstacle::KeyBlocked { .. } => "key-blocked",
            Obstacle::IsolatedSuspect { .. } => "isolated-suspect",
            Obstacle::AwaitsReturn { .. } => "awaits-return",
            Obstacle::NoConsumer => "no-consumer",
            Obstacle::NoCredit(_) => "no-credit",
            Obstacle::SilentConsumers(_) => "silent-consumers",
            Obstacle::Paused { .. } => "paused",
            Obstacle::PausedByOperator { .. } => "paused-by-operator",
            Obstacle::AtLimit { .. } => "at-limit",
            Obstacle::OverRate { .. } => "over-rate",
            Obstacle::LowerPriority { .. } => "lower-priority",
            Obstacle::OtherLanes { .. } => "other-lanes",
            Obstacle::Ready => "ready",
            Obstacle::Idle => "idle",
        }
    }
}

/// The scope of a pause or limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The pause of the queue.
    Queue,
    /// The pause or a limit of the group.
    Group,
    /// The pause of the message's lane in all groups.
    LaneOfQueue,
    /// The pause or a limit of the message's lane in the group.
    Lane,
}
