//! A simulated node: a disk that survives restarts, and the tasks that run while the node is up.
//! Startup mirrors `node.rs` and `shard/start/`: finish installing a snapshot, open the files,
//! heal, and resume from the start of the log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use qwerq_storage::journal::{self, Journal, JournalError, PipelinedSync};
use qwerq_storage::store::{Applied, Capacity, Store, StoreOptions};

use super::connection::ClientPort;
use super::network::{End, Net, SimRoute};
use super::runtime::{dice, on_node, random_duration, ring, sleep, spawn_on, up_to, wall_offset};
use super::shard::{Shown, Watched, checkpoint, deps, found, generation};
use crate::cluster::link::{Link, NodeFlags};
use crate::cluster::raft::applied_state::AppliedState;
use crate::cluster::raft::apply_queue::ApplyQueue;
use crate::cluster::raft::election;
use crate::cluster::raft::election_timeout::ElectionTimeout;
use crate::cluster::raft::hard_state::HardState;
use crate::cluster::raft::lease::Lease;
use crate::cluster::raft::log::{ManualWriter, Synced, next};
use crate::cluster::raft::peer::Peers;
use crate::cluster::raft::record;
use crate::cluster::raft::state_machine::StateMachine;
use crate::cluster::raft::types::{
    Address, LogId, Membership, RaftHandle, StoredMembership, config,
};
use crate::cluster::raft::watch::Watch;
use crate::cluster::time::{ClusterTime, WallOffset};
use crate::files::rng::Rng;
use crate::files::sim::SimFiles;
use crate::files::{DiskFiles, Files};
use crate::shard::{Command, Member};

/// The entry before a cluster's first.
const FOUNDING: Applied = Applied { term: 0, index: 1, crc: 0 };

/// Small, so that a run fills several of them. One turn must fit, with a large message of each
/// publisher.
const SEGMENT_BYTES: u32 = 12 << 10;

/// The shard's limit for a batch. No simulated batch comes near it, but the shard moves due messages
/// only if the largest possible one would fit.
const BATCH_BYTES_MAX: usize = 16 << 20;

fn room(is_low: bool) -> Capacity {
    Capacity {
        map_used: 0,
        map_bytes: 1 << 40,
        disk_free: if is_low { 1_000 << 20 } else { 1 << 40 },
        disk_bytes: 1 << 40,
    }
}

pub(super) fn store_options() -> StoreOptions {
    // The store is given a smaller segment size than the real one, so one large message is enough
    // to keep a segment.
    StoreOptions { map_bytes: 32 << 20, segment_bytes: 2 << 10, ..StoreOptions::default() }
}

/// A node and its disk.
pub(super) struct Node {
    pub(super) id: u64,
    net: Net,
    dir: PathBuf,
    hard_state: SimFiles,
    pub(super) journal: SimFiles,
    /// The record after which a new journal begins.
    begins_after: Option<Applied>,
    /// Its disk is slow.
    pub(super) slow: bool,
    /// The time that its disk adds to every write.
    pub(super) latency: Duration,
    /// Its disk hangs.
    pub(super) hangs: bool,
    /// Its disk is full except for the reserve.
    is_low: bool,
    /// Its setting at the next startup. `None` picks a random one at every startup.
    pub(super) election_timeout: Option<ElectionTimeout>,
    pub(super) up: Option<Up>,
}

type NumberedSync = (u64, PipelinedSync<<DiskFiles as Files>::File>);

/// The parts of a running node.
pub(super) struct Up {
    writer: Arc<Mutex<ManualWriter<DiskFiles>>>,
    busy: Arc<Mutex<bool>>,
    /// Whether the log overlaps its syncs. It changes now and then.
    overlaps: bool,
    /// The overlapped syncs that have not begun.
    syncs: Arc<Mutex<Vec<NumberedSync>>>,
    flags: Arc<NodeFlags>,
    shown: Arc<Mutex<Shown>>,
    store: Arc<Store>,
    /// Whether the node was still healing when the world last checked.
    healing: bool,
}

