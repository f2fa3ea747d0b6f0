//! Warns about a new version that reuses a field number while a client of the old field is connected.

use std::collections::BTreeSet;

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::OtherVersion;
use qwerq_core::Queue;
use qwerq_core::options::Level;
use qwerq_proto::wire;

use crate::shard::admin::Planner;

impl Planner<'_> {
    /// Returns a warning for each field number that `candidate` adds, but that a connected client
    /// knows as another field from its own version.
    pub(super) fn reused_numbers(
        &self,
        queue: &Queue,
        candidate: &Contract,
    ) -> Vec<wire::SchemaFinding> {
        let Some(contracts) = self.view.deps.registry.get(&queue.name) else { return Vec::new() };
        let is_checked = queue.options.compatibility.level != Level::None;
        let Some(active) = contracts.active().filter(|_| is_checked) else { return Vec::new() };

        let mut clients = Vec::new();
        for seen in self.view.clients_of(queue, self.view.clock.now()) {
            if seen.connected && seen.version != active.version {
                clients.push(seen.on_wire(self.view.clock));
            }
        }

        let mut findings = Vec::new();
        let versions: BTreeSet<u32> = clients.iter().map(|client| client.version).collect();
        for stored in versions.into_iter().filter_map(|version| contracts.version(version)) {
            let other = OtherVersion {
                version: stored.version,
                contract: &stored.contract,
                is_retired: contracts.is_retired(stored.version),
            };
            for reused in other.reused_numbers(candidate, &active.contract, &clients) {
                // The time matters only for clients that have left.
                findings.push(reused.warning(&queue.name, 0));
            }
        }
        findings
    }
}
