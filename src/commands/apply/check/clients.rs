//! Finds the known clients that a new contract breaks: those that could not read what new code
//! writes, and those that write what new code could not read.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::SchemaFinding;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{
    Difference, Effect, REUSED_NUMBER_RULE, Reader, Reading, Rule, Verdict, is_advisory,
};
use qwerq_contracts::registry::Side;
use qwerq_core::options::{Compatibility, Direction, Level};
use qwerq_proto::wire;

use super::harm::{Cause, Harms};
use crate::commands::apply::plan::{Plan, Usage};
use crate::commands::apply::wanted;
use crate::commands::r#gen::inference::RequiredFields;
use crate::failure::Failure;

const KEEP_FIELD: &str = "keep the field as it is, and add one under a new number";

/// The rules under which a field loses its value.
const REMOVALS: [Rule; 3] =
    [Rule::FieldNumberNotReserved, Rule::FieldNameNotReserved, Rule::FieldRemoved];

/// The rules that protect future versions, and change no value for a running client.
const RESERVATIONS: [Rule; 5] = [
    Rule::EnumValueNumberNotReserved,
    Rule::EnumValueNameNotReserved,
    Rule::ReservedNumberReleased,
    Rule::ReservedNameReleased,
    Rule::ExtensionRangeRemoved,
];

pub(super) fn find(
    wanted: &wanted::Queue,
    plan: &Plan,
    usage: &Usage,
    required: &RequiredFields,
    harms: &mut Harms<'_>,
) -> Result<(), Failure> {
    for reused in usage.reused_numbers() {
        let harm = harms.with(&reused_number(&reused.difference, &reused.remedy(&wanted.name)));
        harm.clients.extend(reused.clients);
    }
    find_readers(wanted, plan, usage, harms)?;
    find_writers(plan, usage, required, harms);
    Ok(())
}

pub(super) fn reused_number(difference: &Difference, instead: &str) -> Cause {
    let what = format!("`{}` reuses the number of `{}`", difference.read, difference.written);
    Cause { rule: REUSED_NUMBER_RULE.to_owned(), what, ..Cause::misread(difference, instead) }
}

fn find_readers(
    wanted: &wanted::Queue,
    plan: &Plan,
    usage: &Usage,
    harms: &mut Harms<'_>,
) -> Result<(), Failure> {
    // Clients that read the same fields of one version are checked once.
    let mut kinds: BTreeMap<(Reader, bool), Vec<&wire::SchemaClient>> = BTreeMap::new();
    for client in &usage.clients {
        let reader = Reader {
            version: usage.version_of(client),
            replies: sends_requests(client),
            fields: client.reads.as_ref().map(|reads| reads.fields.clone()),
            filter: String::new(),
        };
        kinds.entry((reader, may_use_json(client))).or_default().push(client);
    }

    let readers: Vec<Reader> = kinds.keys().map(|(reader, _)| reader.clone()).collect();
    let others: BTreeSet<u32> = readers.iter().map(|reader| reader.version).collect();
    let versions =
        [usage.active].into_iter().chain(others.into_iter().filter(|it| *it != usage.active));
    let bases: Vec<_> = versions.filter_map(|it| Some(usage.version(it)?.candidate(it))).collect();
    let verdict = Verdict::check(&usage.candidate.candidate(0), &bases, &readers)
        .map_err(|error| Failure::failed(format!("{}: cannot compare: {error}", wanted.name)))?;

    let queue_rule = plan.options().compatibility;
    for ((reader, may_use_json), clients) in kinds {
        let level = if may_use_json { json_level(queue_rule) } else { Level::Wire };
        let rule = Compatibility { level, direction: Direction::Forward, ..queue_rule };
        let mut findings = verdict.new_breaks(&reader, rule);
        findings.retain(|it| RESERVATIONS.iter().all(|rule| rule.id() != it.rule));

        let mut paths = BTreeSet::new();
        findings.retain(|finding| !is_advisory(finding) && paths.insert(finding.path.clone()));
        let mut causes: Vec<_> = findings.iter().map(|it| of_finding(it, &clients)).collect();
        if causes.is_empty() {
            let misreads = misread_by_reader(usage, &reader);
            causes.extend(misreads.iter().map(|it| Cause::misread(it, KEEP_FIELD)));
        }
        for cause in causes {
            harms.with(&cause).clients.extend(clients.iter().copied().cloned());
        }
    }
    Ok(())
}

