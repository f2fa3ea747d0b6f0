//! [`Proposal`]: a durable change that dispatch asks the shard to write.

use crate::dispatch::GroupKey;
use crate::entry::{Ended, Leased, Rerouted};
use crate::ids::{GroupId, Millis, QueueId, Seq};

/// A durable change that dispatch proposes. The shard turns it into an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposal {
    /// Settle a message for a group.
    Settle {
        /// The group.
        group: GroupKey,
        /// The message's position.
        seq: Seq,
        /// The reason.
        ending: Ending,
    },
    /// Settle messages that do not match a group's filter.
    FilterOut {
        /// The group.
        group: GroupKey,
        /// The messages' positions.
        seqs: Vec<Seq>,
        /// How many of them are dropped as a result, because no group has accepted them.
        unmatched: u64,
    },
    /// Settle messages that do not match a group's filter, but keep them for other groups.
    Reroute(Box<Rerouted>),
    /// Record the end of a delivery, and schedule the retry.
    AttemptEnded {
        /// The group.
        group: GroupKey,
        /// The message, and why its delivery ended.
        ended: Ended,
    },
    /// Store new leases with receipts, or their new deadlines. Without this entry, a restart ends
    /// those leases.
    Leased(Box<Leased>),
    /// Move a message to the dead letter queue.
    DeadLetter(Box<DeadLetter>),
    /// Remove messages for all groups.
    Remove {
        /// The messages' queue.
        queue: QueueId,
        /// The messages' positions.
        seqs: Vec<Seq>,
        /// The reason.
        ending: Ending,
    },
    /// Remove all messages below a position.
    Floor {
        /// The queue.
        queue: QueueId,
        /// The first position to keep.
        to: Seq,
    },
    /// Delete a group that has been idle for too long.
    DeleteGroup {
        /// The group.
        group: GroupKey,
    },
}

/// The reason why a message was settled or removed, for the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// A consumer acknowledged it.
    Acked,
    /// It failed under `on_failure = drop`, or an operator dropped it.
    Dropped,
    /// Its time to live passed.
    Expired,
    /// It was evicted as the oldest message of a full queue.
    MadeRoom,
}

/// Why a message became a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// It used up its deliveries.
    MaxDeliveries,
    /// A consumer rejected it.
    Rejected,
    /// It violates the contract.
    Invalid,
    /// Its time to live passed.
    Expired,
    /// Its stored bytes are corrupt.
    Damaged,
    /// It matches the filter of no group.
    Unmatched,
    /// It required all of its parts to succeed, and some did not.
    PartsFailed,
    /// Its consumer's contract version would misread it.
    Incompatible,
    /// The filter of its group cannot evaluate it.
    Unevaluated,
}

impl Reason {
    /// All reasons, in the order in which users see them.
    pub const ALL: [Reason; 9] = [
        Reason::MaxDeliveries,
        Reason::Rejected,
        Reason::Invalid,
        Reason::Expired,
        Reason::Damaged,
        Reason::Unmatched,
        Reason::Unevaluated,
        Reason::PartsFailed,
        Reason::Incompatible,
    ];

    /// Returns the value of the `qwerq-reason` header.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Reason::MaxDeliveries => "max-deliveries",
            Reason::Rejected => "rejected",
            Reason::Invalid => "invalid",
            Reason::Expired => "expired",
            Reason::Damaged => "damaged",
            Reason::Unmatched => "unmatched",
            Reason::Unevaluated => "unevaluated",
            Reason::PartsFailed => "parts-failed",
            Reason::Incompatible => "incompatible",
        }
    }
}

/// A message to move to a dead letter queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The source queue.
    pub queue: QueueId,
    /// The group that a redrive returns it to, or `None` if the queue has no group or no group
    /// accepts the message.
    pub group: Option<GroupId>,
    /// The message's position.
    pub seq: Seq,
    /// The reason for the move.
    pub reason: Reason,
    /// The error text, from the consumer or the broker.
    pub error: String,
    /// The handler's stack trace. The shard adds it.
    pub stack: String,
    /// The number of failed attempts.
    pub attempts: u32,
    /// When the first attempt ended.
    pub first_at: Millis,
}

impl DeadLetter {
    /// Returns the group for which the move settles the message, or `None` if the message leaves
    /// all groups, as an unmatched one always does.
    #[must_use]
    pub fn settling_group(&self) -> Option<GroupId> {
        self.group.filter(|_| self.reason != Reason::Unmatched)
    }
}
