//! The compatibility check of a new version: which versions it is compared with, and whether the
//! result refuses it.
//!
//! The shard does not run the comparison, because linking a large contract would delay every queue.
//! It passes the versions to a blocking task, and the command is sent again with the verdict. If
//! another version has become active meanwhile, this repeats.

use std::collections::BTreeSet;

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{
    Candidate, Reader, ReaderVersions, Verdict, describe, is_advisory, is_break, is_stricter_rule,
};
use qwerq_core::Queue;
use qwerq_core::options::{Against, Compatibility, Level, Rules};
use qwerq_proto::{ErrorCode, Excerpt, printable, wire};

use super::impact::ReadingClients;
use crate::shard::admin::Planner;
use crate::shard::clients::seen::ClientName;
use crate::shard::command::{Check, Protected};

/// The maximum number of breaking changes that a refusal describes. `contract check --json` lists
/// the rest.
const DESCRIBED_MAX: usize = 1_000;

/// The progress of a check.
pub(in crate::shard::admin) enum Progress {
    /// The check is complete.
    Done(Checked),
    /// The candidate must first be compared with these versions, for these readers.
    Compare(Vec<Candidate>, Vec<Reader>),
}

/// The result of a check.
#[derive(Debug, Default)]
pub(in crate::shard::admin) struct Checked {
    /// Breaking changes and warnings.
    pub(in crate::shard::admin) findings: Vec<wire::SchemaFinding>,
    pub(in crate::shard::admin) refused: bool,
    /// Whether the known clients have decided, and not the queue's rule.
    pub(in crate::shard::admin) is_for_clients: bool,
    /// The readers that the version breaks.
    pub(in crate::shard::admin) broken: BTreeSet<ClientName>,
    /// The clients that declared that they read none of the broken fields, if the queue's rule
    /// alone would refuse the version.
    pub(in crate::shard::admin) trusted: Vec<String>,
    /// Why the queue's rule decided although the request asked to protect only known clients.
    pub(in crate::shard::admin) untrusted_because: String,
}

impl Checked {
    /// The fields of the reply that report the check.
    pub(in crate::shard::admin) fn on_wire(self, queue: &Queue) -> wire::SchemaResponse {
        wire::SchemaResponse {
            findings: self.findings,
            compatibility: queue.options.compatibility.to_string(),
            trusted: self.trusted,
            untrusted_because: self.untrusted_because,
            ..wire::SchemaResponse::default()
        }
    }
}

