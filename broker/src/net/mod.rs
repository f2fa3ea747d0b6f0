//! Owns the client sockets: accepts connections, performs the HELLO handshake, and reads and writes
//! frames.
//!
//! A connection decodes, authorises and validates requests, and sends them to the shard as
//! commands, in order. Replies come back through the connection's outbox. See `connection.rs`, then
//! `requests.rs`.

mod changes;
pub(crate) mod cluster;
pub(crate) mod connection;
mod connections;
mod descriptors;
mod filters;
mod hello;
mod phase;
mod recent_files;
pub(crate) mod requests;
mod rules;
mod running_time;
mod stats;
mod status;
mod transport;
mod websocket;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_contracts::registry::Registry;
use qwerq_core::SessionId;
use qwerq_proto::{ErrorCode, Excerpt, wire};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use crate::accept::{Acceptor, Descriptors};
use crate::calls::Calls;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::limits::CATCH_UP_TIMEOUT;
use crate::metrics::{Denied, Metrics};
use crate::policies::Policies;
use crate::problems::Skipped;
use crate::session::{Budget, Caller, Interface, Outbox};
use crate::shard::{Command, denied_to};
use crate::tls::Tls;
use crate::token::{Principal, Tokens};
use crate::traces::Tracer;

pub use connections::ConnectionInfo;
use connections::Connections;
use phase::Lifecycle;
pub use phase::Phase;

/// The state that all connections share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The settings.
    pub(crate) config: Arc<Config>,
    /// The valid tokens.
    pub(crate) tokens: Arc<Tokens>,
    /// The id of the stored data. The shard sets it before it serves clients.
    pub(crate) broker_id: Arc<OnceLock<String>>,
    /// Counters.
    pub(crate) metrics: Arc<Metrics>,
    /// Compiled contracts.
    pub(crate) registry: Arc<Registry>,
    recent_files: Arc<recent_files::RecentFiles>,
    /// How each queue validates payloads.
    pub(crate) policies: Arc<Policies>,
    /// Calls in flight.
    pub(crate) calls: Arc<Calls>,
    /// The open connections.
    pub(crate) connections: Arc<Connections>,
    /// Memory for requests and replies in progress.
    pub(crate) budget: Arc<Budget>,
    /// File descriptors for connections.
    pub(crate) descriptors: Descriptors,
    /// The broker's TLS configuration, if TLS is enabled.
    pub(crate) tls: Option<Arc<Tls>>,
    shard: Sender<Command>,
    /// The exporter of spans, if tracing is enabled.
    pub(crate) tracer: Option<Arc<Tracer>>,
    /// The cluster that this broker belongs to, or `None` for a single broker.
    pub(crate) cluster: Option<Cluster>,
    /// Whether the broker takes requests.
    pub(crate) lifecycle: Lifecycle,
    /// What `--apply` skipped at startup.
    pub(crate) skipped: OnceLock<Vec<Skipped>>,
    next_session: AtomicU64,
    /// Connections over WebSocket, which a front end has accepted.
    pub(crate) websockets: TaskTracker,
    /// The deadline for connections over WebSocket. It is set when the broker shuts down.
    pub(crate) draining: watch::Sender<Option<Instant>>,
}

