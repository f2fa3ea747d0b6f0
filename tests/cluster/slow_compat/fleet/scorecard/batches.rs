//! The rows for batch handlers: `app/sink.py` stores a backlog in a database that fails.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Figure, Row, Versions};
use crate::slow_compat::fleet::brokers::SingleBroker;
use crate::slow_compat::fleet::records::{Records, Step, Work};
use crate::support::patience::{Wait, timed_out, until};

/// A workload, its faults and its targets. `app/sink.py` receives it as JSON.
#[derive(Clone, Copy, Serialize)]
struct Sink {
    rows: u32,
    /// The number of ordering keys, which take turns. With 0, rows have no key.
    keys: u32,
    key_runs: bool,
    size: u32,
    concurrency: u32,
    replicas: u32,
    max_deliveries: u32,
    /// How long an insert takes.
    insert_ms: u32,
    /// The database refuses further inserts.
    inserts_per_minute: Option<u32>,
    /// The database is down until the handler has seen a row this many times.
    outage_until_delivery: u32,
    /// The number of inserts at the start that fail although their rows are good.
    failing_inserts: u32,
    /// The rows that fail every insert that has them.
    bad_rows: &'static [u32],
    /// Whether those two kinds of failure kill the process.
    crashes: bool,
    /// Whether the broker restarts once the first insert has failed.
    restarts_broker: bool,
    calls_target: Option<usize>,
    /// Whether the faults leave a way to store every good row.
    is_survivable: bool,
}

const PLAIN: Sink = Sink {
    rows: 300,
    keys: 0,
    key_runs: false,
    size: 100,
    concurrency: 1,
    replicas: 1,
    max_deliveries: 5,
    insert_ms: 0,
    inserts_per_minute: None,
    outage_until_delivery: 0,
    failing_inserts: 0,
    bad_rows: &[],
    crashes: false,
    restarts_broker: false,
    calls_target: None,
    is_survivable: true,
};
const KEYED: Sink = Sink { keys: 30, ..PLAIN };
const RUNS: Sink = Sink { keys: 3, key_runs: true, ..PLAIN };

/// One in a thousand of 3,000 rows.
const RARE_ROWS: &[u32] = &[142, 1_377, 2_905];

/// One in ten of 300 rows.
const FREQUENT_ROWS: &[u32] = &[
    5, 15, 25, 35, 45, 55, 65, 75, 85, 95, 105, 115, 125, 135, 145, 155, 165, 175, 185, 195, 205,
    215, 225, 235, 245, 255, 265, 275, 285, 295,
];

/// By how much the number of handler calls varies without a bad row.
const CALLS_NOISE: usize = 10;

/// The search for a fatal row takes up to this many crashes, depending on its position. Delivering
/// rows singly takes one, but costs a call for each row.
const SEARCH_CRASHES: usize = 5;

/// The most crashes that one bad row may cause.
const CRASHES_TARGET: usize = 15;

pub(super) fn rows() -> Vec<Row> {
    let transient = |sink| Sink { failing_inserts: 1, ..sink };
    let outage = |sink| Sink { outage_until_delivery: 5, ..sink };
    let limited = |sink| Sink { inserts_per_minute: Some(20), ..sink };
    let bad_row = |sink| Sink { bad_rows: &[50], ..sink };
    let rare = |sink| Sink { rows: 3_000, bad_rows: RARE_ROWS, ..sink };
    let frequent = |sink| Sink { bad_rows: FREQUENT_ROWS, inserts_per_minute: Some(400), ..sink };
    let crashing = |sink| Sink { crashes: true, ..sink };
    let lossy = |sink| Sink { is_survivable: false, ..sink };
    let attempts = |max_deliveries, sink| lossy(Sink { max_deliveries, ..sink });
    let one_key = Sink { rows: 2_000, keys: 1, size: 500, ..RUNS };
    let fleet = Sink { rows: 1_600, replicas: 4, insert_ms: 100, ..PLAIN };
    let crash_loop = lossy(crashing(Sink { failing_inserts: 12, ..PLAIN }));

    vec![
        row("batches/transient error", transient(PLAIN)),
        row("batches/outage, rate limit", outage(limited(PLAIN))).with_mixed_versions(),
        row("batches/outage, slow sink", outage(Sink { insert_ms: 20, ..PLAIN })),
        row("batches/outage, restart", outage(limited(Sink { restarts_broker: true, ..PLAIN }))),
        row("batches/bad row", bad_row(PLAIN)).with_mixed_versions(),
        row("batches/bad row, outage", bad_row(outage(PLAIN))),
        row("batches/bad row, outage, rate limit", lossy(bad_row(outage(limited(PLAIN))))),
        row("batches/bad row, 2 attempts", attempts(2, bad_row(PLAIN))),
        row("batches/1 in 1,000", rare(PLAIN)),
        row("batches/1 in 10, rate limit", frequent(PLAIN)),
        row("batches/one crash", crashing(transient(PLAIN))).with_mixed_versions(),
        row("batches/one crash, 1 attempt", attempts(1, crashing(transient(PLAIN))))
            .with_mixed_versions(),
        row(
            "batches/two crashes, 2 attempts",
            attempts(2, Sink { failing_inserts: 2, ..crash_loop }),
        )
        .with_mixed_versions(),
        row("batches/crash loop, rate limit", limited(crash_loop)).with_mixed_versions(),
        row("batches/fatal row", crashing(bad_row(PLAIN))).with_mixed_versions(),
        row("batches/fatal row, 4 at once", crashing(bad_row(Sink { concurrency: 4, ..PLAIN }))),
        row("batches/fatal row, 3 replicas", crashing(bad_row(Sink { replicas: 3, ..PLAIN }))),
        row("batches/two crashes, 4 replicas", crashing(Sink { failing_inserts: 2, ..fleet })),
        row("keys/transient error", transient(KEYED)),
        row("keys/outage, rate limit", outage(limited(KEYED))),
        row("keys/bad row", bad_row(KEYED)),
        row("keys/fatal row", crashing(bad_row(KEYED))),
        row("runs/transient error", transient(Sink { calls_target: Some(50), ..one_key }))
            .with_mixed_versions(),
        row("runs/outage, rate limit", outage(limited(RUNS))),
        row("runs/bad row", bad_row(RUNS)).with_mixed_versions(),
        row("runs/bad row, outage", bad_row(outage(RUNS))),
        row("runs/bad row, 1 attempt", attempts(1, bad_row(Sink { keys: 1, ..RUNS }))),
        row("runs/1 in 1,000", rare(RUNS)),
        row("runs/fatal row", crashing(bad_row(RUNS))),
        row("runs/fatal row, one key", crashing(Sink { bad_rows: &[498], ..one_key })),
    ]
}

