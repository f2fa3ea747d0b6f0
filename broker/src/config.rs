//! The broker's startup configuration. The command line fills it in; nothing in here reads flags,
//! files or variables.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use qwerq_core::QueueOptions;
use qwerq_core::options::SchemaMode;
use qwerq_proto::secret::Secret;

use crate::cluster::ClusterConfig;
use crate::tls::TlsConfig;
use crate::token::Declared;
use crate::traces::Endpoint;

/// When an acknowledged message is on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Before the publish is acknowledged.
    Fsync,
    /// Within an interval; a power loss costs at most that much.
    Interval(Duration),
    /// When the kernel writes it back; a killed process still loses nothing.
    None,
}

/// How the shard commits a batch. Only tests override it. docs/adr/broker/0007 explains the two
/// modes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Commits {
    /// Inline while commits are fast, overlapped while they are slow.
    Automatic,
    /// Each turn waits for its own commit.
    Inline,
    /// The next turn begins while the batch is still being synced or replicated.
    Overlapped,
}

/// A memory limit that may change while the broker runs. Clones share their value. The default is
/// no limit.
#[derive(Debug, Clone, Default)]
pub struct MemoryLimit {
    bytes: Arc<AtomicU64>,
    container_bytes: Arc<AtomicU64>,
}

impl MemoryLimit {
    /// Returns the limit in bytes, if there is one.
    #[must_use]
    pub fn get(&self) -> Option<u64> {
        Some(self.bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Sets or removes the limit.
    pub fn set(&self, bytes: Option<u64>) {
        self.bytes.store(bytes.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns the limit that the kernel enforces, if there is one.
    pub(crate) fn container(&self) -> Option<u64> {
        Some(self.container_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Records the limit that the kernel enforces, including swap.
    pub fn set_container(&self, bytes: Option<u64>) {
        self.container_bytes.store(bytes.unwrap_or(0), Ordering::Relaxed);
    }
}

/// The configuration of one broker.
#[derive(Debug, Clone)]
pub struct Config {
    /// Address that all ports listen on.
    pub bind: IpAddr,
    /// The port of the binary protocol. 0 picks a free port.
    pub port: u16,
    /// The HTTP port. 0 picks a free port.
    pub http_port: u16,
    /// The port of the SQS API, or `None` to disable it. 0 picks a free port.
    pub sqs_port: Option<u16>,
    /// The same for the port of gRPC and Connect.
    pub grpc_port: Option<u16>,
    /// The directory for all durable data.
    pub data_dir: PathBuf,
    /// Whether queues without a mode of their own accept messages without a contract.
    pub schema_mode: SchemaMode,
    /// How long a commit waits for more commands. Zero disables the wait.
    pub batch_interval: Duration,
    /// How long the broker must have recorded clients before it assumes that it has seen all of
    /// them.
    pub clients_known_after: Duration,
    /// The admin's token. If it is set, every port requires a token.
    pub auth_token: Option<Secret>,
    /// Whether to start without any token, although the data directory has required one.
    pub allow_open: bool,
    /// Named tokens from the configuration, in addition to the stored ones.
    pub tokens: Vec<Declared>,
    /// TLS for the client ports, or `None` for plain TCP.
    pub tls: Option<TlsConfig>,
    /// When an acknowledged message is on the disk.
    pub durability: Durability,
    /// An artificial delay for each sync, to benchmark slow disks.
    pub sync_delay: Duration,
    /// How the shard commits a batch.
    pub commits: Commits,
    /// Whether a first publish or consume creates a queue.
    pub auto_create: bool,
    /// Host names that HTTP answers to besides addresses and localhost.
    pub allowed_hosts: Vec<String>,
    /// Origins that may use HTTP and WebSocket from a browser.
    pub allowed_origins: Vec<String>,
    /// Whether /metrics has per-queue series. With `None`, it does unless there are too many
    /// queues.
    pub metrics_per_queue: Option<bool>,
    /// The maximum number of concurrent HTTP connections, including WebSockets.
    pub http_connections: usize,
    /// The memory budget for requests and replies in progress, in bytes.
    pub memory_budget: u64,
    /// The limit for the anonymous memory of the whole process.
    pub memory_limit: MemoryLimit,
    /// The memory budget for all idempotency keys, in bytes. Once it is used up, queues with
    /// `dedup_max_keys = "auto"` keep at most a million keys.
    pub key_memory: u64,
    /// The counter of log lines that could not be written.
    pub log_lines_dropped: Arc<AtomicU64>,
    /// The collector that receives trace spans, or `None` to disable tracing.
    pub otlp_endpoint: Option<Endpoint>,
    /// Options of queues that are created without their own.
    pub queue_defaults: QueueOptions,
    /// The same for the queues that the SQS port creates. Amazon neither refuses nor withholds a
    /// message for its content, so these do not follow the defaults of other queues.
    pub sqs_queue_defaults: QueueOptions,
    /// The cluster that this broker belongs to, or `None` for a single broker.
    pub cluster: Option<ClusterConfig>,
}

/// The cause and the remedy if [`Config::is_cluster_port_open`].
pub const OPEN_CLUSTER_PORT: &str = "anyone who can reach the cluster's port can act as a node and \
    change all data; set the same --auth-token-file on all nodes, or --tls-cluster-ca without \
    --tls optional";

impl Config {
    /// Returns whether other machines can connect to the cluster's port without proving that they
    /// are nodes. Named tokens do not protect that port.
    #[must_use]
    pub fn is_cluster_port_open(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| {
            let verifies_peers =
                cluster.tls.as_ref().is_some_and(|tls| tls.ca.is_some() && !tls.optional);
            !cluster.bind.ip().is_loopback() && self.auth_token.is_none() && !verifies_peers
        })
    }

    /// The usual settings on free ports, for unit tests.
    #[must_use]
    pub fn in_tests(data_dir: &std::path::Path) -> Config {
        Config {
            bind: std::net::Ipv4Addr::LOCALHOST.into(),
            port: 0,
            http_port: 0,
            sqs_port: None,
            grpc_port: None,
            data_dir: data_dir.to_owned(),
            schema_mode: SchemaMode::Permissive,
            batch_interval: Duration::ZERO,
            clients_known_after: Duration::from_secs(30 * 24 * 60 * 60),
            auth_token: None,
            allow_open: false,
            tokens: Vec::new(),
            sync_delay: Duration::ZERO,
            commits: Commits::Automatic,
            tls: None,
            durability: Durability::Fsync,
            auto_create: true,
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            metrics_per_queue: None,
            http_connections: 4_096,
            memory_budget: 256 << 20,
            memory_limit: MemoryLimit::default(),
            key_memory: 1 << 30,
            log_lines_dropped: Arc::default(),
            otlp_endpoint: None,
            queue_defaults: QueueOptions::for_new_queues(),
            sqs_queue_defaults: QueueOptions::frozen(),
            cluster: None,
        }
    }
}
