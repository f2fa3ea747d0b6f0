//! Renders the exported qwerq.toml. `tree.rs` supplies the contract paths.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::Schema;
use qwerq_core::QueueOptions;
use qwerq_core::options::{Groups, SchemaMode};
use qwerq_core::wire_options::{merged, options_on_wire};
use qwerq_proto::controls::{NO_FILTER, named};
use qwerq_proto::{name, wire};
use qwerq_sqs::declared::Declared;
use qwerq_text::quantity::counted;
use toml::Value;

use super::PROTO;
use super::router::{JobOptions, Router, take_common, take_common_groups};
use super::tree::Tree;
use crate::broker::contract::JsonContract;
use crate::broker::setup::Setup;
use crate::commands::toml_keys::{self, Keys};
use crate::input::queue_option::flags;
use crate::input::setting::Setting;

/// Returns the file's text, and a note for each setting that it omits.
pub(super) fn text(
    queues: &BTreeMap<String, Setup>,
    contracts: &BTreeMap<String, Schema>,
    Tree { chosen, routers, .. }: &Tree,
    broker_defaults: wire::QueueOptions,
    all_options: bool,
) -> (String, Vec<String>) {
    let mut file = File { text: String::new(), notes: Vec::new(), broker_defaults, all_options };
    file.owner(queues);
    if !contracts.is_empty() {
        file.text.push_str(&format!("from = \"{PROTO}\"\n"));
    }

    for (name, queue) in queues {
        if let Some(router) = routers.iter().find(|router| router.queues.contains(name)) {
            if router.queues[0] == *name {
                file.router(router, queues, contracts, chosen);
            }
        } else if !name::is_dlq(name) {
            file.queue(name, queue, contracts.get(name), chosen.get(name));
        } else if !queue.groups.is_empty()
            || !changed(&queue.options, &QueueOptions::for_dead_letters()).is_empty()
        {
            file.notes.push(format!(
                "the options and groups of {name} are left out, because only \
                a broker creates a dead letter queue"
            ));
        }
    }
    (file.text, file.notes)
}

/// Renders a table, with `name` as its first key.
pub(super) fn table(header: &str, name: &str, keys: Keys) -> String {
    let lines = keys.iter().map(|(key, value)| format!("{key} = {}\n", toml_keys::written(value)));
    format!(
        "[[{header}]]\nname = {}\n{}",
        toml_keys::written(&name.into()),
        lines.collect::<String>()
    )
}

/// The keys that name a contract.
pub(super) fn contract_keys(Schema { version, .. }: &Schema, proto: Option<&String>) -> Keys {
    let [reply, result] = [&version.reply_type, &version.result_type]
        .map(|name| Some(name).filter(|name| !name.is_empty()));
    let keys = [
        ("message", Some(&version.message_type)),
        ("reply", reply),
        ("result", result),
        ("proto", proto),
    ];
    keys.into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?.as_str().into())))
        .collect()
}

/// The options that differ from `defaults`.
fn changed(options: &wire::QueueOptions, defaults: &QueueOptions) -> Keys {
    let longest_wait_ms = defaults.retry_backoff_max_ms;
    let defaults =
        toml_keys::of_options(&options_on_wire(defaults, SchemaMode::Permissive), longest_wait_ms);
    toml_keys::of_options(options, longest_wait_ms)
        .into_iter()
        .filter(|key| !defaults.contains(key))
        .collect()
}

fn sqs_keys(queue: &Setup) -> Keys {
    toml_keys::of_sqs(&Declared::of(&queue.labels, &queue.options))
}

/// Returns the keys of each group.
fn group_keys(queue: &Setup) -> BTreeMap<String, Keys> {
    let mut groups = BTreeMap::new();
    for (group, own) in &queue.groups {
        // Add parentheses, because a field can also be named `none`.
        let filter = if own.filter.trim() == NO_FILTER {
            format!("({NO_FILTER})")
        } else {
            own.filter.clone()
        };
        let filter = (!filter.is_empty()).then(|| ("where".to_owned(), Value::from(filter)));
        let options = toml_keys::of_options(&own.options, queue.options.retry_backoff_max_ms());
        groups.insert(group.clone(), filter.into_iter().chain(options).collect());
    }
    groups
}

struct File {
    text: String,
    notes: Vec<String>,
    broker_defaults: wire::QueueOptions,
    all_options: bool,
}

impl File {
    /// Adds the key `owner` if all queues have the same one.
    fn owner(&mut self, queues: &BTreeMap<String, Setup>) {
        let declared = queues.values().filter(|queue| !name::is_dlq(&queue.info.name));
        let owners: BTreeSet<&str> = declared.map(|queue| queue.info.owner.as_str()).collect();
        match Vec::from_iter(owners)[..] {
            [] | [""] => {}
            [owner] => self.text.push_str(&format!("owner = {}\n", toml_keys::written(&owner.into()))),
            _ => self.notes.push(
                "`owner` is left out, because the queues do not all have the same one; export each \
                 team's queues with --queue"
                    .to_owned(),
            ),
        }
    }

