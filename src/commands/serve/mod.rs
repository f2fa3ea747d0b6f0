//! `qwer-q serve`: reads the settings and runs the broker.
//!
//! `settings.rs` defines the settings, and `sources.rs` collects their values. The broker itself is
//! the crate `qwerq-broker`, and its other ports are the crates `qwerq-http`, `qwerq-sqs` and
//! `qwerq-grpc`.

mod admin_token;
mod declared;
mod memory;
mod memory_setting;
mod proto_compiler;
mod proto_size;
mod settings;
mod sources;
mod systemd;

use std::collections::BTreeMap;
use std::io::Write;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use qwerq_broker::config::Commits;
use qwerq_broker::front_end::{FrontEnd, HTTP};
use qwerq_broker::memory::{Retention, set_retention, trim};
use qwerq_broker::{ClusterConfig, Config, Durability, ServeOptions, Setup, TlsConfig};
use qwerq_core::QueueOptions;
use qwerq_core::options::{Mode, OnFull, SchemaMode};
use qwerq_proto::queue_option::ValueKind;
use tokio::signal::unix::SignalKind;

use super::apply::StartFile;
use crate::failure::Failure;
use crate::input::bind;
use crate::input::interruption::Interruption;
use crate::input::setting::Setting;
use crate::output::{self, log::Log};
use memory::Memory;
use proto_compiler::ProtoCompiler;
use qwerq_broker::embedded::{Server, UNOPTIMISED_WARNING, ready_line};
use qwerq_cli_support::failure::chain;
use settings::{BROKER_SETTINGS, DurabilityMode, Settings, queue_default_settings};
use sources::Sources;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Each flag can also be set by its environment variable or in \
    the --config file. Flags override variables, and variables override the file.
RUST_LOG filters the log, such as RUST_LOG=debug.

Examples:
  qwer-q serve
  qwer-q serve --data-dir /var/lib/qwerq
  qwer-q serve --apply qwerq.toml
  qwer-q serve --bind 0.0.0.0 --auth-token-file /run/secrets/qwerq
  QWERQ_SCHEMA_MODE=strict qwer-q serve --visibility-timeout 2m";

/// The flags of `serve` that were given, as text.
#[derive(Clone, Default)]
pub(crate) struct ServeArgs(BTreeMap<String, String>);

/// Prints only the flag names, because one of the values may be the token.
impl std::fmt::Debug for ServeArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl Args for ServeArgs {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config").long("config").value_name("FILE").help(
            "TOML file with settings. The keys are the flags with _ instead of -, such as \
                data_dir = \"/data\" [env: QWERQ_CONFIG]",
        );
        command
            .args(BROKER_SETTINGS.iter().map(|setting| setting.argument(true)))
            .arg(config)
            .next_help_heading("Defaults for new queues")
            // Field options such as `--lane-by` are hidden but accepted, so that `config` can
            // explain why they cannot be defaults.
            .args(
                queue_default_settings()
                    .map(|option| option.argument(true).hide(option.kind == ValueKind::FieldPath)),
            )
    }

    fn augment_args_for_update(command: Command) -> Command {
        ServeArgs::augment_args(command)
    }
}

impl FromArgMatches for ServeArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ServeArgs, clap::Error> {
        let mut args = ServeArgs::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let flags = BROKER_SETTINGS.iter().map(Setting::flag).chain(["config"]);
        for flag in flags.chain(queue_default_settings().map(Setting::flag)) {
            if let Some(text) = matches.get_one::<String>(flag) {
                self.0.insert(flag.to_owned(), text.clone());
            }
        }
        Ok(())
    }
}

/// Runs a broker until it receives a shutdown signal.
pub(crate) fn run(args: ServeArgs) -> Result<(), Failure> {
    let mut sources = Sources::new(args.0, own_variables()?);
    sources.read_file()?;
    let settings = sources.settings()?;
    if let Some(token) = &settings.auth_token {
        output::secrets::remember(token);
    }
    let log = output::log::to_stderr()?;
    for warning in sources.warnings.iter().map(String::as_str).chain(UNOPTIMISED_WARNING) {
        tracing::warn!("{warning}");
    }
    let data_dir = std::path::absolute(&settings.data_dir);
    let data_dir = data_dir.as_ref().unwrap_or(&settings.data_dir);
    tracing::info!(path = %data_dir.display(), "using the data directory");
    start(settings, &log)
}

