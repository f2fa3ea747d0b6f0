//! Refuses a contract that reuses the number of a rolled back field, while a client that has the
//! field is connected. Such a client would read or write the wrong value, even with an empty queue.

use std::time::SystemTime;

use qwerq::SchemaFinding;
use qwerq_contracts::compatibility::{REUSED_NUMBER_RULE, is_break};
use qwerq_core::options::Level;

use super::callers::name_list;
use super::{Change, Planner, Run};
use crate::commands::contract::now_ms;

impl Planner<'_> {
    /// Adds a finding to the contract's `change` for each reused number. `is_known` is whether the
    /// contract is an earlier version, to which a queue can always return.
    pub(super) fn judge_reused_numbers(
        &mut self,
        run: &Run<'_>,
        is_known: bool,
        change: &mut Change,
    ) {
        let Some(usage) = &self.plan.usage else { return };
        let queue = &self.wanted.name;
        let is_checked = !is_known && self.options.compatibility.level != Level::None;

        for reused in usage.reused_numbers() {
            let version = reused.version;
            // While the queue holds messages, the compatibility check reports the number too.
            let is_approved = self.plan.is_break_approved
                && change.findings.iter().any(|it| {
                    it.version == version && it.rule != REUSED_NUMBER_RULE && is_break(it)
                });
            let breaks = is_checked && reused.is_in_use();
            change.findings.push(SchemaFinding {
                new_place: usage.candidate.contract.place_of(&reused.difference.path),
                ..reused.finding(queue, breaks, now_ms(SystemTime::now()))
            });
            if !breaks || is_approved || run.forced.contains(queue) {
                continue;
            }

            let connected = reused.clients.iter().filter(|client| client.connected);
            self.plan.mistakes.note(
                &change.place,
                format!(
                    "`{}` in the new contract of `{queue}` reuses the number of `{}` in version \
                     {version}, which is still used by {}",
                    reused.difference.read,
                    reused.difference.written,
                    name_list(&connected.map(|client| client.client.clone()).collect())
                ),
                format!("{}; `--force {queue}` accepts it", reused.remedy(queue)),
            );
        }
    }
}
