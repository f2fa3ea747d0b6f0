//! Shard startup: lock and open the store, load the rows, replay the journal after the last
//! checkpoint, and begin an epoch. In a cluster the journal is not replayed here, because Raft
//! determines how much of it is committed.

mod last_run;
pub(crate) mod protection;

use std::sync::mpsc::{Receiver, Sender};
use std::sync::{Arc, OnceLock};

use qwerq_contracts::registry::Registry;
use qwerq_core::{Body, Dispatch, Entry, Format, MessageIds, State};
use qwerq_storage::journal::{self, Journal, JournalError};
use qwerq_storage::store::{self, Applied, Checkpointer, Store, StoreError, StoreOptions};

use super::command::Command;
use super::commit::log::Log;
use super::connections::sessions::Sessions;
use super::fault::Fault;
use super::format::{RAISE_FORMAT, mark_newest, written_format};
use super::history::Recorder;
use super::leader::Leader;
use super::memory::Memory;
use super::monitoring::activity::Activities;
use super::monitoring::latencies::Latencies;
use super::monitoring::traces::Traces;
use super::replication::InCluster;
use super::replication::bootstrap::Bootstrap;
use super::storage::checkpoint::{Checkpoints, Syncs, generation_bytes_max};
use super::storage::free_space::FreeSpace;
use super::storage::payloads::Payloads;
use super::{Ended, Shard};
use crate::calls::Calls;
use crate::clock::Clock;
use crate::cluster::{self, AppliedState, Cluster, HardState, Link, MemberError, Node, Opened};
use crate::config::{Config, Durability};
use crate::files::{DiskFiles, Reserve};
use crate::limits::GENERATION_BYTES;
use crate::metrics::Metrics;
use crate::policies::Policies;
use crate::replay::checkpoint::{JournalPayloads, checkpoint_of};
use crate::replay::locations::Locations;
use crate::replay::{check_store_exists, load, replay};
use crate::runtime;
use crate::system::{memory, remote_file_system};
use crate::token::Tokens;
use crate::token_mark::TokenMark;
use crate::traces::Tracer;

/// Why a shard failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The store cannot be opened or read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The journal cannot be opened or read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The data directory cannot serve as the configured cluster node.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The settings would open a protected broker.
    #[error(transparent)]
    Unprotected(#[from] protection::Unprotected),
    /// The first commit failed, or the stored data is inconsistent.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl StartError {
    /// Whether the error is damage to files of which other nodes have copies.
    fn is_damage(&self) -> bool {
        match self {
            StartError::Store(error) => error.is_damage(),
            StartError::Journal(error) => error.is_damage(),
            StartError::Member(_) | StartError::Unprotected(_) | StartError::Fault(_) => false,
        }
    }
}

/// The configuration and components that the shard shares with the rest of the broker.
#[derive(Clone)]
pub(crate) struct ShardDeps {
    pub(crate) config: Arc<Config>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) policies: Arc<Policies>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) broker_id: Arc<OnceLock<String>>,
    pub(crate) tracer: Option<Arc<Tracer>>,
    /// The channel on which background threads send their results to the shard.
    pub(crate) to_shard: Sender<Command>,
    pub(crate) reserve: Arc<Reserve>,
    /// This shard's cluster node and the cluster handle. Both are `None` on a single broker.
    pub(crate) node: Option<Arc<Node>>,
    pub(crate) cluster: Option<Cluster>,
}

/// A data directory that is open.
struct Recovered {
    store: Arc<Store>,
    state: State,
    journal: Journal<DiskFiles>,
    locations: Locations,
    /// The bytes of the journal after the checkpoint.
    bytes: usize,
    /// The last entry of a cluster's log after the checkpoint.
    last: Option<(u64, u64)>,
}

/// The state and storage that a shard works on.
pub(super) struct Data {
    pub(super) store: Arc<Store>,
    pub(super) state: State,
    pub(super) payloads: Payloads,
    pub(super) checkpoints: Checkpoints,
    pub(super) log: Log,
}

