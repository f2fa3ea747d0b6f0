//! `serve`: starts the broker's components, runs until asked to stop, and shuts them down in order.

pub mod embedded;
mod no_access;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::calls::Calls;
use crate::cluster::{Cluster, ClusterConfig, Endpoints, FrontEnds, Node};
use crate::config::Config;
use crate::files::Reserve;
use crate::front_end::{Broker, FrontEnd, HTTP, PROTOCOL_PORT, Task, Threads};
use crate::limits::{
    DRAIN, DRAIN_MIN, FINISH_JOBS, FINISH_JOBS_IN_CLUSTER, FRONT_END_DRAIN, HAND_OVER,
    LAST_ANSWERS, LAST_FRAMES, LEAVE_CLUSTER,
};
use crate::metrics::Metrics;
use crate::net::{self, Phase};
use crate::policies::Policies;
use crate::shard::{Command, Ended, Fault, Shard, ShardDeps, StartError, Started, Unsaved};
use crate::tls::{Peers, Tls, TlsConfig};
use crate::token::Tokens;
use crate::traces::Tracer;
use no_access::NoAccess;
use qwerq_contracts::registry::Registry;

/// The reason why the broker failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// A port cannot be bound.
    #[error("cannot listen on {address}; {}", listen_advice(.source, .flag))]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The flag that changes it.
        flag: &'static str,
        /// The system's reason.
        source: std::io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("cannot set up TLS")]
    Tls(#[from] qwerq_tls::FileError),
    /// The data directory's content cannot be used.
    #[error("cannot start on the data directory {}: {source}", directory.display())]
    Start {
        /// The directory.
        directory: std::path::PathBuf,
        /// The reason.
        source: Box<StartError>,
    },
    /// This user lacks the permissions for the data directory.
    #[error("cannot start on the data directory {}: {refused}", directory.display())]
    NoAccess {
        /// The directory.
        directory: std::path::PathBuf,
        /// Which file, and what to do.
        refused: NoAccess,
    },
    /// The broker had to stop. It has acknowledged nothing that is not durable.
    #[error("the broker had to stop")]
    Fault(#[source] Box<Fault>),
    /// The system refused a thread, or a task died.
    #[error("the broker failed to start or keep running its {what}")]
    Lost {
        /// What is missing.
        what: &'static str,
    },
}

fn listen_advice(error: &std::io::Error, port_flag: &str) -> String {
    if error.kind() == std::io::ErrorKind::AddrNotAvailable {
        return "bind to an IP address of this machine, or to 0.0.0.0 in a container".to_owned();
    }
    format!("is another broker running? Choose another port with {port_flag}")
}

/// Where a running broker listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The binary protocol.
    pub broker: SocketAddr,
    /// Each front end with its name, in the order in which `serve` got them.
    pub front_ends: Vec<(&'static str, SocketAddr)>,
    /// The port for other nodes, or `None` for a single broker.
    pub cluster: Option<SocketAddr>,
}

impl Addresses {
    /// The address of the front end with this name.
    #[must_use]
    pub fn front_end(&self, name: &str) -> Option<SocketAddr> {
        self.front_ends.iter().find_map(|&(other, address)| (other == name).then_some(address))
    }
}

/// A task that configures the broker through [`Broker::connect_for_setup`] before clients are
/// served. It returns whether it succeeded.
pub type Setup<'a> = Box<dyn FnOnce(Broker) -> Boxed<'a, bool> + 'a>;

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Runs a broker and its front ends until `stop` completes, then drains them.
///
/// # Errors
/// [`ServeError`]; the process should exit non-zero.
pub async fn serve(
    config: Config,
    front_ends: Vec<FrontEnd>,
    on_ready: impl FnOnce(Addresses),
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    serve_after(None, config, front_ends, on_ready, stop).await
}

/// Like [`serve`], but the broker is ready only after `setup`. If that fails, the broker shuts down
/// gracefully.
///
/// A cluster node calls `on_ready` before the setup, because the setup needs a leader, and the
/// other nodes may start only after that call.
///
/// # Errors
/// As [`serve`].
pub async fn serve_after<'a>(
    setup: Option<Setup<'a>>,
    config: Config,
    front_ends: Vec<FrontEnd>,
    on_ready: impl FnOnce(Addresses) + 'a,
    stop: impl Future<Output = ()> + 'a,
) -> Result<(), ServeError> {
    serve_with(ServeOptions { setup, node_name: None }, config, front_ends, on_ready, stop).await
}

