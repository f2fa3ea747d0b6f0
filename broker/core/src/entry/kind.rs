//! The kinds of entries, each with its byte in the journal.

use super::Body;
use crate::encoding::format::stored_kinds;

stored_kinds! {
    /// The kind of an entry's record. Bytes are never reused.
    pub enum EntryKind {
        Epoch = 1,
        Publish = 2,
        Settle = 3,
        AttemptEnded = 4,
        Floor = 5,
        QueueCreated = 6,
        QueueUpdated = 7,
        QueueDeleted = 8,
        GroupCreated = 9,
        GroupDeleted = 10,
        SchemaFile = 11,
        SchemaVersion = 12,
        SchemaActive = 13,
        Moved = 14,
        Removed = 15,
        Purged = 16,
        Sought = 17,
        SettledThrough = 18,
        FormatRaised = 23,
        CopiesHidden = 24,
        HandlerAdded = 25,
        Claimable = 26,
        DelayedKeysForgotten = 27,
        RowsPacked = 28,
        ExpiryPostponed = 29,
        SchemaRetired = 30,
        SchemaDeleted = 31,
        SchemaRefreshed = 32,
        Token = 33,
        Controlled = 34,
        Cancelled = 35,
        Declared = 36,
        OffsetsRaised = 37,
        Schedule = 38,
        KeysEvicted = 39,
        FilterSet = 42,
        FilteredOut = 43,
        Rerouted = 44,
        Leased = 45,
        TtlExtended = 46,
        Finished = 47,
    }
}

/// The kind byte of [`Body::Publish`], which [`ItemWriter`](super::ItemWriter) writes.
pub const PUBLISH_KIND: u8 = EntryKind::Publish.byte();

/// The kind byte of [`Body::Moved`], which [`ItemWriter`](super::ItemWriter) writes.
pub const MOVED_KIND: u8 = EntryKind::Moved.byte();

impl Body {
    /// Returns the kind byte of the entry's record.
    #[must_use]
    pub fn kind(&self) -> u8 {
        let kind = match self {
            Body::Epoch { .. } => EntryKind::Epoch,
            Body::FormatRaised { .. } => EntryKind::FormatRaised,
            Body::RowsPacked => EntryKind::RowsPacked,
            Body::OffsetsRaised { .. } => EntryKind::OffsetsRaised,
            Body::Publish(_) => EntryKind::Publish,
            Body::Settle(_) | Body::KeysForgotten { .. } | Body::WallClock { .. } => {
                EntryKind::Settle
            }
            Body::Finished(_) => EntryKind::Finished,
            Body::AttemptEnded(_) => EntryKind::AttemptEnded,
            Body::Floor { .. } => EntryKind::Floor,
            Body::QueueCreated { .. } => EntryKind::QueueCreated,
            Body::QueueUpdated { .. } => EntryKind::QueueUpdated,
            Body::QueueDeleted { .. } => EntryKind::QueueDeleted,
            Body::GroupCreated { .. } => EntryKind::GroupCreated,
            Body::GroupDeleted { .. } => EntryKind::GroupDeleted,
            Body::HandlerAdded { .. } => EntryKind::HandlerAdded,
            Body::SchemaFile { .. }
            | Body::ClientSeen { .. }
            | Body::ClientsWatched
            | Body::Audited { .. } => EntryKind::SchemaFile,
            Body::SchemaVersion { .. } => EntryKind::SchemaVersion,
            Body::SchemaActive { .. } => EntryKind::SchemaActive,
            Body::Moved(_) => EntryKind::Moved,
            Body::Removed { .. } => EntryKind::Removed,
            Body::CopiesHidden { .. } => EntryKind::CopiesHidden,
            Body::Purged { .. } => EntryKind::Purged,
            Body::Sought { .. } => EntryKind::Sought,
            Body::SettledThrough { .. } => EntryKind::SettledThrough,
            Body::SchemaRetired { .. } => EntryKind::SchemaRetired,
            Body::SchemaDeleted { .. } => EntryKind::SchemaDeleted,
            Body::SchemaRefreshed { .. } => EntryKind::SchemaRefreshed,
            Body::Token { .. } => EntryKind::Token,
            Body::Controlled { .. } => EntryKind::Controlled,
            Body::Cancelled { .. } => EntryKind::Cancelled,
            Body::Declared { .. } => EntryKind::Declared,
            Body::Schedule { .. } => EntryKind::Schedule,
            Body::FilterSet { .. } => EntryKind::FilterSet,
            Body::FilteredOut(_) => EntryKind::FilteredOut,
            Body::Rerouted(_) => EntryKind::Rerouted,
            Body::Leased(_) => EntryKind::Leased,
            Body::Claimable(_) => EntryKind::Claimable,
            Body::DelayedKeysForgotten { .. } => EntryKind::DelayedKeysForgotten,
            Body::KeysEvicted { .. } => EntryKind::KeysEvicted,
            Body::TtlExtended { .. } => EntryKind::TtlExtended,
            Body::ExpiryPostponed { .. } => EntryKind::ExpiryPostponed,
            Body::Skipped { kind } => return *kind,
        };
        kind.byte()
    }
}
