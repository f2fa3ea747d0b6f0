//! Finds the known clients that a new contract breaks: those that could not read what new code
//! writes, and those that write what new code could not read.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_contracts::SchemaError;
use qwerq_contracts::compatibility::{
    Difference, Effect, MISREAD_RULE, OtherVersion, Reader, ReaderVersions, Rule, Verdict,
    is_advisory, json_level,
};
use qwerq_contracts::registry::Side;
use qwerq_core::options::{Compatibility, Level};
use qwerq_proto::wire::{self, SchemaClient};

use super::{Found, Upgrade, misread, required, reused_number};
use crate::rule::is_service;
use crate::usage::candidate;
use crate::{Change, Usage, harm};

const KEEP_FIELD: &str = "keep the field as it is, and add one under a new number";

/// The rules under which a field loses its value.
const REMOVALS: [Rule; 3] =
    [Rule::FieldNumberNotReserved, Rule::FieldNameNotReserved, Rule::FieldRemoved];

pub(super) fn find(
    change: &Change,
    usage: &Usage,
    upgrade: &Upgrade<'_>,
    found: &mut Found,
) -> Result<(), SchemaError> {
    let clients = current_clients(upgrade);
    let rule = change.after.options.compatibility;
    find_reused_numbers(upgrade, &clients, found);
    find_readers(change, usage, upgrade, &clients, found)?;
    find_writers(usage, upgrade, rule, &clients, found);
    Ok(())
}

/// Returns the services that were not generated from the candidate.
fn current_clients(upgrade: &Upgrade<'_>) -> Vec<SchemaClient> {
    let mut current = upgrade.usage.clients.clone();
    let candidate = upgrade.candidate.fingerprint();
    let known = upgrade.usage.versions.by_fingerprint(candidate).map(|known| known.version);
    current
        .retain(|it| is_service(it) && Some(it.version) != known && it.contract != candidate[..]);
    current
}

fn find_reused_numbers(upgrade: &Upgrade<'_>, clients: &[SchemaClient], found: &mut Found) {
    let Upgrade { usage, candidate, active, active_version } = *upgrade;
    let others: BTreeSet<u32> = clients.iter().map(|client| client.version).collect();
    for version in others.into_iter().filter(|version| *version != active_version) {
        let Some(contract) = upgrade.version(version) else { continue };
        let other =
            OtherVersion { version, contract, is_retired: usage.versions.is_retired(version) };
        for reused in other.reused_numbers(candidate, active, clients) {
            let harm = found.with(&reused_number(&reused.difference, &reused.remedy(&usage.queue)));
            for client in &reused.clients {
                harm::add_client(harm, &usage.queue, client);
            }
        }
    }
}

fn find_readers(
    change: &Change,
    usage: &Usage,
    upgrade: &Upgrade<'_>,
    clients: &[SchemaClient],
    found: &mut Found,
) -> Result<(), SchemaError> {
    // Clients that read the same fields of one version are checked once.
    let mut kinds: BTreeMap<Reader, Vec<&SchemaClient>> = BTreeMap::new();
    for client in clients {
        let reader = Reader {
            version: version_of(upgrade, client),
            replies: sends_requests(client),
            fields: client.reads.as_ref().map(|reads| reads.fields.clone()),
            filter: String::new(),
            may_use_json: may_use_json(client),
        };
        kinds.entry(reader).or_default().push(client);
    }
    let Some(active_files) =
        usage.own.files.get(&change.before.version()).filter(|_| !kinds.is_empty())
    else {
        return Ok(());
    };

    let readers: Vec<Reader> = kinds.keys().cloned().collect();
    let mut others: BTreeSet<u32> = readers.iter().map(|reader| reader.version).collect();
    others.remove(&upgrade.active_version);
    let mut bases = vec![candidate(upgrade.active_version, upgrade.active, active_files)];
    bases.extend(others.into_iter().filter_map(|version| upgrade.usage.candidate(version)));
    let verdict =
        Verdict::check(&candidate(0, upgrade.candidate, &usage.new_files), &bases, &readers)?;

    for (reader, clients) in kinds {
        let Some(own) = upgrade.version(reader.version) else { continue };
        let versions = ReaderVersions { candidate: upgrade.candidate, active: upgrade.active, own };
        let findings = versions.harms(&verdict, &reader, change.after.options.compatibility);
        for finding in findings.iter().filter(|finding| !is_advisory(finding)) {
            let harm = found.with(&of_finding(finding, &clients));
            for client in &clients {
                harm::add_client(harm, &upgrade.usage.queue, client);
            }
        }
    }
    Ok(())
}

