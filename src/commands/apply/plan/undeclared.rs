//! Finds settings of a declared queue that exist on the broker but not in the file. The plan resets
//! those that the file has declared before. It lists the others, or resets them with `--prune`.
//!
//! It adds nothing to the edit. `schedules.rs` and `sqs.rs` prune their subjects themselves.

use std::time::SystemTime;

use qwerq_core::QueueOptions;
use qwerq_core::wire_options::merged;
use qwerq_proto::name::DEFAULT_GROUP;
use qwerq_proto::queue_option::{QueueOption, ValueKind, given};
use qwerq_proto::{router, wire};
use qwerq_sqs::declared::Declared;
use toml::Value;

use super::options::{on_wire, overlay};
use super::owners::is_another_owner;
use super::sqs::made_by_hand;
use super::{Kind, Planner};
use crate::broker::setup::{Group, Setup};
use crate::commands::apply::record::{self, Record, Setting, Settings};
use crate::commands::apply::wanted::{self, Extent, Given, GivenOption};
use crate::commands::contract::now_ms;
use crate::commands::toml_keys;

/// A setting that is not in the file and is left unchanged.
#[derive(Debug, Clone)]
pub(in crate::commands::apply) struct Undeclared {
    pub(in crate::commands::apply) kind: Kind,
    /// The name of its group or schedule. Empty for a setting of the queue.
    pub(in crate::commands::apply) name: String,
    /// Its key, and its value unless that may be a secret.
    pub(in crate::commands::apply) key: Option<(String, Option<Value>)>,
    /// Whether `--prune` skips it, because its default could delete messages.
    pub(in crate::commands::apply) guards_messages: bool,
}

impl Undeclared {
    fn new(kind: Kind, name: &str) -> Undeclared {
        Undeclared { kind, name: name.to_owned(), key: None, guards_messages: false }
    }

    fn option(group: &str, (key, value): (String, Value)) -> Undeclared {
        Undeclared { key: Some((key, Some(value))), ..Undeclared::new(Kind::Option, group) }
    }

    /// Whether `--prune` would reset or remove it.
    pub(in crate::commands::apply) fn can_be_pruned(&self) -> bool {
        !matches!(self.kind, Kind::Queue | Kind::Contract | Kind::Group) && !self.guards_messages
    }
}

/// A key of the queue that is not in the file, with the value that the broker keeps.
#[derive(Debug)]
pub(in crate::commands::apply) struct Kept {
    pub(in crate::commands::apply) key: &'static str,
    pub(in crate::commands::apply) value: String,
}

/// The flags that decide which settings the run resets.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pruning {
    /// Whether `--prune` is set.
    pub(super) is_on: bool,
    /// Whether `--take-over` names the queue, in which case other owners' groups are pruned too.
    pub(super) is_taken_over: bool,
}

/// Returns the undeclared settings that are left unchanged, and adds defaults for the
/// others to `wanted`.
///
/// `defaults` are the broker's. For a guest, only the declared groups are considered.
pub(super) fn find(
    wanted: &mut wanted::Queue,
    found: &Setup,
    defaults: &wire::QueueOptions,
    is_guest: bool,
    pruning: Pruning,
) -> Vec<Undeclared> {
    let prunes = pruning.is_on;
    let mut unchanged =
        if is_guest { Vec::new() } else { options(wanted, found, defaults, prunes) };
    if !is_guest && wanted.contract.is_none() && found.info.contract.is_some() {
        unchanged.push(Undeclared::new(Kind::Contract, ""));
    }

    let owner = wanted.owner.as_deref();
    let records: Vec<Record> = Record::all(found).collect();
    let recorded = &wanted.recorded;
    for (name, group) in &found.groups {
        let is_foreign = is_another_owner(&group.owner, owner);
        let is_declared_elsewhere = !recorded.contains(&Setting::Group(name.clone()))
            && records.iter().any(|record| record.has_group(name));
        // The workers of a router create this group on each job type.
        let is_implied = wanted.router.is_some() && name == DEFAULT_GROUP;
        match wanted.groups.iter_mut().find(|declared| declared.name == *name) {
            Some(_) if is_foreign && !pruning.is_taken_over => {}
            Some(declared) => {
                reset_group(declared, group, |setting| prunes || recorded.contains(setting));
                let longest_wait_ms = found.options.retry_backoff_max_ms();
                unchanged.extend(undeclared_in_group(declared, group, longest_wait_ms));
            }
            None if is_guest || is_foreign || is_declared_elsewhere || is_implied => {}
            // Its consumers may be those of another repository, so it keeps its filter and its
            // options.
            None => unchanged.push(Undeclared::new(Kind::Group, name)),
        }
    }

    if !prunes && !is_guest {
        unchanged.extend(undeclared_in_sqs(wanted, found));
        for (name, schedule) in &found.schedules {
            match wanted.schedules.iter().find(|declared| declared.name == *name) {
                Some(declared) => {
                    unchanged.extend(undeclared_in_schedule(declared, &schedule.set, recorded));
                }
                None if schedule.is_from_code => {}
                None if recorded.contains(&Setting::Schedule(name.clone())) => {}
                None => unchanged.push(Undeclared::new(Kind::Schedule, name)),
            }
        }
    }
    unchanged
}

