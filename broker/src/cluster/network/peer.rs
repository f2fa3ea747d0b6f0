//! The client side of the protocol between nodes: openraft's RPCs, probes, pre-votes and leadership
//! transfer.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::error::{
    Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, Snapshot};
use qwerq_core::Format;
use rand::RngExt;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::append;
use super::frames::{
    Appended, Delegation, SnapshotEnd, SnapshotHead, SnapshotWanted, VERSION, Wire, begin, broken,
    end, json, kind,
};
use super::handshake::{Hello, Refused, Welcome};
use super::identity::Identity;
use crate::cluster::membership::rejoin;
use crate::cluster::raft::lease::{LeaderInfo, Lease};
use crate::cluster::raft::log::{Log, next};
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::rpc;
use crate::cluster::raft::snapshot;
use crate::cluster::raft::types::{Address, LogId, Raft, Vote};
use crate::files::Files;
use crate::limits::{NODE_FRAME_BYTES_MAX, SNAPSHOT_CHUNK_TIMEOUT};

/// How long a connection may take to be made.
const CONNECT: Duration = Duration::from_secs(1);

/// How long a part of a request with entries may take to be sent, and then the answer, before the
/// connection counts as lost.
const APPEND: Duration = Duration::from_secs(4);

/// The send buffer of a replication connection. More would fill the buffers of a slow link, and
/// delay heartbeats.
const LOG_BUFFER_BYTES: u32 = 512 << 10;

/// The first and the longest backoff for an unreachable node.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The pause before a node that has no room for a snapshot is asked again.
const ROOM_PAUSE: Duration = Duration::from_secs(5);

type Failure<E> = RPCError<u64, Address, E>;

/// Makes openraft's connections.
pub(crate) struct Dialler<F: Files> {
    pub(crate) identity: Arc<Identity>,
    pub(crate) log: Log<F>,
    pub(crate) lease: Arc<Lease>,
}

impl<F: Files> RaftNetworkFactory<Raft> for Dialler<F> {
    type Network = Peer<F>;

    async fn new_client(&mut self, target: u64, node: &Address) -> Peer<F> {
        Peer {
            identity: Arc::clone(&self.identity),
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
            target,
            address: node.raft.clone(),
            wire: None,
            in_flight: None,
        }
    }
}

/// Another node, and a connection to it while there is one.
pub(crate) struct Peer<F: Files> {
    identity: Arc<Identity>,
    log: Log<F>,
    lease: Arc<Lease>,
    target: u64,
    address: String,
    /// Taken out during a request, so that a cancelled request closes the connection.
    wire: Option<Wire>,
    /// Entries that are being sent.
    in_flight: Option<InFlight>,
}

/// An APPEND in flight. openraft times out after one heartbeat interval and repeats the request,
/// but large entries and slow disks take longer. So a task finishes the request, and the next
/// attempt takes its answer.
struct InFlight {
    request: RequestKey,
    sent: Moment,
    task: JoinHandle<(Option<Wire>, io::Result<Bytes>)>,
}

/// Identifies a request: the vote, `prev_log_id`, and the id of the last entry.
type RequestKey = (Vote, Option<LogId>, Option<LogId>);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What a connection is for.
pub(super) enum Purpose {
    /// Only the handshake.
    Probe,
    /// Single requests.
    Request,
    /// Replication by the leader of this cluster.
    Log(LeaderInfo),
}

