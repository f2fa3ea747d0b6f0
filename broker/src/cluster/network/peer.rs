//! The client side of the protocol between nodes: openraft's RPCs, probes, pre-votes and leadership
//! transfer.

use std::collections::BTreeMap;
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
use crate::cluster::membership::formats::Formats;
use crate::cluster::membership::rejoin;
use crate::cluster::raft::lease::{LeaderInfo, Lease};
use crate::cluster::raft::log::{Log, next};
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::rpc;
use crate::cluster::raft::snapshot;
use crate::cluster::raft::transfer::{Notice, Transport};
use crate::cluster::raft::types::{Address, LogId, Raft, Vote};
use crate::files::Files;
use crate::limits::{NODE_FRAME_BYTES_MAX, SNAPSHOT_CHUNK_TIMEOUT};

/// The timeout for connecting to a node, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for sending each part of an APPEND, and then for its reply. After it, the connection
/// counts as lost.
const APPEND: Duration = Duration::from_secs(4);

/// The send buffer of a replication connection. More would fill the buffers of a slow link, and
/// delay heartbeats.
const LOG_BUFFER_BYTES: u32 = 512 << 10;

/// The first and the longest backoff for an unreachable node.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The pause before retrying a node that has no disk space for a snapshot.
const DISK_FULL_PAUSE: Duration = Duration::from_secs(5);

type Failure<E> = RPCError<u64, Address, E>;

/// Creates openraft's connections.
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
            matched: None,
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
    /// The leader's vote and the node's last entry, if its last answer was a success.
    matched: Option<(Vote, Option<LogId>)>,
}

/// An APPEND in flight. openraft times out after one heartbeat interval and repeats the request,
/// but large entries and slow disks take longer. So a task finishes the request, and the next
/// attempt takes its answer.
struct InFlight {
    request: RequestKey,
    sent: Moment,
    task: JoinHandle<io::Result<(Wire, Option<Bytes>)>>,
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
        Formats::check(to, welcome.format).map_err(io::Error::other)?;
        identity.formats.note(to, welcome.format);
        if to != identity.node_id {
            identity.time.note(to, welcome.clock);
        }
        wire.frame_bytes_max = NODE_FRAME_BYTES_MAX;
        Ok((wire, welcome))
    };
    timeout(CONNECT_TIMEOUT, greeted).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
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

/// The other members, as the recipients of a leadership transfer's requests.
#[derive(Clone)]
pub(crate) struct Members {
    pub(crate) identity: Arc<Identity>,
    pub(crate) cluster: String,
    pub(crate) addresses: BTreeMap<u64, String>,
}

impl Members {
    async fn dial(self, to: u64) -> io::Result<Wire> {
        let address = self.addresses.get(&to).ok_or(io::ErrorKind::NotFound)?;
        let dialled = dial(&self.identity, Some(self.cluster), to, address, Purpose::Request).await;
        dialled.map(|(wire, _)| wire)
    }
}

impl Transport for Members {
    async fn notify(self, to: u64, notice: Notice) -> Option<bool> {
        let mut wire = self.dial(to).await.ok()?;
        wire.send_json(kind::TRANSFER, &notice).await.ok()?;
        json(&wire.expect(kind::TRANSFER_NOTED).await.ok()?).ok()
    }

