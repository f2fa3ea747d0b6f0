//! CONSUME with the role `ROLE_DEAD_LETTERS`: registers a group's dead letter handler, and
//! subscribes to its reports. `dead_letters/reports.rs` creates the reports.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::options::OnExpiry;
use qwerq_core::{Queue, QueueId, SubscriptionKey};
use qwerq_proto::{ErrorCode, wire};

use crate::shard::context::RequestContext;
use crate::shard::lookup::queue_of;
use crate::shard::{Fault, Shard};

impl Shard {
    /// Opens the subscription of a dead letter handler. The inner error is the client's refusal.
    pub(super) fn open_handler(
        &mut self,
        context: RequestContext,
        key: SubscriptionKey,
        queue: QueueId,
        consume: &wire::Consume,
    ) -> Result<Result<wire::ConsumeAck, wire::Error>, Fault> {
        let source = match self.group_to_report(key, queue, consume) {
            Ok(source) => source,
            Err(error) => return Ok(Err(error)),
        };
        if self.state.reports(source.queue, source.group).is_none() {
            // The entry names the next queue id, so earlier new queues must be applied first.
            self.commit()?;
            let body = self.state.add_handler(source.queue, source.group);
            self.audit_log(context).push_change(body);
            self.commit()?;
        }
        Ok(self.join_handler(context, key, source, consume))
    }

    /// Returns the group whose dead letters a request asks for, if it may have a handler.
    fn group_to_report(
        &self,
        key: SubscriptionKey,
        queue: QueueId,
        consume: &wire::Consume,
    ) -> Result<GroupKey, wire::Error> {
        if consume.group.is_empty() && self.is_stream(queue) {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "`{}` is a stream, where only groups have dead letters; name a group",
                consume.queue
            )));
        }
        self.consumer_group(key.session, queue, &consume.group)
    }

    fn join_handler(
        &mut self,
        context: RequestContext,
        key: SubscriptionKey,
        source: GroupKey,
        consume: &wire::Consume,
    ) -> Result<wire::ConsumeAck, wire::Error> {
        // The commit may have deleted the group, if it had expired.
        let gone = || ErrorCode::GroupNotFound.with("the group or its queue was deleted");
        let queue = queue_of(&self.state, &consume.queue)?;
        let group = queue.groups().get(&source.group).ok_or_else(gone)?;
        let reports = self.state.reports(source.queue, source.group).ok_or_else(gone)?;

        let ack = wire::ConsumeAck {
            on_failure: queue.on_failure().word().to_owned(),
            warning: expiry_warning(queue).unwrap_or_default().to_owned(),
            ..super::consume::ack_for(context, queue, group, consume)
        };
        let reports = GroupKey { queue: reports.id, group: reports.group_of_reports().id };
        self.subscribe(key, reports, ack.visibility_timeout_ms, consume)?;
        Ok(ack)
    }
}

/// Returns a warning if the queue or its messages have a time to live, and expiry drops them.
fn expiry_warning(queue: &Queue) -> Option<&'static str> {
    let expires = queue.options.message_ttl_ms != 0 || queue.messages().next_expiry(0).is_some();
    (expires && queue.options.on_expiry == OnExpiry::Drop).then_some(
        "jobs that expire without a failed attempt do not reach the dead letter handler, because \
         the queue's on_expiry is drop; set it to dlq",
    )
}
