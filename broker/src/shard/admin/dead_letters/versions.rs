//! Chooses the contract version of a message that moves into a queue, and refuses the move if it
//! would change a value. Bytes of one type often parse as another, so validation alone proves
//! little. It also warns a client that lists dead letters of a version that it misreads.

use std::sync::Arc;

use prost::Message as _;
use qwerq_contracts::registry::{ContractVersion, Route};
use qwerq_core::dispatch::Reason;
use qwerq_core::{Queue, QueueId};
use qwerq_proto::{ErrorCode, wire};

use crate::dead_letter::{REASON, SOURCE_QUEUE};
use crate::shard::admin::{Admin, Planner};
use crate::shard::delivery::misreads::{Warned, versions_to_compare};
use crate::shard::inspect::dead_letters::source_name;
use crate::written_version::{
    Versioned, changed_value, contract_queue, needs_own_version, written_version,
};

/// The maximum number of warnings in one reply.
const WARNINGS_MAX: usize = 10;

impl Admin<'_> {
    /// Adds a warning to the first dead letter of each version that the requesting client misreads.
    pub(super) fn warn_of_misreads<'m>(
        &self,
        wanted: &wire::DeadLetters,
        holder: QueueId,
        dead_letters: impl Iterator<Item = &'m mut wire::Delivered>,
    ) {
        let state = self.view.state;
        let Some((session, holder)) = self.context.session.zip(state.queue(holder)) else { return };
        let Ok(declared) = wanted.contract.as_ref().try_into() else { return };
        let registry = &self.view.deps.registry;
        let source = source_name(&wanted.queue);

        let mut warned = Warned::default();
        for dead_letter in dead_letters {
            let client = (session, source, declared);
            if let Some((reader, writer)) =
                versions_to_compare(state, registry, client, holder, &*dead_letter)
                && let Some(misread) =
                    registry
                        .misread(Route::DeadLetter, &reader, &writer, None, || &dead_letter.payload)
                && warned.admits(misread.written, dead_letter.encoded_len())
            {
                dead_letter.warning = misread.warning(source);
            }
        }
    }
}

