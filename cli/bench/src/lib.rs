//! `qwer-q bench`: benchmarks a broker against the machine that it runs on.
//!
//! This file defines the flags and drives the run. `machine.rs` measures the baselines,
//! `scenario.rs` defines the scenarios, `measurement.rs` reports results, and `bound.rs` checks
//! thresholds. Load goes through the public `qwerq` client.

// `output` keeps text from clients from acting on the terminal, and `println!` would bypass it.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod bare_log;
mod batches;
mod bound;
mod call;
mod cluster;
mod commands;
mod compare;
mod contracts;
mod cores;
mod dedup;
mod drain;
mod fairness;
mod footprint;
mod grpc_client;
mod http_client;
mod in_process;
mod json;
mod lanes;
mod latency;
mod load;
mod machine;
mod measurement;
mod memory;
mod monitoring;
mod outage;
mod pairs;
mod process;
mod publish;
mod records;
mod requests;
mod round_trip;
mod scenario;
mod single;
mod sqs;
mod stalls;
mod status;
mod target;
mod tls;

use std::io;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgAction, Args, ValueEnum};
use indicatif::ProgressBar;
use qwerq_proto::duration;
use qwerq_proto::secret::Secret;

use qwerq_broker::embedded::{Server, UNOPTIMISED_WARNING};
use qwerq_cli_support::broker;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::input::interruption::interruption;
use qwerq_cli_support::input::{setting, token_file};
use qwerq_cli_support::output::{self, Output, progress};

use bound::Bounds;
use cores::Cores;
use load::{Load, Sample, Until};
use measurement::Measurements;
use process::Launch;
use scenario::{Bench, Scenario};
use target::Target;

/// How long each machine baseline is measured.
const MACHINE_TIME: Duration = Duration::from_millis(400);

/// Text that `--help` prints after the flags.
pub const EXAMPLES: &str = "Without --broker the command starts a broker of the same binary on a \
    temporary directory. The broker runs on one core, the bench on another.
Every measurement is compared with a machine baseline: appends with fdatasync, and a TCP \
    ping-pong.

Examples:
  qwer-q bench
  qwer-q bench --scenario publish --window 256 --payload-bytes 1024
  qwer-q bench --scenario publish --rate 20000 --duration 60s
  qwer-q bench --scenario publish --scenario round-trip --disk-delay 4ms
  qwer-q bench --json --check docs/bench-check.toml
  qwer-q bench --scenario publish --compare ./qwer-q.old";

/// Arguments of `qwer-q bench`.
#[derive(Debug, Args)]
pub struct BenchArgs {
    /// What to measure; can be repeated [default: all but drain, commands, bare-log, sizes,
    /// stalls, checkpoint, dedup, writes, status, records, find and batches]
    #[arg(long, value_enum)]
    scenario: Vec<Scenario>,
    /// Payload size in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = setting::count::<usize>)]
    payload_bytes: usize,
    /// Publishes in flight per connection
    #[arg(long, value_name = "N", default_value_t = 1_024, value_parser = setting::count::<usize>)]
    window: usize,
    /// Number of publishing connections, and also of consuming connections
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = setting::count::<usize>)]
    connections: usize,
    /// Number of queues that the connections use
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = setting::count::<usize>)]
    queues: usize,
    /// Consumer groups that each get every message
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = setting::count::<usize>)]
    groups: usize,
    /// Number of different ordering keys; 0 is none
    #[arg(long, value_name = "N", default_value_t = 0)]
    keys: usize,
    /// Messages per second; latency counts from the time at which each was due [default: as fast as
    /// possible]
    #[arg(long, value_name = "N", value_parser = setting::count::<u32>)]
    rate: Option<u32>,
    /// How long each scenario sends
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = duration::parse)]
    duration: Duration,
    /// Send this many messages instead of running for a duration. Sets the backlog for drain,
    /// stalls, fairness, lanes and memory, and the record count for find; other sizes scale with it
    #[arg(long, value_name = "N", conflicts_with = "duration", value_parser = setting::count::<u64>)]
    messages: Option<u64>,
    /// Only with a contract
    #[arg(long, action = ArgAction::SetTrue, conflicts_with = "no_contract")]
    contract: bool,
    /// Only without a contract
    #[arg(long, action = ArgAction::SetTrue)]
    no_contract: bool,
    /// Durability of the broker that the bench starts
    #[arg(long, value_name = "MODE", default_value = "fsync", value_parser = ["fsync", "interval", "none"])]
    durability: String,
    /// Add this delay to each sync to simulate a slower disk; the broker then runs inside this
    /// process
    #[arg(long, value_name = "DURATION", default_value = "0", hide_default_value = true, value_parser = duration::parse_exact)]
    #[arg(conflicts_with_all = ["broker", "compare"])]
    disk_delay: Duration,
    /// Directory for data directories, on the disk that you want to measure [default: the system's
    /// directory for temporary files]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Print one line of JSON per measurement
    #[arg(long)]
    json: bool,
    /// File of thresholds; report each measurement that violates one, and exit with 1
    #[arg(long, value_name = "FILE")]
    check: Option<PathBuf>,
    /// Compare with an older binary; the two run alternately
    #[arg(long, value_name = "BINARY", conflicts_with = "broker")]
    compare: Option<PathBuf>,
    /// How often --compare runs each binary [default: 11; for memory and stalls 3]
    #[arg(long, value_name = "N", requires = "compare", value_parser = setting::count::<usize>)]
    pairs: Option<usize>,
    /// Measure this running broker instead of starting one
    #[arg(short, long, value_name = "HOST:PORT")]
    broker: Option<String>,
    /// Token of that broker
    #[arg(long, value_name = "TOKEN", env = "QWERQ_AUTH_TOKEN", hide_env_values = true)]
    auth_token: Option<Secret>,
    /// PEM file with the CA to trust for that broker's certificate, instead of the system's CAs
    /// [env: QWERQ_TLS_CA]
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
}

