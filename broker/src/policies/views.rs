//! Caches queue options and labels for front ends, to save a round trip to the shard on each
//! request.
//!
//! Only the shard adds and forgets views, and only while it leads. It forgets one before it answers
//! the request that changed the queue.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};

use qwerq_core::options::Labels;
use qwerq_proto::wire;

/// A queue's name, options and labels, as front ends see them.
#[derive(Debug, Clone, PartialEq)]
pub struct QueueView {
    /// Its name.
    pub name: Arc<str>,
    /// When it was created.
    pub created_at_ms: u64,
    /// All effective options.
    pub options: wire::QueueOptions,
    /// The labels that front ends store with the queue.
    pub labels: Labels,
}

impl QueueView {
    /// Whether a message that breaks the contract becomes a dead letter.
    #[must_use]
    pub fn dead_letters_invalid(&self) -> bool {
        self.options.on_invalid() == "dlq"
    }
}

#[derive(Debug, Default)]
pub(crate) struct Views(RwLock<HashMap<Arc<str>, Arc<QueueView>>>);

impl Views {
    pub(crate) fn get(&self, queue: &str) -> Option<Arc<QueueView>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(queue).cloned()
    }

    pub(crate) fn add(&self, view: Arc<QueueView>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).insert(Arc::clone(&view.name), view);
    }

    pub(super) fn forget(&self, queue: &str) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).remove(queue);
    }

    pub(crate) fn clear(&self) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).clear();
    }
}