impl Planner<'_> {
    /// Checks a candidate against the versions that the queue's compatibility rule selects. `known`
    /// is its version if it is already registered, and `rules` is the queue's option after the
    /// change.
    pub(in crate::shard::admin) fn check(
        &self,
        queue: &Queue,
        known: Option<u32>,
        candidate: &Contract,
        protected: Protected,
        rules: Rules,
        check: &Check,
    ) -> Progress {
        let now = self.view.clock.now();
        let rule = queue.options.compatibility;
        let fingerprint = candidate.fingerprint();
        let Some(active) =
            queue.schemas().active().map(|it| it.version).filter(|it| Some(*it) != known)
        else {
            return Progress::Done(Checked::default());
        };

        // The readers of what a rollback takes back do not stop it.
        let is_guarded = protected == Protected::Everybody && known.is_none_or(|it| it > active);
        let mut guarded = if is_guarded { self.current_clients(queue, now) } else { Vec::new() };
        guarded.retain(|seen| Some(seen.version) != known);
        if rule.level == Level::None && guarded.is_empty() {
            return Progress::Done(Checked::default());
        }

        let clients = match protected {
            Protected::KnownClients => self.clients_with_copies(queue, now),
            Protected::Rule | Protected::Everybody => self.view.clients_of(queue, now),
        };
        let readers = ReadingClients::of(queue, clients, known, fingerprint);
        let guarded_readers = ReadingClients::of(queue, guarded.clone(), known, fingerprint);
        let wanted = [readers.wanted(), guarded_readers.wanted()].concat();
        let versions = base_versions(queue, known, rule);
        let mut rolled_back = self.rolled_back_versions(queue);
        rolled_back.retain(|version| known.is_none() && !versions.contains(version));
        let mut bases = [&versions[..], &rolled_back].concat();
        let Some(verdict) =
            check.verdict.as_ref().filter(|verdict| verdict.covers(&bases, &wanted))
        else {
            bases.extend(wanted.iter().map(|reader| reader.version));
            let mut seen = BTreeSet::new();
            bases.retain(|version| seen.insert(*version));
            return Progress::Compare(
                bases.into_iter().map(|version| self.candidate(queue, version)).collect(),
                wanted,
            );
        };

        let mut findings = verdict.findings(&versions, rule);
        // Only the value rules of the active version currently apply to publishers.
        findings.retain(|finding| !is_stricter_rule(finding) || finding.version == versions[0]);
        findings.splice(0..0, verdict.reused_fields(&rolled_back, rule));
        findings.retain(|_| rule.level != Level::None);
        let by_rule = findings.iter().any(is_break);
        let mut checked = if is_guarded && !by_rule {
            let breaks = |reader: &Reader| self.harms(queue, candidate, verdict, reader);
            let broken = guarded_readers.check(verdict, breaks, &mut findings, now);
            let reused = self.reused_numbers(queue, candidate, guarded);
            let refused = !broken.is_empty() || !reused.is_empty();
            findings.extend(reused);
            Checked { findings, refused, is_for_clients: refused, broken, ..Checked::default() }
        } else {
            let breaks = |reader: &Reader| match protected {
                Protected::KnownClients => verdict.new_breaks(reader, rule),
                Protected::Rule | Protected::Everybody => verdict.breaks(reader, rule),
            };
            let broken = readers.check(verdict, breaks, &mut findings, now);
            Checked { findings, refused: by_rule, broken, ..Checked::default() }
        };

        if protected == Protected::KnownClients {
            checked.untrusted_because = self.view.incomplete_reason(now).unwrap_or_default();
            checked.is_for_clients = checked.untrusted_because.is_empty();
            if checked.is_for_clients {
                checked.refused = !checked.broken.is_empty();
            }
            if by_rule && !checked.refused {
                checked.trusted = readers.names();
            }
        }

        // Stricter rules break publishers only if the rules were already enforced. A request that
        // starts enforcing them intends these refusals.
        if rules == Rules::Enforce && queue.options.rules == Rules::Enforce {
            for finding in checked.findings.iter_mut().filter(|finding| is_stricter_rule(finding)) {
                finding.breaks_new_readers = true;
                checked.refused = true;
            }
            checked.findings.sort_by_key(|finding| (!is_break(finding), is_stricter_rule(finding)));
        }
        Progress::Done(checked)
    }

    /// Returns what the candidate newly breaks for a reader, whatever the queue's rule allows.
    fn harms(
        &self,
        queue: &Queue,
        candidate: &Contract,
        verdict: &Verdict,
        reader: &Reader,
    ) -> Vec<wire::SchemaFinding> {
        let contract = self.view.deps.registry.get(&queue.name).unwrap_or_default();
        let Some((active, own)) = contract.active().zip(contract.version(reader.version)) else {
            return Vec::new();
        };
        let versions = ReaderVersions { candidate, active: &active.contract, own: &own.contract };
        versions.harms(verdict, reader, queue.options.compatibility)
    }

    /// Returns the versions that are newer than the active one and not retired, if the queue or its
    /// dead letter queue may still hold their messages.
    fn rolled_back_versions(&self, queue: &Queue) -> Vec<u32> {
        let mut holders = self.view.state.queue_named(&queue.dlq_name()).into_iter().chain([queue]);
        let has_messages = holders.any(|it| it.messages().count() + it.delayed().count() > 0);
        let schemas = queue.schemas();
        let Some(active) = schemas.active().filter(|_| has_messages) else { return Vec::new() };
        (active.version + 1..schemas.next_version()).filter(|it| !schemas.is_retired(*it)).collect()
    }

    /// A stored version, for comparison.
    pub(in crate::shard::admin) fn candidate(&self, queue: &Queue, version: u32) -> Candidate {
        let record = queue.schemas().version(version).expect("the caller has it from the queue");
        Candidate {
            version,
            message_type: record.message_type.clone(),
            reply_type: record.reply_type.clone(),
            result_type: record.result_type.clone(),
            files: self.view.schema_files(record),
        }
    }
}

