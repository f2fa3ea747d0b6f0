//! Administration of queues: create, update, purge, delete, describe and list.

use prost::Message;
use qwerq_core::options::{Mode, UnknownWord};
use qwerq_core::{Body, Queue, QueueId, QueueOptions};
use qwerq_proto::ErrorCode;
use qwerq_proto::wire;

use crate::limits::{GROUPS_LISTED_MAX, LISTED_BYTES_MAX, LISTED_WHOLE_BYTES_MAX};
use crate::queue_options::{has_lane_options, merged, options_on_wire};
use crate::session::{Operation, Requester};
use crate::token::Right;

use super::labels::{changed_labels, labels_on_wire};
use crate::shard::Fault;
use crate::shard::admin::Admin;
use crate::shard::admin::contracts::register;
use crate::shard::command::Command;
use crate::shard::connections::reply::{Handled, deferred};
use crate::shard::format::check_options;
use crate::shard::lookup::{check_new_queue, queue_of};

/// Tag and length of a queue in a list.
const QUEUE_TAGS_BYTES: usize = 8;

impl Admin<'_> {
    /// Creates a queue with the broker's defaults.
    pub(in crate::shard) fn create_queue(&mut self, name: &str) -> Result<QueueId, Fault> {
        let body = self.state().create_queue(name, self.parts().config.queue_defaults.clone());
        self.commit_alone(body)?;
        Ok(self.state().queue_named(name).expect("just created").id)
    }

    pub(in crate::shard) fn queue_create(
        &mut self,
        requester: Requester,
        create: &wire::QueueCreate,
    ) -> Handled<wire::QueueInfo> {
        if let Some(body) = self.plan_create(create)? {
            // The command runs again after the commit, and then finds the queue with these options.
            let command = Command::operation(requester, Operation::QueueCreate(create.clone()));
            return deferred(self.wait_for_queue(command, &create.name, body));
        }
        self.follow_policy(&create.name);
        self.queue_info(&create.name)
    }

    pub(in crate::shard) fn plan_create(
        &self,
        create: &wire::QueueCreate,
    ) -> Result<Option<Body>, wire::Error> {
        check_new_queue(&create.name)?;
        let given = create.options.clone().unwrap_or_default();
        match self.state().queue_named(&create.name) {
            None => {
                let options = merged(&self.parts().config.queue_defaults, &given, true)?;
                self.check_dead_letter_queue(&create.name, &options.dead_letter_queue)?;
                check_options(self.parts(), self.state(), &options)?;
                Ok(Some(self.state().create_queue(&create.name, options)))
            }
            Some(queue) if merged(&queue.options, &given, false)? == queue.options => Ok(None),
            Some(_) => Err(ErrorCode::QueueExists
                .with(format!(
                    "queue `{0}` exists with other options; see `qwer-q queue info {0}`, and \
                     change them with `qwer-q queue update {0}`",
                    create.name
                ))
                .detail("queue", &create.name)),
        }
    }

    pub(in crate::shard) fn queue_update(
        &mut self,
        update: &wire::QueueUpdate,
    ) -> Handled<wire::QueueInfo> {
        let (queue, given) =
            (queue_of(self.state(), &update.name)?, update.options.clone().unwrap_or_default());
        let options =
            self.with_labels(self.plan_update(queue, &given)?, &changed_labels(update)?)?;
        self.commit_alone(Body::QueueUpdated { queue: queue.id, options })?;
        self.follow_policy(&update.name);
        self.queue_info(&update.name)
    }

    /// The options that a queue has after an update.
    pub(in crate::shard::admin) fn plan_update(
        &self,
        queue: &Queue,
        given: &wire::QueueOptions,
    ) -> Result<QueueOptions, wire::Error> {
        let options = merged(&queue.options, given, false)?;
        if options.mode != queue.options.mode {
            return Err(ErrorCode::WrongMode
                .with("a queue cannot become a stream, nor a stream a queue; create another one"));
        }
        if queue.is_dlq()
            && (given.on_failure.is_some()
                || given.message_ttl_ms.is_some()
                || given.delay_ms.is_some())
        {
            return Err(ErrorCode::InvalidArgument.with(
                "a dead letter queue retries forever and keeps its letters: on_failure, \
                    message_ttl and delay do not apply to it",
            ));
        }
        if let Some(source) = queue.source_name().filter(|_| has_lane_options(&options)) {
            let text = format!(
                "a dead letter queue ignores lanes; set the lane options on `{source}`, where \
                 they apply to a redrive"
            );
            return Err(ErrorCode::InvalidArgument.with(text));
        }
        if let Some(source) = queue.source_name().filter(|_| options.keep_finished_ms != 0) {
            let text = format!(
                "a dead letter queue keeps no records; set keep_finished on `{source}`, which \
                 then records its dead letters"
            );
            return Err(ErrorCode::InvalidArgument.with(text));
        }
        self.check_field_options(queue, &options)?;
        self.check_rules(queue, options.rules)?;
        check_options(self.parts(), self.state(), &options)?;
        self.check_dead_letter_queue(&queue.name, &options.dead_letter_queue)?;
        Ok(options)
    }

    /// Lets connections know how to read a queue's payloads.
    pub(in crate::shard::admin) fn follow_policy(&self, name: &str) {
        if let Some(queue) = self.state().queue_named(name) {
            self.parts().policies.set(name, Some(&queue.options));
            self.parts().registry.set_rules(name, queue.options.rules);
        }
    }

    pub(in crate::shard) fn queue_delete(
        &mut self,
        requester: Requester,
        name: &str,
    ) -> Handled<wire::Done> {
        let queue = queue_of(self.state(), name)?.id;
        self.commit_alone(Body::QueueDeleted { queue })?;
        self.note_removal(requester, name, "a queue was deleted");
        self.forget_activity(queue);
        self.parts().metrics.forget_queue(name);
        self.parts().registry.remove(name);
        self.parts().policies.set(name, None);
        self.end_subscriptions();
        Ok(wire::Done::default())
    }

    pub(in crate::shard) fn queue_purge(
        &mut self,
        requester: Requester,
        name: &str,
    ) -> Handled<wire::Purged> {
        // Pending messages go into the queue first, so that a purge takes everything that was sent
        // before it.
        self.commit()?;
        let queue = queue_of(self.state(), name)?;
        let (id, messages) = (queue.id, queue.stored_messages());
        let body =
            Body::Purged { queue: id, to: queue.next_seq(), delayed_to: queue.next_delayed() };
        self.forget_keys_of_dead_letters(id)?;
        self.commit_alone(body)?;
        self.note_removal(requester, name, "a queue was purged");
        Ok(wire::Purged { messages, next_seq: None, searched: None })
    }

    pub(in crate::shard) fn records_purge(
        &mut self,
        requester: Requester,
        name: &str,
    ) -> Handled<wire::Purged> {
        // The purge also takes the records of all that was acknowledged before it.
        self.commit()?;
        let Some(stream) = self.state().records(queue_of(self.state(), name)?) else {
            return Ok(wire::Purged::default());
        };
        let messages = stream.messages().count();
        let body = Body::Purged { queue: stream.id, to: stream.next_seq(), delayed_to: 0 };
        self.commit_change(body)?;
        self.note_removal(requester, name, "the records of a queue were purged");
        Ok(wire::Purged { messages, ..wire::Purged::default() })
    }

    /// Logs who has removed data for good.
    fn note_removal(&self, requester: Requester, queue: &str, what: &str) {
        let by = self.sessions().get(requester.session).map(|session| session.caller.to_string());
        tracing::info!(queue, by, "{what}");
    }

    pub(in crate::shard) fn queue_info(&self, name: &str) -> Handled<wire::QueueInfo> {
        Ok(self.info(queue_of(self.state(), name)?))
    }

    /// The requested queues that the caller may see. A long list comes in pages, because the shard
    /// does nothing else while it builds one.
    pub(in crate::shard) fn queue_list(
        &self,
        requester: Requester,
        list: &wire::QueueList,
    ) -> Handled<wire::QueueListResponse> {
        let who = self.who(requester)?;
        let mode = Some(&list.mode).filter(|mode| !mode.is_empty());
        let mode: Option<Mode> = mode
            .map(|mode| mode.parse())
            .transpose()
            .map_err(|error: UnknownWord| ErrorCode::InvalidArgument.with(error.to_string()))?;
        let limit = match list.limit {
            0 => usize::MAX,
            limit => usize::try_from(limit).expect("32 bits fit"),
        };
        let mut found = self
            .state()
            .queues_after(&list.after)
            .filter(|queue| {
                queue.name.contains(&list.search)
                    && mode.is_none_or(|mode| queue.options.mode == mode)
            })
            .filter(|queue| who.may(Right::Look, &queue.name));
        let (mut queues, mut controls, mut labels, mut bytes) =
            (Vec::new(), Vec::new(), Vec::new(), 0);
        let config = &self.parts().config;
        let defaults =
            list.with_setup.then(|| options_on_wire(&config.queue_defaults, config.schema_mode));
        let bytes_max = if list.limit == 0 && list.after.is_empty() {
            LISTED_WHOLE_BYTES_MAX
        } else {
            LISTED_BYTES_MAX
        };
        // The answer ends before it outgrows a frame. The first queue fits whatever it has.
        while queues.len() < limit
            && let Some(queue) = found.next()
        {
            let info = self.info(queue);
            let set = Some(self.controls_of(queue))
                .filter(|set| set.pause.is_some() || !set.groups.is_empty());
            bytes += info.encoded_len()
                + QUEUE_TAGS_BYTES
                + set.as_ref().map_or(0, |set| set.encoded_len() + QUEUE_TAGS_BYTES);
            let own_labels = list.with_setup.then(|| labels_on_wire(queue)).flatten();
            bytes +=
                own_labels.as_ref().map_or(0, |labels| labels.encoded_len() + QUEUE_TAGS_BYTES);
            if bytes > bytes_max && !queues.is_empty() {
                let next = queues
                    .last()
                    .map_or_else(String::new, |queue: &wire::QueueInfo| queue.name.clone());
                return Ok(wire::QueueListResponse { queues, next, controls, labels, defaults });
            }
            queues.push(info);
            controls.extend(set);
            labels.extend(own_labels);
        }
        let is_more = found.next().is_some();
        let next =
            queues.last().filter(|_| is_more).map_or_else(String::new, |queue| queue.name.clone());
        Ok(wire::QueueListResponse { queues, next, controls, labels, defaults })
    }

    fn info(&self, queue: &Queue) -> wire::QueueInfo {
        let figures = self.figures(queue);
        let groups =
            figures.groups.into_iter().take(GROUPS_LISTED_MAX).map(|group| wire::GroupInfo {
                name: group.name,
                ack_floor: group.ack_floor,
                lag: group.lag,
                in_flight: group.in_flight,
                backing_off: group.backing_off,
                consumers: u32::try_from(group.consumers).unwrap_or(u32::MAX),
                blocked_keys: group.blocked_keys,
            });
        wire::QueueInfo {
            name: queue.name.to_string(),
            options: Some(options_on_wire(&queue.options, self.parts().config.schema_mode)),
            depth: figures.depth,
            bytes: figures.bytes,
            ready: figures.ready,
            delayed: figures.delayed,
            backing_off: figures.backing_off,
            in_flight: figures.in_flight,
            next_seq: queue.next_seq(),
            first_seq: queue.first_seq(),
            groups: groups.collect(),
            contract: queue
                .schemas()
                .active()
                .map(|record| register::version_on_wire(queue, record)),
            created_at_ms: self.clock().wall_at(queue.created_at),
            oldest_wait_ms: self.oldest_wait_ms(queue),
            unmatched: figures.activity.unmatched_kept + figures.activity.unmatched_dropped.count,
            unmatched_dropped: figures.activity.unmatched_dropped.count,
            records: self.records_info(queue),
        }
    }
}
