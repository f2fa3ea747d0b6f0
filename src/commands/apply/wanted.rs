//! The desired state from qwerq.toml. Each value is parsed like the corresponding flag and keeps
//! its source location.
//!
//! The `plan` module compares this state with a broker.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use qwerq::StartAt;
use qwerq_codegen::config::{
    Approvals, Carried, Config, ContractBreaks, GroupConfig, Options, QueueConfig, ScheduleConfig,
};
use qwerq_codegen::diagnostic::Place;
use qwerq_codegen::lock::Lock;
use qwerq_contracts::Fingerprint;
use qwerq_core::options::Level;
use qwerq_proto::controls::{INHERIT, NO_FILTER};
use qwerq_proto::queue_option::QueueOption;
use qwerq_proto::{duration, excerpt, name, router, wire};
use qwerq_sqs::declared::Declared;
use toml::Spanned;

use super::mistakes::Mistakes;
use super::record::Settings;
use crate::broker::{suggestion, valid_name};
use crate::commands::r#gen::repository::Repository;
use crate::input::message_option::{parse_lane, parse_priority};
use crate::input::payload::{parse_hex, read_raw};
use crate::input::setting::Setting;
use crate::input::{filter, start_at};

/// A value and its location in the file.
#[derive(Debug, Clone)]
pub(super) struct Given<T> {
    pub(super) value: T,
    pub(super) place: Place,
}

/// An option from the file. The value has only that option's fields set, and is `None` if a group
/// inherits it.
pub(super) type GivenOption = (&'static QueueOption, Given<Option<wire::QueueOptions>>);

#[derive(Debug, Clone)]
pub(super) struct Queue {
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) contract: Option<Given<(wire::SchemaRegister, Fingerprint)>>,
    /// The service whose router has this queue as a job type.
    pub(super) router: Option<String>,
    /// Whether the queue comes from an rpc of a service or a router.
    pub(super) is_rpc: bool,
    /// The file's `owner`.
    pub(super) owner: Option<String>,
    pub(super) extent: Extent,
    /// Whether the file declares no contract, and the lock has one from a broker.
    pub(super) has_downloaded_contract: bool,
    pub(super) approvals: Approvals,
    pub(super) options: Vec<GivenOption>,
    /// The SQS attributes and tags, or `None` if the file sets none.
    pub(super) sqs: Option<Given<Declared>>,
    pub(super) groups: Vec<Group>,
    pub(super) schedules: Vec<Schedule>,
    /// What the file declared at its last run. Those that it no longer has are removed.
    pub(super) recorded: Settings,
    /// Whether the file only undoes what its last run did to the queue without force.
    pub(super) is_rollback: bool,
}

/// How much of a queue the file declares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// The queue itself.
    Queue,
    /// Nothing but groups, if any. The queue may belong to this team or to another.
    Groups,
    /// Nothing but groups, if any, and the lock has the contract from the broker.
    Foreign,
}

#[derive(Debug, Clone)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) from: Option<(StartAt, String)>,
    /// The filter expression. An empty one removes the filter.
    pub(super) filter: Option<Given<String>>,
    pub(super) options: Vec<GivenOption>,
}

#[derive(Debug, Clone)]
pub(super) struct Schedule {
    pub(super) name: String,
    pub(super) place: Place,
    /// The schedule's keys, starting with its timing.
    pub(super) keys: Vec<Given<ScheduleKey>>,
}

#[derive(Debug, Clone, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ScheduleKey {
    Cron(String),
    Every(u64),
    Tz(String),
    Missed(String),
    Jitter(u64),
    /// JSON if the queue has a contract, else plain text.
    Body(String),
    Payload(Vec<u8>),
    Headers(Vec<(String, String)>),
    Key(String),
    Lane(String),
    Priority(u8),
    Ttl(u64),
}

impl ScheduleKey {
    /// Returns its key in the file. `cron` also stands for `every`, and `body` for every payload.
    pub(super) fn name(&self) -> &'static str {
        match self {
            ScheduleKey::Cron(_) | ScheduleKey::Every(_) => "cron",
            ScheduleKey::Body(_) | ScheduleKey::Payload(_) => "body",
            ScheduleKey::Tz(_) => "tz",
            ScheduleKey::Missed(_) => "missed",
            ScheduleKey::Jitter(_) => "jitter",
            ScheduleKey::Headers(_) => "headers",
            ScheduleKey::Key(_) => "key",
            ScheduleKey::Lane(_) => "lane",
            ScheduleKey::Priority(_) => "priority",
            ScheduleKey::Ttl(_) => "ttl",
        }
    }
}

