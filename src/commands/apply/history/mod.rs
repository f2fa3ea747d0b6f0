//! Compares a file with what its earlier runs have recorded: which settings it may remove, and
//! whether it is a rollback. `departures` lists what has left it, and `recording` updates the
//! records after the run.
//!
//! A file is identified by its `owner`, and all files without one count as the same file. Without
//! records, nothing counts as removed but a job type that still has its router's label.

mod departures;
mod older_records;
mod recording;

use std::collections::BTreeMap;

use qwerq_proto::wire;

pub(super) use self::departures::{Departure, Subject};
use super::plan::{Plan, Run, is_another_owner};
use super::record::{self, Record, Setting, Settings, Table};
use super::wanted::Queue;
use crate::broker::setup::{Found, Setup};

/// The records of one file, by queue.
type Records = BTreeMap<String, Record>;

/// The tables of a file, by queue.
type Tables<'a> = BTreeMap<&'a str, Table>;

pub(super) struct History<'a> {
    run: &'a Run<'a>,
    queues: &'a [Queue],
    found: &'a Found,
    tables: Tables<'a>,
    owner: &'a str,
    /// The id of the file, which follows from its owner.
    file: String,
    records: Records,
    /// The main records that the file's tables take over from another file of their declarer.
    inherited: Records,
    /// Whether the run is that of `serve --apply`.
    is_at_start: bool,
    /// Whether the file declares exactly what stood before the last run that changed something.
    pub(super) is_rollback: bool,
}

impl<'a> History<'a> {
    pub(super) fn read(
        run: &'a Run<'a>,
        queues: &'a [Queue],
        found: &'a Found,
        is_at_start: bool,
    ) -> History<'a> {
        let owner = queues.first().and_then(|queue| queue.owner.as_deref()).unwrap_or_default();
        let unknown = wire::QueueOptions::default();
        let mut tables: Tables<'_> =
            queues.iter().map(|it| (it.name.as_str(), Table::of(it, &unknown))).collect();
        tables.retain(|_, table| !table.is_bare());
        let digest = digest_of(tables.iter().map(|(queue, table)| (*queue, table)));

        let mut files: BTreeMap<String, Records> = BTreeMap::new();
        for queue in found.all() {
            for record in Record::all(queue).filter(|record| record.owner == owner) {
                let records = files.entry(record.file.clone()).or_default();
                if records.get(&queue.info.name).is_none_or(|known| !known.is_main) {
                    records.insert(queue.info.name.clone(), record);
                }
            }
        }

        let file = record::digest(["owner", owner]);
        let mut records = files.remove(&file).unwrap_or_default();
        let older = files.into_values().filter(|it| older_records::are_own(it, &tables, found));
        for (queue, record) in older.flatten() {
            if records.get(&queue).is_none_or(|known| record.is_main && !known.is_main) {
                records.insert(queue, record);
            }
        }

