//! The commands that connections and front ends send to a shard. Each connection's commands are
//! handled in order.

use std::sync::Arc;
use std::time::Instant;

use qwerq_contracts::registry::ContractVersion;
use qwerq_contracts::registry::QueueContract;
use qwerq_core::SessionId;
use qwerq_proto::{Excerpt, Opcode, wire};
use qwerq_storage::journal::{JournalError, Spare, Synced};
use qwerq_storage::store::Checkpoint;
use tokio::sync::oneshot;

use super::change::{ChangeRequest, Review};
use super::queries::Query;
use super::survey::Survey;
use crate::files::{DiskFiles, Files};
use crate::session::local::LocalRequest;
use crate::session::publish::Publish;
use crate::session::{Caller, Item, Operation, Outbox, PublishPermit, Requester};
use crate::traces::Context;

/// A publish whose payloads the receiving connection has already validated.
#[derive(Debug)]
pub struct PublishCommand {
    /// The connection and request to reply to.
    pub requester: Requester,
    /// The request.
    pub publish: Publish,
    /// Its share of the publish window and of the memory budget, or `None` if it needs none.
    pub permit: Option<PublishPermit>,
    /// The contract version that the payloads were validated against, or 0 if the queue had none.
    pub schema_version: u32,
    /// The version of each item, overriding `schema_version`. Empty unless an item names its own
    /// contract.
    pub item_versions: Vec<u32>,
    /// Whether the publisher's fingerprint is unknown, so that the active version was used.
    pub contract_unknown: bool,
    /// The items that violate the contract, by position.
    pub violations: Vec<(usize, wire::Error)>,
    /// The outcome of evaluating the value rules.
    pub rules: RulesChecked,
    /// The lanes read from the payloads, or `None` if the connection saw no `lane_by`.
    pub lanes: Option<FieldLanes>,
    /// When the request arrived.
    pub received: Instant,
    /// The items whose publisher records a trace, if tracing is enabled.
    pub traced: Vec<Traced>,
    /// Whether the publish may create its queue, provided that the settings allow it.
    pub may_create: bool,
}

impl PublishCommand {
    /// Returns a publish that has not been validated yet.
    #[inline]
    pub(crate) fn new(
        requester: Requester,
        publish: impl Into<Publish>,
        permit: Option<PublishPermit>,
        received: Instant,
    ) -> Box<PublishCommand> {
        Box::new(PublishCommand {
            requester,
            publish: publish.into(),
            permit,
            schema_version: 0,
            item_versions: Vec::new(),
            contract_unknown: false,
            violations: Vec::new(),
            rules: RulesChecked::default(),
            lanes: None,
            received,
            traced: Vec::new(),
            may_create: true,
        })
    }

    /// Returns the contract version of the item at `position`.
    #[inline]
    pub(crate) fn version_of(&self, position: usize) -> u32 {
        self.item_versions.get(position).copied().unwrap_or(self.schema_version)
    }

    /// Returns the fingerprint that applies to `item`: its own, or else that of the request.
    #[inline]
    pub(crate) fn contract_of<'a>(&'a self, item: Item<'a>) -> &'a [u8] {
        let own = &item.options().contract;
        if own.is_empty() { &self.publish.contract } else { own }
    }

    /// Whether the publish or one of its items names a contract.
    pub(crate) fn is_typed(&self) -> bool {
        let mut items = self.publish.items.with_options();
        !self.publish.contract.is_empty() || items.any(|(_, item)| !item.contract.is_empty())
    }

    /// Reads each item's lane from the field `path`. Returns `None` if the contract lacks it.
    pub(crate) fn read_lanes(&self, contract: &QueueContract, path: &str) -> Option<Vec<String>> {
        let payloads = self.publish.items.iter().map(|item| item.payload);
        if self.item_versions.is_empty() {
            return contract.lanes(self.schema_version, path, payloads);
        }
        payloads
            .zip(&self.item_versions)
            .map(|(payload, version)| Some(contract.field(*version, path)?.lane(payload)))
            .collect()
    }
}

/// A traced message of a publish.
#[derive(Debug, Clone)]
pub struct Traced {
    /// The item's position in the publish.
    pub(crate) at: usize,
    /// The publisher's span.
    pub(crate) parent: Context,
    /// The start and end of the payload's validation, or `None` if it was not validated.
    pub(crate) checked: Option<(Instant, Instant)>,
}