fn of_finding(finding: &wire::SchemaFinding, clients: &[&SchemaClient]) -> wire::Harm {
    if finding.rule == MISREAD_RULE {
        let wire::SchemaFinding { path, before: read, after: written, .. } = finding.clone();
        return misread(
            &Difference { effect: Effect::Misread, path, written, read },
            &finding.instead,
        );
    }
    let mut harm = if REMOVALS.iter().any(|rule| rule.id() == finding.rule) {
        let instead = "keep it until these clients no longer read it";
        harm::new(
            Rule::FieldRemoved.id(),
            &finding.path,
            "the field is removed, but still read",
            instead,
        )
    } else {
        let [before, after] = [&finding.before, &finding.after]
            .map(|it| if it.is_empty() { "nothing".to_owned() } else { format!("`{it}`") });
        harm::new(
            &finding.rule,
            &finding.path,
            format!("{before} becomes {after}"),
            &finding.instead,
        )
    };
    if clients.iter().any(|client| client.role == "consume" && client.reads.is_none()) {
        harm.instead += "; a consumer reads every field, unless it declares a `subset`";
    }
    harm
}

fn find_writers(
    usage: &Usage,
    upgrade: &Upgrade<'_>,
    rule: Compatibility,
    clients: &[SchemaClient],
    found: &mut Found,
) {
    let mut causes = BTreeMap::new();
    for client in clients {
        let version = version_of(upgrade, client);
        let is_sender = sends_requests(client);
        let is_refused = is_sender && upgrade.usage.versions.is_retired(version);
        let Some(writer) = upgrade.version(version).filter(|_| !is_refused) else { continue };
        let side = if is_sender { Side::Message } else { Side::Reply };
        let uses_names = may_use_json(client) && json_level(rule) != Level::Wire;

        let causes = causes.entry((version, is_sender, uses_names)).or_insert_with(|| {
            let mut causes = Vec::new();
            for difference in upgrade.new_differences(side, writer) {
                if difference.effect == Effect::Misread
                    || difference.effect == Effect::Renamed && uses_names
                {
                    causes.push(misread(&difference, KEEP_FIELD));
                }
            }
            let missing = upgrade.candidate.additions(side, upgrade.active, writer, None).missing;
            causes.extend(missing.iter().filter_map(|path| required(usage, path)));
            causes
        });
        for cause in causes {
            let harm = found.with(cause);
            let is_listed = |last: &wire::ClientUse| {
                last.queue == upgrade.usage.queue && last.client.as_ref() == Some(client)
            };
            if !harm.clients.last().is_some_and(is_listed) {
                harm::add_client(harm, &upgrade.usage.queue, client);
            }
        }
    }
}

/// Returns the version that a client is judged by: its own, or else the active one.
fn version_of(upgrade: &Upgrade<'_>, client: &SchemaClient) -> u32 {
    if upgrade.version(client.version).is_some() { client.version } else { upgrade.active_version }
}

/// Whether a client writes messages or requests, and so reads their results or replies.
fn sends_requests(client: &SchemaClient) -> bool {
    matches!(client.role.as_str(), "publish" | "call")
}

/// A generated client names its contract, and exchanges binary payloads. Others may use JSON.
fn may_use_json(client: &SchemaClient) -> bool {
    client.contract.is_empty()
}