        let is_rollback = before(&records) == digest && recorded_digest(&records) != digest;
        let inherited = tables.iter().filter_map(|(queue, table)| {
            let main = main_record_for(table, found.any(queue)?, owner)?;
            (records.get(*queue) != Some(&main)).then(|| ((*queue).to_owned(), main))
        });
        let inherited = inherited.collect();
        History {
            run,
            queues,
            found,
            tables,
            owner,
            file,
            records,
            inherited,
            is_at_start,
            is_rollback,
        }
    }

    /// Returns the record that the file's table for a queue replaces.
    fn previous(&self, queue: &str) -> Option<&Record> {
        let is_whole = self.tables.get(queue).is_some_and(|table| table.is_whole);
        let own = self.records.get(queue).filter(|record| !record.is_removed || is_whole);
        self.inherited.get(queue).or(own)
    }

    fn removable(&self, record: &Record) -> Settings {
        // The file of `serve --apply` may be older than the one that `apply` has deployed.
        if self.is_at_start {
            record.at_start.clone().unwrap_or_default()
        } else {
            record.table.settings.clone()
        }
    }

    /// Returns the settings of a queue that the run removes unless the file still has them.
    pub(super) fn recorded(&self, queue: &str) -> Settings {
        let own = self.records.get(queue).filter(|record| !record.is_removed);
        self.previous(queue).into_iter().chain(own).flat_map(|it| self.removable(it)).collect()
    }

    /// Returns what `serve --apply` has declared of a queue, and `apply` has since removed or
    /// changed.
    pub(super) fn withdrawn(&self, queue: &str) -> Settings {
        let Some(record) = self.previous(queue) else { return Settings::new() };
        let is_withdrawn = |setting: &&Setting| {
            !record.table.settings.contains(setting)
                || record.is_removed && matches!(setting, Setting::Schedule(_))
        };
        record.at_start.iter().flatten().filter(is_withdrawn).cloned().collect()
    }

    /// Returns the recorded settings of the queue itself that its table lacks, if that table no longer
    /// declares the queue or its contract. A table that only refers to the queue looks the same.
    pub(super) fn lost_with_declaration(&self, queue: &str) -> Settings {
        let none = Table::default();
        let new = self.tables.get(queue).unwrap_or(&none);
        let is_reduced = |old: &Record| {
            let loses_contract = old.table.message_type.is_some() && new.message_type.is_none();
            !old.table.is_rpc && (!new.is_whole || loses_contract)
        };
        if !self.previous(queue).is_some_and(is_reduced) {
            return Settings::new();
        }
        let declared: Settings = new.settings.iter().map(Setting::without_value).collect();
        let mut lost: Settings = self.recorded(queue).iter().map(Setting::without_value).collect();
        lost.retain(|setting| !setting.is_of_group() && !declared.contains(setting));
        lost
    }

    /// Whether a queue outside the file loses its schedules and its rpc.
    pub(super) fn strips(&self, queue: &str) -> bool {
        self.run.is_development || self.run.forced.names(queue) || self.undoes_addition()
    }

    /// Whether the file is the rollback of a run that has dropped no queue or group. Two files that
    /// take turns look like rollbacks too, but each of them drops something of the other.
    fn undoes_addition(&self) -> bool {
        let is_kept = |(queue, table): (&&str, &Table)| {
            self.records.get(*queue).is_some_and(|record| {
                !record.is_removed
                    && (record.table.is_whole || !table.is_whole)
                    && record::groups(&table.settings).all(|group| record.has_group(group))
            })
        };
        self.is_rollback && self.tables.iter().all(is_kept)
    }

    /// Whether the file's table for the queue differs from the recorded one.
    pub(super) fn has_changed(&self, queue: &str) -> bool {
        let recorded = self.records.get(queue).filter(|it| !it.is_removed && !it.table.is_bare());
        recorded.map(|it| &it.table.digest) != self.tables.get(queue).map(|it| &it.digest)
    }

    /// Whether the file only undoes what the last run did to the queue without force.
    pub(super) fn rolls_back(&self, queue: &str) -> bool {
        self.is_rollback && !self.was_forced(queue) && !self.has_foreign_version(queue)
    }

    /// Like [`History::rolls_back`]. If no record goes back that far, the versions of the contract
    /// still show a rollback.
    pub(super) fn is_undone_by(&self, plan: &Plan) -> bool {
        let queue = &plan.queue;
        let is_previous = plan.rolls_back.is_some_and(|(active, older)| older + 1 == active);
        let is_unknown = before(&self.records).is_empty() && self.has_changed(queue);
        self.rolls_back(queue) || is_previous && is_unknown && !self.was_forced(queue)
    }

    fn was_forced(&self, queue: &str) -> bool {
        self.records.get(queue).is_some_and(|it| it.is_forced && it.run == last_run(&self.records))
    }

    /// Whether the file would replace a version that somebody has registered since its last run.
    fn has_foreign_version(&self, queue: &str) -> bool {
        let declared = self.tables.get(queue).and_then(|table| table.contract.as_ref());
        let active = self.found.any(queue).and_then(|setup| setup.info.contract.as_ref());
        let Some((declared, active)) = declared.zip(active) else { return false };

        let active = record::digest([&active.fingerprint]);
        let recorded = self.records.get(queue).and_then(|it| it.table.contract.as_ref());
        *declared != active && recorded != Some(&active)
    }

    fn is_foreign(&self, owner: &str) -> bool {
        is_another_owner(owner, Some(self.owner))
    }
}

/// Returns the queue's main record, if a table of this owner replaces it. A queue without an owner
/// goes to the first file that has one.
fn main_record_for(table: &Table, queue: &Setup, owner: &str) -> Option<Record> {
    let main = Record::all(queue).find(|record| record.is_main)?;
    let is_declarer = (main.owner == owner || main.owner.is_empty())
        && !is_another_owner(&queue.info.owner, Some(owner));
    let keeps_contract = main.table.message_type.is_some() && !main.is_removed;
    let replaces = table.is_whole && (table.message_type.is_some() || !keeps_contract);
    (is_declarer && replaces).then_some(main)
}

/// Returns the records of the tables that the file had at its last run.
fn live(records: &Records) -> impl Iterator<Item = (&str, &Record)> {
    let kept = records.iter().filter(|(_, it)| !it.is_removed && !it.table.is_bare());
    kept.map(|(queue, record)| (queue.as_str(), record))
}

/// Like [`live`], but includes the file's own queues of which only the name is left.
fn named(records: &Records) -> impl Iterator<Item = (&str, &Record)> {
    let kept = records.iter().filter(|(_, it)| !it.is_removed);
    let kept = kept.filter(|(_, it)| it.was_whole || !it.table.is_bare());
    kept.map(|(queue, record)| (queue.as_str(), record))
}

fn last_run(records: &Records) -> u64 {
    records.values().map(|record| record.run).max().unwrap_or(0)
}

/// Returns the digest of the file before its last change, or an empty string if that is unknown.
fn before(records: &Records) -> &str {
    records.values().max_by_key(|record| record.run).map_or("", |record| &record.before)
}

/// Returns the digest of the file at its last run, or an empty string if it had none.
fn recorded_digest(records: &Records) -> String {
    if records.is_empty() {
        return String::new();
    }
    digest_of(live(records).map(|(queue, record)| (queue, &record.table)))
}

fn digest_of<'a>(tables: impl Iterator<Item = (&'a str, &'a Table)>) -> String {
    record::digest(tables.flat_map(|(queue, table)| [queue, &table.digest]))
}
