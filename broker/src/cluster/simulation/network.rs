//! The simulated network between nodes and clients. It delays, drops, duplicates and reorders
//! messages, and its links fail in one or both directions. Peer messages use the encoding of
//! `network/` and are handled by `rpc.rs`. Log entries travel over the ordered connections of
//! `replication.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use qwerq_storage::store::Applied;
use tokio::sync::oneshot;

use super::connection::ClientPort;
use super::ledger::Ledger;
use super::replication::{self, FollowerAnswers, LeaderRequests};
use super::runtime::{WORLD, dice, sleep, spawn_on, up_to};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::rejoin;
use crate::cluster::network::append;
use crate::cluster::raft::apply_queue::ApplyQueue;
use crate::cluster::raft::lease::{LeaderInfo, Lease};
use crate::cluster::raft::log::Log;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::peer::Route;
use crate::cluster::raft::record;
use crate::cluster::raft::rpc;
use crate::cluster::raft::snapshot::{self, Incoming};
use crate::cluster::raft::stream::Connection;
use crate::cluster::raft::transfer::{self, Notice, Transport};
use crate::cluster::raft::types::{
    AppendResponse, LogId, RaftHandle, Snapshot, SnapshotMeta, Vote, VoteRequest, VoteResponse,
};
use crate::cluster::time::{ClockReport, ClusterTime};
use crate::files::DiskFiles;

/// The handles of a running node.
#[derive(Clone)]
pub(super) struct End {
    pub(super) raft: RaftHandle,
    pub(super) log: Log<DiskFiles>,
    pub(super) lease: Arc<Lease>,
    pub(super) flags: Arc<NodeFlags>,
    pub(super) time: Arc<ClusterTime>,
    pub(super) queue: Arc<ApplyQueue>,
    /// The directory in which a snapshot is assembled.
    pub(super) incoming: PathBuf,
    pub(super) port: ClientPort,
}

/// How links behave.
#[derive(Debug, Clone)]
pub(super) struct NetworkFaults {
    /// The percentage of messages that are lost.
    pub(super) loss: usize,
    /// The percentage of requests that arrive twice.
    pub(super) repeats: usize,
    /// The usual maximum delay, in milliseconds.
    pub(super) delay_ms: usize,
    /// The links that drop everything, as (from, to).
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Nodes whose own requests are dropped. They still receive and answer the requests of others.
    pub(super) mute: BTreeSet<u64>,
}

impl NetworkFaults {
    pub(super) fn fair() -> NetworkFaults {
        NetworkFaults {
            loss: 0,
            repeats: 0,
            delay_ms: 2,
            cut: BTreeSet::new(),
            mute: BTreeSet::new(),
        }
    }
}

/// A handle to the network. Clones share the same network.
#[derive(Clone)]
pub(super) struct Net {
    inner: Arc<Mutex<Inner>>,
    pub(super) ledger: Ledger,
}

struct Inner {
    faults: NetworkFaults,
    ends: BTreeMap<u64, End>,
}

pub(super) type Reply<A> = Pin<Box<dyn Future<Output = Option<A>> + Send>>;

