//! Lists what a change would break, delete or strand.
//!
//! A new contract can harm `clients` and `stored` messages, in the queue and in its copies. A
//! `probe` reads the messages if that depends on their values. New options and filters can delete
//! data (`settings`).

mod clients;
pub(crate) mod probe;
mod settings;
mod stored;
mod upgrade;

use std::collections::BTreeMap;

use qwerq_contracts::SchemaError;
use qwerq_contracts::compatibility::{
    Difference, MISREAD_RULE, REQUIRED_FIELD_RULE, REUSED_NUMBER_RULE,
};
use qwerq_proto::wire;

pub use self::stored::stored_warnings;
use self::upgrade::Upgrade;
use crate::{Change, Usage, harm};

/// The id of the harm that a secret field is no longer masked.
const UNMASKED_RULE: &str = "secret-shown";

/// The maximum number of clients that all harms of a change list, because the reply must fit into
/// a frame. Each harm still lists one.
const CLIENTS_MAX: usize = 10_000;

/// Returns the harms of a change: those of its contract by path, and then those of its settings.
///
/// # Errors
/// Fails if two versions of the contract cannot be compared.
pub fn harms(change: &Change, usage: &Usage) -> Result<Vec<wire::Harm>, SchemaError> {
    let mut all = Vec::new();
    if let Some(candidate) = change.new_contract() {
        let mut found = Found::default();
        if let Some(own) = Upgrade::of(change, &usage.own) {
            clients::find(change, usage, &own, &mut found)?;
            stored::find_schedules(change, usage, &own, &mut found);
            stored::find_messages(usage, &own, &mut found);
            find_unmasked(change, &own, &mut found);
        } else {
            stored::find_untyped(candidate, &usage.own, &mut found);
        }
        for copy in usage.copies.iter().filter_map(|copy| Upgrade::of(change, copy)) {
            clients::find(change, usage, &copy, &mut found)?;
            stored::find_messages(usage, &copy, &mut found);
        }

        let clients_max = (CLIENTS_MAX / found.0.len().max(1)).max(1);
        for mut harm in found.0.into_values() {
            harm.source = candidate.place_of(&harm.path);
            // A removed field has no place, but its message has.
            if let Some((parent, _)) = harm.path.rsplit_once('.').filter(|_| harm.source.is_empty())
            {
                harm.source = candidate.place_of(parent);
            }
            harm.further_clients = harm.clients.len().saturating_sub(clients_max) as u64;
            harm.clients.truncate(clients_max);
            all.push(harm);
        }
    }
    all.extend(settings::find(change, usage));
    Ok(all)
}

/// The harms of a new contract, by path and rule.
#[derive(Default)]
struct Found(BTreeMap<(String, String), wire::Harm>);

impl Found {
    /// Returns the harm with this cause, to which the caller adds what it affects.
    fn with(&mut self, cause: &wire::Harm) -> &mut wire::Harm {
        self.0.entry((cause.path.clone(), cause.rule.clone())).or_insert_with(|| cause.clone())
    }
}

/// Finds the secrets that new messages would show. The marks of a version also mask the messages of
/// earlier ones, so a return to one of those uncovers nothing.
fn find_unmasked(change: &Change, upgrade: &Upgrade<'_>, found: &mut Found) {
    if change.after.version() < change.before.version() {
        return;
    }
    for path in upgrade.candidate.unmasked_fields(upgrade.active) {
        let what = "the field loses `debug_redact`, so inspections of new messages would show it";
        found.with(&harm::new(UNMASKED_RULE, &path, what, "keep `[debug_redact = true]`"));
    }
}

/// A value that its reader would get wrong.
fn misread(Difference { path, written, read, .. }: &Difference, instead: &str) -> wire::Harm {
    let written = if written.is_empty() { "nothing".to_owned() } else { format!("`{written}`") };
    harm::new(MISREAD_RULE, path, format!("{written} would be read as `{read}`"), instead)
}

/// A new field whose number means something else in another version.
fn reused_number(Difference { path, written, read, .. }: &Difference, instead: &str) -> wire::Harm {
    harm::new(
        REUSED_NUMBER_RULE,
        path,
        format!("`{read}` reuses the number of `{written}`"),
        instead,
    )
}

/// A new field that older writers lack, if the requester's code requires it.
fn required(usage: &Usage, path: &str) -> Option<wire::Harm> {
    let reason = usage.required_fields.get(path)?;
    let (problem, remedy) = reason.split_once("; ").unwrap_or((reason, ""));
    let what = format!("the model requires this new field, but {problem}");
    Some(harm::new(REQUIRED_FIELD_RULE, path, what, remedy))
}
