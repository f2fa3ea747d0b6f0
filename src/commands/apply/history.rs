//! Compares a file with what its earlier runs have recorded: what has left it, and whether it is a
//! rollback. After the run, it updates the records.
//!
//! Without records, as on a broker that was just upgraded, nothing counts as removed but a job type
//! that still has its router's label. docs/adr/operations/0054 explains how a file is recognized.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use qwerq::Client;
use qwerq_proto::{ErrorCode, router, wire};

use super::plan::{Plan, Run, is_another_owner, on_wire};
use super::record::{self, Record, Setting, Settings, Table};
use super::wanted::Queue;
use crate::broker::setup::{Found, Setup, pipelined};
use crate::output::note;

/// The records of one file, by queue.
type Records = BTreeMap<String, Record>;

/// The tables of a file, by queue.
type Tables<'a> = BTreeMap<&'a str, Table>;

/// Something that the file had at its last run, and no longer has.
#[derive(Debug, Clone)]
pub(super) struct Departure {
    pub(super) queue: String,
    pub(super) subject: Subject,
    /// The schedules that leave with the queue.
    pub(super) schedules: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Queue,
    /// A call or a job type.
    Rpc,
    Group(String),
}

pub(super) struct History<'a> {
    queues: &'a [Queue],
    found: &'a Found,
    tables: Tables<'a>,
    owner: &'a str,
    /// The id of the file.
    file: String,
    records: Records,
    /// Whether the run is that of `serve --apply`.
    is_at_start: bool,
    /// Whether the file was recognized only by its similarity, because it has kept no name.
    pub(super) is_renamed: bool,
    /// Whether the file declares exactly what stood before the last run that changed something.
    pub(super) is_rollback: bool,
}

impl<'a> History<'a> {
    pub(super) fn read(queues: &'a [Queue], found: &'a Found, is_at_start: bool) -> History<'a> {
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

        let closest = files
            .iter()
            .map(|(file, records)| (shared(records, &tables), Reverse(live(records).count()), file))
            .filter(|(shared, ..)| *shared > 0)
            .max();
        let undone = || files.iter().find(|(_, records)| before(records) == digest);
        let known = closest.map(|(.., file)| file).or_else(|| undone().map(|(file, _)| file));
        let renamed = || files.iter().find(|(_, it)| is_renamed(it, &tables, found, owner));
        let renamed = known.is_none().then(renamed).flatten().map(|(file, _)| file);
        let is_renamed = renamed.is_some();

