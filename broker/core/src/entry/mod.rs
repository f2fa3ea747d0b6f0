//! Durable entries, which are stored in the journal (or the Raft log) and applied by
//! [`crate::State::apply`].
//!
//! An entry is one journal record, which has a kind byte and a payload that starts with a format
//! version. The size of an entry is bounded, so bulk work becomes a series of entries. Credit,
//! calls, metrics and ordinary leases are never written as entries.

mod cancelled;
mod encoding;
mod finished;
mod item;
mod key_text;
mod kind;
mod moved;
mod pseudo_settlements;
mod rerouted;

use crate::controls::Control;
use crate::encoding::format::Format;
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
pub use key_text::KeyText;
pub use kind::{EntryKind, MOVED_KIND, PUBLISH_KIND};
pub use moved::{Moved, Origin};
pub use rerouted::{Reopened, Rerouted};

/// The maximum number of messages that one entry refers to.
pub const MESSAGES_PER_ENTRY_MAX: usize = 1_000;

/// A durable change, with the logical time at which it was admitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// When it was admitted.
    pub now: Millis,
    /// The change.
    pub body: Body,
}

/// The change that an entry makes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// Marks a startup or a new leader. The leases of earlier epochs become stale, unless they are
    /// stored.
    Epoch {
        /// The new epoch.
        epoch: u64,
    },
    /// Appends messages to a queue.
    Publish(Publish),
    /// Settles messages for a group.
    Settle(Settle),
    /// Like [`Body::Settle`], with an outcome, dead letters and records.
    Finished(Box<Finished>),
    /// Records failed or snoozed deliveries, and the times of their retries.
    AttemptEnded(AttemptEnded),
    /// Stores leases with receipts, or their new deadlines.
    Leased(Leased),
    /// Stores or releases claimable leases.
    Claimable(Claimable),
    /// Raises the time to live of all stored messages that have one.
    TtlExtended {
        /// The queue.
        queue: QueueId,
        /// The minimum time to live, counted from when a message became due.
        ttl_ms: u64,
    },
    /// Raises the data format. No version that reads only an older one can apply it.
    FormatRaised {
        /// The format of all later entries and rows.
        format: Format,
    },
    /// Marks where older data begins to store many keys or delays in one row. It has no effect,
    /// because this version always packs them.
    RowsPacked,
    /// Moves all streams past the offsets that a lost cluster may have assigned.
    OffsetsRaised {
        /// The lowest offset of each stream's next event. A stream also skips at least 2^32.
        next_seq: Seq,
    },
    /// Registers the dead letter handler of a group. Deleting its queue of reports removes it.
    HandlerAdded {
        /// The source queue.
        queue: QueueId,
        /// The group whose dead letters it handles.
        group: GroupId,
        /// The id of the hidden queue that is created for its reports.
        reports: QueueId,
    },
    /// Evicts the oldest of a queue's old idempotency keys. It needs [`Format::OLD_KEYS`].
    KeysEvicted {
        /// The queue.
        queue: QueueId,
        /// The keys that had become old by this time are evicted.
        through: Millis,
    },
    /// Postpones the expiry of one stored message.
    ExpiryPostponed {
        /// The queue.
        queue: QueueId,
        /// The message's position.
        seq: Seq,
        /// The new expiry, or 0 for never.
        expires_at: Millis,
    },
    /// Removes all messages below a position, for all groups.
    Floor {
        /// The queue.
        queue: QueueId,
        /// The first position to keep.
        to: Seq,
    },
    /// Creates a queue.
    QueueCreated {
        /// Its id, which was never used. If an earlier entry of the batch takes it, the next free
        /// id is used.
        queue: QueueId,
        /// Its name.
        name: String,
        /// Its options.
        options: QueueOptions,
    },
    /// Replaces a queue's options.
    QueueUpdated {
        /// The queue.
        queue: QueueId,
        /// The complete new options.
        options: QueueOptions,
    },
    /// Deletes a queue, with its messages, groups and contract.
    QueueDeleted {
        /// The queue.
        queue: QueueId,
    },
    /// Creates a consumer group.
    GroupCreated {
        /// The queue.
        queue: QueueId,
        /// Its id, which was never used. If an earlier entry of the batch takes it, the next free
        /// id is used.
        group: GroupId,
        /// Its name.
        name: String,
        /// The first position that it has not settled.
        floor: Seq,
    },
    /// Deletes a consumer group, and the messages that only it still needed.
    GroupDeleted {
        /// The queue.
        queue: QueueId,
        /// The group.
        group: GroupId,
    },
    /// Changes a pause, a group's option overrides or a lane's exception.
    Controlled {
        /// The queue.
        queue: QueueId,
        /// The group, or `None` for the controls of the whole queue.
        group: Option<GroupId>,
        /// The change.
        control: Control,
    },
    /// Sets, replaces or removes a group's filter.
    FilterSet {
        /// The queue.
        queue: QueueId,
        /// The group.
        group: GroupId,
        /// The new filter, or an empty string to remove it.
        expression: String,
    },
    /// Settles messages that do not match a group's filter.
    FilteredOut(Settle),
    /// Settles messages that their last remaining group no longer matches, and lets other groups
    /// evaluate them again.
    Rerouted(Rerouted),
    /// Stores a descriptor file or the text of a source file. Contracts refer to it by its hash.
    SchemaFile {
        /// SHA-256 of the bytes.
        hash: [u8; 32],
        /// The FileDescriptorProto, or the text.
        bytes: Vec<u8>,
    },
    /// Adds a version to a queue's contract, and activates it.
    SchemaVersion {
        /// The queue.
        queue: QueueId,
        /// The version.
        record: SchemaRecord,
    },
    /// Replaces one of the records that `apply` keeps about a queue.
    Declared {
        /// The queue.
        queue: QueueId,
        /// See [`Queue::declarations`](crate::Queue::declarations).
        slot: String,
        /// The new record.
        declaration: crate::Declaration,
    },
    /// Activates another version, even if it was retired.
    SchemaActive {
        /// The queue.
        queue: QueueId,
        /// The version to activate.
        version: u32,
    },
    /// Retires a version. Its publishers are refused until it is activated again.
    SchemaRetired {
        /// The queue.
        queue: QueueId,
        /// The version.
        version: u32,
    },
    /// Deletes all versions of a queue's contract. Their numbers are not reused.
    SchemaDeleted {
        /// The queue.
        queue: QueueId,
    },
    /// Replaces a version's files and sources with equivalent ones, which differ only in names,
    /// comments and text.
    SchemaRefreshed {
        /// The queue.
        queue: QueueId,
        /// The version, with its new files and sources.
        record: SchemaRecord,
    },
    /// Applies an operator's change to a schedule. Its runs are [`Body::Moved`] entries.
    Schedule {
        /// The schedule.
        key: schedule::Key,
        /// The change.
        change: schedule::Change,
    },
    /// Moves messages that are due, dead-lettered or redriven.
    Moved(Moved),
    /// Removes expired or evicted messages for all groups.
    Removed {
        /// The queue.
        queue: QueueId,
        /// The messages' positions.
        seqs: Vec<Seq>,
    },
    /// Removes a delayed message before it is due.
    Cancelled {
        /// The queue.
        queue: QueueId,
        /// The message.
        which: Cancelled,
    },
    /// Removes all messages of a queue, including delayed ones.
    Purged {
        /// The queue.
        queue: QueueId,
        /// The first position to keep.
        to: Seq,
        /// The number of the first delayed message to keep.
        delayed_to: u64,
    },
    /// Moves a group to another position (a seek).
    Sought {
        /// The queue.
        queue: QueueId,
        /// The group.
        group: GroupId,
        /// Its new floor.
        to: Seq,
    },
    /// Settles all messages up to an offset for a group.
    SettledThrough {
        /// The queue.
        queue: QueueId,
        /// The group.
        group: GroupId,
        /// The last position to settle.
        through: Seq,
    },
    /// Deletes the idempotency keys of messages that were purged as dead letters, so that they can
    /// be published again.
    KeysForgotten {
        /// Their original queue.
        queue: QueueId,
        /// Their positions in that queue.
        seqs: Vec<Seq>,
    },
    /// Hides redriven copies that a change of the redrive scope had revealed. It is only read.
    CopiesHidden {
        /// The stream.
        queue: QueueId,
        /// The positions of the copies.
        seqs: Vec<Seq>,
    },
    /// Deletes the idempotency keys of delayed messages that a purge removes.
    DelayedKeysForgotten {
        /// Their queue.
        queue: QueueId,
        /// Their ids.
        ids: Vec<crate::MessageId>,
    },
    /// Records a change of the offset between the wall clock and the logical clock.
    WallClock {
        /// How far the wall clock is ahead. It is negative if the wall clock is behind.
        ahead_ms: i64,
    },
    /// Records that a client was seen today.
    ClientSeen {
        /// The client.
        client: ClientKey,
        /// Its record, which is opaque here.
        facts: Vec<u8>,
    },
    /// Records that this epoch tracks clients.
    ClientsWatched,
    /// Creates, changes or revokes a client token.
    Token {
        /// Its name.
        name: String,
        /// Its record, or `None` to revoke it.
        facts: Option<Vec<u8>>,
    },
    /// Appends a record to the audit trail.
    Audited {
        /// Whether it records a change or a refusal.
        what: Audited,
        /// Its number, which was never used. If an earlier entry of the batch takes it, the next
        /// free number is used.
        number: u64,
        /// The encoded record.
        record: Vec<u8>,
    },
    /// An entry of an optional kind that this version does not know. Only its time is applied.
    Skipped {
        /// The kind byte of its record.
        kind: u8,
    },
}

