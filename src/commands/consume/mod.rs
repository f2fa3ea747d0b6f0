//! `qwer-q consume`: prints messages to stdout as JSON lines, and settles each once its line has
//! been read.
//!
//! `output/message_json.rs` formats messages, `settle.rs` selects the settle action, `printer.rs`
//! prints and settles, `lines.rs` tracks the reader, and `notes.rs` reports side effects. With
//! `--exec`, `exec.rs` passes each line to a command instead.

mod exec;
mod lines;
mod notes;
mod printer;
mod settle;
mod shell;

use std::time::Duration;

use clap::Args;
use qwerq::{Client, ConsumeOptions, Delivery, FetchOptions, Settlement, StartAt, Subscription};
use qwerq_proto::duration;
use tokio::time::{Instant, timeout_at};

use crate::broker::{self, BrokerArgs, ReconnectArgs};
use crate::failure::Failure;
use crate::input::interruption::Interruption;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::input::{filter, setting, start_at};
use crate::output;
use notes::PriorState;
use printer::Printer;
use settle::{Settle, SettleArgs};

/// Maximum unsettled messages. It is small, because prefetched messages are unavailable to other
/// consumers.
const PREFETCH: u32 = 64;

/// How long one FETCH waits when the user sets no limit.
const FETCH_WAIT: Duration = Duration::from_secs(60);

/// Time limit for shutdown, because both the broker and the reader of stdout may hang.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "By default, each message is acknowledged once its line has \
    been read. A reader such as `jq` reads lines that it may never handle, so a group's messages go \
    into a pipe only with -n or --ack. --exec acknowledges only what its command has handled.

Examples:
  qwer-q consume orders -n 1
  qwer-q consume orders -g billing --exec ./bill.sh
  qwer-q consume orders -g billing --wait 5s --ack | jq .body
  qwer-q consume orders               # until Ctrl-C
  qwer-q consume orders -n 1 --reject 'no such customer'
  qwer-q consume events --from time=2026-12-01T08:00:00Z --wait 1s
  qwer-q consume orders --tail
  qwer-q consume orders --tail --where 'total_cents > 10000'";

#[derive(Debug, Args)]
#[command(mut_arg(
    "group",
    group_help(
        "Consumer group, created if it does not exist, unless the queue has --groups declared \
         [default: `default` for a queue, none for a stream]"
    )
))]
pub(crate) struct ConsumeArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// Stop after this many messages
    #[arg(short = 'n', long = "count", value_name = "N", value_parser = setting::count::<u64>)]
    count: Option<u64>,
    /// Stop after this long without a message, such as 5s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// Start position of a new group, or of a stream reader without a group [default: beginning for
    /// a group, end for a reader]
    #[arg(long, value_name = start_at::FORMS, value_parser = start_at::parse)]
    from: Option<StartAt>,
    /// Print new messages as they are published, without joining a group or consuming them
    #[arg(long, conflicts_with_all = ["group", "from", "settlement"])]
    tail: bool,
    /// With --tail: print only messages whose payload matches this CEL expression
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = filter::parse)]
    filter: Option<String>,
    /// Print one JSON object per message; this is the default
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    settle: SettleArgs,
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    reconnect: ReconnectArgs,
}

impl ConsumeArgs {
    /// Returns whether a pipe's reader would decide how many messages are acknowledged, although no
    /// flag asks for that. A filter such as `jq` reads on, even if nothing handles its output.
    fn is_unbounded_pipe(&self) -> bool {
        self.count.is_none() && !self.settle.is_chosen() && lines::is_stdout_a_pipe()
    }
}

pub(crate) fn run(args: ConsumeArgs) -> Result<(), Failure> {
    if args.filter.is_some() && !args.tail {
        return Err(Failure::usage(
            "--where needs --tail, because the consumers of a group share \
            its messages",
        )
        .next_step(format!(
            "add --tail, or give a group the filter: `qwer-q group create GROUP -q {} --where \
             EXPRESSION`",
            args.target.queue
        )));
    }
    broker::block_on(consume(args))
}

