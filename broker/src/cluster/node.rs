//! A node of a cluster: its identity, its directories, and the thread that runs Raft and the
//! connections to other nodes. After it has received a snapshot, the node restarts Raft and the
//! shard on the new files.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use qwerq_core::Format;
use qwerq_proto::secret::Secret;
use qwerq_storage::journal::{Applied, Journal};
use qwerq_storage::store::{Store, StoreOptions};
use tokio::sync::{mpsc, oneshot, watch};

use super::await_leader::expects_leader;
use super::bootstrap::data_dir::{self, DataDirError};
use super::bootstrap::{BootstrapDecision, BootstrapProbe, BootstrapWait};
use super::config::ClusterConfig;
use super::link::{Announced, Link, NodeFlags};
use super::membership::change::{MembershipManager, change_members};
use super::membership::formats::Formats;
use super::membership::known_members::KnownMembers;
use super::membership::superseded;
use super::network::log_throttle::LogThrottle;
use super::network::{
    FrontEnds, Heartbeats, Hops, Identity, NodeAddresses, Server, TcpRoute, pass_on_refusals,
    pre_vote, serve,
};
use super::raft::applied_state::AppliedState;
use super::raft::apply_queue::ApplyQueue;
use super::raft::election;
use super::raft::hard_state::{HardState, HardStateError, Successor};
use super::raft::lease::Lease;
use super::raft::log::{Log, Synced, chain, next};
use super::raft::moment::Moment;
use super::raft::peer::Peers;
use super::raft::state_machine::StateMachine;
use super::raft::types::{
    Address, LogId, Metrics, Raft, RaftHandle, StoredMembership, config, sole_voter,
};
use super::raft::watch::Watch;
use super::state::State;
use super::status::{Change, Cluster, ClusterError, ClusterStatus, Details, Member, Role};
use crate::files::{DiskFiles, Reserve};
use crate::tls::Tls;

/// The number of journal segments kept for lagging nodes, although a checkpoint covers them.
const SEGMENTS_KEPT: usize = 8;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// Its hard state or its directories cannot be read or written.
    #[error(transparent)]
    HardState(#[from] Box<dyn std::error::Error + Send + Sync>),
    /// The directory belongs to another node.
    #[error(
        "it belongs to node {found}, not to node {wanted}; start with --cluster-node-id {found}, \
         or choose another --data-dir"
    )]
    OtherNode {
        /// The id in the directory.
        found: u64,
        /// The id from the command line.
        wanted: u64,
    },
    /// The directory belongs to a cluster node, but the broker was started standalone.
    #[error("it belongs to a node of a cluster; start it with the --cluster flags that it had")]
    Member,
    /// The directory holds the data of a standalone broker.
    #[error(
        "it holds the data of a standalone broker; add --cluster-bootstrap to make it the first \
         node of a cluster, or choose an empty --data-dir for a node that is to join one"
    )]
    Alone,
    /// The directory holds data, and the peers that this node was to bootstrap with are already in
    /// a cluster.
    #[error(
        "it holds data of its own, and node {node} of --cluster-peers is in cluster {cluster}, \
         which has other data; to join that cluster, choose an empty --data-dir; to bootstrap \
         another cluster with this data, take that cluster's nodes out of --cluster-peers"
    )]
    TwoClusters {
        /// The member that reported the other cluster.
        node: u64,
        /// The other cluster.
        cluster: String,
    },
    /// The node has bootstrapped a cluster alone, although it is a member of another one.
    #[error(
        "it belongs to cluster {own}, which this node bootstrapped on its own although it is a \
         member of cluster {other}. Cluster {other} still has the earlier data. This directory \
         holds the messages published here since then: move it away, and start the node with an \
         empty directory so that it replicates from the other nodes"
    )]
    GivesWay {
        /// The cluster that it has bootstrapped.
        own: String,
        /// The cluster that lists it as a member.
        other: String,
    },
    /// `qwer-q cluster recover` has not finished.
    #[error("`qwer-q cluster recover` was interrupted there; run it again, then start the node")]
    Recovering,
    /// Its cluster was recovered from another node.
    #[error(
        "it belongs to cluster {own}, whose majority was lost, and which was recovered as cluster \
         {other}; empty the directory, start the node, and add it with `qwer-q cluster add`"
    )]
    Recovered {
        /// The cluster in the directory.
        own: String,
        /// The recovered cluster.
        other: String,
    },
    /// The directory holds a member's data, but its hard state is missing.
    #[error(
        "it holds the data of a node of a cluster, but not the file {}, without which the node \
         could vote twice. If the other nodes are running, start this one with an empty directory \
         to replicate from them. If it was the only one, or a majority is lost for good, `qwer-q \
         cluster recover` recovers the remaining data",
        super::raft::hard_state::NAME
    )]
    NoVotes,
    /// The files of a cluster's only node are damaged.
    #[error("this is the only node of its cluster, so no other node has a copy of its data: {0}")]
    OnlyCopy(String),
    /// Raft does not start.
    #[error("cannot start Raft: {0}")]
    Raft(String),
}