pub(super) fn address(node: u64) -> Address {
    Address { raft: format!("node-{node}"), ..Address::default() }
}

fn files() -> SimFiles {
    SimFiles::new(dice(Rng::next))
}

/// Favours the two extremes, between which a lease and a promise differ the most.
fn random_election_timeout() -> ElectionTimeout {
    let ms = dice(|rng| rng.pick(&[200, 200, 350, 600, 1_000, 1_000]));
    ElectionTimeout::from_millis(ms).expect("it is in range")
}

impl Node {
    /// A node with an empty disk.
    pub(super) fn new(id: u64, net: &Net, home: &std::path::Path) -> Node {
        let dir = home.join(format!("node-{id}"));
        let journal = files();
        net.ledger.durability(|durability| durability.replace(id, journal.clone()));
        Node {
            id,
            net: net.clone(),
            dir,
            hard_state: files(),
            journal,
            begins_after: None,
            slow: false,
            latency: Duration::ZERO,
            hangs: false,
            is_low: false,
            election_timeout: None,
            up: None,
        }
    }

    fn use_journal(&mut self, journal: SimFiles) {
        self.net.ledger.durability(|durability| durability.replace(self.id, journal.clone()));
        self.journal = journal;
    }

    /// Makes this node a founding member of a cluster.
    pub(super) fn found(&mut self, members: &BTreeSet<u64>) {
        let last = record::log_id(0, FOUNDING.index);
        let nodes: BTreeMap<u64, Address> = members.iter().map(|id| (*id, address(*id))).collect();
        let membership = Membership::from(nodes);
        let applied_state = AppliedState {
            last: Some(last),
            membership: StoredMembership::new(Some(last), membership),
        };
        std::fs::create_dir_all(self.dir.join("store")).unwrap();
        found(&self.dir.join("store"), &applied_state, FOUNDING);
        self.begins_after = Some(FOUNDING);
        let hard_state = HardState {
            cluster_id: Some("simulated".to_owned()),
            purged: Some(last),
            healing: None,
            // Real nodes join one by one, and learn the time from the first leader.
            wall_offset: Some(WallOffset { term: 0, ahead_ms: wall_offset(self.id) }),
            ..HardState::new(self.id)
        };
        hard_state.save(&self.hard_state).unwrap();
    }

    /// Replaces the store and the journal with a received snapshot, if there is one.
    fn settle(&mut self) {
        let incoming = self.dir.join("incoming");
        if !incoming.exists() {
            return;
        }
        let store = self.dir.join("store");
        if store.exists() {
            std::fs::remove_dir_all(&store).unwrap();
        }

        std::fs::rename(&incoming, &store).unwrap();
        let store = Store::open(&store, store_options()).unwrap();
        let applied = store.applied().unwrap();
        self.use_journal(files());
        self.begins_after = Some(applied);
        let mut hard_state =
            HardState::load(&self.hard_state).unwrap().unwrap_or_else(|| HardState::new(self.id));
        hard_state.purged = AppliedState::of(&store)
            .unwrap()
            .and_then(|applied_state| applied_state.last)
            .or(hard_state.purged);
        hard_state.save(&self.hard_state).unwrap();
        self.net.ledger.note(self.id, format!("takes over a snapshot through {}", applied.index));
        self.net.ledger.count(|covered| &mut covered.snapshots);
    }

    fn open(
        &self,
        hard_state: &HardState,
    ) -> Result<(Store, Journal<DiskFiles>, Option<LogId>), JournalError> {
        std::fs::create_dir_all(self.dir.join("store")).unwrap();
        let store = Store::open(&self.dir.join("store"), store_options()).unwrap();
        let mut options = journal::Options::new(u128::from(self.id));
        options.segment_bytes = SEGMENT_BYTES;
        options.keep_from = hard_state.kept_from();
        options.kept = store.pinned_segments().unwrap();

        // A journal that has been written to records its own beginning.
        let written = !self.journal.list().unwrap().is_empty();
        options.begins_after = self.begins_after.filter(|_| !written);
        let mut last = None;
        let journal = Journal::open(
            DiskFiles::from(self.journal.clone()),
            options,
            store.applied().unwrap(),
            &mut |entry| {
                last = Some(record::log_id_of(&entry)?);
                Ok(())
            },
        )?;
        Ok((store, journal, last))
    }