/// The role in which a data directory is opened.
enum OpenAs<'a> {
    /// The data of a single broker.
    Alone,
    /// The data of a single broker that becomes the first node of a cluster. An interrupted startup
    /// may have begun that conversion already.
    Founder,
    /// The data of a member.
    Member(&'a HardState),
}

/// The result of startup.
pub(crate) enum Started {
    /// A shard that is ready to run.
    Shard(Box<Shard>),
    /// A node that has to ask the others first.
    Bootstrap(Bootstrap),
}

impl Started {
    /// Starts a shard, unless its node must first ask the others whether it may found a cluster.
    ///
    /// # Errors
    /// A [`StartError`], which names the file and what to do.
    pub(crate) fn start(
        deps: ShardDeps,
        commands: Receiver<Command>,
    ) -> Result<Started, StartError> {
        deps.reserve.make_room_to_start();
        store::Replacement::settle(&deps.config.data_dir)?;
        match deps.node.clone() {
            Some(node) if node.must_ask()? => {
                Ok(Started::Bootstrap(Bootstrap { deps, commands, node }))
            }
            _ => Shard::start(deps, commands).map(|shard| Started::Shard(Box::new(shard))),
        }
    }

    /// Runs until it is asked to stop.
    ///
    /// # Errors
    /// A [`Fault`], after which the process must exit. Nothing uncommitted has been acknowledged.
    pub(crate) fn run(self) -> Result<Ended, Fault> {
        match self {
            Started::Shard(shard) => shard.run(),
            Started::Bootstrap(bootstrap) => bootstrap.run(),
        }
    }
}

impl Shard {
    /// Opens the data directory and recovers the shard's state.
    ///
    /// # Errors
    /// A [`StartError`], which names the file and what to do.
    pub(crate) fn start(deps: ShardDeps, commands: Receiver<Command>) -> Result<Shard, StartError> {
        match deps.node.clone() {
            None => Shard::start_alone(deps, commands),
            Some(node) => Shard::start_member(deps, commands, &node),
        }
    }

    fn start_alone(deps: ShardDeps, commands: Receiver<Command>) -> Result<Shard, StartError> {
        let found = open(&deps, OpenAs::Alone)?;
        let mut shard = Shard::from_recovered(deps, commands, found, None)?;
        shard.planner().restore_contracts()?;
        if shard.state.format() < Format::NEWEST {
            shard.log.push(shard.clock.now(), RAISE_FORMAT);
        }
        let epoch = shard.state.epoch() + 1;
        shard.log.push(shard.clock.now(), Body::Epoch { epoch });
        shard.log.push(shard.clock.now(), Body::ClientsWatched);
        shard.propose_broker_id(shard.clock.now());
        shard.record_opening();
        shard.commit()?;
        shard.announce_broker_id();
        shard.leader.begin(&shard.state, Dispatch::new(&shard.state, runtime::random()));
        shard.view().await_responders();
        shard.begin_history("the broker started");
        Ok(shard)
    }

    fn start_member(
        deps: ShardDeps,
        commands: Receiver<Command>,
        node: &Node,
    ) -> Result<Shard, StartError> {
        // After a snapshot, the allocator must not keep the former state beside the new one.
        memory::trim();
        // A snapshot may be about to replace the files.
        deps.metrics.disk.forget_files();
        let hard_state = match node.prepare()? {
            Some(hard_state) => hard_state,
            None => begin_cluster(&deps, node)?,
        };
        let (hard_state, found) = match open(&deps, OpenAs::Member(&hard_state)) {
            Err(error) if error.is_damage() => {
                deps.metrics.disk.forget_files();
                let hard_state = node.heal(hard_state, &error)?;
                let found = open(&deps, OpenAs::Member(&hard_state))?;
                (hard_state, found)
            }
            found => (hard_state, found?),
        };
        Shard::from_recovered(deps, commands, found, Some((node, hard_state)))
    }