/// Appends messages to a queue, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publish {
    /// The queue.
    pub queue: QueueId,
    /// The messages.
    pub items: Vec<Item>,
}

/// Settles messages for a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settle {
    /// The queue.
    pub queue: QueueId,
    /// The group.
    pub group: GroupId,
    /// The messages' positions, in the order of their acks.
    pub seqs: Vec<Seq>,
}

/// Stores leases with receipts, or their new deadlines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leased {
    /// The queue.
    pub queue: QueueId,
    /// The group.
    pub group: GroupId,
    /// Each lease, with the position of its message.
    pub leases: Vec<(Seq, StoredLease)>,
}

/// Changes the leases of a group that clients can claim from the next leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claimable {
    /// The queue.
    pub queue: QueueId,
    /// The group.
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

/// Records deliveries that ended without a settlement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptEnded {
    /// The queue.
    pub queue: QueueId,
    /// The group.
    pub group: GroupId,
    /// The deliveries.
    pub ended: Vec<Ended>,
}

/// One delivery that ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ended {
    /// The message's position.
    pub seq: Seq,
    /// The message's total number of failed attempts. A snooze leaves it unchanged.
    pub attempts: u32,
    /// Why the delivery ended.
    pub cause: Cause,
    /// The earliest time of the next delivery.
    pub not_before: Millis,
    /// When the delivery began, if it was the first one and had a receipt. Otherwise 0.
    pub began_at: Millis,
}

