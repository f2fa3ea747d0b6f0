//! The settings of a journal. docs/operations/operating.md describes the trade-offs.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::limits::SEGMENT_BYTES;
use crate::metrics::Counter;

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

/// Set-up of a journal.
#[derive(Clone, Debug)]
pub struct Options {
    /// Id of the store that this journal belongs to; the caller made it up once, at random, and
    /// keeps it.
    pub store_id: u128,
    /// Size of a segment in bytes, a multiple of eight.
    pub segment_bytes: u32,
    /// When appends are synced.
    pub durability: Durability,
    /// The oldest index that must stay readable after opening; `None`: what follows the store's
    /// checkpoint.
    pub keep_from: Option<u64>,
    /// Numbers of older segments that the store has messages in.
    pub kept: BTreeSet<u32>,
    /// What an empty directory begins after; `None`: an empty directory is a new journal's, or a
    /// lost one.
    pub begins_after: Option<Applied>,
    /// The store has had a journal, so an empty directory is a lost one's.
    pub has_begun: bool,
    /// Written segments kept for reuse, unless the last checkpoint covered more; further ones are
    /// removed.
    pub spares_max: usize,
    /// Counts the commits that the disk was slow to take.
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
