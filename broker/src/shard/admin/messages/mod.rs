//! Operator actions on messages: retry, reject, drop, purge, and releasing a set.

pub(super) mod interventions;

mod purge;
mod release;
