//! Durable entries, which are stored in the journal (or the Raft log) and applied by
//! [`crate::State::apply`].
//!
//! An entry is one journal record: the kind is the record's kind byte, the payload starts with a
//! format version. Every entry is bounded; bulk work is a series of entries. Credits, CALLs,
//! metrics and leases without a receipt are never in here.

mod cancelled;
mod encoding;
mod finished;
mod item;
mod kind;
mod moved;
mod pseudo_settlements;
mod rerouted;

use crate::controls::Control;
use crate::group::stored_leases::StoredLease;
use crate::history::audit::Audited;
use crate::history::seen_clients::ClientKey;
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::QueueOptions;
use crate::queue::schema::SchemaRecord;
use crate::schedule;

pub use cancelled::Cancelled;
pub use finished::{Endings, Finished};
pub use item::{Item, ItemHead, ItemKey, ItemWriter};
pub use kind::{EntryKind, MOVED_KIND, PUBLISH_KIND};
pub use moved::{Moved, Origin};
pub use rerouted::Rerouted;

/// Most messages that one entry names.
pub const MESSAGES_PER_ENTRY_MAX: usize = 1_000;

/// A durable change, with the logical time at which it was admitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// When it was admitted.
    pub now: Millis,
    /// What changes.
    pub body: Body,
}

