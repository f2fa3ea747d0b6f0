//! Applies a queue's compatibility rule to a new version of its contract: which versions it is
//! compared with, and whether the result refuses it.
//!
//! The rule protects clients that the broker may never have seen. [`harms`](crate::harms) protects
//! those that it knows, whatever the rule allows.

mod readers;

use std::collections::BTreeSet;

use qwerq_contracts::SchemaError;
use qwerq_contracts::compatibility::{
    OtherVersion, Reader, Verdict, allow_rollback, describe, is_advisory, is_break,
    is_stricter_rule,
};
use qwerq_core::options::{Against, Level, Rules};
use qwerq_proto::{COMMAND_LINE, ErrorCode, Excerpt, printable, wire};

use self::readers::ReadingClients;
use crate::usage::candidate;
use crate::{Change, Usage, harm};

/// The maximum number of breaks and harms that a refusal describes. A dry run lists the rest.
const DESCRIBED_MAX: usize = 1_000;

/// Whom a change must not break.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Protected {
    /// The clients that rely on the queue's compatibility rule. A program that registers its own
    /// contract at startup gets this, because its previous build is always a known reader.
    #[default]
    Rule,
    /// The same, for a copy that follows its origin. It may have missed a rollback.
    RuleOfCopy,
    /// Those, and all that a harm can affect.
    Everybody,
    /// Only what a harm can affect, provided that the broker knows all clients.
    KnownClients,
}

impl Protected {
    /// Parses the `compatibility_for` field of a request.
    ///
    /// # Errors
    /// When the value is unknown.
    pub fn of_request(word: &str) -> Result<Protected, wire::Error> {
        match word {
            "" => Ok(Protected::Rule),
            "everybody" => Ok(Protected::Everybody),
            "known-clients" => Ok(Protected::KnownClients),
            _ => Err(ErrorCode::InvalidArgument.with(format!(
                "compatibility is for `everybody` or for `known-clients`, not for `{}`",
                qwerq_proto::excerpt(word)
            ))),
        }
    }

    /// Whether the request asks for the harms of its change.
    #[must_use]
    pub fn asks(self) -> bool {
        matches!(self, Protected::Everybody | Protected::KnownClients)
    }
}

/// The result of a check.
#[derive(Debug, Default)]
pub struct Checked {
    /// The breaks of the rule, and its warnings.
    pub by_rule: Vec<wire::SchemaFinding>,
    /// The same with the clients that each affects, and with what only their versions show.
    pub findings: Vec<wire::SchemaFinding>,
    /// Whether the version needs `force`.
    pub refused: bool,
    /// Whether the known clients have decided, and not the queue's rule.
    is_for_clients: bool,
    /// The clients that read none of the broken fields, if the rule alone would refuse the version.
    pub trusted: Vec<String>,
    /// Why the rule decided although the request asked to protect only known clients.
    pub untrusted_because: String,
    /// Describes the clients that the breaks affect.
    clients_hit: Vec<String>,
}

/// Checks a new version against those that the queue's rule selects.
///
/// # Errors
/// Fails if two versions cannot be compared.
pub fn check(change: &Change, usage: &Usage, protected: Protected) -> Result<Checked, SchemaError> {
    let rule = change.after.options.compatibility;
    let is_followed = protected == Protected::RuleOfCopy && change.is_known_version();
    let is_checked = change.before.contract.is_some() && rule.level != Level::None && !is_followed;
    let Some(contract) = change.new_contract().filter(|_| is_checked) else {
        return Ok(Checked::default());
    };

    let readers = ReadingClients::of(change, usage, protected);
    let wanted = readers.wanted();
    let (versions, rolled_back) = base_versions(change, usage);
    let previous = previous_version(change, usage).filter(|_| protected == Protected::RuleOfCopy);
    let mut seen = BTreeSet::new();
    let mut numbers = [&versions[..], &rolled_back].concat();
    numbers.extend(wanted.iter().map(|reader| reader.version).chain(previous));
    numbers.retain(|version| seen.insert(*version));
    let bases: Vec<_> =
        numbers.into_iter().filter_map(|version| usage.own.candidate(version)).collect();
    let verdict = Verdict::check(&candidate(0, contract, &usage.new_files), &bases, &wanted)?;

    let mut by_rule = verdict.findings(&versions, rule);
    // Only the value rules of the active version currently apply to publishers.
    by_rule.retain(|finding| !is_stricter_rule(finding) || finding.version == versions[0]);
    by_rule.splice(0..0, verdict.reused_fields(&rolled_back, rule));
    let mut checked = Checked {
        findings: by_rule.clone(),
        refused: by_rule.iter().any(is_break),
        by_rule,
        ..Checked::default()
    };
    let breaks = |reader: &Reader| match protected {
        Protected::KnownClients => verdict.new_breaks(reader, rule),
        _ => verdict.breaks(reader, rule),
    };
    let broken = readers.check(&verdict, breaks, &mut checked.findings, usage.now_ms);
    if protected == Protected::KnownClients {
        checked.untrusted_because.clone_from(&usage.untrusted_because);
        checked.is_for_clients = usage.untrusted_because.is_empty();
        if checked.is_for_clients && checked.refused && broken.is_empty() {
            checked.trusted = readers.names();
        }
        checked.refused = if checked.is_for_clients { !broken.is_empty() } else { checked.refused };
    }

    // Stricter rules break publishers only if the rules were already enforced. A request that
    // starts enforcing them intends these refusals.
    if change.after.options.rules == Rules::Enforce && !change.begins_to_enforce() {
        let all = checked.by_rule.iter_mut().chain(&mut checked.findings);
        for finding in all.filter(|finding| is_stricter_rule(finding)) {
            finding.breaks_new_readers = true;
            checked.refused = true;
        }
        checked.findings.sort_by_key(|finding| (!is_break(finding), is_stricter_rule(finding)));
    }
    if let Some(previous) = previous {
        // A copy has missed a rollback if the version is a compatible successor of its previous
        // one, and only lacks what its active one has added.
        let mut to_active = checked.findings.clone();
        allow_rollback(&mut to_active);
        checked.refused &=
            to_active.iter().chain(&verdict.findings(&[previous], rule)).any(is_break);
    }
    checked.clients_hit =
        readers::clients_hit(change, usage, protected, &checked.findings, &broken);
    Ok(checked)
}

