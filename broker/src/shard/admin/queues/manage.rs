//! Creates, updates and deletes queues.

use qwerq_core::options::Mode;
use qwerq_core::{Body, Queue};
use qwerq_proto::{ErrorCode, wire};

use crate::change::edit::{self, check_label_text};
use crate::session::{Operation, Requester};
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::draft::ContractChange;
use crate::shard::change::Review;
use crate::shard::command::Command;
use crate::shard::connections::reply::{Handled, deferred};
use crate::shard::lookup::{check_new_queue, queue_of};

impl Committer<'_> {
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
        review: &mut Review,
    ) -> Handled<wire::QueueInfo> {
        // The batch may hold the queue's first message.
        self.commit()?;
        let mut edit = self.planner().options_edit(
            &update.name,
            update.options.as_ref(),
            update.changes_mode,
        )?;
        check_label_text(&update.labels)?;
        edit.labels.clone_from(&update.labels);
        edit.removed_labels.clone_from(&update.removed_labels);
        let draft = self.planner().draft(&edit, ContractChange::Keep)?;
        self.change(draft, update.refuses_harm, review)?;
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
        self.deps().registry.set_origin(name, "");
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
                let mut options = edit::options(&self.view.queue_defaults(), &given, true)?;
                self.view.fit_to_format(&mut options, Some(&given))?;
                self.check_new_link(&create.name, &options)?;
                Ok(Some(self.view.state.create_queue(&create.name, options)))
            }
            Some(queue) if edit::options(&queue.options, &given, false)? == queue.options => {
                Ok(None)
            }
            Some(_) => Err(ErrorCode::QueueExists
                .with(format!(
                    "queue `{0}` exists with other options; see `qwer-q queue info {0}`, and \
                     change them with `qwer-q queue update {0}`",
                    create.name
                ))
                .detail("queue", &create.name)),
        }
    }

    /// Returns the edit that sets options of an existing queue.
    pub(in crate::shard::admin) fn options_edit(
        &self,
        name: &str,
        given: Option<&wire::QueueOptions>,
        may_change_mode: bool,
    ) -> Result<wire::QueueEdit, wire::Error> {
        let mode = queue_of(self.view.state, name)?.options.mode;
        let new_mode = given.and_then(|given| given.mode().parse::<Mode>().ok());
        if new_mode.is_some_and(|new| new != mode) && !may_change_mode {
            let text = "a queue cannot become a stream, nor a stream a queue; create another one";
            return Err(ErrorCode::WrongMode.with(text));
        }
        Ok(wire::QueueEdit {
            queue: name.to_owned(),
            options: given.cloned(),
            ..Default::default()
        })
    }

    /// Shares a queue's validation settings with the connections.
    pub(in crate::shard::admin) fn follow_policy(&self, name: &str) {
        if let Some(queue) = self.view.state.queue_named(name) {
            self.view.deps.policies.set(name, Some(&queue.options));
            self.view.deps.registry.set_rules(name, queue.options.rules);
            self.view.deps.registry.set_origin(name, &queue.options.origin);
        }
    }

    /// Logs who permanently removed data.
    pub(super) fn note_removal(&self, requester: Requester, queue: &str, what: &str) {
        let by =
            self.view.sessions.get(requester.session).map(|session| session.caller.to_string());
        tracing::info!(queue, by, "{what}");
    }
}
