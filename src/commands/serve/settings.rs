//! The table of `serve` settings, and their parsed values.
//!
//! This module depends neither on where a value came from (see `sources.rs`) nor on how the broker
//! uses it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use qwerq_broker::token::Declared;
use qwerq_broker::traces::Endpoint;
use qwerq_broker::{ElectionTimeout, NodeName};
use qwerq_proto::queue_option::QueueOption;
use qwerq_proto::secret::Secret;
use qwerq_proto::wire::QueueOptions;
use qwerq_proto::{duration, size};

use super::memory::memory_of_machine;
use super::memory_setting::LimitSetting;
use crate::broker::address::without_secret;
use crate::input::queue_option;
use crate::input::setting::{Setting, one_of};
use crate::input::token_file;

/// Whether queues without a rule of their own need contracts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SchemaMode {
    /// A queue without a contract accepts any payload.
    Permissive,
    /// A queue needs a contract, and payloads carry known fields only.
    Strict,
}

/// When a publish is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DurabilityMode {
    /// After fdatasync.
    Fsync,
    /// After the write; synced every `fsync_interval`.
    Interval,
    /// After the write; synced by the kernel.
    None,
}

/// The broker's startup settings.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Settings {
    /// TCP port of the protocol; 0 lets the system choose.
    pub(crate) port: u16,
    /// TCP port of HTTP; 0 lets the system choose.
    pub(crate) metrics_port: u16,
    /// TCP port of the SQS API, or `None` if it is off. 0 lets the system choose.
    pub(crate) sqs_port: Option<u16>,
    /// The same for the port of gRPC and Connect.
    pub(crate) grpc_port: Option<u16>,
    /// The qwerq.toml that is applied before the broker is ready.
    pub(crate) apply: Option<PathBuf>,
    pub(crate) data_dir: PathBuf,
    /// Address that all ports listen on.
    pub(crate) bind: IpAddr,
    pub(crate) schema_mode: SchemaMode,
    /// How long to wait for more publishes before a commit; zero disables the wait.
    pub(crate) batch_interval: Duration,
    /// The admin token, if one is configured.
    pub(crate) auth_token: Option<Secret>,
    /// Read into `auth_token` by `sources.rs`.
    pub(crate) auth_token_file: Option<PathBuf>,
    pub(crate) allow_open: bool,
    /// Read by `declared.rs`.
    pub(crate) tokens: Vec<Declared>,
    /// PEM certificate file; `None` disables TLS.
    pub(crate) tls_cert: Option<PathBuf>,
    /// PEM key file; `None` if the key is in the certificate file.
    pub(crate) tls_key: Option<PathBuf>,
    /// Whether plain connections are served beside TLS.
    pub(crate) tls_is_optional: bool,
    /// Certificate for the cluster port; defaults to `tls_cert`.
    pub(crate) tls_cluster_cert: Option<PathBuf>,
    pub(crate) tls_cluster_key: Option<PathBuf>,
    /// PEM file of the CA that signs node certificates.
    pub(crate) tls_cluster_ca: Option<PathBuf>,
    pub(crate) durability: DurabilityMode,
    pub(crate) fsync_interval: Duration,
    /// Whether the first untyped publish or consume creates the queue.
    pub(crate) auto_create: bool,
    /// Additional accepted values of the HTTP Host header.
    pub(crate) allowed_hosts: Vec<String>,
    /// Additional accepted values of the HTTP Origin header.
    pub(crate) allowed_origins: Vec<String>,
    /// Whether /metrics has per-queue series; `None` decides by the number of queues.
    pub(crate) metrics_per_queue: Option<bool>,
    /// Maximum concurrent HTTP connections, including WebSockets.
    pub(crate) http_connections: usize,
    /// Memory for in-progress requests and responses, in bytes; `None` derives it from available
    /// memory.
    pub(crate) memory_budget: Option<u64>,
    /// The limit for the memory of the whole process.
    pub(crate) memory_limit: LimitSetting,
    /// How long clients must have been tracked before compatibility checks rely on that data.
    pub(crate) clients_known_after: Duration,
    /// The OTLP collector; `None` disables tracing.
    pub(crate) otlp_endpoint: Option<Endpoint>,
    /// Makes the broker a node of a cluster.
    pub(crate) cluster_node_id: Option<NodeName>,
    /// Address for other nodes to connect to.
    pub(crate) cluster_bind: SocketAddr,
    /// Address advertised to other nodes, as `host` or `host:port`.
    pub(crate) cluster_advertise: Option<String>,
    /// The ids and addresses of the other nodes.
    pub(crate) cluster_peers: Vec<(u64, String)>,
    /// The directory for the node's votes. Defaults to the data directory.
    pub(crate) cluster_data_dir: Option<PathBuf>,
    /// Whether this node bootstraps a cluster.
    pub(crate) cluster_bootstrap: bool,
    pub(crate) cluster_election_timeout: ElectionTimeout,
    /// Defaults for new queues. Unset options have the broker's built-in default.
    pub(crate) queue_defaults: QueueOptions,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            port: qwerq_proto::BROKER_PORT,
            metrics_port: qwerq_proto::HTTP_PORT,
            sqs_port: None,
            grpc_port: None,
            apply: None,
            data_dir: PathBuf::from("./qwerq-data"),
            bind: IpAddr::V4(Ipv4Addr::LOCALHOST),
            schema_mode: SchemaMode::Permissive,
            batch_interval: Duration::ZERO,
            auth_token: None,
            auth_token_file: None,
            allow_open: false,
            tokens: Vec::new(),
            tls_cert: None,
            tls_key: None,
            tls_is_optional: false,
            tls_cluster_cert: None,
            tls_cluster_key: None,
            tls_cluster_ca: None,
            durability: DurabilityMode::Fsync,
            fsync_interval: Duration::from_secs(1),
            auto_create: true,
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            metrics_per_queue: None,
            http_connections: 4_096,
            memory_budget: None,
            memory_limit: LimitSetting::Auto,
            clients_known_after: Duration::from_secs(30 * 24 * 60 * 60),
            otlp_endpoint: None,
            cluster_node_id: None,
            cluster_bind: SocketAddr::new(
                IpAddr::V4(Ipv4Addr::UNSPECIFIED),
                qwerq_proto::CLUSTER_PORT,
            ),
            cluster_advertise: None,
            cluster_peers: Vec::new(),
            cluster_data_dir: None,
            cluster_bootstrap: false,
            cluster_election_timeout: ElectionTimeout::default(),
            queue_defaults: QueueOptions::default(),
        }
    }
}

