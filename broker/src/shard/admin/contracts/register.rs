//! Registers compiled contracts and returns their versions. Identical content gets the same
//! version. The most recently registered version is active.
//!
//! `versions.rs` activates, retires and deletes versions.

use std::sync::Arc;

use qwerq_contracts::Contract;
use qwerq_core::QueueOptions;
use qwerq_core::options::{Mode, Rules};
use qwerq_definition::Version;
use qwerq_definition::rule::Protected;
use qwerq_proto::{excerpt, wire};

use crate::change::review::{Case, rule_warnings};
use crate::change::version::NewContract;
use crate::session::Requester;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::define::check_mistakes;
use crate::shard::admin::define::draft::{ContractChange, Draft};
use crate::shard::change::Review;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::contracts::{record_on_wire, registered_by, version_on_wire};
use crate::shard::lookup::version_with;

/// The maximum number of groups, schedules and options that a dry run lists as unfit.
const MISFITS_MAX: usize = 20;

impl Committer<'_> {
    pub(in crate::shard) fn schema_register(
        &mut self,
        requester: Requester,
        request: &wire::SchemaRegister,
        new: &NewContract,
        protected: Protected,
        review: &mut Review,
    ) -> Handled<wire::SchemaResponse> {
        // The batch may create the queue.
        self.commit()?;
        let wire::SchemaRegister { queue: name, force, dry_run, .. } = request;
        let rules = Some(request.rules.clone()).filter(|rules| !rules.is_empty());
        let edit = wire::QueueEdit {
            queue: name.clone(),
            creates: self.state().queue_named(name).is_none(),
            options: Some(wire::QueueOptions { rules, ..Default::default() }),
            ..Default::default()
        };
        if !dry_run {
            self.attribute_bodies(name, &new.contract);
        }
        let version = self.planner().version_for(requester, name, new)?;
        let mut draft = self.planner().draft(&edit, ContractChange::Activate(version))?;
        let without_effect = self.planner().keep_predefined_rules(&mut draft);
        let mut case = self.judge_one(draft, Some(protected), review)?;

        let mut response = report(&case);
        response.rule_warnings.splice(0..0, without_effect);
        response.notes.extend(lost_results(name, &new.contract, &case.change.after.options));
        if *dry_run {
            // Without `force`, the parts that the contract does not fit are findings too.
            let misfits = case.ruling.mistakes.extract_if(.., |it| !force && it.finding.is_some());
            let misfits: Vec<_> =
                misfits.filter_map(|mistake| mistake.finding).take(MISFITS_MAX).collect();
            check_mistakes(&case, *force)?;
            response.refused = !misfits.is_empty() || check_contract(&case, false).is_err();
            response.findings.splice(0..0, misfits);
        } else {
            check_contract(&case, *force)?;
            self.commit_changes(std::slice::from_ref(&case.change), &[new])?;
        }

        let record = &case.change.after.contract.as_ref().expect("the draft has it").record;
        let version = match self.state().queue_named(name) {
            Some(queue) => version_on_wire(queue, record),
            None => record_on_wire(name, record),
        };
        let active = !dry_run;
        Ok(wire::SchemaResponse {
            version: Some(wire::SchemaVersion { active, ..version }),
            ..response
        })
    }
}

impl Planner<'_> {
    /// Returns the version that a contract would be in a queue, which need not exist.
    pub(in crate::shard::admin) fn version_for(
        &self,
        requester: Requester,
        name: &str,
        new: &NewContract,
    ) -> Result<Version, wire::Error> {
        let registry = &self.view.deps.registry;
        let queue = self.view.state.queue_named(name);
        let stored =
            queue.and_then(|queue| version_with(registry, queue, new.contract.fingerprint()));
        let next = queue.map_or(1, |queue| queue.schemas().next_version());
        let origin = (self.view.clock.wall(), self.registrant(requester));
        new.version(stored, next, &registry.get(name).unwrap_or_default(), origin)
    }

    /// Keeps the stored text of a known version if the new one changes the expression of a
    /// predefined rule, and returns a warning. A queue that enforces its rules refuses it instead.
    fn keep_predefined_rules(&self, Draft { change, .. }: &mut Draft) -> Option<String> {
        let registered = self.view.deps.registry.get(&change.after.name)?;
        let new = change
            .after
            .contract
            .as_mut()
            .filter(|_| change.after.options.rules != Rules::Enforce)?;
        let known = registered.version(new.stored.as_ref()?.version)?;
        let rule = new.compiled.contract.predefined_rule_changed_since(&known.contract)?;
        let warning = format!(
            "the text changes the expression of the predefined rule {}, and is otherwise version \
             {}. The change has no effect, and the broker keeps the old text; to make a new \
             version, give that rule another field number",
            excerpt(rule),
            known.version
        );
        new.record = Arc::clone(new.stored.as_ref()?);
        Some(warning)
    }

    /// Returns the text that records who has registered a version.
    pub(in crate::shard::admin) fn registrant(&self, requester: Requester) -> String {
        let session = self.view.sessions.get(requester.session);
        let by = session.map(|it| registered_by(&it.client.to_string(), &it.caller.principal));
        by.unwrap_or_default()
    }
}