impl Net {
    pub(super) fn new(ledger: Ledger) -> Net {
        Net {
            inner: Arc::new(Mutex::new(Inner {
                faults: NetworkFaults::fair(),
                ends: BTreeMap::new(),
            })),
            ledger,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap()
    }

    pub(super) fn set_faults(&self, faults: NetworkFaults) {
        self.lock().faults = faults;
    }

    pub(super) fn faults(&self) -> NetworkFaults {
        self.lock().faults.clone()
    }

    pub(super) fn plug(&self, node: u64, end: End) {
        self.lock().ends.insert(node, end);
    }

    pub(super) fn unplug(&self, node: u64) {
        let gone = self.lock().ends.remove(&node);
        drop(gone);
    }

    pub(super) fn end(&self, node: u64) -> Option<End> {
        self.lock().ends.get(&node).cloned()
    }

    pub(super) fn nodes(&self) -> Vec<u64> {
        self.lock().ends.keys().copied().collect()
    }

    pub(super) fn is_cut(&self, from: u64, to: u64) -> bool {
        self.lock().faults.cut.contains(&(from, to))
    }

    /// Returns the delay of a message, or `None` if it is lost.
    pub(super) fn travels(&self, from: u64, to: u64) -> Option<Duration> {
        let faults = self.faults();
        let lost = faults.cut.contains(&(from, to)) || dice(|rng| rng.percent(faults.loss));
        let slow = dice(|rng| rng.percent(3));
        (!lost).then(|| up_to(0, if slow { faults.delay_ms * 20 } else { faults.delay_ms }))
    }

    /// Delivers a message to a node and runs `arrive` there. If the message is lost, `arrive` is
    /// dropped.
    fn carry(
        &self,
        from: u64,
        to: u64,
        arrive: impl FnOnce(End) -> Option<Reply<()>> + Send + 'static,
    ) {
        let Some(delay) = self.travels(from, to) else { return };
        let net = self.clone();
        spawn_on(WORLD, async move {
            sleep(delay).await;
            if net.is_cut(from, to) {
                return;
            }
            // A node that is about to restart answers nothing.
            if let Some(end) = net.end(to).filter(|end| !end.flags.replaced.load(Ordering::Acquire))
                && let Some(work) = arrive(end)
            {
                spawn_on(to, async move {
                    // A missing answer shows at the sender.
                    let _ = work.await;
                });
            }
        });
    }

    /// Delivers an answer to the node that sent the request.
    pub(super) fn carry_back<A: Send + 'static>(
        &self,
        from: u64,
        to: u64,
        answer: A,
        give: impl FnOnce(A) + Send + 'static,
    ) {
        let Some(delay) = self.travels(from, to) else { return };
        let net = self.clone();
        spawn_on(WORLD, async move {
            sleep(delay).await;
            if !net.is_cut(from, to) {
                give(answer);
            }
        });
    }

    /// Sends a request and returns the answer. Fails after a delay if either is lost.
    pub(super) async fn ask<Q, A>(
        &self,
        from: u64,
        to: u64,
        request: Q,
        answer: fn(End, Q) -> Reply<A>,
    ) -> io::Result<A>
    where
        Q: Clone + Send + 'static,
        A: Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let sender = Arc::new(Mutex::new(Some(sender)));
        let faults = self.faults();
        let times = match faults.mute.contains(&from) {
            true => 0,
            false => 1 + usize::from(dice(|rng| rng.percent(faults.repeats))),
        };
        for _ in 0..times {
            let net = self.clone();
            let sender = Arc::clone(&sender);
            let request = request.clone();
            self.carry(from, to, move |end| {
                let reply = answer(end, request);
                Some(Box::pin(async move {
                    let answer = reply.await?;
                    let sender = sender.lock().unwrap().take()?;
                    net.carry_back(to, from, answer, move |answer| drop(sender.send(answer)));
                    Some(())
                }))
            });
        }

        drop(sender);
        match receiver.await {
            Ok(answer) => Ok(answer),
            Err(_) => {
                sleep(up_to(20, 200)).await;
                Err(io::ErrorKind::ConnectionReset.into())
            }
        }
    }

    /// Asks a node whether it would vote for this one, whose log ends with `last`.
    pub(super) async fn pre_vote(self, from: u64, to: u64, last: Option<LogId>) -> Option<bool> {
        self.ask(from, to, (from, last), answer_pre_vote).await.ok()
    }

    /// Sends heartbeats whenever the node leads, like `network/heartbeat.rs`.
    pub(super) async fn send_heartbeats(self, node: u64, end: End) {
        loop {
            sleep(end.lease.heartbeat_interval()).await;
            let Some(vote) = rpc::heartbeat_vote(&end.log, &end.lease) else {
                continue;
            };
            for target in end.lease.members().into_keys().filter(|id| *id != node) {
                let lease = Arc::clone(&end.lease);
                let time = Arc::clone(&end.time);
                let route = SimRoute { node, target, net: self.clone(), lease, time };
                spawn_on(node, route.send_heartbeat(vote));
            }
        }
    }

    /// Returns a node's client port after the network delay, or `None` if the node is unreachable.
    pub(super) async fn reach(&self, node: u64) -> Option<ClientPort> {
        sleep(self.travels(WORLD, node)?).await;
        if self.is_cut(WORLD, node) {
            return None;
        }
        self.end(node).filter(|end| !end.flags.replaced.load(Ordering::Acquire)).map(|end| end.port)
    }
}