impl Schedule {
    /// Whether it has the key with this [name](ScheduleKey::name).
    pub(super) fn has_key(&self, name: &str) -> bool {
        self.keys.iter().any(|key| key.value.name() == name)
    }
}

impl Group {
    /// Whether it has more than a name. The resets that `--prune` adds do not count.
    pub(super) fn has_settings(&self) -> bool {
        self.from.is_some()
            || self.filter.as_ref().is_some_and(|filter| !filter.value.is_empty())
            || self.options.iter().any(|(_, given)| given.value.is_some())
    }
}

impl Queue {
    /// Returns the location of an option, given its name in the option table.
    pub(super) fn place_of(&self, name: &str) -> Option<&Place> {
        self.options.iter().find(|(option, _)| option.name == name).map(|(_, given)| &given.place)
    }

    /// Returns the location of the contract in the file, or else that of the queue.
    pub(super) fn place_of_contract(&self) -> &Place {
        self.contract.as_ref().map_or(&self.place, |contract| &contract.place)
    }

    fn has_settings(&self) -> bool {
        !self.options.is_empty()
            || self.sqs.is_some()
            || !self.groups.is_empty()
            || !self.schedules.is_empty()
    }

    /// Returns the breaks among the findings of its contract, if the file declares one.
    pub(super) fn breaks(
        &self,
        findings: &[wire::SchemaFinding],
        level: Level,
    ) -> Option<ContractBreaks> {
        let (_, fingerprint) = &self.contract.as_ref()?.value;
        Some(ContractBreaks::new(&self.name, fingerprint, findings, level))
    }

    /// Whether the file declares nothing of the queue, except perhaps groups.
    fn is_reference(&self) -> bool {
        self.contract.is_none()
            && self.options.is_empty()
            && self.sqs.is_none()
            && self.schedules.is_empty()
    }

    /// Overrides the settings that a job type inherits from its router, key by key.
    fn override_with(&mut self, own: Queue) {
        override_options(&mut self.options, own.options);
        self.approvals.extend(own.approvals);
        match (&mut self.sqs, own.sqs) {
            (Some(inherited), Some(Given { value, .. })) => {
                inherited.value.attributes.extend(value.attributes);
                inherited.value.tags.extend(value.tags);
            }
            (None, sqs) => self.sqs = sqs,
            (Some(_), None) => {}
        }

        for group in own.groups {
            let Some(inherited) = self.groups.iter_mut().find(|it| it.name == group.name) else {
                self.groups.push(group);
                continue;
            };
            inherited.from = group.from.or(inherited.from.take());
            inherited.filter = group.filter.or(inherited.filter.take());
            override_options(&mut inherited.options, group.options);
        }
        self.schedules.extend(own.schedules);
    }
}

fn override_options(inherited: &mut Vec<GivenOption>, own: Vec<GivenOption>) {
    inherited.retain(|(option, _)| own.iter().all(|(other, _)| other.name != option.name));
    inherited.extend(own);
}

/// Returns the declared queues, in file order.
pub(super) fn queues(repository: &Repository, mistakes: &mut Mistakes) -> Vec<Queue> {
    let mut queues = Vec::<Queue>::new();
    let mut positions = BTreeMap::new();
    for (number, config) in repository.files.iter().enumerate() {
        let mut reader = Reader { config, mistakes };
        for (at, table) in config.queues().iter().enumerate() {
            let contracts =
                repository.contracts.get(at).filter(|_| number + 1 == repository.files.len());
            let is_router = config.router_name(at).is_some();
            for queue in reader.queues(table, is_router, contracts.map_or(&[], Vec::as_slice)) {
                let known = match positions.entry(queue.name.clone()) {
                    Entry::Occupied(position) => &mut queues[*position.get()],
                    Entry::Vacant(position) => {
                        position.insert(queues.len());
                        queues.push(queue);
                        continue;
                    }
                };
                if known.router.is_some() && queue.contract.is_none() {
                    known.override_with(queue);
                } else if queue.router.is_some() && known.contract.is_none() {
                    let own = std::mem::replace(known, queue);
                    known.override_with(own);
                } else if known.place.file != queue.place.file
                    && known.contract.is_none()
                    && !queue.has_settings()
                {
                    // The outer file may set up a queue whose contract the inner one names.
                    known.contract = queue.contract;
                    known.is_rpc = queue.is_rpc;
                    known.approvals.extend(queue.approvals);
                } else {
                    let what =
                        format!("the queue `{}` is also declared at {}", queue.name, known.place);
                    reader.mistakes.note(&queue.place, what, "merge the two tables, or rename one");
                }
            }
        }
    }

    let owner = repository.files.iter().find_map(Config::owner);
    for queue in &mut queues {
        queue.owner = owner.map(str::to_owned);
    }

    if let Some(config) = repository.files.first() {
        set_extents(&mut queues, config);
    }
    queues
}

