//! `qwer-q status`: prints the problems that the broker has diagnosed, with their causes and
//! suggested fixes.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use qwerq::Client;
use qwerq_json::Status;
use qwerq_proto::report_text::sentence;
use qwerq_proto::wire::{self, QueueMemory, StatusResponse, Trouble};
use qwerq_text::quantity::{age, bytes, count, counted};

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::interruption::Interruption;
use crate::input::queue_arg::OptionalQueueArg;
use crate::output::{self, Output};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Problems are listed by severity, each with its age and \
    suggested commands. Problems with a common cause are merged. With a queue or a router, only \
    its problems are shown.

Examples:
  qwer-q status
  qwer-q status orders --watch
  qwer-q status photos --expand
  qwer-q status --check
  qwer-q status --json | jq -r '.troubles[].text'";

/// The refresh interval of `--watch`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for the broker's reply, so that a monitoring check cannot hang.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Moves the cursor to the top of a terminal, and clears it.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    /// Exit with 4 if there are problems
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Refresh every 2 seconds, until Ctrl-C
    #[arg(long)]
    watch: bool,
    /// Show at most this many problems, up to 1000
    #[arg(short = 'n', long = "count", value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    count: u32,
    /// List each problem separately, also those with a common cause; --json always does
    #[arg(long)]
    expand: bool,
    /// Print one JSON object; with --watch, one line each time
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: StatusArgs) -> Result<(), Failure> {
    let interruption = args.watch.then(Interruption::catch);
    broker::block_on(async {
        let Some(interruption) = interruption else {
            let status = fetch(&args, &mut None).await?;
            print(&args, &status)?;
            if status.queues == 0 && status.total == 0 && args.broker.has_token() {
                output::note(
                    "no queue was checked; a token needs the `look` permission, or `monitor`, for \
                     each queue that `status` checks",
                );
            }
            return if args.check && status.total > 0 { Err(Failure::unhealthy()) } else { Ok(()) };
        };
        tokio::select! {
            watched = watch(&args) => watched,
            closed = output::stdout_closed() => Err(closed),
            () = interruption.happened() => Ok(()),
        }
    })
}