/// Sends the requests of a node's leadership transfer.
#[derive(Clone)]
pub(super) struct Sender {
    pub(super) node: u64,
    pub(super) net: Net,
}

impl Transport for Sender {
    async fn notify(self, to: u64, notice: Notice) -> Option<bool> {
        self.net.ask(self.node, to, notice, answer_notice).await.ok()
    }

    async fn tell_to_elect(self, to: u64) -> io::Result<()> {
        self.net.ask(self.node, to, (), answer_elect).await
    }
}

fn answer_notice(end: End, notice: Notice) -> Reply<bool> {
    Box::pin(async move { Some(transfer::receive(&end.log, &end.flags, notice)) })
}

fn answer_elect(end: End, (): ()) -> Reply<()> {
    Box::pin(async move {
        if end.log.is_healing() { None } else { rpc::elect(&end.raft, &end.flags).await.ok() }
    })
}

/// The way from one node to another.
#[derive(Clone)]
pub(super) struct SimRoute {
    pub(super) node: u64,
    pub(super) target: u64,
    pub(super) net: Net,
    pub(super) lease: Arc<Lease>,
    pub(super) time: Arc<ClusterTime>,
}

impl SimRoute {
    pub(super) fn sends<T>(&self, sent: T) -> FromLeader<T> {
        let led = self.lease.led(Moment::now());
        FromLeader { led, clock: self.time.report(), net: self.net.clone(), sent }
    }

    /// Records what the answer to a request that was sent at `sent` tells about its node.
    pub(super) fn note(&self, answer: &Appended, sent: Moment) {
        self.time.note(self.target, Some(answer.clock));
        self.lease.note_low_disk(self.target, answer.is_low, sent);
    }

    async fn send_heartbeat(self, vote: Vote) {
        let request = self.sends(Bytes::from(append::encode(&rpc::heartbeat(vote)).concat()));
        let sent = Moment::now();
        if let Ok(answer) = self.net.ask(self.node, self.target, request, answer_append).await {
            self.note(&answer, sent);
            rpc::appended(&self.lease, vote.leader_id.term, self.target, sent, answer.response);
        }
    }
}

/// The answer to AppendEntries.
pub(super) struct Appended {
    pub(super) response: AppendResponse,
    is_low: bool,
    clock: ClockReport,
}

/// A leader's request, with the data of its handshake and its clocks.
#[derive(Clone)]
pub(super) struct FromLeader<T> {
    led: LeaderInfo,
    clock: ClockReport,
    net: Net,
    sent: T,
}

impl<T> FromLeader<T> {
    /// Lets an empty node learn the current term first, as `network/server.rs` does.
    async fn let_learn(&self, end: &End) -> Option<()> {
        let own = end.log.hard_state().node_id;
        let asked = |id, _| {
            let net = self.net.clone();
            async move { net.ask(own, id, rejoin::term_query(), answer_vote).await.ok() }
        };
        rejoin::learn(&end.raft, &end.log, Some(&self.led), asked).await.ok()
    }
}

