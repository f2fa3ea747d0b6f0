//! Finds the message that holds a unique key, for EXPLAIN and FIND.

use qwerq_core::dispatch::KeyHolder;
use qwerq_core::stored::Fields;
use qwerq_core::{Millis, QueueId, Space, UniqueKey};

use super::Reader;
use crate::shard::Fault;
use crate::shard::screen::Screen;

/// The holder of a unique key, with facts from its stored form.
pub(super) struct FoundHolder {
    pub(super) holder: KeyHolder,
    pub(super) published_at: Millis,
    /// The size of its stored form.
    pub(super) bytes: usize,
}

impl Reader<'_> {
    /// Returns the message that holds a unique key. A key that comes from a masked field counts as
    /// free, because the reply would otherwise confirm a guess.
    pub(super) fn key_holder(
        &mut self,
        id: QueueId,
        screen: &Screen,
        text: &str,
    ) -> Result<Option<FoundHolder>, Fault> {
        let view = self.view;
        let Some((queue, key)) = view.state.queue(id).zip(UniqueKey::of(text)) else {
            return Ok(None);
        };
        let Some(holder) = view.dispatch.key_holder(queue, view.clock.now(), key) else {
            return Ok(None);
        };

        let (space, number) = match holder {
            KeyHolder::Queued(_, seq) => (Space::Live, seq),
            KeyHolder::Delayed(_, place) => (Space::Delayed, place.number),
        };
        let read = |stored: &[u8]| {
            let published_at = Fields::of(stored).published_at();
            let found = FoundHolder { holder, published_at, bytes: stored.len() };
            (!screen.hides_key(&queue.name, stored, text)).then_some(found)
        };
        Ok(self.read_message((id, space), number, read)?.flatten())
    }
}