    fn from_recovered(
        deps: ShardDeps,
        commands: Receiver<Command>,
        found: Recovered,
        member: Option<(&Node, HardState)>,
    ) -> Result<Shard, StartError> {
        let Recovered { store, state, journal, locations, bytes, last } = found;
        let stored = store.reader().with_journal(JournalPayloads(journal.reader()));
        let payloads =
            Payloads::new(locations, journal.reader(), stored).with_prefetch(deps.to_shard.clone());
        let checkpointer = Checkpointer::start(
            Arc::clone(&store),
            JournalPayloads(journal.reader()),
            journal.background(),
        )?;

        // A cluster needs short generations, because a snapshot replaces the entries that its log
        // no longer has.
        let bytes_max =
            if member.is_some() { GENERATION_BYTES } else { generation_bytes_max(&store.room()?) };
        let checkpoints = Checkpoints::new(checkpointer, bytes, bytes_max);
        let (log, in_cluster) = match member {
            None => (Log::new(journal), None),
            Some((node, hard_state)) => {
                let log = Log::proposing(journal.batch_bytes_max());
                let to_shard = deps.to_shard.clone();
                let opened = Opened {
                    store: Arc::clone(&store),
                    journal,
                    last,
                    format: written_format(&state),
                };
                let link: Link = node
                    .start(hard_state, opened, move || drop(to_shard.send(Command::Committed)))?;
                (log, Some(InCluster::new(link)))
            }
        };
        let mut shard = Shard::new(
            deps,
            commands,
            Data { store, state, payloads, checkpoints, log },
            in_cluster,
        )?;
        shard.history = Recorder::load(&shard.deps.config.data_dir);
        Ok(shard)
    }

    /// Creates a shard that is not serving yet.
    pub(super) fn new(
        deps: ShardDeps,
        commands: Receiver<Command>,
        data: Data,
        in_cluster: Option<InCluster>,
    ) -> Result<Shard, StartError> {
        let Data { store, state, payloads, checkpoints, log } = data;
        state.check_invariants();
        deps.tokens.load(state.tokens());
        let latencies = Latencies::new(&deps.metrics);
        let room = store.room()?;
        let unstored_bytes = checkpoints.unstored_bytes();
        Ok(Shard {
            clock: Clock::after(&state),
            token_mark: TokenMark::at_start(&deps.config.data_dir, &state),
            // There is one shard.
            ids: MessageIds::of_shard(0),
            leader: Leader::empty(deps.config.commits),
            store,
            commands,
            state,
            log,
            payloads,
            checkpoints,
            sessions: Sessions::new(in_cluster.is_some()),
            scratch: Vec::new(),
            latencies,
            activities: Activities::default(),
            history: Recorder::default(),
            traces: Traces::new(deps.tracer.clone()),
            space: FreeSpace::new(room, unstored_bytes),
            memory: Memory::new(deps.config.memory_limit.get()),
            syncs: Syncs::new(),
            stopping: false,
            in_cluster: in_cluster.map(Box::new),
            replaced: false,
            deps,
        })
    }
}

