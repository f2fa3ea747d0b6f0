//! The settings of a store.

use std::time::Duration;

use crate::limits::SEGMENT_BYTES;

/// How to open a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// What the store may grow to, in bytes, a multiple of the page size. Address space is
    /// reserved for it, the file stays as small as its contents.
    pub map_bytes: usize,
    /// Bytes of messages that a checkpoint writes at most in one durable transaction, which holds
    /// them in memory until it commits.
    pub chunk_bytes: usize,
    /// How much longer each sync takes than the disk needs: a measurement of slow disks asks for
    /// it.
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
