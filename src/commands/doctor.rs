//! `qwer-q doctor`: finds and repairs damage in the data directory of a stopped broker.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use qwerq_broker::doctor::{self, DoctorError, Finding, LostDelays, Published, Report};
use qwerq_text::timestamp::format_ms;

use crate::failure::Failure;
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q doctor --data-dir /var/lib/qwerq
  qwer-q doctor --data-dir /var/lib/qwerq --repair
  qwer-q doctor --data-dir /var/lib/qwerq --repair --lost-delays dead-letter
  qwer-q doctor --json | jq '.findings[] | select(.lost)'";

/// Maximum number of lines about damage to print.
const LINES_MAX: usize = 50;

/// Maximum number of message ranges per line.
const RANGES_MAX: usize = 5;

#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// The broker's data directory; the broker must be stopped
    #[arg(long, value_name = "DIR", default_value = "./qwerq-data", env = "QWERQ_DATA_DIR")]
    data_dir: PathBuf,
    /// Copy all readable data to new files and move the old files aside, so that the broker can
    /// start
    #[arg(long)]
    repair: bool,
    /// What a repair does with delayed messages whose due times are lost
    #[arg(long, value_name = "ACTION", default_value = "deliver")]
    lost_delays: LostDelayAction,
    /// Print one JSON object: queues, messages, findings, set_aside
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum LostDelayAction {
    /// Deliver them as soon as the broker starts
    Deliver,
    /// Move them to the dead letter queue, from which you can redrive them
    DeadLetter,
}

pub(crate) fn run(args: DoctorArgs) -> Result<(), Failure> {
    // The doctor opens all journal files, and there may be thousands. If the limit cannot be
    // raised, a later error reports it.
    qwerq_broker::raise_file_limit();
    let lost_delays = match args.lost_delays {
        LostDelayAction::Deliver => LostDelays::Deliver,
        LostDelayAction::DeadLetter => LostDelays::DeadLetter,
    };
    let report = if args.repair {
        doctor::repair(&args.data_dir, lost_delays)
    } else {
        doctor::examine(&args.data_dir, lost_delays)
    };
    let report = report.map_err(|error| failure(&error))?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&report)?;
    } else {
        let groups = group_similar(&report.findings);
        let has_loss = report.findings.iter().any(|finding| finding.lost.is_some());
        for group in groups.iter().take(LINES_MAX) {
            output.line(line(group, has_loss))?;
        }
        if groups.len() > LINES_MAX {
            output.line(format!(
                "{} more lines are left out; --json lists all findings",
                groups.len() - LINES_MAX
            ))?;
        }
        output.line(summary(&report))?;
    }

    output.flush()?;
    if report.findings.is_empty() || report.set_aside.is_some() {
        return Ok(());
    }
    let failure = Failure::failed(format!("{} is damaged", args.data_dir.display()));
    Err(failure.next_step("copy the directory if you can, then run the command with --repair"))
}

fn failure(error: &DoctorError) -> Failure {
    Failure::failed(error.to_string())
}

/// Groups findings that differ only in their offset and message number. Groups with data loss come
/// first.
fn group_similar(findings: &[Finding]) -> Vec<Vec<&Finding>> {
    let mut groups = Vec::<Vec<&Finding>>::new();
    let mut known = BTreeMap::new();
    for finding in findings {
        let Finding { file, queue, what, lost, published, offset: _, message: _ } = finding;
        let at = *known
            .entry((file, queue, what, lost, published.map(|range| range.from_ms)))
            .or_insert(groups.len());
        groups.resize_with(groups.len().max(at + 1), Vec::new);
        groups[at].push(finding);
    }
    groups.sort_by_key(|group| group[0].lost.is_none());
    groups
}

/// Formats a group of findings as their location, the damage, and the data lost. `has_loss` is
/// true if the report has lost data, which may be the effect of a finding that names none itself.
fn line(group: &[&Finding], has_loss: bool) -> String {
    let first = group[0];
    let mut parts = Vec::new();
    if let Some(file) = &first.file {
        parts.push(match (first.offset, group.len() - 1) {
            (None, _) => file.clone(),
            (Some(offset), 0) => format!("{file} at byte {offset}"),
            (Some(offset), more) => format!("{file} at byte {offset} and {more} more"),
        });
    }

    if let Some(queue) = &first.queue {
        parts.push(format!(
            "queue {queue}{}",
            messages(group.iter().filter_map(|finding| finding.message).collect())
        ));
    }

    parts.push(first.what.clone());
    let lost = match &first.lost {
        None if has_loss => "no loss beyond the above".to_owned(),
        None => "nothing is lost".to_owned(),
        Some(lost) if group.len() > 1 && first.message.is_some() => {
            format!("lost in each case: {lost}")
        }
        Some(lost) => format!("lost: {lost}{}", first.published.map(when).unwrap_or_default()),
    };
    format!("{}; {lost}", parts.join(": "))
}

/// Formats message numbers as `, message 7` or `, 12 messages (3 to 9, 20 to 24)`.
fn messages(mut numbers: Vec<u64>) -> String {
    numbers.sort_unstable();
    let range = |run: &[u64]| {
        if run.len() == 1 {
            run[0].to_string()
        } else {
            format!("{} to {}", run[0], run[run.len() - 1])
        }
    };
    let mut runs = numbers.chunk_by(|number, next| number + 1 == *next);
    let named = runs.by_ref().take(RANGES_MAX).map(range).collect::<Vec<_>>().join(", ");
    match (&numbers[..], runs.next()) {
        ([], _) => String::new(),
        ([number], _) => format!(", message {number}"),
        (_, None) => format!(", {} messages ({named})", numbers.len()),
        ([.., last], Some(_)) => {
            format!(", {} messages ({named}, and others up to {last})", numbers.len())
        }
    }
}

fn when(Published { from_ms, to_ms }: Published) -> String {
    match (from_ms, to_ms) {
        (0, None) => String::new(),
        (0, Some(to)) => format!(" (published until {})", format_ms(to)),
        (from, None) => format!(" (published from {} on)", format_ms(from)),
        (from, Some(to)) => format!(" (published from {} to {})", format_ms(from), format_ms(to)),
    }
}

fn summary(report: &Report) -> String {
    let found = format!("{} queues with {} messages can be read", report.queues, report.messages);
    match &report.set_aside {
        Some(place) => {
            format!(
                "{found}. They were written to new files, and the broker can start. The old files \
                 are in {}",
                place.display()
            )
        }
        None if report.findings.is_empty() => format!("{found}. Nothing is damaged"),
        None => found,
    }
}
