//! A connection's publish window, which limits its unconfirmed publishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::limits::ALLOWANCE_BYTES;

use super::budget::{MemoryPermit, Pool};

/// The unconfirmed publishes of a connection.
#[derive(Debug, Default)]
pub struct Window {
    requests: AtomicU32,
    bytes: AtomicU64,
    /// The memory of publishes that fit into the connection's allowance, and so have no permit of
    /// the pool.
    in_allowance: AtomicU64,
}

impl Window {
    /// Admits a publish, or returns `None` if the window is full. A single publish always fits.
    pub fn enter(
        self: &Arc<Window>,
        bytes: u64,
        requests_max: u32,
        bytes_max: u64,
    ) -> Option<PublishPermit> {
        let requests = self.requests.fetch_add(1, Ordering::AcqRel);
        let before = self.bytes.fetch_add(bytes, Ordering::AcqRel);
        let place = PublishPermit {
            window: Arc::clone(self),
            bytes,
            in_allowance: 0,
            reserved: None,
            inbox_permit: None,
        };
        let fits = requests == 0 || (requests < requests_max && before + bytes <= bytes_max);
        fits.then_some(place)
    }
}

/// A publish's share of its connection's window and of the memory budget. Dropping it frees both.
#[derive(Debug)]
pub struct PublishPermit {
    window: Arc<Window>,
    bytes: u64,
    in_allowance: u64,
    reserved: Option<MemoryPermit>,
    /// Its share of the shard's inbox.
    inbox_permit: Option<MemoryPermit>,
}

impl PublishPermit {
    /// Waits until the shard's inbox has room for the publish, unless it fits into the allowance.
    pub(crate) async fn wait_for_inbox(&mut self, at_shard: &Arc<Pool>) {
        if !self.is_in_allowance() {
            self.inbox_permit = Some(at_shard.take(self.bytes).await);
        }
    }

    /// Whether the publish fits into its connection's allowance.
    pub(crate) fn is_in_allowance(&self) -> bool {
        self.reserved.is_none()
    }

    /// Keeps the permit of the publish's frame, and grows it to `memory` bytes. A small publish
    /// needs none.
    pub(crate) fn keep(&mut self, mut reserved: MemoryPermit, memory: u64) {
        if memory <= ALLOWANCE_BYTES {
            return;
        }
        reserved.grow_to(memory);
        self.reserved = Some(reserved);
    }

    /// Reserves memory for the publish. It waits for the pool, unless the publish fits into the
    /// allowance.
    pub(crate) async fn reserve_memory(&mut self, pool: &Arc<Pool>, memory: u64) {
        let before = self.window.in_allowance.fetch_add(memory, Ordering::AcqRel);
        if before + memory <= ALLOWANCE_BYTES {
            self.in_allowance = memory;
        } else {
            self.window.in_allowance.fetch_sub(memory, Ordering::AcqRel);
            self.reserved = Some(pool.take(memory).await);
        }
    }
}

impl Drop for PublishPermit {
    fn drop(&mut self) {
        self.window.requests.fetch_sub(1, Ordering::AcqRel);
        self.window.bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        if self.in_allowance > 0 {
            self.window.in_allowance.fetch_sub(self.in_allowance, Ordering::AcqRel);
        }
    }
}
