//! The settings of a journal. docs/operations/operating.md describes the trade-offs.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::Counter;
use crate::sizes::SEGMENT_BYTES;

use super::record::Applied;

/// When appends are synced. In every mode they reach the page cache before `append` returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Durability {
    /// Before `append` returns.
    Fsync,
    /// When the caller runs a [`SyncJob`](super::SyncJob), at intervals.
    Interval,
    /// When the kernel writes them back, and before a checkpoint.
    None,
}

/// The configuration of a journal.
#[derive(Clone, Debug)]
pub struct Options {
    /// The id of the store that this journal belongs to. The caller generates it randomly once, and
    /// persists it.
    pub store_id: u128,
    /// Size of a segment in bytes, a multiple of eight.
    pub segment_bytes: u32,
    /// When appends are synced.
    pub durability: Durability,
    /// The oldest index that must stay readable after opening. Defaults to the first one after the
    /// store's checkpoint.
    pub keep_from: Option<u64>,
    /// The numbers of the pinned segments, which hold messages of the store.
    pub kept: BTreeSet<u32>,
    /// The record after which a journal in an empty directory begins. With `None`, an empty
    /// directory means a new or a lost journal.
    pub begins_after: Option<Applied>,
    /// The store has had a journal, so an empty directory means that it was lost.
    pub has_begun: bool,
    /// The number of segments to keep for reuse, unless the last checkpoint covered more. Further
    /// ones are deleted.
    pub spares_max: usize,
    /// Counts the commits that a slow disk delayed.
    pub slow_commits: Arc<Counter>,
}

impl Options {
    /// The defaults for a store with this id.
    pub fn new(store_id: u128) -> Options {
        Options {
            store_id,
            segment_bytes: SEGMENT_BYTES,
            durability: Durability::Fsync,
            keep_from: None,
            kept: BTreeSet::new(),
            begins_after: None,
            has_begun: false,
            spares_max: 4,
            slow_commits: Arc::default(),
        }
    }
}