    async fn tell_to_elect(self, to: u64) -> io::Result<()> {
        let mut wire = self.dial(to).await?;
        wire.send(kind::ELECT, &[]).await?;
        timeout(CONNECT_TIMEOUT, wire.expect(kind::ELECTING)).await?.map(drop)
    }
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
    timeout(CONNECT_TIMEOUT, wire.expect(kind::LEFT)).await?.map(drop)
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
    fn replication_wire(&mut self) -> impl Future<Output = io::Result<Wire>> + use<F> {
        let identity = Arc::clone(&self.identity);
        let lease = Arc::clone(&self.lease);
        let target = self.target;
        let address = self.address.clone();
        let open = self.wire.take();
        let log = self.log.clone();
        async move {
            match open {
                Some(wire) => Ok(wire),
                None => Box::pin(replication_wire(&identity, &log, &lease, target, &address)).await,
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
    ///
    /// After each commit openraft sends the commit index alone, and holds the next entry until that
    /// is answered, which would cost a second round trip. So such a request returns `None` as soon
    /// as there are new entries. They carry the commit index too.
    async fn append(
        &mut self,
        request: RequestKey,
        parts: Vec<Bytes>,
    ) -> io::Result<Option<(Moment, Bytes)>> {
        let (vote, prev, last) = request;
        let is_optional = last.is_none() && self.matched == Some((vote, prev));
        if is_optional && self.log.last() > prev {
            return Ok(None);
        }

        let mut again = self.wire.is_some() || self.in_flight.is_some();
        loop {
            if let Some(in_flight) = &mut self.in_flight {
                let ended = (&mut in_flight.task).await;
                let is_same = in_flight.request == request;
                let sent = in_flight.sent;
                self.in_flight = None;
                match ended.map_err(io::Error::other)? {
                    Ok((wire, answer)) => {
                        self.wire = Some(wire);
                        if is_same {
                            return Ok(answer.map(|body| (sent, body)));
                        }
                    }
                    // The other side may have been restarted since.
                    Err(_) if again => again = false,
                    Err(error) => return Err(error),
                }
            }

            let wire = self.replication_wire();
            let log = self.log.clone();
            let parts = parts.clone();
            let sent = Moment::now();
            let task = tokio::spawn(async move {
                let mut wire = wire.await?;
                wire.send_parts(kind::APPEND, &parts, APPEND).await?;
                if wire.has_stale_answer {
                    timeout(APPEND, wire.expect(kind::APPENDED)).await??;
                }
                let answer = tokio::select! {
                    answer = timeout(APPEND, wire.expect(kind::APPENDED)) => Some(answer??),
                    () = log.grows_beyond(prev), if is_optional => None,
                };
                wire.has_stale_answer = answer.is_none();
                Ok((wire, answer))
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
        if self.lease.is_renewal_paused() {
            let error = io::Error::other("not sending log entries while this node's disk hangs");
            return Err(failure(self.target, &error));
        }
        if !rpc::is_contiguous(&request) {
            return Err(failure(
                self.target,
                &broken("not sending log entries that were read incompletely"),
            ));
        }

        request.leader_commit = rpc::committed(&self.log, request.leader_commit);
        let last = request.entries.last().map(|entry| entry.log_id);
        let key = (request.vote, request.prev_log_id, last);
        let Some(answered) = self.append(key, append::encode(&request)).await.transpose() else {
            // This repeats the node's last answer, so it must not extend the lease.
            return Ok(AppendEntriesResponse::Success);
        };

        self.matched = None;
        let (sent, Appended { response, is_low, shortage, missing_bytes, .. }) = answered
            .and_then(|(sent, body)| Ok((sent, json::<Appended>(&body)?)))
            .map_err(|error| failure(self.target, &error))?;
        if response == AppendEntriesResponse::Success {
            self.matched = Some((request.vote, last.or(request.prev_log_id)));
        }

        self.lease.note_shortage(self.target, shortage, missing_bytes);
        if self.lease.note_low_disk(self.target, is_low, sent) {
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
                        sleep(DISK_FULL_PAUSE).await;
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

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorageExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::cluster::network::transport::Stream;
    use crate::cluster::network::{FrontEnds, NodeAddresses};
    use crate::cluster::raft::election_timeout::ElectionTimeout;
    use crate::cluster::raft::record::log_id;
    use crate::cluster::raft::types::Entry;
    use crate::cluster::tests::{home, open_log};
    use crate::metrics::Metrics;

    /// Returns node 1's connection to node 2, and node 2's end of it.
    async fn connect<F: Files>(log: &Log<F>) -> (Peer<F>, Wire) {
        let identity = Arc::new(Identity {
            node_id: 1,
            address: Address::default(),
            front_ends: FrontEnds::new(BTreeMap::new(), None),
            token: None,
            tls: None,
            addresses: NodeAddresses::new(Default::default()),
            formats: Default::default(),
            time: Arc::default(),
            log_throttle: Default::default(),
            recovered_as: Default::default(),
            metrics: Arc::new(Metrics::new()),
        });
        let lease = Arc::new(Lease::new(1, ElectionTimeout::MAX));
        let mut dialler = Dialler { identity, log: log.clone(), lease };
        let mut peer = dialler.new_client(2, &Address::default()).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        peer.wire = Some(Wire::new(Stream::Left(socket)));
        (peer, Wire::new(Stream::Left(listener.accept().await.unwrap().0)))
    }

    #[tokio::test]
    async fn no_entry_is_sent_while_lease_renewal_is_paused() {
        let home = home();
        let log = open_log(home.path());
        let (mut peer, mut follower) = connect(&log).await;
        let entries = vec![Entry { log_id: log_id(1, 1), payload: EntryPayload::Blank }];
        let request = AppendEntriesRequest { entries, ..rpc::heartbeat(Vote::new_committed(1, 1)) };

        peer.lease.pause_renewal(true);
        let answer = peer.append_entries(request, RPCOption::new(APPEND)).await;
        assert!(matches!(answer, Err(RPCError::Unreachable(_))), "{answer:?}");

        drop(peer);
        assert!(follower.expect(kind::APPEND).await.is_err(), "the follower received the entry");
        log.stop();
    }

    #[tokio::test]
    async fn an_entry_does_not_wait_for_the_answer_to_a_commit_index() {
        let home = home();
        let mut log = open_log(home.path());
        let (mut peer, mut follower) = connect(&log).await;
        let vote = Vote::new_committed(1, 1);
        peer.matched = Some((vote, None));
        let entry = Entry { log_id: log_id(1, 1), payload: EntryPayload::Blank };

        let lead = async {
            let empty = peer.append_entries(rpc::heartbeat(vote), RPCOption::new(APPEND)).await;
            assert_eq!(empty.unwrap(), AppendEntriesResponse::Success);
            assert_eq!(peer.lease.last_contact(2), None, "the follower has not answered");

            let request =
                AppendEntriesRequest { entries: vec![entry.clone()], ..rpc::heartbeat(vote) };
            let answer = peer.append_entries(request, RPCOption::new(APPEND)).await;
            assert_eq!(answer.unwrap(), AppendEntriesResponse::Conflict, "it gets its own answer");
        };
        let follow = async {
            follower.expect(kind::APPEND).await.unwrap();
            log.blocking_append([entry.clone()]).await.unwrap();
            follower.expect(kind::APPEND).await.unwrap();
            for response in ["Success", "Conflict"] {
                let answer = serde_json::json!({"response": response, "is_low": false});
                follower.send_json(kind::APPENDED, &answer).await.unwrap();
            }
        };
        tokio::join!(lead, follow);
        log.stop();
    }
}