/// Connects to a node, and runs the handshake.
pub(super) async fn dial(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    purpose: Purpose,
) -> io::Result<(Wire, Welcome)> {
    let address = identity.addresses.of(to, address);
    let address = address.as_str();
    let greeted = async {
        let is_for_log = matches!(purpose, Purpose::Log(_));
        let connect = || async move {
            if is_for_log {
                connect_for_log(address).await
            } else {
                TcpStream::connect(address).await
            }
        };
        let mut wire = Wire::to(identity, to, address, connect).await?;
        let token =
            identity.token.as_ref().map_or_else(String::new, |token| token.expose().to_owned());
        let probe = matches!(purpose, Purpose::Probe);
        let leads = if let Purpose::Log(led) = purpose { Some(led) } else { None };
        let own_address = Some(identity.address.clone());
        let hello = Hello {
            version: VERSION,
            // A node that probes its own address must not look like a duplicate id.
            from: if to == identity.node_id { 0 } else { identity.node_id },
            to,
            cluster,
            token,
            probe,
            format: Format::NEWEST.0,
            leads,
            address: own_address,
        };
        wire.send_json(kind::HELLO, &hello).await?;
        let answer = wire.expect(kind::WELCOME).await;
        if let Some(refused) = answer.as_ref().err().and_then(Refused::of) {
            if identity.log_throttle.allows(&format!("refused by {to}: {refused}")) {
                tracing::warn!(node = to, address, "a peer refused this node: {refused}");
            }
            if refused.recovered_as.is_some() {
                identity.recovered_as.send_replace(refused.recovered_as.clone());
            }
        }
        let welcome: Welcome = json(&answer?)?;
        identity.formats.note(to, welcome.format);
        wire.frame_bytes_max = NODE_FRAME_BYTES_MAX;
        Ok((wire, welcome))
    };
    timeout(CONNECT, greeted).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn connect_for_log(address: &str) -> io::Result<TcpStream> {
    let mut failed = io::ErrorKind::AddrNotAvailable.into();
    for address in lookup_host(address).await? {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_send_buffer_size(LOG_BUFFER_BYTES)?;
        match socket.connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// Opens a replication connection.
pub(super) async fn replication_wire<F: Files>(
    identity: &Identity,
    log: &Log<F>,
    lease: &Lease,
    to: u64,
    address: &str,
) -> io::Result<Wire> {
    let mut led = lease.led(Moment::now());
    for (id, address) in &mut led.members {
        *address = identity.addresses.of(*id, address);
    }
    dial(identity, log.hard_state().cluster_id, to, address, Purpose::Log(led))
        .await
        .map(|(wire, _)| wire)
}

/// Asks a node who it is.
pub(crate) async fn probe(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
) -> io::Result<Welcome> {
    dial(identity, cluster, to, address, Purpose::Probe).await.map(|(_, welcome)| welcome)
}

/// Tells a node to start an election now.
pub(crate) async fn tell_to_elect(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
) -> io::Result<()> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send(kind::ELECT, &[]).await?;
    let answer = timeout(CONNECT, wire.expect(kind::ELECTING)).await;
    answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map(drop)
}

/// Passes work to the leader.
pub(crate) async fn delegate(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    left: &Delegation,
) -> io::Result<()> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::LEAVE, left).await?;
    timeout(CONNECT, wire.expect(kind::LEFT)).await?.map(drop)
}

/// Asks a node whether it would vote for this one, whose log ends with `last`.
pub(crate) async fn pre_vote(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    last: Option<LogId>,
) -> io::Result<bool> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::PRE_VOTE, &last).await?;
    json(&wire.expect(kind::PRE_VOTED).await?)
}

/// Asks a node for its term and last log id; see `membership/rejoin.rs`.
pub(crate) async fn ask_vote(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
) -> io::Result<VoteResponse<u64>> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::VOTE, &rejoin::term_query()).await?;
    json(&wire.expect(kind::VOTED).await?)
}

impl<F: Files> Peer<F> {
    /// Takes the replication connection. The caller puts it back after a complete answer.
    async fn replication_wire(&mut self) -> io::Result<Wire> {
        match self.wire.take() {
            Some(wire) => Ok(wire),
            None => {
                replication_wire(&self.identity, &self.log, &self.lease, self.target, &self.address)
                    .await
            }
        }
    }

