//! Warns that activating a version harms the messages that are already stored, and the publishers
//! and schedules that keep producing such messages.
//!
//! The broker adds these findings to its replies. `apply` computes them itself if its token may
//! only look.

use qwerq_proto::{STORED_RULE, wire};

use super::clients::listed;
use super::reading::{Difference, Effect};
use crate::Contract;

/// The maximum number of publishers, and of schedules, that a finding names.
const NAMED_MAX: usize = 10;

/// Everything that holds or produces a queue's payloads.
#[derive(Debug, Default)]
pub struct VersionUsers {
    /// The stored messages.
    pub counts: wire::SchemaCounts,
    /// The connected publishers, each with its version.
    pub publishers: Vec<(String, u32)>,
    /// The names of the schedules. Their payloads have the active version.
    pub schedules: Vec<String>,
    /// The active version before the change, or 0 if there is none.
    pub active: u32,
}

/// Returns the worst thing that `candidate` does to the messages of `writer`, apart from what the
/// `active` version already does. So a harmless change does not repeat an earlier warning.
#[must_use]
pub fn new_harm(candidate: &Contract, active: &Contract, writer: &Contract) -> Option<Difference> {
    let reading = candidate.reading(writer, None);
    let mut harms: Vec<&Difference> =
        reading.differences().iter().filter(|it| it.effect != Effect::Renamed).collect();
    if !harms.is_empty() {
        let today = active.reading(writer, None);
        harms.retain(|harm| !today.differences().contains(harm));
    }
    harms.into_iter().min_by_key(|harm| harm.effect).cloned()
}

impl VersionUsers {
    /// Whether a version may have messages, publishers or schedules.
    #[must_use]
    pub fn uses(&self, version: u32) -> bool {
        self.describe(version).is_some()
    }

    /// Returns the warning about the harm to one version, or `None` if nothing uses that version.
    #[must_use]
    pub fn harm_finding(&self, version: u32, harm: Difference) -> Option<wire::SchemaFinding> {
        let users = self.describe(version)?;
        let (verb, instead) = match harm.effect {
            Effect::Dropped | Effect::Renamed => (
                "ignores this value in",
                "if the value still matters, handle these messages before you update the consumers",
            ),
            Effect::Narrowed => (
                "misreads any value that does not fit its type in",
                "set `on_incompatible = \"dlq\"`, so that no handler gets such a value",
            ),
            Effect::Misread => (
                "misreads",
                "drain or migrate the messages, and update their publishers and schedules; with \
                 `on_incompatible = \"dlq\"`, no group gets a message that it would misread. A \
                 stream cannot be drained: see docs/guides/changing-contracts.md",
            ),
        };
        let mut instead = instead.to_owned();
        if harm.effect <= Effect::Narrowed && version == self.active && !self.schedules.is_empty() {
            instead.push_str(
                ". `on_incompatible` does not cover schedules: set the body of each one again, in \
                 qwerq.toml or with `qwer-q schedule update`",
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

    fn describe(&self, version: u32) -> Option<String> {
        let mut users = Vec::from_iter(self.describe_messages(version));
        let publishers = self.publishers.iter().filter(|(_, used)| *used == version);
        users.extend(named("connected publisher", publishers.map(|(name, _)| name).collect()));
        if version == self.active {
            users.extend(named("schedule", self.schedules.iter().collect()));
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
