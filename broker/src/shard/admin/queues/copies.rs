//! QUEUE_COPY: creates a queue with the options, contract and groups of another one, its
//! *origin*, or gives an existing copy the origin's active version.
//!
//! The shard runs it as one command, so any number of replicas may send it at once. The options
//! `origin` and `is_copied` link the two queues, for the checks of a new contract and for `status`.

use std::sync::Arc;

use qwerq_contracts::registry::ContractVersion;
use qwerq_core::options::Groups;
use qwerq_core::wire_options::{merged, options_on_wire};
use qwerq_core::{Body, Queue, QueueId, QueueOptions, SchemaRecord};
use qwerq_definition::rule::Protected;
use qwerq_definition::{Change, Definition, Version, entries};
use qwerq_proto::{ErrorCode, wire};

use crate::change::version::version_of;
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::contracts::register::check_contract;
use crate::shard::admin::define::draft::{ContractChange, settings_of};
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::lookup::{check_new_queue, queue_of, version_with};
use crate::token::Right;

/// The bytes of a version's entry without its lists, and those of one hash with its framing.
const RECORD_BYTES: usize = 4 << 10;
const HASH_BYTES: usize = 40;

/// A version of the origin, as the copy stores it.
struct CopiedVersion {
    record: SchemaRecord,
    compiled: Arc<ContractVersion>,
    is_retired: bool,
}

/// How the contract of a copy changes.
struct NewVersions {
    added: Vec<CopiedVersion>,
    /// The copy's number of the version that becomes active.
    active: u32,
    compiled: Arc<ContractVersion>,
}

impl NewVersions {
    /// Returns the version that becomes active in an existing copy.
    fn version_for(&self, copy: &Queue) -> Version {
        let stored = copy.schemas().version(self.active);
        let added =
            self.added.iter().map(|added| &added.record).find(|it| it.version == self.active);
        let record = added.or(stored.map(Arc::as_ref)).expect("the version is added or stored");
        version_of(&self.compiled.contract, record.clone(), stored)
    }
}

impl Committer<'_> {
    pub(in crate::shard) fn queue_copy(
        &mut self,
        requester: Requester,
        request: &wire::QueueCopy,
        review: &mut Review,
    ) -> Handled<wire::Done> {
        // The batch may create one of the two queues.
        self.commit()?;
        let wire::QueueCopy { name, origin, with_groups } = request;
        let active = self.deps().registry.get(origin).and_then(|it| it.active().cloned());
        check_new_queue(name)?;
        let planner = self.planner();
        let origin = queue_of(self.state(), origin)?;
        let copy = self.state().queue_named(name);
        planner.demand_for_copy(requester, name, origin)?;
        let mut options = planner.options_of_copy(name, copy, origin)?;
        let change = active.and_then(|it| planner.contract_change(requester, copy, origin, it));

        options.is_placeholder &= change.is_none();

        let mut judged = None;
        if let Some((copy, change)) = copy.zip(change.as_ref()) {
            let edit = wire::QueueEdit { queue: name.clone(), ..Default::default() };
            let draft = planner.draft(&edit, ContractChange::Activate(change.version_for(copy)))?;
            let case = self.judge_one(draft, Some(Protected::RuleOfCopy), review)?;
            check_contract(&case, false)?;
            judged = Some(case.change);
        }
        let marked_origin = planner.link(name, &mut options, origin);
        let (id, new) = match copy {
            Some(copy) => (copy.id, None),
            None => {
                let mut after = Definition::new(name, options.clone());
                let before = after.clone();
                if *with_groups {
                    for group in origin.groups().values() {
                        after.groups.insert(group.name.clone(), settings_of(origin, group));
                    }
                }
                (self.state().next_ids().0, Some(Change { before, after, is_new: true }))
            }
        };
        let update = copy
            .filter(|copy| copy.options != options)
            .map(|copy| Body::QueueUpdated { queue: copy.id, options });
        for body in marked_origin.into_iter().chain(update) {
            self.push_change(body);
        }
        if let Some(new) = new {
            let bodies = entries(std::slice::from_ref(&new), self.state()).concat();
            self.push_definition(&new, bodies);
        }
        match change {
            Some(change) => self.commit_contract(id, name, change, judged)?,
            None => self.commit()?,
        }
        self.planner().follow_policy(name);
        Ok(wire::Done::default())
    }

    /// Commits the batch together with a copy's new versions. Their files are stored already.
    fn commit_contract(
        &mut self,
        id: QueueId,
        name: &str,
        NewVersions { added, active, .. }: NewVersions,
        judged: Option<Change>,
    ) -> Result<(), Fault> {
        for CopiedVersion { record, .. } in &added {
            let paths: usize = record.sources.iter().map(|(path, _)| path.len()).sum();
            if !self.has_room(RECORD_BYTES + paths + record.contents().count() * HASH_BYTES) {
                self.commit()?;
            }
            self.push(Body::SchemaVersion { queue: id, record: record.clone() });
        }
        self.push_change(Body::SchemaActive { queue: id, version: active });
        for retired in added.iter().filter(|added| added.is_retired) {
            self.push(Body::SchemaRetired { queue: id, version: retired.record.version });
        }
        if let Some(change) = judged {
            let bodies = entries(std::slice::from_ref(&change), self.state()).concat();
            for body in bodies.into_iter().filter(|body| matches!(body, Body::Schedule { .. })) {
                self.push(body);
            }
            self.follow_bodies(id, &change);
        }
        self.commit()?;

        let registry = &self.deps().registry;
        for CopiedVersion { record, compiled, is_retired } in added {
            let SchemaRecord { version, registered_at, .. } = record;
            let contract = compiled.contract.clone();
            let installed = ContractVersion { version, registered_at, contract };
            registry.install(name, installed, version == active);
            if is_retired {
                registry.retire(name, version);
            }
        }
        self.follow_active(id, active);
        Ok(())
    }
}

