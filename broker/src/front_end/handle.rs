//! [`Broker`], the handle by which a front end reaches the broker: sessions for requests, and
//! read-only views.
//!
//! A view that takes a [`Caller`] shows only what that caller may see. With the other views the
//! front end checks the permissions itself. This module is independent of the front end's protocol.
//! See `local.rs`.

use std::future::Future;
use std::net::IpAddr;
use std::os::fd::RawFd;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use qwerq_contracts::Unknown;
use qwerq_contracts::registry::Registry;
use qwerq_core::SubscriptionKey;
use qwerq_core::dispatch::Bounds;
use qwerq_proto::{ErrorCode, wire};

pub use crate::cluster::FrontEndStream as Stream;
use crate::cluster::{Cluster, ClusterStatus};
use crate::config::Config;
use crate::metrics::{Baseline, GroupsOf, Metrics, QueueStats, Stats};
use crate::net::{ConnectionInfo, Phase, Shared, cluster, connection, stopped};
use crate::problems::{Checked, Skipped};
use crate::session::{Budget, Caller, Interface, action_of_change};
use crate::shard::ConsumerInfo;
use crate::token::{Right, Tokens};

use super::{ClientId, LocalSession};

/// A future that can be spawned.
pub type Task<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A running broker. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Broker {
    pub(super) shared: Arc<Shared>,
}

/// Requests.
impl Broker {
    pub(crate) fn new(shared: Arc<Shared>) -> Broker {
        Broker { shared }
    }

    /// Records what the [`Setup`](crate::Setup) skipped, for STATUS. Only the first call counts.
    pub fn report_skipped(&self, skipped: Vec<Skipped>) {
        self.shared.skipped.get_or_init(|| skipped);
    }

    /// Opens a session for `caller`. `qwer-q contract clients` lists it under the name `client`.
    /// A [`SessionCache`](super::SessionCache) has the sessions that requests share.
    #[must_use]
    pub fn session(&self, caller: Arc<Caller>, client: &str) -> LocalSession {
        LocalSession::open(self.clone(), caller, ClientId::named(client))
    }

    /// Serves the binary protocol over a WebSocket. `upgraded` yields the stream after the
    /// handshake, or `None` if the handshake failed. `socket` is the underlying TCP socket. `held`
    /// is dropped when the connection ends.
    ///
    /// The function is not generic, so that the message path is compiled in this crate, which is
    /// optimised.
    pub fn serve_websocket(
        &self,
        peer: String,
        socket: Option<RawFd>,
        upgraded: Task<Option<Box<dyn Stream>>>,
        held: Box<dyn Send>,
    ) {
        let shared = Arc::clone(&self.shared);
        let stop = self.shared.draining.subscribe();
        self.shared.websockets.spawn(async move {
            if let Some(stream) = upgraded.await {
                connection::serve_websocket(stream, socket, &peer, shared, stop).await;
            }
            drop(held);
        });
    }

    /// Changes the members or the leader of the cluster. It may take as long as a new node needs to
    /// copy all data.
    ///
    /// # Errors
    /// The broker runs alone, the change is invalid, `caller` is no admin, or the cluster refuses
    /// the change or does not finish it.
    pub async fn change_cluster(
        &self,
        caller: &Arc<Caller>,
        change: wire::cluster_change::Change,
    ) -> Result<(), wire::Error> {
        let change = wire::ClusterChange { change: Some(change) };
        self.demand(caller, action_of_change(&change), Right::Admin, "")?;
        let shared = Arc::clone(&self.shared);
        let caller = Arc::clone(caller);
        // A task of its own writes the audit record even if the client leaves.
        let changed =
            tokio::spawn(async move { cluster::apply_change(&shared, caller, change).await }).await;
        changed.unwrap_or_else(|_| {
            Err(ErrorCode::Internal.with("the change was interrupted; see `qwer-q cluster status`"))
        })
    }

    /// Checks a permission for an action outside a session. A refusal is recorded in the audit
    /// trail as `action`.
    ///
    /// # Errors
    /// `forbidden`.
    pub fn demand(
        &self,
        caller: &Caller,
        action: &str,
        right: Right,
        queue: &str,
    ) -> Result<(), wire::Error> {
        caller
            .principal
            .demand(right, queue)
            .inspect_err(|error| self.shared.denied(caller, action, error))
    }

    /// Waits until this node knows every token that was created before the call. Call it before you
    /// refuse the token of `peer`, and then look the token up again.
    ///
    /// # Errors
    /// `not-leader`: this node of a cluster is empty, behind or cut off, so the token may be valid.
    pub async fn learn_tokens(&self, peer: Option<IpAddr>) -> Result<(), wire::Error> {
        self.shared.learn_tokens(peer).await
    }

    /// Records in the audit trail that a client was refused because of its token or its origin.
    /// Other errors are ignored.
    pub fn record_refused_login(&self, peer: &str, interface: Interface, error: &wire::Error) {
        self.shared.record_refused_login(peer, interface, error);
    }
}