fn start(settings: Settings, log: &Log) -> Result<(), Failure> {
    set_retention(Retention::Batches);
    qwerq_broker::raise_file_limit();
    let file = settings.apply.as_deref().map(StartFile::read).transpose()?;
    let node_name = settings.cluster_node_id.as_ref().and_then(|id| id.name()).map(str::to_owned);
    let config = config(settings, log.dropped())?;
    let interruption = interruption();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot spawn a thread: {error}")))?;
    let front_ends = front_ends(&config);
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    let on_ready = |addresses| announce(&addresses, scheme);
    let stop = async {
        interruption.happened().await;
        systemd::notify("STOPPING=1");
    };
    let mut applied = Ok(());
    let outcome = &mut applied;
    let mut options = ServeOptions::default();
    options.node_name = node_name;
    options.setup = file.map(|file| -> Setup<'_> {
        Box::new(move |broker| {
            Box::pin(async move {
                *outcome = file.apply(broker).await;
                outcome.is_ok()
            })
        })
    });
    let served =
        runtime.block_on(qwerq_broker::serve_with(options, config, front_ends, on_ready, stop));

    // A connection may still be waiting for a slow peer, which no longer matters once the broker
    // has drained.
    runtime.shutdown_background();
    served.map_err(|error| chain(&error)).and(applied)
}

/// The protocols that a broker serves besides the binary one.
fn front_ends(config: &Config) -> Vec<FrontEnd> {
    let http = qwerq_http::front_end(
        config.http_port,
        Arc::new(ProtoCompiler),
        qwerq_dashboard::dashboard(),
    );
    let optional =
        [config.sqs_port.map(qwerq_sqs::front_end), config.grpc_port.map(qwerq_grpc::front_end)];
    std::iter::once(http).chain(optional.into_iter().flatten()).collect()
}

/// SIGTERM, SIGQUIT and Ctrl-C drain the broker. Other signals that end a process by default, such
/// as that of a closed terminal, do not.
fn interruption() -> Interruption {
    let ending = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::quit()];
    let noted: Vec<(SignalKind, fn())> = vec![
        (SignalKind::hangup(), || {
            tracing::info!(
                "SIGHUP: reloading the --tls-cert certificate. Other settings are read only at \
                 startup. Use SIGTERM to stop the broker"
            );
        }),
        (SignalKind::user_defined1(), || tracing::info!("SIGUSR1 has no effect")),
        (SignalKind::user_defined2(), || tracing::info!("SIGUSR2 has no effect")),
    ];
    Interruption::by(&ending, noted, None)
}

fn announce(addresses: &qwerq_broker::Addresses, scheme: &'static str) {
    // This is the only line on stdout, printed once all ports are listening. A closed pipe is not
    // an error, and an unread pipe must not block the broker.
    let line = ready_line(addresses) + "\n";
    let dashboard = addresses.front_end(HTTP).map(bind::reachable);
    let say = move || {
        drop(std::io::stdout().write_all(line.as_bytes()));
        // The ready line comes first, for programs that read both outputs from one pipe.
        if let Some(address) = dashboard {
            tracing::info!("the dashboard is at {scheme}://{address}/");
        }
    };
    drop(std::thread::Builder::new().name("ready line".to_owned()).spawn(say));
    // A cluster node reports readiness before there is a leader. Otherwise nodes that are started
    // sequentially would wait forever.
    systemd::notify("READY=1");
    // Some memory was needed only at startup, such as the description of the REST routes.
    trim();
}

/// The broker for commands that run one in their own process.
pub(super) const SERVER: &Server<Failure> = &Server { config: config_of, front_ends };

fn config_of(flags: &[(&str, &str)]) -> Result<Config, Failure> {
    let flags = flags.iter().map(|&(flag, value)| (flag.to_owned(), value.to_owned())).collect();
    config(Sources::new(flags, BTreeMap::new()).settings()?, Arc::default())
}