/// Fails if a new active version has a mistake, or a break or harm that `force` does not accept.
pub(in crate::shard::admin) fn check_contract(case: &Case, force: bool) -> Result<(), wire::Error> {
    check_mistakes(case, force)?;
    let Case { change, ruling, usage, .. } = case;
    ruling
        .checked
        .refusal(change, &ruling.harms, usage.now_ms)
        .filter(|_| !force)
        .map_or(Ok(()), Err)
}

/// Returns the fields of a reply that report the verdict on a version.
pub(super) fn report(Case { change, ruling, .. }: &Case) -> wire::SchemaResponse {
    let contract = change.after.compiled().expect("the change has a version");
    let options = &change.after.options;
    wire::SchemaResponse {
        existed: change.is_known_version(),
        findings: [&ruling.checked.findings[..], &ruling.warnings].concat(),
        harms: ruling.harms.clone(),
        compatibility: options.compatibility.to_string(),
        trusted: ruling.checked.trusted.clone(),
        untrusted_because: ruling.checked.untrusted_because.clone(),
        value_rules: u32::try_from(contract.value_rules().count()).unwrap_or(u32::MAX),
        rules: options.rules.to_string(),
        rule_warnings: rule_warnings(contract),
        ..wire::SchemaResponse::default()
    }
}

/// Returns a warning if the contract has a result type, but the queue keeps no records to store
/// results in.
fn lost_results(queue: &str, contract: &Contract, options: &QueueOptions) -> Option<String> {
    (contract.result_type().is_some() && options.keep_finished_ms == 0).then(|| {
        match options.mode {
            Mode::Stream => format!(
                "`{queue}` is a stream, which keeps no records, so it drops the \
            results"
            ),
            Mode::Queue => {
                format!(
                    "queue `{queue}` keeps no records, so it drops the results; keep them: qwer-q \
                queue update {queue} --keep-finished 7d"
                )
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protox::prost_reflect::prost_types::FileDescriptorSet;
    use qwerq_proto::Opcode;

    use super::*;
    use crate::shard::tests::{CLIENT, Stepped};
    use crate::shard::{ChangeRequest, Command};

    /// protoc refuses this file, because the reserved ranges overlap.
    const ODD: &str = "syntax = \"proto3\";\nmessage M {\n  reserved 1 to 5, 3;\n}\n";

    fn descriptor_set() -> Vec<u8> {
        let file = protox::file::File::from_source("odd.proto", ODD).expect("it parses");
        FileDescriptorSet { file: vec![file.into()] }.encode_to_vec()
    }

    /// Registers a contract, and returns its version or the error message.
    async fn register(
        broker: &mut Stepped,
        queue: &str,
        contract: Contract,
    ) -> Result<u32, String> {
        let new = NewContract { contract: Arc::new(contract), sources: Arc::default() };
        let register = wire::SchemaRegister { queue: queue.to_owned(), ..Default::default() };
        let request = ChangeRequest::Register(register, new, Protected::Rule);
        broker.send(Command::Change(CLIENT, Arc::new(request), Box::default()));
        while broker.is_silent() {
            broker.turn();
        }

        let frame = broker.frames().await.pop().expect("an answer");
        if frame.opcode == Opcode::Error as u8 {
            return Err(wire::Error::decode(frame.payload).expect("an error").message);
        }
        let response = wire::SchemaResponse::decode(frame.payload).expect("an answer");
        Ok(response.version.expect("a version").version)
    }

    #[tokio::test]
    async fn contract_that_protoc_refuses_is_accepted_only_where_already_stored() {
        let data = tempfile::tempdir().expect("a folder");
        let set = descriptor_set();
        let new = || Contract::compile(&set, "M", None).expect("it has a meaning");
        // Store it as an older release without this check would have.
        let stored = Contract::restore(&set, "M", None).expect("it has a meaning");
        let mut broker = Stepped::start(data.path());
        assert_eq!(register(&mut broker, "orders", stored).await, Ok(1));
        drop(broker);

        let mut broker = Stepped::start(data.path());
        assert_eq!(register(&mut broker, "orders", new()).await, Ok(1));
        let refused = register(&mut broker, "invoices", new()).await.expect_err("it is new there");
        assert!(
            refused.starts_with("odd.proto:3:20: `reserved 3` overlaps `reserved 1 to 5`"),
            "{refused}"
        );
        assert!(broker.shard.state.queue_named("invoices").is_none(), "a refusal creates no queue");
    }
}
