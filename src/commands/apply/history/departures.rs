//! Finds the queues, rpcs and groups that have left a file since its last run.

use std::collections::BTreeSet;

use qwerq_proto::router;

use super::{History, named};
use crate::broker::setup::Setup;
use crate::commands::apply::record::{self, Record, Setting};

/// Something that the file had at its last run, and no longer has.
#[derive(Debug, Clone)]
pub(in crate::commands::apply) struct Departure {
    pub(in crate::commands::apply) queue: String,
    pub(in crate::commands::apply) subject: Subject,
    /// The schedules that leave with the queue.
    pub(in crate::commands::apply) schedules: Vec<String>,
    /// Whether the run takes its rpc away, so that `gen verify` fails for the rpc's callers.
    pub(in crate::commands::apply) loses_rpc: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::commands::apply) enum Subject {
    Queue,
    /// A call or a job type.
    Rpc,
    Group(String),
}

impl<'a> History<'a> {
    /// Returns the queues, rpcs and groups that have left the file since its last run.
    pub(in crate::commands::apply) fn departures(&self) -> Vec<Departure> {
        let mut departures = self.unrecorded_job_types();
        for (queue, record) in named(&self.records).chain(self.forced_leftovers()) {
            let Some(setup) = self.found.any(queue) else { continue };
            if self.is_at_start && record.at_start.is_none() {
                continue;
            }

            let table = self.tables.get(queue);
            let recorded = self.removable(record);
            let is_named = self.found.queues.contains_key(queue);
            let is_own = record.is_main && !self.is_foreign(&setup.info.owner);
            let has_contract = table.is_some_and(|table| table.message_type.is_some());
            let subject = match record.table.is_rpc {
                true => (!has_contract).then_some(Subject::Rpc),
                false => (record.has_queue() && !is_named).then_some(Subject::Queue),
            };
            if let Some(subject) = subject.filter(|_| is_own) {
                // If a table is left, its own plan removes the schedules.
                let schedules = record::schedules(&recorded).filter(|name| {
                    !is_named && setup.schedules.get(*name).is_some_and(|it| !it.is_from_code)
                });
                let schedules = schedules.cloned().collect();
                let loses_rpc =
                    subject == Subject::Rpc && (self.has_service_of(setup) || self.strips(queue));
                departures.push(Departure {
                    queue: queue.to_owned(),
                    subject,
                    schedules,
                    loses_rpc,
                });
                continue;
            }

            for group in record::groups(&recorded) {
                let setting = Setting::Group(group.clone());
                let is_kept = table.is_some_and(|table| table.settings.contains(&setting));
                if !is_kept && self.is_own_group(setup, group, &record.file) {
                    let subject = Subject::Group(group.clone());
                    let queue = queue.to_owned();
                    departures.push(Departure {
                        queue,
                        subject,
                        schedules: Vec::new(),
                        loses_rpc: false,
                    });
                }
            }
        }
        departures
    }

    /// Returns the queues that have left the file in an earlier run, that `--force` names, and that
    /// still have a schedule or an rpc of the file.
    fn forced_leftovers(&self) -> impl Iterator<Item = (&str, &Record)> {
        let records = self.records.iter().map(|(queue, record)| (queue.as_str(), record));
        records.filter(|(queue, record)| {
            let Some(setup) = self.found.others.get(*queue) else { return false };
            let mut schedules = record::schedules(&record.table.settings);
            let has_rest = record.table.is_rpc && !record.is_rpc_removed
                || schedules.any(|name| setup.schedules.contains_key(name));
            record.is_removed && record.is_main && has_rest && self.run.forced.names(queue)
        })
    }

    /// Whether the file still declares the service that a queue is an rpc of.
    fn has_service_of(&self, queue: &Setup) -> bool {
        let prefix = |name| router::split(name).map(|(prefix, _)| prefix);
        self.queues.iter().any(|other| {
            other.is_rpc
                && prefix(&other.name) == prefix(&queue.info.name)
                && other.router.as_ref() == queue.labels.get(router::LABEL)
        })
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
            loses_rpc: true,
        };
        self.found.all().filter(has_left).map(departure).collect()
    }

    /// Returns the queues that the file once had, or that its owner has and no file declares.
    pub(in crate::commands::apply) fn former_queues(&self) -> impl Iterator<Item = &'a Setup> {
        self.found.others.values().filter(move |setup| match self.records.get(&setup.info.name) {
            Some(record) => record.is_main && record.has_queue(),
            None => {
                !self.owner.is_empty() && setup.info.owner == self.owner && !has_main_record(setup)
            }
        })
    }

    /// Whether the file has an rpc for the queue again.
    pub(in crate::commands::apply) fn restores_rpc(&self, queue: &str) -> bool {
        self.records.get(queue).is_some_and(|record| record.is_rpc_removed)
            && self.tables.get(queue).is_some_and(|table| table.is_rpc)
    }

    /// Whether a group exists, and no other team or file has it.
    fn is_own_group(&self, queue: &Setup, name: &str, file: &str) -> bool {
        let Some(group) = queue.groups.get(name) else { return false };
        let is_declared_there =
            |it: Record| it.file != file && it.owner == group.owner && it.has_group(name);
        !self.is_foreign(&group.owner) && !Record::all(queue).any(is_declared_there)
    }
}

fn has_main_record(queue: &Setup) -> bool {
    queue.declarations.iter().any(|declaration| declaration.slot.is_empty())
}