/// Runs the scenarios and prints the measurements.
///
/// # Errors
/// Fails if a scenario cannot run, or if a measurement violates a bound of `--check`.
pub fn run(args: BenchArgs, server: &'static Server<Failure>) -> Result<(), Failure> {
    let bounds = args.check.as_deref().map(Bounds::read).transpose()?;
    let bench = prepare(&args, server)?;
    let mut measurements = Measurements::default();
    measure(&args, &bench, &mut measurements)?;
    report(&args, &measurements)?;
    match bounds {
        Some(bounds) => check(&bounds, &measurements, args.scenario.is_empty()),
        None => Ok(()),
    }
}

fn prepare(args: &BenchArgs, server: &'static Server<Failure>) -> Result<Bench, Failure> {
    if let Some(scenario) = args
        .scenario
        .iter()
        .find(|scenario| !args.disk_delay.is_zero() && scenario.needs_a_process())
    {
        let text = format!(
            "--disk-delay cannot be used with {}: its broker must run as a separate process",
            name(*scenario)
        );
        return Err(Failure::usage(text));
    }

    // Scripts that ask for JSON may treat any output on stderr as a problem.
    let is_scripted = args.json && !std::io::stderr().is_terminal();
    if !is_scripted && let Some(warning) = UNOPTIMISED_WARNING {
        output::note(warning);
    }

    let cores = Cores::available();
    if cores == Cores::Shared {
        output::note("only one core: broker and bench share it, so results will be lower");
    }
    let directory = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    warn_if_in_memory(&directory);
    let binary = std::env::current_exe()
        .map_err(|error| Failure::failed(format!("cannot find this binary: {error}")))?;
    let until = match args.messages {
        Some(messages) => Until::Messages(messages),
        None => Until::Elapsed(args.duration),
    };
    Ok(Bench {
        launch: Launch {
            binary,
            server,
            cores,
            directory,
            durability: args.durability.clone(),
            disk_delay: args.disk_delay,
        },
        given: args.broker.clone().map(|address| Target {
            address,
            http_address: None,
            token: token_file::given_or_fallback(args.auth_token.as_ref()),
            tls_ca: args.tls_ca.clone(),
        }),
        load: Load {
            payload_bytes: args.payload_bytes,
            window: args.window,
            connections: args.connections,
            queues: args.queues,
            groups: args.groups,
            keys: args.keys,
            rate: args.rate.map(f64::from),
            until,
            keeps_records: false,
            extra: None,
        },
        sample: Sample::new(args.payload_bytes)?,
        contracts: match (args.contract, args.no_contract) {
            (true, _) => vec![true],
            (_, true) => vec![false],
            _ => vec![true, false],
        },
    })
}

/// Runs the scenarios. The machine's load can vary, so the baselines are measured before each
/// scenario and after the last, and their medians are used.
fn measure(
    args: &BenchArgs,
    bench: &Bench,
    measurements: &mut Measurements,
) -> Result<(), Failure> {
    let progress = progress::spinner("{spinner} measuring {msg} ({elapsed})");
    bench.launch.cores.pin_to_bench_core();
    let mut probe = machine::Probe::new(
        &bench.launch.directory,
        bench.load.payload_bytes,
        bench.launch.disk_delay,
    )
    .map_err(machine_failure)?;
    broker::block_on(async {
        // Dropping a scenario stops its broker and removes its directory.
        tokio::select! {
            outcome = measure_all(args, bench, &mut probe, &progress, measurements) => outcome,
            () = interruption() => Err(Failure::failed("interrupted")),
        }
    })?;
    progress.finish_and_clear();
    Ok(())
}

