//! The kinds of entries, each with its byte in the journal and the format that introduced it.

use super::Body;
use crate::encoding::format::stored_kinds;

stored_kinds! {
    /// The kind of an entry's record. Bytes are never reused. The content of an entry may need a
    /// later format than its kind.
    pub enum EntryKind {
        Epoch = 1, since FIRST;
        Publish = 2, since FIRST;
        Settle = 3, since FIRST;
        AttemptEnded = 4, since FIRST;
        Floor = 5, since FIRST;
        QueueCreated = 6, since FIRST;
        QueueUpdated = 7, since FIRST;
        QueueDeleted = 8, since FIRST;
        GroupCreated = 9, since FIRST;
        GroupDeleted = 10, since FIRST;
        SchemaFile = 11, since FIRST;
        SchemaVersion = 12, since FIRST;
        SchemaActive = 13, since FIRST;
        Moved = 14, since FIRST;
        Removed = 15, since FIRST;
        Purged = 16, since FIRST;
        Sought = 17, since FIRST;
        SettledThrough = 18, since FIRST;
        CopiesHidden = 24, since V0_1_4;
        HandlerAdded = 25, since V0_1_3;
        Claimable = 26, since V0_1_2;
        DelayedKeysForgotten = 27, since V0_1_1;
        RowsPacked = 28, since V0_1_2;
        ExpiryPostponed = 29, since V0_1_2;
        SchemaRetired = 30, since FIRST;
        SchemaDeleted = 31, since FIRST;
        SchemaRefreshed = 32, since FIRST;
        Token = 33, since TOKENS;
        Controlled = 34, since FLOW_CONTROL;
        Cancelled = 35, since FLOW_CONTROL;
        Schedule = 38, since FLOW_CONTROL;
        FilterSet = 42, since VALUES;
        FilteredOut = 43, since VALUES;
        Rerouted = 44, since V0_1_1;
        Leased = 45, since V0_1_1;
        TtlExtended = 46, since V0_1_1;
        Finished = 47, since V0_1_1;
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
            Body::RowsPacked => EntryKind::RowsPacked,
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
            Body::Schedule { .. } => EntryKind::Schedule,
            Body::FilterSet { .. } => EntryKind::FilterSet,
            Body::FilteredOut(_) => EntryKind::FilteredOut,
            Body::Rerouted(_) => EntryKind::Rerouted,
            Body::Leased(_) => EntryKind::Leased,
            Body::Claimable(_) => EntryKind::Claimable,
            Body::DelayedKeysForgotten { .. } => EntryKind::DelayedKeysForgotten,
            Body::TtlExtended { .. } => EntryKind::TtlExtended,
            Body::ExpiryPostponed { .. } => EntryKind::ExpiryPostponed,
            Body::Skipped { kind } => return *kind,
        };
        kind.byte()
    }
}