/// Marks the tables that only refer to their queue.
fn set_extents(queues: &mut [Queue], config: &Config) {
    let downloaded = Lock::downloaded_queues(config.folder());
    if let Some(downloaded) = &downloaded {
        for queue in queues.iter_mut().filter(|queue| queue.contract.is_none()) {
            queue.has_downloaded_contract = downloaded.contains(&queue.name);
        }
    }

    let is_lock_incomplete =
        queues.iter().any(Queue::is_reference) && Lock::read(config.folder()).is_err();
    for at in 0..queues.len() {
        let queue = &queues[at];
        if !queue.is_reference() {
            continue;
        }
        // The queue of an rpc that was removed from the file's router is still its own.
        let was_own_job =
            queues.iter().any(|job| job.router.is_some() && prefix(job) == prefix(queue));
        // A merge conflict in the lock must not expose another team's settings to `--prune`.
        let is_from_broker = queue.has_downloaded_contract || downloaded.is_none();
        // Without the descriptor file, `--prune` also skips a queue that the lock does not list,
        // if it could be another team's untyped queue.
        let may_be_guest = queue.owner.is_none() || !queue.groups.is_empty();
        let is_spared = is_from_broker || (is_lock_incomplete && may_be_guest);
        let is_foreign = is_spared && !(was_own_job && queue.groups.is_empty());
        queues[at].extent = if is_foreign { Extent::Foreign } else { Extent::Groups };
    }
}

fn prefix(queue: &Queue) -> Option<&str> {
    router::split(&queue.name).map(|(prefix, _)| prefix)
}

struct Reader<'a> {
    config: &'a Config,
    mistakes: &'a mut Mistakes,
}