/// What changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// A start or a new leadership: the leases of earlier epochs are void, unless they are stored.
    Epoch {
        /// The new epoch.
        epoch: u64,
    },
    /// Messages enter a queue.
    Publish(Publish),
    /// A group is done with messages.
    Settle(Settle),
    /// The same with the outcome, and with dead letters and records.
    Finished(Box<Finished>),
    /// Deliveries ended without being settled, and counted.
    AttemptEnded(AttemptEnded),
    /// Deliveries with receipts begin, or get other deadlines.
    Leased(Leased),
    /// Leases become claimable, or stop being so.
    Claimable(Claimable),
    /// Each stored message that expires does so no sooner than this long after it fell due.
    TtlExtended {
        /// Which queue.
        queue: QueueId,
        /// How long.
        ttl_ms: u64,
    },
    /// Raises the format to 10, so that checkpoints store many keys or delays in one row.
    RowsPacked,
    /// One stored message expires no sooner than this.
    ExpiryPostponed {
        /// Which queue.
        queue: QueueId,
        /// Which message.
        seq: Seq,
        /// The new expiry, or 0 for never.
        expires_at: Millis,
    },
    /// Everything below a sequence is removed, for all groups.
    Floor {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
    },
    /// A queue is created.
    QueueCreated {
        /// Its number, never used before; when an entry of the same batch takes it first, the next
        /// free one.
        queue: QueueId,
        /// Its name.
        name: String,
        /// Its options.
        options: QueueOptions,
    },
    /// A queue's options change.
    QueueUpdated {
        /// Which queue.
        queue: QueueId,
        /// All its options from now on.
        options: QueueOptions,
    },
    /// A queue is removed, with its messages, groups and contract.
    QueueDeleted {
        /// Which queue.
        queue: QueueId,
    },
    /// A consumer group is created.
    GroupCreated {
        /// Which queue.
        queue: QueueId,
        /// Its number, never used before; when an entry of the same batch takes it first, the next
        /// free one.
        group: GroupId,
        /// Its name.
        name: String,
        /// The first sequence that it has not settled.
        floor: Seq,
    },
    /// A consumer group is removed; what only it had not settled is removed.
    GroupDeleted {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
    },
    /// A pause, a group's own options or a lane's exception changes.
    Controlled {
        /// Which queue.
        queue: QueueId,
        /// Which group; none: the queue, for all its groups.
        group: Option<GroupId>,
        /// What changes.
        control: Control,
    },
    /// A group gets a filter, another one, or none.
    FilterSet {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The filter from now on. Empty: none.
        expression: String,
    },
    /// A group is done with messages that do not match its filter.
    FilteredOut(Settle),
    /// The last group that waited for messages no longer matches them. They stay, and other groups
    /// evaluate them again.
    Rerouted(Rerouted),
    /// A descriptor file, or the text of a source file, that contracts refer to by content.
    SchemaFile {
        /// SHA-256 of the bytes.
        hash: [u8; 32],
        /// The FileDescriptorProto, or the text.
        bytes: Vec<u8>,
    },
    /// A new version of a queue's contract, which becomes active.
    SchemaVersion {
        /// Which queue.
        queue: QueueId,
        /// The version.
        record: SchemaRecord,
    },
    /// Another version becomes active; it is no longer retired.
    SchemaActive {
        /// Which queue.
        queue: QueueId,
        /// The active version from now on.
        version: u32,
    },
    /// A version's publishers are refused from now on, until it becomes active again.
    SchemaRetired {
        /// Which queue.
        queue: QueueId,
        /// The version.
        version: u32,
    },
    /// A queue loses its contract, all versions of it; their numbers are not used again.
    SchemaDeleted {
        /// Which queue.
        queue: QueueId,
    },
    /// A version's files and sources are replaced by others of the same content: names, comments
    /// and text.
    SchemaRefreshed {
        /// Which queue.
        queue: QueueId,
        /// The version, with what is new.
        record: SchemaRecord,
    },
    /// An operator changes a schedule. Its runs are [`Body::Moved`].
    Schedule {
        /// Which schedule.
        key: schedule::Key,
        /// What changes.
        change: schedule::Change,
    },
    /// Messages move to where they are delivered next: they fall due, are dead-lettered or
    /// redriven.
    Moved(Moved),
    /// Messages are removed for all groups: they expired or made room.
    Removed {
        /// Which queue.
        queue: QueueId,
        /// Which messages.
        seqs: Vec<Seq>,
    },
    /// A delayed message is removed before it is due.
    Cancelled {
        /// Which queue.
        queue: QueueId,
        /// Which message.
        which: Cancelled,
    },
    /// Everything that a queue holds is removed, what is delayed included.
    Purged {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
        /// The number of the first delayed message that stays.
        delayed_to: u64,
    },
    /// A group seeks to another position.
    Sought {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The first sequence that it has not settled from now on.
        to: Seq,
    },
    /// A group is done with everything up to an offset.
    SettledThrough {
        /// Which queue.
        queue: QueueId,
        /// Which group.
        group: GroupId,
        /// The last sequence that it is done with.
        through: Seq,
    },
    /// Messages can be published again under their idempotency keys: they were purged as dead
    /// letters.
    KeysForgotten {
        /// The queue that they were in.
        queue: QueueId,
        /// Where they were.
        seqs: Vec<Seq>,
    },
    /// The idempotency keys of delayed messages are forgotten, because a purge removes these
    /// messages.
    DelayedKeysForgotten {
        /// Their queue.
        queue: QueueId,
        /// Their ids.
        ids: Vec<crate::MessageId>,
    },
    /// The offset between the wall clock and the logical clock has changed.
    WallClock {
        /// How far the wall clock is ahead. Negative: it is behind.
        ahead_ms: i64,
    },
    /// A client was seen today.
    ClientSeen {
        /// Which one.
        client: ClientKey,
        /// Its record, which is opaque here.
        facts: Vec<u8>,
    },
    /// This epoch tracks clients.
    ClientsWatched,
    /// A token of a client is made, changed or revoked.
    Token {
        /// Its name.
        name: String,
        /// Its record. `None`: it is revoked.
        facts: Option<Vec<u8>>,
    },
    /// A record of the audit trail.
    Audited {
        /// What it is about.
        what: Audited,
        /// Its number, never used before; when an entry of the same batch takes it first, the next
        /// free one.
        number: u64,
        /// The encoded record.
        record: Vec<u8>,
    },
    /// A newer version wrote an entry of an optional kind that this one does not know. Only its
    /// time is applied.
    Skipped {
        /// The kind byte of its record.
        kind: u8,
    },
}

/// Messages enter a queue, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    /// Which queue.
    pub queue: QueueId,
    /// The messages.
    pub items: Vec<Item>,
}

/// A group is done with messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settle {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// Which messages, in the order of their acks.
    pub seqs: Vec<Seq>,
}

/// Deliveries with receipts begin, or get other deadlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leased {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// Each lease, with the position of its message.
    pub leases: Vec<(Seq, StoredLease)>,
}

