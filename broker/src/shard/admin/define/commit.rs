//! Commits changes in one batch, and passes them on to the connections.

use std::collections::BTreeSet;

use qwerq_contracts::registry::ContractVersion;
use qwerq_core::{Body, QueueId};
use qwerq_definition::{Change, ScheduleBody, entries};
use qwerq_proto::MAX_FRAME_BYTES;

use crate::change::edit::check_labels;
use crate::change::version::NewContract;
use crate::shard::admin::committer::Committer;
use crate::shard::connections::reply::Handled;
use crate::shard::schedules::encodings::Writer;

impl Committer<'_> {
    /// Commits judged changes. `contracts` has the files of their new versions. The batch must be
    /// empty.
    pub(in crate::shard::admin) fn commit_changes(
        &mut self,
        changes: &[Change],
        contracts: &[&NewContract],
    ) -> Handled<()> {
        let all = entries(changes, self.state());
        let mut needed = BTreeSet::new();
        for body in all.iter().flatten() {
            match body {
                // The owners of groups count toward the limit too.
                Body::QueueCreated { options, .. } | Body::QueueUpdated { options, .. } => {
                    check_labels(&options.labels)?
                }
                Body::SchemaVersion { record, .. } | Body::SchemaRefreshed { record, .. } => {
                    needed.extend(record.contents().copied())
                }
                _ => {}
            }
        }

        needed.retain(|hash| self.state().schema_file(hash).is_none());
        if !needed.is_empty() {
            for (hash, bytes) in contracts.iter().flat_map(|contract| contract.files()) {
                if needed.remove(&hash) {
                    self.push(Body::SchemaFile { hash, bytes: bytes.to_vec() });
                }
            }
            // Files alone change no definition, so they may go ahead if the rest needs the room.
            if !self.has_room(MAX_FRAME_BYTES as usize) {
                self.commit()?;
            }
        }
        for (change, bodies) in changes.iter().zip(all) {
            self.push_definition(change, bodies);
        }
        self.commit()?;
        for change in changes {
            self.follow(change);
        }
        Ok(())
    }

    /// Updates everything outside of the state that follows a committed change.
    fn follow(&mut self, change: &Change) {
        let name = &change.after.name;
        let id = self.state().queue_named(name).expect("its change is committed").id;
        let registry = &self.deps().registry;
        if let Some(new) = &change.after.contract {
            let has_new_files = new.stored.as_ref().is_none_or(|stored| **stored != *new.record);
            if has_new_files && new.record.fingerprint == *new.compiled.contract.fingerprint() {
                // Validation needs the tables only; the files are in the state.
                let mut contract = new.compiled.contract.clone();
                contract.take_files();
                registry.install(
                    name,
                    ContractVersion { contract, ..*new.compiled },
                    new.stored.is_none(),
                );
            }
        } else if change.changes_contract()
            && registry.remove(name).is_some_and(|it| it.has_masks())
        {
            self.deps().metrics.forget_refusals(name);
        }
        if change.is_new
            || change.changes_contract()
            || change.before.options != change.after.options
        {
            self.planner().follow_policy(name);
        }
        if change.new_contract().is_some() {
            self.follow_active(id, change.after.version());
        }
        self.follow_bodies(id, change);
    }

    /// Records which version has encoded the body of each schedule, if that is not the active one.
    pub(in crate::shard::admin) fn follow_bodies(&mut self, queue: QueueId, change: &Change) {
        for (name, schedule) in &change.after.schedules {
            let key = (queue, name.as_str().into());
            let writer = match &schedule.body {
                ScheduleBody::Stored => continue,
                ScheduleBody::Given | ScheduleBody::Reencoded => None,
                ScheduleBody::Misread(difference) => {
                    tracing::warn!(
                        queue = change.after.name,
                        schedule = name,
                        "the new contract version misreads the body of a schedule: {difference}; \
                         set it again with `qwer-q schedule update`"
                    );
                    let previous = change.before.compiled().map(|previous| *previous.fingerprint());
                    self.view().encodings.get(&key).or(previous)
                }
            };
            self.note_encoding(key, writer.map(Writer::Version));
        }
    }
}
