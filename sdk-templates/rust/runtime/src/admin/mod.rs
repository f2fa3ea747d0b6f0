//! Administration of queues, consumer groups and schemas.

pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod controls;
pub(crate) mod dead_letters;
pub(crate) mod filters;
pub(crate) mod find;
pub(crate) mod group_change;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod message_control;
pub(crate) mod probe;
pub(crate) mod schedules;
pub(crate) mod stored;
pub(crate) mod tokens;

use bytes::Bytes;
use qwerq_proto::{op, wire};

use crate::admin::group_change::GroupChange;
use crate::client::Client;
use crate::codec::delivery_decoder::Fetched;
use crate::consume_options::StartAt;
use crate::error::Error;
use crate::lease::delivery::Peeked;
use crate::shared::request::Encoded;

pub use qwerq_proto::wire::{
    Audit, AuditRecord, AuditRecords, AuditValue, Explain, Explanation, GroupInfo, Harm, QueueInfo,
    QueueOptions, SchemaClient, SchemaFinding, SchemaVersion, SourceFile,
};

/// A schema to register. See [`Client::register_schema`].
#[derive(Debug, Clone, Default)]
pub struct NewSchema {
    /// The queue to register the schema for.
    pub queue: String,
    /// An encoded `google.protobuf.FileDescriptorSet` with all imports, raw, so that custom options
    /// survive.
    pub descriptor_set: Bytes,
    /// The full name of the message type.
    pub message_type: String,
    /// The full name of the reply type, for a queue that can be called.
    pub reply_type: Option<String>,
    /// The original .proto source files.
    pub sources: Vec<SourceFile>,
    /// Registers the schema even if it fails the compatibility check.
    pub force: bool,
    /// Runs the checks without registering the schema.
    pub dry_run: bool,
}

/// A version of a queue's contract with its descriptors.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Schema {
    /// The version's metadata: queue, number, types and fingerprint.
    pub version: SchemaVersion,
    /// The encoded `google.protobuf.FileDescriptorSet`.
    pub descriptor_set: Bytes,
    /// The original .proto source files.
    pub sources: Vec<SourceFile>,
    /// Whether a registration matched an existing version, so no new version was created.
    pub existed: bool,
    /// The warnings and tolerated breaking changes that the compatibility check found.
    pub findings: Vec<SchemaFinding>,
    /// What a forced change or a dry run does to known clients, stored messages and schedules. Empty
    /// if only the compatibility rule was applied.
    pub harms: Vec<Harm>,
    /// The rule that the check applied, such as `wire-json,full,last`.
    pub compatibility: String,
    /// Whether a dry run found that the registration would be refused.
    pub refused: bool,
    /// The clients that are unaffected by an otherwise incompatible change, according to their own
    /// declarations. See [`Client::register_schema_for_known_clients`].
    pub trusted: Vec<String>,
    /// Why a known-clients check fell back to the queue's compatibility rule. Empty if it did not.
    pub untrusted_because: String,
    /// The number of value rules in this version. Set only by a registration.
    pub value_rules: u32,
    /// The queue's `rules` option. Set only by a registration.
    pub rules: String,
    /// The value rules that have no effect, each with its source location and the reason. Set only
    /// by a registration.
    pub rule_warnings: Vec<String>,
    /// Human-readable notes from a registration, for example that results are discarded because the
    /// queue keeps no records.
    pub notes: Vec<String>,
    /// The queue's effective `schema_mode`. Set only by a lookup.
    pub schema_mode: String,
    /// The removed fields that had a `json_name` or were in a oneof. Only a lookup returns them.
    pub removed_fields: Vec<wire::RemovedField>,
    /// The SHA-256 hash of each file of the descriptor set. Only a lookup with `digests_only`
    /// returns them.
    pub file_digests: Vec<Bytes>,
    /// The same for the source files.
    pub source_digests: Vec<wire::SourceDigest>,
}

