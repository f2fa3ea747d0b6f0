//! Resolves a queue's dead letter queue: the one that the option `dead_letter_queue` names, or else
//! `<queue>.dlq`.
//!
//! While no queue has the configured name, `<queue>.dlq` receives the dead letters, so none is
//! lost. `moves.rs` moves them.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use crate::ids::QueueId;
use crate::options::Mode;
use crate::queue::Queue;

impl State {
    /// Returns the dead letter queue that `source` names, if it exists and is not a stream.
    #[must_use]
    pub fn named_dead_letter_queue(&self, source: &Queue) -> Option<&Queue> {
        self.queue_named(&source.options.dead_letter_queue)
            .filter(|target| target.options.mode == Mode::Queue)
    }

    /// Returns the queue that receives the dead letters of `source`, unless that is a `.dlq` which
    /// does not exist yet.
    #[must_use]
    pub fn dead_letter_queue(&self, source: &Queue) -> Option<&Queue> {
        self.named_dead_letter_queue(source).or_else(|| self.queue_named(&source.dlq_name()))
    }

    /// Returns the queues that name `target` as their dead letter queue, sorted by name.
    pub fn dead_letter_sources<'a>(&'a self, target: &'a str) -> impl Iterator<Item = &'a Queue> {
        let listed = (!self.dead_letter_sources.is_empty())
            .then(|| self.dead_letter_sources.range((Arc::from(target), Arc::from(""))..));
        listed
            .into_iter()
            .flatten()
            .take_while(move |(named, _)| **named == *target)
            .filter_map(|(_, source)| self.queue_named(source))
    }

    /// Whether naming `target` as the dead letter queue of `source` would create a cycle.
    #[must_use]
    pub fn creates_dead_letter_cycle(&self, source: &str, target: &str) -> bool {
        let next = |name: &&str| {
            self.queue_named(name).map(|queue| queue.options.dead_letter_queue.as_str())
        };
        std::iter::successors(Some(target), next)
            .take(self.dead_letter_sources.len() + 1)
            .any(|name| name == source)
    }

    /// Adds a queue to the index of sources, if it names a dead letter queue.
    pub(super) fn list_dead_letter_source(&mut self, id: QueueId) {
        self.dead_letter_sources.extend(self.queues.get(&id).and_then(listing));
    }

    /// Removes a queue from the index of sources.
    pub(super) fn unlist_dead_letter_source(&mut self, id: QueueId) {
        if let Some(listed) = self.queues.get(&id).and_then(listing) {
            self.dead_letter_sources.remove(&listed);
        }
    }

    /// Rebuilds the index of dead letter sources after loading.
    pub(crate) fn list_dead_letter_sources(&mut self) {
        self.dead_letter_sources = self.all_dead_letter_sources();
    }

    /// Computes the index of sources from all queues.
    pub(super) fn all_dead_letter_sources(&self) -> BTreeSet<(Arc<str>, Arc<str>)> {
        self.queues().filter_map(listing).collect()
    }
}

/// Returns a queue's entry in the index of sources, if it names a dead letter queue.
fn listing(source: &Queue) -> Option<(Arc<str>, Arc<str>)> {
    let target = source.options.dead_letter_queue.as_str();
    (!target.is_empty()).then(|| (target.into(), Arc::clone(&source.name)))
}