/// Changes the leases of a group that clients can claim from the next leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claimable {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// The leases to store, with the positions of their messages.
    pub stored: Vec<(Seq, StoredLease)>,
    /// The messages whose stored leases end without counting an attempt.
    pub released: Vec<Seq>,
}

/// Why a delivery ended unsettled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The consumer sent a nack.
    Nack,
    /// The lease timed out.
    Expired,
    /// The connection closed.
    Disconnected,
}

/// Deliveries ended without being settled, and counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptEnded {
    /// Which queue.
    pub queue: QueueId,
    /// Which group.
    pub group: GroupId,
    /// Which messages.
    pub ended: Vec<Ended>,
}

/// One delivery that ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ended {
    /// The message.
    pub seq: Seq,
    /// Attempts of it that have ended now. After a snooze they are as many as before.
    pub attempts: u32,
    /// Why.
    pub cause: Cause,
    /// Earliest next delivery.
    pub not_before: Millis,
    /// When the delivery began, if it was the first one and had a receipt. Otherwise 0.
    pub began_at: Millis,
}

/// The result of an entry. All replies are made from it, so nothing is confirmed before it is
/// durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// The stored leases of these messages have ended without counting an attempt.
    Released(QueueId, GroupId, Vec<Seq>),
    /// Messages have their positions.
    Published {
        /// Which queue.
        queue: QueueId,
        /// The first one's position; the others follow.
        first: Seq,
        /// How many got a position; delayed ones did not.
        count: u32,
        /// The number of the first delayed one; the others follow.
        first_delayed: u64,
        /// The earliest expiry among those with a position.
        expiry: Option<Millis>,
        /// The numbers of the delayed messages that they have replaced.
        replaced: Vec<u64>,
    },
    /// A delayed message was cancelled.
    Cancelled {
        /// Which queue.
        queue: QueueId,
        /// Its number.
        number: u64,
    },
    /// Messages moved.
    Moved {
        /// Where they came from.
        origin: Origin,
        /// The queue that they are in now.
        to: QueueId,
        /// The first one's position there; the others follow.
        first: Seq,
        /// Which of the entry's items moved; the others were not there any more.
        moved: Vec<usize>,
        /// The earliest expiry among them.
        expiry: Option<Millis>,
    },
    /// Messages were removed for all groups.
    Removed {
        /// Which queue.
        queue: QueueId,
        /// Which messages.
        seqs: Vec<Seq>,
        /// Streams: how many of them each group had not settled.
        skipped: Vec<(GroupId, u64)>,
    },
    /// Messages are settled for a group.
    Settled(Settle),
    /// Messages are settled for a group, because they do not match its filter.
    FilteredOut(Settle),
    /// Messages are settled for one group, and no longer for others.
    Rerouted(Rerouted),
    /// Attempts are counted.
    AttemptEnded(AttemptEnded),
    /// A queue lost everything below a position.
    Floored {
        /// Which queue.
        queue: QueueId,
        /// The first sequence that stays.
        to: Seq,
        /// The number of the first delayed message that stays; 0: they all do.
        delayed_to: u64,
        /// How many messages went, delayed ones included.
        messages: u64,
        /// Streams, unless it was a purge: how many of them each group had not settled.
        skipped: Vec<(GroupId, u64)>,
    },
    /// A group has sought. Its leases, attempts and key locks are void.
    Sought(QueueId, GroupId),
    /// A group is done with everything below its floor.
    SettledThrough(QueueId, GroupId),
    /// A queue was created, changed or deleted.
    Queue(QueueId),
    /// A group was created or deleted.
    Group(QueueId, GroupId),
    /// The controls of a group changed, or those of its queue.
    Controlled(QueueId, Option<GroupId>),
    /// A group got a filter, another one, or none.
    FilterSet(QueueId, GroupId),
    /// A schedule was created, changed or deleted.
    Schedule(schedule::Key),
    /// A contract changed.
    Schema(QueueId),
    /// A token was made, changed or revoked.
    Token,
    /// No effect that anybody waits for. An earlier entry may have deleted its target.
    Nothing,
}
