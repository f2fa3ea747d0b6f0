//! Adds warnings about stored messages to the reply to SCHEMA_REGISTER or SCHEMA_ACTIVATE.
//!
//! The job compares the candidate with one version after another, and counts the messages only if
//! it harms one of them. The change itself does not wait for this.

use std::sync::Arc;

use qwerq_contracts::Contract;
use qwerq_contracts::compatibility::{Conversion, Difference, VersionUsers, new_harms};
use qwerq_contracts::registry::ContractVersion;
use qwerq_proto::{Opcode, wire};

use super::version_counts::VersionCounter;
use super::{Reader, Step, View};
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::clients::seen::Role;
use crate::shard::connections::reply;
use crate::shard::jobs::budget::Meter;
use crate::token::Right;

/// The maximum number of warnings in a reply. Those about the newest versions come first.
const FINDINGS_MAX: usize = 20;

/// A reply that waits for its warnings.
pub(in crate::shard) struct ImpactJob {
    requester: Requester,
    pub(in crate::shard) response: wire::SchemaResponse,
    candidate: Arc<Contract>,
    /// The active version before the change.
    active: Option<Arc<ContractVersion>>,
    /// The versions that are left to compare.
    versions: Vec<Arc<ContractVersion>>,
    harms: Vec<(u32, Difference)>,
    users: VersionUsers,
    counter: VersionCounter,
}

impl View<'_> {
    /// Prepares the job, before `candidate` becomes active. Returns `None` if nothing changes, if
    /// the client may not check the queue, or if the reply cannot be sent out of order.
    pub(in crate::shard) fn stored_impact(
        &self,
        requester: Requester,
        name: &str,
        candidate: Arc<Contract>,
    ) -> Option<ImpactJob> {
        let queue = self.state.queue_named(name)?;
        let may_check = self.principal(requester).ok()?.may(Right::Check, name);
        let contract = self.deps.registry.get(name).unwrap_or_default();
        let active = contract.active().cloned();
        let is_active =
            active.as_ref().is_some_and(|it| it.contract.fingerprint() == candidate.fingerprint());
        if is_active || !may_check || requester.request_id.is_none() {
            return None;
        }

        let mut users = VersionUsers::new(active.as_ref().map_or(0, |active| active.version));
        for seen in self.clients_of(queue, self.clock.now()) {
            if seen.connected && seen.what.role == Role::Publish {
                users.publishers.push((seen.client.name.to_string(), seen.version));
            }
        }
        for (key, schedule) in self.state.schedules().of(queue.id, "") {
            let message = &schedule.definition.message;
            let conversion = self.conversion_for(queue, key, &candidate, message);
            if conversion != Conversion::Unneeded || !message.payload.is_empty() {
                users.add_schedule(&key.1, &conversion);
            }
        }

        Some(ImpactJob {
            requester,
            response: wire::SchemaResponse::default(),
            candidate,
            active,
            versions: contract.versions().to_vec(),
            harms: Vec::new(),
            users,
            counter: self.version_counter(queue),
        })
    }

    /// Like [`Self::stored_impact`], for a version that is already registered.
    pub(in crate::shard) fn rollback_impact(
        &self,
        requester: Requester,
        select: &wire::SchemaSelect,
    ) -> Option<ImpactJob> {
        let contract = self.deps.registry.get(&select.queue)?;
        let candidate = contract.version(select.version)?.contract.clone();
        self.stored_impact(requester, &select.queue, Arc::new(candidate))
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn impact_step(
        &mut self,
        mut job: Box<ImpactJob>,
        meter: &mut Meter,
    ) -> Result<Step<ImpactJob>, Fault> {
        while let Some(active) = &job.active
            && let Some(writer) = job.versions.pop()
        {
            for harm in new_harms(&job.candidate, &active.contract, &writer.contract) {
                job.harms.push((writer.version, harm));
            }
            if meter.should_yield() {
                return Ok(Step::Continue(job));
            }
        }

        if job.active.is_none() || !job.harms.is_empty() {
            match self.count_versions(&mut job.counter, meter)? {
                Some(counts) => job.users.counts = counts,
                None => return Ok(Step::Continue(job)),
            }
        }

        let ImpactJob { requester, mut response, candidate, active, harms, users, .. } = *job;
        if active.is_none() {
            response.findings.extend(users.first_contract_finding(candidate.message_type()));
        }
        let findings =
            harms.into_iter().filter_map(|(version, harm)| users.harm_finding(version, harm));
        response.findings.extend(findings.take(FINDINGS_MAX));
        Ok(Step::Done(reply::frame(requester, Opcode::SchemaResponse, &response)))
    }
}