/// Views that do not ask the shard.
impl Broker {
    /// The settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// The memory budget for requests, replies and caches.
    #[must_use]
    pub fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// Whether the broker takes requests.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.shared.lifecycle.phase()
    }

    /// Returns a short reason if the disk cannot store messages. A disk that is merely slow returns
    /// `None`.
    #[must_use]
    pub fn disk_failure(&self) -> Option<&'static str> {
        let disk = self.shared.metrics.disk.report();
        if disk.is_stalled {
            Some("disk stalled")
        } else {
            disk.lost_file.map(|_| "data file lost")
        }
    }

    /// Completes when the broker starts closing its connections.
    pub fn drains(&self) -> impl Future<Output = ()> + use<> {
        let mut draining = self.shared.draining.subscribe();
        async move {
            stopped(&mut draining).await;
        }
    }

    /// The counters.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// The token table, which authenticates secrets.
    #[must_use]
    pub fn tokens(&self) -> &Arc<Tokens> {
        &self.shared.tokens
    }

    /// The compiled contracts of all queues.
    #[must_use]
    pub fn contracts(&self) -> &Arc<Registry> {
        &self.shared.registry
    }

    /// How a queue treats fields that its contract does not have.
    #[must_use]
    pub fn unknown_fields(&self, queue: &str) -> Unknown {
        self.shared.policies.unknown(queue)
    }

    /// Returns the value of `now` in value rules for a message that arrives at this moment, in
    /// milliseconds since 1970.
    #[must_use]
    pub fn arrival_ms(&self) -> u64 {
        crate::metrics::arrival_ms(std::time::Instant::now())
    }

    /// All connections of the binary protocol, oldest first.
    #[must_use]
    pub fn connections(&self) -> Vec<ConnectionInfo> {
        self.shared.connections.list()
    }

    /// All responders, each with its queue, its limits, and the number of its calls in progress.
    #[must_use]
    pub fn responders(&self) -> Vec<(SubscriptionKey, String, Bounds, usize)> {
        self.shared.calls.responders()
    }

    /// Returns this node's view of the cluster, or `None` for a single broker.
    #[must_use]
    pub fn cluster_status(&self) -> Option<ClusterStatus> {
        self.shared.cluster.as_ref().map(Cluster::status)
    }
}

/// Views that ask the shard. After the shard has ended they are empty.
impl Broker {
    /// Returns the statistics of the queues that `caller` may see.
    pub async fn stats(&self, caller: &Caller, groups_of: GroupsOf) -> Stats {
        self.shared.stats(caller, groups_of).await
    }

    /// Returns the statistics of all queues.
    pub async fn whole_stats(&self, groups_of: GroupsOf) -> Stats {
        self.shared.whole_stats(groups_of).await
    }

    /// Returns the statistics of one queue, or `None` if it does not exist or `caller` may not see
    /// it.
    pub async fn stats_of(&self, caller: &Caller, queue: &str) -> Option<QueueStats> {
        self.shared.stats_of(caller, queue).await
    }

    /// Like [`Broker::stats_of`], followed by the statistics of its dead letter queue if it has
    /// one.
    pub async fn stats_with_dead_letters(&self, caller: &Caller, queue: &str) -> Vec<QueueStats> {
        self.shared.stats_with_dead_letters(caller, queue).await
    }

    /// Detects the problems of `queues`, in the same order. A queue's dead letters count only if
    /// its dead letter queue is among them.
    #[must_use]
    pub fn check(&self, queues: &[QueueStats]) -> Vec<Checked> {
        self.shared.check(queues)
    }

    /// Answers STATUS.
    ///
    /// # Errors
    /// `not-leader` if another node leads. For one queue also `forbidden` and `queue-not-found`.
    pub async fn status(
        &self,
        caller: &Caller,
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        self.shared.status(caller, request).await
    }

    /// Like [`Broker::status`] for all queues, using the results of [`Broker::stats`] and
    /// [`Broker::check`] that the caller already has.
    ///
    /// # Errors
    /// `draining` if the shard has stopped.
    pub async fn status_from(
        &self,
        caller: &Caller,
        stats: &Stats,
        checked: &[Checked],
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        self.shared.status_from(caller, stats, checked, request).await
    }

    /// Returns the counters of all queues 10 to 20 seconds ago, or `None` if this node does not
    /// lead.
    pub async fn baseline(&self) -> Option<Baseline> {
        self.shared.query(|shard| Ok(shard.baseline())).await.flatten()
    }

    /// Returns each queue's backlog over the last hour: at most 30 values, oldest first. The list
    /// is empty if the broker keeps no history of the queue, or `caller` may not see it.
    pub async fn backlog_trends(&self, caller: &Caller, mut queues: Vec<String>) -> Vec<Vec<u64>> {
        queues
            .iter_mut()
            .filter(|queue| !caller.principal.may(Right::Monitor, queue))
            .for_each(String::clear);
        let count = queues.len();
        self.shared
            .query(move |shard| Ok(shard.backlog_trends(&queues)))
            .await
            .unwrap_or_else(|| vec![Vec::new(); count])
    }

    /// Checks that a lease does not belong to another queue than `queue`.
    ///
    /// # Errors
    /// `stale-lease`.
    pub async fn check_lease_queue(&self, queue: String, lease: Bytes) -> Result<(), wire::Error> {
        let checked =
            self.shared.query(move |shard| Ok(shard.check_lease_queue(Some(&queue), &lease)));
        checked.await.unwrap_or(Ok(()))
    }

    /// Returns the consumers of `queue`, or of all queues, that `caller` may see. Returns `None` if
    /// the shard has stopped.
    pub async fn consumers(
        &self,
        caller: &Caller,
        queue: Option<&str>,
    ) -> Option<Vec<ConsumerInfo>> {
        let queue = queue.map(str::to_owned);
        let mut consumers =
            self.shared.query(move |shard| Ok(shard.consumers(queue.as_deref()))).await?;
        consumers.retain(|consumer| caller.principal.may(Right::Look, &consumer.queue));
        Some(consumers)
    }
}
