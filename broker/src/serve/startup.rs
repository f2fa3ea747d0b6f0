//! Starts the broker's components: binds the ports, joins the cluster, loads the stored data and
//! starts the threads.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use qwerq_contracts::registry::Registry;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::calls::Calls;
use crate::cluster::{Cluster, ClusterConfig, Endpoints, FrontEnds, Node};
use crate::config::Config;
use crate::files::Reserve;
use crate::front_end::{FORWARDED_HTTP, FrontEnd, HTTP, PROTOCOL_PORT, Task, Threads};
use crate::metrics::Metrics;
use crate::net::Shared;
use crate::policies::Policies;
use crate::shard::{Command, Ended, Fault, Shard, ShardDeps, Started, Unsaved, check_markers};
use crate::tls::{Peers, Tls, TlsConfig};
use crate::token::Tokens;
use crate::traces::Tracer;

use super::error::not_started;
use super::shutdown::Running;
use super::{Addresses, Boxed, ServeError};

/// The ports of a broker that has loaded its data.
pub(super) struct Ports {
    /// The port of the binary protocol, which does not accept connections yet.
    pub(super) listener: TcpListener,
    pub(super) addresses: Addresses,
}

/// Starts everything except the listener of the binary protocol. Returns `None` if `stop` completes
/// while the stored data is loading.
pub(super) async fn start(
    config: Config,
    front_ends: Vec<FrontEnd>,
    node_name: Option<String>,
    stop: &mut Boxed<'_, ()>,
) -> Result<Option<(Running, Ports)>, ServeError> {
    check_markers(&config).map_err(|error| not_started(&config, error.into()))?;
    let config = Arc::new(config);
    let metrics = Arc::new(Metrics::with_log_counter(Arc::clone(&config.log_lines_dropped)));
    let protect = |files: Option<TlsConfig>, peers| {
        files.map(|files| Tls::start(files, peers, Arc::clone(&metrics))).transpose()
    };
    let tls = protect(config.tls.clone(), Peers::Clients)?;
    let tls_of_nodes =
        protect(config.cluster.as_ref().and_then(|cluster| cluster.tls.clone()), Peers::Nodes)?;

    // Bind the ports before recovery, so that a second broker fails immediately. Clients are served
    // once recovery is done.
    let (mut ports, listeners) = bind(&config, &front_ends).await?;
    let reserve = Arc::new(Reserve::of(&config.data_dir));
    let (node, cluster) = match &config.cluster {
        Some(cluster) => {
            let listener = listen(cluster.bind, "--cluster-bind").await?;
            ports.addresses.cluster = Some(address_of(&listener)?);
            let (node, cluster) = become_node(
                &config,
                (cluster, node_name),
                listener,
                tls_of_nodes.clone(),
                &ports.addresses,
                offered_front_ends(&ports.addresses, tls.clone()),
                &metrics,
            )?;
            (Some(Arc::new(node.with_reserve(&reserve))), Some(cluster))
        }
        None => (None, None),
    };

    let (commands, inbox) = std::sync::mpsc::channel();
    let shared = share(&config, metrics, tls.clone(), cluster, commands.clone());
    let threads: Result<Vec<Threads>, _> =
        front_ends.iter().map(|front_end| Threads::start(front_end.name)).collect();
    let threads = threads.map_err(|_| ServeError::Lost { what: "HTTP threads" })?;
    let deps = shard_deps(&shared, commands, Arc::clone(&reserve), node);
    let starting = tokio::task::spawn_blocking(move || Started::start(deps, inbox));

    // Front ends start while recovery waits for the disk. They answer at once, so that probes can
    // tell a slow start from a hung process.
    let stop_sender = watch::Sender::new(None);
    let mut serving = Vec::new();
    for ((front_end, listener), threads) in front_ends.into_iter().zip(listeners).zip(&threads) {
        let task = threads.run(front_end, listener, &shared, stopped(stop_sender.subscribe()));
        serving.push(task.map_err(|_| ServeError::Lost { what: "listening socket" })?);
    }

    let started = tokio::select! {
        started = starting => started,
        () = stop => {
            // Recovery may take longer than a container engine waits. It is abandoned with the
            // process, as after a kill.
            reserve.stop_waiting();
            tracing::info!("shutting down before the stored data finished loading; the next \
                startup will load it from the beginning");
            return Ok(None);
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
    let shard_thread = std::thread::Builder::new().name("shard".to_owned()).spawn(run);
    let shard_thread = shard_thread.map_err(|_| ServeError::Lost { what: "shard thread" })?;

    let calls = Arc::clone(&shared.calls);
    let call_timers = tokio::spawn(async move { calls.run_timers().await });
    for tls in [tls, tls_of_nodes].into_iter().flatten() {
        tokio::spawn(tls.keep_current());
    }

    let running = Running {
        shared,
        reserve,
        stop: stop_sender,
        connections: None,
        call_timers,
        shard_thread,
        shard_ended,
        front_ends: serving,
        front_end_threads: threads,
    };
    Ok(Some((running, ports)))
}

/// Binds the port of the binary protocol, and one for each front end.
async fn bind(
    config: &Config,
    front_ends: &[FrontEnd],
) -> Result<(Ports, Vec<TcpListener>), ServeError> {
    let listener = listen(SocketAddr::new(config.bind, config.port), "--port").await?;
    let mut addresses =
        Addresses { broker: address_of(&listener)?, front_ends: Vec::new(), cluster: None };
    let mut listeners = Vec::new();
    for front_end in front_ends {
        let listener = listen(SocketAddr::new(config.bind, front_end.port), front_end.flag).await?;
        addresses.front_ends.push((front_end.name, address_of(&listener)?));
        listeners.push(listener);
    }
    Ok((Ports { listener, addresses }, listeners))
}

/// Returns the ports to which other nodes may forward requests.
fn offered_front_ends(addresses: &Addresses, tls: Option<Arc<Tls>>) -> FrontEnds {
    let ports =
        addresses.front_ends.iter().map(|(name, address)| ((*name).to_owned(), address.port()));
    let protocol = (PROTOCOL_PORT.to_owned(), addresses.broker.port());
    let forwarded = addresses.front_end(HTTP).map(|http| (FORWARDED_HTTP.to_owned(), http.port()));
    FrontEnds::new(ports.chain([protocol]).chain(forwarded).collect(), tls)
}

/// Creates the components that connections and the shard share.
fn share(
    config: &Arc<Config>,
    metrics: Arc<Metrics>,
    tls: Option<Arc<Tls>>,
    cluster: Option<Cluster>,
    commands: Sender<Command>,
) -> Arc<Shared> {
    let registry = Arc::new(Registry::new());
    let policies =
        Arc::new(Policies::new(config.schema_mode, config.queue_defaults.max_message_bytes));
    let calls =
        Arc::new(Calls::new(Arc::clone(&registry), Arc::clone(&policies), Arc::clone(&metrics)));
    let tokens = Arc::new(Tokens::new(
        config.auth_token.as_ref().map(|token| token.expose()),
        config.tokens.clone(),
    ));
    let tracer =
        config.otlp_endpoint.clone().map(|endpoint| Tracer::start(endpoint, Arc::clone(&metrics)));
    Arc::new(Shared::new(
        Arc::clone(config),
        metrics,
        registry,
        policies,
        calls,
        tokens,
        tls,
        tracer,
        cluster,
        commands,
    ))
}

fn shard_deps(
    shared: &Shared,
    to_shard: Sender<Command>,
    reserve: Arc<Reserve>,
    node: Option<Arc<Node>>,
) -> ShardDeps {
    ShardDeps {
        config: Arc::clone(&shared.config),
        metrics: Arc::clone(&shared.metrics),
        registry: Arc::clone(&shared.registry),
        policies: Arc::clone(&shared.policies),
        calls: Arc::clone(&shared.calls),
        tokens: Arc::clone(&shared.tokens),
        broker_id: Arc::clone(&shared.broker_id),
        tracer: shared.tracer.clone(),
        to_shard,
        reserve,
        node,
        cluster: shared.cluster.clone(),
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
