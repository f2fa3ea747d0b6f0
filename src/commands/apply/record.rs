//! What `apply` stores on the broker about one table of a file. `history` reads and writes these
//! records for a whole file.
//!
//! A record is JSON, and later versions must keep reading it.

use std::collections::BTreeSet;

use prost::Message;
use qwerq_proto::queue_option::QueueOption;
use qwerq_proto::wire;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use super::wanted::{Extent, GivenOption, Queue, ScheduleKey};
use crate::broker::setup::Setup;

/// The number of hex digits of a digest.
const DIGEST_DIGITS: usize = 16;

/// One thing that a table declares. Options and filters include a digest of their value, so that
/// one that somebody has since changed by hand is no longer the file's. A schedule's keys include
/// it so that `serve --apply` notices what `apply` has changed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Setting {
    Option { name: String, value: String },
    SqsAttribute(String),
    SqsTag(String),
    Schedule(String),
    ScheduleKey { schedule: String, key: String, value: String },
    Group(String),
    Filter { group: String, value: String },
    GroupOption { group: String, name: String, value: String },
}

pub(super) type Settings = BTreeSet<Setting>;

impl Setting {
    /// An option of a queue, with the value that it has in `all`.
    pub(super) fn option(option: &QueueOption, all: &wire::QueueOptions) -> Setting {
        Setting::Option { name: option.name.to_owned(), value: value_of(option, all) }
    }

    /// An option of a group, with the value that it has in `all`.
    pub(super) fn of_group(group: &str, option: &QueueOption, all: &wire::QueueOptions) -> Setting {
        let value = value_of(option, all);
        Setting::GroupOption { group: group.to_owned(), name: option.name.to_owned(), value }
    }

    pub(super) fn filter(group: &str, expression: &str) -> Setting {
        Setting::Filter { group: group.to_owned(), value: digest([expression]) }
    }

    fn of_schedule(schedule: &str, key: &ScheduleKey) -> Setting {
        let value = digest([json!(key).to_string()]);
        Setting::ScheduleKey { schedule: schedule.to_owned(), key: key.name().to_owned(), value }
    }

    /// Returns it without the digest of its value.
    pub(super) fn without_value(&self) -> Setting {
        let mut setting = self.clone();
        if let Setting::Option { value, .. }
        | Setting::ScheduleKey { value, .. }
        | Setting::Filter { value, .. }
        | Setting::GroupOption { value, .. } = &mut setting
        {
            value.clear();
        }
        setting
    }

    pub(super) fn is_of_group(&self) -> bool {
        matches!(self, Setting::Group(_) | Setting::Filter { .. } | Setting::GroupOption { .. })
    }
}

/// Returns the names of the groups among the settings.
pub(super) fn groups(settings: &Settings) -> impl Iterator<Item = &String> {
    settings.iter().filter_map(|it| if let Setting::Group(name) = it { Some(name) } else { None })
}

/// Returns the names of the schedules among the settings.
pub(super) fn schedules(settings: &Settings) -> impl Iterator<Item = &String> {
    settings
        .iter()
        .filter_map(|it| if let Setting::Schedule(name) = it { Some(name) } else { None })
}

/// Whether the settings have this key of a schedule, with any value.
pub(super) fn has_schedule_key(settings: &Settings, schedule: &str, key: &str) -> bool {
    let (schedule, key) = (schedule.to_owned(), key.to_owned());
    let first = Setting::ScheduleKey { schedule, key, value: String::new() };
    settings.range(&first..).next().is_some_and(|it| it.without_value() == first)
}

/// What a file declares of one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Table {
    /// Covers the contract and all values, but not the name of the queue.
    pub(super) digest: String,
    /// Whether it declares the queue itself, and not only groups.
    pub(super) is_whole: bool,
    pub(super) is_rpc: bool,
    /// The message type of its contract, if it declares one.
    pub(super) message_type: Option<String>,
    /// The digest of that contract's fingerprint.
    pub(super) contract: Option<String>,
    pub(super) settings: Settings,
}

impl Table {
    /// `options` are those of the queue after the run, in the broker's spelling.
    pub(super) fn of(queue: &Queue, options: &wire::QueueOptions) -> Table {
        let mut settings = Settings::new();
        settings.extend(queue.options.iter().map(|(option, _)| Setting::option(option, options)));
        if let Some(sqs) = &queue.sqs {
            settings.extend(sqs.value.attributes.keys().cloned().map(Setting::SqsAttribute));
            settings.extend(sqs.value.tags.keys().cloned().map(Setting::SqsTag));
        }
        for schedule in &queue.schedules {
            settings.insert(Setting::Schedule(schedule.name.clone()));
            let keys = schedule.keys.iter();
            settings.extend(keys.map(|key| Setting::of_schedule(&schedule.name, &key.value)));
        }
        for group in &queue.groups {
            settings.insert(Setting::Group(group.name.clone()));
            settings.extend(group.filter.iter().map(|it| Setting::filter(&group.name, &it.value)));
            for (option, given) in &group.options {
                let values = given.value.iter();
                settings.extend(values.map(|value| Setting::of_group(&group.name, option, value)));
            }
        }

        Table {
            digest: digest(lines(queue)),
            is_whole: queue.extent == Extent::Queue,
            is_rpc: queue.is_rpc,
            message_type: queue.contract.as_ref().map(|it| it.value.0.message_type.clone()),
            contract: queue.contract.as_ref().map(|it| digest([it.value.1])),
            settings,
        }
    }

