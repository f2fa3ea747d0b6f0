//! Registers compiled contracts and returns their versions. Identical content gets the same
//! version. The most recently registered version is active.
//!
//! `versions.rs` activates, retires and deletes versions. `compatibility.rs` checks compatibility.

use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::registry::ContractVersion;
use qwerq_contracts::{Answer, Contract, Fingerprint, SchemaError, StoredFiles};
use qwerq_core::options::{Mode, Rules};
use qwerq_core::{Body, Queue, QueueId, QueueOptions, SchemaRecord};
use qwerq_proto::{ErrorCode, wire};
use rustc_hash::FxHashMap;
use sha2::{Digest as _, Sha256};
use tokio::sync::oneshot;

use super::compatibility::{Progress, refusal};
use super::value_rules::{check_rules_are_valid, with_rules};
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::admin::Planner;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::queues::field_options::{check_keeps_fields, missing_field_findings};
use crate::shard::command::{Compare, FilterErrors, Protected, RegisterCommand};
use crate::shard::connections::reply::{Handled, NoReply};
use crate::shard::inspect::contracts::{registered_by, version_on_wire};
use crate::shard::lookup::{check_new_queue, version_with};

/// Asks the connection to compare versions. The command comes back with the verdict, unless the
/// connection is gone.
pub(in crate::shard::admin) fn compare_first<T>(
    wanted: Option<oneshot::Sender<Box<Compare>>>,
    compare: Compare,
) -> Handled<T> {
    drop(wanted.map(|wanted| wanted.send(Box::new(compare))));
    Err(NoReply::Deferred)
}