    /// Starts the node from the contents of its disk.
    pub(super) fn start(&mut self) {
        self.settle();
        let mut hard_state = match HardState::load(&self.hard_state).unwrap() {
            Some(hard_state) => hard_state,
            None => HardState::new(self.id),
        };
        let opened = match self.open(&hard_state) {
            Err(error) if error.is_damage() => {
                self.net.ledger.note(self.id, format!("is damaged and begins empty: {error}"));
                hard_state.lose_log();
                hard_state.save(&self.hard_state).unwrap();
                self.use_journal(files());
                self.begins_after = None;
                std::fs::remove_dir_all(self.dir.join("store")).unwrap();
                self.open(&hard_state)
            }
            opened => opened,
        };
        let (store, journal, last) = opened.unwrap();
        if !store.pinned_segments().unwrap().is_empty() {
            self.net.ledger.count(|covered| &mut covered.starts_with_kept);
        }

        let store = Arc::new(store);
        let applied_state = AppliedState::of(&store).unwrap().unwrap_or_default();
        let last = last.or_else(|| applied_state.last.max(hard_state.purged));
        let applied = next(applied_state.last);
        let healing = hard_state.healing.is_some();
        let time = Arc::new(ClusterTime::default());
        time.restore(hard_state.wall_offset);
        let reader = journal.reader();
        let (log, writer) =
            ManualWriter::open(journal, self.hard_state.clone().into(), hard_state, last, applied);
        let flags = Arc::new(on_node(self.id, || NodeFlags::new(&log.hard_state())));
        let timeout = self.election_timeout.unwrap_or_else(random_election_timeout);
        let lease = Arc::new(Lease::new(self.id, timeout));
        let (to_shard, commands) = channel();
        let port = ClientPort::new(self.id, to_shard.clone());
        let queue = ApplyQueue::new({
            let port = port.clone();
            move || port.put(Command::Committed)
        });
        let shown = Arc::new(Mutex::new(Shown::default()));
        store.simulate_room(room(self.is_low));
        let mut machine = StateMachine::new(log.clone(), Arc::clone(&queue), Arc::clone(&store));
        machine.witness = Box::new({
            let (node, ledger) = (self.id, self.net.ledger.clone());
            move |entry| ledger.applies(node, entry)
        });
        let deps = deps(self.id, &self.dir, to_shard, self.net.ledger.has_limits());
        let to_itself = SimRoute {
            node: self.id,
            target: self.id,
            net: self.net.clone(),
            lease: Arc::clone(&lease),
            time: Arc::clone(&time),
        };
        let route = move |target, _: &Address| SimRoute { target, ..to_itself.clone() };
        let peers = Peers { log: log.clone(), lease: Arc::clone(&lease), route };
        self.net.ledger.note(
            self.id,
            format!(
                "starts with {timeout:?} and its log through {last:?}{}",
                if healing { ", healing" } else { "" }
            ),
        );
        let up = Up {
            writer: Arc::new(Mutex::new(writer)),
            busy: Arc::default(),
            overlaps: dice(|rng| rng.percent(70)),
            syncs: Arc::default(),
            flags: Arc::clone(&flags),
            shown: Arc::clone(&shown),
            store: Arc::clone(&store),
            healing,
        };
        let id = self.id;
        let net = self.net.clone();
        let incoming = self.dir.join("incoming");
        spawn_on(id, async move {
            let settings = Arc::new(config("simulated"));
            let raft = match openraft::Raft::new(id, settings, peers, log.clone(), machine).await {
                Ok(raft) => raft,
                Err(error) => {
                    net.ledger.note(id, format!("does not start: {error}"));
                    return flags.failed.store(true, std::sync::atomic::Ordering::Release);
                }
            };
            let end = End {
                raft: raft.clone(),
                log: log.clone(),
                lease: Arc::clone(&lease),
                flags: Arc::clone(&flags),
                time: Arc::clone(&time),
                queue: Arc::clone(&queue),
                incoming,
                port: port.clone(),
            };
            spawn_on(id, net.clone().send_heartbeats(id, end.clone()));
            spawn_on(id, {
                let end = end.clone();
                async move { end.time.keep_saved(&end.log, &end.lease).await }
            });
            net.plug(id, end);
            spawn_on(id, observe(net.clone(), raft.clone()));
            let watch = Watch {
                log: log.clone(),
                lease: Arc::clone(&lease),
                flags: Arc::clone(&flags),
                queue: Arc::clone(&queue),
                segments_kept: 1,
            };
            spawn_on(id, {
                let raft = raft.clone();
                async move { watch.follow(&raft).await }
            });
            spawn_on(id, {
                let net = net.clone();
                let raft = raft.clone();
                let log = log.clone();
                let flags = Arc::clone(&flags);
                let lease = Arc::clone(&lease);
                async move {
                    election::watch(&raft, &log, &flags, &lease, |to, _, last| {
                        net.clone().pre_vote(id, to, last)
                    })
                    .await
                }
            });
            spawn_on(id, {
                let mut synced = log.synced();
                let flags = Arc::clone(&flags);
                let queue = Arc::clone(&queue);
                async move {
                    if synced.wait_for(|synced| *synced == Synced::Failed).await.is_ok() {
                        flags.failed.store(true, std::sync::atomic::Ordering::Release);
                        queue.nudge();
                    }
                }
            });
            let watched = Watched {
                node: id,
                ledger: net.ledger.clone(),
                flags: Arc::clone(&flags),
                port,
                shown,
            };
            let link = Link {
                raft,
                log,
                queue,
                lease,
                flags,
                time,
                applied_state,
                segment: 0,
                stop: None,
                thread: None,
            };
            let member = Member {
                store,
                journal: reader,
                batch_bytes_max: BATCH_BYTES_MAX,
                link,
                generation: generation(),
                checkpoint,
            };
            watched.run(member, deps, commands).await;
        });
        self.up = Some(up);
    }