impl Planner<'_> {
    /// Lists the settings that make the queue a stream, a job type or a team's own, if the file no
    /// longer has them. They are not options with a default to return to.
    pub(super) fn note_kept_settings(&mut self, defaults: &wire::QueueOptions) {
        let wanted = self.wanted;
        let Some(found) = self.found.filter(|_| wanted.extent != Extent::Foreign) else { return };
        let default_mode = defaults.mode();
        let mode = Some(found.options.mode()).filter(|mode| *mode != default_mode);
        // A table with nothing but groups may refer to a queue that is declared elsewhere.
        if wanted.extent == Extent::Groups {
            self.plan.has_unnamed_mode = mode.is_some();
            return;
        }

        let router = found.labels.get(router::LABEL).filter(|_| wanted.contract.is_some());

        let settings = [
            ("mode", mode.filter(|_| wanted.place_of("mode").is_none())),
            ("jobs", router.map(String::as_str).filter(|_| wanted.router.is_none())),
            ("owner", wanted.owner.is_none().then_some(found.info.owner.as_str())),
        ];
        for (key, value) in settings {
            let mut changed = self.plan.changes.iter().flat_map(|change| &change.values);
            if let Some(value) = value.filter(|value| !value.is_empty())
                && !changed.any(|difference| difference.key == key)
            {
                self.plan.kept.push(Kept { key, value: value.to_owned() });
            }
        }
    }

    /// Lists the settings that `--prune` skips on a queue that may in fact belong to this file.
    pub(super) fn warn_of_spared_settings(&mut self, defaults: &wire::QueueOptions) {
        let wanted = self.wanted;
        let Some(found) = self.found else { return };
        if !self.is_guest || is_another_owner(&found.info.owner, wanted.owner.as_deref()) {
            return;
        }

        // A guest does not even remove what its owner's last run has declared.
        let wanted = &wanted::Queue { recorded: Settings::new(), ..wanted.clone() };
        let mut spared = options(&mut wanted.clone(), found, defaults, false);
        spared.retain(|it| it.key.as_ref().is_none_or(|(key, _)| key != "mode"));
        spared.extend(undeclared_in_sqs(wanted, found));
        for (name, _) in found.schedules.iter().filter(|(_, schedule)| !schedule.is_from_code) {
            spared.push(Undeclared::new(Kind::Schedule, name));
        }
        if spared.is_empty() {
            return;
        }

        let text = format!(
            "--prune leaves the listed options and schedules of {} alone, because the queue may be \
             another repository's; if it is yours, add `mode = \"{}\"` to its table, and otherwise \
             give each repository its own `owner`",
            wanted.name,
            found.options.mode()
        );
        self.warn(&wanted.place, text);
        self.plan.undeclared.extend(spared);
        self.plan.skips_pruning = true;
    }
}

