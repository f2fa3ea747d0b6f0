//! Updates the records of a file after a run.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_proto::{ErrorCode, wire};

use super::{History, Records, last_run, named, recorded_digest};
use crate::broker::setup::pipelined;
use crate::commands::apply::plan::{Plan, Run, on_wire};
use crate::commands::apply::record::{Record, Table};
use crate::commands::apply::wanted::Queue;
use crate::output::note;

impl History<'_> {
    /// Records the file after its plans were executed. `forced` are the queues with an accepted
    /// break, and the records of the `skipped` ones stay as they are.
    pub(in crate::commands::apply) async fn write(
        &self,
        client: &Client,
        run: &Run<'_>,
        plans: &[Plan],
        forced: &BTreeSet<String>,
        skipped: &BTreeSet<&str>,
    ) -> Result<(), qwerq::Error> {
        let mut records = self.next_records(run, plans);
        records.retain(|queue, record| {
            !skipped.contains(queue.as_str()) && self.records.get(queue) != Some(record)
        });

        // A run that changes nothing must not take the place of the one that a rollback undoes.
        if plans.iter().any(|plan| !plan.changes.is_empty()) || !self.departures().is_empty() {
            let run = last_run(&self.records) + 1;
            let before = recorded_digest(&self.records);
            for (queue, record) in records.iter_mut().filter(|(it, _)| self.has_changed(it)) {
                record.run = run;
                record.before.clone_from(&before);
                record.is_forced = forced.contains(queue);
            }
        }

        let mut writes = Vec::new();
        for (queue, record) in &records {
            writes.push((queue, record.on_wire()));
            if record.is_main && self.records.get(queue).is_some_and(|old| !old.is_main) {
                let slot = self.file.clone();
                writes.push((queue, wire::Declaration { slot, ..wire::Declaration::default() }));
            }
        }
        // A similar file is probably this one before its service was renamed. If it is not, its
        // next run removes the mark.
        for (queue, old) in self.similar.iter().filter(|_| !self.is_at_start) {
            if old.is_main && old.table.is_rpc && !self.tables.contains_key(queue.as_str()) {
                writes.push((queue, Record { is_rpc_removed: true, ..old.clone() }.on_wire()));
            }
        }

        let requests = writes.iter().map(|(queue, it)| client.declare(queue, it.clone()));
        for ((queue, _), outcome) in writes.iter().zip(pipelined(requests).await) {
            let Err(error) = outcome else { continue };
            match error.code() {
                Some(ErrorCode::QueueNotFound) => {}
                Some(ErrorCode::Forbidden | ErrorCode::InvalidArgument) => note(format!(
                    "warning: what the file declares of {queue} is not recorded, so a later run \
                     cannot remove it: {error}"
                )),
                _ => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the records of the file's tables, and of those that have just left it.
    fn next_records(&self, run: &Run<'_>, plans: &[Plan]) -> Records {
        let mut next = Records::new();
        let plans: BTreeMap<&str, &Plan> = plans.iter().map(|it| (it.queue.as_str(), it)).collect();
        for queue in self.queues {
            let Some(plan) = plans.get(queue.name.as_str()) else { continue };
            let table = Table::of(queue, &on_wire(&plan.options()));
            let old = self.records.get(&queue.name);
            if table.is_bare() && old.is_none() {
                continue;
            }
            let is_main = old.is_some_and(|old| old.is_main) || self.takes_main(run, queue, &table);
            let mut old = old.cloned().unwrap_or_default();
            if let Some(main) = self.inherited.get(&queue.name) {
                old.table.clone_from(&main.table);
                old.at_start.clone_from(&main.at_start);
            }
            let record = self.next_record(old, table);
            next.insert(queue.name.clone(), record.stored_as(is_main));
        }

        for (queue, old) in named(&self.records) {
            let is_left = self.is_at_start && old.at_start.is_none();
            if !is_left && !self.found.queues.contains_key(queue) {
                let is_rpc_removed = old.is_rpc_removed || old.table.is_rpc;
                // `serve --apply` may bring back what it has removed itself.
                let at_start = old.at_start.clone().filter(|_| !self.is_at_start);
                let record = Record { is_removed: true, is_rpc_removed, at_start, ..old.clone() };
                next.insert(queue.to_owned(), record);
            }
        }
        next
    }

    fn next_record(&self, old: Record, mut table: Table) -> Record {
        let had_queue = old.has_queue() && !old.is_removed;
        // The file of `serve --apply` is often a copy under another name.
        let file_name = if self.is_at_start { old.file_name } else { self.file_name.clone() };

        let mut at_start = old.at_start;
        if self.is_at_start {
            // What only `apply` has declared stays on the broker, and so in the record.
            let own = at_start.replace(table.settings.clone()).unwrap_or_default();
            table.settings.extend(old.table.settings.difference(&own).cloned());
        }
        let had_rpc = old.is_rpc_removed || old.table.is_rpc;
        Record {
            owner: self.owner.to_owned(),
            file: self.file.clone(),
            file_name,
            was_whole: had_queue && !had_rpc && !table.is_whole,
            is_removed: false,
            is_rpc_removed: had_rpc && table.message_type.is_none(),
            table,
            at_start,
            ..old
        }
    }

    /// Whether the table becomes the queue's main record. It does not displace that of the queue's
    /// owner, or of the file with the queue's contract.
    fn takes_main(&self, run: &Run<'_>, queue: &Queue, table: &Table) -> bool {
        let Some(setup) = self.found.any(&queue.name) else { return table.is_whole };
        let is_taken_over = run.take_over.includes(&queue.name, queue.router.is_some());
        let has_contract =
            |it: Record| it.is_main && !it.is_removed && it.table.message_type.is_some();
        table.is_whole
            && (is_taken_over || !self.is_foreign(&setup.info.owner))
            && (table.message_type.is_some() || !Record::all(setup).any(has_contract))
    }
}