fn config(settings: Settings, log_lines_dropped: Arc<AtomicU64>) -> Result<Config, Failure> {
    let tls = tls(&settings)?;
    let cluster = cluster(&settings)?;
    let with_settings = |base: QueueOptions| {
        qwerq_core::wire_options::merged(&base, &settings.queue_defaults, false)
            .map_err(|error| Failure::usage(error.message))
    };
    let mut of_new_queues = QueueOptions::for_new_queues();
    if settings.queue_defaults.mode() == Mode::Stream.word() {
        of_new_queues.on_full = OnFull::DropSettled;
        of_new_queues.has_auto_size = true;
    }
    let defaults = with_settings(of_new_queues);
    let sqs_defaults = with_settings(QueueOptions::frozen());
    let fields = defaults
        .as_ref()
        .ok()
        .map(|defaults| [("--lane-by", &defaults.lane_by), ("--find-by", &defaults.find_by)]);
    if let Some((flag, _)) =
        fields.and_then(|fields| fields.into_iter().find(|(_, path)| !path.is_empty()))
    {
        return Err(Failure::usage(format!(
            "{flag} names a field of one contract, so it cannot be a default for all queues"
        ))
        .next_step(format!("set it for each queue: `qwer-q queue update QUEUE {flag} FIELD`")));
    }

    let memory = Memory::of_process(settings.memory_limit);
    Ok(Config {
        bind: settings.bind,
        port: settings.port,
        http_port: settings.metrics_port,
        sqs_port: settings.sqs_port,
        grpc_port: settings.grpc_port,
        data_dir: settings.data_dir,
        schema_mode: match settings.schema_mode {
            settings::SchemaMode::Permissive => SchemaMode::Permissive,
            settings::SchemaMode::Strict => SchemaMode::Strict,
        },
        batch_interval: settings.batch_interval,
        clients_known_after: settings.clients_known_after,
        auth_token: settings.auth_token,
        allow_open: settings.allow_open,
        tokens: settings.tokens,
        sync_delay: Duration::ZERO,
        commits: commits()?,
        tls,
        durability: match settings.durability {
            DurabilityMode::Fsync => Durability::Fsync,
            DurabilityMode::Interval => Durability::Interval(settings.fsync_interval),
            DurabilityMode::None => Durability::None,
        },
        auto_create: settings.auto_create,
        allowed_hosts: settings.allowed_hosts,
        allowed_origins: settings.allowed_origins,
        metrics_per_queue: settings.metrics_per_queue,
        http_connections: settings.http_connections,
        memory_budget: settings.memory_budget.unwrap_or_else(|| memory.budget()),
        memory_limit: memory.follow(settings.memory_limit),
        key_memory: memory.for_keys(),
        log_lines_dropped,
        otlp_endpoint: settings.otlp_endpoint,
        queue_defaults: defaults?,
        sqs_queue_defaults: sqs_defaults?,
        cluster,
    })
}

/// Returns the commit mode. Tests force one, so that their coverage does not depend on the speed of
/// the disk. It is not a user setting.
fn commits() -> Result<Commits, Failure> {
    match std::env::var("QWERQ_TEST_COMMITS").unwrap_or_default().as_str() {
        "" => Ok(Commits::Automatic),
        "inline" => Ok(Commits::Inline),
        "overlapped" => Ok(Commits::Overlapped),
        other => Err(Failure::usage(format!(
            "QWERQ_TEST_COMMITS is `inline` or `overlapped`, not `{other}`"
        ))),
    }
}

fn tls(settings: &Settings) -> Result<Option<TlsConfig>, Failure> {
    let Some(certificate) = settings.tls_cert.clone() else {
        let is_optional = settings.tls_is_optional && settings.tls_cluster_cert.is_none();
        let given = [("--tls-key", settings.tls_key.is_some()), ("--tls optional", is_optional)];
        return match given.into_iter().find(|(_, given)| *given) {
            Some((flag, _)) => Err(Failure::usage(format!(
                "{flag} needs --tls-cert; without a certificate the broker cannot use TLS"
            ))
            .next_step("see docs/operations/security.md")),
            None => Ok(None),
        };
    };
    let key = settings.tls_key.clone().unwrap_or_else(|| certificate.clone());
    Ok(Some(TlsConfig { certificate, key, ca: None, optional: settings.tls_is_optional }))
}

/// Returns the TLS configuration between nodes: the cluster certificate, or else the client-facing
/// one.
fn tls_of_nodes(settings: &Settings) -> Result<Option<TlsConfig>, Failure> {
    if let (Some(_), None) = (&settings.tls_cluster_key, &settings.tls_cluster_cert) {
        let text =
            "--tls-cluster-key needs --tls-cluster-cert, the certificate that the key is for";
        return Err(Failure::usage(text).next_step("see docs/operations/security.md"));
    }
    let own = settings.tls_cluster_cert.clone().map(|certificate| TlsConfig {
        key: settings.tls_cluster_key.clone().unwrap_or_else(|| certificate.clone()),
        certificate,
        ca: None,
        optional: settings.tls_is_optional,
    });
    match (own.or(tls(settings)?), settings.tls_cluster_ca.clone()) {
        (None, Some(_)) => {
            let text = "--tls-cluster-ca needs --tls-cert or --tls-cluster-cert; without a \
                certificate the node cannot use TLS";
            Err(Failure::usage(text).next_step("see docs/operations/security.md"))
        }
        (tls, ca) => Ok(tls.map(|tls| TlsConfig { ca, ..tls })),
    }
}

