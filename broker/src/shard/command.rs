//! The commands that connections and front ends send to a shard. Each connection's commands are
//! handled in order.

use std::sync::Arc;
use std::time::Instant;

use qwerq_core::SessionId;
use qwerq_core::options::Rules;
use qwerq_proto::{ErrorCode, Excerpt, Opcode, wire};
use tokio::sync::oneshot;

use crate::files::{DiskFiles, Files};
use crate::journal::{JournalError, Spare, Synced};
use crate::session::local::LocalRequest;
use crate::session::{Caller, Operation, Outbox, PublishPermit, Requester};
use crate::store::{Checkpoint, Checkpointed, StoreError};
use crate::traces::Context;
use qwerq_contracts::compatibility::{Candidate, Reader, Verdict};
use qwerq_contracts::registry::ContractVersion;
use qwerq_contracts::registry::QueueContract;
use qwerq_contracts::{Contract, FilterConflict};

use super::queries::Query;

/// A publish whose payloads were checked by the connection that brought it.
#[derive(Debug)]
pub struct PublishCommand {
    /// Who asked.
    pub requester: Requester,
    /// The request.
    pub publish: wire::Publish,
    /// Its place in the window and in memory; none: it takes none.
    pub place: Option<PublishPermit>,
    /// Version of the contract that the payloads keep; 0: the queue had none.
    pub schema_version: u32,
    /// The version of each item, overriding `schema_version`. Empty unless an item names its own
    /// contract.
    pub item_versions: Vec<u32>,
    /// The publisher's fingerprint is unknown; the active version checked.
    pub contract_unknown: bool,
    /// Items that break the contract, by position.
    pub violations: Vec<(usize, wire::Error)>,
    /// What the value rules have added to that.
    pub rules: RulesChecked,
    /// `None`: the connection saw no `lane_by`.
    pub lanes: Option<FieldLanes>,
    /// When it arrived.
    pub received: Instant,
    /// Items whose publisher records a trace, if traces are on.
    pub traced: Vec<Traced>,
    /// It creates its queue, if the settings allow that.
    pub may_create: bool,
}

