//! Seeded simulations of the core. They drive the state and dispatch as the broker does, and
//! compare them with simple models of the broker's guarantees.
//!
//! `harness/` commits, checkpoints, crashes and recovers. Each module of `scenarios/` adds clients
//! and a model. A seed determines a whole run, and `cargo xtask simulate --seed N` replays one.
//! docs/contributing/testing.md lists the rules that are checked.

mod harness;
#[path = "../support/random.rs"]
mod random;
#[path = "../support/rows.rs"]
mod rows;
mod scenarios;
