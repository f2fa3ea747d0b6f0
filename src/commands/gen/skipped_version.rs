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
    let if_newer = findings(active, locked, rule)?;

    let is_older = if !if_newer.iter().any(is_break) {
        has_accepted_any(&if_older, active, earlier, rule)?
    } else if locked.version > 0 {
        // Another broker has accepted the contract, so it is not a draft that removes fields.
        true
    } else {
        fits_into_history(locked, active, earlier, rule)?
    };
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

/// Whether the broker has gone through one of the breaks in `found`. A field that only the lock has
/// was then removed by force, and is not an upcoming addition.
fn has_accepted_any(
    found: &[SchemaFinding],
    active: &Candidate,
    earlier: &[Candidate],
    rule: Compatibility,
) -> Result<bool, SchemaError> {
    if !found.iter().any(is_break) {
        return Ok(false);
    }
    for version in earlier {
        for accepted in findings(version, active, rule)?.iter().filter(|it| is_break(it)) {
            if found.iter().any(|it| it.path == accepted.path && it.before == accepted.before) {
                return Ok(true);
            }
        }
    }
    Ok(false)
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
