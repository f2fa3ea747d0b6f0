//! The server side of the protocol between nodes.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use openraft::async_runtime::WatchReceiver;
use qwerq_storage::store::{Applied, Shortage, StoreError, Write};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{RwLockReadGuard, mpsc};
use tokio::task::JoinSet;

use super::frames::{
    Appended, Delegation, SnapshotEnd, SnapshotHead, SnapshotWanted, Wire, broken, json, kind,
};
use super::handshake::{Hello, Refused};
use super::identity::Identity;
use super::peer::ask_vote;
use super::{append, refusals};
use crate::accept::Acceptor;
use crate::cluster::bootstrap::data_dir;
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::rejoin;
use crate::cluster::membership::superseded;
use crate::cluster::raft::apply_queue::ApplyQueue;
use crate::cluster::raft::hard_state::Successor;
use crate::cluster::raft::lease::{LeaderInfo, Lease};
use crate::cluster::raft::log::Log;
use crate::cluster::raft::record;
use crate::cluster::raft::rpc;
use crate::cluster::raft::snapshot::{Incoming, IncomingError};
use crate::cluster::raft::snapshot_space::{Fit, SnapshotSpace};
use crate::cluster::raft::transfer;
use crate::cluster::raft::types::{AppendRequest, AppendResponse, LogId, RaftHandle, Vote};
use crate::cluster::state::State;
use crate::files::{Files, Reserve};
use crate::limits::{APPENDS_MAX, NODE_FRAME_BYTES_MAX, SEGMENT_BYTES, SNAPSHOT_CHUNK_TIMEOUT};
use crate::quantity;

pub(crate) struct Server<F: Files> {
    pub(crate) identity: Arc<Identity>,
    pub(crate) raft: RaftHandle,
    pub(crate) log: Log<F>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) flags: Arc<NodeFlags>,
    pub(crate) queue: Arc<ApplyQueue>,
    /// The directory under which a snapshot is assembled.
    pub(crate) data_dir: PathBuf,
    /// Signals that a snapshot is complete, and that the node must restart from it.
    pub(crate) replaced: mpsc::UnboundedSender<()>,
    /// When the server started.
    pub(crate) since: Instant,
    /// Locked while a snapshot is received, so only one arrives at a time.
    pub(crate) receiving: tokio::sync::Mutex<SnapshotSpace>,
    pub(crate) reserve: Arc<Reserve>,
    /// Set when a snapshot has replaced this node's state. A handler holds the read lock until its
    /// answer is durable.
    pub(crate) ended: tokio::sync::RwLock<bool>,
}

