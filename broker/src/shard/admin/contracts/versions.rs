//! Changes registered versions: activates one again, retires one, or deletes the whole contract.

use qwerq_core::{Body, QueueId};
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use super::compatibility::{Progress, refusal};
use super::register::compare_first;
use super::value_rules::with_rules;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::queues::field_options::check_needs_no_contract;
use crate::shard::command::{ActivateCommand, Compare};
use crate::shard::connections::reply::Handled;
use crate::shard::connections::sessions::Session;
use crate::shard::inspect::contracts::{no_such_version, version_on_wire};
use crate::shard::lookup::queue_of;

impl Committer<'_> {
    pub(in crate::shard) fn schema_activate(
        &mut self,
        mut command: ActivateCommand,
    ) -> Handled<wire::SchemaResponse> {
        let wanted = command.check.wanted.take();
        let select = &command.select;
        let queue = queue_of(self.state(), &select.queue)?;
        let version = queue
            .schemas()
            .version(select.version)
            .ok_or_else(|| no_such_version(queue, select.version))?;
        self.planner().check_version_suits_dead_letters(queue, version)?;
        self.planner().check_version_keeps_fields(queue, select.version)?;
        self.planner().check_version_rules(queue, select.version)?;
        self.planner().check_version_keeps_filters(
            queue,
            select.version,
            &command.check.filters,
            select.force,
        )?;
        let contract = self.deps().registry.get(&queue.name).unwrap_or_default();
        let selected = contract
            .version(select.version)
            .ok_or_else(|| no_such_version(queue, select.version))?;
        let checked = match self.planner().check(
            queue,
            Some(select.version),
            &selected.contract,
            command.protected,
            queue.options.rules,
            &command.check,
        ) {
            Progress::Done(checked) => checked,
            Progress::Compare(bases, readers) => {
                let candidate = Some(self.planner().candidate(queue, select.version));
                return compare_first(wanted, Compare { candidate, bases, readers });
            }
        };
        self.planner().check_version_accepts_schedules(queue, select.version)?;
        let clients = self.planner().clients_hit(
            queue,
            &version.fingerprint,
            &checked,
            command.protected,
            self.clock().now(),
        );
        if let Some(error) = refusal(queue, &checked, clients).filter(|_| !select.force) {
            return Err(error.into());
        }

        let id = queue.id;
        let response = with_rules(checked.on_wire(queue), &selected.contract, queue.options.rules);
        if queue.schemas().active().is_none_or(|active| active.version != select.version) {
            self.commit()?;
            self.push_change(Body::SchemaActive { queue: id, version: select.version });
            self.push_schedule_bodies(id, &selected.contract)?;
            self.commit()?;
            self.follow_active(id, select.version);
        }
        let wire::SchemaResponse { version, existed, .. } =
            self.planner().selected(id, select.version);
        Ok(wire::SchemaResponse { version, existed, ..response })
    }

    /// Updates the registry and notifies the connections after a registered version has become
    /// active.
    pub(in crate::shard::admin) fn follow_active(&mut self, id: QueueId, version: u32) {
        let queue = self.state().queue(id).expect("the caller has just found it");
        self.deps().registry.activate(&queue.name, Some(version));
        self.mark_contract(id, version);
        self.notify_schema_changed(id);
    }

    /// Sends SCHEMA_CHANGED to the connections that have asked for it.
    pub(in crate::shard::admin) fn notify_schema_changed(&mut self, id: QueueId) {
        let queue = self.state().queue(id).expect("the caller has just changed it");
        let listens = |session: &Session| {
            session.schema_events && session.caller.principal.knows(&queue.name)
        };
        let listeners: Vec<_> = self
            .view()
            .sessions
            .iter()
            .filter(|(_, session)| listens(session))
            .map(|(id, _)| id)
            .collect();
        let Some(active) = queue.schemas().active().filter(|_| !listeners.is_empty()) else {
            return;
        };

        let changed = wire::SchemaChanged { version: Some(version_on_wire(queue, active)) };
        for session in listeners {
            self.notify(session, |out| encode_frame(out, Opcode::SchemaChanged, None, &changed));
        }
    }

    pub(in crate::shard) fn schema_retire(
        &mut self,
        select: &wire::SchemaSelect,
    ) -> Handled<wire::SchemaResponse> {
        let queue = queue_of(self.state(), &select.queue)?;
        let version = select.version;
        queue.schemas().version(version).ok_or_else(|| no_such_version(queue, version))?;
        if queue.schemas().active().is_some_and(|active| active.version == version) {
            let text = format!(
                "version {version} is the active one of `{}`; register another or roll back to \
                 one, then retire it",
                queue.name
            );
            return Err(ErrorCode::InvalidArgument.with(text).detail("queue", &queue.name).into());
        }
        let id = queue.id;
        self.commit_alone(Body::SchemaRetired { queue: id, version })?;
        self.deps().registry.retire(&select.queue, version);
        Ok(self.planner().selected(id, version))
    }

    pub(in crate::shard) fn schema_delete(&mut self, name: &str) -> Handled<wire::Done> {
        // Commit first, so that the checks see all earlier publishes.
        self.commit()?;
        self.admin().check_masks_are_unused(name)?;
        let queue = queue_of(self.state(), name)?;
        if queue.schemas().versions().is_empty() {
            return Err(no_such_version(queue, 0).into());
        }
        check_needs_no_contract(queue)?;
        self.planner().check_has_no_filters(queue)?;
        self.planner().check_dead_letters_need_no_contract(queue)?;
        self.commit_alone(Body::SchemaDeleted { queue: queue.id })?;
        if self.deps().registry.remove(name).is_some_and(|contract| contract.has_masks()) {
            self.deps().metrics.forget_refusals(name);
        }
        Ok(wire::Done::default())
    }
}

impl Planner<'_> {
    fn selected(&self, id: QueueId, version: u32) -> wire::SchemaResponse {
        let queue = self.view.state.queue(id).expect("the caller has just found it");
        let record = queue.schemas().version(version).expect("the caller has just found it");
        wire::SchemaResponse {
            version: Some(version_on_wire(queue, record)),
            existed: true,
            ..wire::SchemaResponse::default()
        }
    }
}
