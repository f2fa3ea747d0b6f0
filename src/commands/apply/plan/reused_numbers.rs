//! Warns about a contract that reuses the number of a rolled back field, if a known client has that
//! field. `apply --check` fails for the same reason.

use std::time::SystemTime;

use qwerq::SchemaFinding;

use super::{Change, Planner};
use crate::commands::contract::now_ms;

impl Planner<'_> {
    /// Adds a warning to the contract's `change` for each reused number.
    pub(super) fn warn_of_reused_numbers(&self, change: &mut Change) {
        let Some(usage) = &self.plan.usage else { return };
        for reused in usage.reused_numbers() {
            change.findings.push(SchemaFinding {
                new_place: usage.candidate.contract.place_of(&reused.difference.path),
                ..reused.warning(&self.wanted.name, now_ms(SystemTime::now()))
            });
        }
    }
}
