//! Locates the queues that hold a source queue's dead letters.

use qwerq_core::{Queue, Seq};
use qwerq_proto::{OWN_DLQ_BASE, name};

use super::View;

impl<'a> View<'a> {
    /// The queue that has a position of the dead letters which a request means by this name, and
    /// the position of its `seq` 0. `None`: it has had no dead letters yet.
    pub(in crate::shard) fn holder(&self, given: &str, position: Seq) -> Option<(&'a Queue, Seq)> {
        let state = self.state;
        let own = state.queue_named(&format!("{}{}", source_name(given), name::DLQ_SUFFIX));
        match state.queue_named(given).and_then(|source| state.named_dead_letter_queue(source)) {
            Some(_) if position >= OWN_DLQ_BASE => own.map(|own| (own, OWN_DLQ_BASE)),
            named => named.or(own).map(|holder| (holder, 0)),
        }
    }

    /// Where the dead letters go on behind the queue that has this position, if they do.
    pub(in crate::shard) fn next_holder_at(&self, given: &str, position: Seq) -> Option<Seq> {
        let (own, base) = self.holder(given, OWN_DLQ_BASE)?;
        (position < base && own.stored_messages() > 0).then_some(base)
    }
}

/// The queue whose dead letters a request means.
pub(in crate::shard) fn source_name(given: &str) -> &str {
    given.strip_suffix(name::DLQ_SUFFIX).unwrap_or(given)
}