fn cluster(settings: &Settings) -> Result<Option<ClusterConfig>, Failure> {
    let Some(node_id) = &settings.cluster_node_id else {
        let given = [
            ("--cluster-bind", settings.cluster_bind != Settings::default().cluster_bind),
            ("--cluster-advertise", settings.cluster_advertise.is_some()),
            ("--cluster-peers", !settings.cluster_peers.is_empty()),
            ("--cluster-data-dir", settings.cluster_data_dir.is_some()),
            ("--cluster-bootstrap", settings.cluster_bootstrap),
            (
                "--cluster-election-timeout",
                settings.cluster_election_timeout != Settings::default().cluster_election_timeout,
            ),
            ("--tls-cluster-ca", settings.tls_cluster_ca.is_some()),
            ("--tls-cluster-cert", settings.tls_cluster_cert.is_some()),
            ("--tls-cluster-key", settings.tls_cluster_key.is_some()),
        ];
        return match given.into_iter().find(|(_, given)| *given) {
            Some((flag, _)) => Err(Failure::usage(format!(
                "{flag} needs --cluster-node-id; without it the broker is not part of a cluster"
            ))
            .next_step("see docs/operations/clustering.md")),
            None => Ok(None),
        };
    };

    if settings.durability != DurabilityMode::Fsync {
        let text = "a node of a cluster needs --durability fsync, because what it acknowledges to \
            other nodes must survive a power loss";
        return Err(Failure::usage(text));
    }

    if settings.cluster_advertise.is_none() && settings.cluster_bind.ip().is_unspecified() {
        let text = format!(
            "other nodes cannot connect to {}; set --cluster-advertise to an address that they \
             can reach",
            settings.cluster_bind.ip()
        );
        return Err(Failure::usage(text).next_step("on one machine: --cluster-bind 127.0.0.1:9878"));
    }

    Ok(Some(ClusterConfig {
        node_id: node_id.number(),
        bind: settings.cluster_bind,
        advertise: settings.cluster_advertise.clone(),
        peers: settings.cluster_peers.clone(),
        tls: tls_of_nodes(settings)?,
        dir: settings.cluster_data_dir.clone().unwrap_or_else(|| settings.data_dir.clone()),
        bootstrap: settings.cluster_bootstrap,
        election_timeout: settings.cluster_election_timeout,
    }))
}

/// Returns the HTTP bind address, if one is set, and the HTTP port that `serve` would use with this
/// process's environment and its settings file.
pub(crate) fn http_of_variables() -> Result<(Option<IpAddr>, u16), Failure> {
    let mut sources = Sources::new(BTreeMap::new(), own_variables()?);
    sources.read_file()?;
    sources.http()
}

/// Returns the `QWERQ_*` variables. A value that is not UTF-8 is an error, because treating such a
/// token as unset would leave the broker open.
fn own_variables() -> Result<BTreeMap<String, String>, Failure> {
    let named =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let as_text =
        |(name, value): (String, std::ffi::OsString)| match value.into_string() {
            Ok(value) => Ok((name, value)),
            Err(_) => Err(Failure::usage(format!("{name} is not UTF-8"))
                .next_step("set it to valid UTF-8 text")),
        };
    named.filter(|(name, _)| name.starts_with("QWERQ_")).map(as_text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_of_a_cluster_need_a_node_id() {
        let alone = Settings::default();
        assert!(cluster(&alone).is_ok_and(|cluster| cluster.is_none()));
        let address = || "127.0.0.1:9878".to_owned();
        let given = [
            (
                "--cluster-bind",
                Settings { cluster_bind: ([127, 0, 0, 1], 9878).into(), ..Settings::default() },
            ),
            (
                "--cluster-advertise",
                Settings { cluster_advertise: Some(address()), ..Settings::default() },
            ),
            (
                "--cluster-peers",
                Settings { cluster_peers: vec![(2, address())], ..Settings::default() },
            ),
            (
                "--cluster-data-dir",
                Settings { cluster_data_dir: Some("votes".into()), ..Settings::default() },
            ),
            ("--cluster-bootstrap", Settings { cluster_bootstrap: true, ..Settings::default() }),
            (
                "--cluster-election-timeout",
                Settings {
                    cluster_election_timeout: "200ms".parse().unwrap(),
                    ..Settings::default()
                },
            ),
        ];
        for (flag, settings) in given {
            let Err(failure) = cluster(&settings) else { panic!("{flag} is taken") };
            assert!(
                format!("{failure:?}").contains(&format!("{flag} needs --cluster-node-id")),
                "{failure:?}"
            );
        }
    }
}
