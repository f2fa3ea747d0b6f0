//! What the shard reports about itself: figures of queues, lists of consumers, rates, latencies and
//! traces.
//!
//! Nothing here changes the state or decides anything. `crate::metrics` and `crate::traces` take
//! the reports further.

pub(super) mod activity;
pub(super) mod latencies;
mod stats;
pub(super) mod traces;
