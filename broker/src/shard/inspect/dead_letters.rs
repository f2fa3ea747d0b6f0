//! Locates the queues that hold a source queue's dead letters.

use qwerq_core::{Queue, Seq};
use qwerq_proto::{OWN_DLQ_BASE, name};

use super::View;

impl<'a> View<'a> {
    /// Returns the queue that holds `position` of the dead letters of `given`, and the position of
    /// its `seq` 0. Returns `None` if there have been no dead letters yet.
    pub(in crate::shard) fn holder(&self, given: &str, position: Seq) -> Option<(&'a Queue, Seq)> {
        let state = self.state;
        let own = state.queue_named(&format!("{}{}", source_name(given), name::DLQ_SUFFIX));
        match state.queue_named(given).and_then(|source| state.named_dead_letter_queue(source)) {
            Some(_) if position >= OWN_DLQ_BASE => own.map(|own| (own, OWN_DLQ_BASE)),
            named => named.or(own).map(|holder| (holder, 0)),
        }
    }

    /// Returns the position at which the dead letters continue in the `.dlq`, if `position` is in
    /// the named queue and the `.dlq` has messages.
    pub(in crate::shard) fn next_holder_at(&self, given: &str, position: Seq) -> Option<Seq> {
        let (own, base) = self.holder(given, OWN_DLQ_BASE)?;
        (position < base && own.stored_messages() > 0).then_some(base)
    }
}

/// Returns the source queue of the dead letters that a request names.
pub(in crate::shard) fn source_name(given: &str) -> &str {
    given.strip_suffix(name::DLQ_SUFFIX).unwrap_or(given)
}