impl Planner<'_> {
    /// Validates a message of `from` against the contract of `queue`. Returns the active version if
    /// that reads it correctly, or else the version that originally accepted it.
    ///
    /// # Errors
    /// The message is invalid, or `queue` lacks its version and may misread it.
    pub(super) fn version_after_move(
        &self,
        from: QueueId,
        queue: &Queue,
        message: &wire::Delivered,
    ) -> Result<u32, wire::Error> {
        let registry = &self.view.deps.registry;
        let Some(contract) = registry.get(&queue.name) else { return Ok(0) };
        let Some(active) = contract.active() else { return Ok(0) };
        let written = self.version_before_move(from, message);
        let own =
            written.as_ref().and_then(|it| contract.by_fingerprint(it.contract.fingerprint()));
        if own.is_none() {
            self.check_is_read_correctly(from, (queue, active), written.as_deref(), message)?;
        }

        let unknown = self.view.deps.policies.unknown(&queue.name);
        let number = own.map_or(message.schema_version, |own| own.version);
        let accepted = || {
            let version = contract.version(number)?;
            version.contract.validate_stored(&message.payload, unknown).ok().map(|()| number)
        };
        if let Err(violation) = active.contract.validate_stored(&message.payload, unknown) {
            return accepted().ok_or_else(|| violation.to_error(active.version));
        }

        if let Some(own) = own {
            let reading = registry.reading(&active.contract, &own.contract, None);
            // The consumer that could not read it need not have had the active version.
            let was_withheld = message.header(REASON) == Some(Reason::Incompatible.word());
            if was_withheld || needs_own_version(&reading, &message.payload) {
                return Ok(number);
            }
            // After a rollback, only the newer version describes all of its fields.
            if number > active.version {
                return Ok(accepted().unwrap_or(active.version));
            }
        }
        Ok(active.version)
    }

    /// Refuses a message of `from` that the active version of a queue would misread, or whose own
    /// version is no longer known. A message that no contract has accepted has no type to compare.
    fn check_is_read_correctly(
        &self,
        from: QueueId,
        (queue, active): (&Queue, &ContractVersion),
        written: Option<&ContractVersion>,
        message: &wire::Delivered,
    ) -> Result<(), wire::Error> {
        let name = &queue.name;
        let Some(holder) = self.view.state.queue(from) else { return Ok(()) };
        let Some(owner) = contract_queue(holder, message) else { return Ok(()) };
        let registry = &self.view.deps.registry;
        let refusal = |text: String| ErrorCode::SchemaIncompatible.with(text).detail("queue", name);

        let Some(written) = written else {
            return Err(refusal(format!(
                "the message was written with a contract of `{owner}` that has been deleted, so \
                 `{name}` may misread it. If the type has not changed, copy it with `qwer-q queue \
                 dump {} | qwer-q queue load {name}`",
                holder.name
            )));
        };
        let reading = registry.reading(&active.contract, &written.contract, None);
        let mode = queue.options.mode;
        let loss = active.contract.first_loss(&written.contract, &reading, mode, &message.payload);
        let Some(difference) = loss else { return Ok(()) };

        let is_deleted = written_version(self.view.state, registry, holder, message).is_none();
        let remedy = if is_deleted {
            "Its contract has been deleted: register that as a version of this queue, or redrive \
             the message with a corrected payload"
                .to_owned()
        } else {
            format!(
                "Convert it with `qwer-q queue dump {} --bodies` and `qwer-q queue load`",
                holder.name
            )
        };
        let text = format!("`{name}` would misread the message: {difference}. {remedy}");
        Err(refusal(text).detail("path", &difference.path))
    }

    /// Adds a warning unless the contract of `to` is known to read a message of `from` correctly.
    pub(super) fn warn_of_type(
        &self,
        from: QueueId,
        to: QueueId,
        message: &wire::Delivered,
        warnings: &mut Vec<String>,
    ) {
        if warnings.len() < WARNINGS_MAX
            && let Some(warning) = self.type_warning(from, to, message)
            && !warnings.contains(&warning)
        {
            warnings.push(warning);
        }
    }

    fn type_warning(
        &self,
        from: QueueId,
        to: QueueId,
        message: &wire::Delivered,
    ) -> Option<String> {
        let registry = &self.view.deps.registry;
        let name = &*self.view.state.queue(to)?.name;
        let contract = registry.get(name)?;
        let active = contract.active()?;
        let read_type = active.contract.message_type();

        let Some(written) = self.version_before_move(from, message) else {
            // Its publisher meant it for this contract, which has since been corrected.
            let was_invalid_here = message.header(REASON) == Some(Reason::Invalid.word())
                && message.header(SOURCE_QUEUE) == Some(name);
            return (!was_invalid_here).then(|| {
                format!(
                    "the type of some messages is unknown, because no contract has accepted them. \
                     `{name}` reads their bytes as {read_type}; check the values with `qwer-q peek \
                     {name}`"
                )
            });
        };

        let reading = registry.reading(&active.contract, &written.contract, None);
        if let Some(own) = contract.by_fingerprint(written.contract.fingerprint()) {
            let difference = changed_value(&reading, &message.payload)?;
            return Some(format!(
                "some messages keep contract version {0} of `{name}`, because the active version \
                 {1} misreads them: {difference}. Handle them with a consumer of version {0}, or \
                 convert them with `qwer-q queue dump --bodies` and `qwer-q queue load`",
                own.version, active.version
            ));
        }

        let example = reading.first().map(|difference| format!(": {difference}"));
        (!reading.is_exact()).then(|| {
            format!(
                "`{name}` reads the bytes of {} as its own {read_type}, which is not known to be \
                 compatible{}. Check the values with `qwer-q peek {name}`. To convert messages, use \
                 `qwer-q queue dump --bodies` and `qwer-q queue load`",
                written.contract.message_type(),
                example.unwrap_or_default()
            )
        })
    }

    fn version_before_move(
        &self,
        from: QueueId,
        message: &wire::Delivered,
    ) -> Option<Arc<ContractVersion>> {
        let state = self.view.state;
        let registry = &self.view.deps.registry;
        let holder = state.queue(from)?;
        written_version(state, registry, holder, message)
            .or_else(|| registry.deleted_version(contract_queue(holder, message)?, message.mark()))
    }
}