/// Returns the options that are set in `all` but not named in the file, each with its fields from
/// `all`.
pub(super) fn unnamed(
    named: &[GivenOption],
    all: &wire::QueueOptions,
) -> Vec<(&'static QueueOption, wire::QueueOptions)> {
    let is_unnamed = |option: &&QueueOption| {
        option.flag.is_some() && named.iter().all(|(other, _)| other.name != option.name)
    };
    given(all)
        .into_iter()
        .map(|(option, _)| option)
        .filter(is_unnamed)
        .map(|option| (option, fields(option, all)))
        .collect()
}

/// Returns the fields of `all` that an option's key sets.
pub(super) fn fields(option: &QueueOption, all: &wire::QueueOptions) -> wire::QueueOptions {
    let retry_backoff_max_ms =
        all.retry_backoff_max_ms.filter(|_| option.kind == ValueKind::Backoff);
    let mut fields = wire::QueueOptions { retry_backoff_max_ms, ..wire::QueueOptions::default() };
    option.transfer(&mut all.clone(), &mut fields);
    fields
}

fn options(
    wanted: &mut wanted::Queue,
    found: &Setup,
    defaults: &wire::QueueOptions,
    prunes: bool,
) -> Vec<Undeclared> {
    let mut declared = wanted.options.iter().filter_map(|(_, given)| given.value.as_ref());
    let mode = declared.find_map(|value| value.mode.as_deref()).unwrap_or(found.options.mode());
    let defaults = defaults_for(mode, defaults);
    let mut differing = unnamed(&wanted.options, &found.options);
    differing.retain(|(option, value)| *value != fields(option, &defaults));
    let mut pruned = found.options.clone();
    for (option, _) in &differing {
        overlay(&mut pruned, &fields(option, &defaults));
    }
    for value in wanted.options.iter().filter_map(|(_, given)| given.value.as_ref()) {
        overlay(&mut pruned, value);
    }
    let mut unchanged = Vec::new();
    for (option, value) in differing {
        let guards_messages = could_delete(option, &pruned, &found.info);
        // The check refuses the reset of the file's own option if it does delete something.
        let is_recorded = wanted.recorded.contains(&Setting::option(option, &found.options));
        let closes_groups = option.name == "groups" && is_first_declaration(wanted, found);
        if is_recorded || closes_groups || prunes && !guards_messages {
            wanted.options.push((
                option,
                Given { value: Some(fields(option, &defaults)), place: wanted.place.clone() },
            ));
        } else {
            let keys = toml_keys::of_options(&value, defaults.retry_backoff_max_ms());
            unchanged.extend(
                keys.into_iter()
                    .map(|key| Undeclared { guards_messages, ..Undeclared::option("", key) }),
            );
        }
    }
    unchanged
}

/// Whether the table gives the queue its first contract, and lists all of its groups. The queue then
/// accepts only declared groups, as it would if no client had created it before `apply`.
fn is_first_declaration(wanted: &wanted::Queue, found: &Setup) -> bool {
    let is_listed = |name: &String| wanted.groups.iter().any(|group| group.name == *name);
    wanted.contract.is_some()
        && found.info.contract.is_none()
        && !wanted.groups.is_empty()
        && found.groups.keys().all(is_listed)
}

/// Returns the options that a new queue of this mode would have.
pub(super) fn defaults_for(mode: &str, of_broker: &wire::QueueOptions) -> wire::QueueOptions {
    let mode = wire::QueueOptions { mode: Some(mode.to_owned()), ..wire::QueueOptions::default() };
    let of_queues = merged(&QueueOptions::for_new_queues(), of_broker, false);
    let of_mode = of_queues.and_then(|defaults| merged(&defaults, &mode, true));
    on_wire(&of_mode.unwrap_or_else(|_| QueueOptions::for_new_queues()))
}

