//! `cargo xtask peers`: the same loads against QWER-Q, Redis, NATS and RabbitMQ, in turns. It runs
//! on Linux.
//!
//! [`load`] measures and knows no broker. [`brokers`] says how each is installed, started and used.
//! [`jobs`] compares libraries for jobs, [`calls`] request/reply, [`clusters`] three nodes, and
//! [`compilers`] `gen` with buf. [`report`] writes the figures down.

mod brokers;
mod calls;
#[path = "../../../tests/support/cargo.rs"]
#[expect(unreachable_pub, reason = "the file is also a module of the test support crate")]
mod cargo;
mod chart;
mod clusters;
mod compilers;
mod jobs;
mod load;
mod machine;
mod report;
mod server;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

use crate::brokers::{Peer, Setup};
use crate::machine::Cores;
use crate::report::Column;

/// Measures QWER-Q beside other brokers and buf, and renews the tables in
/// docs/operations/performance.md and their chart.
///
/// The first run installs the servers into target/peers. That needs micromamba, Go 1.27, npm and
/// Python 3.
#[derive(Parser)]
#[command(bin_name = "cargo xtask peers")]
struct Args {
    /// The qwer-q to measure [default: a release build of these sources]
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// How long each load sends; latency loads run for at least 10s
    #[arg(long, default_value = "2s", value_parser = duration)]
    duration: Duration,
    /// How often each load runs; the median counts
    #[arg(long, value_name = "N", default_value = "3")]
    rounds: NonZeroUsize,
    /// Measure only these, and leave the docs as they are. Jobs are measured if qwer-q and redis
    /// are among them, and calls if qwer-q and nats are
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    only: Vec<Peer>,
    /// Measure only clusters of three nodes, and renew only their table
    #[arg(long, conflicts_with = "only")]
    clusters: bool,
}

fn duration(text: &str) -> Result<Duration> {
    let duration = humantime::parse_duration(text)?;
    anyhow::ensure!(
        (100..=60_000).contains(&duration.as_millis()),
        "give a duration from 100ms to 60s"
    );
    Ok(duration)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    // A signal drops the comparison, which ends its server and removes its folder.
    tokio::select! {
        done = compare(&args) => return done,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    bail!("stopped by a signal")
}

async fn compare(args: &Args) -> Result<()> {
    let setup = Setup {
        home: target_dir().join("peers"),
        cores: Cores::available()?,
        duration: args.duration,
    };
    let page = root().join("docs/operations/performance.md");
    // Clusters use all cores, so they run before a load pins this thread to one.
    if args.only.is_empty() {
        let servers = setup.home.join("servers");
        let qwer_q = Peer::QwerQ.install(&servers, args.binary.as_deref()).await?;
        let nats = Peer::Nats.install(&servers, None).await.context("cannot install NATS")?;
        let table = clusters::compare(&qwer_q, &nats, &setup, args.rounds.get()).await?;
        println!("{table}");
        report::renew(&page, report::CLUSTERS, &table)?;
        if args.clusters {
            return Ok(());
        }
    }

    let mut columns = Vec::new();
    for peer in
        Peer::ALL.into_iter().filter(|peer| args.only.is_empty() || args.only.contains(peer))
    {
        let installed = peer
            .install(&setup.home.join("servers"), args.binary.as_deref())
            .await
            .with_context(|| format!("cannot install {peer}"))?;
        columns.push(Column { peer, installed, plan: Vec::new(), rounds: Vec::new() });
    }
    let program = |peer| {
        columns
            .iter()
            .find(|column| column.peer == peer)
            .map(|column| column.installed.program.clone())
    };
    let for_jobs = match program(Peer::QwerQ).zip(program(Peer::Redis)) {
        Some(servers) => Some((
            servers,
            jobs::install(&setup.home).await.context("cannot install the libraries for jobs")?,
        )),
        None => None,
    };
    // Calls and compilers use all cores, so they run before a load pins this thread to one.
    let calls = match program(Peer::QwerQ).zip(program(Peer::Nats)) {
        Some((qwer_q, _)) => calls::compare(&qwer_q, &setup, args.rounds.get()).await?,
        None => String::new(),
    };
    let compilers = match program(Peer::QwerQ).filter(|_| args.only.is_empty()) {
        Some(qwer_q) => Some(compilers::compare(&qwer_q, &setup.home, args.rounds.get()).await?),
        None => None,
    };
    let machine = machine::describe(&setup.home).await?;
    for round in 0..args.rounds.get() {
        // Each round begins with another broker, so none always follows the same one.
        for turn in 0..columns.len() {
            let index = (round + turn) % columns.len();
            let Column { peer, installed, plan, rounds } = &mut columns[index];
            eprintln!("round {} of {}: {peer}", round + 1, args.rounds);
            rounds.push(
                peer.measure(&installed.program, &setup, plan)
                    .await
                    .with_context(|| format!("{peer} failed"))?,
            );
        }
    }
    let jobs = match for_jobs {
        Some(((qwer_q, redis), languages)) => {
            Some(jobs::compare(&languages, &qwer_q, &redis, &setup, args.rounds.get()).await?)
        }
        None => None,
    };
    let section = report::section(&columns, jobs.as_deref(), &machine, args.duration);
    println!("{section}\n{calls}");
    if let Some(compilers) = compilers {
        println!("{compilers}");
        report::renew(&page, report::BROKERS, &section)?;
        report::renew(&page, report::CALLS, &calls)?;
        report::renew(&page, report::COMPILERS, &compilers)?;
        std::fs::write(root().join("docs/images/peers.svg"), chart::draw(&columns))?;
        eprintln!("wrote docs/operations/performance.md and docs/images/peers.svg");
    }
    Ok(())
}

/// The root of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is xtask/peers")
}

/// The folder that cargo builds the workspace into.
fn target_dir() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()))
}
