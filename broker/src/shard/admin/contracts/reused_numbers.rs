//! Finds the clients to which the number of a new field means something else.

use std::collections::BTreeSet;

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::OtherVersion;
use qwerq_core::Queue;
use qwerq_core::options::Level;
use qwerq_proto::wire;

use crate::shard::admin::Planner;
use crate::shard::clients::seen::SeenClient;

impl Planner<'_> {
    /// Like [`Self::reused_numbers`], for the connected clients of a queue that has a rule.
    pub(super) fn reuse_warnings(
        &self,
        queue: &Queue,
        candidate: &Contract,
    ) -> Vec<wire::SchemaFinding> {
        let mut clients = self.view.clients_of(queue, self.view.clock.now());
        clients.retain(|seen| seen.connected && queue.options.compatibility.level != Level::None);
        self.reused_numbers(queue, candidate, clients)
    }

    /// Returns a finding for each field number that `candidate` adds, but that one of the `clients`
    /// knows as another field from its own version.
    pub(super) fn reused_numbers(
        &self,
        queue: &Queue,
        candidate: &Contract,
        clients: Vec<SeenClient>,
    ) -> Vec<wire::SchemaFinding> {
        let Some(contracts) = self.view.deps.registry.get(&queue.name) else { return Vec::new() };
        let Some(active) = contracts.active() else { return Vec::new() };
        let others = clients.into_iter().filter(|seen| seen.version != active.version);
        let clients: Vec<_> = others.map(|seen| seen.on_wire(self.view.clock)).collect();

        let mut findings = Vec::new();
        let versions: BTreeSet<u32> = clients.iter().map(|client| client.version).collect();
        for stored in versions.into_iter().filter_map(|version| contracts.version(version)) {
            let other = OtherVersion {
                version: stored.version,
                contract: &stored.contract,
                is_retired: contracts.is_retired(stored.version),
            };
            for reused in other.reused_numbers(candidate, &active.contract, &clients) {
                findings.push(reused.warning(&queue.name, self.view.clock.wall()));
            }
        }
        findings
    }
}
