//! Checks payloads: wire bytes against the tables of a contract.
//!
//! `fast` walks every payload. Only if it cannot accept one does `exact` walk it again to find the
//! violation. Each reads its own half of `tables`, so tests can compare them as independent
//! implementations.

pub(crate) mod exact;
pub(crate) mod fast;
pub(crate) mod tables;
pub(crate) mod violation;

use self::{exact::explain, fast::is_valid, tables::Tables, violation::Violation};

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
