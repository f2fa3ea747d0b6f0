//! Tests the journal on a simulated disk that loses unsynced data: seeded crashes (`crash.rs`) and
//! specific kinds of damage (`recovery.rs`).
//!
//! `sim.rs` is the disk, and `model.rs` defines what the journal must hold. A failure prints the
//! seed that reproduces it.

// `cfg(test)` makes clippy treat the helpers as test code too.
#[cfg(test)]
mod crash;
#[cfg(test)]
mod model;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod sim;

use qwerq_test_support::rng;