impl PublishCommand {
    /// A publish of which nothing is checked yet.
    #[inline]
    pub(crate) fn new(
        requester: Requester,
        publish: wire::Publish,
        place: Option<PublishPermit>,
        received: Instant,
    ) -> Box<PublishCommand> {
        Box::new(PublishCommand {
            requester,
            publish,
            place,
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
    pub(crate) fn contract_of<'a>(&'a self, item: &'a wire::PublishItem) -> &'a [u8] {
        if item.contract.is_empty() { &self.publish.contract } else { &item.contract }
    }

    /// Reads each item's lane from the field `path`. Returns `None` if the contract lacks it.
    pub(crate) fn read_lanes(&self, contract: &QueueContract, path: &str) -> Option<Vec<String>> {
        let payloads = self.publish.items.iter().map(|item| &item.payload[..]);
        if self.item_versions.is_empty() {
            return contract.lanes(self.schema_version, path, payloads);
        }
        payloads
            .zip(&self.item_versions)
            .map(|(payload, version)| Some(contract.field(*version, path)?.lane(payload)))
            .collect()
    }
}

/// A message of a publish whose trace is recorded.
#[derive(Debug, Clone)]
pub struct Traced {
    /// Which item of the publish.
    pub(crate) at: usize,
    /// The publisher's span.
    pub(crate) parent: Context,
    /// When its payload was checked, from and to; `None`: it was not.
    pub(crate) checked: Option<(Instant, Instant)>,
}

/// How a fetch with receipts differs from others.
#[derive(Debug, Clone, Copy)]
pub struct WithReceipts {
    /// It takes runs of ordering keys.
    pub runs: bool,
    /// Its leases end at once.
    pub hides_nothing: bool,
}

/// What a connection has found by the value rules of a queue.
#[derive(Debug, Default)]
pub struct RulesChecked {
    /// The version whose rules it has enforced. `None`: it has enforced none.
    pub enforced_by: Option<Arc<ContractVersion>>,
    /// Items that break a rule of which the queue only warns, by position.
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

/// A contract that was compiled and wants to become a queue's.
#[derive(Debug)]
pub struct RegisterCommand {
    /// Who asked.
    pub requester: Requester,
    /// The queue.
    pub queue: String,
    /// The compiled contract.
    pub contract: Arc<Contract>,
    /// Source files, when given.
    pub sources: Arc<Vec<wire::SourceFile>>,
    /// Register although it breaks the queue's rule.
    pub force: bool,
    /// Only check.
    pub dry_run: bool,
    /// The queue's new option `rules`. `None`: it stays.
    pub rules: Option<Rules>,
    /// Whom a break must hit to refuse it.
    pub protected: Protected,
    /// What is known of its compatibility.
    pub check: Check,
}

/// A known version that wants to become the active one.
#[derive(Debug)]
pub struct ActivateCommand {
    /// Who asked.
    pub requester: Requester,
    /// The request.
    pub select: wire::SchemaSelect,
    /// Whom a break must hit to refuse it.
    pub protected: Protected,
    /// What is known of its compatibility.
    pub check: Check,
}

/// Which clients a breaking change must affect for the broker to refuse a version.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Protected {
    /// Any client that relies on the queue's compatibility rule.
    #[default]
    Everybody,
    /// A client that the broker knows.
    KnownClients,
    /// A reader that the broker knows, whatever the queue's rule allows. Unlike `KnownClients`, it
    /// does not fall back to the rule while the broker may not know every client.
    Readers,
}

impl Protected {
    /// Reads `compatibility_for` of a request.
    ///
    /// # Errors
    /// When it is another word.
    pub fn of_request(word: &str) -> Result<Protected, wire::Error> {
        match word {
            "" | "everybody" => Ok(Protected::Everybody),
            "known-clients" => Ok(Protected::KnownClients),
            "readers" => Ok(Protected::Readers),
            _ => Err(ErrorCode::InvalidArgument.with(format!(
                "compatibility is for `everybody` or for `known-clients`, not for `{word}`"
            ))),
        }
    }
}

/// For each filter of a queue's groups: why it cannot go on under a version, if it cannot.
pub type FilterErrors = std::collections::HashMap<Arc<str>, Option<FilterConflict>>;

/// The compatibility check of a command, as far as it has come.
#[derive(Debug, Default)]
pub struct Check {
    /// The result of the comparison, if there was one.
    pub verdict: Option<Verdict>,
    /// The shard sends here what the connection must compare first. If it drops the sender instead,
    /// it has answered the request.
    pub wanted: Option<oneshot::Sender<Box<Compare>>>,
    /// The filters that the connection has compiled under the version.
    pub filters: Arc<FilterErrors>,
}

/// What is to be compared.
#[derive(Debug)]
pub struct Compare {
    /// The candidate, unless the connection has it.
    pub candidate: Option<Candidate>,
    /// The versions that it is compared with.
    pub bases: Vec<Candidate>,
    /// Clients that read one of them.
    pub readers: Vec<Reader>,
}

/// What a shard is asked to do.
pub enum Command {
    /// A connection has said HELLO.
    Opened {
        /// The connection.
        session: SessionId,
        /// Where its frames go.
        outbox: Arc<Outbox>,
        /// Who asks.
        caller: Arc<Caller>,
        /// What the client calls itself.
        client: Excerpt,
        /// The version that it gives itself; empty: none.
        client_version: Excerpt,
        /// It wants an event when a contract changes.
        schema_events: bool,
        /// It only sends requests about the cluster, which any node answers.
        any_node: bool,
    },
    /// A connection is gone.
    Closed {
        /// The connection.
        session: SessionId,
        /// The broker closed it, so its leases do not count as attempts. A client that leaves in
        /// order has unsubscribed before. The shard cannot tell it from a client that was killed.
        graceful: bool,
    },
    /// The client has sent or read something.
    Heartbeat(SessionId),
    /// The broker does not read from the connection for now, since there is no room for what it
    /// sends or asks for.
    Unheard(SessionId),
    /// The broker reads from it again.
    Listening(SessionId),
    /// The shard drops the sender when it reaches this command. So a connection learns that its
    /// earlier commands are handled. The mark of a session waits behind that session's commands.
    Mark(Option<SessionId>, oneshot::Sender<()>),
    /// A request whose answer may be large. It waits until there is room for the answer; when the
    /// answer is made, the sender is dropped.
    LargeReply(Requester, Box<Operation>, oneshot::Sender<()>),
    /// A frame that the connection has made itself and that must keep its place among the replies.
    Reply {
        /// The connection.
        session: SessionId,
        /// Whole frames.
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
    /// A request that the connection passes on as it is.
    Operation(Requester, Box<Operation>),
    /// A change outside of the shard that belongs in the audit trail.
    Audited(Arc<Caller>, Box<wire::AuditRecord>),
    /// SCHEMA_REGISTER, compiled.
    Register(Box<RegisterCommand>),
    /// SCHEMA_ACTIVATE.
    SchemaActivate(Box<ActivateCommand>),
    /// A read that belongs to no session.
    Query(Query),
    /// A spare segment was written.
    Spare(Result<Spare<<DiskFiles as Files>::File>, JournalError>),
    /// What was appended so far is on the disk; then the checkpoint may be written.
    Synced(Result<Synced, JournalError>, Option<Box<Checkpoint>>),
    /// A checkpoint has ended.
    Checkpointed(Result<Checkpointed, StoreError>),
    /// The thread of costly filters has judged a message of this queue.
    Judged(qwerq_core::QueueId),
    /// The store has noted this format, or has failed to.
    FormatNoted(qwerq_core::Format),
    /// These stored messages of a queue can be read without waiting for the disk.
    Prefetched(qwerq_core::QueueId, super::storage::prefetch::Prefetched),
    /// Something is committed: by the cluster, or a batch that was in flight.
    Committed,
    /// Stop deliveries before a shutdown. The shard drops the sender when it has drained.
    Drain(oneshot::Sender<()>),
    /// Commit what there is and end.
    Stop,
}

impl Command {
    /// The command of an operation.
    pub(crate) fn operation(requester: Requester, operation: Operation) -> Command {
        Command::Operation(requester, Box::new(operation))
    }

    /// Who waits for an answer, if somebody does.
    pub(super) fn requester(&self) -> Option<Requester> {
        match self {
            Command::Publish(command) => Some(command.requester),
            Command::Register(command) => Some(command.requester),
            Command::SchemaActivate(command) => Some(command.requester),
            Command::Settle(requester, _, settle) => settle.confirm.then_some(*requester),
            Command::Progress(requester, progress) => progress.confirm.then_some(*requester),
            Command::Consume(requester, _)
            | Command::Fetch(requester, _)
            | Command::Receive(requester, ..)
            | Command::Local(requester, _)
            | Command::Unsubscribe(requester, _)
            | Command::LargeReply(requester, ..)
            | Command::Operation(requester, _) => Some(*requester),
            Command::Opened { .. }
            | Command::Closed { .. }
            | Command::Heartbeat(_)
            | Command::Unheard(_)
            | Command::Listening(_)
            | Command::Mark(..)
            | Command::Reply { .. }
            | Command::Cancel(..)
            | Command::Credit(..)
            | Command::Audited(..)
            | Command::Query(_)
            | Command::Spare(_)
            | Command::Synced(..)
            | Command::FormatNoted(_)
            | Command::Judged(_)
            | Command::Checkpointed(_)
            | Command::Prefetched(..)
            | Command::Committed
            | Command::Drain(_)
            | Command::Stop => None,
        }
    }

    /// The connection that sent it, if one did.
    #[must_use]
    pub fn session(&self) -> Option<SessionId> {
        match self {
            Command::Opened { session, .. }
            | Command::Closed { session, .. }
            | Command::Heartbeat(session)
            | Command::Unheard(session)
            | Command::Listening(session)
            | Command::Reply { session, .. }
            | Command::Mark(Some(session), _)
            | Command::Cancel(session, _)
            | Command::Credit(session, _)
            | Command::Progress(Requester { session, .. }, _)
            | Command::Settle(Requester { session, .. }, ..) => Some(*session),
            other => other.requester().map(|requester| requester.session),
        }
    }

    /// Whether it must keep its place behind what its connection sent before: publishes, cancels,
    /// and what is answered in order.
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
    /// What its client calls itself.
    pub client: String,
    /// The client's number of the subscription; `None`: a fetch that waits.
    pub subscription: Option<u32>,
    /// The queue.
    pub queue: String,
    /// The group; `None`: it reads without one.
    pub group: Option<String>,
    /// Messages that it may hold; of a reader, what is left of its last grant.
    pub prefetch: u32,
    /// The same in bytes.
    pub prefetch_bytes: u64,
    /// Messages that it works on at once; of a reader 0.
    pub concurrency: u32,
    /// Messages that it holds.
    pub in_flight: u32,
    /// A lease of it expired, so it gets nothing until its connection shows a sign of life.
    pub silent: bool,
    /// The mean time from delivery to settlement of its recent messages. `None`: it has settled
    /// none.
    pub settlement_ms: Option<u64>,
    /// The same without the wait in its prefetch: the estimated time of its handler.
    pub handler_ms: Option<u64>,
}
