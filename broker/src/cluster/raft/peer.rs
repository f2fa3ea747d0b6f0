//! Implements openraft's network traits on a [`Route`], which the real or the simulated network
//! provides.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse};
use openraft::{AsyncRuntime, OptionalSend, RaftNetworkFactory};

use super::lease::Lease;
use super::log::{Log, next};
use super::stream::{Answers, Connection, Requests, Results};
use super::types::{
    Address, AppendRequest, Raft, Runtime, Snapshot, SnapshotData, Vote, VoteRequest, VoteResponse,
};
use crate::files::DiskFiles;
use crate::limits::{NODE_BACKOFF_MAX, VOTE_TIMEOUT};
use crate::runtime::{now, random_duration};

/// The first backoff for an unreachable node. It doubles up to [`NODE_BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);

/// The way to one other node.
pub(crate) trait Route: Send + Sync + 'static {
    type Requests: Requests;
    type Answers: Answers;

    /// Opens a replication connection.
    fn connect(
        &self,
    ) -> impl Future<Output = io::Result<Connection<Self::Requests, Self::Answers>>> + Send;

    /// Asks the node for its vote.
    fn vote(&self, request: VoteRequest) -> impl Future<Output = io::Result<VoteResponse>> + Send;

    /// Sends a snapshot, and returns the node's vote once the snapshot is durable there, or the
    /// node has declined it.
    fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> impl Future<Output = io::Result<Vote>> + Send;
}

/// Creates openraft's clients.
pub(crate) struct Peers<M> {
    pub(crate) log: Log<DiskFiles>,
    pub(crate) lease: Arc<Lease>,
    /// Returns the [`Route`] to a node.
    pub(crate) route: M,
}

impl<M, R> RaftNetworkFactory<Raft> for Peers<M>
where
    M: Fn(u64, &Address) -> R + Send + Sync + 'static,
    R: Route,
{
    type Network = Peer<R>;

    async fn new_client(&mut self, target: u64, address: &Address) -> Peer<R> {
        Peer {
            log: self.log.clone(),
            lease: Arc::clone(&self.lease),
            target,
            route: (self.route)(target, address),
            connection: None,
        }
    }
}

/// A client for another node. openraft has one for the log, and others for its heartbeats, each
/// vote and each snapshot.
pub(crate) struct Peer<R: Route> {
    log: Log<DiskFiles>,
    lease: Arc<Lease>,
    target: u64,
    route: R,
    connection: Option<Connection<R::Requests, R::Answers>>,
}

fn unreachable(node: u64, error: &io::Error) -> Unreachable<Raft> {
    tracing::debug!(node, %error, "a node does not answer");
    Unreachable::new(error)
}

impl<R: Route> NetStreamAppend<Raft> for Peer<R> {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<Results<'s>, RPCError<Raft>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        let opened = async move {
            let connection = match self.connection.take().filter(Connection::is_reusable) {
                Some(connection) => connection,
                None => {
                    self.route.connect().await.map_err(|error| unreachable(self.target, &error))?
                }
            };
            Ok(self.connection.insert(connection).stream(input, &self.lease, self.target))
        };
        opened.boxed()
    }
}

impl<R: Route> NetVote<Raft> for Peer<R> {
    async fn vote(
        &mut self,
        request: VoteRequest,
        _: RPCOption,
    ) -> Result<VoteResponse, RPCError<Raft>> {
        let answer = Runtime::timeout(VOTE_TIMEOUT, self.route.vote(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        Ok(answer.map_err(|error| unreachable(self.target, &error))?)
    }
}

impl<R: Route> NetSnapshot<Raft> for Peer<R> {
    type SnapshotData = SnapshotData;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Raft>, StreamingError<Raft>> {
        let node = self.target;
        let through = next(snapshot.meta.last_log_id).saturating_sub(1);
        tracing::info!(node, through, "sending a snapshot to a lagging node");
        self.log.lagging_nodes().snapshot_started(node, through);
        let outcome = tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.route.send_snapshot(vote, snapshot) => sent
                .map(SnapshotResponse::new)
                .map_err(|error| StreamingError::Unreachable(Unreachable::new(&error))),
        };
        self.log.lagging_nodes().snapshot_ended(node, outcome.is_ok(), now());
        outcome
    }
}

/// openraft's transfer would end no promise, so the cluster uses that of `transfer.rs`.
impl<R: Route> NetTransferLeader<Raft> for Peer<R> {
    async fn transfer_leader(
        &mut self,
        _: TransferLeaderRequest<Raft>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Raft>, RPCError<Raft>> {
        Err(unreachable(self.target, &io::ErrorKind::Unsupported.into()).into())
    }
}

impl<R: Route> NetBackoff<Raft> for Peer<R> {
    fn backoff(&self) -> Option<Backoff> {
        let pauses = (0..).map(|round: u32| {
            let pause = BACKOFF_MIN.saturating_mul(1 << round.min(8)).min(NODE_BACKOFF_MAX);
            pause / 2 + random_duration(pause / 2)
        });
        Some(Backoff::new(pauses))
    }
}
