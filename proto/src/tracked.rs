//! The values of `state` and `outcome` in [`Tracked`](crate::wire::Tracked) and in a message's
//! status.

/// The state of a message in one consumer group.
pub mod state {
    /// The message is not due yet.
    pub const DELAYED: &str = "delayed";
    /// The message is waiting for a consumer.
    pub const WAITING: &str = "waiting";
    /// The message is leased to a consumer.
    pub const IN_FLIGHT: &str = "in-flight";
    /// The message is waiting for its next attempt.
    pub const RETRYING: &str = "retrying";
    /// The handler postponed the message.
    pub const SNOOZED: &str = "snoozed";
    /// The message is in the dead letter queue.
    pub const DEAD_LETTER: &str = "dead-letter";
    /// The group has finished the message.
    pub const FINISHED: &str = "finished";
    /// The message is in a stream without groups.
    pub const STORED: &str = "stored";
    /// The queue has no such message, no dead letter and no record of it.
    pub const UNKNOWN: &str = "unknown";
}

/// The final outcome of a message.
pub mod outcome {
    /// A consumer acknowledged the message.
    pub const ACKNOWLEDGED: &str = "acknowledged";
    /// The message was dead-lettered.
    pub const DEAD_LETTERED: &str = "dead-lettered";
    /// The queue's `on_failure` policy or an operator dropped the message.
    pub const DROPPED: &str = "dropped";
    /// The message's time to live expired.
    pub const EXPIRED: &str = "expired";
    /// All outcomes.
    pub const ALL: [&str; 4] = [ACKNOWLEDGED, DEAD_LETTERED, DROPPED, EXPIRED];
}