    /// Takes the connection for single requests.
    async fn wire(&mut self) -> io::Result<Wire> {
        if let Some(wire) = self.wire.take() {
            return Ok(wire);
        }
        let cluster = self.log.hard_state().cluster_id;
        dial(&self.identity, cluster, self.target, &self.address, Purpose::Request)
            .await
            .map(|(wire, _)| wire)
    }

    async fn ask(&mut self, frame: Vec<u8>, answer: u8) -> io::Result<Bytes> {
        let frame = end(frame)?;
        let fresh = self.wire.is_none();
        let mut wire = self.wire().await?;
        let asked = async {
            wire.send_frame(&frame).await?;
            wire.expect(answer).await
        };
        let body = match asked.await {
            Ok(body) => body,
            // The other side may have been restarted since.
            Err(_) if !fresh => {
                wire = self.wire().await?;
                wire.send_frame(&frame).await?;
                wire.expect(answer).await?
            }
            Err(error) => return Err(error),
        };
        self.wire = Some(wire);
        Ok(body)
    }

    /// Sends entries, or waits for the same request in flight. Returns when it was sent, and the
    /// answer.
    async fn append(
        &mut self,
        request: RequestKey,
        parts: Vec<Bytes>,
    ) -> io::Result<(Moment, Bytes)> {
        let mut again = self.wire.is_some() || self.in_flight.is_some();
        loop {
            if let Some(in_flight) = &mut self.in_flight {
                let ended = (&mut in_flight.task).await;
                let known = (in_flight.request, in_flight.sent);
                self.in_flight = None;
                let (wire, answer) = ended.map_err(io::Error::other)?;
                self.wire = wire;
                match answer {
                    Ok(body) if known.0 == request => return Ok((known.1, body)),
                    // The other side may have been restarted since.
                    Err(error) if !again => return Err(error),
                    Err(_) => again = false,
                    Ok(_) => {}
                }
            }
            let mut wire = self.replication_wire().await?;
            let parts = parts.clone();
            let sent = Moment::now();
            let task = tokio::spawn(async move {
                let answer = async {
                    wire.send_parts(kind::APPEND, &parts, APPEND).await?;
                    timeout(APPEND, wire.expect(kind::APPENDED)).await?
                };
                let answer = answer.await;
                (answer.is_ok().then_some(wire), answer)
            });
            self.in_flight = Some(InFlight { request, sent, task });
        }
    }
}

fn failure<E: std::error::Error>(target: u64, error: &io::Error) -> Failure<E> {
    tracing::debug!(node = target, %error, "a node does not answer");
    match error.kind() {
        io::ErrorKind::InvalidData => RPCError::Network(NetworkError::new(error)),
        _ => RPCError::Unreachable(Unreachable::new(error)),
    }
}