    /// Kills the node. With `power`, unsynced writes may be lost.
    pub(super) fn crash(&mut self, power: bool) {
        self.net.unplug(self.id);
        super::runtime::kill(self.id);
        super::runtime::pause(self.id, false);
        self.up = None;
        for files in [&self.journal, &self.hard_state] {
            if power { files.power_loss() } else { files.kill() }
        }
    }

    /// Fills its disk or frees the space again. The shard detects the change by itself.
    pub(super) fn fill_disk(&mut self, is_low: bool) {
        self.is_low = is_low;
        if let Some(up) = &self.up {
            up.store.simulate_room(room(is_low));
        }
    }

    /// Replaces its disk with an empty one, as if a volume were not mounted.
    pub(super) fn lose_disk(&mut self) {
        self.hard_state = files();
        self.use_journal(files());
        self.begins_after = None;
        for part in ["store", "incoming"] {
            let path = self.dir.join(part);
            if path.exists() {
                std::fs::remove_dir_all(path).unwrap();
            }
        }
    }

    /// Flips bits in the journal. Returns false if there is no suitable place.
    pub(super) fn damage(&mut self) -> bool {
        // Damage to a message that stays in the journal is damage to the store. Startup does not
        // detect it, and the message is lost.
        if self.net.ledger.is_large() {
            return false;
        }

        let names: Vec<String> = self.journal.list().unwrap();
        let Some(name) = names.iter().max_by_key(|name| {
            self.journal.contents(name).iter().filter(|byte| **byte != 0).count()
        }) else {
            return false;
        };

        let end = self.journal.contents(name).iter().rposition(|byte| *byte != 0).unwrap_or(0);
        // Not in the last batch, which would be taken for a torn tail.
        if end < 2_000 {
            return false;
        }

        let at = dice(|rng| 200 + rng.below(end / 2));
        // Record what the node had synced before the damage.
        self.use_journal(self.journal.clone());
        self.journal.damage(name, |bytes| bytes[at] ^= 0x5a);
        true
    }

