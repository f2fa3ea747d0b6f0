//! Checks that a contract version accepts the queue's scheduled messages before it becomes active.
//!
//! `force` does not override this check, because no publisher would notice that a schedule had
//! stopped.

use std::time::Duration;

use qwerq_contracts::Contract;
use qwerq_core::Queue;
use qwerq_core::options::Rules;
use qwerq_proto::{ErrorCode, SCHEDULE_RULE, printable, wire};

use crate::runtime;
use crate::shard::admin::Planner;

/// The maximum number of schedules that one reply lists.
const NAMED_MAX: usize = 20;

/// The maximum time that one request spends on the value rules of schedules. The remaining
/// schedules are checked when they run.
const RULES_TIME: Duration = Duration::from_millis(200);

const INSTEAD: &str = "give the schedule a message that both versions accept, or delete it and \
    create it again afterwards";

impl Planner<'_> {
    /// Returns a finding for each schedule whose message a contract refuses under `rules`, unless
    /// the queue already applies the same checks.
    pub(in crate::shard::admin) fn schedules_broken_by(
        &self,
        queue: &Queue,
        contract: &Contract,
        rules: Rules,
    ) -> Vec<wire::SchemaFinding> {
        let active = queue.schemas().active();
        let begins_to_enforce = rules == Rules::Enforce && queue.options.rules != Rules::Enforce;
        if !begins_to_enforce
            && active.is_some_and(|active| active.fingerprint == *contract.fingerprint())
        {
            return Vec::new();
        }

        let unknown = self.view.deps.policies.unknown(&queue.name);
        let began = runtime::now();
        let now_ms = self.view.clock.wall();
        let findings =
            self.view.state.schedules().of(queue.id, "").filter_map(|((_, name), schedule)| {
                let payload = &schedule.definition.message.payload;
                let violation = match rules == Rules::Enforce && runtime::since(began) < RULES_TIME
                {
                    true => contract.validate_with_rules(payload, unknown, now_ms).err()?,
                    false => contract.validate(payload, unknown).err()?,
                };
                Some(wire::SchemaFinding {
                    rule: SCHEDULE_RULE.to_owned(),
                    path: format!("schedule {name}"),
                    before: "its message is accepted".to_owned(),
                    after: violation.message,
                    breaks_new_readers: true,
                    what: "the new version refuses the message of a schedule".to_owned(),
                    instead: INSTEAD.to_owned(),
                    version: active.map_or(0, |active| active.version),
                    ..wire::SchemaFinding::default()
                })
            });
        findings.take(NAMED_MAX).collect()
    }

    /// Refuses to activate a contract that would refuse the message of a schedule.
    pub(in crate::shard::admin) fn check_accepts_schedules(
        &self,
        queue: &Queue,
        contract: &Contract,
        rules: Rules,
    ) -> Result<(), wire::Error> {
        let findings = self.schedules_broken_by(queue, contract, rules);
        let Some(first) = findings.first() else { return Ok(()) };
        let lines: String = findings
            .iter()
            .map(|finding| format!("\n  {}: {}", finding.path, printable::line(&finding.after)))
            .collect();
        let text = format!(
            "the contract of `{0}` must accept the messages of its schedules, even with \
             --force:{lines}\n  {INSTEAD}; see `qwer-q schedule list -q {0}`",
            queue.name
        );
        Err(ErrorCode::SchemaIncompatible
            .with(text)
            .detail("queue", &queue.name)
            .detail("rule", SCHEDULE_RULE)
            .detail("path", &first.path))
    }

    /// Like [`Self::check_accepts_schedules`], for a registered version.
    pub(in crate::shard::admin) fn check_version_accepts_schedules(
        &self,
        queue: &Queue,
        version: u32,
    ) -> Result<(), wire::Error> {
        let contract = self.view.deps.registry.get(&queue.name);
        let version = contract.as_ref().and_then(|contract| contract.version(version));
        version.map_or(Ok(()), |version| {
            self.check_accepts_schedules(queue, &version.contract, queue.options.rules)
        })
    }
}
