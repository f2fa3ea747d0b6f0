//! The real shard on a simulated node: its set-up, and what the simulation observes of it. Its
//! thread has the simulation's clocks, waiting and random numbers (`system.rs`, `thread.rs`), and
//! the node's simulated disk.

use std::future::poll_fn;
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;
use qwerq_contracts::registry::Registry;
use qwerq_core::options::{OnFailure, SchemaMode};
use qwerq_core::{QueueOptions, State};
use qwerq_proto::{Frame, Opcode, wire};
use qwerq_storage::store::{self, Checkpoint, Checkpointed, NoJournal, Store, StoreError};

use super::connection::{ClientPort, delivered};
use super::ledger::{Ledger, Number};
use super::limits::limited;
use super::runtime::now as world_time;
use super::thread::Thread;
use crate::calls::Calls;
use crate::cluster::link::NodeFlags;
use crate::cluster::raft::types::SnapshotData;
use crate::cluster::raft::{applied_state, snapshot};
use crate::cluster::status::{Cluster, ClusterStatus, Role};
use crate::config::Config;
use crate::metrics::Metrics;
use crate::policies::Policies;
use crate::replay::checkpoint::JournalPayloads;
use crate::shard::{Command, Fault, Member, ShardDeps};
use crate::token::Tokens;

/// The state of a shard that the world can observe.
#[derive(Debug, Clone, Default)]
pub(super) struct Shown {
    /// The index after the last entry that the shard has applied.
    pub(super) applied: u64,
    /// A fingerprint of the state at that entry, once `wants_state` is set.
    pub(super) state: Option<String>,
    pub(super) wants_state: bool,
    pub(super) serving: Option<u64>,
}

/// An observed shard.
pub(super) struct Watched {
    pub(super) node: u64,
    pub(super) ledger: Ledger,
    pub(super) flags: Arc<NodeFlags>,
    pub(super) port: ClientPort,
    pub(super) shown: Arc<Mutex<Shown>>,
}

/// Builds the dependencies of a node's shard.
pub(super) fn deps(
    node: u64,
    dir: &Path,
    to_shard: Sender<Command>,
    has_limits: bool,
) -> ShardDeps {
    let metrics = Arc::new(Metrics::new());
    let registry = Arc::new(Registry::new());
    let policies = Arc::new(Policies::new(SchemaMode::Permissive, 1 << 20));
    let queue_defaults = QueueOptions {
        on_failure: OnFailure::RetryForever,
        retry_backoff_first_ms: 50,
        retry_backoff_max_ms: 200,
        dedup_window: qwerq_core::options::DedupWindow::Fixed(3_600_000),
        ..QueueOptions::for_new_queues()
    };
    let queue_defaults = if has_limits { limited(queue_defaults) } else { queue_defaults };
    let (changes, _) = tokio::sync::mpsc::unbounded_channel();
    ShardDeps {
        broker_id: Arc::default(),
        config: Arc::new(Config { queue_defaults, ..Config::in_tests(dir) }),
        calls: Arc::new(Calls::new(
            Arc::clone(&registry),
            Arc::clone(&policies),
            Arc::clone(&metrics),
        )),
        metrics,
        registry,
        policies,
        tokens: Tokens::in_tests(None),
        tracer: None,
        to_shard,
        reserve: Arc::default(),
        node: None,
        cluster: Some(Cluster::new(move || status(node), changes)),
    }
}

/// Returns a status without a leader, so that clients must try each node.
fn status(node_id: u64) -> ClusterStatus {
    ClusterStatus {
        cluster_id: "simulated".to_owned(),
        node_id,
        role: Role::Follower,
        term: 0,
        leader: None,
        last_log_index: 0,
        last_log_term: 0,
        committed_index: 0,
        applied_index: 0,
        snapshot_index: 0,
        purged_index: 0,
        healing: false,
        announced: crate::cluster::link::Announced::default(),
        is_current: false,
        data_format: qwerq_core::Format::FIRST,
        waits: None,
        state: None,
        members: Vec::new(),
        details: Default::default(),
    }
}

impl Watched {
    /// Runs a shard until its node stops. Whenever the shard waits, its connections send the frames
    /// that it has released.
    pub(super) async fn run(self, member: Member, deps: ShardDeps, commands: Receiver<Command>) {
        let flags = Arc::clone(&self.flags);
        let shown = Arc::clone(&self.shown);
        let metrics = Arc::clone(&deps.metrics);
        let ended: Arc<Mutex<Option<Fault>>> = Arc::default();
        let mut thread = {
            let ended = Arc::clone(&ended);
            Thread::new(move || {
                let watch = |state: &State| {
                    let applied = flags.applied.load(Ordering::Acquire);
                    let mut shown = shown.lock().unwrap();
                    shown.applied = applied;
                    shown.state = shown.wants_state.then(|| fingerprint(state));
                };
                *ended.lock().unwrap() = member.run(deps, commands, watch).err();
            })
        };

        // A shard may wait between the start of a lease and its frame.
        let mut serving = None;
        let mut leased = 0;
        let mut unsent_since = None;
        poll_fn(|context| {
            let polled = Pin::new(&mut thread).poll(context);
            if std::mem::replace(&mut leased, metrics.consumed.get()) < leased {
                unsent_since.get_or_insert_with(world_time);
            }
            self.look(&mut serving, &mut unsent_since);
            polled
        })
        .await;
        if let Some(fault) = ended.lock().unwrap().take() {
            self.ledger.note(self.node, format!("ends by a fault: {fault:?}"));
            assert!(
                !matches!(fault, Fault::Unreadable { .. } | Fault::Damaged { .. }),
                "node {}: {fault}",
                self.node
            );
            self.flags.failed.store(true, Ordering::Release);
        }
    }

