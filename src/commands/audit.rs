//! `qwer-q audit`: prints the audit log.

use std::time::SystemTime;

use clap::Args;
use qwerq::{Audit, AuditRecord};
use qwerq_json as json;
use qwerq_text::timestamp;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;
use crate::input::{setting, time};
use crate::output::Output;
use crate::output::table::{Overflow, Table};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
The newest records come first. Refusals are counted by minute, address and reason.

Examples:
  qwer-q audit --since 1d
  qwer-q audit orders -n 20
  qwer-q audit --json | jq 'select(.action == \"queue.delete\")'";

/// Records per request.
const PAGE: u32 = 256;

#[derive(Debug, Args)]
pub(crate) struct AuditArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Only records since this time: 2026-12-01T08:00:00Z, or 1d for the last day
    #[arg(long, value_name = "T", value_parser = time::parse_past)]
    since: Option<SystemTime>,
    /// Maximum number of records to show, newest first
    #[arg(short = 'n', long = "count", value_name = "N", value_parser = setting::count::<usize>)]
    count: Option<usize>,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: AuditArgs) -> Result<(), Failure> {
    broker::block_on(audit(args))
}

async fn audit(args: AuditArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let since = args
        .since
        .map(|since| since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis());
    let mut audit = Audit {
        queue: args.queue.0.unwrap_or_default(),
        since_ms: since.map(|since| u64::try_from(since).unwrap_or(u64::MAX)),
        limit: PAGE,
        before: None,
    };
    let mut left = args.count.unwrap_or(usize::MAX);
    let mut output = Output::until_closed();
    let overflow = [
        ("CHANGE", Overflow::KeepStart(20)),
        ("FROM", Overflow::Hide),
        ("CHANGE", Overflow::KeepStart(8)),
    ];
    let mut table = Table::new(&["AT", "WHO", "FROM", "ACTION", "QUEUE", "OUTCOME", "CHANGE"])
        .with_overflow(&overflow);
    loop {
        let page = client.audit(audit.clone()).await?;
        for record in page.records.iter().take(left) {
            if args.json {
                output.json(&json::AuditRecord::from(record.clone()))?
            } else {
                table.row(row(record))
            }
        }
        left = left.saturating_sub(page.records.len());
        audit.before = page.next;
        if page.next.is_none() || left == 0 {
            break;
        }
    }

    if !args.json {
        table.print(&mut output)?;
    }
    output.flush()
}

/// Formats a record as a table row.
fn row(record: &AuditRecord) -> Vec<String> {
    let changes =
        record.values.iter().map(|value| match (value.before.as_str(), value.after.as_str()) {
            ("", after) => format!("{} {after}", value.name),
            (before, "") => format!("{} {before} -> none", value.name),
            (before, after) => format!("{} {before} -> {after}", value.name),
        });
    let parts = [&record.subject, &record.reason]
        .into_iter()
        .filter(|part| !part.is_empty())
        .cloned()
        .chain(changes);
    let outcome = if record.count > 1 {
        format!("{} x{}", record.outcome, record.count)
    } else {
        record.outcome.clone()
    };
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    vec![
        timestamp::format_ms(record.at_ms),
        or_dash(&record.who),
        or_dash(&record.from),
        record.action.clone(),
        or_dash(&record.queue),
        outcome,
        or_dash(&parts.collect::<Vec<_>>().join("; ")),
    ]
}
