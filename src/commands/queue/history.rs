//! `qwer-q queue history`.

use std::time::Duration;

use clap::Args;
use qwerq_json::History;
use qwerq_proto::duration;
use qwerq_proto::wire::{HistoryResponse, HistoryStep};
use qwerq_text::timestamp;

use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;
use crate::output::table::{Table, age};
use crate::output::{self, Output};

pub(super) const EXAMPLES: &str = "Without a queue, shows totals for all queues. Each table row \
    aggregates several intervals; --json includes every interval.

Examples:
  qwer-q queue history orders
  qwer-q queue history --last 7d
  qwer-q queue history orders --json | jq '.steps[].backlog'";

/// Approximate maximum number of rows, so that the table fits a screen.
const ROWS: usize = 20;

#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Time range, at most 7d. The resolution is 10s for ranges up to 1h, and 10m otherwise
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse)]
    last: Duration,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: HistoryArgs) -> Result<(), Failure> {
    let history = args.broker.connect().await?.history(args.queue.0.as_deref(), args.last).await?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&History::from(history))?;
        return output.flush();
    }

    if history.steps.is_empty() {
        let step = duration::format_ms(history.step_ms);
        output::note(format!(
            "no {step} interval has completed yet, or this is not one of the 500 queues whose \
             history the broker keeps"
        ));
    } else {
        table(&history).print(&mut output)?;
        output.line("")?;
    }

    for mark in &history.marks {
        let queue = if mark.queue.is_empty() || args.queue.0.is_some() {
            String::new()
        } else {
            format!("{}: ", mark.queue)
        };
        output.line(format!("{}  {queue}{}", timestamp::format_ms(mark.at_ms), mark.text))?;
    }
    output.flush()
}

fn table(history: &HistoryResponse) -> Table {
    let mut table =
        Table::new(&["UNTIL", ">BACKLOG", ">OLDEST WAIT", ">IN/S", ">OUT/S", ">FAILED/S"]);
    let runs = history.steps.chunk_by(|step, next| next.at_ms - step.at_ms <= history.step_ms);
    for steps in runs.flat_map(|run| run.rchunks(history.steps.len().div_ceil(ROWS)).rev()) {
        let most = |of: fn(&HistoryStep) -> u64| steps.iter().map(of).max().unwrap_or(0);
        let rate = |of: fn(&HistoryStep) -> u64| {
            per_second(steps.iter().map(of).sum(), steps.len() as u64 * history.step_ms)
        };
        table.row(vec![
            timestamp::format_ms(most(|step| step.at_ms)),
            most(|step| step.backlog).to_string(),
            Some(most(|step| step.oldest_wait_ms))
                .filter(|ms| *ms > 0)
                .map_or_else(|| "-".to_owned(), age),
            rate(|step| step.published),
            rate(|step| step.acked),
            rate(|step| step.failed),
        ]);
    }
    table
}

/// Formats a rate with two decimals. It rounds up, so that a single failure does not show as zero.
fn per_second(count: u64, ms: u64) -> String {
    let hundredths = (count * 100_000).div_ceil(ms.max(1));
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
