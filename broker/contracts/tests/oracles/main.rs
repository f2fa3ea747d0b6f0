//! Compares our results with those of reference implementations: `buf breaking`, Python's protobuf,
//! and protovalidate.
//!
//! Plain `cargo test` leaves this target out. `cargo xtask test contracts --full` installs the
//! tools and runs it.

mod buf;
mod json;
mod value_rules;

#[expect(dead_code, reason = "the target `contract_rules` uses the rest")]
#[path = "../support/mod.rs"]
mod support;

use qwerq_test_support::{report, rng};
