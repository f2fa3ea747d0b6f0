//! Finds the rpcs and job types that the file removes or renames, although they are still in use.
//! Their responders and workers do not count, because the deployment replaces them.

use std::collections::{BTreeMap, BTreeSet};

use qwerq_codegen::diagnostic::Place;
use qwerq_codegen::removed_rpcs::{services, services_of};
use qwerq_proto::{COMMAND_LINE, ErrorCode, wire};

use super::Check;
use super::harm::{Cause, Harm};
use crate::broker::{self, setup::Found, setup::is_rpc};
use crate::commands::apply::plan::{Plan, callers};
use crate::commands::apply::wanted;
use crate::commands::r#gen::removed_rpcs;
use crate::failure::Failure;

impl Check<'_> {
    pub(super) async fn rpc_harms(
        &self,
        found: &Found,
        plans: &[Plan],
    ) -> Result<Vec<Harm>, Failure> {
        let removed = self.removed_rpcs(found, plans).await?;
        if removed.is_empty() {
            return Ok(Vec::new());
        }

        let wants = |queue: &str| removed.iter().any(|(it, _)| it.name == queue && is_call(it));
        let active = self.client.list_schemas().await?;
        let removed_earlier = removed_rpcs::find(self.client, &active, wants).await?;

        let mut harms = Vec::new();
        for (info, place) in removed.iter().filter(|(it, _)| !removed_earlier.contains(&it.name)) {
            let queue = &info.name;
            let mut harm = Harm::new(queue, place, cause(queue, is_call(info)));
            harm.clients = match self.client.schema_clients(queue).await {
                Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => continue,
                listed => listed.map_err(|error| broker::failure(error, Some(queue)))?,
            };
            harm.clients.retain(|client| {
                matches!(client.role.as_str(), "call" | "publish") && client.client != COMMAND_LINE
            });

            if !is_call(info) && info.depth > 0 {
                let waiting = info.depth.saturating_sub(info.delayed);
                let delayed = info.delayed;
                harm.messages.push(wire::SchemaCount { waiting, delayed, ..Default::default() });
            }
            let plan = plans.iter().find(|plan| plan.queue == *queue);
            if let Some(leftover) = plan.and_then(|plan| plan.leftover.as_ref()) {
                harm.schedules.clone_from(&leftover.schedules);
            }
            if !(harm.clients.is_empty() && harm.messages.is_empty() && harm.schedules.is_empty()) {
                harms.push(harm);
            }
        }
        Ok(harms)
    }

    /// Returns the queues of the rpcs that the file no longer has, each with the place to report.
    /// The broker's other rpcs are those of other repositories.
    async fn removed_rpcs<'a>(
        &'a self,
        found: &'a Found,
        plans: &[Plan],
    ) -> Result<Vec<(&'a wire::QueueInfo, &'a Place)>, qwerq::Error> {
        let mut rpcs = callers::undeclared_rpcs(self.queues, found);
        // A job type that an earlier run has taken out of its router is no rpc any more.
        rpcs.retain(|(info, _)| is_rpc(info) && !self.run.forced.contains(&info.name));
        if rpcs.is_empty() {
            return Ok(Vec::new());
        }

        let contracts = self.queues.iter().filter_map(|queue| queue.contract.as_ref());
        let sets: BTreeSet<_> = contracts.map(|it| &it.value.0.descriptor_set).collect();
        let kept: BTreeSet<String> = sets.into_iter().flat_map(|set| services(set)).collect();
        let deleted = self.deleted_services(found, plans, &kept).await?;

        // The rpcs of a renamed service move to a prefix that the broker does not have yet.
        let old_prefixes: BTreeSet<&str> = found.queues.keys().map(|name| scope(name)).collect();
        let mut moved_methods = BTreeSet::new();
        for queue in self.queues {
            if queue.is_rpc && !old_prefixes.contains(scope(&queue.name)) {
                moved_methods.insert(method(&queue.name));
            }
        }

        let mut removed = Vec::new();
        for (info, former_service) in rpcs {
            let is_suspect = former_service.is_some() || !deleted.is_empty();
            let Some(version) = info.contract.as_ref().filter(|_| is_suspect) else { continue };
            let set = removed_rpcs::descriptors(self.client, version).await?;
            let names = services_of(&removed_rpcs::registered(version, &set));

            // Another repository's service, or a replica's queue, may only share the prefix.
            let is_sibling = |it: &wanted::Queue| it.is_rpc && scope(&it.name) == scope(&info.name);
            let is_ours = self.queues.iter().any(is_sibling)
                && (!names.is_disjoint(&kept) || names.is_empty() && !is_call(info));
            // A renamed service keeps its package and its methods. Another team's may only share a
            // request type.
            let is_renamed = moved_methods.contains(method(&info.name))
                && names.iter().any(|old| kept.iter().any(|it| scope(it) == scope(old)));
            let deleted_from = names.iter().find_map(|name| deleted.get(name).copied());
            let place = former_service.filter(|_| is_ours || is_renamed).or(deleted_from);
            removed.extend(place.map(|place| (info, place)));
        }
        Ok(removed)
    }

    /// Returns the services that the plans delete from the .proto files of the remaining queues.
    async fn deleted_services(
        &self,
        found: &Found,
        plans: &[Plan],
        kept: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, &Place>, qwerq::Error> {
        let mut deleted = BTreeMap::new();
        for (queue, plan) in self.queues.iter().zip(plans) {
            let active = found.queues.get(&queue.name).and_then(|it| it.info.contract.as_ref());
            let is_changed = plan.refreshes_files || plan.new_contract.is_some();
            if let Some(active) = active.filter(|_| is_changed) {
                let before = services(&removed_rpcs::descriptors(self.client, active).await?);
                deleted.extend(before.difference(kept).map(|name| (name.clone(), &queue.place)));
            }
        }
        Ok(deleted)
    }
}

fn is_call(info: &wire::QueueInfo) -> bool {
    info.contract.as_ref().is_some_and(|contract| !contract.reply_type.is_empty())
}

/// Returns the prefix of a queue, or the package of a service.
fn scope(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(scope, _)| scope)
}

/// Returns the part of a queue's name after its prefix.
fn method(queue: &str) -> &str {
    queue.rsplit_once('.').map_or(queue, |(_, method)| method)
}

fn cause(queue: &str, is_call: bool) -> Cause {
    let (effect, instead) = if is_call {
        ("its calls fail", "keep the rpc beside the new one until nobody calls it")
    } else {
        ("nobody runs its jobs", "keep the rpc until nobody publishes it, and its queue is empty")
    };
    let finding = removed_rpcs::finding(queue, effect, instead);
    Cause { rule: finding.rule, path: finding.path, what: finding.what, instead: finding.instead }
}