/// Accepts connections for as long as it is polled.
pub(crate) async fn serve<F: Files>(listener: &TcpListener, server: Arc<Server<F>>) {
    let mut connections = JoinSet::new();
    // The file descriptor limit for clients does not apply to nodes.
    let mut entrance = Acceptor::new(listener, "other nodes", None);
    loop {
        tokio::select! {
            accepted = entrance.next() => {
                drop(connections.spawn(converse(accepted.socket, accepted.address, Arc::clone(&server))));
            }
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn converse<F: Files>(stream: TcpStream, peer: SocketAddr, server: Arc<Server<F>>) {
    let ended = async {
        let (mut wire, hello) = Wire::from(&server.identity, stream, peer).await?;
        let Some(hello) = server.greet(hello, &mut wire, peer).await? else { return Ok(()) };
        wire.frame_bytes_max = NODE_FRAME_BYTES_MAX;
        server.answer_all(&mut wire, &hello).await
    };
    if let Err(error) = ended.await {
        tracing::debug!(%peer, %error, "peer connection closed");
    }
}

impl<F: Files> Server<F> {
    /// Answers HELLO. Returns it, or `None` if the peer is refused.
    async fn greet(
        &self,
        hello: Hello,
        wire: &mut Wire,
        peer: SocketAddr,
    ) -> io::Result<Option<Hello>> {
        let own = self.log.hard_state().cluster_id;
        if let Err(mut refused) = self.identity.check(&hello, own.as_deref()) {
            let recovered_from = self.log.hard_state().recovered_from;
            if hello.cluster.as_ref().is_some_and(|theirs| recovered_from.contains(theirs))
                && !self.is_older(&hello)
            {
                refused.recovered_as.clone_from(&own);
            }
            self.supersede(&hello, own).await?;
            self.identity.refuse(&hello, peer, &refused, wire).await?;
            return Ok(None);
        }

        if own.is_none() && !hello.probe && hello.cluster.is_some() {
            let cluster = hello.cluster.clone();
            tracing::info!(node = hello.from, cluster, "this node was added to a cluster");
            self.log
                .change_hard_state(move |hard_state| hard_state.cluster_id = cluster)
                .await
                .map_err(io::Error::other)?;
        }

        if let Some(address) =
            hello.address.clone().filter(|_| own.is_some() && own == hello.cluster)
        {
            self.identity.addresses.note_claim(hello.from, address);
        }
        self.identity.welcome(&hello, own, false, wire).await?;
        Ok(Some(hello))
    }

    /// Whether the sender was elected before this node started.
    fn is_older(&self, hello: &Hello) -> bool {
        hello
            .leads
            .as_ref()
            .is_some_and(|led| Duration::from_millis(led.for_ms) > self.since.elapsed())
    }

    /// Stops this node if it is the only voter of its cluster, and the sender leads another cluster
    /// that lists it as a member. Then it came back with an empty disk and `--cluster-bootstrap`,
    /// and clients must not find two clusters. A cluster from `qwer-q cluster recover` stays,
    /// unless the old one had a leader all the time.
    async fn supersede(&self, hello: &Hello, own: Option<String>) -> io::Result<()> {
        let node_id = self.identity.node_id;
        let (Some(_), Some(theirs), Some(led)) = (own, &hello.cluster, &hello.leads) else {
            return Ok(());
        };
        let is_alone = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.membership().voter_ids().eq([node_id])
        };
        let is_listed = led.has_majority && led.members.contains_key(&node_id);
        let counts = !self.log.hard_state().recovered_from.is_empty() && !self.is_older(hello);
        if self.identity.check_node(hello).is_err() || !is_alone || !is_listed || counts {
            return Ok(());
        }

        let successor = Successor::Elected(theirs.clone());
        superseded::supersede(&self.log, &self.flags, &self.queue, successor)
            .await
            .map_err(io::Error::other)
    }

    /// Answers a connection's requests. It goes on reading while APPENDs wait for the disk, so that
    /// their syncs overlap.
    async fn answer_all(&self, wire: &mut Wire, hello: &Hello) -> io::Result<()> {
        let mut appends = FuturesOrdered::new();
        loop {
            tokio::select! {
                biased;
                Some(appended) = appends.next() => wire.send_json(kind::APPENDED, &appended?).await?,
                frame = wire.receive(), if appends.len() < APPENDS_MAX => match frame? {
                    Some((kind::APPEND, body)) => {
                        let request = self.admit_append(body, hello).await?;
                        appends.push_back(self.append(request, hello));
                    }
                    Some((kind, body)) => self.answer(wire, kind, body, hello).await?,
                    None => return Ok(()),
                },
            }
        }
    }

    /// Keeps a snapshot from replacing this node's state while the guard lives. It does not wait,
    /// because the snapshot may be waiting for an APPEND of the same connection.
    fn hold_state(&self) -> io::Result<RwLockReadGuard<'_, bool>> {
        let guard = self.ended.try_read().ok().filter(|ended| !**ended);
        guard.ok_or_else(|| io::Error::other("this node is restarting from a snapshot"))
    }

    /// Learns the current term first, if this node is empty; see `membership/rejoin.rs`.
    async fn learn_term(&self, hello: &Hello) -> io::Result<()> {
        let asked = |id, address: String| {
            let identity = Arc::clone(&self.identity);
            let cluster = self.log.hard_state().cluster_id;
            // The leader may have moved since it was added.
            let claimed = hello
                .address
                .as_ref()
                .filter(|_| id == hello.from)
                .map_or_else(|| address.clone(), |own| own.raft.clone());
            async move {
                let ask = |at| ask_vote(&identity, cluster.clone(), id, at, rejoin::term_query());
                tokio::select! {
                    Ok(answer) = ask(&address) => Some(answer),
                    Ok(answer) = ask(&claimed), if claimed != address => Some(answer),
                    else => None,
                }
            }
        };
        let learnt = rejoin::learn(&self.raft, &self.log, hello.leads.as_ref(), asked).await;
        if let Err(error) = &learnt
            && self.identity.log_throttle.allows(&error.to_string())
        {
            tracing::warn!(leader = hello.from, "{error}");
        }
        learnt.map_err(io::Error::other)
    }

    /// Decodes an APPEND, and returns it once this node has room for its entries.
    async fn admit_append(&self, body: Bytes, hello: &Hello) -> io::Result<AppendRequest> {
        self.learn_term(hello).await?;
        let bytes = body.len() as u64;
        let request = append::decode(body)?;
        if !request.entries.is_empty() {
            if self.shortage().stops(Write::Move) && !self.reserve.has_room_to_follow(bytes) {
                return Err(io::Error::other(self.lacks(SEGMENT_BYTES.into())));
            }
            // A node that catches up must not receive faster than its memory allows.
            self.queue.until_below(self.identity.metrics.headroom.share()).await;
        }
        Ok(request)
    }

    fn shortage(&self) -> Shortage {
        Shortage(self.flags.shortage.load(Ordering::Acquire))
    }

    /// Passes an APPEND to Raft, and returns its answer.
    async fn append(&self, request: AppendRequest, hello: &Hello) -> io::Result<Appended> {
        let _state = self.hold_state()?;
        let has_entries = !request.entries.is_empty();
        let is_heartbeat = rpc::is_heartbeat(&request);
        let disk = is_heartbeat.then(|| self.identity.metrics.disk.report());
        let timeout = hello.leads.as_ref().map(LeaderInfo::election_timeout).unwrap_or_default();
        let response = rpc::append(&self.raft, &self.log, &self.flags, request, timeout)
            .await
            .map_err(io::Error::other)?;
        if has_entries && response == AppendResponse::Success {
            self.flags.missing_bytes.store(0, Ordering::Release);
        }

        Ok(Appended {
            response,
            is_low: self.flags.low.load(Ordering::Acquire),
            shortage: self.shortage(),
            missing_bytes: self.flags.missing_bytes.load(Ordering::Acquire),
            disk,
            clock: is_heartbeat.then(|| self.identity.time.report()),
        })
    }

    /// Answers a request other than APPEND.
    async fn answer(
        &self,
        wire: &mut Wire,
        kind: u8,
        body: Bytes,
        hello: &Hello,
    ) -> io::Result<()> {
        if kind == kind::SNAPSHOT {
            self.learn_term(hello).await?;
            return self.receive_snapshot(wire, &json(&body)?, hello.from).await;
        }

        let _state = self.hold_state()?;
        match kind {
            kind::TIME => {
                self.identity.time.follow(json(&body)?);
                Ok(())
            }
            kind::VOTE => {
                let response =
                    rpc::vote(&self.raft, &self.log, &self.flags, &self.lease, json(&body)?)
                        .await
                        .map_err(io::Error::other)?;
                wire.send_json(kind::VOTED, &response).await
            }
            kind::ELECT
                if matches!(
                    State::of(&self.log, &self.flags, &self.lease),
                    State::Empty | State::Filling
                ) =>
            {
                Err(broken("this node does not vote before it has caught up"))
            }
            kind::ELECT => {
                tracing::info!(
                    node = hello.from,
                    "the leader is transferring leadership to this node"
                );
                rpc::elect(&self.raft, &self.flags).await.map_err(io::Error::other)?;
                wire.send(kind::ELECTING, &[]).await
            }
            kind::TRANSFER => {
                let can_vote = transfer::receive(&self.log, &self.flags, json(&body)?);
                wire.send_json(kind::TRANSFER_NOTED, &can_vote).await
            }
            kind::LEAVE | kind::REFUSALS if self.flags.leads().is_none() => {
                Err(broken("this node is not the leader"))
            }
            kind::LEAVE => {
                let Delegation { mut invited, claimed } = json(&body)?;
                for (node, address) in claimed {
                    self.identity.addresses.note_claim(node, address);
                }
                let noted = self.log.change_hard_state(move |hard_state| {
                    invited
                        .retain(|(id, _)| hard_state.invited.iter().all(|(known, _)| known != id));
                    hard_state.invited.extend(invited);
                });
                noted.await.map_err(io::Error::other)?;
                wire.send(kind::LEFT, &[]).await
            }
            kind::REFUSALS => {
                refusals::take(&self.identity, &body)?;
                wire.send(kind::REFUSALS_TAKEN, &[]).await
            }
            kind::PRE_VOTE => {
                let would_vote =
                    rpc::pre_vote(&self.log, &self.flags, &self.lease, hello.from, json(&body)?);
                wire.send_json(kind::PRE_VOTED, &would_vote).await
            }
            other => Err(broken(format!("a frame of kind {other} is not a request"))),
        }
    }

    /// Records and logs that the disk needs more space to catch up. Returns the message.
    fn lacks(&self, bytes: u64) -> String {
        self.flags.missing_bytes.store(bytes, Ordering::Release);
        let text = format!(
            "node {} cannot catch up: its disk needs {} more space",
            self.identity.node_id,
            quantity::bytes(bytes)
        );
        if self.identity.log_throttle.allows("no room to catch up") {
            tracing::error!("{text}. Enlarge the disk, or purge messages");
        }
        text
    }

    /// Receives a snapshot if this node needs it and has the disk space for it.
    async fn receive_snapshot(
        &self,
        wire: &mut Wire,
        head: &SnapshotHead,
        from: u64,
    ) -> io::Result<()> {
        let Ok(mut room) = self.receiving.try_lock() else {
            return wire
                .send_json(kind::REFUSED, &Refused::because("another snapshot is being received"))
                .await;
        };

        let vote = self.raft.metrics().borrow_watched().vote;
        let Some(last) = head.meta.last_log_id else {
            return Err(broken("the snapshot has no last log id"));
        };
        let wanted = self.wants(head.vote, last).await?;
        if wanted && !*self.ended.read().await {
            match room.find(&self.data_dir, head.bytes)? {
                Fit::Beside => self.flags.missing_bytes.store(0, Ordering::Release),
                Fit::Instead => return self.discard_data(head.vote, last).await,
                Fit::Lacks(bytes) => {
                    return wire
                        .send_json(kind::REFUSED, &Refused::because(self.lacks(bytes)))
                        .await;
                }
            }
        } else if wanted {
            return Err(io::Error::other("this node is restarting"));
        }

        wire.send_json(kind::SNAPSHOT_WANTED, &SnapshotWanted { wanted, vote }).await?;
        if !wanted {
            return Ok(());
        }
        tracing::info!(node = from, through = last.index, "the leader sends a snapshot");
        let built = self.build_snapshot(wire, head, last).await;
        if let Err(error) = &built {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            if matches!(cause, Some(IncomingError::Store(StoreError::Full { .. }))) {
                room.overflowed();
            }
            let data_dir = self.data_dir.clone();
            blocking(move || data_dir::forget_incoming(&data_dir)).await?;
        }
        built
    }

    /// Restarts the node without its data. The connection ends, and the leader sends the snapshot
    /// again.
    async fn discard_data(&self, vote: Vote, last: LogId) -> io::Result<()> {
        let mut ended = self.ended.write().await;
        if self.wants(vote, last).await? {
            data_dir::discard_data(&self.data_dir)?;
            *ended = true;
            tracing::warn!(
                "not enough disk space for both the leader's snapshot and this node's old data; \
                 deleting the old data. The node votes again once it has caught up"
            );
            // The receiver is gone only during a stop. The next start finds the marker.
            let _ = self.replaced.send(());
        }
        Err(io::Error::other("this node is freeing disk space for the snapshot"))
    }

    /// Builds a snapshot beside the old data, and restarts the node from it.
    async fn build_snapshot(
        &self,
        wire: &mut Wire,
        head: &SnapshotHead,
        last: LogId,
    ) -> io::Result<()> {
        let directory = data_dir::begin_incoming(&self.data_dir)?;
        let mut incoming =
            blocking(move || Incoming::begin(&directory).map_err(io::Error::other)).await?;
        let mut received = SnapshotEnd { chunks: 0, crc: 0 };
        loop {
            let received_next = tokio::time::timeout(SNAPSHOT_CHUNK_TIMEOUT, wire.receive()).await;
            let (kind, body) = received_next
                .map_err(|_| io::ErrorKind::TimedOut)??
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            match kind {
                kind::CHUNK => {
                    let (crc, chunk) = body
                        .split_first_chunk::<4>()
                        .ok_or_else(|| broken("a snapshot chunk has no checksum"))?;
                    if crc32c::crc32c(chunk) != u32::from_le_bytes(*crc) {
                        return Err(broken(format!(
                            "chunk {} of the snapshot does not match its checksum",
                            received.chunks
                        )));
                    }

                    received.chunks += 1;
                    received.crc = crc32c::crc32c_append(received.crc, chunk);
                    let chunk = body.slice(4..);
                    incoming = blocking(move || {
                        incoming.add(&chunk).map_err(io::Error::other)?;
                        Ok(incoming)
                    })
                    .await?;
                }
                kind::SNAPSHOT_END => {
                    let end: SnapshotEnd = json(&body)?;
                    if (end.chunks, end.crc) != (received.chunks, received.crc) {
                        return Err(broken("the snapshot does not match its checksum"));
                    }
                    break;
                }
                other => {
                    return Err(broken(format!(
                        "a frame of kind {other} is not part of a snapshot"
                    )));
                }
            }
        }

        let applied =
            Applied { term: last.leader_id.term, index: record::journal_index(last.index), crc: 0 };
        blocking(move || incoming.finish(applied).map_err(io::Error::other)).await?;
        // The lock stops all acknowledgements from here on. The node may have followed a later
        // leader meanwhile, so it checks again.
        let mut ended = self.ended.write().await;
        if !self.wants(head.vote, last).await? {
            return Err(io::Error::other("the snapshot became obsolete during the transfer"));
        }

        let data_dir = self.data_dir.clone();
        blocking(move || data_dir::complete_incoming(&data_dir)).await?;
        *ended = true;
        // The receiver is gone only during a stop. The next start finds the snapshot.
        let _ = self.replaced.send(());
        tracing::info!(chunks = received.chunks, "the snapshot is complete");
        wire.send(kind::SNAPSHOT_TAKEN, &[]).await
    }

    /// Whether the leader's vote is current, and this node's log lacks the snapshot's last entry.
    async fn wants(&self, vote: Vote, last: LogId) -> io::Result<bool> {
        let own = self.raft.metrics().borrow_watched().vote;
        let promised = self.log.hard_state().vote.is_none_or(|promised| vote >= promised);
        Ok(vote >= own && promised && !self.log.holds(last).await.map_err(io::Error::other)?)
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