/// The versions that a candidate is compared with, the active one first.
fn base_versions(queue: &Queue, known: Option<u32>, rule: Compatibility) -> Vec<u32> {
    let schemas = queue.schemas();
    let active = schemas.active().map(|record| record.version);
    let mut versions: Vec<u32> = active.into_iter().collect();
    if rule.against == Against::All {
        let others = schemas.versions().iter().rev().map(|record| record.version);
        versions.extend(
            others.filter(|version| Some(*version) != active && !schemas.is_retired(*version)),
        );
    }
    versions.retain(|version| Some(*version) != known);
    versions
}

/// The error for a version that the check refuses. `clients` names the affected clients.
pub(in crate::shard::admin) fn refusal(
    queue: &Queue,
    checked: &Checked,
    clients: Option<String>,
) -> Option<wire::Error> {
    let for_clients = checked.is_for_clients;
    let hits = |finding: &wire::SchemaFinding| {
        !is_advisory(finding) && finding.clients.iter().any(|client| client.breaks)
    };
    let counts = |finding: &&wire::SchemaFinding| {
        if for_clients && !is_stricter_rule(finding) { hits(finding) } else { is_break(finding) }
    };
    let breaks: Vec<_> =
        checked.findings.iter().filter(|_| checked.refused).filter(counts).collect();
    let first = breaks.first()?;
    let places =
        if breaks.len() == 1 { "one place".to_owned() } else { format!("{} places", breaks.len()) };
    let what = match for_clients {
        _ if is_stricter_rule(first) => {
            "publishers, because the queue enforces its value rules,".to_owned()
        }
        true => "clients that the broker knows".to_owned(),
        false => format!("the rule {}", queue.options.compatibility),
    };
    let mut text = format!("the new version of `{}` breaks {what} in {places}:", queue.name);
    for finding in breaks.iter().take(DESCRIBED_MAX) {
        text.push_str("\n  ");
        text.push_str(&describe(finding));
    }

    if breaks.len() > DESCRIBED_MAX {
        text.push_str(&format!("\n  and {} more", breaks.len() - DESCRIBED_MAX));
    }
    if !checked.untrusted_because.is_empty() {
        text.push_str(&format!(
            "\n  known clients do not decide, since {}",
            printable::line(&checked.untrusted_because)
        ));
    }

    if let Some(clients) = clients {
        text.push_str(&format!("\n  it would hit: {}", printable::line(&clients)));
    }
    // This list may be longer than the message of another error.
    let error = wire::Error {
        message: Excerpt::<{ 1 << 20 }>::from(text).into(),
        ..ErrorCode::SchemaIncompatible.with("")
    };
    Some(
        error
            .detail("queue", &queue.name)
            .detail("breaks", breaks.len())
            .detail("rule", &first.rule)
            .detail("path", &first.path),
    )
}

/// Runs the comparison that the shard requested. `own` is a candidate that is not registered yet.
///
/// # Errors
/// See [`Verdict::check`].
pub fn compare(
    wanted: &crate::shard::Compare,
    own: Option<&Candidate>,
) -> Result<Verdict, qwerq_contracts::SchemaError> {
    let candidate = wanted
        .candidate
        .as_ref()
        .or(own)
        .expect("a candidate comes from the shard or from the connection");
    Verdict::check(candidate, &wanted.bases, &wanted.readers)
}
