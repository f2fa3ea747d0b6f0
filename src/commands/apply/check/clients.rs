//! Finds the known clients that a new contract breaks: those that could not read what new code
//! writes, and those that write what new code could not read.

use std::collections::{BTreeMap, BTreeSet};

use qwerq::SchemaFinding;
use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{
    Difference, Effect, MISREAD_RULE, REUSED_NUMBER_RULE, Reader, ReaderVersions, Rule, Verdict,
    is_advisory, json_level,
};
use qwerq_contracts::registry::Side;
use qwerq_core::options::Level;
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

pub(super) fn find(
    wanted: &wanted::Queue,
    plan: &Plan,
    usage: &Usage,
    required: &RequiredFields,
    harms: &mut Harms<'_>,
) -> Result<(), Failure> {
    find_in(&wanted.name, plan, usage, required, harms)?;
    for (name, copy) in &usage.copies {
        let mut of_copy = harms.for_copy(name);
        find_in(name, plan, copy, required, &mut of_copy)?;
        harms.add_copy(of_copy);
    }
    Ok(())
}

/// Finds the broken clients of one queue, which is the declared one or a copy.
fn find_in(
    queue: &str,
    plan: &Plan,
    usage: &Usage,
    required: &RequiredFields,
    harms: &mut Harms<'_>,
) -> Result<(), Failure> {
    for reused in usage.reused_numbers() {
        let harm = harms.with(&reused_number(&reused.difference, &reused.remedy(queue)));
        harm.clients.extend(reused.clients);
    }
    find_readers(queue, plan, usage, harms)?;
    find_writers(plan, usage, required, harms);
    Ok(())
}

pub(super) fn reused_number(difference: &Difference, instead: &str) -> Cause {
    let what = format!("`{}` reuses the number of `{}`", difference.read, difference.written);
    Cause { rule: REUSED_NUMBER_RULE.to_owned(), what, ..Cause::misread(difference, instead) }
}

fn find_readers(
    queue: &str,
    plan: &Plan,
    usage: &Usage,
    harms: &mut Harms<'_>,
) -> Result<(), Failure> {
    // Clients that read the same fields of one version are checked once.
    let mut kinds: BTreeMap<Reader, Vec<&wire::SchemaClient>> = BTreeMap::new();
    for client in &usage.clients {
        let reader = Reader {
            version: usage.version_of(client),
            replies: sends_requests(client),
            fields: client.reads.as_ref().map(|reads| reads.fields.clone()),
            filter: String::new(),
            may_use_json: may_use_json(client),
        };
        kinds.entry(reader).or_default().push(client);
    }
    if kinds.is_empty() {
        return Ok(());
    }

    let readers: Vec<Reader> = kinds.keys().cloned().collect();
    let others: BTreeSet<u32> = readers.iter().map(|reader| reader.version).collect();
    let versions =
        [usage.active].into_iter().chain(others.into_iter().filter(|it| *it != usage.active));
    let bases: Vec<_> = versions.filter_map(|it| Some(usage.version(it)?.candidate(it))).collect();
    let verdict = Verdict::check(&usage.candidate.candidate(0), &bases, &readers)
        .map_err(|error| Failure::failed(format!("{queue}: cannot compare: {error}")))?;

    let queue_rule = plan.options().compatibility;
    for (reader, clients) in kinds {
        let Some(own) = usage.version(reader.version) else { continue };
        let versions = ReaderVersions {
            candidate: &usage.candidate.contract,
            active: &usage.active_version().contract,
            own: &own.contract,
        };
        let findings = versions.harms(&verdict, &reader, queue_rule);
        for finding in findings.iter().filter(|finding| !is_advisory(finding)) {
            let harm = harms.with(&of_finding(finding, &clients));
            harm.clients.extend(clients.iter().copied().cloned());
        }
    }
    Ok(())
}

fn of_finding(finding: &SchemaFinding, clients: &[&wire::SchemaClient]) -> Cause {
    if finding.rule == MISREAD_RULE {
        let SchemaFinding { path, before: read, after: written, .. } = finding.clone();
        let difference = Difference { effect: Effect::Misread, path, written, read };
        return Cause::misread(&difference, &finding.instead);
    }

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
