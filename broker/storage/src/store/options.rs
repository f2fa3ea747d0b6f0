//! The settings of a store.

use std::time::Duration;

use crate::sizes::SEGMENT_BYTES;

/// How to open a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// The maximum size of the store, in bytes, as a multiple of the page size. Only address space
    /// is reserved: the file grows with its contents.
    pub map_bytes: usize,
    /// Bytes of messages that a checkpoint writes at most in one durable transaction, which holds
    /// them in memory until it commits.
    pub chunk_bytes: usize,
    /// An artificial delay for each sync, to benchmark slow disks.
    pub sync_delay: Duration,
    /// Size of the segments of the journal beside it.
    pub segment_bytes: u32,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            map_bytes: 1 << 40,
            chunk_bytes: 1 << 20,
            sync_delay: Duration::ZERO,
            segment_bytes: SEGMENT_BYTES,
        }
    }
}