impl Shared {
    /// Assembles the shared state from the broker's components.
    #[must_use]
    #[expect(
        clippy::too_many_arguments,
        reason = "each is a part of the broker, put together in one place"
    )]
    pub(crate) fn new(
        config: Arc<Config>,
        metrics: Arc<Metrics>,
        registry: Arc<Registry>,
        policies: Arc<Policies>,
        calls: Arc<Calls>,
        tokens: Arc<Tokens>,
        tls: Option<Arc<Tls>>,
        tracer: Option<Arc<Tracer>>,
        cluster: Option<Cluster>,
        shard: Sender<Command>,
    ) -> Shared {
        let budget = Arc::new(Budget::new(config.memory_budget).within(&metrics.headroom));
        let recent_files = Arc::<recent_files::RecentFiles>::default();
        budget.add_cache(recent_files.clone());
        let to_shard = shard.clone();
        metrics
            .denials
            .wake_by(move || drop(to_shard.send(Command::Mark(None, oneshot::channel().0))));
        metrics.denials.hide(config.auth_token.clone().unwrap_or_default());
        Shared {
            config,
            tokens,
            broker_id: Arc::default(),
            metrics,
            registry,
            recent_files,
            policies,
            calls,
            connections: Arc::default(),
            budget,
            descriptors: Descriptors::of_process(),
            tls,
            shard,
            tracer,
            cluster,
            lifecycle: Lifecycle::default(),
            skipped: OnceLock::new(),
            next_session: AtomicU64::new(1),
            websockets: TaskTracker::new(),
            draining: watch::Sender::new(None),
        }
    }

    /// Creates the shared state for a test that acts as the shard. It has no stored tokens.
    pub(crate) fn in_tests(config: Config, shard: Sender<Command>) -> Shared {
        let metrics = Arc::new(Metrics::new());
        let registry = Arc::new(Registry::new());
        let policies =
            Arc::new(Policies::new(config.schema_mode, config.queue_defaults.max_message_bytes));
        let calls = Arc::new(Calls::new(
            Arc::clone(&registry),
            Arc::clone(&policies),
            Arc::clone(&metrics),
        ));
        let tokens = Tokens::in_tests(config.auth_token.as_ref().map(|token| token.expose()));
        Shared::new(
            Arc::new(config),
            metrics,
            registry,
            policies,
            calls,
            tokens,
            None,
            None,
            None,
            shard,
        )
    }

    /// Records in the audit trail that a client was refused because of its token or its origin.
    /// Other errors are ignored.
    pub(crate) fn record_refused_login(
        &self,
        peer: &str,
        interface: Interface,
        error: &wire::Error,
    ) {
        if !matches!(error.known_code(), Some(ErrorCode::Unauthorized | ErrorCode::OriginRefused)) {
            return;
        }
        let caller = Caller {
            reveal: Default::default(),
            principal: Principal::Anonymous(Arc::default()),
            peer: peer.into(),
            interface,
        };
        // The error names a token that has expired.
        self.note_denied(
            Denied { who: detail(error, "token"), action: "connect".into(), ..denied_to(&caller) },
            error,
        );
    }

    /// Records in the audit trail that a caller was refused an action.
    pub(crate) fn denied(&self, caller: &Caller, action: &str, error: &wire::Error) {
        self.note_denied(
            Denied { action: action.into(), queue: detail(error, "queue"), ..denied_to(caller) },
            error,
        );
    }

    /// Adds a refusal to the sums for the audit trail, at the current time.
    fn note_denied(&self, denied: Denied, error: &wire::Error) {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.metrics.denials.note(
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            denied,
            error,
        );
    }

    /// Waits until this node knows every token that was created before the call. Call it before you
    /// refuse a token, and then look the token up again.
    ///
    /// # Errors
    /// `not-leader`: this node cannot know them.
    pub(crate) async fn learn_tokens(&self, peer: Option<IpAddr>) -> Result<(), wire::Error> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        if let Err(error) = cluster.catch_up().await {
            // Guessing tokens must not be faster here than at the leader.
            self.tokens.refuse(peer).await;
            return Err(error);
        }
        // The shard may still be applying the last entry that it has taken. It drops the mark
        // afterwards.
        let (mark, passed) = oneshot::channel();
        self.send(Command::Mark(None, mark));
        timeout(CATCH_UP_TIMEOUT, passed).await.map(drop).map_err(|_| cluster.status().not_leader())
    }

    /// Stops deliveries permanently. Completes when all running jobs have finished or can be
    /// claimed.
    pub(crate) async fn drain(&self) {
        let (waiter, drained) = oneshot::channel();
        self.send(Command::Drain(waiter));
        // The shard signals by dropping the sender.
        let _ = drained.await;
    }

    /// Creates an outbox that counts against the memory budget for replies.
    pub(crate) fn new_outbox(&self) -> Arc<Outbox> {
        Arc::new(Outbox::new(&self.budget.answers))
    }

    /// Allocates a session id that is unique in this process.
    pub(crate) fn new_session(&self) -> SessionId {
        SessionId(self.next_session.fetch_add(1, Ordering::Relaxed))
    }

    /// Sends a command to the shard. It is dropped if the shard has stopped, because the process is
    /// then exiting.
    pub(crate) fn send(&self, command: Command) {
        let _ = self.shard.send(command);
    }
}

/// Returns the detail `name` of an error, or an empty text if there is none.
fn detail(error: &wire::Error, name: &str) -> Excerpt {
    error.details.get(name).map_or("", String::as_str).into()
}

/// Spawns the task that serves clients until `stop` yields a deadline. Each client then receives
/// GOAWAY, and may finish its requests until the deadline.
///
/// The function is not `async`, because an async function is compiled in the crate that awaits it,
/// and that crate is not optimised (docs/adr/development/0026).
#[inline(never)]
pub(crate) fn start(
    listener: TcpListener,
    shared: Arc<Shared>,
    stop: watch::Receiver<Option<Instant>>,
) -> JoinHandle<()> {
    tokio::spawn(serve(listener, shared, stop))
}

/// Accepts connections until `stop` yields a deadline, then waits for all connections to close.
async fn serve(
    listener: TcpListener,
    shared: Arc<Shared>,
    mut stop: watch::Receiver<Option<Instant>>,
) {
    let mut connections = JoinSet::new();
    let for_connections = stop.clone();
    let mut acceptor = Acceptor::new(&listener, "clients", Some(shared.descriptors.clone()));
    let until = loop {
        tokio::select! {
            accepted = acceptor.next() => {
                connections.spawn(connection::serve(accepted, Arc::clone(&shared), for_connections.clone()));
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
            until = stopped(&mut stop) => break until,
        }
    };
    drop(listener);
    shared.draining.send_replace(Some(until));
    while connections.join_next().await.is_some() {}
    shared.websockets.close();
    shared.websockets.wait().await;
}

/// Completes when the broker shuts down, with the deadline for connections. If the sender is gone,
/// the deadline is now.
pub(crate) async fn stopped(stop: &mut watch::Receiver<Option<Instant>>) -> Instant {
    let until = stop.wait_for(Option::is_some).await;
    until.ok().and_then(|until| *until).unwrap_or_else(Instant::now)
}