impl From<HardStateError> for MemberError {
    fn from(error: HardStateError) -> MemberError {
        MemberError::HardState(Box::new(error))
    }
}

impl From<DataDirError> for MemberError {
    fn from(error: DataDirError) -> MemberError {
        MemberError::HardState(Box::new(error))
    }
}

type ChangeRequest = (Change, oneshot::Sender<Result<(), ClusterError>>);

/// A cluster node.
pub(crate) struct Node {
    config: ClusterConfig,
    data_dir: PathBuf,
    files: DiskFiles,
    reserve: Arc<Reserve>,
    identity: Arc<Identity>,
    listener: TcpListener,
    view: Arc<View>,
    changes: Arc<tokio::sync::Mutex<mpsc::UnboundedReceiver<ChangeRequest>>>,
    /// The outcome of the bootstrap's probe of the peers.
    beginning: OnceLock<BootstrapDecision>,
}

/// The listener and the advertised addresses of a node.
pub(crate) struct Endpoints {
    /// The port for other nodes.
    pub(crate) listener: TcpListener,
    pub(crate) address: Address,
    pub(crate) front_ends: FrontEnds,
}

/// The store and the journal that a shard has opened.
pub(crate) struct Opened {
    pub(crate) store: Arc<Store>,
    pub(crate) journal: Journal<DiskFiles>,
    /// The term and index of the journal's last entry, if the store does not include it.
    pub(crate) last: Option<(u64, u64)>,
    /// The format in which the shard writes.
    pub(crate) format: Format,
}

/// The source of the node's status. It outlives a restart of Raft.
#[derive(Default)]
struct View {
    running: Mutex<Option<Running>>,
    /// What the bootstrap is waiting for.
    waits: Mutex<Option<BootstrapWait>>,
    /// The nodes of `--cluster-peers`.
    peers: BTreeSet<u64>,
}

#[derive(Clone)]
struct Running {
    metrics: WatchReceiverOf<Raft, Metrics>,
    log: Log<DiskFiles>,
    lease: Arc<Lease>,
    flags: Arc<NodeFlags>,
}

