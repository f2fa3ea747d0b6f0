//! Sends openraft's requests to another node over TCP: log entries, votes and snapshots.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{ReadHalf, WriteHalf};
use tokio::time::{sleep, timeout};

use super::append;
use super::frames::{
    Appended, SnapshotEnd, SnapshotHead, SnapshotWanted, Wire, begin, end, json, kind,
};
use super::handshake::{Refused, Welcome};
use super::identity::Identity;
use super::peer::{ask_vote, replication_wire};
use super::transport::Stream;
use crate::cluster::raft::lease::Lease;
use crate::cluster::raft::log::Log;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::peer::Route;
use crate::cluster::raft::snapshot;
use crate::cluster::raft::stream::{Answers, Connection, Requests};
use crate::cluster::raft::types::{
    Address, AppendRequest, AppendResponse, Snapshot, Vote, VoteRequest, VoteResponse,
};
use crate::files::DiskFiles;
use crate::limits::{APPEND_TIMEOUT, NODE_BACKOFF_MAX, SNAPSHOT_CHUNK_TIMEOUT};

/// The pause before retrying a node that has no disk space for a snapshot.
const DISK_FULL_PAUSE: Duration = Duration::from_secs(5);

/// The way to another node.
pub(crate) struct TcpRoute {
    identity: Arc<Identity>,
    log: Log<DiskFiles>,
    lease: Arc<Lease>,
    target: u64,
    address: String,
}

impl TcpRoute {
    /// Returns a function that creates the route to another node from its id and address.
    pub(crate) fn maker(
        identity: &Arc<Identity>,
        log: &Log<DiskFiles>,
        lease: &Arc<Lease>,
    ) -> impl Fn(u64, &Address) -> TcpRoute + use<> {
        let identity = Arc::clone(identity);
        let log = log.clone();
        let lease = Arc::clone(lease);
        move |target, address| TcpRoute {
            identity: Arc::clone(&identity),
            log: log.clone(),
            lease: Arc::clone(&lease),
            target,
            address: address.raft.clone(),
        }
    }

    async fn dial(&self) -> io::Result<(Wire, Welcome)> {
        let TcpRoute { identity, log, lease, target, address } = self;
        // The handshake's future is large, and rarely needed.
        Box::pin(replication_wire(identity, log, lease, *target, address)).await
    }

    /// Sends a snapshot in chunks; returns the other node's vote.
    async fn send_chunks(&self, vote: Vote, snapshot: Snapshot) -> io::Result<Vote> {
        let slow = || io::Error::new(io::ErrorKind::TimedOut, "snapshot transfer timed out");
        let (mut wire, _) = self.dial().await?;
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
        let mut chunks = snapshot::read(snapshot.snapshot);
        while let Some(chunk) = chunks.recv().await {
            if chunk.is_err() {
                // Raft would retry at once, and the damage would still be there.
                sleep(NODE_BACKOFF_MAX).await;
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

impl Route for TcpRoute {
    type Requests = Wire<WriteHalf<Stream>>;
    type Answers = TcpAnswers;

    async fn connect(&self) -> io::Result<Connection<Self::Requests, TcpAnswers>> {
        let (wire, welcome) = self.dial().await?;
        let (wire, requests) = wire.split();
        let answers = TcpAnswers { wire, lease: Arc::clone(&self.lease), node: self.target };
        Ok(Connection::new(requests, answers, welcome.appends_max.unwrap_or(1)))
    }

    async fn vote(&self, request: VoteRequest) -> io::Result<VoteResponse> {
        let cluster = self.log.hard_state().cluster_id;
        ask_vote(&self.identity, cluster, self.target, &self.address, request).await
    }

    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> io::Result<Vote> {
        let sent = self.send_chunks(vote, snapshot).await;
        if let Err(error) = &sent {
            tracing::warn!(node = self.target, %error, "snapshot transfer failed; retrying");
            if Refused::of(error).is_some() && self.lease.missing_bytes(self.target) > 0 {
                sleep(DISK_FULL_PAUSE).await;
            }
        }
        sent
    }
}

impl Requests for Wire<WriteHalf<Stream>> {
    async fn send(&mut self, request: &AppendRequest) -> io::Result<()> {
        self.send_parts(kind::APPEND, &append::encode(request), APPEND_TIMEOUT).await
    }
}

/// Receives a follower's answers, and records the state of its disk that they carry.
pub(crate) struct TcpAnswers {
    wire: Wire<ReadHalf<Stream>>,
    lease: Arc<Lease>,
    node: u64,
}

impl Answers for TcpAnswers {
    async fn receive(&mut self, sent: Moment) -> io::Result<AppendResponse> {
        let Appended { response, is_low, shortage, missing_bytes, .. } =
            json(&self.wire.expect(kind::APPENDED).await?)?;
        self.lease.note_shortage(self.node, shortage, missing_bytes);
        if self.lease.note_low_disk(self.node, is_low, sent) {
            tracing::warn!(
                node = self.node,
                low = is_low,
                "a node's low disk space status changed; publishing requires free space on a \
                 majority of nodes"
            );
        }
        Ok(response)
    }
}