fn row(name: &'static str, sink: Sink) -> Row {
    Row::new(name, move |versions| measure(versions, sink))
}

/// How an insert has ended.
#[derive(PartialEq, Eq, Deserialize)]
enum Outcome {
    Stored,
    Refused,
    Down,
    Throttled,
    Crashed,
}

/// One call of the handler.
#[derive(Deserialize)]
struct Insert {
    outcome: Outcome,
    rows: Vec<u32>,
    /// The rows that had `is_last_attempt`, or the number of the last attempt.
    last_attempts: Vec<u32>,
}

fn measure(versions: &Versions<'_>, sink: Sink) -> Vec<Figure> {
    let mut broker = SingleBroker::start(versions.broker);
    let mut programs = versions.deploy(broker.address());
    let attempts = sink.max_deliveries.to_string();
    let options = ["--retry-backoff", "50ms..200ms", "--max-deliveries", &attempts];
    programs.run(&[&["queue", "update", "rows"], &options[..]].concat());

    let options = serde_json::to_string(&sink).expect("the options are plain data");
    let _replicas: Vec<_> =
        (0..sink.replicas).map(|_| programs.spawn("sink.py", &[&options])).collect();
    if sink.restarts_broker {
        until("an insert fails", || !programs.records().reports::<Insert>().is_empty());
        broker.restart();
    }

    let mut wait = Wait::default();
    while ended_rows(&programs.records()) < sink.rows as usize {
        let inserts = programs.records().reports::<Insert>().len();
        if !wait.keep_waiting(inserts as u64) {
            timed_out("every row is stored or dead-lettered");
        }
        // Each check reads all reports.
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    figures(&programs.records(), sink)
}

/// Returns the number of rows that are stored or dead-lettered.
fn ended_rows(records: &Records) -> usize {
    let mut ended = records.ids(Step::Dead, Work::Rows);
    ended.extend(stored_rows(&records.reports()));
    ended.len()
}

/// Returns the rows in the order in which they were stored.
fn stored_rows(inserts: &[Insert]) -> Vec<u32> {
    let stored = inserts.iter().filter(|insert| insert.outcome == Outcome::Stored);
    stored.flat_map(|insert| insert.rows.iter().copied()).collect()
}

fn figures(records: &Records, sink: Sink) -> Vec<Figure> {
    let inserts: Vec<Insert> = records.reports();
    let dead = records.ids(Step::Dead, Work::Rows);
    let dead_good_rows = dead.iter().filter(|row| !sink.bad_rows.contains(row)).count();

    let last_attempts: Vec<u32> =
        inserts.iter().flat_map(|insert| insert.last_attempts.iter().copied()).collect();
    let repeated = last_attempts.len() - BTreeSet::from_iter(&last_attempts).len();
    // With a single attempt every delivery is marked, but a crash or a failed run spares some rows.
    let may_repeat = sink.max_deliveries == 1 && (sink.key_runs || sink.crashes);
    assert!(repeated == 0 || may_repeat, "a row has at most one last attempt");

    // Jitter decides which rows share a batch with a bad one, and how many batches retries form.
    let batch = sink.size as usize;
    let neighbours = if sink.crashes { 0 } else { sink.bad_rows.len() * batch };
    let dead_noise = if sink.is_survivable || sink.key_runs { 0 } else { neighbours / 2 };
    let mut figures = vec![
        Figure::new("dead good rows", dead_good_rows, dead_noise)
            .with_target(sink.is_survivable.then_some(0)),
        Figure::new("handler calls", inserts.len(), CALLS_NOISE + neighbours)
            .with_target(sink.calls_target),
    ];

    if sink.crashes {
        let crashes = inserts.iter().filter(|insert| insert.outcome == Outcome::Crashed).count();
        figures.push(Figure::new("crashes", crashes, SEARCH_CRASHES).with_target(CRASHES_TARGET));
    }
    // Without keys, a retry loses its place. A sole consumer keeps its order through crashes.
    if sink.keys > 0 || (sink.crashes && sink.concurrency == 1 && sink.replicas == 1) {
        let late = overtaken_rows(&stored_rows(&inserts), sink.keys.max(1));
        figures.push(Figure::new("rows out of order", late, 0).with_target(0));
    }
    figures
}

/// Counts the rows that were first stored after a later row of their key.
fn overtaken_rows(stored: &[u32], keys: u32) -> usize {
    let mut seen = BTreeSet::new();
    let mut newest = BTreeMap::new();
    let mut overtaken = 0;
    for row in stored.iter().filter(|row| seen.insert(**row)) {
        let newest = newest.entry(row % keys).or_insert(row);
        if row < *newest {
            overtaken += 1;
        } else {
            *newest = row;
        }
    }
    overtaken
}
