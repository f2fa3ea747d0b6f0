//! Filters: CEL expressions that select messages by their payloads.
//!
//! This is the only folder of the shard that evaluates them. `matcher.rs` evaluates one message, on
//! behalf of a request (`search.rs`, `effect.rs`, `replay.rs`), a tail (`tails.rs`) or a group
//! (`groups.rs`). `worker.rs` runs the expensive filters of groups, and `other_versions.rs` handles
//! the messages that the active version would misread. `field_values.rs` spares most evaluations if
//! many groups compare one field.

pub(super) mod effect;
mod field_values;
mod groups;
pub(crate) mod matcher;
mod other_versions;
pub(super) mod replay;
pub(super) mod search;
mod tails;
pub(super) mod trials;
mod worker;

use groups::GroupFilters;
use tails::Tails;
use worker::Worker;

use super::jobs::budget::Budget;

/// The compiled filters of a shard, and their budgets for this turn.
#[derive(Default)]
pub(super) struct Filters {
    pub(super) groups: GroupFilters,
    pub(super) tails: Tails,
    worker: Worker,
    /// Groups and tails have their own budgets, separate from that of the jobs, so that none of
    /// them starves another.
    of_groups: Budget,
    of_tails: Budget,
}

impl Filters {
    pub(super) fn begin_turn(&mut self) {
        self.of_groups = Budget::default();
        self.of_tails = Budget::default();
    }
}
