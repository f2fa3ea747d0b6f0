//! `qwer-q dev`: runs a local broker, and applies and regenerates the project on every save.
//!
//! It forces breaking changes, so it must never touch a real broker or its data. It therefore has
//! no flags for another broker or data directory, and ignores their environment variables.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

use clap::Args;
use qwerq_broker::Addresses;
use qwerq_broker::embedded::ready_line;
use qwerq_broker::front_end::HTTP;
use qwerq_cli_support::failure::chain;
use qwerq_codegen::config::{CONFIG, Config, LanguageName};
use qwerq_codegen::routers::Routers;
use qwerq_proto::wire::SchemaRegister;
use qwerq_proto::{BROKER_PORT, HTTP_PORT};
use tokio::sync::oneshot;

use super::apply::in_development;
use super::r#gen::inference::{Inferred, Trigger};
use super::r#gen::offline::Project;
use super::r#gen::routers;
use super::r#gen::watched_files::WatchedFiles;
use super::serve::SERVER;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::bind::{self, BindArg};
use crate::input::interruption::Interruption;
use crate::output::{self, Output};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The broker ignores the settings of `serve`, and keeps its data \
    in .qwerq/dev beside qwerq.toml. Breaking changes are accepted with a warning. Mistakes are \
    reported, and the broker keeps running.

Examples:
  qwer-q dev
  qwer-q dev --port 19876 --metrics-port 19877   # beside another broker
  qwer-q dev --bind 0.0.0.0                      # in a container";

/// The port that the Java library connects to by default.
const GRPC_PORT: u16 = 9880;

/// The data directory, relative to qwerq.toml.
const DATA_DIR: &str = ".qwerq/dev";

/// Shows warnings, except the one about `bind` without a token, which recommends settings that `dev`
/// ignores. [`bind::note_if_exposed`] replaces it.
const LOG_FILTER: &str = "warn,qwerq_broker::serve[{bind}]=error";

/// The time between checks for changed files.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// How long files must stay unchanged before they are read. Editors save in several steps.
const SETTLE_TIME: Duration = Duration::from_millis(30);

#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// File that declares the queues and outputs
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
    #[command(flatten)]
    bind: BindArg,
    /// TCP port for clients; 0 picks a free port
    #[arg(short, long, value_name = "PORT", default_value_t = BROKER_PORT)]
    port: u16,
    /// TCP port for HTTP: dashboard, REST, metrics, health; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = HTTP_PORT)]
    metrics_port: u16,
    /// TCP port for the Amazon SQS-compatible API, such as 9324; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value = "off")]
    sqs_port: String,
    /// TCP port for gRPC and Connect; 0 picks a free port [default: 9880 if the file has a Java or
    /// proto output, or a free port with --port 0; else off]
    #[arg(long, value_name = "PORT")]
    grpc_port: Option<String>,
}

pub(crate) fn run(args: DevArgs) -> Result<(), Failure> {
    if !args.config.is_file() {
        let failure = Failure::usage(format!("there is no {}", args.config.display()));
        return Err(failure.next_step("create a project with `qwer-q init`"));
    }
    let mut config = (SERVER.config)(&[
        ("bind", args.bind.address.as_str()),
        ("port", &args.port.to_string()),
        ("metrics-port", &args.metrics_port.to_string()),
        ("sqs-port", &args.sqs_port),
        ("grpc-port", &grpc_port(&args)),
    ])?;
    config.data_dir = data_dir(&args.config)?;
    config.log_lines_dropped = output::log::to_stderr_with(LOG_FILTER)?.dropped();
    qwerq_broker::raise_file_limit();

    let no_thread = |error| Failure::failed(format!("cannot spawn a thread: {error}"));
    let interruption = Interruption::catch();
    let (ready, addresses) = mpsc::channel();
    let (stop, stopped) = mpsc::channel();
    let (watching, watch_ended) = oneshot::channel::<()>();
    let watcher = move || {
        if let Ok(addresses) = addresses.recv() {
            watch(&args.config, &addresses, &stopped);
        }
        drop(watching);
    };

    // The compiler needs as much stack as it has on the main thread.
    let builder = thread::Builder::new().name("watch".to_owned()).stack_size(8 << 20);
    let watcher = builder.spawn(watcher).map_err(no_thread)?;

    let shutdown = async move {
        tokio::select! {
            () = interruption.happened() => drop(stop),
            _ = watch_ended => {}
        }
    };
    let front_ends = (SERVER.front_ends)(&config);
    let on_ready = move |addresses| drop(ready.send(addresses));
    let runtime = tokio::runtime::Runtime::new().map_err(no_thread)?;
    let served = runtime.block_on(qwerq_broker::serve(config, front_ends, on_ready, shutdown));
    runtime.shutdown_background();
    served.map_err(|error| chain(&error))?;

    // Wait for a run in progress, so that no output is left half written.
    watcher.join().map_err(|_| Failure::failed("the file watcher has crashed"))
}

