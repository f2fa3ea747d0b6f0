//! SET_RELEASE and DELAYED_RUN: an operator ends the wait of a set or of a delayed message, as its
//! deadline would. The move and its audit record are one batch.

use qwerq_core::stored::Fields;
use qwerq_core::{DelayedKey, MessageId, QueueId, Space};
use qwerq_proto::{ErrorCode, excerpt, wire};

use crate::session::Action;
use crate::shard::admin::committer::Committer;
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::queue_of;
use crate::shard::publish::relations::wire_parts;

impl Committer<'_> {
    pub(in crate::shard) fn release_set(
        &mut self,
        request: &wire::SetRelease,
    ) -> Handled<wire::Parts> {
        // A pending entry may end a part, or remove the message.
        self.commit()?;
        let queue = queue_of(self.state(), &request.queue)?;
        let holder = queue.delayed().holder(&request.delay_key, self.clock().now());
        let found = holder
            .and_then(|key| Some((key, queue.delayed().get(key)?, queue.relations().set(key)?)));
        let Some((key, message, set)) = found else {
            let text = format!(
                "no message of queue `{}` waits for parts under the delay key `{}`",
                queue.name,
                excerpt(&request.delay_key)
            );
            return Err(ErrorCode::MessageNotFound.with(text).detail("queue", &queue.name).into());
        };

        self.push_due(queue.id, key, message)?;
        let after = if set.is_unmet() { "dead letter" } else { "due" };
        self.push_record(wire::AuditRecord {
            action: Action::SetRelease.name().to_owned(),
            queue: request.queue.clone(),
            values: vec![
                value("id", "", set.id),
                value("state", "delayed", after),
                value("missing", "", set.tally().missing()),
            ],
            ..wire::AuditRecord::default()
        });
        self.commit()?;
        Ok(wire_parts(&set))
    }

    /// Makes a delayed message due now. Returns `false` if it is no longer delayed.
    pub(in crate::shard) fn run_delayed(&mut self, id: QueueId, key: DelayedKey) -> Handled<bool> {
        // A pending entry may remove it.
        self.commit()?;
        let Some(queue) = self.state().queue(id) else { return Ok(false) };
        let Some(message) = queue.delayed().get(key) else { return Ok(false) };
        let name = queue.name.to_string();
        if queue.relations().set(key).is_some() {
            let text = format!(
                "this message of `{name}` waits for its parts; `qwer-q message release` runs it \
                 without them"
            );
            let error = ErrorCode::WrongMessageState.with(text);
            return Err(error.detail("queue", name).detail("state", "delayed").into());
        }

        let read_id = |stored: &[u8]| Fields::of(stored).id().map(MessageId);
        let read = self.reader().read_message((id, Space::Delayed), key.number, read_id)?;
        let Some(message_id) = read.flatten() else { return Ok(false) };
        self.push_due(id, key, message)?;
        self.push_record(wire::AuditRecord {
            action: Action::DelayedRun.name().to_owned(),
            queue: name,
            values: vec![value("id", "", message_id), value("state", "delayed", "due")],
            ..wire::AuditRecord::default()
        });
        self.commit()?;
        Ok(true)
    }
}