/// Opens the store and the journal. In a cluster, the journal after the checkpoint is left to Raft.
fn open(deps: &ShardDeps, opening: OpenAs<'_>) -> Result<Recovered, StartError> {
    let config = &deps.config;
    if let Some(system) = remote_file_system(&config.data_dir) {
        tracing::warn!(
            data_dir = %config.data_dir.display(),
            system,
            "THE DATA DIRECTORY IS ON ANOTHER MACHINE: the store must not be used over a network, \
             and may be damaged. Use a local disk"
        );
    }

    check_store_exists(&config.data_dir)?;
    let store_options = StoreOptions { sync_delay: config.sync_delay, ..StoreOptions::default() };
    let store =
        Store::open_with_reserve(&config.data_dir.join("store"), store_options, &deps.reserve)?;
    let member = match opening {
        OpenAs::Alone if AppliedState::of(&store)?.is_some() => {
            return Err(MemberError::Member.into());
        }
        OpenAs::Founder if AppliedState::of(&store)?.is_some_and(|mark| !mark.is_first()) => {
            return Err(MemberError::NoVotes.into());
        }
        OpenAs::Alone | OpenAs::Founder => None,
        OpenAs::Member(hard_state) => Some(hard_state),
    };
    let mut state = load(&store)?;
    let files = DiskFiles::open(&config.data_dir.join("journal"))
        .map(|files| files.slowed(config.sync_delay).with_reserve(Arc::clone(&deps.reserve)))
        .map(|files| files.monitored(Arc::clone(&deps.metrics.disk)))
        .map_err(|source| Fault::Io {
            action: format!("opening {}", config.data_dir.join("journal").display()),
            source,
        })?;
    let mut options = journal::Options::new(u128::from_be_bytes(store.store_id()));
    options.durability = match config.durability {
        Durability::Fsync => journal::Durability::Fsync,
        Durability::Interval(_) => journal::Durability::Interval,
        Durability::None => journal::Durability::None,
    };
    options.has_begun = store.has_journal()?;
    options.slow_commits = Arc::clone(&deps.metrics.journal_slow_commits);
    options.keep_from = member.and_then(HardState::kept_from);
    options.kept = store.pinned_segments()?;
    let after = store.applied()?;
    let mut locations = Locations::default();
    let mut bytes = 0;
    let mut last = None;
    let journal = Journal::open(files, options, after, &mut |record| {
        if member.is_some() {
            last = Some(cluster::id_of(&record)?);
            return Ok(());
        }
        bytes += record.payload.len();
        replay(&mut state, &mut locations, &record)
    })?;
    protection::check_state(config, &state)?;
    protection::record(config)?;
    if member.is_some() {
        store.raise_format(Format::PREVIOUS)?;
    } else {
        mark_newest(&store)?;
    }
    if !store.has_journal()? {
        store.note_journal()?;
    }

    last_run::report(journal.last_shutdown());
    let store = Arc::new(compact_if_mostly_empty(deps, store, store_options, &journal)?);
    deps.reserve.refill();
    deps.metrics.disk.expect_same_file(config.data_dir.join("store").join(store::FILE));
    Ok(Recovered { store, state, journal, locations, bytes, last })
}

/// Compacts a mostly empty store to free disk space. If there is no space for a copy, the store
/// stays as it is.
fn compact_if_mostly_empty(
    deps: &ShardDeps,
    store: Store,
    options: StoreOptions,
    journal: &Journal<DiskFiles>,
) -> Result<Store, StoreError> {
    let data_dir = &deps.config.data_dir;
    if !store.is_mostly_empty()? {
        return Ok(store);
    }
    match store.compact(data_dir, JournalPayloads(journal.reader()), true, &mut |_| {}) {
        Ok(()) => tracing::info!("the store was mostly empty, and is compacted"),
        Err(error) => {
            tracing::warn!(%error, "the store is mostly empty, but compacting it at startup failed")
        }
    }
    drop(store);
    store::Replacement::settle(data_dir)?;
    Store::open_with_reserve(&data_dir.join("store"), options, &deps.reserve)
}

/// Turns a single broker's data, or an empty directory, into the first node of a cluster. A
/// checkpoint stores its state together with the first members, and the log begins after it. Every
/// step can be repeated after a crash.
fn begin_cluster(deps: &ShardDeps, node: &Node) -> Result<HardState, StartError> {
    let Recovered { store, mut state, mut journal, mut locations, .. } =
        open(deps, OpenAs::Founder)?;
    let last = journal.last();
    // The entry that precedes the cluster's log needs a non-zero index.
    let applied = if last.index == 0 { Applied { index: 1, ..last } } else { last };
    // The only member reads the newest format, so a new cluster begins behind the gate.
    state.apply(Entry { now: state.clock(), body: RAISE_FORMAT });
    let mut checkpoint = checkpoint_of(&mut state, &mut locations, applied);
    checkpoint.rows.push(node.first_mark(applied).row());
    // The log begins in a segment of its own, and the older ones are reused.
    store.copy_pinned(&JournalPayloads(journal.reader()))?;
    store.checkpoint(checkpoint, &JournalPayloads(journal.reader()))?;
    journal.restart_after(applied)?;
    journal.close()?;
    Ok(node.begin(applied)?)
}
