//! Operator actions on messages: retry, reject, drop, purge, and ending a delay.

pub(in crate::shard) mod bulk_retry;
pub(super) mod interventions;

mod purge;
mod release;
