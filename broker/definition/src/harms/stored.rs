//! Finds the stored messages and schedules that new code would misread or could not decode. A field
//! that they merely lose is no harm, unless it is the member of a oneof or the value of an enum.

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Conversion, Difference, Effect, VersionUsers, new_harms};
use qwerq_contracts::registry::Side;
use qwerq_proto::{STORED_RULE, wire};

use super::{Found, Upgrade, misread, required, reused_number};
use crate::{Change, ContractUsage, ScheduleBody, Unread, Usage, harm};

const DRAIN: &str = "drain these messages first, or add a field under a new number";

/// The id of the harm that stored messages have a removed oneof member or enum value.
const CHOICE_RULE: &str = "choice-removed";

/// The id of the harm that stored zeros would read as unset.
const UNSET_RULE: &str = "zero-unset";

/// The maximum number of warnings about stored messages.
const WARNINGS_MAX: usize = 20;

pub(super) fn find_messages(usage: &Usage, upgrade: &Upgrade<'_>, found: &mut Found) {
    let ContractUsage { queue, stored, .. } = upgrade.usage;
    let mut counts = stored.counts.versions.clone();
    if stored.counts.incomplete
        && counts.iter().all(|count| count.version != upgrade.active_version)
    {
        // The newest messages are the ones that were not counted.
        counts.push(wire::SchemaCount { version: upgrade.active_version, ..Default::default() });
    }

    // A difference whose effect depends on the values of a message.
    let mut suspect = None;
    for count in counts {
        let Some(writer) = upgrade.version(count.version) else { continue };
        let mut causes = addition_causes(usage, upgrade, writer);
        let (reading, new) = upgrade.misreads(writer);
        if reading.misread(&[]).is_some() {
            // A difference that affects even an empty payload affects all of them.
            let misreads = new.iter().filter(|difference| difference.effect == Effect::Misread);
            causes.extend(misreads.map(|difference| misread(difference, DRAIN)));
        } else {
            suspect = suspect.or(new.into_iter().next());
        }
        suspect =
            suspect.or_else(|| upgrade.candidate.removed_choices(upgrade.active).first().cloned());
        for cause in &causes {
            harm::add_messages(found.with(cause), queue, count);
        }
    }

    for (difference, count) in stored.hits.values() {
        harm::add_messages(found.with(&value_cause(difference)), queue, *count);
    }
    if let Some(suspect) = suspect.filter(|_| stored.hits.is_empty()) {
        note_unread(upgrade.usage, &suspect.path, found);
    }
}

/// Returns the new fields that reuse a number of `writer`, or are required and missing in it.
pub(super) fn addition_causes(
    usage: &Usage,
    upgrade: &Upgrade<'_>,
    writer: &Contract,
) -> Vec<wire::Harm> {
    let additions = upgrade.candidate.additions(Side::Message, upgrade.active, writer, None);
    let renumber = "give it another number in the .proto file, and reserve this one";
    let reused = additions.reused.iter().map(|difference| reused_number(difference, renumber));
    reused.chain(additions.missing.iter().filter_map(|path| required(usage, path))).collect()
}

/// Finds the schedules that keep a body which new code cannot use.
pub(super) fn find_schedules(
    change: &Change,
    usage: &Usage,
    upgrade: &Upgrade<'_>,
    found: &mut Found,
) {
    let missing = addition_causes(usage, upgrade, upgrade.active);
    for (name, schedule) in &change.after.schedules {
        let lossy = match &schedule.body {
            ScheduleBody::Given => continue,
            ScheduleBody::Stored | ScheduleBody::Reencoded => None,
            ScheduleBody::Misread(difference) => {
                Some(misread(difference, "give the schedule a new `body`"))
            }
        };
        for cause in missing.iter().chain(&lossy) {
            found.with(cause).schedules.push(name.clone());
        }
    }
}

/// Finds the messages of an untyped queue that its first contract cannot decode.
pub(super) fn find_untyped(contract: &Contract, usage: &ContractUsage, found: &mut Found) {
    let path = contract.message_type();
    if usage.stored.invalid == wire::SchemaCount::default() {
        return note_unread(usage, path, found);
    }
    let what = "stored messages are not of this type, or have fields that it lacks";
    let cause = harm::new(STORED_RULE, path, what, "drain them before you start typed consumers");
    harm::add_messages(found.with(&cause), &usage.queue, usage.stored.invalid);
}

fn value_cause(difference: &Difference) -> wire::Harm {
    if difference.effect == Effect::Unset {
        let what = format!(
            "`{}` would read a stored zero, false or empty value as unset",
            difference.read
        );
        return harm::new(UNSET_RULE, &difference.path, what, DRAIN);
    }
    if difference.effect != Effect::Dropped {
        return misread(difference, DRAIN);
    }
    let what = format!("`{}` is removed, but stored messages have it", difference.written);
    harm::new(
        CHOICE_RULE,
        &difference.path,
        what,
        "keep it until these messages are handled, or purge them",
    )
}

/// Adds a harm if no harmed message was found, but not all could be read.
fn note_unread(
    ContractUsage { queue, stored, .. }: &ContractUsage,
    suspect: &str,
    found: &mut Found,
) {
    let other_token = "check this change with a token that has `look` for the queue, or `manage` \
        if the field is masked";
    let (path, why, instead) = match &stored.unread {
        Some(Unread::Masked(path)) => {
            (path.as_str(), format!("`{path}` is masked in the messages of {queue}"), other_token)
        }
        Some(Unread::Forbidden) => {
            (suspect, format!("the token may not read the messages of {queue}"), other_token)
        }
        None if stored.counts.incomplete => (
            suspect,
            format!("{queue} has too many to read them all"),
            "drain them first, or force the change if none of them is affected",
        ),
        None => return,
    };
    let what = format!("the change may harm stored messages that cannot be checked: {why}");
    found.with(&harm::new(STORED_RULE, path, what, instead));
}

/// Returns warnings about everything that a new contract does to the queue's stored messages, and
/// to the publishers and schedules that produce more of them. The newest versions come first.
#[must_use]
pub fn stored_warnings(change: &Change, usage: &ContractUsage) -> Vec<wire::SchemaFinding> {
    let Some(candidate) = change.new_contract() else { return Vec::new() };
    let mut users = VersionUsers::new(change.before.version());
    users.counts = usage.stored.counts.clone();
    let Some(active) = change.before.compiled() else {
        return Vec::from_iter(users.first_contract_finding(candidate.message_type()));
    };
    for client in usage.clients.iter().filter(|client| client.connected && client.role == "publish")
    {
        users.publishers.push((client.client.clone(), client.version));
    }
    for (name, schedule) in &change.after.schedules {
        match &schedule.body {
            ScheduleBody::Misread(difference) => {
                users.add_schedule(name, &Conversion::Lossy(difference.clone()))
            }
            ScheduleBody::Stored if !schedule.definition.message.payload.is_empty() => {
                users.add_schedule(name, &Conversion::Unneeded);
            }
            _ => {}
        }
    }

    let mut warnings = Vec::new();
    for writer in usage.versions.versions().iter().rev().filter(|it| users.uses(it.version)) {
        for difference in new_harms(candidate, active, &writer.contract) {
            warnings.extend(users.harm_finding(writer.version, difference));
        }
    }
    warnings.truncate(WARNINGS_MAX);
    warnings
}
