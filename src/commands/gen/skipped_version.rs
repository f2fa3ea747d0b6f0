//! Compares a locked contract with a broker that has never had it, for `gen verify`.
//!
//! The broker may have skipped that version, or may not have received it yet. The order matters,
//! because a field that is added in one direction is removed in the other.

use qwerq::SchemaFinding;
use qwerq_contracts::SchemaError;
use qwerq_contracts::compatibility::{Candidate, Verdict, is_break};
use qwerq_core::options::Compatibility;

/// Returns the findings between `locked` and `active`, in the more plausible order. `earlier` has
/// the broker's versions before the active one, newest first.
pub(super) fn compare(
    locked: &Candidate,
    active: &Candidate,
    earlier: &[Candidate],
    rule: Compatibility,
) -> Result<Vec<SchemaFinding>, SchemaError> {
    let if_older = findings(locked, active, rule)?;
    let mut if_newer = findings(active, locked, rule)?;

    if !if_newer.iter().any(is_break) {
        if_newer.extend(removal_warnings(if_older, active, earlier, rule)?);
        return Ok(if_newer);
    }

    // If another broker has accepted the contract, it is not a draft that removes fields.
    let is_older = locked.version > 0 || fits_into_history(locked, active, earlier, rule)?;
    Ok(if is_older { if_older } else { if_newer })
}

/// Returns the findings of replacing `old` with `new`.
pub(super) fn findings(
    old: &Candidate,
    new: &Candidate,
    rule: Compatibility,
) -> Result<Vec<SchemaFinding>, SchemaError> {
    Ok(Verdict::check(new, std::slice::from_ref(old), &[])?.findings(&[old.version], rule))
}

/// Returns a warning for each break in `found` that the broker has gone through, such as a field's
/// forced removal. The lock may be older than that removal, but it may also restore the field.
fn removal_warnings(
    mut found: Vec<SchemaFinding>,
    active: &Candidate,
    earlier: &[Candidate],
    rule: Compatibility,
) -> Result<Vec<SchemaFinding>, SchemaError> {
    found.retain(is_break);
    if found.is_empty() {
        return Ok(found);
    }

    let mut accepted = Vec::new();
    for version in earlier {
        accepted.extend(findings(version, active, rule)?.into_iter().filter(is_break));
    }
    found.retain(|new| accepted.iter().any(|old| old.path == new.path && old.before == new.before));

    for finding in &mut found {
        finding.breaks_new_readers = false;
        finding.breaks_old_readers = false;
        finding.instead = String::from("update this code, unless the next version restores it");
    }
    Ok(found)
}

/// Whether `locked` could have been registered between two consecutive versions without a break.
fn fits_into_history(
    locked: &Candidate,
    active: &Candidate,
    earlier: &[Candidate],
    rule: Compatibility,
) -> Result<bool, SchemaError> {
    let mut next = active;
    for previous in earlier {
        if findings(locked, next, rule)?.iter().any(is_break) {
            break;
        }
        if !findings(previous, locked, rule)?.iter().any(is_break) {
            return Ok(true);
        }
        next = previous;
    }
    Ok(false)
}
