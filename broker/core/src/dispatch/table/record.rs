//! [`Lease`]: the temporary hold of one consumer on one message.

use crate::dispatch::GroupKey;
use crate::dispatch::select::lanes::Slot;
use crate::dispatch::table::progress::Progress;
use crate::dispatch::verdict::{Cost, Place};
use crate::ids::{Millis, Seq, SessionId, SubscriptionKey};
use crate::messages::properties::Priority;

/// Who may settle a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The connection that received it.
    Connection,
    /// Any authorized client that has its id.
    Anybody,
    /// Any authorized client that has its [receipt](crate::dispatch::Receipt).
    Receipt,
    /// Nobody, until its client claims it.
    Unclaimed,
}

/// Whether a lease can be claimed on another connection. A detached lease needs no claim, but
/// reaches later leaders in the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claiming {
    /// Its client does not claim leases.
    Never,
    /// It can be claimed only from this leader.
    Unstored,
    /// It can also be claimed from later leaders, once the proposed entry is committed.
    Stored,
}

/// How far a lease has come. It is *settling* from the proposal of its end until that is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Its consumer holds it, and its timer runs.
    Running,
    /// It is settling with an ack. An open subscription gets its credit back at once.
    Acked { has_returned_credit: bool },
    /// It is settling without an ack. If that leads to a retry, its message takes this place.
    Ending(Place),
}

/// A granted lease.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    /// The secret part of its id.
    pub(crate) secret: u64,
    pub(crate) group: GroupKey,
    pub(crate) seq: Seq,
    pub(crate) lane: Slot,
    /// The subscription that received it.
    pub(crate) subscription: SubscriptionKey,
    /// The serial of that subscription, whose key may be used again.
    pub(crate) serial: u64,
    pub(crate) holder: Holder,
    pub(crate) claiming: Claiming,
    /// Its duration when it was granted.
    pub(crate) visibility_timeout_ms: u64,
    pub(crate) granted_at: Millis,
    pub(crate) deadline: Millis,
    pub(crate) attempt: u32,
    /// It repeats an attempt that has already failed; see `select/failed_batches.rs`.
    pub(crate) is_shared_try: bool,
    pub(crate) bytes: u32,
    pub(crate) stage: Stage,
    pub(crate) priority: Priority,
    pub(crate) progress: Progress,
    /// Its client receives notices.
    pub(crate) follows_controls: bool,
    /// A notice has recalled it.
    pub(crate) is_recalled: bool,
}

impl Lease {
    /// Whether its end is proposed and not durable yet.
    #[inline]
    pub(crate) fn is_settling(&self) -> bool {
        self.stage != Stage::Running
    }

    /// Whether its proposed end is an ack.
    #[inline]
    pub(crate) fn is_acked(&self) -> bool {
        matches!(self.stage, Stage::Acked { .. })
    }

    /// Whether its subscription got the credit back with the ack.
    #[inline]
    pub(crate) fn has_returned_credit(&self) -> bool {
        self.stage == Stage::Acked { has_returned_credit: true }
    }

    /// Whether its end counts toward its group's throughput.
    pub(crate) fn is_measured(&self) -> bool {
        self.is_settling() && self.holder != Holder::Unclaimed
    }

    /// Returns the connection that may settle it, or `None` if any connection may.
    pub(crate) fn owner(&self) -> Option<SessionId> {
        (!self.is_detached()).then_some(self.subscription.session)
    }

    /// Whether any connection may settle it.
    pub(crate) fn is_detached(&self) -> bool {
        matches!(self.holder, Holder::Anybody | Holder::Receipt)
    }

    /// Returns its message's number of failed attempts, if it ends at this cost.
    pub(crate) fn attempts_after(&self, cost: Cost) -> u32 {
        // A shared try has the number of the attempt before it.
        if cost == Cost::Attempt || self.is_shared_try { self.attempt } else { self.attempt - 1 }
    }

    /// Returns its start time, if it is the first attempt and has a receipt. Later deliveries with
    /// receipts report that time.
    pub(crate) fn first_receipt_at(&self) -> Option<Millis> {
        (self.holder == Holder::Receipt && self.attempt == 1).then_some(self.granted_at)
    }
}
