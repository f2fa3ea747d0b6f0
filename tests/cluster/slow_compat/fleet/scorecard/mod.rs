//! The scorecard: each row takes one workload through one fault, and counts the damage. No figure
//! may miss its target, or be worse than on the last release.
//!
//! | variable | meaning |
//! |---|---|
//! | `QWERQ_ROWS` | Runs only the rows whose names contain one of these comma-separated texts. |
//! | `QWERQ_RECORD` | First measures this binary of the last release, and updates `recorded.toml`. |
//! | `QWERQ_OLDER_BINARY` | The last release, for the rows that also run its client. |
//!
//! To add a row, write a function that starts brokers and [`Programs`], injects a fault and returns
//! figures. List it in [`rows`], and record it. Handlers sleep instead of computing, so that several
//! rows can run at once.

mod batches;
mod call_overload;
mod call_stops;
mod jobs;
mod outages;
mod recorded;
mod table;

use std::path::Path;
use std::sync::Mutex;

use super::COMPARISONS_MAX;
use super::figure::Figure;
use super::programs::Programs;
use crate::support::broker::binary;
use crate::support::python::interpreter;
use crate::support::report::{print_uncaptured, skipped};
use recorded::Recorded;
use table::{Column, Scores};

/// The number of rows that run at the same time.
const PARALLEL_ROWS: usize = 3;

fn rows() -> Vec<Row> {
    [batches::rows(), call_overload::rows(), call_stops::rows(), jobs::rows(), outages::rows()]
        .into_iter()
        .flatten()
        .collect()
}

/// The binaries that one run of a row uses.
struct Versions<'a> {
    broker: &'a str,
    /// The binary that generates the client.
    client: &'a str,
    python: &'a Path,
}

impl Versions<'_> {
    /// Generates the client, and creates the queues on `brokers`.
    fn deploy(&self, brokers: String) -> Programs {
        Programs::deploy(self.client, self.python, brokers)
    }
}

/// Runs a workload through a fault, and returns the same figures each time.
type Measure = dyn Fn(&Versions<'_>) -> Vec<Figure> + Sync;

/// One workload with one fault.
struct Row {
    name: &'static str,
    measure: Box<Measure>,
    mixes_versions: bool,
}

impl Row {
    fn new(
        name: &'static str,
        measure: impl Fn(&Versions<'_>) -> Vec<Figure> + Sync + 'static,
    ) -> Row {
        Row { name, measure: Box::new(measure), mixes_versions: false }
    }

    /// Also runs the last release's client on this broker.
    fn with_mixed_versions(self) -> Row {
        Row { mixes_versions: true, ..self }
    }
}

#[test]
fn every_row_meets_its_targets_and_is_no_worse_than_on_the_last_release() {
    let Some(python) = interpreter() else { return };
    let older = std::env::var("QWERQ_OLDER_BINARY").ok();

    let wanted = list_in("QWERQ_ROWS");
    let mut rows = rows();
    rows.retain(|row| wanted.is_empty() || wanted.iter().any(|text| row.name.contains(text)));
    assert!(!rows.is_empty(), "no row matches {wanted:?}");

    let mut recorded = Recorded::load();
    if let Ok(binary) = std::env::var("QWERQ_RECORD") {
        record(&mut recorded, &rows, &binary, &python);
    }

    // Whoever names rows is trying out a rule, and wants to see its first result.
    let runs_max = if wanted.is_empty() { COMPARISONS_MAX } else { 1 };
    let scores =
        in_parallel(&rows, |row| score(row, &recorded, older.as_deref(), &python, runs_max));
    print_uncaptured(&table::format(&scores, &recorded));

    let failures: Vec<String> = scores.iter().flat_map(|row| row.failures(&recorded)).collect();
    assert!(failures.is_empty(), "{failures:#?}");
    if older.is_none() && rows.iter().any(|row| row.mixes_versions) {
        skipped("QWERQ_OLDER_BINARY is not set, so no row has mixed versions");
    }
}

/// Returns the comma-separated items of an environment variable.
fn list_in(variable: &str) -> Vec<String> {
    let list = std::env::var(variable).unwrap_or_default();
    list.split(',').filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Measures the rows with a released binary, and saves its column.
fn record(recorded: &mut Recorded, rows: &[Row], binary: &str, python: &Path) {
    let binary = std::fs::canonicalize(binary).expect("QWERQ_RECORD names a binary");
    let binary = binary.to_str().expect("the path is text");
    let release = recorded::release_of(binary);

    let versions = Versions { broker: binary, client: binary, python };
    for (row, figures) in rows.iter().zip(in_parallel(rows, |row| (row.measure)(&versions))) {
        recorded.insert(row.name, &release, &figures);
    }
    recorded.save();
}

/// Measures each column of a row. A column that fails is measured again, up to `runs_max` times in
/// all, because a busy machine can stall a process.
fn score(
    row: &Row,
    recorded: &Recorded,
    older: Option<&str>,
    python: &Path,
    runs_max: usize,
) -> Scores {
    let mut columns = vec![(Column::ThisBuild, binary())];
    if let Some(older) = older.filter(|_| row.mixes_versions) {
        columns.push((Column::OldClient, older));
    }

    let mut scores = Scores::new(row.name);
    for (column, client) in columns {
        for _ in 0..runs_max {
            scores.insert(column, (row.measure)(&Versions { broker: binary(), client, python }));
            if scores.failures_in(column, recorded).is_empty() {
                break;
            }
        }
    }
    scores
}

/// Maps `items` on [`PARALLEL_ROWS`] threads, and keeps their order.
fn in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let remaining = Mutex::new(items.iter().enumerate());
    let next = || remaining.lock().expect("no panic").next();
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL_ROWS {
            scope.spawn(|| {
                while let Some((index, item)) = next() {
                    let result = map(item);
                    results.lock().expect("no panic").push((index, result));
                }
            });
        }
    });

    let mut results = results.into_inner().expect("no panic");
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
