//! Updates the records of a file after a run.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_proto::{ErrorCode, wire};

use super::{Departure, History, Records, Subject, last_run, named, recorded_digest};
use crate::broker::setup::pipelined;
use crate::commands::apply::plan::{Plan, on_wire};
use crate::commands::apply::record::{Record, Table};
use crate::commands::apply::wanted::{Extent, Queue};
use crate::output::note;

impl History<'_> {
    /// Records the file after its plans were executed. `forced` are the queues with an accepted
    /// break, and the records of the `skipped` ones stay as they are.
    pub(in crate::commands::apply) async fn write(
        &self,
        client: &Client,
        plans: &[Plan],
        forced: &BTreeSet<String>,
        skipped: &BTreeSet<&str>,
    ) -> Result<(), qwerq::Error> {
        let mut records = self.next_records(plans);
        let departures = self.departures();
        self.note_departures(&departures, &mut records);
        records.retain(|queue, record| {
            !skipped.contains(queue.as_str()) && self.records.get(queue) != Some(record)
        });

        // A run that changes nothing must not take the place of the one that a rollback undoes.
        if plans.iter().any(|plan| !plan.changes.is_empty()) || !departures.is_empty() {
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
            // The record may have moved to another slot.
            let old = self.records.get(queue).filter(|old| !old.is_main);
            if let Some(old) = old.filter(|old| record.is_main || old.file != record.file) {
                let slot = old.file.clone();
                writes.push((queue, wire::Declaration { slot, ..wire::Declaration::default() }));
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

    /// Returns the records of the file's tables, and of those that have left it.
    fn next_records(&self, plans: &[Plan]) -> Records {
        let mut next = Records::new();
        let plans: BTreeMap<&str, &Plan> = plans.iter().map(|it| (it.queue.as_str(), it)).collect();
        for queue in self.queues {
            let Some(plan) = plans.get(queue.name.as_str()) else { continue };
            let mut table = Table::of(queue, &on_wire(&plan.options()));
            let old = self.records.get(&queue.name);
            if table.is_bare() && old.is_none() {
                continue;
            }
            let is_main = old.is_some_and(|old| old.is_main) || self.takes_main(queue, &table);
            let mut old = old.cloned().unwrap_or_default();
            if let Some(main) = self.inherited.get(&queue.name) {
                old.table.clone_from(&main.table);
                old.at_start.clone_from(&main.at_start);
            }
            if queue.extent == Extent::Foreign {
                // This table has removed none of the queue's settings, so a later one still may.
                let of_queue = old.table.settings.iter().filter(|it| !it.is_of_group());
                table.settings.extend(of_queue.cloned());
            }
            let record = self.next_record(old, table);
            next.insert(queue.name.clone(), record.stored_as(is_main));
        }

        for (queue, old) in named(&self.records) {
            let is_left = self.is_at_start && old.at_start.is_none();
            if !is_left && !self.found.queues.contains_key(queue) {
                // `serve --apply` may bring back what it has removed itself.
                let at_start = old.at_start.clone().filter(|_| !self.is_at_start);
                let record = Record { is_removed: true, at_start, ..old.clone() };
                next.insert(queue.to_owned(), record);
            }
        }

        for (queue, old) in &self.records {
            next.entry(queue.clone()).or_insert_with(|| old.clone()).file.clone_from(&self.file);
        }
        next
    }

    /// Marks the rpcs that the run has removed, and the groups that its rollback leaves behind.
    fn note_departures(&self, departures: &[Departure], records: &mut Records) {
        for Departure { queue, subject, loses_rpc, .. } in departures {
            let Some(record) = records.get_mut(queue) else { continue };
            record.is_rpc_removed |= loses_rpc;
            if let Subject::Group(group) = subject
                && self.undoes_addition()
            {
                record.undone_groups.insert(group.clone());
            }
        }
        for (queue, record) in records {
            let mut undone = std::mem::take(&mut record.undone_groups);
            let exists = |group: &String| {
                self.found.any(queue).is_some_and(|it| it.groups.contains_key(group))
            };
            undone.retain(|group| exists(group) && !record.has_group(group));
            record.undone_groups = undone;
        }
    }

    fn next_record(&self, old: Record, mut table: Table) -> Record {
        let had_queue = old.has_queue() && !old.is_removed;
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
            was_whole: had_queue && !had_rpc && !table.is_whole,
            is_removed: false,
            is_rpc_removed: old.is_rpc_removed && table.message_type.is_none(),
            table,
            at_start,
            ..old
        }
    }

    /// Whether the table becomes the queue's main record. It does not displace that of the queue's
    /// owner, or of the file with the queue's contract.
    fn takes_main(&self, queue: &Queue, table: &Table) -> bool {
        let Some(setup) = self.found.any(&queue.name) else { return table.is_whole };
        let is_taken_over = self.run.take_over.includes(&queue.name, queue.router.is_some());
        let has_contract =
            |it: Record| it.is_main && !it.is_removed && it.table.message_type.is_some();
        table.is_whole
            && (is_taken_over || !self.is_foreign(&setup.info.owner))
            && (table.message_type.is_some() || !Record::all(setup).any(has_contract))
    }
}