/// The options of a fetch with receipts.
#[derive(Debug, Clone, Copy)]
pub struct WithReceipts {
    /// Whether the fetch takes runs of consecutive messages with the same ordering key.
    pub runs: bool,
    /// Whether its leases end immediately.
    pub hides_nothing: bool,
}

/// The outcome of a connection's evaluation of a queue's value rules.
#[derive(Debug, Default)]
pub struct RulesChecked {
    /// The version whose rules were enforced, or `None` if no rules were.
    pub enforced_by: Option<Arc<ContractVersion>>,
    /// The items that violate a rule which the queue only warns about, by position.
    pub warnings: Vec<(usize, wire::Error)>,
}

/// The lanes that a connection has read from the payloads of a publish.
#[derive(Debug)]
pub struct FieldLanes {
    /// The queue's `lane_by` at that time.
    pub path: Arc<str>,
    /// One for each item.
    pub lanes: Vec<String>,
}

/// A command to the shard.
pub enum Command {
    /// A connection has completed its HELLO.
    Opened {
        /// The connection.
        session: SessionId,
        /// The outbox for its frames.
        outbox: Arc<Outbox>,
        /// The authenticated caller.
        caller: Arc<Caller>,
        /// The name that the client reports.
        client: Excerpt,
        /// The version that the client reports. May be empty.
        client_version: Excerpt,
        /// The application that the client reports. May be empty.
        application: Excerpt,
        /// Whether the client wants an event when a contract changes.
        schema_events: bool,
        /// Whether it only sends requests about the cluster, which any node can answer.
        any_node: bool,
    },
    /// A connection has closed.
    Closed {
        /// The connection.
        session: SessionId,
        /// Whether the broker closed it, in which case its leases do not count as attempts. A
        /// client that disconnects cleanly unsubscribes first; otherwise the shard cannot
        /// distinguish it from a client that was killed.
        graceful: bool,
    },
    /// The client has sent or read something.
    Heartbeat(SessionId),
    /// The broker has paused reading from the connection, because there is no memory for its
    /// requests or their replies.
    ReadsPaused(SessionId),
    /// The broker has resumed reading from the connection.
    ReadsResumed(SessionId),
    /// A barrier. The shard drops the sender when it reaches this command, which shows a connection
    /// that its earlier commands have been handled. A mark with a session waits behind that
    /// session's commands.
    Mark(Option<SessionId>, oneshot::Sender<()>),
    /// A request whose reply may be large. It waits until there is memory for the reply. The sender
    /// is dropped once the reply is built.
    LargeReply(Requester, Box<Operation>, oneshot::Sender<()>),
    /// A reply that the connection encoded itself, and that must keep its place among the other
    /// replies.
    Reply {
        /// The connection.
        session: SessionId,
        /// Complete, encoded frames.
        frames: Vec<u8>,
    },
    /// PROGRESS.
    Progress(Requester, Box<wire::Progress>),
    /// PUBLISH.
    Publish(Box<PublishCommand>),
    /// CONSUME.
    Consume(Requester, Box<wire::Consume>),
    /// FETCH.
    Fetch(Requester, Box<wire::Fetch>),
    /// A front end's FETCH with receipts.
    Receive(Requester, Box<wire::Fetch>, WithReceipts),
    /// Another request that only a front end can make.
    Local(Requester, Box<LocalRequest>),
    /// CANCEL.
    Cancel(SessionId, wire::Cancel),
    /// CREDIT.
    Credit(SessionId, wire::Credit),
    /// UNSUBSCRIBE.
    Unsubscribe(Requester, wire::Unsubscribe),
    /// ACK, NACK, REJECT, RELEASE or EXTEND_VISIBILITY.
    Settle(Requester, Opcode, wire::Settle),
    /// A request that the connection forwards unchanged.
    Operation(Requester, Box<Operation>),
    /// A change outside of the shard that belongs in the audit trail.
    Audited(Arc<Caller>, Box<wire::AuditRecord>),
    /// A request that changes a definition, and that its connection can review.
    Change(Requester, Arc<ChangeRequest>, Box<Review>),
    /// Reads the stored messages for such a review.
    Survey(Box<Survey>),
    /// A read that belongs to no session.
    Query(Query),
    /// A spare segment was written.
    #[cfg_attr(test, expect(private_interfaces, reason = "unit tests have files of their own"))]
    Spare(Result<Spare<<DiskFiles as Files>::File>, JournalError>),
    /// Everything appended so far has been synced, so the checkpoint, if any, can be written.
    Synced(Result<Synced, JournalError>, Option<Box<Checkpoint>>),
    /// A checkpoint has ended, possibly one of the shard that this one has replaced.
    Checkpointed,
    /// The thread for expensive filters has evaluated a message of this queue.
    FilterEvaluated(qwerq_core::QueueId),
    /// These stored messages of a queue can be read without waiting for the disk.
    Prefetched(qwerq_core::QueueId, super::storage::prefetch::Prefetched),
    /// The cluster has committed an entry, or the sync of a batch in flight has finished.
    Committed,
    /// Stop deliveries before a shutdown. The shard drops the sender when it has drained.
    Drain(oneshot::Sender<()>),
    /// Commit the pending entries and stop.
    Stop,
}

