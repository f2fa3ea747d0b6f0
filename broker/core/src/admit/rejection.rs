//! The reasons for rejecting a request before it reaches the journal. Nothing is written, and the
//! caller must change the request.

/// A refused request. The shard maps each to a stable wire code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The queue is at a limit.
    #[error("queue `{queue}` is full: {limit} is {value}; {obstacle}")]
    QueueFull {
        /// The queue's name.
        queue: String,
        /// The option that sets the limit: `max_messages` or `max_bytes`.
        limit: &'static str,
        /// The option's value.
        value: u64,
        /// The reason why the queue stays full.
        obstacle: Obstacle,
    },
    /// One lane of the queue is at its limit.
    #[error(
        "{} of queue `{queue}` is full: lane_max_messages is {max}; publish again when consumers \
         have settled some of its messages, or raise the limit",
        lane_in_words(.lane)
    )]
    LaneFull {
        /// The queue's name.
        queue: String,
        /// The lane's name, or an empty string for the unnamed lane.
        lane: String,
        /// The limit.
        max: u64,
    },
    /// The message is too large.
    #[error(
        "the message has {size} bytes of payload and headers; queue `{queue}` takes at most \
         max_message_bytes = {max}"
    )]
    MessageTooLarge {
        /// The queue's name.
        queue: String,
        /// The message's size in bytes.
        size: u64,
        /// The limit in bytes.
        max: u32,
    },
    /// The queue has reached its limit of idempotency keys.
    #[error(
        "queue `{queue}` has reached its limit of dedup_max_keys = {max} idempotency keys; \
         publish without one, or raise the limit"
    )]
    DedupFull {
        /// The queue's name.
        queue: String,
        /// The limit.
        max: u64,
    },
    /// The broker has no memory for another idempotency key.
    #[error(
        "queue `{queue}` has {keys} idempotency keys, and the broker's memory for keys is used \
         up; shorten dedup_window, give the broker more memory, or set a higher dedup_max_keys"
    )]
    KeyMemoryFull {
        /// The queue's name.
        queue: String,
        /// The number of keys that it remembers.
        keys: u64,
    },
    /// The caller does not hold the lease.
    #[error("the lease {why}")]
    StaleLease {
        /// The reason, as the end of a sentence that starts with "the lease".
        why: &'static str,
    },
    /// The connection already has a subscription with this number.
    #[error("subscription {number} is already open on this connection; choose another number")]
    SubscriptionExists {
        /// The number that the client chose.
        number: u64,
    },
}

/// Names a lane for an error message.
fn lane_in_words(lane: &str) -> String {
    if lane.is_empty() { "the unnamed lane".to_owned() } else { format!("lane `{lane}`") }
}

/// The reason why a full queue cannot accept a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// This group has the largest backlog, which takes at least half of the queue.
    #[error("group `{0}` has the largest backlog")]
    Group(String),
    /// The queue has no group, so nothing is ever settled.
    #[error("it has no consumers")]
    NoGroup,
    /// A stream with `on_full = reject` keeps the messages that were read.
    #[error(
        "a stream keeps consumed messages until max_age or on_full = drop-settled removes them"
    )]
    Stream,
    /// Delayed messages take at least half of the queue.
    #[error("delayed messages take most of it")]
    Delayed,
    /// Unmatched messages that are held back take at least half of the queue.
    #[error(
        "messages that match no group take most of it, and wait for room in the dead letter queue \
         or on the disk; see `qwer-q status`"
    )]
    HeldBack,
    /// The stored messages take less than half of the limit, and new ones the rest.
    #[error("the messages that are being published take most of it")]
    Burst,
    /// Neither one group's backlog nor another cause takes half of the queue.
    #[error("no single group's backlog takes most of it")]
    Mixed,
    /// The message, of this size in bytes, would not fit even if the queue were empty.
    #[error("this message alone has {0} bytes")]
    Message(u64),
}