/// The optional arguments of [`serve_with`].
#[derive(Default)]
#[non_exhaustive]
pub struct ServeOptions<'a> {
    /// See [`serve_after`].
    pub setup: Option<Setup<'a>>,
    /// The name under which the cluster's status lists this node.
    pub node_name: Option<String>,
}

impl std::fmt::Debug for ServeOptions<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServeOptions").field("node_name", &self.node_name).finish_non_exhaustive()
    }
}

/// Like [`serve`], with options.
///
/// # Errors
/// As [`serve`].
pub async fn serve_with<'a>(
    options: ServeOptions<'a>,
    config: Config,
    front_ends: Vec<FrontEnd>,
    on_ready: impl FnOnce(Addresses) + 'a,
    stop: impl Future<Output = ()> + 'a,
) -> Result<(), ServeError> {
    boxed(options, config, front_ends, Box::new(on_ready), Box::pin(stop)).await
}

/// A plain function, so that the broker's tasks are compiled once, and with the optimisation of
/// this crate.
#[inline(never)]
fn boxed<'a>(
    options: ServeOptions<'a>,
    config: Config,
    front_ends: Vec<FrontEnd>,
    on_ready: Box<dyn FnOnce(Addresses) + 'a>,
    stop: Boxed<'a, ()>,
) -> Boxed<'a, Result<(), ServeError>> {
    Box::pin(serve_until_stopped(options, config, front_ends, on_ready, stop))
}