        // Two first runs of one file must choose the same id.
        let file = known.or(renamed).cloned().unwrap_or_else(|| {
            let mut ids = (0..).map(|it: u32| record::digest([owner, &digest, &it.to_string()]));
            ids.find(|id| !files.contains_key(id)).expect("the number of files is finite")
        });
        let records = files.remove(&file).unwrap_or_default();
        let is_rollback = before(&records) == digest && recorded_digest(&records) != digest;
        History {
            queues,
            found,
            tables,
            owner,
            file,
            records,
            is_at_start,
            is_renamed,
            is_rollback,
        }
    }

    /// Returns the settings of a queue that the run removes unless the file still has them.
    pub(super) fn recorded(&self, queue: &str) -> Settings {
        match self.records.get(queue).filter(|record| !record.is_removed) {
            // The file of `serve --apply` may be older than the one that `apply` has deployed.
            Some(record) if self.is_at_start => record.at_start.clone().unwrap_or_default(),
            Some(record) => record.table.settings.clone(),
            None => Settings::new(),
        }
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

    /// Returns the queues, rpcs and groups that have left the file since its last run.
    pub(super) fn departures(&self) -> Vec<Departure> {
        let mut departures = self.unrecorded_job_types();
        for (queue, record) in live(&self.records) {
            let Some(setup) = self.found.any(queue) else { continue };
            if self.is_at_start && record.at_start.is_none() {
                continue;
            }

            let table = self.tables.get(queue);
            let recorded = self.recorded(queue);
            let is_named = self.found.queues.contains_key(queue);
            let is_own = record.is_main && !self.is_foreign(&setup.info.owner);
            let has_contract = table.is_some_and(|table| table.message_type.is_some());
            let subject = match record.table.is_rpc {
                true => (!has_contract).then_some(Subject::Rpc),
                false => (record.table.is_whole && !is_named).then_some(Subject::Queue),
            };
            if let Some(subject) = subject.filter(|_| is_own) {
                // If a table is left, its own plan removes the schedules.
                let schedules = record::schedules(&recorded).filter(|name| {
                    !is_named && setup.schedules.get(*name).is_some_and(|it| !it.is_from_code)
                });
                let schedules = schedules.cloned().collect();
                departures.push(Departure { queue: queue.to_owned(), subject, schedules });
                continue;
            }

            for group in record::groups(&recorded) {
                let setting = Setting::Group(group.clone());
                let is_kept = table.is_some_and(|table| table.settings.contains(&setting));
                if !is_kept && self.is_own_group(setup, group) {
                    let subject = Subject::Group(group.clone());
                    let queue = queue.to_owned();
                    departures.push(Departure { queue, subject, schedules: Vec::new() });
                }
            }
        }
        departures
    }

    /// Returns the job types without a record whose label names a router of the file that lacks
    /// them.
    fn unrecorded_job_types(&self) -> Vec<Departure> {
        let routers: BTreeSet<_> = (self.queues.iter())
            .filter_map(|job| Some((router::split(&job.name)?.0, job.router.as_ref()?)))
            .collect();
        let has_left = |setup: &&Setup| {
            let queue = setup.info.name.as_str();
            let prefix = router::split(queue).map(|(prefix, _)| prefix);
            prefix.zip(setup.labels.get(router::LABEL)).is_some_and(|it| routers.contains(&it))
                && self.tables.get(queue).is_none_or(|table| table.message_type.is_none())
                && !self.is_at_start
                && !self.is_foreign(&setup.info.owner)
                && !has_main_record(setup)
        };
        let departure = |setup: &Setup| Departure {
            queue: setup.info.name.clone(),
            subject: Subject::Rpc,
            schedules: Vec::new(),
        };
        self.found.all().filter(has_left).map(departure).collect()
    }

    /// Returns the queues that the file once had, or that its owner has and no file declares.
    pub(super) fn former_queues(&self) -> impl Iterator<Item = &'a Setup> {
        self.found.others.values().filter(|setup| match self.records.get(&setup.info.name) {
            Some(record) => record.is_main && record.table.is_whole,
            None => {
                !self.owner.is_empty() && setup.info.owner == self.owner && !has_main_record(setup)
            }
        })
    }

    /// Whether the file has an rpc for the queue again.
    pub(super) fn restores_rpc(&self, queue: &str) -> bool {
        self.records.get(queue).is_some_and(|record| record.is_rpc_removed)
            && self.tables.get(queue).is_some_and(|table| table.is_rpc)
    }

    /// Whether the file has a schedule of this name on a queue that it did not declare before.
    pub(super) fn moves_schedule(&self, name: &str) -> bool {
        let setting = Setting::Schedule(name.to_owned());
        self.tables.iter().any(|(queue, table)| {
            table.settings.contains(&setting)
                && self.records.get(*queue).is_none_or(|record| record.is_removed)
        })
    }

    fn is_foreign(&self, owner: &str) -> bool {
        is_another_owner(owner, Some(self.owner))
    }

    /// Whether a group exists, and no other team or file has it.
    fn is_own_group(&self, queue: &Setup, name: &str) -> bool {
        let Some(group) = queue.groups.get(name) else { return false };
        let is_declared_there =
            |it: Record| it.file != self.file && it.owner == group.owner && it.has_group(name);
        !self.is_foreign(&group.owner) && !Record::all(queue).any(is_declared_there)
    }

    /// Records the file after its plans were executed. `forced` are the queues with an accepted
    /// break, and the records of the `skipped` ones stay as they are.
    pub(super) async fn write(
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
        let requests = writes.iter().map(|(queue, it)| client.declare(queue, it.clone()));
        for ((queue, _), outcome) in writes.iter().zip(pipelined(requests).await) {
            let Err(error) = outcome else { continue };
            match error.code() {
                // A cluster keeps no records until its upgrade is complete.
                Some(ErrorCode::Unsupported | ErrorCode::QueueNotFound) => {}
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
            let record = self.next_record(old.cloned().unwrap_or_default(), table);
            next.insert(queue.name.clone(), record.stored_as(is_main));
        }

        for (queue, old) in live(&self.records) {
            let is_left = self.is_at_start && old.at_start.is_none();
            if !is_left && !self.found.queues.contains_key(queue) {
                let is_rpc_removed = old.is_rpc_removed || old.table.is_rpc;
                let record = Record { is_removed: true, is_rpc_removed, ..old.clone() };
                next.insert(queue.to_owned(), record);
            }
        }
        next
    }

    fn next_record(&self, old: Record, mut table: Table) -> Record {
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

fn has_main_record(queue: &Setup) -> bool {
    queue.declarations.iter().any(|declaration| declaration.slot.is_empty())
}

/// Returns the records of the tables that the file had at its last run.
fn live(records: &Records) -> impl Iterator<Item = (&str, &Record)> {
    let kept = records.iter().filter(|(_, it)| !it.is_removed && !it.table.is_bare());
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

/// Counts the queues that both a recorded file and this one declare. Several files may list one
/// group, so groups count only for a file without queues of its own.
fn shared(records: &Records, tables: &Tables<'_>) -> usize {
    let has_queues = live(records).any(|(_, record)| record.table.is_whole);
    let is_shared = |(queue, old): &(&str, &Record)| {
        let Some(new) = tables.get(queue) else { return false };
        if has_queues {
            let is_typed = |table: &Table| table.message_type.is_some();
            old.table.is_whole && new.is_whole && is_typed(&old.table) == is_typed(new)
        } else {
            !new.is_whole && record::groups(&new.settings).any(|group| old.has_group(group))
        }
    };
    live(records).filter(is_shared).count()
}

/// Whether a recorded file that shares no name with this one reappears in the queues that the broker
/// does not have yet: with a twin for each of its tables, or as some of its rpcs under another
/// prefix.
fn is_renamed(records: &Records, tables: &Tables<'_>, found: &Found, owner: &str) -> bool {
    let old: Vec<_> = live(records).collect();
    if old.iter().any(|(_, record)| record.table.is_whole) {
        let new: Vec<_> = tables.iter().filter(|(queue, _)| found.any(queue).is_none()).collect();
        let has_twin = |old: &Table| new.iter().any(|(_, new)| is_twin(old, new, owner));
        let has_moved = |(name, new): &(&&str, &Table)| {
            old.iter().any(|(queue, record)| is_same_rpc((queue, &record.table), (name, new)))
        };
        return old.iter().all(|(_, record)| !record.table.is_whole || has_twin(&record.table))
            || !new.is_empty() && new.iter().all(has_moved);
    }

    // Without an owner, this is what another team's first consumer looks like.
    let has_new_group = |(queue, _): &(&str, &Record)| {
        let (Some(table), Some(setup)) = (tables.get(queue), found.any(queue)) else {
            return false;
        };
        let mut groups = record::groups(&table.settings);
        !table.is_whole && groups.any(|group| !setup.groups.contains_key(group))
    };
    !owner.is_empty() && !old.is_empty() && old.iter().all(has_new_group)
}

/// Whether two tables look like one queue under two names.
fn is_twin(old: &Table, new: &Table, owner: &str) -> bool {
    if old.message_type.is_some() {
        let has_same_names = record::groups(&old.settings).eq(record::groups(&new.settings))
            && record::schedules(&old.settings).eq(record::schedules(&new.settings));
        return old.message_type == new.message_type && (has_same_names || !owner.is_empty());
    }
    // The same options alone are common between teams.
    let has_names =
        record::groups(&old.settings).chain(record::schedules(&old.settings)).count() > 0;
    old.digest == new.digest && (has_names || !owner.is_empty())
}

/// Whether two queues are rpcs with the same method and request type. Unrelated services share the
/// well-known types, so those do not count.
fn is_same_rpc((old_name, old): (&str, &Table), (new_name, new): (&str, &Table)) -> bool {
    let [old_method, new_method] = [old_name, new_name].map(|name| name.rsplit('.').next());
    let own_type = old.message_type.as_ref().filter(|name| !name.starts_with("google.protobuf."));
    old.is_rpc
        && new.is_rpc
        && old_method == new_method
        && own_type.is_some_and(|name| new.message_type.as_ref() == Some(name))
}
