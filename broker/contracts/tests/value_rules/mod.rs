//! Value rules: violation messages, invalid rules, bounds on the work, and results for seeded
//! messages.
//!
//! `cargo xtask conformance` tests each standard rule with protovalidate's own cases.

mod bounds;
mod fast_walk;
mod invalid_rules;
mod violations;

use crate::support::rules::{HEAD, NOW_MS, broken, contract, payload, set_of};
use crate::support::seeded;
