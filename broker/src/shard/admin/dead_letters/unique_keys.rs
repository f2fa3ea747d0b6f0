//! Gives a redriven message its unique key back. If another message holds that key, the dead letter
//! stays where it is.

use qwerq_core::options::{Mode, UniqueUntil};
use qwerq_core::{GroupId, MessageId, Properties, Queue, UniqueKey, Uniqueness};
use qwerq_proto::{ErrorCode, wire};

use crate::shard::admin::Admin;

/// Returns the unique key that a dead letter has in `queue`. A stream has no unique keys.
pub(super) fn key_in<'a>(queue: &Queue, dead_letter: &'a wire::Delivered) -> &'a str {
    if queue.options.mode == Mode::Stream { "" } else { &dead_letter.unique_key }
}

impl Admin<'_> {
    /// Refuses a key that a stored message holds, or an earlier dead letter of the same request.
    /// `id` is that of the dead letter.
    pub(super) fn check_key_is_free(
        &self,
        queue: &Queue,
        key: UniqueKey,
        id: MessageId,
    ) -> Result<(), wire::Error> {
        let pending = self.pending.unique(queue.id, key).map(|(id, _)| id);
        let stored = self.view.dispatch.key_holder(queue, self.view.clock.now(), key);
        let Some(holder) = pending.or(stored.map(|holder| holder.id())) else { return Ok(()) };

        // The key's text may come from a masked field.
        let (name, until) = (&queue.name, queue.options.unique_until);
        let text = if holder == id {
            format!(
                "message {holder} still holds its unique key in another group of `{name}`; redrive \
                 it again when it has {until} there"
            )
        } else {
            format!(
                "message {holder} of `{name}` holds the unique key of message {id}; redrive that \
                 again when the holder has {until}, or purge it"
            )
        };
        Err(ErrorCode::WrongMessageState
            .with(text)
            .detail("queue", &queue.name)
            .detail("state", "duplicate")
            .detail("id", holder))
    }

    /// Gives an admitted message its key. `only` is its only recipient group, if it has one.
    pub(super) fn take_key(
        &mut self,
        queue: &Queue,
        only: Option<GroupId>,
        key: UniqueKey,
        id: MessageId,
        properties: Properties,
    ) -> Uniqueness {
        // The other groups settle such a copy when it arrives, which counts as its start.
        let has_started = only.is_some() && queue.groups().len() > 1;
        if !has_started || queue.options.unique_until == UniqueUntil::Finished {
            self.pending.add_unique(queue.id, key, id, Some(properties));
        }
        Uniqueness { key, id }
    }
}
