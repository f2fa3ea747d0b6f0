//! SET_RELEASE: an operator ends the wait of a set, as its deadline would. The move and its audit
//! record are one batch.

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
}
