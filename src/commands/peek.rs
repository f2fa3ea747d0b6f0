//! `qwer-q peek`: prints stored messages as JSON lines, without leasing them.

use clap::Args;
use qwerq_proto::wire;

use crate::broker::records::RecordPages;
use crate::broker::{self, BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::message_option::parse_delay_key;
use crate::input::queue_arg::QueueArg;
use crate::input::{filter, setting};
use crate::output::Output;
use crate::output::message_json::MessageLines;
use crate::output::search::SearchReport;

/// Messages per request.
const PAGE: u64 = 256;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
To move messages to another queue or broker, use `qwer-q queue dump` and `qwer-q queue load`.

Examples:
  qwer-q peek orders
  qwer-q peek orders -n 1 --from-seq 1200 | jq .body
  qwer-q peek orders --where 'total_cents > 10000'
  qwer-q peek orders --finished --where 'customer == \"ada\"' | jq .result
  qwer-q peek reminders --delayed -n 100
  qwer-q peek reminders --delayed --delay-key order-17 | jq -r .due_at
  qwer-q peek orders.dlq";

#[derive(Debug, Args)]
pub(crate) struct PeekArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Show at most this many messages
    #[arg(short = 'n', long = "count", value_name = "N", default_value = "10", value_parser = setting::count::<u64>)]
    count: u64,
    /// Begin at this position
    #[arg(long, value_name = "POSITION", default_value_t = 0)]
    from_seq: u64,
    /// Show only messages whose payload matches this CEL expression
    #[arg(long = "where", value_name = "EXPRESSION", conflicts_with_all = ["delayed", "delay_key"], value_parser = filter::parse)]
    filter: Option<String>,
    /// Show delayed messages instead, ordered by due time
    #[arg(long, conflicts_with = "from_seq")]
    delayed: bool,
    /// Show only the delayed message with this delay key
    #[arg(long, value_name = "KEY", conflicts_with = "from_seq", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    /// Show the records of finished messages instead, the newest first
    #[arg(long, conflicts_with_all = ["from_seq", "delayed", "delay_key"])]
    finished: bool,
    /// Print one JSON object per message; this is the default
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: PeekArgs) -> Result<(), Failure> {
    match args.filter.clone() {
        _ if args.finished => broker::block_on(peek_finished(args)),
        Some(expression) => broker::block_on(search(args, expression)),
        None if args.delayed || args.delay_key.is_some() => broker::block_on(peek_delayed(args)),
        None => broker::block_on(peek(args)),
    }
}

async fn search(args: PeekArgs, expression: String) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let report = SearchReport::new();
    let mut next = Some(args.from_seq);
    let mut end = None;
    let mut left = args.count;
    while let Some(from_seq) = next.filter(|_| left > 0) {
        let max = u32::try_from(left.min(PAGE)).expect("a page is small");
        let step = client.search(&args.queue, &expression, from_seq, max).await;
        let step = step.map_err(|error| broker::failure(error, Some(&args.queue)))?;
        report.step(&step.searched);
        let mut lines = Vec::new();
        for message in &step.messages {
            lines.push(contracts.peeked_line(&client, &args.queue, message).await?);
        }
        report.print(&mut output, &lines)?;
        left = left.saturating_sub(lines.len() as u64);
        // Publishers may outpace the search, so stop where the queue ended at the first step.
        next = step
            .next_seq
            .filter(|next| *next < *end.get_or_insert(next.saturating_add(step.searched.left)));
    }
    Ok(())
}

async fn peek_finished(args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let list = wire::RecordList {
        queue: args.queue.to_string(),
        filter: args.filter.unwrap_or_default(),
        ..wire::RecordList::default()
    };
    let mut pages = RecordPages::new(list, args.count);
    while let Some(records) = pages.next_page(&client).await? {
        let mut lines = Vec::new();
        for record in &records {
            lines.push(contracts.tracked_line(&client, &args.queue, record).await?);
        }
        pages.report.print(&mut output, &lines)?;
    }
    Ok(())
}

async fn peek_delayed(args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let mut after = None::<String>;
    let mut left = args.count;
    while left > 0 {
        let max = u32::try_from(left.min(PAGE)).expect("a page is small");
        let page = match &args.delay_key {
            Some(key) => client
                .peek_delay_key(&args.queue, key)
                .await
                .map(|found| (Vec::from_iter(found), None)),
            None => client
                .peek_delayed(&args.queue, after.as_deref(), max)
                .await
                .map(|page| (page.messages, page.next)),
        };
        let (messages, next) = page.map_err(|error| broker::failure(error, Some(&args.queue)))?;
        for message in &messages {
            output.bytes_line(contracts.delayed_line(&client, &args.queue, message).await?)?;
        }

        output.flush()?;
        left = if next.is_some() { left.saturating_sub(messages.len() as u64) } else { 0 };
        after = next;
    }
    Ok(())
}

async fn peek(args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let mut from_seq = args.from_seq;
    let mut left = args.count;
    while left > 0 {
        let max = u32::try_from(left.min(PAGE)).expect("a page is small");
        let messages = client
            .peek(&args.queue, from_seq, max)
            .await
            .map_err(|error| broker::failure(error, Some(&args.queue)))?;
        let Some(last) = messages.last() else {
            break;
        };
        from_seq = last.seq + 1;
        left = left.saturating_sub(u64::try_from(messages.len()).expect("a page is small"));
        for message in &messages {
            output.bytes_line(contracts.peeked_line(&client, &args.queue, message).await?)?;
        }
        output.flush()?;
    }
    Ok(())
}
