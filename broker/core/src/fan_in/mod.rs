//! The data of fan-in and debouncing: relations between messages, the rosters of open sets, and the
//! search for sets that cannot complete.
//!
//! `admit/parts.rs` and `state/parts.rs` have the rules.

pub(crate) mod relation;
pub(crate) mod roster;
pub(crate) mod stuck_sets;