/// Returns the value of the broker's `grpc-port`. The port is chosen once, when `dev` starts.
fn grpc_port(args: &DevArgs) -> String {
    if let Some(port) = &args.grpc_port {
        return port.clone();
    }
    // The watcher reports an invalid file.
    let config = Config::read(&args.config).ok().flatten();
    let mut outputs = config.iter().flat_map(Config::outputs);
    let has_stubs = outputs.any(|it| matches!(it.lang, LanguageName::Java | LanguageName::Proto));
    match (has_stubs, args.port) {
        (false, _) => "off".to_owned(),
        (true, 0) => "0".to_owned(),
        (true, _) => GRPC_PORT.to_string(),
    }
}

/// Returns the data directory, and makes Git ignore it.
fn data_dir(config: &Path) -> Result<PathBuf, Failure> {
    let dir = config.with_file_name(DATA_DIR);
    if dir.is_symlink() {
        let failure = Failure::failed(format!(
            "{} is a symlink, and `qwer-q dev` only uses a data directory of its own",
            dir.display()
        ));
        return Err(failure.next_step("remove the link"));
    }

    let parent = dir.parent().expect("the path has two components");
    let ignore = parent.join(".gitignore");
    if !ignore.exists() {
        fs::create_dir_all(parent)
            .and_then(|()| fs::write(&ignore, "/.gitignore\n/dev/\n"))
            .map_err(|error| {
                Failure::failed(format!("cannot write {}: {error}", ignore.display()))
            })?;
    }
    Ok(dir)
}

/// Updates the broker and the outputs after each change, until the sender of `stopped` is dropped.
fn watch(config: &Path, addresses: &Addresses, stopped: &Receiver<()>) {
    let broker = BrokerArgs::local(bind::reachable(addresses.broker));
    let mut files = WatchedFiles::new(config);
    let first = files.search().clone();
    let mut inferred = Inferred::update(config, Trigger::Save);
    let mut seen = files.after_inference(first);
    report(&inferred);
    update(config, &broker);
    announce(addresses);

    while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let current = files.poll();
        if *current == seen && !inferred.is_overdue() {
            continue;
        }
        let current = current.clone();
        thread::sleep(SETTLE_TIME);
        if current != *files.search() {
            continue;
        }

        let before = std::mem::replace(&mut inferred, Inferred::update(config, Trigger::Save));
        let current = files.after_inference(current);
        // Most saves of a Rust file change no contract, and print nothing.
        let has_changed = !current.has_same_contracts(&seen);
        if has_changed || inferred.has_other_problems(&before) {
            output::note("");
            report(&inferred);
            if has_changed || inferred.failure.is_none() {
                update(config, &broker);
            }
        }
        seen = current;
    }
}

/// Prints the outcome of inference. If it has failed, the .proto files on disk still apply.
fn report(inferred: &Inferred) {
    if let Err(failure) = inferred.report(Output::stderr()) {
        output::note_lines(failure.report());
    }
}

fn announce(addresses: &Addresses) {
    // As with `serve`, this is the only line on stdout, and a closed pipe is not an error.
    drop(output::say(ready_line(addresses)));
    bind::note_if_exposed(addresses.broker);
    if let Some(http) = addresses.front_end(HTTP) {
        output::note(format!("the dashboard is at http://{}/", bind::reachable(http)));
    }

    let broker = bind::reachable(addresses.broker);
    let is_default = broker == SocketAddr::from((Ipv4Addr::LOCALHOST, BROKER_PORT));
    if !is_default || std::env::var_os("QWERQ_BROKER").is_some() {
        output::note(format!("in other terminals: export QWERQ_BROKER={broker}"));
    }
    let grpc = addresses.front_end(qwerq_grpc::NAME).map(bind::reachable);
    if let Some(grpc) = grpc.filter(|grpc| grpc.port() != GRPC_PORT) {
        output::note(format!("for Java programs: export QWERQ_GRPC={grpc}"));
    }
    output::note("watching for changes; press Ctrl-C to stop");
}

/// Applies the project and then generates its code, so that a program that restarts on the new code
/// finds its contract already registered.
fn update(config: &Path, broker: &BrokerArgs) {
    let outcome = Project::load(config, broker).and_then(|project| {
        // Apply first, so that a foreign queue is created in its declared mode. A filter on such a
        // queue fails until the contract is registered, so apply again after that.
        let mut applied = in_development::run(config, broker);
        let foreign = project.foreign_contracts();
        if !foreign.is_empty() {
            register(&foreign, &project.foreign_jobs(), broker)?;
            applied = applied.or_else(|_| in_development::run(config, broker));
        }
        applied?;
        project.generate(Output::stderr())
    });
    if let Err(failure) = outcome {
        output::note_lines(failure.report());
    }
}

fn register(
    contracts: &[SchemaRegister],
    jobs: &Routers,
    broker: &BrokerArgs,
) -> Result<(), Failure> {
    broker::block_on(async {
        let client = broker.connect().await?;
        for contract in contracts {
            client.register_contract(&SchemaRegister { force: true, ..contract.clone() }).await?;
        }
        routers::record(&client, jobs).await?;
        Ok(client.close().await?)
    })
}
