//! A concurrency limit that several workers share.
//!
//! The broker sends the workers of one limit only as many messages as they can run. The client
//! enforces the limit with a fair semaphore. Each worker waits for at most one slot at a time, so
//! the workers take turns.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

use crate::consume::subscription::PREFETCH_MAX;

static NEXT_ID: AtomicU32 = AtomicU32::new(1);

/// Limits how many handlers of several workers run at once. Clones share the same slots.
///
/// The workers' queues take turns. Waiting for a slot uses up neither an attempt nor any of the
/// handler's timeout. See [`App::worker_limited`](crate::App::worker_limited), or
/// [`App::concurrency`](crate::App::concurrency) to limit a whole app.
#[derive(Debug, Clone)]
pub struct SharedLimit {
    pub(crate) id: u32,
    pub(crate) size: u32,
    slots: Arc<Semaphore>,
}

/// The permission to run one handler. Dropping it frees the slot.
pub(crate) type Slot = OwnedSemaphorePermit;

impl SharedLimit {
    /// Creates a limit of `size` concurrent handlers, up to 65,536.
    ///
    /// # Panics
    /// Panics if `size` is 0.
    #[must_use]
    #[track_caller]
    pub fn new(size: u32) -> SharedLimit {
        assert!(size > 0, "a concurrency limit must be at least 1");
        let size = size.min(PREFETCH_MAX);
        SharedLimit {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            size,
            slots: Arc::new(Semaphore::new(size as usize)),
        }
    }

    /// Takes a free slot. No slot is free while another worker waits.
    pub(crate) fn try_acquire(&self) -> Option<Slot> {
        Arc::clone(&self.slots).try_acquire_owned().ok()
    }
}

type Acquiring = Pin<Box<dyn Future<Output = Result<Slot, AcquireError>> + Send>>;

/// A worker's request for its next slot. It keeps its place in line when a wait is cancelled.
#[derive(Default)]
pub(crate) struct SlotRequest {
    pending: Option<Acquiring>,
    granted: Option<Slot>,
}

impl SlotRequest {
    /// Waits until [`SlotRequest::take`] has a slot. Cancel safe.
    pub(crate) async fn wait(&mut self, limit: &SharedLimit) {
        if self.granted.is_none() {
            let pending = self
                .pending
                .get_or_insert_with(|| Box::pin(Arc::clone(&limit.slots).acquire_owned()));
            self.granted = Some(pending.await.expect("the semaphore is never closed"));
            self.pending = None;
        }
    }

    /// Takes the slot, if one was granted.
    pub(crate) fn take(&mut self) -> Option<Slot> {
        self.granted.take()
    }
}
