//! Keeps the meaning of a schedule's body that a client has encoded with another version than the
//! active one.

use qwerq_contracts::compatibility::Conversion;
use qwerq_contracts::registry::sender_is_misread;
use qwerq_contracts::{Fingerprint, Unknown};
use qwerq_proto::wire;

use crate::schedule::body;
use crate::schedule::message::template_of;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::schedules::encodings::Writer;

impl Committer<'_> {
    /// Refuses the payload of a client whose contract is not registered, if the active version
    /// would misread it or show its secrets.
    pub(super) fn check_unregistered_body(
        &self,
        set: &wire::ScheduleSet,
    ) -> Result<(), wire::Error> {
        let registry = &self.deps().registry;
        if let Some(session) = self.session().filter(|_| set.payload.is_some()) {
            registry.check_can_mask(session.0, &set.queue, &set.contract)?;
        }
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
    pub(super) fn convert_from_client(&self, set: &mut wire::ScheduleSet) -> Option<String> {
        let item = wire::PublishItem {
            payload: set.payload.clone()?,
            headers: set.headers.clone(),
            ..Default::default()
        };
        let registry = &self.view.deps.registry;
        let contract = registry.get(&set.queue)?;
        let (active, own) = contract.active().zip(contract.by_fingerprint(&set.contract))?;
        let message = &template_of(item).ok()?;
        own.contract.validate_stored(&message.payload, Unknown::Accept).ok()?;

        match body::convert(registry, &active.contract, &own.contract, message) {
            Conversion::Unneeded => None,
            Conversion::Converted(payload) => {
                set.payload = Some(payload.into());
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
}