impl Planner<'_> {
    /// Demands the permissions that it would take to set the copy up by hand.
    fn demand_for_copy(&self, requester: Requester, name: &str, origin: &Queue) -> Handled<()> {
        let principal = self.view.principal(requester)?;
        if origin.schemas().active().is_some() {
            principal.demand(Right::Contract, name)?;
        }
        if !origin.options.dead_letter_queue.is_empty() {
            principal.demand(Right::Publish, &origin.options.dead_letter_queue)?;
        }
        Ok(())
    }

    /// Returns the options of the copy. One that exists keeps its own.
    fn options_of_copy(
        &self,
        name: &str,
        copy: Option<&Queue>,
        origin: &Queue,
    ) -> Result<QueueOptions, wire::Error> {
        match copy {
            Some(copy) if copy.options.mode == origin.options.mode => Ok(copy.options.clone()),
            Some(copy) => Err(ErrorCode::QueueExists
                .with(format!(
                    "`{name}` exists as a {}, but `{}` is a {}; choose another name, or delete it",
                    copy.options.mode, origin.name, origin.options.mode
                ))
                .detail("queue", name)),
            None => {
                // The wire form omits the labels and the secrets of the origin.
                let config = &self.view.deps.config;
                let given = options_on_wire(&origin.options, config.schema_mode);
                let base = QueueOptions {
                    retry_backoff_first_ms: origin.options.retry_backoff_first_ms,
                    retry_backoff_max_ms: origin.options.retry_backoff_max_ms,
                    ..self.view.queue_defaults()
                };
                let options = merged(&base, &given, true)?;
                self.check_new_link(name, &options)?;
                // No file declares the groups of a copy, so consumers must be able to add theirs.
                Ok(QueueOptions { groups: Groups::Auto, ..options })
            }
        }
    }

    /// Records the origin in the copy's `options`, and returns the entry that marks the origin if it
    /// needs one. The copy of a copy gets that one's origin.
    fn link(&self, name: &str, options: &mut QueueOptions, origin: &Queue) -> Option<Body> {
        let state = self.view.state;
        let origin = state.queue_named(&origin.options.origin).unwrap_or(origin);
        if *origin.name == *name {
            return None;
        }

        options.origin = origin.name.to_string();
        let options = QueueOptions { is_copied: true, ..origin.options.clone() };
        (!origin.options.is_copied).then_some(Body::QueueUpdated { queue: origin.id, options })
    }

    /// Returns what gives the copy the origin's `active` version, or `None` if it has it already. A
    /// copy without a contract gets all versions, so that it recognizes the programs of each.
    fn contract_change(
        &self,
        requester: Requester,
        copy: Option<&Queue>,
        origin: &Queue,
        active: Arc<ContractVersion>,
    ) -> Option<NewVersions> {
        let registry = &self.view.deps.registry;
        if let Some(copy) = copy
            && let Some(known) = version_with(registry, copy, active.contract.fingerprint())
        {
            let change = NewVersions { added: Vec::new(), active: known.version, compiled: active };
            return (copy.schemas().active() != Some(known)).then_some(change);
        }

        let is_typed = copy.is_some_and(|copy| !copy.schemas().versions().is_empty());
        let first = copy.map_or(1, |copy| copy.schemas().next_version());
        let contract = registry.get(&origin.name)?;
        let wanted = contract.versions().iter().filter(|it| !is_typed || Arc::ptr_eq(it, &active));

        let mut change =
            NewVersions { added: Vec::new(), active: first, compiled: Arc::clone(&active) };
        for (version, compiled) in (first..).zip(wanted) {
            let stored = origin.schemas().version(compiled.version)?;
            let record = SchemaRecord {
                version,
                registered_at: self.view.clock.wall(),
                registered_by: self.registrant(requester),
                ..SchemaRecord::clone(stored)
            };
            if compiled.version == active.version {
                change.active = version;
            }
            let is_retired = origin.schemas().is_retired(compiled.version);
            change.added.push(CopiedVersion { record, compiled: Arc::clone(compiled), is_retired });
        }
        Some(change)
    }
}