impl Schema {
    fn from_wire(response: wire::SchemaResponse) -> Result<Schema, Error> {
        let version =
            response.version.ok_or_else(|| Error::protocol("SCHEMA_RESPONSE without a version"))?;
        Ok(Schema {
            version,
            descriptor_set: response.descriptor_set,
            sources: response.sources,
            existed: response.existed,
            findings: response.findings,
            harms: response.harms,
            compatibility: response.compatibility,
            refused: response.refused,
            trusted: response.trusted,
            untrusted_because: response.untrusted_because,
            value_rules: response.value_rules,
            rules: response.rules,
            rule_warnings: response.rule_warnings,
            notes: response.notes,
            schema_mode: response.schema_mode,
            removed_fields: response.removed_fields,
            file_digests: response.file_digests,
            source_digests: response.source_digests,
        })
    }
}

impl Client {
    /// Returns a handle of the same connection whose changes of options and filters may delete or
    /// strand stored data. Otherwise such a change fails with `harmful-change`. For a change of a
    /// contract, set its `force` instead.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let options = qwerq::QueueOptions { max_messages: Some(10), ..Default::default() };
    /// client.accepting_harm().update_queue("events", options).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn accepting_harm(&self) -> Client {
        let mut client = self.clone();
        client.refuses_harm = false;
        client
    }

    /// Creates a queue. Succeeds if the queue already exists with the same options.
    ///
    /// ```no_run
    /// # async fn example(client: qwerq::Client) -> Result<(), qwerq::Error> {
    /// let options = qwerq::QueueOptions { max_deliveries: Some(10), ..Default::default() };
    /// client.create_queue("orders", options).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails with `queue-exists` if the queue exists with different options, `invalid-name` or
    /// `invalid-argument`; see [`Error`].
    pub async fn create_queue(
        &self,
        queue: &str,
        options: QueueOptions,
    ) -> Result<QueueInfo, Error> {
        let request =
            wire::QueueCreate { name: queue.to_owned(), options: Some(options), sets_up: false };
        self.ask(op::QueueCreate, &request).await
    }

    /// Creates or changes queues with their contracts, groups and schedules, all or none of them.
    /// The reply has the broker's verdicts, and says whether they have refused the change.
    ///
    /// # Errors
    /// Fails with `definition-changed` if a queue is not as its edit expects; see [`Error`].
    pub async fn define(&self, define: &wire::Define) -> Result<wire::Defined, Error> {
        self.ask(op::Define, define).await
    }

    /// Updates a queue's options. Options that are not set keep their current values.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `invalid-argument` or
    /// [`harmful-change`](Client::accepting_harm); see [`Error`].
    pub async fn update_queue(
        &self,
        queue: &str,
        options: QueueOptions,
    ) -> Result<QueueInfo, Error> {
        let request = wire::QueueUpdate {
            name: queue.to_owned(),
            options: Some(options),
            refuses_harm: self.refuses_harm,
            ..wire::QueueUpdate::default()
        };
        self.ask(op::QueueUpdate, &request).await
    }

    /// Like [`Client::update_queue`], but may also change the mode of a queue that has never held a
    /// message.
    ///
    /// # Errors
    /// Fails with `wrong-mode` if the mode cannot change; see [`Error`].
    pub async fn update_queue_and_mode(
        &self,
        queue: &str,
        options: QueueOptions,
    ) -> Result<QueueInfo, Error> {
        let request = wire::QueueUpdate {
            name: queue.to_owned(),
            options: Some(options),
            changes_mode: true,
            refuses_harm: self.refuses_harm,
            ..wire::QueueUpdate::default()
        };
        self.ask(op::QueueUpdate, &request).await
    }

    /// Sets and removes labels of a queue. The SQS port keeps attributes and tags in them.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-argument`; see [`Error`].
    pub async fn update_labels(
        &self,
        queue: &str,
        labels: Vec<wire::Header>,
        removed_labels: Vec<String>,
    ) -> Result<QueueInfo, Error> {
        let request = wire::QueueUpdate {
            name: queue.to_owned(),
            labels,
            removed_labels,
            ..wire::QueueUpdate::default()
        };
        self.ask(op::QueueUpdate, &request).await
    }

    /// Returns a queue's options, depth and consumer groups.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn queue_info(&self, queue: &str) -> Result<QueueInfo, Error> {
        let request = wire::QueueName { name: queue.to_owned() };
        self.ask(op::QueueInfo, &request).await
    }

    /// Lists all queues, sorted by name.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn list_queues(&self) -> Result<Vec<QueueInfo>, Error> {
        Ok(self.list_queues_with_controls().await?.into_iter().map(|(queue, _)| queue).collect())
    }

    /// Deletes a queue with its messages, groups and contract.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn delete_queue(&self, queue: &str) -> Result<(), Error> {
        let request = wire::QueueName { name: queue.to_owned() };
        self.ask(op::QueueDelete, &request).await.map(drop)
    }

    /// Deletes all messages in a queue and returns the number deleted.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn purge_queue(&self, queue: &str) -> Result<u64, Error> {
        let request = wire::QueuePurge { name: queue.to_owned(), ..wire::QueuePurge::default() };
        let response = self.ask(op::QueuePurge, &request).await?;
        Ok(response.messages)
    }

    /// Deletes the messages in a lane, or those that match a filter, and returns the number
    /// deleted.
    ///
    /// Works in batches and calls `watch` after each one. If `finished` is set, it erases the
    /// matching records of finished messages instead.
    ///
    /// # Errors
    /// Fails with `queue-not-found` or `invalid-expression`; see [`Error`]. Deletions made before
    /// the error are not undone.
    pub async fn purge_messages(
        &self,
        mut purge: wire::MessagesPurge,
        mut watch: impl FnMut(&wire::MessagesPurged),
    ) -> Result<u64, Error> {
        let mut removed = 0;
        loop {
            let step = self.ask(op::MessagesPurge, &purge).await?;
            watch(&step);
            (removed, purge.cursor) = (removed + step.messages, step.next);
            if step.next.is_none() {
                return Ok(removed);
            }
        }
    }

    /// Creates a consumer group that begins at `start_at`.
    ///
    /// # Errors
    /// Fails with `group-exists`, `queue-not-found` or `invalid-name`; see [`Error`].
    pub async fn create_group(
        &self,
        queue: &str,
        group: &str,
        start_at: StartAt,
    ) -> Result<(), Error> {
        self.ask(op::GroupCreate, &group_request(queue, group, Some(start_at))).await.map(drop)
    }

    /// Deletes a consumer group with its progress.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `queue-not-found`; see [`Error`].
    pub async fn delete_group(&self, queue: &str, group: &str) -> Result<(), Error> {
        self.change_group(queue, group, GroupChange::Delete).await.map(drop)
    }

    /// Moves a consumer group to another position and clears its leases, attempt counts and
    /// ordering key locks. Only messages that are still stored can be replayed.
    ///
    /// # Errors
    /// Fails with `group-not-found` or `queue-not-found`; see [`Error`].
    pub async fn seek_group(&self, queue: &str, group: &str, to: StartAt) -> Result<(), Error> {
        self.change_group(queue, group, GroupChange::Seek(to)).await.map(drop)
    }

    /// Settles everything up to and including `offset` for a group of a stream.
    ///
    /// # Errors
    /// Fails with `wrong-mode` on a queue, `group-not-found`, `queue-not-found`; see [`Error`].
    pub async fn ack_through(&self, queue: &str, group: &str, offset: u64) -> Result<(), Error> {
        let request =
            wire::CommitOffset { queue: queue.to_owned(), group: group.to_owned(), offset };
        self.ask(op::CommitOffset, &request).await.map(drop)
    }

    /// Reads up to `max` stored messages, starting at `from_seq`, without leasing them.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn peek(&self, queue: &str, from_seq: u64, max: u32) -> Result<Vec<Peeked>, Error> {
        self.peeked(wire::Peek { queue: queue.to_owned(), from_seq, max, ..wire::Peek::default() })
            .await
    }

    /// Like [`Client::peek`], but also reads the copies that redrives have appended to a stream for
    /// one group.
    ///
    /// # Errors
    /// See [`Client::peek`].
    pub async fn peek_with_copies(
        &self,
        queue: &str,
        from_seq: u64,
        max: u32,
    ) -> Result<Vec<Peeked>, Error> {
        let queue = queue.to_owned();
        self.peeked(wire::Peek { queue, from_seq, max, with_copies: true, ..wire::Peek::default() })
            .await
    }

    async fn peeked(&self, request: wire::Peek) -> Result<Vec<Peeked>, Error> {
        let reply = self.exchange(Encoded::new(op::Peek, &request)).await?;
        let arrivals = Fetched::decode(&reply.payload)?.arrivals;
        Ok(arrivals.into_iter().map(Peeked::new).collect())
    }

    /// Explains why a message, an ordering key or a group is not making progress. Returns one
    /// explanation per group, or one for the whole queue.
    ///
    /// # Errors
    /// Fails with `queue-not-found`, `group-not-found` or `invalid-argument`; see [`Error`].
    pub async fn explain(&self, explain: Explain) -> Result<Vec<Explanation>, Error> {
        let response = self.ask(op::Explain, &explain).await?;
        Ok(response.explanations)
    }

    /// Returns a page of the audit trail of changes and refused requests, newest first.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn audit(&self, audit: Audit) -> Result<AuditRecords, Error> {
        self.ask(op::Audit, &audit).await
    }

    /// Registers a schema as its queue's contract, or as the next version of it, and makes it
    /// active. Creates the queue if need be.
    ///
    /// This suits a program that registers its own contract at startup. The broker applies only the
    /// queue's compatibility rule, because the program's previous build is always a known client. To
    /// have harms refused too, call [`Client::register_contract`] with `compatibility_for` set to
    /// `everybody`.
    ///
    /// # Errors
    /// Fails with `schema-invalid`, `type-not-found` or `schema-incompatible`; see [`Error`].
    pub async fn register_schema(&self, schema: NewSchema) -> Result<Schema, Error> {
        self.register_schema_with_rules(schema, None, false).await
    }

    /// Like [`Client::register_schema`], but refuses only changes that break a client known to the
    /// broker.
    ///
    /// If the broker has tracked its clients for less than 30 days, it applies the queue's
    /// compatibility rule instead and reports why in [`Schema::untrusted_because`].
    ///
    /// # Errors
    /// See [`Client::register_schema`].
    pub async fn register_schema_for_known_clients(
        &self,
        schema: NewSchema,
    ) -> Result<Schema, Error> {
        self.register_schema_with_rules(schema, None, true).await
    }

    /// Registers a schema, and sets the queue's option `rules` in the same step: `off`, `warn` or
    /// `enforce`. `None` leaves it as it is. For `known_clients` see
    /// [`Client::register_schema_for_known_clients`].
    ///
    /// # Errors
    /// See [`Client::register_schema`].
    pub async fn register_schema_with_rules(
        &self,
        schema: NewSchema,
        rules: Option<&str>,
        known_clients: bool,
    ) -> Result<Schema, Error> {
        let request = wire::SchemaRegister {
            queue: schema.queue,
            descriptor_set: schema.descriptor_set,
            message_type: schema.message_type,
            reply_type: schema.reply_type.unwrap_or_default(),
            sources: schema.sources,
            force: schema.force,
            dry_run: schema.dry_run,
            compatibility_for: if known_clients { "known-clients" } else { "" }.to_owned(),
            rules: rules.unwrap_or_default().to_owned(),
            result_type: String::new(),
        };
        self.register_contract(&request).await
    }

    /// Registers a schema from a raw protocol request, which exposes every option, including the
    /// result type. The request may gain fields in later versions.
    ///
    /// # Errors
    /// See [`Client::register_schema`].
    pub async fn register_contract(&self, request: &wire::SchemaRegister) -> Result<Schema, Error> {
        Schema::from_wire(self.ask(op::SchemaRegister, request).await?)
    }

    /// Returns a version of a queue's contract, or the active version if `version` is `None`.
    ///
    /// # Errors
    /// Fails with `schema-not-found` or `queue-not-found`; see [`Error`].
    pub async fn schema(&self, queue: &str, version: Option<u32>) -> Result<Schema, Error> {
        let request = wire::SchemaGet {
            queue: queue.to_owned(),
            version: version.unwrap_or_default(),
            ..wire::SchemaGet::default()
        };
        self.lookup_schema(&request).await
    }

    /// Returns the version of a queue's contract with that fingerprint.
    ///
    /// # Errors
    /// Fails with `schema-not-found` or `queue-not-found`; see [`Error`].
    pub async fn schema_by_fingerprint(
        &self,
        queue: &str,
        fingerprint: &[u8],
    ) -> Result<Schema, Error> {
        let request = wire::SchemaGet {
            queue: queue.to_owned(),
            fingerprint: Bytes::copy_from_slice(fingerprint),
            ..wire::SchemaGet::default()
        };
        self.lookup_schema(&request).await
    }

    /// Returns a version of a queue's contract from a raw protocol request, which can ask for the
    /// digests of the files instead of their content. The request may gain fields in later versions.
    ///
    /// # Errors
    /// Fails with `schema-not-found` or `queue-not-found`; see [`Error`].
    pub async fn lookup_schema(&self, request: &wire::SchemaGet) -> Result<Schema, Error> {
        Schema::from_wire(self.ask(op::SchemaGet, request).await?)
    }

    /// Returns the descriptor or source file of a version that has this digest.
    ///
    /// # Errors
    /// Fails with `schema-not-found` if the version has no such file; see [`Error`].
    pub async fn schema_file(
        &self,
        queue: &str,
        version: u32,
        digest: &[u8],
    ) -> Result<Bytes, Error> {
        let request = wire::SchemaGet {
            queue: queue.to_owned(),
            version,
            file_digest: Bytes::copy_from_slice(digest),
            ..wire::SchemaGet::default()
        };
        Ok(self.ask(op::SchemaGet, &request).await?.file)
    }

    /// Activates an existing contract version, even a retired one. The broker refuses a version that
    /// breaks the compatibility rule, or harms known clients, stored messages or schedules, unless
    /// `force` is set.
    ///
    /// # Errors
    /// Fails with `schema-incompatible`, `schema-not-found` or `queue-not-found`; see [`Error`].
    pub async fn activate_schema(
        &self,
        queue: &str,
        version: u32,
        force: bool,
    ) -> Result<Schema, Error> {
        self.activate_schema_for(queue, version, force, "everybody").await
    }

    /// Like [`Client::activate_schema`], but refuses only changes that break a client known to the
    /// broker. See [`Client::register_schema_for_known_clients`].
    ///
    /// # Errors
    /// See [`Client::activate_schema`].
    pub async fn activate_schema_for_known_clients(
        &self,
        queue: &str,
        version: u32,
    ) -> Result<Schema, Error> {
        self.activate_schema_for(queue, version, false, "known-clients").await
    }

    async fn activate_schema_for(
        &self,
        queue: &str,
        version: u32,
        force: bool,
        compatibility_for: &str,
    ) -> Result<Schema, Error> {
        let request = wire::SchemaSelect {
            queue: queue.to_owned(),
            version,
            force,
            compatibility_for: compatibility_for.to_owned(),
        };
        self.activate_contract(&request).await
    }

    /// Activates a version from a raw protocol request, which exposes every option. The request may
    /// gain fields in later versions.
    ///
    /// # Errors
    /// See [`Client::activate_schema`].
    pub async fn activate_contract(&self, request: &wire::SchemaSelect) -> Result<Schema, Error> {
        Schema::from_wire(self.ask(op::SchemaActivate, request).await?)
    }

    /// Retires a contract version. The broker refuses publishes that use it until it is activated
    /// again.
    ///
    /// # Errors
    /// Fails with `invalid-argument` for the active version, `schema-not-found`, `queue-not-found`;
    /// see [`Error`].
    pub async fn retire_schema(&self, queue: &str, version: u32) -> Result<Schema, Error> {
        let request = wire::SchemaSelect {
            queue: queue.to_owned(),
            version,
            ..wire::SchemaSelect::default()
        };
        let response = self.ask(op::SchemaRetire, &request).await?;
        Schema::from_wire(response)
    }

    /// Deletes all versions of a queue's contract. The queue keeps its messages.
    ///
    /// # Errors
    /// Fails with `schema-not-found` or `queue-not-found`; see [`Error`].
    pub async fn delete_schema(&self, queue: &str) -> Result<(), Error> {
        let request = wire::QueueName { name: queue.to_owned() };
        self.ask(op::SchemaDelete, &request).await.map(drop)
    }

    /// Lists the queue's publishers and consumers of the last 30 days, with their contract
    /// versions.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn schema_clients(&self, queue: &str) -> Result<Vec<SchemaClient>, Error> {
        Ok(self.known_clients(queue).await?.clients)
    }

    /// Like [`Client::schema_clients`], but also reports whether the broker had to forget clients.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn known_clients(&self, queue: &str) -> Result<wire::SchemaClients, Error> {
        self.ask(op::SchemaClients, &wire::QueueName { name: queue.to_owned() }).await
    }

    /// Like [`Client::schema_clients`], but also returns the names of the clients' tokens to an
    /// admin. Without a queue, it covers all queues that the token may look at.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn list_clients(&self, queue: Option<&str>) -> Result<Vec<wire::ClientUse>, Error> {
        let queue = queue.unwrap_or_default().to_owned();
        let mut request = wire::ClientList { queue, from: String::new() };
        let mut uses = Vec::new();
        loop {
            let page = self.ask(op::ClientList, &request).await?;
            uses.extend(page.uses);
            if page.next.is_empty() {
                return Ok(uses);
            }
            request.from = page.next;
        }
    }

    /// Counts a queue's waiting, delayed and dead messages by contract version. For a large backlog
    /// this takes a few seconds, and the numbers are lower bounds.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn schema_counts(&self, queue: &str) -> Result<wire::SchemaCounts, Error> {
        self.ask(op::SchemaCounts, &wire::QueueName { name: queue.to_owned() }).await
    }

    /// Returns the active version of every contract.
    ///
    /// # Errors
    /// Fails if the broker refuses the request or the connection is lost; see [`Error`].
    pub async fn list_schemas(&self) -> Result<Vec<SchemaVersion>, Error> {
        self.schema_list(wire::SchemaList { all_versions: false, queue: String::new() }).await
    }

    /// Returns every version of one queue's contract.
    ///
    /// # Errors
    /// Fails with `queue-not-found`; see [`Error`].
    pub async fn schema_versions(&self, queue: &str) -> Result<Vec<SchemaVersion>, Error> {
        self.schema_list(wire::SchemaList { all_versions: true, queue: queue.to_owned() }).await
    }

    async fn schema_list(&self, request: wire::SchemaList) -> Result<Vec<SchemaVersion>, Error> {
        let response = self.ask(op::SchemaList, &request).await?;
        Ok(response.versions)
    }
}

pub(crate) fn group_request(
    queue: &str,
    group: &str,
    start_at: Option<StartAt>,
) -> wire::GroupRequest {
    wire::GroupRequest {
        queue: queue.to_owned(),
        group: group.to_owned(),
        start_at: start_at.map(StartAt::into_wire),
    }
}
