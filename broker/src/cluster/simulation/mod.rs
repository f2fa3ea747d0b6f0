//! A seeded, single-threaded simulation of the whole cluster. openraft, the log, the state machine,
//! the lease, healing and the leadership rules are real. The network, the disks, the clocks and the
//! order of all steps follow from the seed.
//!
//! See `world/` (a run), `ledger.rs`, `durability.rs` and `limits.rs` (the invariants), `shard.rs`
//! (the shard's setup) and `runtime.rs` (the executor). docs/contributing/testing.md lists the
//! faults. `cargo xtask simulate --cluster --seed N` (`QWERQ_SIM_SEED`) replays a seed.

mod claimant;
mod clients;
mod connection;
mod durability;
mod ledger;
mod limits;
mod network;
mod node;
mod replication;
mod runtime;
mod shard;
mod stream_tests;
mod tests;
pub(crate) mod thread;
mod world;

pub(crate) use runtime::{
    Runtime, instant_here as now, random, random_duration, ring_here, shown, shown_wall,
};
