//! Checks payloads: wire bytes against the tables of a contract.
//!
//! `fast` walks every payload. Only if it cannot accept one does `exact` walk it again to find the
//! violation. Each reads its own half of `tables`, so tests can compare them as independent
//! implementations.

pub(crate) mod exact;
pub(crate) mod fast;
pub(crate) mod tables;
mod time_type;
pub(crate) mod violation;

use self::{
    exact::explain,
    fast::is_valid,
    tables::Tables,
    violation::{Violation, ViolationKind},
};

/// How validation treats field numbers and enum numbers that the contract does not define.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Unknown {
    /// Permissive: they pass and stay in the payload.
    Accept,
    /// Strict: the first one is the violation.
    Refuse,
}

/// Checks a payload as the message of that index.
#[inline]
pub(crate) fn check(
    tables: &Tables,
    message: u32,
    payload: &[u8],
    unknown: Unknown,
) -> Result<(), Violation> {
    let valid = match unknown {
        Unknown::Accept => is_valid::<false>(tables, message, payload),
        Unknown::Refuse => is_valid::<true>(tables, message, payload),
    };
    if valid { Ok(()) } else { explain(tables, message, unknown == Unknown::Refuse, payload) }
}

/// Turns the result of [`check`] into that for a stored payload. Releases before 0.2 accepted any
/// time, and their messages must still be delivered.
pub(crate) fn allow_any_time(checked: Result<(), Violation>) -> Result<(), Violation> {
    match checked {
        // The exact walk reports a time only if it finds no other violation.
        Err(violation) if violation.kind == ViolationKind::TimeRange => Ok(()),
        checked => checked,
    }
}