    /// Checks leadership changes and outgoing frames against the invariants. Every lease whose
    /// frame is unsent began at `unsent_since` or later.
    fn look(&self, serving: &mut Option<u64>, unsent_since: &mut Option<Duration>) {
        if let Some(term) = self.flags.leads() {
            self.ledger.leads(self.node, term);
        }
        let now = Some(self.flags.serving.load(Ordering::Acquire)).filter(|term| *term > 0);
        if *serving != now {
            if serving.is_some() {
                self.ledger.note(self.node, "does not serve any more");
                self.ledger.count(|covered| &mut covered.deposed);
            }
            if let Some(term) = now {
                self.ledger.leaderships(self.node, term);
            }
            *serving = now;
            self.shown.lock().unwrap().serving = now;
        }

        let since = unsent_since.unwrap_or_default();
        self.port.write(|session, frame| {
            if is_from_the_state(frame) {
                self.ledger.serves(self.node);
            }
            if [Opcode::Message as u8, Opcode::Fetched as u8].contains(&frame.opcode) {
                for message in delivered(frame) {
                    let number = number_of(&message.payload);
                    self.ledger.note(
                        self.node,
                        format!("delivers message {number} to session {}", session.0),
                    );
                    self.ledger.delivers(self.node, number, &message.lease_id);
                    self.ledger.limits(|limits| {
                        limits.delivers(number, &message, session, since, world_time())
                    });
                    *unsent_since = None;
                }
            }
        });
    }
}

/// Whether a frame depends on state that a later leader may have changed.
fn is_from_the_state(frame: &Frame) -> bool {
    let is_refusal =
        || wire::Error::decode(frame.payload.clone()).is_ok_and(|error| error.name == "not-leader");
    frame.opcode != Opcode::Error as u8 || !is_refusal()
}

/// A message's payload is its number. A large one repeats it for 1 KiB.
pub(super) fn payload_of(number: Number, is_large: bool) -> Vec<u8> {
    number.to_be_bytes().repeat(if is_large { 128 } else { 1 })
}

pub(super) fn number_of(payload: &[u8]) -> Number {
    let number =
        u64::from_be_bytes(*payload.first_chunk().expect("payloads come as they were sent"));
    assert!(
        payload == payload_of(number, payload.len() > size_of::<Number>()),
        "payloads come as they were sent"
    );
    number
}

/// Writes a store with the first membership, and an empty state.
pub(super) fn found(
    dir: &Path,
    applied_state: &applied_state::AppliedState,
    applied: store::Applied,
) {
    let store = Store::open(dir, super::node::store_options()).unwrap();
    store
        .checkpoint(
            Checkpoint { rows: vec![applied_state.row()], applied, ..Checkpoint::default() },
            &NoJournal,
        )
        .unwrap();
}

/// Writes a checkpoint in two steps. A leader may take a snapshot between them, so one is taken
/// there each time. It must be the snapshot of the last checkpoint: the receiver gets everything
/// later from the log.
pub(super) fn checkpoint(
    store: &Store,
    checkpoint: Checkpoint,
    payloads: &JournalPayloads,
) -> Result<Checkpointed, StoreError> {
    let sent = || {
        let mut bytes = Vec::new();
        snapshot::each_chunk(
            &SnapshotData(
                store.snapshot().unwrap().with_journal(JournalPayloads(payloads.0.clone())),
            ),
            |chunk| {
                bytes.extend(chunk.expect("the store can be read"));
                true
            },
        );
        bytes
    };
    if !checkpoint.messages.is_empty() {
        let before = sent();
        store.simulate_unfinished(&checkpoint, payloads)?;
        assert!(
            sent() == before,
            "a snapshot has a part of the unfinished checkpoint through entry {}",
            checkpoint.applied.index
        );
    }
    store.checkpoint(checkpoint, payloads)
}

/// Returns a random interval until a node's next checkpoint.
pub(super) fn generation() -> Duration {
    super::runtime::up_to(100, 3_000)
}

/// Renders the state on which two nodes must agree after they have applied the same entries.
fn fingerprint(state: &State) -> String {
    use std::fmt::Write as _;
    let mut text =
        format!("clock {} epoch {} wall {:?}", state.clock(), state.epoch(), state.wall_clock());
    for queue in state.stored_queues() {
        let _ = write!(text, "; {} {:?} next {} messages", queue.name, queue.id, queue.next_seq());
        let mut seq = 0;
        while let Some(at) = queue.messages().next_at(seq) {
            let _ = write!(text, " {at}:{:?}", queue.messages().get(at));
            seq = at + 1;
        }
        for (id, group) in queue.groups() {
            let _ = write!(text, " group {id:?} floor {} settled", group.ack_floor());
            let settled =
                (group.ack_floor()..queue.next_seq()).filter(|seq| group.is_settled(*seq));
            settled.for_each(|seq| text += &format!(" {seq}"));
            let _ = write!(text, " attempts {:?}", group.attempts());
        }
    }
    text
}