/// Starts the broker's components, serves until `stop` completes, and shuts down gracefully.
async fn serve_until_stopped(
    ServeOptions { setup, node_name }: ServeOptions<'_>,
    config: Config,
    front_ends: Vec<FrontEnd>,
    on_ready: Box<dyn FnOnce(Addresses) + '_>,
    mut stop: Boxed<'_, ()>,
) -> Result<(), ServeError> {
    let config = Arc::new(config);
    let metrics = Arc::new(Metrics::with_log_counter(Arc::clone(&config.log_lines_dropped)));
    let registry = Arc::new(Registry::new());
    let policies = Arc::new(Policies::new(config.schema_mode));
    let max_message_bytes = config.queue_defaults.max_message_bytes;
    let calls = Arc::new(Calls::new(
        Arc::clone(&registry),
        Arc::clone(&policies),
        Arc::clone(&metrics),
        max_message_bytes,
    ));
    let tokens = Arc::new(Tokens::new(
        config.auth_token.as_ref().map(|token| token.expose()),
        config.tokens.clone(),
    ));
    let protect = |files: Option<TlsConfig>, peers| {
        files.map(|files| Tls::start(files, peers, Arc::clone(&metrics))).transpose()
    };
    let tls = protect(config.tls.clone(), Peers::Clients)?;
    let tls_of_nodes =
        protect(config.cluster.as_ref().and_then(|cluster| cluster.tls.clone()), Peers::Nodes)?;

    // Bind the ports before recovery, so that a second broker fails immediately. Clients are served
    // once recovery is done.
    let broker_listener = listen(SocketAddr::new(config.bind, config.port), "--port").await?;
    let mut addresses =
        Addresses { broker: address_of(&broker_listener)?, front_ends: Vec::new(), cluster: None };
    let mut listeners = Vec::new();
    for front_end in &front_ends {
        let listener = listen(SocketAddr::new(config.bind, front_end.port), front_end.flag).await?;
        addresses.front_ends.push((front_end.name, address_of(&listener)?));
        listeners.push(listener);
    }

    let (commands, inbox) = std::sync::mpsc::channel();
    let (stop_sender, stop_receiver) = watch::channel(None);
    let tracer =
        config.otlp_endpoint.clone().map(|endpoint| Tracer::start(endpoint, Arc::clone(&metrics)));
    let reserve = Arc::new(Reserve::of(&config.data_dir));
    let (node, cluster) = match &config.cluster {
        Some(cluster) => {
            let listener = listen(cluster.bind, "--cluster-bind").await?;
            addresses.cluster = Some(address_of(&listener)?);
            let ports = addresses
                .front_ends
                .iter()
                .map(|(name, address)| ((*name).to_owned(), address.port()));
            let offered = FrontEnds::new(
                ports.chain([(PROTOCOL_PORT.to_owned(), addresses.broker.port())]).collect(),
                tls.clone(),
            );
            let (node, cluster) = become_node(
                &config,
                (cluster, node_name),
                listener,
                tls_of_nodes.clone(),
                &addresses,
                offered,
                &metrics,
            )?;
            (Some(Arc::new(node.with_reserve(&reserve))), Some(cluster))
        }
        None => (None, None),
    };
    let shared = Arc::new(net::Shared::new(
        Arc::clone(&config),
        Arc::clone(&metrics),
        Arc::clone(&registry),
        Arc::clone(&policies),
        Arc::clone(&calls),
        Arc::clone(&tokens),
        tls.clone(),
        tracer.clone(),
        cluster.clone(),
        commands.clone(),
    ));
    let threads: Result<Vec<Threads>, _> =
        front_ends.iter().map(|front_end| Threads::start(front_end.name)).collect();
    let threads = threads.map_err(|_| ServeError::Lost { what: "HTTP threads" })?;
    let deps = ShardDeps {
        config: Arc::clone(&config),
        metrics,
        registry,
        policies,
        calls: Arc::clone(&calls),
        tokens: Arc::clone(&tokens),
        broker_id: Arc::clone(&shared.broker_id),
        tracer: tracer.clone(),
        to_shard: commands.clone(),
        reserve: Arc::clone(&reserve),
        node,
        cluster: cluster.clone(),
    };
    let starting = tokio::task::spawn_blocking(move || Started::start(deps, inbox));

    // Front ends start while recovery waits for the disk. They answer at once, so that probes can
    // tell a slow start from a hung process.
    let mut serving = Vec::new();
    for ((front_end, listener), threads) in front_ends.into_iter().zip(listeners).zip(&threads) {
        let task = threads.run(front_end, listener, &shared, stopped(stop_receiver.clone()));
        serving.push(task.map_err(|_| ServeError::Lost { what: "listening socket" })?);
    }

    let started = tokio::select! {
        started = starting => started,
        () = &mut stop => {
            // Recovery may take longer than a container engine waits. It is abandoned with the
            // process, as after a kill.
            reserve.stop_waiting();
            tracing::info!("shutting down before the stored data finished loading; the next \
                startup will load it from the beginning");
            return Ok(());
        }
    };
    let shard = started
        .map_err(|_| ServeError::Lost { what: "starting thread" })?
        .map_err(|error| not_started(&config, error))?;
    let (ended, shard_ended) = oneshot::channel();
    let run = move || {
        // The receiver is gone only when the process is ending.
        let _ = ended.send(run_shard(shard));
    };
    let thread = std::thread::Builder::new().name("shard".to_owned()).spawn(run);
    let thread = thread.map_err(|_| ServeError::Lost { what: "shard thread" })?;

    let call_timers = {
        let calls = Arc::clone(&calls);
        tokio::spawn(async move { calls.run_timers().await })
    };
    for tls in [tls, tls_of_nodes].into_iter().flatten() {
        tokio::spawn(tls.keep_current());
    }

    if !config.bind.is_loopback() && tokens.are_none() {
        tracing::warn!(
            bind = %config.bind,
            "THE BROKER IS OPEN: everybody who reaches this address can read, write and delete \
             every queue; set --auth-token-file or QWERQ_AUTH_TOKEN, or make tokens with `qwer-q \
             token create`"
        );
    }

    let mut connections = None;
    let running = async {
        let open = || {
            connections = Some(net::start(broker_listener, Arc::clone(&shared), stop_receiver));
            on_ready(addresses);
        };
        if become_ready(setup, &shared, open).await {
            std::future::pending::<()>().await;
        }
    };
    let mut shard_ended = std::pin::pin!(shard_ended);
    tokio::select! {
        biased;
        () = running => {}
        () = Arc::clone(&shared.metrics.disk).watch(config.data_dir.clone()) => {}
        outcome = &mut shard_ended => return Err(failed(&config, outcome)),
        () = &mut stop => {}
    }
    reserve.stop_waiting();
    let signalled_at = Instant::now();
    if cluster.is_some() {
        // A handover closes all connections. The drain comes later, because it stops deliveries,
        // and a call's handler may be waiting for a job.
        calls.finish_open().await;
    }
    shared.lifecycle.advance_to(Phase::Draining);
    let finish_jobs = if cluster.is_some() { FINISH_JOBS_IN_CLUSTER } else { FINISH_JOBS };
    tokio::select! {
        outcome = &mut shard_ended => return Err(failed(&config, outcome)),
        _ = timeout(finish_jobs, shared.drain()) => {}
    }
    if let Some(cluster) = &cluster {
        let until = (Instant::now() + HAND_OVER).min(signalled_at + LEAVE_CLUSTER);
        tokio::select! {
            outcome = &mut shard_ended => return Err(failed(&config, outcome)),
            _ = timeout_at(until, cluster.hand_over()) => {}
        }
    }

    tracing::info!("stopping: no longer accepting connections; finishing requests in progress");
    calls.drain();
    let goaway = Instant::now();
    let until = (signalled_at + DRAIN).max(goaway + DRAIN_MIN);
    stop_sender.send_replace(Some(until));
    if let Some(connections) = connections {
        tokio::select! {
            outcome = &mut shard_ended => return Err(failed(&config, outcome)),
            _ = timeout_at(until + LAST_FRAMES, connections) => {}
        }
    }

    call_timers.abort();
    // The shard holds a sender itself, so this arrives.
    let _ = commands.send(Command::Stop);
    let mut outcome = shard_ended.await;
    let _ = thread.join();
    let flushed = async {
        if let Some(tracer) = tracer {
            tracer.flush().await;
        }
    };
    let served = async {
        for task in serving {
            // A front end that panicked has logged that.
            let _ = task.await;
        }
    };
    let answered =
        timeout_at((goaway + FRONT_END_DRAIN).max(Instant::now() + LAST_ANSWERS), served);
    let history = outcome.as_mut().ok().and_then(|ended| ended.as_mut().ok()?.take());
    let ((), _, ()) = tokio::join!(flushed, answered, save(history));
    match outcome {
        Ok(Ok(_)) => Ok(()),
        other => Err(failed(&config, other)),
    }
}

