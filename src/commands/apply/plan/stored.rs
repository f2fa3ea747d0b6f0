//! Finds the stored messages that a new contract harms, for a dry run whose token may only look.
//! With the `contract` permission, the broker reports them itself.

use qwerq::{SchemaFinding, SchemaVersion};
use qwerq_contracts::compatibility::{VersionUsers, new_harms};

use super::{Planner, Run};
use crate::commands::contract::stored_counts;

impl Planner<'_> {
    pub(super) async fn stored_findings(
        &self,
        run: &Run<'_>,
        versions: &[SchemaVersion],
    ) -> Result<Vec<SchemaFinding>, qwerq::Error> {
        let queue = &self.wanted.name;
        let (Some(client), Some(found), Some(new)) =
            (run.broker.client(), self.found, &self.contract)
        else {
            return Ok(Vec::new());
        };
        let Some(counts) = stored_counts(client, queue).await? else { return Ok(Vec::new()) };
        let mut users = VersionUsers::new(found.info.contract.as_ref().map_or(0, |it| it.version));
        users.counts = counts;
        let Some(before) = &self.contract_before else {
            return Ok(Vec::from_iter(users.first_contract_finding(new.contract.message_type())));
        };

        for (name, schedule) in &found.schedules {
            users.add_schedule(name, &self.conversion_of(schedule.set.payload()));
        }
        for seen in client.schema_clients(queue).await? {
            if seen.connected && seen.role == "publish" {
                users.publishers.push((seen.client, seen.version));
            }
        }

        let mut findings = Vec::new();
        for version in versions.iter().rev().map(|it| it.version).filter(|it| users.uses(*it)) {
            if let Ok(writer) = run.compiled.stored_contract(&run.broker.get(queue, version).await?)
            {
                for harm in new_harms(&new.contract, &before.contract, &writer.contract) {
                    findings.extend(users.harm_finding(version, harm));
                }
            }
        }
        Ok(findings)
    }
}
