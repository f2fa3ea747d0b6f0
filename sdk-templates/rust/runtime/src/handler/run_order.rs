//! The order of the key runs in a batch.

use std::collections::HashSet;

use crate::lease::delivery::Delivery;

/// Checks that a batch has no gap in a key run.
#[derive(Debug, Default)]
pub(crate) struct RunOrder {
    /// The newest message with an ordering key. The next one usually follows it.
    last: Option<u64>,
    /// The messages at which other runs were interrupted.
    tails: HashSet<u64>,
}

impl RunOrder {
    /// Whether a message begins a run, or follows one that was added.
    pub(crate) fn allows(&self, delivery: &Delivery) -> bool {
        delivery.follows.is_none_or(|seq| self.last == Some(seq) || self.tails.contains(&seq))
    }

    pub(crate) fn add(&mut self, delivery: &Delivery) {
        if delivery.ordering_key.is_some()
            && let Some(previous) = self.last.replace(delivery.seq)
            && delivery.follows != Some(previous)
        {
            self.tails.insert(previous);
        }
    }
}
