//! Creates, updates and deletes queues.

use qwerq_core::options::{OnFull, UniqueUntil};
use qwerq_core::wire_options::{has_lane_options, merged};
use qwerq_core::{Body, Format, Queue, QueueId, QueueOptions};
use qwerq_proto::{ErrorCode, wire};

use super::backoff::with_both_ends;
use super::labels::changed_labels;
use crate::session::{Operation, Requester};
use crate::shard::Fault;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::command::Command;
use crate::shard::connections::reply::{Handled, deferred};
use crate::shard::lookup::{check_new_queue, queue_of};

impl Committer<'_> {
    /// Creates a queue with the broker's defaults.
    pub(in crate::shard) fn create_queue(&mut self, name: &str) -> Result<QueueId, Fault> {
        let body = self.state().create_queue(name, self.deps().config.queue_defaults.clone());
        self.commit_alone(body)?;
        Ok(self.state().queue_named(name).expect("just created").id)
    }

    pub(in crate::shard) fn queue_create(
        &mut self,
        requester: Requester,
        create: &wire::QueueCreate,
    ) -> Handled<wire::QueueInfo> {
        if let Some(body) = self.planner().plan_create(create)? {
            // The command runs again after the commit, and then finds the queue with these options.
            let command = Command::operation(requester, Operation::QueueCreate(create.clone()));
            return deferred(self.wait_for_queue(command, &create.name, body));
        }
        self.planner().follow_policy(&create.name);
        self.view().queue_info(&create.name)
    }

    pub(in crate::shard) fn queue_update(
        &mut self,
        update: &wire::QueueUpdate,
    ) -> Handled<wire::QueueInfo> {
        if update.changes_mode {
            // The batch may hold the queue's first message.
            self.commit()?;
        }
        let queue = queue_of(self.state(), &update.name)?;
        let given = update.options.clone().unwrap_or_default();
        let options = self.planner().plan_options(queue, &given, update.changes_mode)?;
        let options = self.planner().with_labels(options, &changed_labels(update)?)?;

        self.commit_alone(Body::QueueUpdated { queue: queue.id, options })?;
        self.planner().follow_policy(&update.name);
        self.view().queue_info(&update.name)
    }

    pub(in crate::shard) fn queue_delete(
        &mut self,
        requester: Requester,
        name: &str,
    ) -> Handled<wire::Done> {
        // Commit first, so that the check sees all earlier dead letters.
        self.commit()?;
        self.admin().check_no_dead_letter_is_masked(name)?;
        let Queue { id: queue, ref options, .. } = *queue_of(self.state(), name)?;
        let is_copy = !options.origin.is_empty();
        self.commit_alone(Body::QueueDeleted { queue })?;
        self.planner().note_removal(requester, name, "a queue was deleted");
        self.forget_activity(queue);
        self.deps().metrics.forget_queue(name);
        self.deps().metrics.deleted_copies.note(name, is_copy);
        self.deps().calls.forget_misreads(name);
        self.deps().registry.remove(name);
        self.deps().policies.set(name, None);
        self.end_subscriptions();
        Ok(wire::Done::default())
    }
}

impl Planner<'_> {
    pub(in crate::shard) fn plan_create(
        &self,
        create: &wire::QueueCreate,
    ) -> Result<Option<Body>, wire::Error> {
        check_new_queue(&create.name)?;
        let given = create.options.clone().unwrap_or_default();
        match self.view.state.queue_named(&create.name) {
            None => {
                let options = changed(&self.view.deps.config.queue_defaults, &given, true)?;
                self.check_format(&given)?;
                self.check_dead_letter_queue(&create.name, &options.dead_letter_queue)?;
                Ok(Some(self.view.state.create_queue(&create.name, options)))
            }
            Some(queue) if changed(&queue.options, &given, false)? == queue.options => Ok(None),
            Some(_) => Err(ErrorCode::QueueExists
                .with(format!(
                    "queue `{0}` exists with other options; see `qwer-q queue info {0}`, and \
                     change them with `qwer-q queue update {0}`",
                    create.name
                ))
                .detail("queue", &create.name)),
        }
    }

    /// The options that a queue has after an update that keeps its mode.
    pub(in crate::shard::admin) fn plan_update(
        &self,
        queue: &Queue,
        given: &wire::QueueOptions,
    ) -> Result<QueueOptions, wire::Error> {
        self.plan_options(queue, given, false)
    }

    fn plan_options(
        &self,
        queue: &Queue,
        given: &wire::QueueOptions,
        may_change_mode: bool,
    ) -> Result<QueueOptions, wire::Error> {
        let options = changed(&queue.options, given, false)?;
        if options.mode != queue.options.mode {
            if !may_change_mode {
                let text =
                    "a queue cannot become a stream, nor a stream a queue; create another one";
                return Err(ErrorCode::WrongMode.with(text));
            }
            self.check_mode_can_change(queue)?;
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

        self.check_format(given)?;
        self.check_field_options(queue, &options)?;
        self.check_rules(queue, options.rules)?;
        self.check_dead_letter_queue(&queue.name, &options.dead_letter_queue)?;
        Ok(options)
    }

    /// Refuses the values that a cluster cannot store before its gate.
    fn check_format(&self, given: &wire::QueueOptions) -> Result<(), wire::Error> {
        let format = self.view.state.format();
        let (field, what) = if format < Format::UNIQUE_KEYS
            && given.unique_until() == UniqueUntil::Finished.word()
        {
            ("unique_until", "keep unique keys until their messages have finished")
        } else if format < Format::DROP_SETTLED && given.on_full() == OnFull::DropSettled.word() {
            ("on_full", "store on_full = drop-settled")
        } else {
            return Ok(());
        };
        let text = format!("the cluster cannot {what} yet; upgrade all its nodes");
        Err(ErrorCode::Unsupported.with(text).detail("field", field))
    }

    /// Shares a queue's validation settings with the connections.
    pub(in crate::shard::admin) fn follow_policy(&self, name: &str) {
        if let Some(queue) = self.view.state.queue_named(name) {
            self.view.deps.policies.set(name, Some(&queue.options));
            self.view.deps.registry.set_rules(name, queue.options.rules);
        }
    }

    /// Logs who permanently removed data.
    pub(super) fn note_removal(&self, requester: Requester, queue: &str, what: &str) {
        let by =
            self.view.sessions.get(requester.session).map(|session| session.caller.to_string());
        tracing::info!(queue, by, "{what}");
    }
}

/// Returns `base` with the options of a request, which may set only one end of the backoff.
fn changed(
    base: &QueueOptions,
    given: &wire::QueueOptions,
    is_new: bool,
) -> Result<QueueOptions, wire::Error> {
    let stored_ms = (base.retry_backoff_first_ms, base.retry_backoff_max_ms);
    merged(base, &with_both_ends(given, stored_ms), is_new)
}
