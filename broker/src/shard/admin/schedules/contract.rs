//! Checks that a contract version accepts the queue's scheduled messages before it becomes active,
//! and re-encodes those that it would misread.
//!
//! `force` does not override the check, because no publisher would notice that a schedule had
//! stopped.

use std::sync::Arc;
use std::time::Duration;

use qwerq_contracts::compatibility::Conversion;
use qwerq_contracts::registry::sender_is_misread;
use qwerq_contracts::{Contract, Fingerprint, Unknown};
use qwerq_core::options::Rules;
use qwerq_core::schedule::{Change, Definition, Template};
use qwerq_core::{Body, Queue, QueueId};
use qwerq_proto::{ErrorCode, SCHEDULE_RULE, printable, wire};

use crate::limits::SCHEDULED_BYTES_MAX;
use crate::runtime;
use crate::schedule::body;
use crate::shard::Fault;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::schedules::encodings::Writer;

/// The maximum number of schedules that one reply lists.
const NAMED_MAX: usize = 20;

/// The maximum time that one request spends on the value rules of schedules. The remaining
/// schedules are checked when they run.
const RULES_TIME: Duration = Duration::from_millis(200);

const INSTEAD: &str = "give the schedule a message that both versions accept, or delete it and \
    create it again afterwards";

impl Committer<'_> {
    /// Adds the re-encoded bodies for `contract` to the batch that makes it active. The registry must
    /// still have the previous active version.
    pub(in crate::shard::admin) fn push_schedule_bodies(
        &mut self,
        id: QueueId,
        contract: &Contract,
    ) -> Result<(), Fault> {
        let queue = self.state().queue(id).expect("the caller has just found it");
        let active = self.deps().registry.get(&queue.name).and_then(|it| it.active().cloned());
        let previous = active.map(|active| *active.contract.fingerprint());
        let mut updates = Vec::new();
        let mut encodings = Vec::new();
        for (key, schedule) in self.state().schedules().of(id, "") {
            match self.view().conversion_for(queue, key, contract, &schedule.definition.message) {
                Conversion::Unneeded => {}
                Conversion::Converted(payload) => {
                    let mut definition = Definition::clone(&schedule.definition);
                    definition.message.payload = payload.into();
                    let change = Change::Set { definition: Arc::new(definition), begins: None };
                    updates.push(Body::Schedule { key: key.clone(), change });
                    encodings.push((key.clone(), None));
                }
                Conversion::Lossy(difference) => {
                    tracing::warn!(
                        queue = &*queue.name,
                        schedule = &*key.1,
                        "the new contract version misreads the body of a schedule: {difference}; \
                         set it again with `qwer-q schedule update`"
                    );
                    encodings.push((key.clone(), self.view().encodings.get(key).or(previous)));
                }
            }
        }

        for (key, writer) in encodings {
            self.note_encoding(key, writer.map(Writer::Version));
        }
        for update in updates {
            if !self.has_room(SCHEDULED_BYTES_MAX) {
                self.commit()?;
            }
            self.push(update);
        }
        Ok(())
    }

    /// Refuses the payload of a client whose contract is not registered, if the active version
    /// would misread it.
    pub(super) fn check_unregistered_body(
        &self,
        set: &wire::ScheduleSet,
    ) -> Result<(), wire::Error> {
        let registry = &self.deps().registry;
        if let Some(payload) = &set.payload
            && let Some(session) = self.session()
            && let Some(queue) = self.state().queue_named(&set.queue)
            && let Some(contract) = registry.get(&set.queue)
            && contract.is_unknown(&set.contract)
            && let Some(active) = contract.active()
            && let Some(own) = registry.sender_version(session.0, &set.queue, &set.contract)
            && let reading = registry.reading(&active.contract, &own.contract, None)
            && let Some(difference) =
                active.contract.first_loss(&own.contract, &reading, queue.options.mode, payload)
        {
            return Err(sender_is_misread(&set.queue, active.version, difference));
        }
        Ok(())
    }

    /// Records the client's version if its request has stored a body that was not re-encoded.
    /// Otherwise it records `fallback`.
    pub(super) fn note_body(&mut self, set: &wire::ScheduleSet, fallback: Option<Writer>) {
        let Ok((key, schedule)) = self.view().schedule_of(&set.queue, &set.name) else { return };
        let is_as_sent = schedule.definition.message.payload[..] == *set.payload();
        let writer = Fingerprint::try_from(&set.contract[..]).ok().filter(|_| is_as_sent);
        self.note_encoding(key, writer.map(Writer::Version).or(fallback));
    }
}

impl Planner<'_> {
    /// Re-encodes the message of a request for the active version, if the version that the client
    /// has declared would be misread. Returns a warning if that would lose a value.
    pub(super) fn convert_from_client(
        &self,
        set: &wire::ScheduleSet,
        message: &mut Template,
    ) -> Option<String> {
        set.payload.as_ref()?;
        let registry = &self.view.deps.registry;
        let contract = registry.get(&set.queue)?;
        let (active, own) = contract.active().zip(contract.by_fingerprint(&set.contract))?;
        own.contract.validate_stored(&message.payload, Unknown::Accept).ok()?;

        match body::convert(registry, &active.contract, &own.contract, message) {
            Conversion::Unneeded => None,
            Conversion::Converted(payload) => {
                message.payload = payload.into();
                None
            }
            Conversion::Lossy(difference) => Some(format!(
                "this client of `{}` has contract version {}, and the runs of its schedule `{}` \
                 get version {}, which misreads their body: {difference}. Regenerate the client \
                 with `qwer-q gen`",
                set.queue, own.version, set.name, active.version
            )),
        }
    }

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
        let has_masks = self.view.deps.registry.with_masks(&queue.name).is_some();
        let began = runtime::now();
        let now_ms = self.view.clock.wall();
        let findings =
            self.view.state.schedules().of(queue.id, "").filter_map(|(key, schedule)| {
                let name = &key.1;
                let message = &schedule.definition.message;
                let conversion = self.view.conversion_for(queue, key, contract, message);
                let payload: &[u8] = match &conversion {
                    Conversion::Converted(converted) => converted,
                    _ => &message.payload,
                };
                let violation = match rules == Rules::Enforce && runtime::since(began) < RULES_TIME
                {
                    true => contract.validate_stored_with_rules(payload, unknown, now_ms).err()?,
                    false => contract.validate_stored(payload, unknown).err()?,
                };
                // A rule's message can quote any field, and whoever registers it chooses that text.
                let after = if has_masks || contract.has_masks() {
                    format!(
                        "it is refused ({}); the details may quote a masked field",
                        violation.kind
                    )
                } else {
                    violation.message
                };
                Some(wire::SchemaFinding {
                    rule: SCHEDULE_RULE.to_owned(),
                    path: format!("schedule {name}"),
                    before: "its message is accepted".to_owned(),
                    after,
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