/// Returns whether setting an option to its value in `pruned` could delete existing messages or
/// records.
fn could_delete(option: &QueueOption, pruned: &wire::QueueOptions, info: &wire::QueueInfo) -> bool {
    let is_stream = pruned.mode() == "stream";
    let messages = info.depth;
    let drops_oldest = is_stream || pruned.on_full() == "drop-oldest";
    let has_too_many = (1..messages).contains(&pruned.max_messages());
    let is_too_large = (1..info.bytes).contains(&pruned.max_bytes());
    // A stream keeps what its groups have settled, so it reaches any limit in the end.
    let lowers_history = |limit: fn(&wire::QueueOptions) -> u64| {
        let stored = info.options.as_ref().map_or(0, limit);
        is_stream && limit(pruned) != 0 && !(1..=limit(pruned)).contains(&stored)
    };
    let records = info.records.filter(|records| records.count > 0);
    let stored_ms = info.options.as_ref().map_or(0, wire::QueueOptions::keep_finished_ms);
    match option.name {
        "keep_finished_ms" => records.is_some_and(|it| {
            pruned.keep_finished_ms()
                < now_ms(SystemTime::now()).saturating_sub(it.oldest_ms()).min(stored_ms)
        }),
        "keep_finished_bytes" => {
            records.is_some_and(|it| (1..it.bytes).contains(&pruned.keep_finished_bytes()))
        }
        _ if messages == 0 => false,
        "max_messages" => {
            drops_oldest && (has_too_many || lowers_history(wire::QueueOptions::max_messages))
        }
        "max_bytes" => {
            drops_oldest && (is_too_large || lowers_history(wire::QueueOptions::max_bytes))
        }
        "on_full" => drops_oldest && (has_too_many || is_too_large),
        "max_age_ms" => is_stream && pruned.max_age_ms() > 0,
        "group_expiry_ms" => pruned.group_expiry_ms() > 0,
        "on_expiry" => pruned.on_expiry() == "drop",
        "on_failure" => pruned.on_failure() == "drop",
        _ => false,
    }
}

fn undeclared_in_group(
    wanted: &wanted::Group,
    found: &Group,
    longest_wait_ms: u64,
) -> Vec<Undeclared> {
    let filter = (wanted.filter.is_none() && !found.filter.is_empty())
        .then(|| Undeclared::new(Kind::Filter, &wanted.name));
    let keys = unnamed(&wanted.options, &found.options)
        .into_iter()
        .flat_map(|(_, value)| toml_keys::of_options(&value, longest_wait_ms));
    filter.into_iter().chain(keys.map(|key| Undeclared::option(&wanted.name, key))).collect()
}

/// Adds the resets of a group's undeclared settings that `resets` selects.
fn reset_group(wanted: &mut wanted::Group, found: &Group, resets: impl Fn(&Setting) -> bool) {
    let place = &wanted.place;
    for (option, _) in unnamed(&wanted.options, &found.options) {
        if resets(&Setting::of_group(&wanted.name, option, &found.options)) {
            wanted.options.push((option, Given { value: None, place: place.clone() }));
        }
    }
    if wanted.filter.is_none() && resets(&Setting::filter(&wanted.name, &found.filter)) {
        wanted.filter = Some(Given { value: String::new(), place: place.clone() });
    }
}

fn undeclared_in_sqs(wanted: &wanted::Queue, found: &Setup) -> impl Iterator<Item = Undeclared> {
    let named =
        wanted.sqs.as_ref().map(|sqs| toml_keys::of_each_in_sqs(&sqs.value)).unwrap_or_default();
    let stored = made_by_hand(wanted, Declared::of(&found.labels, &found.options));
    let keys = toml_keys::of_each_in_sqs(&stored).into_iter();
    keys.filter(move |(key, _)| named.iter().all(|(other, _)| other != key))
        .map(|key| Undeclared::option("", key))
}

fn undeclared_in_schedule(
    wanted: &wanted::Schedule,
    found: &wire::ScheduleSet,
    recorded: &Settings,
) -> Vec<Undeclared> {
    let is_made_by_hand = |(key, _): &(String, Value)| {
        let name = match key.as_str() {
            "every" => "cron",
            "hex" => "body",
            key => key,
        };
        !wanted.has_key(name) && !record::has_schedule_key(recorded, &wanted.name, name)
    };
    let unnamed = toml_keys::of_new_schedule(found, None).into_iter().filter(is_made_by_hand);
    let shown = |(key, value): (String, Value)| match key.as_str() {
        "body" | "hex" => ("body".to_owned(), None),
        "headers" => (key, None),
        _ => (key, Some(value)),
    };
    unnamed
        .map(|key| Undeclared {
            key: Some(shown(key)),
            ..Undeclared::new(Kind::ScheduleKey, &wanted.name)
        })
        .collect()
}