/// Runs the setup, and calls `open` when the binary protocol's port should accept connections.
/// Returns whether the broker is ready.
async fn become_ready(
    setup: Option<Setup<'_>>,
    shared: &Arc<net::Shared>,
    open: impl FnOnce(),
) -> bool {
    let mut open = Some(open);
    if let Some(setup) = setup {
        if let Some(open) = open.take_if(|_| shared.cluster.is_some()) {
            open();
        }
        if !setup(Broker::new(Arc::clone(shared))).await {
            return false;
        }
    }
    shared.lifecycle.advance_to(Phase::Ready);
    if let Some(open) = open {
        open();
    }
    true
}

/// Saves the metrics history on its own thread, so that a slow disk cannot delay the shutdown.
async fn save(history: Option<Unsaved>) {
    let Some(history) = history else { return };
    let (saving, saved) = oneshot::channel::<()>();
    let thread = std::thread::Builder::new().name("history".to_owned()).spawn(move || {
        history.save();
        drop(saving);
    });
    if thread.is_err() || timeout(LAST_ANSWERS, saved).await.is_err() {
        tracing::warn!(
            "shutting down before the metrics history was saved; no messages are affected"
        );
    }
}

/// Runs the shard, and restarts it after a bootstrap's probe or a received snapshot.
fn run_shard(started: Started) -> Result<Option<Unsaved>, Fault> {
    let mut ended = started.run()?;
    loop {
        ended = match ended {
            Ended::Stopped(history) => return Ok(history),
            Ended::Replaced(deps, commands) => Shard::start(deps, commands)
                .map_err(|error| Fault::Restart(Box::new(error)))?
                .run()?,
        };
    }
}

