//! Collects shard-wide statistics, rates, latencies and traces for `crate::metrics` and
//! `crate::traces`.

pub(super) mod activity;
pub(super) mod latencies;
pub(super) mod recent_outcomes;
mod stats;
pub(super) mod traces;
