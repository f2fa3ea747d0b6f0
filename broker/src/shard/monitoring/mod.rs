//! Collects shard-wide statistics, rates, latencies and traces for `crate::metrics` and
//! `crate::traces`.

pub(super) mod activity;
pub(super) mod failure_streaks;
pub(super) mod latencies;
mod stats;
pub(super) mod traces;