/// Creates this broker's cluster node.
fn become_node(
    config: &Config,
    (cluster, name): (&ClusterConfig, Option<String>),
    listener: TcpListener,
    tls: Option<Arc<Tls>>,
    ports: &Addresses,
    front_ends: FrontEnds,
    metrics: &Arc<Metrics>,
) -> Result<(Node, Cluster), ServeError> {
    let lost = || ServeError::Lost { what: "listening socket" };
    let port = ports.cluster.ok_or_else(lost)?.port();
    let http = ports
        .front_end(HTTP)
        .ok_or(ServeError::Lost { what: "HTTP port, which a cluster node needs" })?;
    let listener = listener.into_std().map_err(|_| lost())?;
    let address = cluster.address(port, ports.broker.port(), http.port(), name);
    tracing::info!(
        node = cluster.node_id,
        name = address.name,
        raft = address.raft,
        client = address.client,
        http = address.http,
        "running as a cluster node"
    );
    let endpoints = Endpoints { listener, address, front_ends };
    let node = Node::new(
        cluster.clone(),
        &config.data_dir,
        config.auth_token.clone(),
        tls,
        endpoints,
        Arc::clone(metrics),
    );
    node.map_err(|source| ServeError::Start {
        directory: cluster.dir.clone(),
        source: Box::new(
            Fault::Io { action: "opening the cluster's directory".to_owned(), source }.into(),
        ),
    })
}

fn not_started(config: &Config, error: StartError) -> ServeError {
    let directory = config.data_dir.clone();
    match NoAccess::of(&directory, &error) {
        Some(refused) => ServeError::NoAccess { directory, refused },
        None => ServeError::Start { directory, source: Box::new(error) },
    }
}

fn failed(
    config: &Config,
    outcome: Result<Result<Option<Unsaved>, Fault>, oneshot::error::RecvError>,
) -> ServeError {
    match outcome {
        Ok(Err(Fault::Restart(source))) => not_started(config, *source),
        Ok(Err(fault)) => ServeError::Fault(Box::new(fault)),
        Ok(Ok(_)) | Err(_) => ServeError::Lost { what: "shard thread" },
    }
}

/// Completes when the broker stops. A closed channel means the same as a stop.
fn stopped(mut stop: watch::Receiver<Option<Instant>>) -> Task {
    Box::pin(async move { drop(stop.wait_for(Option::is_some).await) })
}

async fn listen(address: SocketAddr, flag: &'static str) -> Result<TcpListener, ServeError> {
    TcpListener::bind(address).await.map_err(|source| ServeError::Listen { address, flag, source })
}

fn address_of(listener: &TcpListener) -> Result<SocketAddr, ServeError> {
    listener.local_addr().map_err(|_| ServeError::Lost { what: "listening socket" })
}
