//! Changes registered versions: activates one again, retires one, or deletes the whole contract.

use qwerq_core::{Body, QueueId};
use qwerq_definition::rule::Protected;
use qwerq_proto::{ErrorCode, Opcode, encode_frame, wire};

use super::register::{check_contract, report};
use crate::change::version::stored_version;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::draft::ContractChange;
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::connections::sessions::Session;
use crate::shard::inspect::contracts::{no_such_version, version_on_wire};
use crate::shard::lookup::queue_of;

impl Committer<'_> {
    pub(in crate::shard) fn schema_activate(
        &mut self,
        select: &wire::SchemaSelect,
        protected: Protected,
        review: &mut Review,
    ) -> Handled<wire::SchemaResponse> {
        self.commit()?;
        let queue = queue_of(self.state(), &select.queue)?;
        let id = queue.id;
        let registered = self.deps().registry.get(&queue.name).unwrap_or_default();
        let version =
            queue.schemas().version(select.version).and_then(|it| stored_version(&registered, it));
        let version = version.ok_or_else(|| no_such_version(queue, select.version))?;

        let edit = wire::QueueEdit { queue: select.queue.clone(), ..Default::default() };
        let draft = self.planner().draft(&edit, ContractChange::Activate(version))?;
        let case = self.judge_one(draft, Some(protected), review)?;
        check_contract(&case, select.force)?;
        self.commit_changes(std::slice::from_ref(&case.change), &[])?;
        let version = self.planner().selected(id, select.version).version;
        Ok(wire::SchemaResponse { version, ..report(&case) })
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
    fn notify_schema_changed(&mut self, id: QueueId) {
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
        let edit = wire::QueueEdit { queue: name.to_owned(), ..Default::default() };
        let draft = self.planner().draft(&edit, ContractChange::Delete)?;
        self.change(draft, false, &mut Review::default())?;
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
