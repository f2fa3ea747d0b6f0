//! Filters: CEL expressions that choose messages by their payloads.
//!
//! This is the only folder of the shard that evaluates them. `matcher.rs` judges one message, and `step.rs` bounds the work of a turn.
//! Three things use them: a request (`search.rs`, `preview.rs`), a tail (`tails.rs`), and a group (`groups.rs`).
//! `aside.rs` runs costly filters of groups.

mod aside;
mod groups;
pub(crate) mod matcher;
mod preview;
pub(super) mod search;
mod step;
mod tails;

use aside::Aside;
use groups::GroupFilters;
use step::Work;
use tails::Tails;

/// The compiled filters of a shard, and what they have cost in this turn.
#[derive(Default)]
pub(super) struct Filters {
    pub(super) groups: GroupFilters,
    pub(super) tails: Tails,
    aside: Aside,
    /// Each of the three has its own bound, so that none of them starves another.
    of_groups: Work,
    of_searches: Work,
    of_tails: Work,
}

impl Filters {
    pub(super) fn begin_turn(&mut self) {
        (self.of_groups, self.of_searches, self.of_tails) = Default::default();
    }
}
