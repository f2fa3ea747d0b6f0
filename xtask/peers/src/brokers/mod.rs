//! The brokers, one file each: how its server is set up, and how its client library is used.

mod install;
pub mod nats;
pub mod qwer_q;
mod rabbitmq;
pub mod redis;

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use self::install::Installed;
use crate::load::{self, Round};
use crate::machine::Cores;
use crate::server::Server;

const QUEUE: &str = "orders";
const GROUP: &str = "billing";

/// Messages that a consumer may have and not have settled.
const PREFETCH: u16 = 4_096;

/// Ends when the broker has acknowledged a batch, and fails if it refused a part.
pub type Receipt = BoxFuture<'static, Result<()>>;

/// A kind of server, and a connection to one.
pub trait Broker: Sized {
    /// What the server prints when it listens.
    const READY: &str;

    /// Messages in the largest batch that the server takes.
    const BATCH_MAX: u32 = u32::MAX;

    /// Whether [`Broker::publish_keyed`] is implemented.
    const DEDUPLICATES: bool = false;

    /// A server that listens on loopback only, has clients on the first port, stores in `folder`,
    /// and syncs before it acknowledges.
    fn server(program: &Path, folder: &Path, ports: [u16; 3]) -> Result<Command>;

    async fn connect(port: u16) -> Result<Self>;

    async fn create_queue(&self) -> Result<()>;

    async fn publish(&self, payload: &Bytes, count: u32) -> Result<Receipt>;

    /// Publishes one message for each idempotency key.
    async fn publish_keyed(&self, _payload: &Bytes, _keys: Vec<String>) -> Result<Receipt> {
        bail!("deduplication is not measured for this broker")
    }

    /// Acknowledges whatever comes, and tells `settled` the size of each batch when it arrives.
    /// Returns only if the subscription ends.
    async fn consume(&self, settled: impl Fn(usize, Receipt)) -> Result<()>;

    /// The broker's count of the messages that no consumer has acknowledged.
    async fn backlog(&self) -> Result<usize>;

    async fn delete_queue(&self) -> Result<()>;

    async fn close(self) -> Result<()> {
        Ok(())
    }
}

/// A broker that can replicate a queue to three nodes.
pub trait Replicated: Broker {
    /// Returns node `index` of a cluster whose nodes reach each other on `node_ports`. It has clients
    /// on `port`. The first node leads.
    fn node(
        program: &Path,
        folder: &Path,
        port: u16,
        index: usize,
        node_ports: &[u16],
    ) -> Result<Command>;

    /// Fails until the first node, on `port`, can replicate to both others.
    async fn check_formed(port: u16) -> Result<()>;
}

/// What is the same for all brokers.
pub struct Setup {
    /// The folder in which servers get their temporary ones.
    pub home: PathBuf,
    pub cores: Cores,
    pub duration: Duration,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Peer {
    QwerQ,
    Redis,
    Nats,
    Rabbitmq,
}

impl Peer {
    pub const ALL: [Peer; 4] = [Peer::QwerQ, Peer::Redis, Peer::Nats, Peer::Rabbitmq];

    /// Starts a server, runs all loads, and ends it. [`load::run_all`] explains `plan`.
    pub async fn measure(
        self,
        program: &Path,
        setup: &Setup,
        plan: &mut Vec<u32>,
    ) -> Result<Round> {
        match self {
            Peer::QwerQ => measure::<qwer_q::QwerQ>(program, setup, plan).await,
            Peer::Redis => measure::<redis::Redis>(program, setup, plan).await,
            Peer::Nats => measure::<nats::Nats>(program, setup, plan).await,
            Peer::Rabbitmq => measure::<rabbitmq::RabbitMq>(program, setup, plan).await,
        }
    }

    /// The crate of its client.
    pub fn library(self) -> &'static str {
        match self {
            Peer::QwerQ => "qwerq",
            Peer::Redis => "redis",
            Peer::Nats => "async-nats",
            Peer::Rabbitmq => "lapin",
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Peer::QwerQ => "QWER-Q",
            Peer::Redis => "Redis",
            Peer::Nats => "NATS",
            Peer::Rabbitmq => "RabbitMQ",
        })
    }
}

async fn measure<B: Broker>(program: &Path, setup: &Setup, plan: &mut Vec<u32>) -> Result<Round> {
    let server = Server::start::<B>(program, &setup.home, setup.cores).await?;
    load::run_all::<B>(server.port, &setup.home, setup.duration, plan).await
}