impl View {
    /// Whether the shard serves clients, and Raft still reports this node as the leader.
    fn is_serving(&self) -> bool {
        self.lock().as_ref().is_some_and(|Running { flags, .. }| {
            flags.leads().is_some() && flags.serving.load(Ordering::Acquire) != 0
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Creates a node, and the handle through which the rest of the broker uses it.
    ///
    /// # Errors
    /// Fails if the cluster directory cannot be opened.
    pub(crate) fn new(
        config: ClusterConfig,
        data_dir: &Path,
        token: Option<Secret>,
        tls: Option<Arc<Tls>>,
        endpoints: Endpoints,
        metrics: Arc<crate::metrics::Metrics>,
    ) -> std::io::Result<(Node, Cluster)> {
        let Endpoints { listener, address, front_ends } = endpoints;
        let files = DiskFiles::open(&config.dir)?;
        let addresses = NodeAddresses::new(config.peers.iter().cloned().collect());
        let identity = Arc::new(Identity {
            node_id: config.node_id,
            address,
            front_ends,
            token,
            tls,
            addresses,
            formats: Formats::default(),
            time: Arc::default(),
            log_throttle: LogThrottle::default(),
            recovered_as: watch::Sender::default(),
            metrics,
        });
        let view = Arc::new(View {
            peers: config.peers.iter().map(|(id, _)| *id).collect(),
            ..View::default()
        });
        let (sender, receiver) = mpsc::unbounded_channel();
        let cluster = {
            let view = Arc::clone(&view);
            let identity = Arc::clone(&identity);
            let hops = Hops::new(Arc::clone(&identity));
            let for_hops = Arc::clone(&view);
            Cluster::new(move || view.status(&identity), sender)
                .with_hops(hops, move || for_hops.is_serving())
        };
        let changes = Arc::new(tokio::sync::Mutex::new(receiver));
        Ok((
            Node {
                config,
                data_dir: data_dir.to_owned(),
                files,
                reserve: Arc::default(),
                identity,
                listener,
                view,
                changes,
                beginning: OnceLock::new(),
            },
            cluster,
        ))
    }

    /// Lets the hard state take space from `reserve` when the disk is full.
    pub(crate) fn with_reserve(self, reserve: &Arc<Reserve>) -> Node {
        Node {
            files: self.files.with_reserve(Arc::clone(reserve)),
            reserve: Arc::clone(reserve),
            ..self
        }
    }

    /// Returns the nodes that must be probed before this node bootstraps a cluster.
    fn peers(&self) -> Vec<(u64, String)> {
        self.config.peers.iter().filter(|(id, _)| *id != self.config.node_id).cloned().collect()
    }

    /// Whether the directory holds a member's data. Call it when the hard state is missing.
    fn has_lost_hard_state(&self) -> bool {
        let has_mark = || {
            let store = Store::open(&self.data_dir.join("store"), StoreOptions::default());
            // A node whose bootstrap was interrupted has not voted yet.
            let founds = |applied_state: &AppliedState| {
                applied_state.is_first()
                    && applied_state.membership.membership().voter_ids().eq([self.config.node_id])
            };
            store.and_then(|store| AppliedState::of(&store)).is_ok_and(|applied_state| {
                applied_state.is_some_and(|applied_state| !founds(&applied_state))
            })
        };
        data_dir::holds_data(&self.data_dir)
            && (KnownMembers::of(&self.data_dir).is_some() || has_mark())
    }

    /// Whether this node must ask its peers before it may bootstrap a cluster.
    pub(crate) fn must_ask(&self) -> Result<bool, MemberError> {
        let is_member = match HardState::load(&self.files)? {
            Some(hard_state) => hard_state.cluster_id.is_some(),
            None => self.has_lost_hard_state(),
        };
        Ok(self.config.bootstrap
            && !is_member
            && self.beginning.get().is_none()
            && !self.peers().is_empty())
    }

    /// Starts probing the peers. `wake` is called when there is an outcome.
    pub(crate) fn ask(&self, wake: impl Fn() + Send + 'static) -> std::io::Result<BootstrapProbe> {
        let view = Arc::clone(&self.view);
        let on_wait =
            move |waits| *view.waits.lock().unwrap_or_else(PoisonError::into_inner) = Some(waits);
        BootstrapProbe::begin(
            Arc::clone(&self.identity),
            self.peers(),
            self.listener.try_clone()?,
            on_wait,
            wake,
        )
    }

    /// Records the outcome.
    pub(crate) fn asked(&self, outcome: BootstrapDecision) {
        *self.view.waits.lock().unwrap_or_else(PoisonError::into_inner) = None;
        if let BootstrapDecision::Joins { node, cluster } = &outcome {
            tracing::info!(node, cluster, "a cluster already exists; skipping bootstrap");
        }
        // The peers are asked only once.
        let _ = self.beginning.set(outcome);
    }

    /// Finishes interrupted work in the directories. Returns the hard state, or `None` if the node
    /// must bootstrap a cluster.
    pub(crate) fn prepare(&self) -> Result<Option<HardState>, MemberError> {
        // When the node restarts for a snapshot, the view still holds the old Raft log, which keeps
        // the journal's files open. Drop it first, because deleting an open file frees no space.
        *self.view.lock() = None;
        data_dir::settle(&self.data_dir, &self.files)?;
        let found = HardState::load(&self.files)?;
        if let Some(hard_state) = &found {
            if hard_state.node_id != self.config.node_id {
                return Err(MemberError::OtherNode {
                    found: hard_state.node_id,
                    wanted: self.config.node_id,
                });
            }

            let own = hard_state.cluster_id.clone().unwrap_or_default();
            match hard_state.gives_way_to.clone() {
                None => {}
                Some(Successor::Elected(other)) => {
                    return Err(MemberError::GivesWay { own, other });
                }
                Some(Successor::Recovered(other)) => {
                    return Err(MemberError::Recovered { own, other });
                }
            }

            if hard_state.is_recovering {
                return Err(MemberError::Recovering);
            }
        }

        let begins = self.config.bootstrap
            && !matches!(self.beginning.get(), Some(BootstrapDecision::Joins { .. }));
        match found {
            Some(hard_state) if hard_state.cluster_id.is_some() || !begins => Ok(Some(hard_state)),
            None if self.has_lost_hard_state() => Err(MemberError::NoVotes),
            _ if begins => Ok(None),
            _ if data_dir::holds_data(&self.data_dir) => match self.beginning.get().cloned() {
                Some(BootstrapDecision::Joins { node, cluster }) => {
                    Err(MemberError::TwoClusters { node, cluster })
                }
                Some(BootstrapDecision::Begins) | None => Err(MemberError::Alone),
            },
            _ => {
                let hard_state = HardState::new(self.config.node_id);
                hard_state.save(&self.files)?;
                Ok(Some(hard_state))
            }
        }
    }

    /// The applied state of a new cluster with only this node, after the journal's record
    /// `applied`.
    pub(crate) fn first_mark(&self, applied: Applied) -> AppliedState {
        let last = founding(applied);
        let membership = sole_voter(self.config.node_id, self.identity.address.clone());
        AppliedState { last: Some(last), membership: StoredMembership::new(Some(last), membership) }
    }

    /// Ends the bootstrap by saving the hard state. The store must have the first applied state
    /// already.
    pub(crate) fn begin(&self, applied: Applied) -> Result<HardState, MemberError> {
        let cluster_id = format!("{:032x}", rand::random::<u128>());
        let hard_state = HardState {
            cluster_id: Some(cluster_id),
            purged: Some(founding(applied)),
            invited: self.peers(),
            healing: None,
            ..HardState::new(self.config.node_id)
        };
        hard_state.save(&self.files)?;
        KnownMembers::alone(&hard_state)
            .save(&self.data_dir)
            .map_err(|error| MemberError::HardState(Box::new(error)))?;
        tracing::info!(
            cluster = hard_state.cluster_id,
            node = hard_state.node_id,
            "bootstrapping a new cluster on this node"
        );
        Ok(hard_state)
    }

    /// Moves damaged files aside, so that the node copies everything from its peers. The only node
    /// of a cluster keeps its files.
    pub(crate) fn heal(
        &self,
        mut hard_state: HardState,
        damage: &dyn std::error::Error,
    ) -> Result<HardState, MemberError> {
        if KnownMembers::of(&self.data_dir)
            .is_some_and(|known| known.belongs_to(&hard_state) && known.is_alone())
        {
            return Err(MemberError::OnlyCopy(chain(damage)));
        }

        hard_state.lose_log();
        // The hard state comes first. Otherwise the node could vote with an empty log.
        hard_state.save(&self.files)?;
        let place = data_dir::set_aside(&self.data_dir)?;
        tracing::error!(
            damage = %chain(damage),
            kept = %place.display(),
            "THIS NODE'S FILES ARE DAMAGED. They were moved aside, and the node copies everything \
             from the other nodes. It does not vote before that"
        );
        Ok(hard_state)
    }

    /// Starts Raft on the files that the shard has opened. `wake` notifies the shard of committed
    /// entries.
    pub(crate) fn start(
        &self,
        hard_state: HardState,
        opened: Opened,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Result<Link, MemberError> {
        let Opened { store, journal, last, format } = opened;
        let applied_state = AppliedState::of(&store)
            .map_err(|error| MemberError::HardState(Box::new(error)))?
            .unwrap_or_default();
        let last = last.map_or(applied_state.last.max(hard_state.purged), |(term, index)| {
            Some(super::raft::record::log_id(term, index))
        });
        if hard_state.cluster_id.is_none() {
            tracing::info!(
                "this node waits until it is added to a cluster: `qwer-q cluster add \
                 {}=HOST:PORT` at the leader",
                hard_state.node_id
            );
        }

        self.identity.time.restore(hard_state.wall_offset);
        let applied = next(applied_state.last);
        let name = hard_state.cluster_id.clone().unwrap_or_default();
        let io = |error: std::io::Error| MemberError::HardState(Box::new(error));
        let log = Log::start(journal, self.files.clone(), hard_state, last, applied).map_err(io)?;
        let flags = Arc::new(NodeFlags::new(&log.hard_state()));
        flags.applied.store(applied, Ordering::Release);
        flags.format.store(format.0, Ordering::Release);
        let lease = Arc::new(Lease::new(self.config.node_id, self.config.election_timeout));
        let queue = ApplyQueue::new(wake);
        let task = Task {
            name,
            reserve: Arc::clone(&self.reserve),
            data_dir: self.data_dir.clone(),
            identity: Arc::clone(&self.identity),
            log: log.clone(),
            lease: Arc::clone(&lease),
            flags: Arc::clone(&flags),
            queue: Arc::clone(&queue),
            changes: Arc::clone(&self.changes),
            view: Arc::clone(&self.view),
        };
        let listener = self.listener.try_clone().map_err(io)?;
        let machine = StateMachine::new(log.clone(), Arc::clone(&queue), store);
        let (stop, stopped) = oneshot::channel();
        let (started, raft) = std::sync::mpsc::channel();
        let run = move || task.run(listener, machine, &started, stopped);
        let thread = std::thread::Builder::new().name("raft".to_owned()).spawn(run).map_err(io)?;
        let raft = raft
            .recv()
            .map_err(|_| MemberError::Raft("its thread exited".to_owned()))?
            .map_err(MemberError::Raft)?;
        Ok(Link {
            raft,
            log,
            queue,
            lease,
            flags,
            time: Arc::clone(&self.identity.time),
            applied_state,
            segment: 0,
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

/// The log id before a cluster's first entry: the end of the standalone broker's journal.
fn founding(applied: Applied) -> LogId {
    super::raft::record::log_id(0, applied.index)
}

/// The state of the node's Raft thread.
struct Task {
    name: String,
    reserve: Arc<Reserve>,
    data_dir: PathBuf,
    identity: Arc<Identity>,
    log: Log<DiskFiles>,
    lease: Arc<Lease>,
    flags: Arc<NodeFlags>,
    queue: Arc<ApplyQueue>,
    changes: Arc<tokio::sync::Mutex<mpsc::UnboundedReceiver<ChangeRequest>>>,
    view: Arc<View>,
}

impl Task {
    fn run(
        self,
        listener: TcpListener,
        machine: StateMachine,
        started: &std::sync::mpsc::Sender<Result<RaftHandle, String>>,
        stopped: oneshot::Receiver<()>,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => return drop(started.send(Err(error.to_string()))),
        };
        runtime.block_on(async {
            let route = TcpRoute::maker(&self.identity, &self.log, &self.lease);
            let peers = Peers { log: self.log.clone(), lease: Arc::clone(&self.lease), route };
            let settings = Arc::new(config(&self.name));
            let raft = openraft::Raft::new(
                self.identity.node_id,
                settings,
                peers,
                self.log.clone(),
                machine,
            )
            .await;
            let raft = match raft {
                Ok(raft) => raft,
                Err(error) => return drop(started.send(Err(chain(&error)))),
            };
            let running = Running {
                metrics: raft.metrics(),
                log: self.log.clone(),
                lease: Arc::clone(&self.lease),
                flags: Arc::clone(&self.flags),
            };
            *self.view.lock() = Some(running);
            let _ = started.send(Ok(raft.clone()));
            self.run_background_tasks(listener, &raft, stopped).await;
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "Raft did not shut down cleanly");
            }
        });
    }

    /// Runs all tasks other than Raft itself, until the node stops.
    async fn run_background_tasks(
        &self,
        listener: TcpListener,
        raft: &RaftHandle,
        stopped: oneshot::Receiver<()>,
    ) {
        let listener = listener
            .set_nonblocking(true)
            .and_then(|()| tokio::net::TcpListener::from_std(listener));
        let listener = match listener {
            Ok(listener) => listener,
            Err(error) => {
                tracing::error!(%error, "cannot listen for peer connections");
                self.flags.failed.store(true, Ordering::Release);
                return self.queue.nudge();
            }
        };
        let (replaced, mut was_replaced) = mpsc::unbounded_channel();
        let server = Arc::new(Server {
            identity: Arc::clone(&self.identity),
            raft: raft.clone(),
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
            flags: Arc::clone(&self.flags),
            queue: Arc::clone(&self.queue),
            data_dir: self.data_dir.clone(),
            replaced,
            since: Instant::now(),
            receiving: tokio::sync::Mutex::default(),
            reserve: Arc::clone(&self.reserve),
            ended: tokio::sync::RwLock::new(false),
        });
        let manager = MembershipManager {
            data_dir: self.data_dir.clone(),
            known: tokio::sync::Mutex::new(KnownMembers::of(&self.data_dir)),
            identity: Arc::clone(&self.identity),
            raft: raft.clone(),
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
            flags: Arc::clone(&self.flags),
            queue: Arc::clone(&self.queue),
            status: {
                let view = Arc::clone(&self.view);
                let identity = Arc::clone(&self.identity);
                Box::new(move || view.status(&identity))
            },
        };
        let watch = Watch {
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
            flags: Arc::clone(&self.flags),
            queue: Arc::clone(&self.queue),
            segments_kept: SEGMENTS_KEPT,
        };
        let heartbeats = Arc::new(Heartbeats {
            identity: Arc::clone(&self.identity),
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
        });
        let everything = async {
            tokio::join!(
                serve(&listener, server),
                heartbeats.beat(),
                self.identity.time.keep_saved(&self.log, &self.lease),
                watch.follow(raft),
                election::watch(raft, &self.log, &self.flags, &self.lease, |id, address, last| {
                    let identity = Arc::clone(&self.identity);
                    let cluster = self.log.hard_state().cluster_id;
                    async move { pre_vote(&identity, cluster, id, &address.raft, last).await.ok() }
                }),
                async {
                    let mut recovered_as = self.identity.recovered_as.subscribe();
                    let cluster = recovered_as
                        .wait_for(Option::is_some)
                        .await
                        .ok()
                        .and_then(|cluster| cluster.clone());
                    if let Some(cluster) = cluster {
                        // A failed log stops the node as well.
                        let _ = superseded::supersede(
                            &self.log,
                            &self.flags,
                            &self.queue,
                            Successor::Recovered(cluster),
                        )
                        .await;
                    }
                },
                async {
                    let mut changes = self.changes.lock().await;
                    change_members(&manager, &mut changes).await;
                },
                async {
                    let mut synced = self.log.synced();
                    if synced.wait_for(|synced| *synced == Synced::Failed).await.is_ok() {
                        self.flags.failed.store(true, Ordering::Release);
                        self.queue.nudge();
                    }
                },
                async {
                    if was_replaced.recv().await.is_some() {
                        self.flags.replaced.store(true, Ordering::Release);
                        self.queue.nudge();
                    }
                }
            )
        };
        tokio::select! {
            _ = everything => {}
            () = pass_on_refusals(&self.identity, || self.view.status(&self.identity), stopped) => {}
        }
    }
}

impl View {
    fn status(&self, identity: &Identity) -> ClusterStatus {
        let node_id = identity.node_id;
        let running = self.lock().clone();
        let waits = self.waits.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(Running { metrics, log, lease, flags }) = running else {
            return unknown(node_id, waits.as_ref());
        };

        let metrics = metrics.borrow_watched().clone();
        let hard_state = log.hard_state();
        let now = Moment::now();
        let state = State::of(&log, &flags, &lease);
        let serves = state.capabilities().serves && flags.serving.load(Ordering::Acquire) != 0;

        // A silent leader is not reported, because clients would wait for it.
        let leader = metrics.current_leader.filter(|leader| {
            if *leader == node_id { serves } else { flags.promise.has_recent_leader() }
        });
        let last_log_index = metrics.last_log_index.map_or(0, |index| index + 1);
        let membership = metrics.membership_config.membership();
        let voters = super::membership::voters::shown(membership);
        let role = match metrics.state {
            ServerState::Leader if serves => Role::Leader,
            ServerState::Leader | ServerState::Candidate => Role::Candidate,
            ServerState::Learner if voters.contains(&node_id) => Role::Follower,
            ServerState::Learner => Role::Learner,
            ServerState::Follower | ServerState::Shutdown => Role::Follower,
        };
        let member = |(id, address): (&u64, &Address)| {
            let voter = voters.contains(id);
            let matched = metrics
                .replication
                .as_ref()
                .filter(|_| serves)
                .and_then(|nodes| nodes.get(id))
                .copied()
                .flatten();
            let matched_index = match *id == node_id && serves {
                true => Some(last_log_index),
                false => matched.map(|matched| matched.index + 1),
            };
            let contact = lease
                .last_contact(*id)
                .filter(|_| serves && *id != node_id)
                .map(|at| now.since(at));
            Member {
                id: *id,
                raft_address: address.raft.clone(),
                client_address: address.client.clone(),
                http_address: address.http.clone(),
                voter,
                role: if *id == node_id {
                    Some(role)
                } else if leader == Some(*id) {
                    Some(Role::Leader)
                } else if !voter {
                    Some(Role::Learner)
                } else {
                    leader.map(|_| Role::Follower)
                },
                matched_index,
                lag: matched_index.map(|matched| last_log_index.saturating_sub(matched)),
                last_contact_ms: contact
                    .map(|contact| u64::try_from(contact.as_millis()).unwrap_or(u64::MAX)),
                missing_bytes: if *id == node_id {
                    flags.missing_bytes.load(Ordering::Acquire)
                } else {
                    lease.missing_bytes(*id)
                },
                format: if *id == node_id {
                    Some(Format::NEWEST.0)
                } else {
                    identity.formats.of(*id)
                },
            }
        };
        let transfer = flags
            .transfer
            .recent()
            .filter(|it| leader.is_none() || it.term >= metrics.current_term);
        let names = membership.nodes().filter_map(|(id, node)| Some((*id, node.name.clone()?)));
        let details = Details {
            successor: transfer.map(|notice| notice.successor),
            expects_leader: !serves
                && (transfer.is_some() || expects_leader(state, leader, &flags.promise)),
            disks: lease.disk_reports(now),
            clock_skews: identity.time.skews(node_id, |id| membership.get_node(&id).is_some()),
            names: names.collect(),
        };
        let invited = hard_state.invited.iter().map(|(id, _)| *id);
        let waits =
            BootstrapWait::for_majority(&voters, invited.filter(|id| self.peers.contains(id)));
        let applied_index = flags.applied.load(Ordering::Acquire);
        ClusterStatus {
            cluster_id: hard_state.cluster_id.unwrap_or_default(),
            node_id,
            role,
            term: metrics.current_term,
            leader,
            last_log_index,
            last_log_term: log.last().map_or(0, |last| last.leader_id.term),
            committed_index: applied_index
                .max(metrics.last_applied.map_or(0, |last| last.index + 1)),
            applied_index,
            announced: flags.announced(),
            is_current: serves || flags.readiness.is_current(),
            data_format: Format(flags.format.load(Ordering::Acquire)),
            snapshot_index: metrics.snapshot.map_or(0, |last| last.index + 1),
            purged_index: metrics.purged.map_or(0, |last| last.index + 1),
            healing: hard_state.healing.is_some(),
            waits: waits.as_ref().map(BootstrapWait::text),
            state: Some(state),
            members: membership.nodes().map(member).collect(),
            details,
        }
    }
}

fn unknown(node_id: u64, waits: Option<&BootstrapWait>) -> ClusterStatus {
    ClusterStatus {
        cluster_id: String::new(),
        node_id,
        role: Role::Follower,
        term: 0,
        leader: None,
        last_log_index: 0,
        last_log_term: 0,
        committed_index: 0,
        applied_index: 0,
        announced: Announced::default(),
        is_current: false,
        data_format: Format::FIRST,
        snapshot_index: 0,
        purged_index: 0,
        healing: false,
        waits: waits.map(BootstrapWait::text),
        state: None,
        members: Vec::new(),
        details: Details::default(),
    }
}
