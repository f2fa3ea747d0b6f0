//! The rows for calls through a planned stop. `app/shop.py` makes 20 calls a second, and publishes
//! as many jobs.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{Figure, Row, Versions};
use crate::slow_compat::fleet::brokers::{Cluster, SingleBroker};
use crate::slow_compat::fleet::programs::Programs;
use crate::support::patience::until;

/// The roles of each process, with the responders first.
type Processes = &'static [&'static [&'static str]];

const NESTED: Processes = &[&["payment"], &["checkout"], &["web", "shipping"]];
const ONE_PROCESS: Processes = &[&["payment", "checkout", "web", "shipping"]];
const BESIDE_SLOW_CALL: Processes = &[&["search"], &["export"], &["pages", "shipping"]];
const BESIDE_SLOW_CALLS: Processes = &[&["search"], &["reports"], &["pages", "shipping"]];
const BESIDE_FETCHED_JOBS: Processes = &[&["search"], &["pages", "shipping", "invoices"]];
const FETCHED_JOBS_BESIDE_SLOW_CALLS: Processes =
    &[&["search", "backups"], &["pages", "shipping", "invoices"]];
const FAST_BESIDE_SLOW: Processes = &[&["catalog", "search"], &["backups", "browse", "shipping"]];
const FAST_BESIDE_SLOW_IN_ONE_PROCESS: Processes =
    &[&["catalog", "search", "backups", "browse", "shipping"]];
const MEDIUM_BESIDE_SLOW: Processes = &[&["quotes", "search"], &["backups", "compare", "shipping"]];
const SCRIPTS_BESIDE_SLOW: Processes =
    &[&["catalog", "search"], &["backups", "scripts", "shipping"]];

/// The calls that a caller holds during a long restart. The line in the broker takes 1,000.
const HELD_CALLS: usize = 1_500;

/// The calls before and after the stop.
const STEADY_CALLS: usize = 30;

pub(super) fn rows() -> Vec<Row> {
    vec![
        row("calls/stop of a single broker, nested", Stop::SingleBroker, NESTED),
        row("calls/stop of the leader, nested", Stop::Leader, NESTED),
        row("calls/transfer, nested", Stop::Transfer, NESTED),
        row("calls/stop of a single broker, one process", Stop::SingleBroker, ONE_PROCESS),
        row("calls/stop of the leader, one process", Stop::Leader, ONE_PROCESS),
        row("calls/stop of the leader, 500 ms beside a slow call", Stop::Leader, BESIDE_SLOW_CALL),
        row("calls/transfer, 500 ms beside a slow call", Stop::Transfer, BESIDE_SLOW_CALL),
        row("calls/transfer, 500 ms beside steady slow calls", Stop::Transfer, BESIDE_SLOW_CALLS),
        row("calls/transfer, 500 ms beside fetched jobs", Stop::Transfer, BESIDE_FETCHED_JOBS),
        row(
            "calls/stop of the leader, fetched jobs beside slow calls",
            Stop::Leader,
            FETCHED_JOBS_BESIDE_SLOW_CALLS,
        ),
        row(
            "calls/stop of the leader, a fast method beside a slow one",
            Stop::Leader,
            FAST_BESIDE_SLOW,
        ),
        row("calls/transfer, a fast method beside a slow one", Stop::Transfer, FAST_BESIDE_SLOW),
        row(
            "calls/stop of the leader, a fast method beside a slow one, one process",
            Stop::Leader,
            FAST_BESIDE_SLOW_IN_ONE_PROCESS,
        ),
        row(
            "calls/stop of the leader, a 250 ms method beside a slow one",
            Stop::Leader,
            MEDIUM_BESIDE_SLOW,
        ),
        row(
            "calls/stop of the leader, scripts beside a slow method",
            Stop::Leader,
            SCRIPTS_BESIDE_SLOW,
        ),
        Row::new("calls/long restart, more held calls than a line takes", measure_long_restart)
            .with_mixed_versions(),
        // In the column "old client", only the responders are old.
        Row::new("calls/stop of the leader, caller of the broker's version", |versions| {
            let callers = Versions { client: versions.broker, ..*versions };
            measure(versions, &callers, Stop::Leader, NESTED)
        })
        .with_mixed_versions(),
    ]
}

fn row(name: &'static str, stop: Stop, processes: Processes) -> Row {
    Row::new(name, move |versions| measure(versions, versions, stop, processes))
        .with_mixed_versions()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    SingleBroker,
    Leader,
    Transfer,
}

/// Starts the brokers. Returns their addresses, and the function that stops one of them.
fn start_brokers(binary: &str, stop: Stop) -> (String, Box<dyn FnMut()>) {
    if stop == Stop::SingleBroker {
        let mut broker = SingleBroker::start(binary);
        return (broker.address(), Box::new(move || broker.restart()));
    }

    let mut cluster = Cluster::start(binary);
    let addresses = cluster.addresses();
    let inject = move || {
        let leader = cluster.nodes.leader();
        if stop == Stop::Leader {
            cluster.nodes.stop(leader);
        } else {
            let successor = cluster.nodes.followers(leader)[0].to_string();
            cluster.nodes.succeed(leader, &["cluster", "transfer", &successor]);
        }
    };
    (addresses, Box::new(inject))
}

/// The last process makes the counted calls, with the client of `callers`.
fn measure(
    versions: &Versions<'_>,
    callers: &Versions<'_>,
    stop: Stop,
    processes: Processes,
) -> Vec<Figure> {
    let (addresses, mut inject) = start_brokers(versions.broker, stop);
    let mut services = versions.deploy(addresses.clone());
    let mut front = callers.deploy(addresses);
    let methods = ["checkout", "payment", "search", "catalog", "quotes"];
    for queue in methods.into_iter().chain(["receipts", "shipping", "invoices"]) {
        services.run(&["queue", "create", queue]);
    }

    let (caller, others) = processes.split_last().expect("a row has processes");
    let mut running: Vec<_> = others.iter().map(|roles| services.spawn("shop.py", roles)).collect();
    running.push(front.spawn("shop.py", caller));
    until("calls are steady", || front.records().reports::<Ended>().len() >= STEADY_CALLS);
    if processes == BESIDE_SLOW_CALL {
        until("the slow call runs", || {
            services.records().reports::<Export>().iter().any(|export| export.is_exporting)
        });
    }

    inject();
    await_later_calls(&front);

    // Calls are not paused for as long as fetched jobs take, so the handover may cut the running ones.
    // A script cannot resend a paused call. A process that calls its own slow method uses up the time
    // in which its fast one could still be served.
    let may_fail = caller.contains(&"invoices")
        || caller.contains(&"scripts")
        || processes == FAST_BESIDE_SLOW_IN_ONE_PROCESS;
    figures(&services, &front, stop, if may_fail { None } else { Some(0) })
}

/// Keeps a single broker down until its caller holds [`HELD_CALLS`].
fn measure_long_restart(versions: &Versions<'_>) -> Vec<Figure> {
    let mut broker = SingleBroker::start(versions.broker);
    let mut programs = versions.deploy(broker.address());
    programs.run(&["queue", "create", "catalog"]);
    let _running = [["catalog"], ["rush"]].map(|roles| programs.spawn("shop.py", &roles));
    until("calls are steady", || last_call(&programs) >= STEADY_CALLS);

    assert!(broker.process.terminate().success(), "the broker handles SIGTERM");
    let stopped_at = last_call(&programs);
    until("the caller holds calls", || last_call(&programs) >= stopped_at + HELD_CALLS);
    broker.start_again();
    await_later_calls(&programs);

    let ended = programs.records().reports::<Ended>();
    let failed = ended.iter().filter(|call| call.has_failed).count();
    // The count depends on when the two clients reconnect.
    vec![Figure::new("failed calls", failed, HELD_CALLS / 3).with_target(0)]
}

fn last_call(callers: &Programs) -> usize {
    callers.records().reports::<Called>().last().map_or(0, |last| last.called)
}

/// Waits until all calls so far have ended, and some later ones.
fn await_later_calls(callers: &Programs) {
    let counted = last_call(callers) + STEADY_CALLS;
    until("the calls have ended", || {
        let ended = callers.records().reports::<Ended>();
        ended.iter().filter(|call| call.ended < counted).count() == counted
    });
}

fn figures(
    services: &Programs,
    front: &Programs,
    stop: Stop,
    failures_max: Option<usize>,
) -> Vec<Figure> {
    let mut starts = services.records().reports::<Started>();
    starts.extend(front.records().reports());
    let distinct: BTreeSet<_> = starts.iter().map(|run| (run.started, &run.handler)).collect();

    let ended = front.records().reports::<Ended>();
    let failed: Vec<usize> =
        ended.iter().filter(|call| call.has_failed).map(|call| call.ended).collect();
    let cut = failed.iter().filter(|id| starts.iter().any(|run| run.started == **id)).count();

    let jobs = front.records().reports::<Job>();
    let job_delay_ms = jobs.iter().map(|job| job.job_delay_ms).max().unwrap_or(0);
    // An unoptimised build hands over more slowly than the recorded releases. A single broker's
    // pause also includes the client's random backoff.
    let delay_noise_ms = if stop == Stop::SingleBroker { 4_000 } else { 1_000 };
    vec![
        Figure::new("failed calls", failed.len(), 5).with_target(failures_max),
        Figure::new("failed after a handler started", cut, 5).with_target(failures_max),
        Figure::new("handlers that ran twice", starts.len() - distinct.len(), 0).with_target(0),
        Figure::new("longest delay of a job (ms)", job_delay_ms, delay_noise_ms),
    ]
}

#[derive(Deserialize)]
struct Called {
    called: usize,
}

#[derive(Deserialize)]
struct Started {
    started: usize,
    handler: String,
}

#[derive(Deserialize)]
struct Ended {
    ended: usize,
    has_failed: bool,
}

#[derive(Deserialize)]
struct Export {
    is_exporting: bool,
}

#[derive(Deserialize)]
struct Job {
    job_delay_ms: usize,
}