/// Prints the status periodically. After the first reply, it keeps running even if the broker is
/// unreachable.
async fn watch(args: &StatusArgs) -> Result<(), Failure> {
    let mut client = None;
    let mut answer = Ok(fetch(args, &mut client).await?);
    loop {
        if !args.json {
            let mut output = Output::stdout();
            output.bytes(if io::stdout().is_terminal() { CLEAR } else { b"\n" })?;
            output.flush()?;
        }
        match answer {
            Ok(status) => print(args, &status)?,
            Err(failure) => output::note_lines(Failure::report(&failure)),
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
        answer = fetch(args, &mut client).await;
    }
}

/// Fetches the status on the `kept` connection, or on a new one. The connection is kept only if the
/// request succeeds.
async fn fetch(args: &StatusArgs, kept: &mut Option<Client>) -> Result<StatusResponse, Failure> {
    let queue = args.queue.0.as_deref();
    let asked = async {
        let client = match kept.take() {
            Some(client) => client,
            None => match args.broker.connect_allowing_older().await {
                Ok(client) => client,
                Err(failure) => return without_leader(args).await.ok_or(failure),
            },
        };
        let status = request(args, &client).await.map_err(|error| broker::failure(error, queue))?;
        *kept = Some(client);
        Ok(status)
    };
    tokio::time::timeout(REPLY_TIMEOUT, asked)
        .await
        .unwrap_or_else(|_| Err(args.broker.unreachable("the broker does not answer")))
}

/// Fetches the status from any node, for a cluster without a leader.
async fn without_leader(args: &StatusArgs) -> Option<StatusResponse> {
    let client = args.broker.builder().allow_older_broker().any_node().connect().await.ok()?;
    request(args, &client).await.ok()
}

/// Programs that read the JSON expect one entry for each queue and problem, so it is never merged.
async fn request(args: &StatusArgs, client: &Client) -> Result<StatusResponse, qwerq::Error> {
    let request = wire::Status {
        queue: args.queue.0.clone().unwrap_or_default(),
        limit: args.count,
        merge: !args.json && !args.expand,
    };
    client.status_with(&request).await
}

fn print(args: &StatusArgs, status: &StatusResponse) -> Result<(), Failure> {
    let mut output = Output::stdout();
    if args.json {
        let mut object = Status::from(status.clone());
        let findings = object.troubles.iter_mut().chain(&mut object.notes);
        for remedy in findings.flat_map(|problem| &mut problem.remedies) {
            remedy.command = args.broker.for_same_broker(&remedy.command);
        }
        output.json(&object)?;
        return output.flush();
    }

    output.line(headline(status, args.queue.0.as_deref()))?;
    for problem in status.troubles.iter().chain(&status.notes) {
        let since = problem
            .since_ms
            .map_or_else(|| "now".to_owned(), |since| age(status.at_ms.saturating_sub(since)));
        output.line("")?;
        output.line(format!("{:<4} {since:>7}  {}", problem.severity, sentence(problem)))?;
        if !problem.queues.is_empty() {
            output.line(format!("{:>13} {}", "in:", affected_queues(problem)))?;
        }
        for (at, remedy) in problem.remedies.iter().enumerate() {
            output.line(format!(
                "{:>13} {}",
                if at == 0 { "next:" } else { "or:" },
                args.broker.for_same_broker(&remedy.command)
            ))?;
        }
    }

    let more = status.total.saturating_sub(status.troubles.len() as u64);
    if more > 0 {
        output.line("")?;
        output.line(format!(
            "{} not shown; --count shows up to 1000.",
            counted(more, "more problem is", "more problems are")
        ))?;
    }

    // A broker whose own disk is stalled cannot read the values for the last line.
    if status.data_format == 0 && status.troubles.iter().any(|it| it.kind == "disk-stalled") {
        return output.flush();
    }
    if status.total > 0 || !status.notes.is_empty() {
        output.line("")?;
    }

    if status.memory_limit_bytes > 0 {
        output.line(memory_line(status))?;
    }
    output.line(broker_line(status))?;
    output.flush()
}

/// Names the first few queues of a merged problem.
fn affected_queues(problem: &Trouble) -> String {
    const NAMED_MAX: usize = 4;
    match problem.queues.split_at_checked(NAMED_MAX) {
        Some((named, [_, ..])) => format!("{} and others; --expand lists them", named.join(", ")),
        _ => problem.queues.join(", "),
    }
}

fn headline(status: &StatusResponse, queue: Option<&str>) -> String {
    let problems = match status.total {
        0 => "No problems".to_owned(),
        total => counted(total, "problem", "problems"),
    };
    if let Some(queue) = queue {
        return format!("{problems} in {queue}.");
    }
    if status.total > 0 && status.queues == 0 {
        return format!("{problems}.");
    }

    let healthy = qwerq_proto::report_text::healthy_queues(status);
    match status.troubled_queues {
        0 => format!("{problems}: {} healthy.", counted(healthy, "queue", "queues")),
        affected => {
            let affected = counted(affected, "queue needs", "queues need");
            format!("{problems}: {affected} attention, {} healthy.", count(healthy))
        }
    }
}

fn memory_line(status: &StatusResponse) -> String {
    let [used, limit] = [status.memory_used_bytes, status.memory_limit_bytes].map(bytes);
    let describe = |held: &QueueMemory| format!("{} ({})", held.queue, bytes(held.bytes));
    let queues: Vec<_> = status.memory_queues.iter().map(describe).collect();

    if queues.is_empty() {
        format!("memory: {used} of {limit}")
    } else {
        format!("memory: {used} of {limit}; most in {}", queues.join(", "))
    }
}

fn broker_line(status: &StatusResponse) -> String {
    let cluster = if status.cluster.is_empty() { "none" } else { &status.cluster };
    let certificate = status.certificate_until_ms.map_or_else(
        || "none".to_owned(),
        |until| {
            until
                .checked_sub(status.at_ms)
                .map_or_else(|| "expired".to_owned(), |left| format!("valid for {}", age(left)))
        },
    );
    let backup = status.last_backup_ms.map_or_else(
        || "never".to_owned(),
        |at| format!("{} ago", age(status.at_ms.saturating_sub(at))),
    );
    let format = format_clause(status.data_format, &status.oldest_release);
    format!(
        "disk: {} free; cluster: {cluster}; certificate: {certificate}; last backup: \
         {backup}{format}",
        bytes(status.disk_free_bytes)
    )
}

/// Formats which releases can open the data, as a suffix for a line. It is empty if the broker has
/// not reported its format, as while its disk hangs.
pub(super) fn format_clause(format: u32, oldest_release: &str) -> String {
    if format == 0 {
        String::new()
    } else {
        format!("; data: format {format}, for release {oldest_release} and later")
    }
}
