//! The medians of the rounds, and the part of docs/operations/performance.md that shows them.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::brokers::{Installed, Peer};
use crate::load::{DISK, Figure, LATENCY_DURATION_MIN, LOADS, Round, SETTLING};

/// The line above the tables of the brokers.
pub const BROKERS: &str = "<!-- written by cargo xtask peers -->\n";
/// The line above the table of the compilers.
pub const COMPILERS: &str = "<!-- compilers, written by cargo xtask peers -->\n";
/// The line above the table of the calls.
pub const CALLS: &str = "<!-- calls, written by cargo xtask peers -->\n";
/// The line above the table of the clusters.
pub const CLUSTERS: &str = "<!-- clusters, written by cargo xtask peers -->\n";
const END: &str = "<!-- end of what cargo xtask peers writes -->\n";

/// What was measured of one broker.
pub struct Column {
    pub peer: Peer,
    pub installed: Installed,
    /// The batches in flight for each load, in the order in which they run.
    pub plan: Vec<u32>,
    pub rounds: Vec<Round>,
}

impl Column {
    /// Returns the median of the rounds for the load with this index in [`LOADS`].
    pub fn median(&self, load: usize) -> Figure {
        self.median_of(|round| round.figures[load])
    }

    fn median_of(&self, figure: impl Fn(&Round) -> Figure) -> Figure {
        let [first, last] = [0, 1].map(|index| {
            median(self.rounds.iter().map(|round| figure(round).values()[index]).collect())
        });
        match figure(&self.rounds[0]) {
            Figure::PerSecond(_) => Figure::PerSecond(first),
            Figure::Latency { .. } => Figure::Latency { p50: first, p99: last },
            Figure::NotMeasured => Figure::NotMeasured,
        }
    }
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

impl Figure {
    /// A rate twice, or p50 and p99.
    pub fn values(self) -> [f64; 2] {
        match self {
            Figure::PerSecond(rate) => [rate, rate],
            Figure::Latency { p50, p99 } => [p50, p99],
            Figure::NotMeasured => [0.0, 0.0],
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&match self {
            Figure::PerSecond(rate) => rounded(*rate),
            Figure::Latency { p99, .. } if p99.is_infinite() => "falls behind".to_owned(),
            Figure::Latency { p50, p99 } => format!("{p50:.1} / {p99:.1} ms"),
            Figure::NotMeasured => "not measured".to_owned(),
        })
    }
}

/// Three significant digits, with commas between thousands.
pub fn rounded(value: f64) -> String {
    let unit = 10_f64.powf((value.log10().floor() - 2.0).max(0.0));
    let mut text = format!("{:.0}", (value / unit).round() * unit);
    for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// The table with its versions, that of the jobs, and the machine, in Markdown.
pub fn section(
    columns: &[Column],
    jobs: Option<&str>,
    machine: &str,
    duration: Duration,
) -> String {
    let row = |name: &str, cell: &dyn Fn(&Column) -> String| {
        format!("| {name} | {} |\n", columns.iter().map(cell).collect::<Vec<_>>().join(" | "))
    };
    let mut text =
        row("messages a second", &|column| format!("{} {}", column.peer, column.installed.version));
    text += &format!("|---|{}\n", "--:|".repeat(columns.len()));
    for (index, load) in LOADS.iter().enumerate() {
        text += &row(load.name, &|column| column.median(index).to_string());
    }
    text += &row(DISK, &|column| column.median_of(|round| round.disk).to_string());
    text += &row("client library", &|column| library(column.peer.library()));
    text.extend(jobs.map(|table| format!("\n{table}")));

    let rounds = columns[0].rounds.len();
    let latency_seconds = duration.max(LATENCY_DURATION_MIN).as_secs_f64();
    let settling = SETTLING.as_secs();
    let duration = humantime::format_duration(duration);
    text + &format!(
        "\nEach figure is the median of `--rounds {rounds}` with `--duration {duration}`. Each \
         latency round lasts {latency_seconds} s,\nafter the server's first {settling} s.\nThe machine: \
         {machine}\n"
    )
}

/// A crate with the version that is compiled in.
fn library(name: &str) -> String {
    let (_, rest) = include_str!("../Cargo.lock")
        .split_once(&format!("name = \"{name}\"\nversion = \""))
        .expect("it is a dependency");
    format!("{name} {}", rest.split('"').next().unwrap_or_default())
}

/// Puts `section` between the line `begin` and the next end mark in `page`.
pub fn renew(page: &Path, begin: &str, section: &str) -> Result<()> {
    let text = std::fs::read_to_string(page)?;
    let parts =
        text.split_once(begin).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = parts
        .with_context(|| format!("{} needs these two lines:\n{begin}{END}", page.display()))?;
    Ok(std::fs::write(page, format!("{before}{begin}\n{section}\n{END}{after}"))?)
}
