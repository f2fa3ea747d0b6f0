//! Corrects the warnings about new oneof members for groups whose filter changes together with the
//! contract. The broker's dry run sees only their old filters.

use qwerq::{Client, SchemaFinding};
use qwerq_contracts::compatibility::{Reader, Verdict};
use qwerq_proto::{COMMAND_LINE, ONEOF_MEMBER_RULE};

use super::{Kind, Planner};

impl Planner<'_> {
    pub(super) async fn check_new_members(&mut self, client: &Client) {
        let wanted = self.wanted;
        let Some(found) = self.found.filter(|_| self.has_new_contract) else { return };
        for group in &wanted.groups {
            let (Some(new), Some(old)) = (&group.filter, found.groups.get(&group.name)) else {
                continue;
            };
            if new.value == old.filter {
                continue;
            }
            let Some([before, after]) = self.new_members([&old.filter, &new.value]) else { return };

            for member in before.iter().filter(|member| !after.contains(member)) {
                self.spare_group(&group.name, &member.path);
            }
            let added = after.iter().filter(|member| !before.contains(member));
            let added: Vec<&str> = added.map(|member| member.path.as_str()).collect();
            if !added.is_empty() && self.has_old_consumer(client, &group.name).await {
                let text = format!(
                    "the new filter gives group {} of {} the new oneof member {}, which its \
                     consumers cannot read; deploy them before anybody publishes it",
                    group.name,
                    wanted.name,
                    added.join(", ")
                );
                self.warn(&new.place, text);
            }
        }
    }

    /// Returns the new members that a group would receive with each of the filters.
    pub(super) fn new_members(&self, filters: [&str; 2]) -> Option<[Vec<SchemaFinding>; 2]> {
        let old = self.contract_before.as_ref()?.candidate(0);
        let new = self.contract.as_ref()?.candidate(0);
        let readers =
            filters.map(|filter| Reader { filter: filter.to_owned(), ..Reader::default() });
        let verdict = Verdict::check(&new, &[old], &readers).ok()?;
        Some(readers.map(|reader| verdict.unknown_members(&reader)))
    }

    /// Removes a group's consumers from the warning about a member, and the warning if that leaves
    /// nobody.
    fn spare_group(&mut self, group: &str, member: &str) {
        for change in self.plan.changes.iter_mut().filter(|change| change.kind == Kind::Contract) {
            change.findings.retain_mut(|finding| {
                if finding.rule != ONEOF_MEMBER_RULE || finding.path != member {
                    return true;
                }
                finding.clients.retain(|client| client.group != group);
                finding.further_clients > 0 || finding.clients.iter().any(|client| client.breaks)
            });
        }
    }

    /// Whether a consumer of the group lacks the new contract. Stopped consumers count only while
    /// none is connected.
    async fn has_old_consumer(&self, client: &Client, group: &str) -> bool {
        let Some(contract) = &self.wanted.contract else { return false };
        let mut consumers = client.schema_clients(&self.wanted.name).await.unwrap_or_default();
        consumers.retain(|it| it.group == group && (it.connected || it.client != COMMAND_LINE));
        if consumers.iter().any(|it| it.connected) {
            consumers.retain(|it| it.connected);
        }
        consumers.iter().any(|it| it.contract != contract.value.1[..])
    }
}
