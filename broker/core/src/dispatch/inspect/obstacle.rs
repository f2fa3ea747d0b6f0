//! [`Obstacle`]: the reasons why a message is not being delivered.

use crate::ids::{Seq, SessionId};
use crate::messages::properties::Priority;
use crate::queue::rate::Rate;

/// What blocks a message, or what is happening to it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The queue has no such message, and never had or has no more.
    NotFound,
    /// The group is done with it.
    Settled,
    /// Its time to live has passed, and it is being taken away.
    Expired,
    /// The group's filter has not evaluated it yet, or must evaluate others first, or is settling
    /// it.
    Filtering,
    /// A consumer has it.
    Leased {
        /// The connection that got it.
        session: SessionId,
        /// The lease outlives the connection.
        is_detached: bool,
        /// 1 for the first delivery.
        attempt: u32,
        /// Until the lease expires.
        remaining_ms: u64,
        /// A suspect: its consumer gets nothing else.
        is_alone: bool,
        /// It waits in its client, as far as the broker knows.
        waits: bool,
    },
    /// The end of its lease is on its way to the disk.
    Settling {
        /// Which delivery ends.
        attempt: u32,
    },
    /// It waits for its next delivery.
    BackingOff {
        /// Deliveries that ended and counted.
        attempts: u32,
        /// Until then.
        remaining_ms: u64,
    },
    /// Another message of its ordering key is first, or one of its unique key is leased.
    KeyBlocked {
        /// Which.
        by: Seq,
        /// What that one waits for.
        because: Box<Obstacle>,
    },
    /// A suspect, to be delivered alone.
    IsolatedSuspect {
        /// The suspect whose turn it is.
        after: Option<Seq>,
        /// A consumer is kept until it is idle, and this long at most.
        remaining_ms: Option<u64>,
    },
    /// The group has no consumer.
    NoConsumer,
    /// No consumer may hold more than it does.
    NoCredit(Consumers),
    /// After a lease expired nothing was heard from any consumer.
    SilentConsumers(Consumers),
    /// The group has settled too much out of order.
    Paused {
        /// Intervals of settled messages above the floor.
        intervals: u64,
        /// How many the queue allows: its option `max_unsettled`.
        limit: u64,
    },
    /// An operator has paused the deliveries.
    PausedByOperator {
        /// The scope of the pause.
        scope: Scope,
        /// Until the pause ends; `None`: an operator must end it.
        remaining_ms: Option<u64>,
    },
    /// The group or the lane has as many leases as it may.
    AtLimit {
        /// Which.
        scope: Scope,
        /// Its leases. They are more than the limit if that was lowered.
        in_flight: u64,
        /// How many it may have.
        limit: u64,
    },
    /// The group or the lane has had as many deliveries as its rate allows.
    OverRate {
        /// Which.
        scope: Scope,
        /// Its rate.
        rate: Rate,
        /// Until the next delivery.
        remaining_ms: u64,
    },
    /// The consumers are busy, and more urgent messages wait.
    LowerPriority {
        /// The message's own.
        priority: Priority,
        /// How many, up to [`AHEAD_COUNTED_MAX`](crate::dispatch::AHEAD_COUNTED_MAX).
        ahead: u64,
    },
    /// The consumers are busy, and other lanes have their turn first.
    OtherLanes {
        /// How many.
        ahead: u64,
        /// The leases of the message's lane.
        in_flight: u64,
    },
    /// Nothing: it goes to the next consumer.
    Ready,
    /// The group has settled everything.
    Idle,
}

/// Counts the consumers of a group by the reason why they take no message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Consumers {
    /// Open subscriptions and waiting pulls.
    pub all: u32,
    /// Those that have sent nothing since a lease of theirs expired.
    pub silent: u32,
    /// Those that have asked for nothing: their prefetch is 0.
    pub paused: u32,
    /// Those that are reserved for a suspect.
    pub reserved: u32,
    /// Those that get no messages for now, because messages were recalled from them.
    pub stalled: u32,
    /// What they hold together.
    pub in_flight: u64,
}

impl Obstacle {
    /// Its stable name in kebab case.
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
