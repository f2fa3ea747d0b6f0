//! Compares a file with what its earlier runs have recorded: which settings it may remove, and
//! whether it is a rollback. `departures` lists what has left it, and `recording` updates the
//! records after the run.
//!
//! Without records, as on a broker that was just upgraded, nothing counts as removed but a job type
//! that still has its router's label. docs/adr/operations/0054 explains how a file is recognized.

mod departures;
mod recognition;
mod recording;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;

use qwerq_proto::wire;

pub(super) use self::departures::{Departure, Subject};
use self::recognition::DeadLetterQueues;
use super::plan::{Plan, is_another_owner};
use super::record::{self, Record, Setting, Settings, Table};
use super::wanted::Queue;
use crate::broker::setup::{Found, Setup};

/// The records of one file, by queue.
type Records = BTreeMap<String, Record>;

/// The tables of a file, by queue.
type Tables<'a> = BTreeMap<&'a str, Table>;

pub(super) struct History<'a> {
    queues: &'a [Queue],
    found: &'a Found,
    tables: Tables<'a>,
    owner: &'a str,
    /// The id of the file.
    file: String,
    file_name: String,
    records: Records,
    /// The main records that the file's tables take over from another file of their declarer.
    inherited: Records,
    /// The records of the files that this one resembles, but does not continue.
    similar: Records,
    /// The records of the owner's other files, by id.
    others: BTreeMap<String, Records>,
    dead: DeadLetterQueues<'a>,
    /// Whether the run is that of `serve --apply`.
    is_at_start: bool,
    /// Whether the file declares exactly what stood before the last run that changed something.
    pub(super) is_rollback: bool,
}

impl<'a> History<'a> {
    pub(super) fn read(
        queues: &'a [Queue],
        found: &'a Found,
        path: &Path,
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

        let dead = recognition::dead_letter_queues(queues, found);
        let shared = |records: &Records| recognition::shared(records, &tables, &dead);
        let closest = files
            .iter()
            .map(|(file, records)| (shared(records), Reverse(live(records).count()), file))
            .filter(|(shared, ..)| *shared > 0)
            .max();
        let undone = || files.iter().find(|(_, records)| before(records) == digest);
        let known = closest.map(|(.., file)| file).or_else(|| undone().map(|(file, _)| file));
        let is_similar = |records: &Records| {
            known.is_none() && recognition::is_renamed(records, &tables, &dead, found, owner)
                || recognition::repeats_schedule(records, &tables, &dead, found, owner)
        };
        let others = files.iter().filter(|(file, _)| known != Some(*file));
        let renamed = others.map(|(_, records)| records).filter(|records| is_similar(records));
        let similar = renamed.flat_map(Records::clone).collect();

        // Two first runs of one file must choose the same id.
        let file = known.cloned().unwrap_or_else(|| {
            let mut ids = (0..).map(|it: u32| record::digest([owner, &digest, &it.to_string()]));
            ids.find(|id| !files.contains_key(id)).expect("the number of files is finite")
        });
        let records = files.remove(&file).unwrap_or_default();
        let is_rollback = before(&records) == digest && recorded_digest(&records) != digest;
        let inherited = tables.iter().filter_map(|(queue, table)| {
            let main = main_record_for(table, found.any(queue)?, owner)?;
            (main.file != file).then(|| ((*queue).to_owned(), main))
        });
        History {
            inherited: inherited.collect(),
            queues,
            found,
            tables,
            owner,
            file,
            file_name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            records,
            similar,
            others: files,
            dead,
            is_at_start,
            is_rollback,
        }
    }

    /// Whether the file resembles a recorded one that it does not continue.
    pub(super) fn has_similar(&self) -> bool {
        !self.similar.is_empty()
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

    /// Returns the name of the file that last declared the queue, if it is not this file's name.
    /// `serve --apply` removes only what it has declared itself, so its name does not matter.
    pub(super) fn other_file_name(&self, queue: &str) -> Option<&str> {
        let name = &self.previous(queue)?.file_name;
        (!self.is_at_start && !name.is_empty() && *name != self.file_name).then_some(name)
    }

    /// Returns the recorded settings of a queue that the file's table lacks, without their values.
    pub(super) fn lacking(&self, queue: &str) -> Settings {
        let declared = self.tables.get(queue).into_iter().flat_map(|table| &table.settings);
        let declared: Settings = declared.map(Setting::without_value).collect();
        let recorded: Settings = self.recorded(queue).iter().map(Setting::without_value).collect();
        &recorded - &declared
    }

    /// Whether a table looks less like an edit of the recorded one, which has no owner, than like
    /// another team's: it keeps none of the settings, and brings a group, an option or an owner.
    pub(super) fn is_stranger(&self, queue: &Queue) -> bool {
        let Some(old) = self.previous(&queue.name).filter(|it| it.owner.is_empty()) else {
            return false;
        };
        let settings = &old.table.settings;
        let keeps_any = record::options(settings).any(|name| queue.place_of(name).is_some())
            || queue.groups.iter().any(|it| settings.contains(&Setting::Group(it.name.clone())))
            || record::schedules(settings)
                .any(|name| queue.schedules.iter().any(|it| it.name == *name));
        // `mode` is the key that keeps a table whole when its last setting goes.
        let has_options = queue.options.iter().any(|(option, _)| option.name != "mode");
        let replaces_schedules =
            queue.schedules.is_empty() && (has_options || queue.owner.is_some());
        !keeps_any && (!queue.groups.is_empty() || replaces_schedules)
    }

    /// Whether the file is the rollback of a run that has removed no queue. Two files that take
    /// turns look like rollbacks too, but each of them lacks a queue of the other.
    pub(super) fn undoes_addition(&self) -> bool {
        let is_kept = |queue: &&str| self.records.get(*queue).is_some_and(|it| !it.is_removed);
        self.is_rollback
            && live(&self.records).all(|(queue, _)| self.other_file_name(queue).is_none())
            && self.tables.keys().all(is_kept)
            && self.tables.keys().any(|queue| !self.dead.contains(queue))
    }

    /// Whether the file may be a recorded one of its owner, with only names and groups left.
    pub(super) fn may_be_emptied(&self) -> bool {
        let is_emptied = |records: &Records| {
            live(records).all(|(_, record)| record.table.message_type.is_none())
                && recognition::has_same_names(records, self.queues)
        };
        !self.owner.is_empty()
            && self.tables.values().all(|table| !table.is_whole)
            && self.others.values().any(is_emptied)
    }

    /// For a new file without an owner, returns the groups that other such consumers declare on a
    /// queue. The file may be one of those after a rename.
    pub(super) fn groups_of_lookalikes(&self, queue: &str) -> impl Iterator<Item = &String> {
        let is_unknown = self.owner.is_empty() && self.records.is_empty();
        let is_consumer = |records: &&Records| live(records).all(|(_, it)| !it.table.is_whole);
        let files = self.others.values().filter(move |_| is_unknown).filter(is_consumer);
        let records = files.filter_map(move |it| it.get(queue)).filter(|it| !it.is_removed);
        records.flat_map(|record| record::groups(&record.table.settings))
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