async fn consume(args: ConsumeArgs) -> Result<(), Failure> {
    let client = args.broker.builder().reconnect(args.reconnect.policy()).connect().await?;
    let before = PriorState::query(&client, &args).await;
    if let Some(command) = &args.settle.exec {
        return exec::run(&client, &args, &before, command).await;
    }
    let settle = args.settle.settle();
    // Subscribing may create the group, so refuse before that if possible.
    if let Some(group) = before.group(&args) {
        check_group(&args, &settle, group)?;
    }

    let interruption = Interruption::catch_within(
        SHUTDOWN_TIMEOUT,
        "interrupted; the messages that were printed last may be delivered again",
    );
    let outcome = match &settle {
        Settle::Settled(_) => subscribe(&client, &args, &settle, &before, &interruption).await,
        Settle::Left => fetch_and_leave(&client, &args, &settle, &before, &interruption).await,
    };
    // If the connection is gone, the leases have ended with it.
    let _ = client.close().await;
    outcome
}

/// Checks that the command can settle the messages of `group`, which is empty for a reader.
fn check_group(args: &ConsumeArgs, settle: &Settle, group: &str) -> Result<(), Failure> {
    if group.is_empty() && *settle != Settle::Settled(Settlement::Ack) {
        return Err(Failure::usage(format!(
            "without a consumer group, a reader of {} has nothing to settle",
            args.target.queue
        ))
        .next_step("specify a group with --group"));
    }
    if !group.is_empty() && args.is_unbounded_pipe() {
        return Err(Failure::usage(
            "stdout is a pipe, and its reader could take every message, even if it then fails or \
             handles only some",
        )
        .next_step(
            "use --exec COMMAND, which acknowledges a message only if the command succeeds; or \
             add -n N to take that many, or --ack to acknowledge each line that is read",
        ));
    }
    Ok(())
}

async fn subscribe(
    client: &Client,
    args: &ConsumeArgs,
    settle: &Settle,
    before: &PriorState,
    interruption: &Interruption,
) -> Result<(), Failure> {
    let options = ConsumeOptions {
        group: args.target.group.clone().unwrap_or_default(),
        prefetch: args.count.map_or(PREFETCH, prefetch),
        start_at: args.from,
        tail: args.tail,
        ..ConsumeOptions::new()
    };
    let opened = match &args.filter {
        Some(expression) => client.tail_where(&args.target.queue, expression, options).await,
        None => client.consume(&args.target.queue, options).await,
    };
    let mut subscription =
        opened.map_err(|error| broker::failure(error, Some(&args.target.queue)))?;
    before.print_notes(client, args, subscription.group(), subscription.group_existed()).await;
    let outcome = match check_group(args, settle, subscription.group()) {
        Err(failure) => Err(failure),
        Ok(()) => {
            let mut printer = Printer::new(client, settle);
            let printed = print(&mut subscription, &mut printer, args, interruption).await;
            // Prevent further deliveries while the remaining messages are settled.
            let _ = subscription.set_prefetch(0, 0);
            let ended = printer.end().await;
            printed.and(ended)
        }
    };
    output::search::note_unevaluated(&subscription.unevaluated());

    // Releases unsettled messages without using an attempt.
    let _ = subscription.close().await;
    outcome
}

/// Returns the prefetch when `left` messages remain to be printed.
fn prefetch(left: u64) -> u32 {
    u32::try_from(left).unwrap_or(PREFETCH).min(PREFETCH)
}

async fn print(
    subscription: &mut Subscription,
    printer: &mut Printer<'_>,
    args: &ConsumeArgs,
    interruption: &Interruption,
) -> Result<(), Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut credit = args.count.map_or(PREFETCH, prefetch);
    let mut quiet_since = Instant::now();
    let mut unread = std::pin::pin!(output::stdout_closed());
    while left > 0 {
        let next = tokio::select! {
            biased;
            () = interruption.happened() => return print_last(subscription, printer, left).await,
            next = next_batch(subscription, args.wait.map(|wait| quiet_since + wait)) => next?,
            read = printer.progress(), if printer.is_behind() => {
                read?;
                Some(Vec::new())
            }
            gone = &mut unread => return Err(gone),
        };
        let Some(mut batch) = next else {
            return Ok(());
        };

        release_beyond(left, &mut batch)?;
        left -= u64::try_from(batch.len()).expect("no more than is left");
        // Settling frees prefetch capacity. Avoid taking unneeded messages from other consumers.
        let mut hold = |unread: usize| {
            let wanted = prefetch(left).saturating_add(u32::try_from(unread).unwrap_or(u32::MAX));
            if std::mem::replace(&mut credit, wanted) != wanted {
                subscription.set_prefetch(wanted, 0)?;
            }
            Ok(())
        };
        if batch.is_empty() {
            printer.settle_read(&mut hold).await?;
            continue;
        }

        hold(printer.held_up(0))?;
        if printer.print(batch, &mut hold, interruption.happened()).await? {
            return print_last(subscription, printer, left).await;
        }
        printer.settle_read(&mut hold).await?;
        quiet_since = Instant::now();
    }
    Ok(())
}