async fn measure_all(
    args: &BenchArgs,
    bench: &Bench,
    probe: &mut machine::Probe,
    progress: &ProgressBar,
    measurements: &mut Measurements,
) -> Result<(), Failure> {
    for scenario in scenarios(args) {
        progress.set_message("the machine itself");
        measure_machine(probe, bench, measurements).map_err(machine_failure)?;
        if matches!(scenario, Scenario::Publish | Scenario::Latency) {
            measure_machine_at_rate(probe, bench, measurements).map_err(machine_failure)?;
        }
        progress.set_message(name(scenario));
        match &args.compare {
            Some(old) => compare::run(bench, scenario, old, args.pairs, measurements).await?,
            None => bench.run(scenario, measurements).await?,
        }
    }
    progress.set_message("the machine itself");
    measure_machine(probe, bench, measurements).map_err(machine_failure)
}

/// Returns the scenarios to run. With an external broker, omits those that kill it, read its
/// memory, need its HTTP port, create thousands of queues, or start a cluster.
fn scenarios(args: &BenchArgs) -> Vec<Scenario> {
    let all = match args.compare {
        Some(_) => vec![Scenario::Publish],
        None => Scenario::value_variants()
            .iter()
            .copied()
            .filter(|scenario| !scenario.is_opt_in())
            .collect(),
    };
    let chosen = if args.scenario.is_empty() { all } else { args.scenario.clone() };
    let is_process = args.broker.is_none() && args.disk_delay.is_zero();
    chosen.into_iter().filter(|scenario| is_process || !scenario.needs_a_process()).collect()
}

fn measure_machine(
    probe: &mut machine::Probe,
    bench: &Bench,
    measurements: &mut Measurements,
) -> io::Result<()> {
    for batch in machine::BATCHES {
        // Use the core that the broker's journal writes from, because disk completions reach some
        // cores sooner than others.
        let appends = bench.launch.cores.on_broker_core(|| probe.appends(batch, MACHINE_TIME))?;
        let name = format!("machine.append_{}", appends.batch);
        measurements.add(format!("{name}.per_s"), appends.per_second, "msg/s");
        measurements.add(format!("{name}.p50_us"), appends.latency.p50_us(), "us");
    }
    let ping_pong = machine::ping_pong(bench.launch.cores, bench.load.payload_bytes, MACHINE_TIME)?;
    measurements.add("machine.ping_pong.p50_us", ping_pong.p50_us(), "us");
    Ok(())
}

/// With `--rate`, measures the latency that a broker would have if it only wrote and synced.
fn measure_machine_at_rate(
    probe: &mut machine::Probe,
    bench: &Bench,
    measurements: &mut Measurements,
) -> io::Result<()> {
    if bench.load.rate.is_some() {
        let pace = Load { connections: 1, ..bench.load.clone() }.pace();
        let latency = bench.launch.cores.on_broker_core(|| probe.appends_when_due(pace))?;
        scenario::add_latency(measurements, machine::AT_RATE, &latency, &[]);
    }
    Ok(())
}

fn machine_failure(error: io::Error) -> Failure {
    Failure::failed(format!("cannot measure the machine: {error}"))
}

fn report(args: &BenchArgs, measurements: &Measurements) -> Result<(), Failure> {
    let mut output = Output::stdout();
    match args.json {
        true => measurements.print_json(&mut output)?,
        false => measurements.print_table(&mut output)?,
    }
    output.flush()
}

/// The verdicts go to stderr, so that stdout contains only measurements.
fn check(bounds: &Bounds, measurements: &Measurements, all_measured: bool) -> Result<(), Failure> {
    let (sentences, hold) = bounds.check(measurements, all_measured);
    for sentence in sentences {
        output::note(sentence);
    }
    if hold { Ok(()) } else { Err(Failure::failed("a measurement is out of bounds")) }
}

fn name(scenario: Scenario) -> String {
    scenario.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Warns if `directory` is on tmpfs, where syncs are free and the results are meaningless.
#[cfg(target_os = "linux")]
fn warn_if_in_memory(directory: &Path) {
    const TMPFS_MAGIC: i64 = 0x0102_1994;
    let in_memory = rustix::fs::statfs(directory).is_ok_and(|status| status.f_type == TMPFS_MAGIC);
    if in_memory {
        let shown = directory.display();
        output::note(format!(
            "{shown} is in memory: syncs cost nothing there; choose a directory on disk with --dir"
        ));
    }
}

/// Other systems have no such file system by default.
#[cfg(not(target_os = "linux"))]
fn warn_if_in_memory(_: &Path) {}