impl Reader<'_> {
    /// Returns the queues of one table. A service yields one queue per rpc.
    fn queues(
        &mut self,
        table: &QueueConfig,
        is_router: bool,
        contracts: &[(wire::SchemaRegister, Fingerprint)],
    ) -> Vec<Queue> {
        let type_name = table
            .carried
            .as_ref()
            .map(|(Carried::Message { message: name, .. } | Carried::Service(name))| name);
        let Some(place) = table.name.as_ref().or(type_name).map(|name| self.config.place(name))
        else {
            return Vec::new();
        };

        let named: Vec<_> = match (type_name, &table.name) {
            (Some(type_name), _) => {
                let given = |contract: &(wire::SchemaRegister, Fingerprint)| Given {
                    value: contract.clone(),
                    place: self.config.place(type_name),
                };
                contracts
                    .iter()
                    .map(|contract| (contract.0.queue.clone(), Some(given(contract))))
                    .collect()
            }
            (None, name) => name.iter().map(|name| (name.get_ref().clone(), None)).collect(),
        };
        let options = self.options(&table.options, false);
        let sqs = table.sqs_attributes.as_ref().or(table.sqs_tags.as_ref()).map(|first| {
            let [attributes, tags] = [&table.sqs_attributes, &table.sqs_tags]
                .map(|table| table.clone().map(Spanned::into_inner).unwrap_or_default());
            Given { value: Declared { attributes, tags }, place: self.config.place(first) }
        });
        let mut queues = Vec::new();
        for (name, contract) in named {
            if let Err(rule) = valid_name(&name) {
                self.mistakes.note(
                    &place,
                    format!("`{}` is not a valid queue name", excerpt(&name)),
                    rule,
                );
            } else if let Some(source) = name.strip_suffix(name::DLQ_SUFFIX) {
                let help = format!(
                    "declare `{source}`; the broker creates its dead letter queue with the first \
                     dead letter"
                );
                self.mistakes.note(
                    &place,
                    "names that end in `.dlq` are reserved for dead letters",
                    help,
                );
            }

            let groups = table.groups.iter().map(|group| self.group(group)).collect();
            let schedules =
                table.schedules.iter().map(|schedule| self.schedule(schedule)).collect();
            queues.push(Queue {
                name,
                place: place.clone(),
                contract,
                router: type_name.filter(|_| is_router).map(|name| name.get_ref().clone()),
                is_rpc: matches!(table.carried, Some(Carried::Service(_))),
                owner: None,
                extent: Extent::Queue,
                has_downloaded_contract: false,
                approvals: table.approvals.clone(),
                options: options.clone(),
                sqs: sqs.clone(),
                groups,
                schedules,
                recorded: Settings::new(),
                is_rollback: false,
            });
        }
        queues
    }

    fn options(&mut self, options: &Options, may_inherit: bool) -> Vec<GivenOption> {
        let parsed = |(option, text): &(&'static QueueOption, Spanned<String>)| {
            let words: Vec<String> = option.kind.words().map(str::to_owned).collect();
            let help =
                match suggestion::similar_names(&excerpt(text.get_ref()).to_lowercase(), &words) {
                    Some(word) => format!("did you mean {word}?"),
                    None if words.is_empty() => {
                        format!("correct the value; the default is {}", option.default)
                    }
                    None => {
                        format!(
                            "write one of {}; the default is {}",
                            words.join(", "),
                            option.default
                        )
                    }
                };
            let parse = |text: &str| {
                let mut value = wire::QueueOptions::default();
                if may_inherit && text == INHERIT {
                    Ok(None)
                } else {
                    option.set(&mut value, text).map(|()| Some(value))
                }
            };
            Some((*option, self.parsed(&option.key(), Some(text), &help, parse)?))
        };
        options.iter().filter_map(parsed).collect()
    }

    fn group(&mut self, group: &GroupConfig) -> Group {
        let name = group.name.get_ref().clone();
        let place = self.config.place(&group.name);
        let from = |text: &str| start_at::parse(text).map(|start| (start, text.to_owned()));
        let from = self.parsed(
            "from",
            group.from.as_ref(),
            "without the key, a new group gets all stored messages",
            from,
        );
        let expression = |text: &str| {
            if text.trim() == NO_FILTER { Ok(String::new()) } else { filter::parse(text) }
        };
        let filter = self.parsed("where", group.filter.as_ref(), "", expression);
        Group {
            name,
            place,
            from: from.map(|from| from.value),
            filter,
            options: self.options(&group.options, true),
        }
    }

    fn schedule(&mut self, schedule: &ScheduleConfig) -> Schedule {
        use ScheduleKey as Key;
        type Parse<'a> = &'a dyn Fn(&str) -> Result<Key, String>;
        let config = self.config;
        let raw = |path: &str| {
            read_raw(&config.relative(path.as_ref()))
                .map(Key::Payload)
                .map_err(|failure| failure.sentence())
        };
        let keys: [(&str, &Option<Spanned<String>>, &str, Parse<'_>); 12] = [
            ("cron", &schedule.cron, "", &|text| Ok(Key::Cron(text.to_owned()))),
            ("every", &schedule.every, "write it as 30s or 5m", &|text| {
                duration::parse_ms(text).map(Key::Every)
            }),
            ("tz", &schedule.tz, "", &|text| Ok(Key::Tz(text.to_owned()))),
            ("missed", &schedule.missed, "", &|text| Ok(Key::Missed(text.to_owned()))),
            ("jitter", &schedule.jitter, "write it as 30s or 5m", &|text| {
                duration::parse_ms(text).map(Key::Jitter)
            }),
            ("body", &schedule.body, "", &|text| Ok(Key::Body(text.to_owned()))),
            ("hex", &schedule.hex, "write two digits for each byte, such as 0a03", &|text| {
                parse_hex(text).map(|hex| Key::Payload(hex.0))
            }),
            ("raw", &schedule.raw, "use a path relative to this file's directory", &raw),
            ("key", &schedule.key, "", &|text| Ok(Key::Key(text.to_owned()))),
            ("lane", &schedule.lane, "", &|text| parse_lane(text).map(Key::Lane)),
            ("priority", &schedule.priority, "without the key, the priority is 4", &|text| {
                parse_priority(text).map(Key::Priority)
            }),
            ("ttl", &schedule.ttl, "write it as 30s or 5m", &|text| {
                duration::parse_ms(text).map(Key::Ttl)
            }),
        ];
        let mut keys: Vec<_> = keys
            .into_iter()
            .filter_map(|(key, text, help, parse)| self.parsed(key, text.as_ref(), help, parse))
            .collect();
        keys.extend(schedule.headers.iter().map(|headers| Given {
            value: Key::Headers(headers.get_ref().clone()),
            place: config.place(headers),
        }));
        Schedule {
            name: schedule.name.get_ref().clone(),
            place: config.place(&schedule.name),
            keys,
        }
    }

    /// Parses a value if it is present. `help` is used for an error that has no advice of its own.
    fn parsed<T>(
        &mut self,
        key: &str,
        text: Option<&Spanned<String>>,
        help: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Option<Given<T>> {
        let (place, text) = text.map(|text| (self.config.place(text), text.get_ref()))?;
        match parse(text) {
            Ok(value) => Some(Given { value, place }),
            Err(why) => {
                self.mistakes.note_sentence(
                    &place,
                    &format!("{key}: {}", why.replacen(text, &excerpt(text), 1)),
                    help,
                );
                None
            }
        }
    }
}