impl Committer<'_> {
    pub(in crate::shard) fn schema_register(
        &mut self,
        mut command: RegisterCommand,
    ) -> Handled<wire::SchemaResponse> {
        let wanted = command.check.wanted.take();
        let command = &command;
        let options = self.check_registration(command)?;
        let rules = options.rules;
        let is_new = self.state().queue_named(&command.queue).is_none();
        let notes = Vec::from_iter(lost_results(&command.queue, &command.contract, &options));
        if is_new && command.dry_run {
            return Ok(with_rules(
                wire::SchemaResponse { notes, ..self.planner().first_version(command) },
                &command.contract,
                rules,
            ));
        }

        if is_new {
            self.commit_alone(self.state().create_queue(&command.queue, options))?;
        }
        if !command.dry_run {
            self.attribute_bodies(&command.queue, &command.contract);
        }
        let queue = self.state().queue_named(&command.queue).expect("just found or created");
        let id = queue.id;
        let fingerprint = command.contract.fingerprint();
        let without_effect = self.planner().check_predefined(queue, &command.contract, rules)?;
        // The marks inside an `Any` are not part of the fingerprint. A rollback must not lift them.
        let masking = self.deps().registry.with_masks(&command.queue);
        let same = masking.as_ref().and_then(|contract| contract.by_fingerprint(fingerprint));
        let lifts_marks = same.is_some_and(|it| !command.contract.has_marks_of(&it.contract));
        let keeps_text = without_effect.is_some() || lifts_marks;
        let known =
            version_with(&self.deps().registry, queue, fingerprint).map(|record| record.version);

        // `force` does not skip these checks. A dry run without it reports them as findings
        // instead.
        if !command.dry_run || command.force {
            let filters = &command.check.filters;
            self.planner().check_dependents(
                queue,
                &command.contract,
                rules,
                filters,
                command.force,
            )?;
        }

        let checked = match self.planner().check(
            queue,
            known,
            &command.contract,
            command.protected,
            rules,
            &command.check,
        ) {
            Progress::Done(checked) => checked,
            Progress::Compare(bases, readers) => {
                return compare_first(wanted, Compare { candidate: None, bases, readers });
            }
        };
        let clients = self.planner().clients_hit(
            queue,
            fingerprint,
            &checked,
            command.protected,
            self.clock().now(),
        );
        let refused = refusal(queue, &checked, clients);
        let rule_warnings = Vec::from_iter(without_effect);
        let mut response = wire::SchemaResponse {
            existed: known.is_some(),
            rule_warnings,
            notes,
            ..checked.on_wire(queue)
        };
        if known.is_none() && command.protected != Protected::Everybody {
            response.findings.extend(self.planner().reuse_warnings(queue, &command.contract));
        }
        let response = with_rules(response, &command.contract, rules);
        if command.dry_run {
            let response = wire::SchemaResponse { refused: refused.is_some(), ..response };
            return Ok(self.planner().complete_dry_run(queue, command, known, rules, response));
        }

        if let Some(error) = refused.filter(|_| !command.force) {
            return Err(error.into());
        }
        let version = match known {
            Some(version) => self.register_known(id, version, command, keeps_text)?,
            None => self.register_new(id, command)?,
        };
        let queue = self.state().queue(id).expect("just found or created");
        let record = queue.schemas().version(version).expect("just registered");
        Ok(wire::SchemaResponse { version: Some(version_on_wire(queue, record)), ..response })
    }

    /// Runs the checks that must pass before a new queue is created for the contract. Returns the
    /// options that the queue will have.
    fn check_registration(&self, command: &RegisterCommand) -> Result<QueueOptions, wire::Error> {
        let queue = self.state().queue_named(&command.queue);
        let is_known = |queue: &Queue| {
            version_with(&self.deps().registry, queue, command.contract.fingerprint()).is_some()
        };
        if let Some(breach) = command.contract.breach()
            && !queue.is_some_and(is_known)
        {
            return Err(ErrorCode::SchemaInvalid.with(breach.to_string()));
        }
        if queue.is_none() {
            check_new_queue(&command.queue)?;
        }

        let options = queue.map_or(&self.deps().config.queue_defaults, |queue| &queue.options);
        let rules = command.rules.unwrap_or(options.rules);
        let options = QueueOptions { rules, ..options.clone() };
        check_rules_are_valid(&command.queue, queue.is_none(), &command.contract, rules)?;
        Ok(options)
    }

    /// Reactivates a registered version. Its names, comments and source text are refreshed, unless
    /// `keeps_text` is set.
    fn register_known(
        &mut self,
        id: QueueId,
        version: u32,
        command: &RegisterCommand,
        keeps_text: bool,
    ) -> Result<u32, Fault> {
        let queue = self.state().queue(id).expect("the caller has just found it");
        let known = queue.schemas().version(version).expect("the caller has just found it");
        let mut record = SchemaRecord {
            version,
            registered_at: known.registered_at,
            registered_by: known.registered_by.clone(),
            // A descriptor set without sources keeps the stored sources.
            sources: if command.sources.is_empty() {
                known.sources.clone()
            } else {
                sources(command)
            },
            ..self.planner().new_record(queue, command)
        };

        // The version was stored with unsorted options. Clients declare its fingerprint, and locks
        // check that against its descriptors, so only the text can be refreshed.
        let keeps_descriptors = record.fingerprint != known.fingerprint;
        if keeps_descriptors {
            record.fingerprint = known.fingerprint;
            record.files.clone_from(&known.files);
        }

        let is_active = queue.schemas().active().is_some_and(|active| active.version == version);
        let is_refreshed = record != **known && !keeps_text;
        self.commit()?;
        if is_refreshed {
            self.push_files(command)?;
            self.push_change(Body::SchemaRefreshed { queue: id, record });
        }

        if !is_active {
            self.push_change(Body::SchemaActive { queue: id, version });
            self.push_schedule_bodies(id, &command.contract)?;
        }
        self.commit_with_rules(id, command)?;
        if is_refreshed && !keeps_descriptors {
            self.planner().install(command, version, false);
        }

        self.planner().follow_policy(&command.queue);
        if !is_active {
            self.follow_active(id, version);
        }
        Ok(version)
    }

    fn register_new(&mut self, id: QueueId, command: &RegisterCommand) -> Result<u32, Fault> {
        let queue = self.state().queue(id).expect("the caller has just found it");
        let record = self.planner().new_record(queue, command);
        let version = record.version;
        self.push_files(command)?;
        self.push_change(Body::SchemaVersion { queue: id, record });
        self.push_schedule_bodies(id, &command.contract)?;
        self.commit_with_rules(id, command)?;
        self.planner().install(command, version, true);
        self.planner().follow_policy(&command.queue);
        self.mark_contract(id, version);
        self.notify_schema_changed(id);
        Ok(version)
    }

    /// Commits the batch, including the `rules` option if the command changes it.
    fn commit_with_rules(&mut self, id: QueueId, command: &RegisterCommand) -> Result<(), Fault> {
        let options = &self.state().queue(id).expect("the caller has just found it").options;
        if let Some(rules) = command.rules.filter(|rules| *rules != options.rules) {
            let options = QueueOptions { rules, ..options.clone() };
            self.push_change(Body::QueueUpdated { queue: id, options });
        }
        self.commit()
    }

    /// Commits the batch, and starts a new one with the files that are not stored yet.
    fn push_files(&mut self, command: &RegisterCommand) -> Result<(), Fault> {
        self.commit()?;
        let files = command.contract.files().iter().map(|file| (file.hash, file.content.as_ref()));
        let texts =
            command.sources.iter().map(|source| (text_hash(&source.text), source.text.as_bytes()));
        for (hash, bytes) in files.chain(texts) {
            if self.state().schema_file(&hash).is_none() {
                self.push(Body::SchemaFile { hash, bytes: bytes.to_vec() });
            }
        }
        Ok(())
    }
}

