//! `serve`: starts the broker's components, runs until asked to stop, and shuts them down in order.
//! See `startup.rs`, then `shutdown.rs`.

pub mod embedded;
mod error;
mod no_access;
mod shutdown;
mod startup;

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use qwerq_core::Format;

use crate::config::{Config, OPEN_CLUSTER_PORT};
use crate::front_end::{Broker, FrontEnd};
use crate::net::{self, Phase};

pub use error::ServeError;
use error::failed;
use startup::Ports;

/// How often a node checks its cluster's data format while its setup waits for the newest one.
const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(50);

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
/// other nodes may start only after that call. During a rolling upgrade it is also ready before the
/// setup, which runs once all nodes are upgraded.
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
    let Some((mut running, ports)) =
        startup::start(config, front_ends, node_name, &mut stop).await?
    else {
        return Ok(());
    };
    let Ports { listener, addresses } = ports;
    let shared = Arc::clone(&running.shared);
    warn_if_open(&shared);

    let stopping = running.stop.subscribe();
    let serving = async {
        let open = || {
            running.connections = Some(net::start(listener, Arc::clone(&shared), stopping));
            on_ready(addresses);
        };
        if become_ready(setup, &shared, open).await {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = serving => {}
        () = Arc::clone(&shared.metrics.disk).watch(shared.config.data_dir.clone()) => {}
        outcome = &mut running.shard_ended => return Err(failed(&shared.config, outcome)),
        () = &mut stop => {}
    }
    running.shut_down().await
}

fn warn_if_open(shared: &net::Shared) {
    if shared.config.is_cluster_port_open() {
        tracing::warn!("THE CLUSTER'S PORT IS OPEN: {OPEN_CLUSTER_PORT}");
    }
    if !shared.config.bind.is_loopback() && shared.tokens.are_none() {
        tracing::warn!(
            bind = %shared.config.bind,
            "THE BROKER IS OPEN: everybody who reaches this address can read, write and delete \
             every queue; set --auth-token-file or QWERQ_AUTH_TOKEN, or make tokens with `qwer-q \
             token create`"
        );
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
        await_newest_format(shared).await;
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

/// Waits until the cluster writes the newest data format, which the setup may need.
///
/// During a rolling upgrade the node is ready meanwhile. Otherwise the upgrade would wait for this
/// node, while this node waits for the upgrade.
async fn await_newest_format(shared: &net::Shared) {
    let Some(cluster) = &shared.cluster else { return };
    loop {
        let status = cluster.status();
        if status.data_format == Format::NEWEST {
            return;
        }
        if status.is_current && shared.lifecycle.phase() == Phase::Starting {
            tracing::info!("--apply waits until every node of the cluster is upgraded");
            shared.lifecycle.advance_to(Phase::Ready);
        }
        tokio::time::sleep(FORMAT_POLL_INTERVAL).await;
    }
}