fn of_finding(finding: &SchemaFinding, clients: &[&wire::SchemaClient]) -> Cause {
    let is_removal = REMOVALS.iter().any(|rule| rule.id() == finding.rule);
    let reads_everything = clients.iter().any(|it| it.role == "consume" && it.reads.is_none());
    let (rule, what, instead) = if is_removal {
        let instead = "keep it until these clients no longer read it";
        (Rule::FieldRemoved.id(), "the field is removed, but still read".to_owned(), instead)
    } else {
        let [before, after] = [&finding.before, &finding.after]
            .map(|it| if it.is_empty() { "nothing".to_owned() } else { format!("`{it}`") });
        (finding.rule.as_str(), format!("{before} becomes {after}"), finding.instead.as_str())
    };

    let mut instead = instead.to_owned();
    if reads_everything {
        instead += "; a consumer reads every field, unless it declares a `subset`";
    }
    Cause { rule: rule.to_owned(), path: finding.path.clone(), what, instead }
}

/// Returns the values of the candidate that a reader gets wrong, although the wire format allows the
/// change. For example, a `Timestamp` may become a `Duration`.
fn misread_by_reader(usage: &Usage, reader: &Reader) -> Vec<Difference> {
    let Some(own) = usage.version(reader.version) else { return Vec::new() };
    let side = if reader.replies { Side::Reply } else { Side::Message };
    let reading =
        |writer: &Contract| own.contract.reading_of(side, writer, reader.fields.as_deref());
    let candidate = &usage.candidate.contract;
    let active = &usage.active_version().contract;

    // A reused number has a harm of its own.
    let reused = candidate.additions(side, active, &own.contract, None).reused;
    let today = reading(active);
    let by_active = active.reading_of(side, &own.contract, None);
    let is_new = |misread: &&Difference| {
        let is_same = |it: &Difference| it.effect == Effect::Misread && it.read == misread.read;
        misread.effect == Effect::Misread
            && !today.differences().iter().any(is_same)
            && reused.iter().all(|it| it.written != misread.read)
            && !is_restored(misread, &by_active)
    };
    reading(candidate).differences().iter().filter(is_new).cloned().collect()
}

/// Whether a field that the active version has dropped returns under another number, which takes
/// nothing more from its readers.
fn is_restored(misread: &Difference, by_active: &Reading) -> bool {
    let mut dropped = by_active.differences().iter().filter(|it| it.effect == Effect::Dropped);
    dropped.any(|it| it.written == misread.read)
}

fn find_writers(plan: &Plan, usage: &Usage, required: &RequiredFields, harms: &mut Harms<'_>) {
    let candidate = &usage.candidate.contract;
    let active = &usage.active_version().contract;
    let mut causes = BTreeMap::new();
    for client in &usage.clients {
        let version = usage.version_of(client);
        let is_sender = sends_requests(client);
        let is_refused = is_sender && usage.is_retired(version);
        let Some(writer) = usage.version(version).filter(|_| !is_refused) else { continue };

        let side = if is_sender { Side::Message } else { Side::Reply };
        let uses_names =
            may_use_json(client) && json_level(plan.options().compatibility) != Level::Wire;
        let found = causes.entry((version, is_sender, uses_names)).or_insert_with(|| {
            let mut found = Vec::new();
            for difference in new_differences(usage, side, &writer.contract) {
                if difference.effect == Effect::Misread
                    || difference.effect == Effect::Renamed && uses_names
                {
                    found.push(Cause::misread(&difference, KEEP_FIELD));
                }
            }
            for path in candidate.additions(side, active, &writer.contract, None).missing {
                found.extend(required.get(&path).map(|reason| Cause::required(&path, reason)));
            }
            found
        });
        for cause in found {
            harms.with(cause).add_client(client);
        }
    }
}

/// Returns how the candidate reads a writer's payloads worse than the active version does. It omits
/// the fields that the active version lacks, whose numbers are checked separately.
pub(super) fn new_differences(usage: &Usage, side: Side, writer: &Contract) -> Vec<Difference> {
    let today = usage.active_version().contract.reading_of(side, writer, None);
    let is_new = |new: &&Difference| {
        !today.differences().iter().any(|old| {
            let is_same_field =
                old.written == new.written && (!new.written.is_empty() || old.read == new.read);
            is_same_field && (old.effect <= new.effect || old.effect == Effect::Dropped)
        })
    };
    let reading = usage.candidate.contract.reading_of(side, writer, None);
    reading.differences().iter().filter(is_new).cloned().collect()
}

/// Whether a client writes messages or requests, and so reads their results or replies.
fn sends_requests(client: &wire::SchemaClient) -> bool {
    matches!(client.role.as_str(), "publish" | "call")
}

/// A generated client names its contract, and exchanges binary payloads. Others may use JSON.
fn may_use_json(client: &wire::SchemaClient) -> bool {
    client.contract.is_empty()
}

/// Returns the level that protects a client which may use JSON. The rule `wire` declares that the
/// queue has none.
fn json_level(rule: Compatibility) -> Level {
    if rule.level == Level::Wire { Level::Wire } else { Level::WireJson }
}