/// Handles AppendEntries.
pub(super) fn answer_append(end: End, request: FromLeader<Bytes>) -> Reply<Appended> {
    Box::pin(async move {
        request.let_learn(&end).await?;
        let leader_clock = request.clock;
        let timeout = request.led.election_timeout();
        let request = append::decode(request.sent).expect("it comes as it was sent");
        if rpc::is_heartbeat(&request) {
            end.time.follow(leader_clock);
        }
        let response = rpc::append(&end.raft, &end.log, &end.flags, request, timeout).await.ok()?;
        let is_low = end.flags.low.load(Ordering::Acquire);
        Some(Appended { response, is_low, clock: end.time.report() })
    })
}

fn answer_vote(end: End, request: VoteRequest) -> Reply<VoteResponse> {
    Box::pin(
        async move { rpc::vote(&end.raft, &end.log, &end.flags, &end.lease, request).await.ok() },
    )
}

/// Answers a request for a vote, with the clocks that a real connection's handshake carries.
fn answer_candidate(end: End, request: VoteRequest) -> Reply<(ClockReport, VoteResponse)> {
    Box::pin(async move { Some((end.time.report(), answer_vote(end, request).await?)) })
}

fn answer_pre_vote(end: End, (from, last): (u64, Option<LogId>)) -> Reply<bool> {
    Box::pin(async move { Some(rpc::pre_vote(&end.log, &end.flags, &end.lease, from, last)) })
}

/// A snapshot in transit.
#[derive(Clone)]
struct SentSnapshot {
    vote: Vote,
    meta: SnapshotMeta,
    chunks: Arc<Vec<Vec<u8>>>,
}

/// Receives a snapshot, as `network/server.rs` does.
fn answer_snapshot(end: End, request: FromLeader<SentSnapshot>) -> Reply<Vote> {
    Box::pin(async move {
        request.let_learn(&end).await?;
        let sent_snapshot = request.sent;
        let vote = end.raft.metrics().borrow_watched().vote;
        let last = sent_snapshot.meta.last_log_id.expect("a snapshot of something");
        let wanted = sent_snapshot.vote >= vote && !end.log.holds(last).await.ok()?;
        if !wanted || end.flags.replaced.load(Ordering::Acquire) {
            return Some(vote);
        }

        if end.incoming.exists() {
            std::fs::remove_dir_all(&end.incoming).unwrap();
        }
        std::fs::create_dir_all(&end.incoming).unwrap();
        let mut incoming = Incoming::begin(&end.incoming).unwrap();
        for chunk in sent_snapshot.chunks.iter() {
            incoming.add(chunk).unwrap();
        }

        let applied =
            Applied { term: last.leader_id.term, index: record::journal_index(last.index), crc: 0 };
        incoming.finish(applied).unwrap();
        end.flags.replaced.store(true, Ordering::Release);
        end.queue.nudge();
        Some(vote)
    })
}

impl Route for SimRoute {
    type Requests = LeaderRequests;
    type Answers = FollowerAnswers;

    async fn connect(&self) -> io::Result<Connection<LeaderRequests, FollowerAnswers>> {
        replication::connect(self).await
    }

    async fn vote(&self, request: VoteRequest) -> io::Result<VoteResponse> {
        let (clock, response) =
            self.net.ask(self.node, self.target, request, answer_candidate).await?;
        self.time.note(self.target, Some(clock));
        Ok(response)
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> io::Result<Vote> {
        let Snapshot { meta, snapshot } = snapshot;
        let mut chunks = Vec::new();
        snapshot::each_chunk(&snapshot, |chunk| {
            chunks.push(chunk.expect("the store can be read"));
            true
        });
        drop(snapshot);
        self.net.ledger.note(
            self.node,
            format!("sends node {} a snapshot through {:?}", self.target, meta.last_log_id),
        );
        let sent = self.sends(SentSnapshot { vote, meta, chunks: Arc::new(chunks) });
        self.net.ask(self.node, self.target, sent, answer_snapshot).await
    }
}