/// After an interrupt, prints the messages that have already arrived. A pipe's reader may only
/// start reading now.
async fn print_last(
    subscription: &mut Subscription,
    printer: &mut Printer<'_>,
    left: u64,
) -> Result<(), Failure> {
    if !printer.is_piped() || printer.has_partial_line() {
        return Ok(());
    }
    let Some(mut batch) = next_batch(subscription, Some(Instant::now())).await? else {
        return Ok(());
    };
    release_beyond(left, &mut batch)?;
    printer.print(batch, &mut |_| Ok(()), std::future::ready(())).await.map(drop)
}

/// Releases deliveries beyond the requested count. Dropping them would use up an attempt.
fn release_beyond(left: u64, batch: &mut Vec<Delivery>) -> Result<(), Failure> {
    let wanted = usize::try_from(left).unwrap_or(usize::MAX).min(batch.len());
    Ok(batch.drain(wanted..).try_for_each(Delivery::release)?)
}

/// Waits for a message and returns all that are available. Returns none on timeout or when the
/// subscription ends.
async fn next_batch(
    subscription: &mut Subscription,
    end: Option<Instant>,
) -> Result<Option<Vec<Delivery>>, Failure> {
    let mut batch = Vec::new();
    let next = subscription.next_batch(&mut batch);
    let arrived = match end {
        Some(end) => match timeout_at(end, next).await {
            Ok(arrived) => arrived,
            Err(_) => return Ok(None),
        },
        None => next.await,
    };
    match arrived {
        Some(Ok(_)) => Ok(Some(batch)),
        Some(Err(error)) => Err(error.into()),
        None => Ok(None),
    }
}

/// Fetches messages under leases that outlive this process.
async fn fetch_and_leave(
    client: &Client,
    args: &ConsumeArgs,
    settle: &Settle,
    before: &PriorState,
    interruption: &Interruption,
) -> Result<(), Failure> {
    let mut printer = Printer::new(client, settle);
    let printed = fetch(client, &mut printer, args, before, interruption).await;
    let ended = printer.end().await;
    printed.and(ended)
}

async fn fetch(
    client: &Client,
    printer: &mut Printer<'_>,
    args: &ConsumeArgs,
    before: &PriorState,
    interruption: &Interruption,
) -> Result<(), Failure> {
    let group = args.target.group.as_deref().unwrap_or("default");
    let mut is_first = true;
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut unread = std::pin::pin!(output::stdout_closed());
    while left > 0 {
        let options = FetchOptions {
            group: args.target.group.clone().unwrap_or_default(),
            max: prefetch(left),
            wait: args.wait.unwrap_or(FETCH_WAIT),
            detached: true,
            start_at: args.from,
            ..FetchOptions::default()
        };

        // A cancelled fetch releases the messages that still arrive.
        let fetched = tokio::select! {
            fetched = client.fetch(&args.target.queue, options) => fetched.map_err(|error| broker::failure(error, Some(&args.target.queue)))?,
            () = interruption.happened() => return Ok(()),
            gone = &mut unread => return Err(gone),
        };
        if std::mem::take(&mut is_first) {
            before.print_notes(client, args, group, before.has_group(group)).await;
        }

        if fetched.is_empty() && args.wait.is_some() {
            return Ok(());
        }
        left =
            left.saturating_sub(u64::try_from(fetched.len()).expect("no more than was asked for"));

        // Each fetch specifies its own count.
        let mut hold = |_| Ok(());
        if printer.print(fetched, &mut hold, interruption.happened()).await? {
            return Ok(());
        }
        printer.settle_read(&mut hold).await?;
    }
    Ok(())
}