impl<F: Files> RaftNetwork<Raft> for Peer<F> {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Raft>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failure<RaftError<u64>>> {
        if !rpc::is_whole(&request) {
            return Err(failure(
                self.target,
                &broken("not sending log entries that were read incompletely"),
            ));
        }
        request.leader_commit = rpc::committed(&self.log, request.leader_commit);
        let range =
            (request.vote, request.prev_log_id, request.entries.last().map(|entry| entry.log_id));
        let answered = self
            .append(range, append::encode(&request))
            .await
            .and_then(|(sent, body)| Ok((sent, Appended::read(&body)?)));
        let (sent, Appended { response, is_low, shortage, missing_bytes }) =
            answered.map_err(|error| failure(self.target, &error))?;
        self.lease.note_shortage(self.target, shortage, missing_bytes);
        if self.lease.notes_disk(self.target, is_low, sent) {
            tracing::warn!(
                node = self.target,
                low = is_low,
                "a node's low disk space status changed; publishing requires free space on a \
                 majority of nodes"
            );
        }
        rpc::appended(&self.lease, request.vote.leader_id.term, self.target, sent, &response);
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Result<VoteResponse<u64>, Failure<RaftError<u64>>> {
        let mut frame = Vec::new();
        begin(&mut frame, kind::VOTE);
        serde_json::to_writer(&mut frame, &request).expect("numbers");
        let answered = self.ask(frame, kind::VOTED).await.and_then(|body| json(&body));
        answered.map_err(|error| failure(self.target, &error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Raft>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Raft, Fatal<u64>>> {
        let target = self.target;
        tracing::info!(
            node = target,
            through = snapshot.meta.last_log_id.map(|last| last.index),
            "sending a snapshot to a lagging node"
        );
        self.log
            .lagging_nodes()
            .snapshot_started(target, next(snapshot.meta.last_log_id).saturating_sub(1));
        let log = self.log.clone();
        let outcome = tokio::select! {
            sent = self.send_snapshot(vote, snapshot) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(error) => {
                    tracing::warn!(node = target, %error, "snapshot transfer failed; retrying");
                    if Refused::of(&error).is_some() && self.lease.missing_bytes(target) > 0 {
                        sleep(ROOM_PAUSE).await;
                    }
                    Err(StreamingError::Unreachable(Unreachable::new(&error)))
                }
            },
            closed = cancel => Err(StreamingError::Closed(closed)),
        };
        log.lagging_nodes().snapshot_ended(target, outcome.is_ok(), Instant::now());
        outcome
    }

    fn backoff(&self) -> Backoff {
        let (first, longest) = BACKOFF;
        let pauses = (0..).map(move |round: u32| {
            let pause = first.saturating_mul(1 << round.min(8)).min(longest);
            pause.mul_f64(rand::rng().random_range(0.5..1.0))
        });
        Backoff::new(pauses)
    }
}

impl<F: Files> Peer<F> {
    /// Sends a snapshot in chunks; returns the other node's vote.
    async fn send_snapshot(&mut self, vote: Vote, snapshot: Snapshot<Raft>) -> io::Result<Vote> {
        let slow = || io::Error::new(io::ErrorKind::TimedOut, "snapshot transfer timed out");
        let mut wire = self.replication_wire().await?;
        let bytes = snapshot.snapshot.0.store_bytes().map_err(io::Error::other)?;
        wire.send_json(kind::SNAPSHOT, &SnapshotHead { vote, meta: snapshot.meta, bytes }).await?;
        let answer = timeout(SNAPSHOT_CHUNK_TIMEOUT, wire.expect(kind::SNAPSHOT_WANTED))
            .await
            .map_err(|_| slow())??;
        let answer: SnapshotWanted = json(&answer)?;
        if !answer.wanted {
            return Ok(answer.vote);
        }
        let mut ending = SnapshotEnd { chunks: 0, crc: 0 };
        let mut chunks = snapshot::read(*snapshot.snapshot);
        while let Some(chunk) = chunks.recv().await {
            if chunk.is_err() {
                // Raft would retry at once, and the damage would still be there.
                sleep(BACKOFF.1).await;
            }
            let chunk = chunk.map_err(io::Error::other)?;
            let mut frame = Vec::with_capacity(chunk.len() + 16);
            begin(&mut frame, kind::CHUNK);
            frame.extend_from_slice(&crc32c::crc32c(&chunk).to_le_bytes());
            frame.extend_from_slice(&chunk);
            ending.chunks += 1;
            ending.crc = crc32c::crc32c_append(ending.crc, &chunk);
            timeout(SNAPSHOT_CHUNK_TIMEOUT, wire.send_frame(&end(frame)?))
                .await
                .map_err(|_| slow())??;
        }
        wire.send_json(kind::SNAPSHOT_END, &ending).await?;
        timeout(SNAPSHOT_CHUNK_TIMEOUT, wire.expect(kind::SNAPSHOT_TAKEN))
            .await
            .map_err(|_| slow())??;
        Ok(answer.vote)
    }
}