    /// Starts the next disk write if one is queued, and the syncs of earlier ones.
    pub(super) fn serve_disk(&mut self) {
        let (id, slow, latency) = (self.id, self.slow, self.latency);
        let Some(up) = self.up.as_mut().filter(|_| !self.hangs) else { return };
        let sync_time = || {
            let stalls = dice(|rng| rng.percent(2));
            latency + if slow { up_to(50, 700) } else { up_to(0, if stalls { 150 } else { 3 }) }
        };

        for (number, sync) in up.syncs.lock().unwrap().drain(..) {
            self.net.ledger.count(|covered| &mut covered.overlapped_syncs);
            let writer = Arc::clone(&up.writer);
            let takes = sync_time();
            // A simulated sync covers all writes so far, so later ones must have time to follow.
            let covers = random_duration(takes);
            spawn_on(id, async move {
                sleep(covers).await;
                let outcome = sync.run();
                sleep(takes.saturating_sub(covers)).await;
                writer.lock().unwrap().note_sync((number, outcome));
            });
        }

        let mut busy = up.busy.lock().unwrap();
        let overlaps = up.overlaps;
        if *busy || !up.writer.lock().unwrap().has_work(overlaps) {
            return;
        }

        *busy = true;
        up.overlaps ^= dice(|rng| rng.percent(2));
        let only_writes = overlaps && up.writer.lock().unwrap().appends_next();
        let takes = if only_writes { up_to(0, 1) } else { sync_time() };
        let writer = Arc::clone(&up.writer);
        let busy = Arc::clone(&up.busy);
        let syncs = Arc::clone(&up.syncs);
        spawn_on(id, async move {
            sleep(takes).await;
            syncs.lock().unwrap().extend(writer.lock().unwrap().work(overlaps));
            *busy.lock().unwrap() = false;
        });
    }

    /// The term in which Raft reports that it leads.
    pub(super) fn led(&self) -> Option<u64> {
        let term = self.up.as_ref()?.flags.led.load(std::sync::atomic::Ordering::Acquire);
        (term > 0).then_some(term)
    }

    /// Returns the observed state of its shard.
    pub(super) fn shown(&self) -> Shown {
        self.up.as_ref().map(|up| up.shown.lock().unwrap().clone()).unwrap_or_default()
    }

    /// Asks its shard for a fingerprint of its state.
    pub(super) fn ask_for_state(&self) {
        if let Some(up) = &self.up {
            up.shown.lock().unwrap().wants_state = true;
            ring(self.id);
        }
    }

    /// Returns the reason if its process exits by itself: its files failed, or a snapshot is about
    /// to replace them.
    pub(super) fn is_over(&self) -> Option<&'static str> {
        use std::sync::atomic::Ordering::Acquire;
        let up = self.up.as_ref()?;
        if self.journal.is_down() || self.hard_state.is_down() {
            return Some("crashes in the middle of a write");
        }
        if up.flags.failed.load(Acquire) {
            return Some("stops because its disk has failed");
        }
        up.flags.replaced.load(Acquire).then_some("starts anew from a snapshot")
    }

    pub(super) fn is_healing(&mut self) -> bool {
        let Some(up) = &mut self.up else { return false };
        if up.healing
            && let Some(end) = self.net.end(self.id)
            && !end.log.is_healing()
        {
            up.healing = false;
            self.net.ledger.note(self.id, "has healed");
            self.net.ledger.count(|covered| &mut covered.healed);
        }
        up.healing
    }
}

/// Counts purges.
async fn observe(net: Net, raft: RaftHandle) {
    let mut metrics = raft.metrics();
    let mut purged = None;
    loop {
        {
            let now = metrics.borrow_and_update();
            if now.purged > purged {
                purged = now.purged;
                net.ledger.count(|covered| &mut covered.purges);
            }
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