impl Command {
    /// Wraps an operation in a command.
    pub(crate) fn operation(requester: Requester, operation: Operation) -> Command {
        Command::Operation(requester, Box::new(operation))
    }

    /// Returns the requester that waits for a reply, if any.
    pub(super) fn requester(&self) -> Option<Requester> {
        match self {
            Command::Publish(command) => Some(command.requester),
            Command::Survey(survey) => Some(survey.requester),
            Command::Settle(requester, _, settle) => settle.confirm.then_some(*requester),
            Command::Progress(requester, progress) => progress.confirm.then_some(*requester),
            Command::Consume(requester, _)
            | Command::Fetch(requester, _)
            | Command::Receive(requester, ..)
            | Command::Local(requester, _)
            | Command::Change(requester, ..)
            | Command::Unsubscribe(requester, _)
            | Command::LargeReply(requester, ..)
            | Command::Operation(requester, _) => Some(*requester),
            Command::Opened { .. }
            | Command::Closed { .. }
            | Command::Heartbeat(_)
            | Command::ReadsPaused(_)
            | Command::ReadsResumed(_)
            | Command::Mark(..)
            | Command::Reply { .. }
            | Command::Cancel(..)
            | Command::Credit(..)
            | Command::Audited(..)
            | Command::Query(_)
            | Command::Spare(_)
            | Command::Synced(..)
            | Command::FilterEvaluated(_)
            | Command::Checkpointed
            | Command::Prefetched(..)
            | Command::Committed
            | Command::Drain(_)
            | Command::Stop => None,
        }
    }

    /// Returns the connection that sent the command, if any.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        match self {
            Command::Opened { session, .. }
            | Command::Closed { session, .. }
            | Command::Heartbeat(session)
            | Command::ReadsPaused(session)
            | Command::ReadsResumed(session)
            | Command::Reply { session, .. }
            | Command::Mark(Some(session), _)
            | Command::Cancel(session, _)
            | Command::Credit(session, _)
            | Command::Progress(Requester { session, .. }, _)
            | Command::Settle(Requester { session, .. }, ..) => Some(*session),
            other => other.requester().map(|requester| requester.session),
        }
    }

    /// Whether the command must not overtake earlier commands of its connection. This applies to
    /// publishes, cancels, and requests that are answered in order.
    #[must_use]
    pub fn is_in_order(&self) -> bool {
        match self {
            Command::Publish(_) | Command::Reply { .. } => true,
            Command::Operation(_, operation)
                if matches!(**operation, Operation::CancelDelayed(_)) =>
            {
                true
            }
            other => other.requester().is_some_and(|requester| requester.request_id.is_none()),
        }
    }
}

/// A consumer, as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerInfo {
    /// The connection.
    pub session: SessionId,
    /// The name that its client reports.
    pub client: String,
    /// The client's number for the subscription, or `None` for a waiting fetch.
    pub subscription: Option<u32>,
    /// The queue.
    pub queue: String,
    /// The group, or `None` for a reader without one.
    pub group: Option<String>,
    /// The maximum number of messages that it may hold. For a reader, its remaining credit.
    pub prefetch: u32,
    /// The same limit in bytes.
    pub prefetch_bytes: u64,
    /// The number of messages that it processes at once, or 0 for a reader.
    pub concurrency: u32,
    /// The concurrency limit that its messages count against, together with those of other
    /// subscriptions of its connection.
    pub shared_limit: Option<qwerq_core::dispatch::SharedLimit>,
    /// The number of messages that it holds.
    pub in_flight: u32,
    /// Whether one of its leases expired, so that it receives nothing until its connection is
    /// active again.
    pub silent: bool,
    /// The mean time from delivery to settlement of its recent messages, or `None` if it has
    /// settled none.
    pub settlement_ms: Option<u64>,
    /// The estimated handler time: the settlement time minus the wait in the prefetch buffer.
    pub handler_ms: Option<u64>,
}
