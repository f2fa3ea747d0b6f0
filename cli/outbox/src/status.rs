//! `qwer-q outbox status`: reports the state of the outbox tables. It contacts neither a relay nor
//! the broker, so it works when both are down.

use std::time::Duration;

use clap::Args;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output::Output;
use qwerq_cli_support::output::table::{self, Overflow};
use qwerq_proto::duration;
use qwerq_text::quantity::{age, count, counted};
use serde::Serialize;

use crate::binding;
use crate::database::{Database, DatabaseArgs, Needs, Problem, Table, Tables, shape};

/// Text that `--help` prints after the flags.
pub(crate) const EXAMPLES: &str = "Reports a problem if no relay is active, if a row was refused, \
    or if a row has waited longer than --max-age.

Examples:
  qwer-q outbox status
  qwer-q outbox status --check --max-age 5m
  qwer-q outbox status --json | jq .waiting";

const NEEDS: Needs =
    &[(Table::Outbox, "select"), (Table::Refused, "select"), (Table::Lease, "select")];

/// The timeout keeps a monitoring check from hanging.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Exit with 4 if there are problems
    #[arg(long)]
    check: bool,
    /// Report a problem if a row has waited longer than this
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse_ms)]
    max_age: u64,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    database: DatabaseArgs,
}

#[derive(Debug, Serialize)]
struct Status {
    /// The holder of the lease.
    relay: Option<String>,
    /// The broker or cluster that the outbox is bound to.
    broker_id: Option<String>,
    waiting: u64,
    oldest_ms: Option<u64>,
    refused: u64,
    queues: Vec<Queue>,
    #[serde(rename = "troubles")]
    problems: Vec<String>,
}

/// A queue that has rows.
#[derive(Debug, Serialize)]
struct Queue {
    queue: String,
    waiting: u64,
    oldest_ms: Option<u64>,
    /// Why the queue does not accept messages at the moment.
    held_by: Option<String>,
    refused: u64,
    last_refusal: Option<String>,
}

pub(crate) async fn run(args: &StatusArgs) -> Result<(), Failure> {
    let database = Database::open_for_command(&args.database, NEEDS, STATEMENT_TIMEOUT).await?;
    shape::require_migrated(&database).await?;
    let mut status = read(&database).await?;
    status.problems = problems(&status, args.max_age);
    let mut output = Output::stdout();
    if args.json {
        output.json(&status)?;
    } else {
        print(&status, &mut output)?;
    }
    output.flush()?;
    if args.check && !status.problems.is_empty() { Err(Failure::unhealthy()) } else { Ok(()) }
}

/// Returns an SQL expression for the milliseconds since `time`. It works for any timestamp,
/// including `infinity`.
pub(crate) fn ms_since(time: &str) -> String {
    format!(
        "(least(greatest(extract(epoch from clock_timestamp()) - extract(epoch from {time}), 0), \
         1e10) * 1000)::bigint"
    )
}

async fn read(database: &Database) -> Result<Status, Problem> {
    let Tables { outbox, refused, lease } = &database.tables;
    let holders = database
        .query(&format!("select holder, held_queues from {lease} where until > now()"), &[])
        .await?;
    let (relay, held_queues): (Option<String>, &str) = match holders.first() {
        Some(row) => (row.try_get(0)?, row.try_get(1)?),
        None => (None, ""),
    };
    let statement = format!(
        "select queue, coalesce(waiting, 0), oldest_ms, coalesce(refused, 0), last_refusal
        from (select queue, count(*) as waiting, {} as oldest_ms from {outbox} group by queue) waiting_rows
        full join (
            select distinct on (queue) queue, count(*) over (partition by queue) as refused, error_code || ': ' || error as last_refusal
            from {refused} order by queue, refused_at desc, id desc
        ) refused_rows using (queue)
        order by queue",
        ms_since("min(created_at)")
    );
    let mut queues = Vec::new();
    for row in database.query(&statement, &[]).await? {
        let queue: String = row.try_get(0)?;
        let waiting: i64 = row.try_get(1)?;
        let oldest_ms: Option<i64> = row.try_get(2)?;
        let refused: i64 = row.try_get(3)?;
        let held_by = held_queues
            .lines()
            .find_map(|line| line.strip_prefix(queue.as_str())?.strip_prefix(' '));
        queues.push(Queue {
            held_by: held_by.filter(|_| waiting > 0).map(str::to_owned),
            queue,
            waiting: waiting.unsigned_abs(),
            oldest_ms: oldest_ms.map(i64::unsigned_abs),
            refused: refused.unsigned_abs(),
            last_refusal: row.try_get(4)?,
        });
    }

    Ok(Status {
        relay,
        broker_id: binding::read(database).await?,
        waiting: queues.iter().map(|queue| queue.waiting).sum(),
        oldest_ms: queues.iter().filter_map(|queue| queue.oldest_ms).max(),
        refused: queues.iter().map(|queue| queue.refused).sum(),
        queues,
        problems: Vec::new(),
    })
}

fn problems(status: &Status, max_age_ms: u64) -> Vec<String> {
    let mut problems = Vec::new();
    if status.relay.is_none() {
        problems.push(
            "No relay is active. Start `qwer-q outbox relay`, or check the log of a running one."
                .to_owned(),
        );
    }

    for Queue { queue, oldest_ms, held_by, refused, last_refusal, .. } in &status.queues {
        if let Some(ms) = oldest_ms.filter(|ms| *ms > max_age_ms) {
            let reason = held_by.as_ref().map_or_else(String::new, |reason| format!(": {reason}"));
            problems.push(format!("A row of {queue} has waited for {}{reason}.", age(ms)));
        }
        if let Some(error) = last_refusal {
            let rows = counted(*refused, "refused row", "refused rows");
            let step = "Correct the cause, then run `qwer-q outbox retry`";
            problems.push(format!("{queue} has {rows}; the last error is {error}. {step}."));
        }
    }
    problems
}

fn print(status: &Status, output: &mut Output) -> Result<(), Failure> {
    let oldest =
        status.oldest_ms.map_or_else(String::new, |ms| format!(", the oldest for {}", age(ms)));
    output.line(format!("relay:   {}", status.relay.as_deref().unwrap_or("none")))?;
    output.line(format!("waiting: {}{oldest}", counted(status.waiting, "row", "rows")))?;
    output.line(format!("refused: {}", counted(status.refused, "row", "rows")))?;
    if let Some(id) = &status.broker_id {
        output.line(format!("broker:  {id}"))?;
    }

    if !status.queues.is_empty() {
        let mut table = table::Table::new(&["QUEUE", ">WAITING", ">OLDEST", ">REFUSED", "HELD BY"])
            .with_overflow(&[("HELD BY", Overflow::KeepStart(16))]);
        for queue in &status.queues {
            let oldest = queue.oldest_ms.map(age);
            let held_by = queue.held_by.clone();
            let or_dash = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
            table.row(vec![
                queue.queue.clone(),
                count(queue.waiting),
                or_dash(oldest),
                count(queue.refused),
                or_dash(held_by),
            ]);
        }
        output.line("")?;
        table.print(output)?;
    }

    for problem in &status.problems {
        output.line("")?;
        output.line(problem)?;
    }
    Ok(())
}