/// The result of applying an entry. All replies are built from it, so nothing is confirmed before
/// it is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Applied {
    /// The stored leases of these messages have ended without counting an attempt.
    Released(QueueId, GroupId, Vec<Seq>),
    /// Messages were appended to a queue.
    Published {
        /// The queue.
        queue: QueueId,
        /// The position of the first message. The others follow consecutively.
        first: Seq,
        /// The number of messages that got a position, which excludes delayed ones.
        count: u32,
        /// The number of the first delayed message. The others follow consecutively.
        first_delayed: u64,
        /// The earliest expiry among the messages with a position.
        expiry: Option<Millis>,
        /// The numbers of the delayed messages that were replaced.
        replaced: Vec<u64>,
    },
    /// A delayed message was cancelled.
    Cancelled {
        /// The queue.
        queue: QueueId,
        /// Its number.
        number: u64,
    },
    /// Messages were moved.
    Moved {
        /// Where they came from.
        origin: Origin,
        /// The destination queue.
        to: QueueId,
        /// The position of the first message there. The others follow consecutively.
        first: Seq,
        /// The indexes of the entry's items that moved. The others had already left their origin.
        moved: Vec<usize>,
        /// The earliest expiry among them.
        expiry: Option<Millis>,
    },
    /// Messages were removed for all groups.
    Removed {
        /// The queue.
        queue: QueueId,
        /// The messages' positions.
        seqs: Vec<Seq>,
        /// For a stream, how many of them each group had not settled.
        skipped: Vec<(GroupId, u64)>,
    },
    /// Messages were settled for a group.
    Settled(Settle),
    /// Messages were settled for a group, because they do not match its filter.
    FilteredOut(Settle),
    /// Messages were settled for one group, and reopened for others.
    Rerouted(Rerouted),
    /// Failed attempts were recorded.
    AttemptEnded(AttemptEnded),
    /// All messages below a position were removed.
    Floored {
        /// The queue.
        queue: QueueId,
        /// The first position that was kept.
        to: Seq,
        /// The number of the first delayed message that was kept, or 0 if all were.
        delayed_to: u64,
        /// The number of removed messages, including delayed ones.
        messages: u64,
        /// For a stream, how many of them each group had not settled. It is empty after a purge.
        skipped: Vec<(GroupId, u64)>,
    },
    /// A seek moved a group. Its leases, attempts and key locks are invalid.
    Sought(QueueId, GroupId),
    /// A group settled all messages below its new floor.
    SettledThrough(QueueId, GroupId),
    /// A queue was created, changed or deleted.
    Queue(QueueId),
    /// A group was created or deleted.
    Group(QueueId, GroupId),
    /// The controls of a group changed, or those of its queue.
    Controlled(QueueId, Option<GroupId>),
    /// A group's filter was set, replaced or removed.
    FilterSet(QueueId, GroupId, Reopened),
    /// A schedule was created, changed or deleted.
    Schedule(schedule::Key),
    /// A contract changed.
    Schema(QueueId),
    /// A token was created, changed or revoked.
    Token,
    /// The entry had no effect that others must react to. An earlier entry may have deleted its
    /// target.
    Nothing,
}