impl Planner<'_> {
    /// Refuses a contract that breaks a field option, a dead letter queue, a schedule or a filter.
    pub(in crate::shard::admin) fn check_dependents(
        &self,
        queue: &Queue,
        contract: &Contract,
        rules: Rules,
        filters: &FilterErrors,
        force: bool,
    ) -> Result<(), wire::Error> {
        check_keeps_fields(queue, contract)?;
        self.check_dead_letter_contracts(queue, contract.message_type(), contract.fingerprint())?;
        self.check_accepts_schedules(queue, contract, rules)?;
        self.check_keeps_filters(queue, contract, filters, force)
    }

    /// Completes the reply to a dry run with the version that the contract would get, and with the
    /// failures of [`Self::check_dependents`] as findings.
    fn complete_dry_run(
        &self,
        queue: &Queue,
        command: &RegisterCommand,
        known: Option<u32>,
        rules: Rules,
        response: wire::SchemaResponse,
    ) -> wire::SchemaResponse {
        let contract = &command.contract;
        let record = self.new_record(queue, command);
        let version = wire::SchemaVersion {
            version: known.unwrap_or(record.version),
            ..version_on_wire(queue, &record)
        };

        let mut findings = missing_field_findings(queue, contract);
        findings.extend(self.dead_letters_broken_by(
            queue,
            contract.message_type(),
            contract.fingerprint(),
        ));
        findings.extend(self.schedules_broken_by(queue, contract, rules));
        findings.extend(self.filters_broken_by(
            queue,
            contract,
            &command.check.filters,
            command.force,
        ));

        let refused = response.refused || !findings.is_empty();
        findings.extend(response.findings);
        wire::SchemaResponse { version: Some(version), refused, findings, ..response }
    }

    /// The reply to a dry run for a queue that does not exist. A first version breaks no client.
    fn first_version(&self, command: &RegisterCommand) -> wire::SchemaResponse {
        let version = wire::SchemaVersion {
            queue: command.queue.clone(),
            version: 1,
            message_type: command.contract.message_type().to_owned(),
            reply_type: command.contract.reply_type().unwrap_or_default().to_owned(),
            result_type: command.contract.result_type().unwrap_or_default().to_owned(),
            fingerprint: Bytes::copy_from_slice(command.contract.fingerprint()),
            ..wire::SchemaVersion::default()
        };
        let rule = self.view.deps.config.queue_defaults.compatibility.to_string();
        wire::SchemaResponse {
            version: Some(version),
            compatibility: rule,
            ..wire::SchemaResponse::default()
        }
    }

    /// Installs the command's contract in the registry that connections use.
    fn install(&self, command: &RegisterCommand, version: u32, is_active: bool) {
        // Validation needs the tables only; the files are in the state.
        let mut contract = Contract::clone(&command.contract);
        contract.take_files();
        let queue = self.view.state.queue_named(&command.queue);
        let record = queue.and_then(|queue| queue.schemas().version(version));
        let registered_at = record.expect("the version is committed").registered_at;
        let installed = ContractVersion { version, registered_at, contract };
        self.view.deps.registry.install(&command.queue, installed, is_active);
    }

    fn new_record(&self, queue: &Queue, command: &RegisterCommand) -> SchemaRecord {
        let contract = &command.contract;
        SchemaRecord {
            version: queue.schemas().next_version(),
            message_type: contract.message_type().to_owned(),
            reply_type: contract.reply_type().map(str::to_owned),
            result_type: contract.result_type().map(str::to_owned),
            fingerprint: *contract.fingerprint(),
            files: contract.files().iter().map(|file| file.hash).collect(),
            sources: sources(command),
            registered_at: self.view.clock.wall(),
            registered_by: self.registrant(command.requester),
        }
    }

    /// Returns the text that records who has registered a version.
    pub(in crate::shard::admin) fn registrant(&self, requester: Requester) -> String {
        let session = self.view.sessions.get(requester.session);
        let by = session.map(|it| registered_by(&it.client.to_string(), &it.caller.principal));
        by.unwrap_or_default()
    }

    /// Compiles all stored contracts at startup. Each is compiled once, however many queues use it,
    /// and shared files are linked once.
    pub(in crate::shard) fn restore_contracts(&self) -> Result<(), Fault> {
        let mut stored: Vec<(&Queue, &SchemaRecord)> = Vec::new();
        for queue in self.view.state.queues() {
            self.view.deps.policies.set(&queue.name, Some(&queue.options));
            stored.extend(queue.schemas().versions().iter().map(|record| (queue, &**record)));
        }

        stored.sort_by(|(_, a), (_, b)| a.files.cmp(&b.files));
        let mut compiled: FxHashMap<Fingerprint, (&[[u8; 32]], Contract)> = FxHashMap::default();
        let mut linked: Option<(&[[u8; 32]], Arc<StoredFiles>)> = None;
        for (queue, record) in stored {
            let fault = |error: SchemaError| Fault::Contract {
                queue: queue.name.to_string(),
                version: record.version,
                reason: error.to_string(),
            };
            let contract = match compiled.get(&record.fingerprint) {
                Some((files, contract))
                    if *files == record.files || !contract.value_rules().depends_on_files() =>
                {
                    contract.clone()
                }
                _ => {
                    let files = match linked.take().filter(|(files, _)| *files == record.files) {
                        Some((_, files)) => files,
                        None => {
                            StoredFiles::link(&self.view.schema_files(record)).map_err(fault)?
                        }
                    };
                    let answer =
                        Answer::either(record.reply_type.as_deref(), record.result_type.as_deref());
                    let contract = files
                        .contract(&record.message_type, answer, record.fingerprint)
                        .map_err(fault)?;
                    linked = Some((&record.files, files));
                    compiled.insert(record.fingerprint, (&record.files, contract.clone()));
                    contract
                }
            };
            let active =
                queue.schemas().active().is_some_and(|active| active.version == record.version);
            let SchemaRecord { version, registered_at, .. } = *record;
            let installed = ContractVersion { version, registered_at, contract };
            self.view.deps.registry.install(&queue.name, installed, active);
            self.view.deps.registry.set_rules(&queue.name, queue.options.rules);
            if queue.schemas().is_retired(record.version) {
                self.view.deps.registry.retire(&queue.name, record.version);
            }
        }
        Ok(())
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

fn sources(command: &RegisterCommand) -> Vec<(String, [u8; 32])> {
    command.sources.iter().map(|source| (source.path.clone(), text_hash(&source.text))).collect()
}

/// Returns the content address of a source text. It cannot collide with that of a descriptor file,
/// because no byte string is valid as both.
fn text_hash(text: &str) -> [u8; 32] {
    Sha256::digest(text).into()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protox::prost_reflect::prost_types::FileDescriptorSet;
    use qwerq_proto::Opcode;

    use super::*;
    use crate::shard::command::{Check, Command};
    use crate::shard::tests::{CLIENT, Stepped};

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
        let contract = Arc::new(contract);
        let check = Check::default();
        let command = RegisterCommand {
            requester: CLIENT,
            queue: queue.to_owned(),
            contract,
            sources: Arc::default(),
            force: false,
            dry_run: false,
            rules: None,
            protected: crate::shard::Protected::default(),
            check,
        };
        broker.send(Command::Register(Box::new(command)));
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
