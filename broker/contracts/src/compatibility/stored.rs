//! Warns that activating a version harms the messages that are already stored, and the publishers
//! and schedules that keep producing such messages.
//!
//! The broker adds these findings to its replies. `apply` computes them itself if its token may
//! only look.

use qwerq_proto::{STORED_RULE, wire};

use super::clients::listed;
use super::reading::{Conversion, Difference, Effect};
use crate::Contract;

/// The maximum number of publishers, and of schedules, that a finding names.
const NAMED_MAX: usize = 10;

/// The maximum number of fields with new presence that are reported for one version.
const UNSET_MAX: usize = 10;

/// Everything that holds or produces a queue's payloads.
#[derive(Debug, Default)]
pub struct VersionUsers {
    /// The stored messages.
    pub counts: wire::SchemaCounts,
    /// The connected publishers, each with its version.
    pub publishers: Vec<(String, u32)>,
    /// The schedules whose bodies stay as they are, and are not misread.
    unchanged_schedules: Vec<String>,
    /// The schedules whose bodies are misread, because they cannot be re-encoded.
    misread_schedules: Vec<String>,
    /// The active version before the change, or 0 if there is none.
    active: u32,
}

/// Returns the worst thing that `candidate` does to the messages of `writer`, followed by the fields
/// that gain presence. It omits what the `active` version already does, so a harmless change does
/// not repeat an earlier warning.
#[must_use]
pub fn new_harms(candidate: &Contract, active: &Contract, writer: &Contract) -> Vec<Difference> {
    let reading = candidate.reading(writer, None);
    if reading.differences().is_empty() && reading.gained_presence().is_empty() {
        return Vec::new();
    }

    let today = active.reading(writer, None);
    let is_new = |harm: &&Difference| {
        harm.effect != Effect::Renamed
            && !today.differences().contains(harm)
            && !today.gained_presence().contains(harm)
    };
    let worst = reading.differences().iter().filter(is_new).min_by_key(|harm| harm.effect);
    let unset = reading.gained_presence().iter().filter(is_new).take(UNSET_MAX);
    worst.into_iter().chain(unset).cloned().collect()
}

impl VersionUsers {
    /// Creates an empty list for a queue with that active version, which is 0 if it has none.
    #[must_use]
    pub fn new(active: u32) -> VersionUsers {
        VersionUsers { active, ..VersionUsers::default() }
    }

    /// Records a schedule with what the candidate version does to its body, which has the active
    /// version.
    pub fn add_schedule(&mut self, name: &str, conversion: &Conversion) {
        match conversion {
            Conversion::Unneeded => self.unchanged_schedules.push(name.to_owned()),
            Conversion::Lossy(_) => self.misread_schedules.push(name.to_owned()),
            Conversion::Converted(_) => {}
        }
    }

    /// Whether a version may have messages, publishers or schedules.
    #[must_use]
    pub fn uses(&self, version: u32) -> bool {
        let all_schedules = [&self.unchanged_schedules[..], &self.misread_schedules].concat();
        self.describe(version, &all_schedules).is_some()
    }

    /// Returns the warning about the harm to one version, or `None` if nothing uses that version.
    #[must_use]
    pub fn harm_finding(&self, version: u32, harm: Difference) -> Option<wire::SchemaFinding> {
        let misreads_bodies = harm.effect <= Effect::Narrowed && !self.misread_schedules.is_empty();
        // A narrowed type also limits the values that a schedule can be given later.
        let schedules: &[String] = if misreads_bodies {
            &self.misread_schedules
        } else if harm.effect == Effect::Misread {
            &[]
        } else {
            &self.unchanged_schedules
        };
        let users = self.describe(version, schedules)?;
        let (verb, instead) = match harm.effect {
            Effect::Dropped | Effect::Renamed => (
                "ignores this value in",
                "if the value still matters, handle these messages before you update the consumers",
            ),
            Effect::Unset => (
                "reads a zero or empty value of this field as unset in",
                "if consumers replace an unset value with a default, handle these messages and \
                 update their publishers first, or add a new field instead",
            ),
            Effect::Narrowed => (
                "misreads any value that does not fit its type in",
                "handle the messages with such a value before you update the consumers; \
                 `on_incompatible` applies to those that remain",
            ),
            Effect::Misread => (
                "misreads",
                "drain or migrate the messages, and update their publishers; `on_incompatible` \
                 applies to those that remain. A stream cannot be drained: see \
                 docs/guides/changing-contracts.md",
            ),
        };
        let mut instead = instead.to_owned();
        if misreads_bodies && version == self.active {
            instead.push_str(
                ". Re-encoding the schedules' bodies would lose a value, and `on_incompatible` does \
                 not cover them: set each body again, in qwerq.toml or with `qwer-q schedule update`",
            );
        }
        Some(wire::SchemaFinding {
            rule: STORED_RULE.to_owned(),
            path: harm.path,
            before: harm.written,
            after: harm.read,
            what: format!("this version {verb} the messages of version {version}: {users}"),
            instead,
            version,
            ..wire::SchemaFinding::default()
        })
    }

    /// Returns the warning for a queue's first contract, or `None` if it has no messages.
    #[must_use]
    pub fn first_contract_finding(&self, message_type: &str) -> Option<wire::SchemaFinding> {
        let messages = self.describe_messages(0)?;
        Some(wire::SchemaFinding {
            rule: STORED_RULE.to_owned(),
            path: message_type.to_owned(),
            what: format!("the queue has {messages} that this contract has not validated"),
            instead: "drain them before you start typed consumers, or check them with `qwer-q \
                contract check --last N`"
                .to_owned(),
            ..wire::SchemaFinding::default()
        })
    }

    fn describe(&self, version: u32, schedules: &[String]) -> Option<String> {
        let mut users = Vec::from_iter(self.describe_messages(version));
        let publishers = self.publishers.iter().filter(|(_, used)| *used == version);
        users.extend(named("connected publisher", publishers.map(|(name, _)| name).collect()));
        if version == self.active {
            users.extend(named("schedule", schedules.iter().collect()));
        }
        (!users.is_empty()).then(|| users.join("; "))
    }

    /// Returns a text such as `127 waiting and 3 dead messages`.
    fn describe_messages(&self, version: u32) -> Option<String> {
        let is_partial = self.counts.incomplete;
        let Some(count) = self.counts.versions.iter().find(|it| it.version == version) else {
            // The newest messages are the ones that were not counted.
            return (is_partial && version == self.active)
                .then(|| "an unknown number of stored messages".to_owned());
        };

        let states = [(count.waiting, "waiting"), (count.delayed, "delayed"), (count.dead, "dead")];
        let used = states.iter().filter(|(number, _)| *number > 0);
        let parts: Vec<String> = used.map(|(number, state)| format!("{number} {state}")).collect();
        let bound = if is_partial { "at least " } else { "" };
        let plural = if count.waiting + count.delayed + count.dead == 1 { "" } else { "s" };
        Some(format!("{bound}{} message{plural}", listed(&parts)))
    }
}

/// Returns a text such as ``the schedules `a` and `b` ``, or `None` if there are no names.
fn named(noun: &str, mut names: Vec<&String>) -> Option<String> {
    names.sort_unstable();
    names.dedup();
    let mut quoted: Vec<_> = names.iter().take(NAMED_MAX).map(|name| format!("`{name}`")).collect();
    if names.len() > NAMED_MAX {
        quoted.push(format!("{} more", names.len() - NAMED_MAX));
    }
    let plural = if names.len() == 1 { "" } else { "s" };
    (!names.is_empty()).then(|| format!("the {noun}{plural} {}", listed(&quoted)))
}