/// A row of [`BROKER_SETTINGS`].
pub(crate) struct BrokerSetting {
    flag: &'static str,
    short: Option<char>,
    placeholder: &'static str,
    default: &'static str,
    doc: &'static str,
    set: fn(&mut Settings, &str) -> Result<(), String>,
}

impl Setting for BrokerSetting {
    type Target = Settings;

    fn flag(&self) -> &'static str {
        self.flag
    }

    fn short(&self) -> Option<char> {
        self.short
    }

    fn placeholder(&self) -> &'static str {
        self.placeholder
    }

    fn default(&self) -> &'static str {
        self.default
    }

    fn doc(&self) -> &'static str {
        self.doc
    }

    fn set(&self, settings: &mut Settings, text: &str) -> Result<(), String> {
        (self.set)(settings, text)
    }
}

/// The broker's own settings.
pub(crate) const BROKER_SETTINGS: &[BrokerSetting] = &[
    BrokerSetting {
        flag: "port",
        short: Some('p'),
        placeholder: "PORT",
        default: "9876",
        doc: "TCP port for clients; 0 picks a free port.",
        set: |s, text| store(&mut s.port, port(text)),
    },
    BrokerSetting {
        flag: "metrics-port",
        short: None,
        placeholder: "PORT",
        default: "9877",
        doc: "TCP port for HTTP: dashboard, REST, metrics, health; 0 picks a free port.",
        set: |s, text| store(&mut s.metrics_port, port(text)),
    },
    BrokerSetting {
        flag: "sqs-port",
        short: None,
        placeholder: "PORT",
        default: "off",
        doc: "TCP port for the Amazon SQS-compatible API, such as 9324; 0 picks a free port.",
        set: |s, text| store(&mut s.sqs_port, (text != "off").then(|| port(text)).transpose()),
    },
    BrokerSetting {
        flag: "grpc-port",
        short: None,
        placeholder: "PORT",
        default: "off",
        doc: "TCP port for gRPC and Connect, such as 9880; 0 picks a free port.",
        set: |s, text| store(&mut s.grpc_port, (text != "off").then(|| port(text)).transpose()),
    },
    BrokerSetting {
        flag: "apply",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "Apply this qwerq.toml at startup, like `qwer-q apply`, before the broker becomes \
            ready. Startup fails if the file is invalid. Changes that conflict with the broker's \
            state are skipped, and shown by `qwer-q status`.",
        set: |s, text| store(&mut s.apply, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "data-dir",
        short: None,
        placeholder: "DIR",
        default: "./qwerq-data",
        doc: "Directory for all stored data, created if it does not exist.",
        set: |s, text| store(&mut s.data_dir, path(text)),
    },
    BrokerSetting {
        flag: "bind",
        short: None,
        placeholder: "ADDRESS",
        default: "127.0.0.1",
        doc: "Address to listen on. 0.0.0.0 opens the broker to the network: set a token first.",
        set: |s, text| store(&mut s.bind, address(text)),
    },
    BrokerSetting {
        flag: "schema-mode",
        short: None,
        placeholder: "permissive|strict",
        default: "permissive",
        doc: "strict: every queue needs a contract, and payloads may have only the fields of the \
            contract.",
        set: |s, text| store(&mut s.schema_mode, schema_mode(text)),
    },
    BrokerSetting {
        flag: "batch-interval",
        short: None,
        placeholder: "DURATION",
        default: "0, off",
        doc: "Wait this long for more publishes before each commit. This raises throughput and \
            latency.",
        set: |s, text| store(&mut s.batch_interval, duration::parse_exact(text)),
    },
    BrokerSetting {
        flag: "auth-token",
        short: None,
        placeholder: "TOKEN",
        default: "",
        doc: "The admin token. Clients must send it, or a token of their own. Prefer the file or \
            the variable: other users of this machine can see the command line.",
        set: |s, text| store(&mut s.auth_token, token_file::parse(text).map(Some)),
    },
    BrokerSetting {
        flag: "auth-token-file",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "Read the admin token from this file. Newlines around the token are ignored.",
        set: |s, text| store(&mut s.auth_token_file, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "allow-open",
        short: None,
        placeholder: "true|false",
        default: "false",
        doc: "Start without a token, although this data directory has required one. It is needed \
            only once.",
        set: |s, text| {
            store(&mut s.allow_open, one_of(text, &["true", "false"]).map(|t| t == "true"))
        },
    },
    BrokerSetting {
        flag: "tls-cert",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "PEM file with the broker's certificate and any intermediates. Enables TLS on all \
            ports. The file is reloaded when it changes.",
        set: |s, text| store(&mut s.tls_cert, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "tls-key",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "PEM file with the private key, if it is not in the --tls-cert file.",
        set: |s, text| store(&mut s.tls_key, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "tls",
        short: None,
        placeholder: "required|optional",
        default: "required",
        doc: "optional: also accept plaintext connections, for use while migrating clients to TLS.",
        set: |s, text| {
            store(
                &mut s.tls_is_optional,
                one_of(text, &["required", "optional"]).map(|t| t == "optional"),
            )
        },
    },
    BrokerSetting {
        flag: "durability",
        short: None,
        placeholder: "fsync|interval|none",
        default: "fsync",
        doc: "When the broker acknowledges a publish. fsync: after the sync to disk. interval: \
            after the write, with a sync every --fsync-interval. none: after the write; the \
            system decides when it syncs. A killed process loses nothing in any mode. A power \
            loss loses what was not synced.",
        set: |s, text| store(&mut s.durability, durability(text)),
    },
    BrokerSetting {
        flag: "fsync-interval",
        short: None,
        placeholder: "DURATION",
        default: "1s",
        doc: "How often the broker syncs with --durability interval.",
        set: |s, text| store(&mut s.fsync_interval, fsync_interval(text)),
    },
    BrokerSetting {
        flag: "auto-create",
        short: None,
        placeholder: "true|false",
        default: "true",
        doc: "Whether the first untyped publish or consume creates the queue.",
        set: |s, text| {
            store(&mut s.auto_create, one_of(text, &["true", "false"]).map(|t| t == "true"))
        },
    },
    BrokerSetting {
        flag: "allowed-hosts",
        short: None,
        placeholder: "HOST[,HOST...]",
        default: "",
        doc: "Host names accepted in HTTP requests without a token, in addition to IP addresses \
            and localhost.",
        set: |s, text| {
            store(
                &mut s.allowed_hosts,
                addresses(text).map(|hosts| hosts.iter().map(|host| host_name(host)).collect()),
            )
        },
    },
    BrokerSetting {
        flag: "allowed-origins",
        short: None,
        placeholder: "ORIGIN[,ORIGIN...]",
        default: "",
        doc: "Additional browser origins that may use the HTTP and WebSocket APIs.",
        set: |s, text| {
            store(
                &mut s.allowed_origins,
                addresses(text).map(|origins| origins.into_iter().flat_map(with_scheme).collect()),
            )
        },
    },
    BrokerSetting {
        flag: "metrics-per-queue",
        short: None,
        placeholder: "auto|true|false",
        default: "auto",
        doc: "Whether /metrics reports each queue and group, or only totals. auto: report each, \
            up to 1,000 queues.",
        set: |s, text| store(&mut s.metrics_per_queue, metrics_per_queue(text)),
    },
    BrokerSetting {
        flag: "http-connections",
        short: None,
        placeholder: "NUMBER",
        default: "4096",
        doc: "Maximum number of concurrent HTTP connections, including WebSockets. At the limit, \
            idle connections are closed to admit new ones.",
        set: |s, text| store(&mut s.http_connections, connections(text)),
    },
    BrokerSetting {
        flag: "memory-limit",
        short: None,
        placeholder: "auto|none|SIZE",
        default: "auto",
        doc: "Memory that the broker may use, such as 512MiB, not counting the file cache. From 85% \
            of it on, publishes that need more memory are refused. auto: the container's limit, if \
            there is one.",
        set: |s, text| store(&mut s.memory_limit, LimitSetting::parse(text, memory_of_machine())),
    },
    BrokerSetting {
        flag: "memory-budget",
        short: None,
        placeholder: "auto|SIZE",
        default: "auto",
        doc: "Memory for requests and responses in progress, such as 64MiB. auto: an eighth of \
            the memory that the process may use, from 32MiB to 256MiB.",
        set: |s, text| store(&mut s.memory_budget, memory_budget(text)),
    },
    BrokerSetting {
        flag: "clients-known-after",
        short: None,
        placeholder: "DURATION",
        default: "30d",
        doc: "How long the broker must have recorded its clients before `contract register \
            --compatibility-for known-clients` uses the records.",
        set: |s, text| store(&mut s.clients_known_after, duration::parse(text)),
    },
    BrokerSetting {
        flag: "otlp-endpoint",
        short: None,
        placeholder: "URL",
        default: "",
        doc: "Collector for OpenTelemetry traces (OTLP over HTTP), such as http://localhost:4318. \
            The broker traces only messages whose header traceparent has the flag `sampled`.",
        set: |s, text| store(&mut s.otlp_endpoint, text.parse().map(Some)),
    },
    BrokerSetting {
        flag: "cluster-node-id",
        short: None,
        placeholder: "ID",
        default: "",
        doc: "Run as a cluster node with this unique ID: a number, or a name such as node-1. \
            See docs/operations/clustering.md.",
        set: |s, text| store(&mut s.cluster_node_id, text.parse().map(Some)),
    },
    BrokerSetting {
        flag: "cluster-bind",
        short: None,
        placeholder: "ADDRESS:PORT",
        default: "0.0.0.0:9878",
        doc: "Address to listen on for other nodes. Do not open it to a network without a token.",
        set: |s, text| store(&mut s.cluster_bind, socket_address(text)),
    },
    BrokerSetting {
        flag: "cluster-advertise",
        short: None,
        placeholder: "HOST[:PORT]",
        default: "",
        doc: "Address by which other nodes reach this one. Clients are redirected to the same \
            host. Required unless --cluster-bind is a specific address.",
        set: |s, text| store(&mut s.cluster_advertise, advertised(text).map(Some)),
    },
    BrokerSetting {
        flag: "cluster-peers",
        short: None,
        placeholder: "ID=HOST:PORT[,...]",
        default: "",
        doc: "IDs and addresses of the other nodes. With --cluster-bootstrap, the cluster forms \
            once all of them respond, and adds them as members.",
        set: |s, text| store(&mut s.cluster_peers, peers(text)),
    },
    BrokerSetting {
        flag: "cluster-data-dir",
        short: None,
        placeholder: "DIR",
        default: "",
        doc: "Directory for the votes of this node, if not the data directory.",
        set: |s, text| store(&mut s.cluster_data_dir, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "cluster-bootstrap",
        short: None,
        placeholder: "true|false",
        default: "false",
        doc: "Bootstrap a new cluster from this node and its data, unless a node in \
            --cluster-peers already belongs to one. Ignored if this node is already a member.",
        set: |s, text| {
            store(&mut s.cluster_bootstrap, one_of(text, &["true", "false"]).map(|t| t == "true"))
        },
    },
    BrokerSetting {
        flag: "cluster-election-timeout",
        short: None,
        placeholder: "DURATION",
        default: "1s",
        doc: "How long this node may be silent as the leader before the others replace it, from \
            200ms to 1s. A lower value speeds up failover, but brief stalls then cause elections.",
        set: |s, text| store(&mut s.cluster_election_timeout, text.parse()),
    },
    BrokerSetting {
        flag: "tls-cluster-ca",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "PEM file with the CA that signed all node certificates. Enables mutual TLS between \
            nodes. Without it, only the connecting node verifies its peer, using the system's \
            CAs.",
        set: |s, text| store(&mut s.tls_cluster_ca, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "tls-cluster-cert",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "PEM file with the certificate presented to other nodes, if different from \
            --tls-cert.",
        set: |s, text| store(&mut s.tls_cluster_cert, path(text).map(Some)),
    },
    BrokerSetting {
        flag: "tls-cluster-key",
        short: None,
        placeholder: "FILE",
        default: "",
        doc: "PEM file with the private key of --tls-cluster-cert, if it is not in the same file.",
        set: |s, text| store(&mut s.tls_cluster_key, path(text).map(Some)),
    },
];

/// The queue options that `serve` takes as defaults for new queues: all but `schema-mode`, which is
/// the broker's own.
pub(crate) fn queue_default_settings() -> impl Iterator<Item = &'static QueueOption> {
    // If `dead_letter_queue` were a default, that queue would name itself.
    let defaults = queue_option::flags().filter(|option| option.name != "dead_letter_queue");
    defaults.filter(|option| BROKER_SETTINGS.iter().all(|setting| setting.flag != option.flag()))
}

fn store<V>(field: &mut V, value: Result<V, String>) -> Result<(), String> {
    *field = value?;
    Ok(())
}

fn port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| format!("'{text}' is not a port; ports are 0 to 65535"))
}

fn path(text: &str) -> Result<PathBuf, String> {
    if text.contains("-----BEGIN") {
        return Err(
            "expected a file name, but got the text of a key or a certificate; save it to \
            a file and pass the path"
                .to_owned(),
        );
    }
    if text.is_empty() { Err("the path is empty".to_owned()) } else { Ok(PathBuf::from(text)) }
}

fn address(text: &str) -> Result<IpAddr, String> {
    if text == "localhost" {
        return Ok(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    text.parse().map_err(|_| format!("'{text}' is not an IP address, such as 127.0.0.1 or 0.0.0.0"))
}

fn socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse()
        .map_err(|_| format!("'{text}' is not an address with a port, such as 0.0.0.0:9878"))
}

fn advertised(text: &str) -> Result<String, String> {
    if without_secret(text)?.is_empty() || text.contains('/') {
        return Err(format!("'{text}' is not a host, such as broker-1.example or 10.0.0.1:9878"));
    }
    Ok(text.to_owned())
}

fn peers(text: &str) -> Result<Vec<(u64, String)>, String> {
    let wrong = |part: &str| format!("'{part}' is not a node; write it as 2=broker-2.example:9878");
    addresses(text)?
        .into_iter()
        .map(|part| {
            let (id, address) = part.split_once('=').ok_or_else(|| wrong(&part))?;
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            port.ok_or_else(|| wrong(&part))?;
            Ok((id.parse::<NodeName>().map_err(|_| wrong(&part))?.number(), address.to_owned()))
        })
        .collect()
}

fn schema_mode(text: &str) -> Result<SchemaMode, String> {
    Ok(match one_of(text, &["permissive", "strict"])?.as_str() {
        "strict" => SchemaMode::Strict,
        _ => SchemaMode::Permissive,
    })
}

fn durability(text: &str) -> Result<DurabilityMode, String> {
    Ok(match one_of(text, &["fsync", "interval", "none"])?.as_str() {
        "none" => DurabilityMode::None,
        "interval" => DurabilityMode::Interval,
        _ => DurabilityMode::Fsync,
    })
}

fn connections(text: &str) -> Result<usize, String> {
    text.parse()
        .ok()
        .filter(|number| *number > 0)
        .ok_or_else(|| format!("'{text}' is not a number of connections; the minimum is 1"))
}

fn memory_budget(text: &str) -> Result<Option<u64>, String> {
    if text == "auto" {
        return Ok(None);
    }
    let least = *qwerq_broker::BUDGET_BYTES.start();
    match size::parse(text)? {
        bytes if bytes >= least => Ok(Some(bytes)),
        _ => {
            Err(format!("'{text}' is too small: the largest message needs {}", size::format(least)))
        }
    }
}

fn metrics_per_queue(text: &str) -> Result<Option<bool>, String> {
    Ok(match one_of(text, &["auto", "true", "false"])?.as_str() {
        "auto" => None,
        other => Some(other == "true"),
    })
}

fn fsync_interval(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => {
            Err("it must be longer than 0; to sync each write, use --durability fsync".into())
        }
        interval => Ok(interval),
    }
}

/// Strips the scheme, port and path from a host.
fn host_name(text: &str) -> String {
    let host = text.split_once("://").map_or(text, |(_, rest)| rest);
    let host = host.split('/').next().unwrap_or_default();
    match host.rsplit_once(':') {
        Some((name, port))
            if !name.contains(':') && port.bytes().all(|byte| byte.is_ascii_digit()) =>
        {
            name.to_owned()
        }
        _ => host.to_owned(),
    }
}

/// Returns the origin as browsers send it. An origin without a scheme expands to both HTTP and
/// HTTPS.
fn with_scheme(origin: String) -> Vec<String> {
    if origin.contains("://") {
        vec![origin]
    } else {
        ["https", "http"].map(|scheme| format!("{scheme}://{origin}")).to_vec()
    }
}

fn addresses(text: &str) -> Result<Vec<String>, String> {
    Ok(without_secret(text)?
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_in_the_help_are_the_defaults_in_force() {
        for setting in BROKER_SETTINGS {
            let default = setting.default.split(',').next().unwrap_or_default();
            if default.is_empty() {
                continue;
            }
            let mut settings = Settings::default();
            (setting.set)(&mut settings, default).expect(setting.flag);
            assert_eq!(settings, Settings::default(), "{}", setting.flag);
        }
    }

    #[test]
    fn no_flag_is_defined_twice() {
        let mut flags: Vec<_> = BROKER_SETTINGS.iter().map(|setting| setting.flag).collect();
        flags.extend(queue_default_settings().map(Setting::flag));
        let count = flags.len();
        flags.sort_unstable();
        flags.dedup();
        assert_eq!(flags.len(), count);
        // Both tables have `schema-mode`, and `dead-letter-queue` cannot be a default.
        assert_eq!(count, BROKER_SETTINGS.len() + queue_option::flags().count() - 2);
    }

    #[test]
    fn hosts_and_origins_may_be_pasted_as_urls() {
        let mut settings = Settings::default();
        for (flag, text) in [
            ("allowed-hosts", "a.example, http://b.example,c.example:9877,https://d.example:9877/"),
            ("allowed-origins", "https://a.example:8443,b.example"),
        ] {
            let setting =
                BROKER_SETTINGS.iter().find(|setting| setting.flag == flag).expect("a known flag");
            (setting.set)(&mut settings, text).expect("good values");
        }
        assert_eq!(settings.allowed_hosts, ["a.example", "b.example", "c.example", "d.example"]);
        assert_eq!(
            settings.allowed_origins,
            ["https://a.example:8443", "https://b.example", "http://b.example"]
        );
    }

    #[test]
    fn wrong_values_are_refused() {
        for (flag, text) in [
            ("port", "65536"),
            ("port", "tcp://10.0.0.1:9876"),
            ("bind", "example.org"),
            ("data-dir", ""),
            ("durability", "sync"),
            ("fsync-interval", "0"),
            ("auto-create", "yes"),
            ("auth-token", ""),
            ("auth-token", " \n"),
            ("tls-cert", ""),
            ("tls", "off"),
            ("otlp-endpoint", "https://collector.example"),
            ("cluster-node-id", "0"),
            ("cluster-node-id", "node one"),
            ("cluster-bind", "9878"),
            ("cluster-advertise", "http://broker-1:9878"),
            ("cluster-peers", "broker-2:9878"),
            ("cluster-peers", "2=broker-2"),
            ("cluster-election-timeout", "200"),
            ("cluster-election-timeout", "2s"),
        ] {
            let setting = BROKER_SETTINGS.iter().find(|s| s.flag == flag).expect("a known flag");
            assert!((setting.set)(&mut Settings::default(), text).is_err(), "{flag} {text}");
        }
    }
}