    /// Whether it has nothing but the name of the queue.
    pub(super) fn is_bare(&self) -> bool {
        !self.is_whole && self.settings.is_empty()
    }
}

/// The history of one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The file's `owner`, or an empty string.
    pub(super) owner: String,
    /// The id that all records of one file share.
    pub(super) file: String,
    /// The number of the file's last run that changed this table, or 0 if none did.
    pub(super) run: u64,
    /// The digest of the whole file before that run. Empty if it is unknown.
    pub(super) before: String,
    /// Whether that run forced or approved a break of this queue.
    pub(super) is_forced: bool,
    /// The table as it was last declared.
    pub(super) table: Table,
    /// Whether an earlier table declared the queue itself, and this one has at most its groups.
    pub(super) was_whole: bool,
    /// Whether the table has left the file since.
    pub(super) is_removed: bool,
    pub(super) is_rpc_removed: bool,
    /// The groups that the table had before its rollback, and that still exist.
    pub(super) undone_groups: BTreeSet<String>,
    /// What `serve --apply` has last declared, if it has declared the table.
    pub(super) at_start: Option<Settings>,
    /// Whether it is stored as the record of the queue itself. Each queue has only one of those.
    #[serde(skip)]
    pub(super) is_main: bool,
}

impl Record {
    /// Returns the readable records of a queue.
    pub(super) fn all(queue: &Setup) -> impl Iterator<Item = Record> {
        queue.declarations.iter().filter_map(|declaration| {
            let record: Record = serde_json::from_slice(&declaration.content).ok()?;
            Some(record.stored_as(declaration.slot.is_empty()))
        })
    }

    /// Any manager of a group can write the other records, so only the main one may cause the
    /// removal of a queue's options and schedules.
    pub(super) fn stored_as(mut self, is_main: bool) -> Record {
        self.is_main = is_main;
        if !is_main {
            self.table.settings.retain(Setting::is_of_group);
            self.at_start.iter_mut().for_each(|settings| settings.retain(Setting::is_of_group));
        }
        self
    }

    /// Whether the queue is, or was, the file's own.
    pub(super) fn has_queue(&self) -> bool {
        self.table.is_whole || self.was_whole
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        !self.is_removed && self.table.settings.contains(&Setting::Group(group.to_owned()))
    }

    pub(super) fn on_wire(&self) -> wire::Declaration {
        wire::Declaration {
            slot: if self.is_main { String::new() } else { self.file.clone() },
            content: serde_json::to_vec(self).expect("a record has only strings as keys").into(),
            rpc_removed: self.is_rpc_removed,
            undone_groups: self.undone_groups.iter().cloned().collect(),
        }
    }
}

/// Returns a short hash of several parts.
pub(super) fn digest(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.as_ref().len() as u64).to_le_bytes());
        hash.update(part);
    }
    format!("{:.DIGEST_DIGITS$}", hex::encode(hash.finalize()))
}

fn value_of(option: &QueueOption, all: &wire::QueueOptions) -> String {
    let mut value = wire::QueueOptions::default();
    option.transfer(&mut all.clone(), &mut value);
    digest([value.encode_to_vec()])
}

/// Describes everything that a table declares, regardless of its order and its spelling.
///
/// The digest of these lines is stored. If their form changes, the first rollback after an upgrade
/// is not recognized.
fn lines(queue: &Queue) -> BTreeSet<String> {
    let option = |(option, given): &GivenOption| {
        let value = given.value.as_ref().map(|value| hex::encode(value.encode_to_vec()));
        format!("{} {}", option.name, json!(value))
    };

    let mut lines: BTreeSet<String> = queue.options.iter().map(option).collect();
    lines.extend(queue.contract.iter().map(|it| format!("contract {}", hex::encode(it.value.1))));
    lines.extend(queue.router.iter().map(|service| format!("router {service}")));
    if let Some(sqs) = &queue.sqs {
        lines.insert(format!("sqs {}", json!([sqs.value.attributes, sqs.value.tags])));
    }
    for group in &queue.groups {
        let name = &group.name;
        let filter = group.filter.as_ref().map(|filter| &filter.value);
        lines.insert(format!("group {name} {}", json!(filter)));
        lines.extend(group.options.iter().map(|it| format!("group {name} {}", option(it))));
    }
    for schedule in &queue.schedules {
        let keys = schedule.keys.iter();
        lines.extend(keys.map(|key| format!("schedule {} {}", schedule.name, json!(key.value))));
    }
    lines
}
