//! The words in `state` and `outcome` of [`Tracked`](crate::wire::Tracked) and of the status of a
//! message.

/// Where a message stands.
pub mod state {
    /// It is not due yet.
    pub const DELAYED: &str = "delayed";
    /// It waits for a consumer.
    pub const WAITING: &str = "waiting";
    /// A consumer holds it.
    pub const IN_FLIGHT: &str = "in-flight";
    /// It waits for its next attempt.
    pub const RETRYING: &str = "retrying";
    /// Its handler has put it off.
    pub const SNOOZED: &str = "snoozed";
    /// It is in the dead letter queue.
    pub const DEAD_LETTER: &str = "dead-letter";
    /// The group has ended it.
    pub const FINISHED: &str = "finished";
    /// It is in a stream without groups.
    pub const STORED: &str = "stored";
    /// The queue has no such message, no dead letter and no record of it.
    pub const UNKNOWN: &str = "unknown";
}

/// How a message has ended.
pub mod outcome {
    /// A consumer has acknowledged it.
    pub const ACKNOWLEDGED: &str = "acknowledged";
    /// It became a dead letter.
    pub const DEAD_LETTERED: &str = "dead-lettered";
    /// `on_failure` or an operator has dropped it.
    pub const DROPPED: &str = "dropped";
    /// Its time to live has passed.
    pub const EXPIRED: &str = "expired";
    /// All of them.
    pub const ALL: [&str; 4] = [ACKNOWLEDGED, DEAD_LETTERED, DROPPED, EXPIRED];
}
