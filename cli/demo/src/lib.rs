//! `qwer-q demo`: a broker in a temporary directory, with simulated shop traffic and failures.
//!
//! The broker is the real one, and the shop's services are clients on its port. Only the time is
//! unusual: the broker's clock starts half an hour ago, and skips the pauses between the shop's
//! steps until it reaches the present. `story.rs` scripts the events, `shop.rs` runs them, and
//! `connection.rs` implements the protocol.

// `output` keeps text from clients from acting on the terminal, and `println!` would bypass it.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod connection;
mod pricing;
mod progress;
mod shop;
mod story;

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use clap::Args;
use qwerq_broker::front_end::HTTP;
use qwerq_broker::{Addresses, Past};
use qwerq_proto::{BROKER_PORT, HTTP_PORT};
use tokio::net::TcpSocket;
use tokio::signal::unix::SignalKind;

use progress::SeedProgress;
use qwerq_broker::embedded::{Server, ready_line};
use qwerq_cli_support::failure::{Failure, chain};
use qwerq_cli_support::input::bind::{self, BindArg};
use qwerq_cli_support::input::interruption::Interruption;
use qwerq_cli_support::output::Output;
use shop::Shop;
use story::{ORDER, PAST_S, STEP_S};

/// Text that `--help` prints after the flags.
pub const EXAMPLES: &str = "The demo ignores the settings of `serve`, and removes its data on exit.

Examples:
  qwer-q demo
  qwer-q demo --port 0 --metrics-port 0
  qwer-q demo --bind 0.0.0.0   # in a container";

/// The gRPC port that the manual uses.
const GRPC_PORT: u16 = 9880;

/// Arguments of `qwer-q demo`.
#[derive(Debug, Args)]
pub struct DemoArgs {
    #[command(flatten)]
    bind: BindArg,
    /// TCP port for clients; 0 picks a free port [default: 9876, or a free one if that is in use]
    #[arg(short, long, value_name = "PORT")]
    port: Option<u16>,
    /// TCP port for the dashboard and REST; 0 picks a free port [default: 9877, or a free one if
    /// that is in use]
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// TCP port for gRPC and Connect; 0 picks a free port [default: 9880, or a free one if that is
    /// in use]
    #[arg(long, value_name = "PORT")]
    grpc_port: Option<u16>,
}

/// Runs the demo until a signal ends it.
///
/// # Errors
/// Fails if the broker or the shop cannot start.
pub fn run(args: &DemoArgs, server: &'static Server<Failure>) -> Result<(), Failure> {
    // A closed terminal must not leave the folder behind either.
    let ending = [
        SignalKind::terminate(),
        SignalKind::interrupt(),
        SignalKind::quit(),
        SignalKind::hangup(),
    ];
    let interruption = Interruption::by(&ending, Vec::new(), None);
    let folder = tempfile::Builder::new().prefix("qwerq-demo-").tempdir().map_err(|error| {
        Failure::failed(format!("cannot create a temporary directory: {error}"))
            .next_step("set TMPDIR to a writable directory")
    })?;
    let bind_flag = ("bind", args.bind.address.as_str());
    let ip = (server.config)(&[bind_flag])?.bind;
    let choose_port = |given: Option<u16>, usual| {
        let default = || if is_free(SocketAddr::new(ip, usual)) { usual } else { 0 };
        given.unwrap_or_else(default).to_string()
    };
    let port = choose_port(args.port, BROKER_PORT);
    let http_port = choose_port(args.metrics_port, HTTP_PORT);
    // With `--port 0`, several demos may start at once, and would all find the usual port free.
    let grpc_port = choose_port(args.grpc_port.or(args.port.filter(|port| *port == 0)), GRPC_PORT);
    let data_dir = folder.path().display().to_string();
    let config = (server.config)(&[
        bind_flag,
        ("port", &port),
        ("metrics-port", &http_port),
        ("grpc-port", &grpc_port),
        ("data-dir", &data_dir),
        ("durability", "interval"),
    ])?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot spawn a thread: {error}")))?;

    let past = Past::begin(PAST_S * 1_000);
    let (ready, is_ready) = channel();
    let (stop, stopped) = channel();
    let mut shop = runtime.spawn_blocking(move || {
        is_ready.recv().map_or(Ok(()), |addresses| run_shop(&addresses, past, &stopped))
    });
    let mut shop_result = None;

    // Stop the shop first, so that the broker has no clients to wait for.
    let ends = async {
        tokio::select! {
            () = interruption.happened() => drop(stop),
            ended = &mut shop => return shop_result = ended.ok(),
        }
        shop_result = shop.await.ok();
    };
    let front_ends = (server.front_ends)(&config);
    let served = runtime.block_on(qwerq_broker::serve(
        config,
        front_ends,
        move |addresses| drop(ready.send(addresses)),
        ends,
    ));
    runtime.shutdown_background();
    served.map_err(|error| chain(&error))?;
    shop_result.unwrap_or(Ok(()))
}

fn is_free(address: SocketAddr) -> bool {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let Ok(socket) = socket else { return false };
    // On other systems this option would let the demo take connections from a broker that listens
    // on all addresses.
    socket.set_reuseaddr(cfg!(target_os = "linux")).is_ok() && socket.bind(address).is_ok()
}

/// Runs the shop until the sender of `stopped` is dropped.
fn run_shop(addresses: &Addresses, mut past: Past, stopped: &Receiver<()>) -> Result<(), Failure> {
    bind::note_if_exposed(addresses.broker);
    let mut progress = SeedProgress::start(http_address(addresses));
    let mut shop = Shop::open(bind::reachable(addresses.broker))
        .map_err(|error| Failure::failed(format!("cannot start the demo shop: {error}")))?;
    let started = Instant::now();
    let step = Duration::from_secs(STEP_S);
    let mut skipped = Duration::ZERO;
    let mut next = Duration::ZERO;
    let mut is_announced = false;
    loop {
        shop.step();
        if past.is_over() && !std::mem::replace(&mut is_announced, true) {
            // The demo goes on if nobody reads its output.
            let _ = announce(addresses);
        }
        let now = started.elapsed() + skipped;
        next = (next + step).max(now);
        let passed = past.skip(next - now);
        skipped += passed;
        progress.update(skipped);
        // A skip is truncated to whole milliseconds, and the remainder is not worth waiting for.
        let pause = if past.is_over() { next - now - passed } else { Duration::ZERO };
        if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return Ok(());
        }
    }
}

fn http_address(addresses: &Addresses) -> SocketAddr {
    bind::reachable(addresses.front_end(HTTP).expect("every broker serves HTTP"))
}

fn announce(addresses: &Addresses) -> Result<(), Failure> {
    let broker = bind::reachable(addresses.broker);
    let http = http_address(addresses);
    let mut output = Output::until_closed();
    output.lines(&format!(
        "{}

A small shop is at work, and some things go wrong. Open the dashboard:

  http://{http}/

Or ask in another terminal:

  export QWERQ_BROKER={broker}
  qwer-q status
  qwer-q queue list
  qwer-q contract clients orders
  qwer-q dlq list refunds --by-error
  qwer-q find {ORDER}
  qwer-q call pricing.get_quote '{{\"sku\": \"sku-1001\", \"quantity\": 2}}'

Ctrl-C ends the demo and removes its data.",
        ready_line(addresses)
    ))?;
    output.flush()
}