    fn add(&mut self, header: &str, name: &str, keys: Keys) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
        self.text.push_str(&table(header, name, keys));
    }

    fn queue(
        &mut self,
        name: &str,
        queue: &Setup,
        contract: Option<&Schema>,
        proto: Option<&String>,
    ) {
        let mut keys = contract.map(|schema| contract_keys(schema, proto)).unwrap_or_default();
        keys.extend(self.options(name, &queue.options, contract.is_some(), self.all_options));
        keys.extend(sqs_keys(queue));
        self.add("queue", name, keys);
        self.groups(group_keys(queue));
        self.schedules(name, queue, contract);
    }

    /// Adds a router's table, and a table for each job type that differs from it.
    fn router(
        &mut self,
        router: &Router,
        queues: &BTreeMap<String, Setup>,
        contracts: &BTreeMap<String, Schema>,
        chosen: &BTreeMap<String, String>,
    ) {
        let jobs: Vec<&Setup> = router.queues.iter().map(|queue| &queues[queue]).collect();
        let options: Vec<_> = jobs.iter().map(|job| self.job_options(job)).collect();
        let mut sqs: Vec<_> = jobs.iter().map(|job| sqs_keys(job)).collect();
        let mut groups: Vec<_> = jobs.iter().map(|job| group_keys(job)).collect();

        let shared = JobOptions::shared(&options);
        let settings = [shared.clone(), take_common(&mut sqs)].concat();
        self.text.push('\n');
        self.text.push_str(&router.table(chosen, settings));
        self.groups(take_common_groups(&mut groups));

        for (((job, options), sqs), groups) in jobs.into_iter().zip(options).zip(sqs).zip(groups) {
            let name = &job.info.name;
            let keys = [options.overrides(&shared), sqs].concat();
            let has_schedules = job.schedules.values().any(|schedule| !schedule.is_from_code);
            if !keys.is_empty() || !groups.is_empty() || has_schedules {
                self.add("queue", name, keys);
                self.groups(groups);
            }
            self.schedules(name, job, contracts.get(name));
        }
    }

    fn job_options(&mut self, job: &Setup) -> JobOptions {
        let listed = self.options(&job.info.name, &job.options, true, self.all_options);
        let noted = self.notes.len();
        let all = self.options(&job.info.name, &job.options, true, true);
        self.notes.truncate(noted);
        JobOptions { listed, all }
    }

    fn groups(&mut self, groups: BTreeMap<String, Keys>) {
        for (name, keys) in groups {
            self.add("queue.group", &name, keys);
        }
    }

    fn schedules(&mut self, name: &str, queue: &Setup, contract: Option<&Schema>) {
        let contract = contract.filter(|_| !queue.schedules.is_empty());
        let json = contract.and_then(|schema| {
            JsonContract::new(&schema.descriptor_set, &schema.version.message_type).ok()
        });
        let (from_code, declared): (Vec<_>, Vec<_>) =
            queue.schedules.iter().partition(|(_, found)| found.is_from_code);
        if !from_code.is_empty() {
            let count = counted(from_code.len() as u64, "schedule", "schedules");
            self.notes.push(format!("left out {count} of {name} that an application manages"));
        }

        for (schedule, found) in declared {
            self.add(
                "queue.schedule",
                schedule,
                toml_keys::of_new_schedule(&found.set, json.as_ref()),
            );
            if found.is_paused {
                self.notes.push(format!(
                    "schedule {schedule} of {name} is paused; on another broker it will run"
                ));
            }
        }
    }

    fn options(
        &mut self,
        queue: &str,
        options: &wire::QueueOptions,
        has_contract: bool,
        with_defaults: bool,
    ) -> Keys {
        let mode =
            wire::QueueOptions { mode: options.mode.clone(), ..wire::QueueOptions::default() };
        let of_queues = QueueOptions::for_new_queues();
        // `apply` may reset an omitted option to this broker's default, so both kinds count.
        let of_broker = merged(&of_queues, &self.broker_defaults, false);
        let of_broker = of_broker.unwrap_or_else(|_| of_queues.clone());
        let all_defaults = [&of_queues, &of_broker].map(|base| {
            let defaults = merged(base, &mode, true).unwrap_or_else(|_| base.clone());
            // Compare with a stream's own defaults, but still list its mode. `apply` creates a
            // queue with declared groups.
            QueueOptions { mode: base.mode, groups: Groups::Declared, ..defaults }
        });
        let mut keys = toml_keys::of_options(options, of_queues.retry_backoff_max_ms);
        if !with_defaults {
            let differing = all_defaults.map(|defaults| changed(options, &defaults)).concat();
            keys.retain(|(key, _)| differing.iter().any(|(other, _)| other == key));
        }
        keys.retain(|(key, value)| {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let why = match flags().find(|option| option.key() == *key) {
                _ if matches!(key.as_str(), "lane_by" | "find_by")
                    && text != "none"
                    && !has_contract =>
                {
                    Some("the queue has no contract".to_owned())
                }
                option => option
                    .and_then(|option| option.set(&mut wire::QueueOptions::default(), &text).err()),
            };
            self.notes
                .extend(why.iter().map(|why| {
                    format!("`{key}` of {} is left out: {why}", named(queue, "", None))
                }));
            why.is_none()
        });
        keys
    }
}