/// Returns the versions that the rule selects, the active one first. The second list has those that
/// were rolled back, whose messages may still be stored.
fn base_versions(change: &Change, usage: &Usage) -> (Vec<u32>, Vec<u32>) {
    let registered = &usage.own.versions;
    let active = change.before.version();
    let mut others: Vec<u32> = registered.versions().iter().map(|it| it.version).collect();
    others
        .retain(|it| *it != active && *it != change.after.version() && !registered.is_retired(*it));
    if change.after.options.compatibility.against == Against::All {
        return ([active].into_iter().chain(others.into_iter().rev()).collect(), Vec::new());
    }
    others
        .retain(|version| *version > active && usage.holds_messages && !change.is_known_version());
    (vec![active], others)
}

/// Returns the version before the active one, without the retired ones.
fn previous_version(change: &Change, usage: &Usage) -> Option<u32> {
    let registered = &usage.own.versions;
    let mut versions = registered.versions().iter().rev().map(|it| it.version);
    versions.find(|version| *version < change.before.version() && !registered.is_retired(*version))
}

/// Returns a warning for each field number that a new version adds, but that a connected client
/// knows as another field. It is for a request that does not ask for harms.
#[must_use]
pub fn reuse_warnings(change: &Change, usage: &Usage) -> Vec<wire::SchemaFinding> {
    let has_rule = change.after.options.compatibility.level != Level::None;
    let versions = change.new_contract().zip(change.before.compiled());
    let Some((candidate, active)) = versions.filter(|_| has_rule && !change.is_known_version())
    else {
        return Vec::new();
    };
    let mut clients = usage.own.clients.clone();
    clients.retain(|client| client.connected && client.version != change.before.version());

    let mut warnings = Vec::new();
    for stored in usage.own.versions.versions() {
        let is_retired = usage.own.versions.is_retired(stored.version);
        let other =
            OtherVersion { version: stored.version, contract: &stored.contract, is_retired };
        for reused in other.reused_numbers(candidate, active, &clients) {
            warnings.push(reused.warning(&change.after.name, usage.now_ms));
        }
    }
    warnings
}

/// Somebody who once tried a queue from the command line does not depend on it.
#[must_use]
pub fn is_service(client: &wire::SchemaClient) -> bool {
    client.connected || client.client != COMMAND_LINE
}

impl Checked {
    /// Returns the error for a new version that this check refuses, or that does harm.
    #[must_use]
    pub fn refusal(
        &self,
        change: &Change,
        harms: &[wire::Harm],
        now_ms: u64,
    ) -> Option<wire::Error> {
        let queue = &change.after.name;
        let counts = |finding: &&wire::SchemaFinding| {
            if self.is_for_clients && !is_stricter_rule(finding) {
                !is_advisory(finding) && finding.clients.iter().any(|client| client.breaks)
            } else {
                is_break(finding)
            }
        };
        let breaks: Vec<_> = self.findings.iter().filter(|_| self.refused).filter(counts).collect();
        let (what, count, rule, path) = match (breaks.first(), harms.first()) {
            (Some(first), _) => {
                let what = match self.is_for_clients {
                    _ if is_stricter_rule(first) => {
                        "publishers, because the queue enforces its value rules,".to_owned()
                    }
                    true => "clients that the broker knows".to_owned(),
                    false => format!("the rule {}", change.after.options.compatibility),
                };
                (what, breaks.len(), &first.rule, &first.path)
            }
            (None, Some(first)) => {
                let has_clients = harms.iter().any(|harm| !harm.clients.is_empty());
                let what = if has_clients {
                    "clients that the broker knows"
                } else {
                    "stored messages, schedules or masks"
                };
                (what.to_owned(), harms.len(), &first.rule, &first.path)
            }
            (None, None) => return None,
        };

        let places = if count == 1 { "one place".to_owned() } else { format!("{count} places") };
        let mut lines = vec![format!("the new version of `{queue}` breaks {what} in {places}:")];
        let described = breaks.iter().map(|finding| describe(finding));
        let described = described.chain(harms.iter().map(|it| harm::describe(it, queue, now_ms)));
        lines.extend(described.take(DESCRIBED_MAX));
        if breaks.len() + harms.len() > DESCRIBED_MAX {
            lines.push(format!("and {} more", breaks.len() + harms.len() - DESCRIBED_MAX));
        }
        if !breaks.is_empty() && !self.untrusted_because.is_empty() {
            lines.push(format!(
                "known clients do not decide, since {}",
                printable::line(&self.untrusted_because)
            ));
        }
        if !breaks.is_empty() && !self.clients_hit.is_empty() {
            lines.push(format!("it would hit: {}", printable::line(&self.clients_hit.join(", "))));
        }

        // This list may be longer than the message of another error.
        let message = Excerpt::<{ 1 << 20 }>::from(lines.join("\n  ")).into();
        let error = wire::Error { message, ..ErrorCode::SchemaIncompatible.with("") };
        let error = error
            .detail("queue", queue)
            .detail("breaks", count)
            .detail("rule", rule)
            .detail("path", path);
        Some(if harms.is_empty() { error } else { error.detail("rules", harm::rules(harms)) })
    }
}
