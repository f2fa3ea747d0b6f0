//! `qwer-q peek`: stored messages to stdout, one JSON object a line, without leasing them.

use clap::Args;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::input::setting;
use crate::output::Output;
use crate::output::message_json::MessageLines;

/// Messages of one request.
const PAGE: u64 = 256;

/// What `--help` says below the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q peek orders
  qwer-q peek orders -n 1 --from-seq 1200 | jq .body
  qwer-q peek orders.dlq";

#[derive(Debug, Args)]
pub(crate) struct PeekArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Show at most this number of messages
    #[arg(short = 'n', long = "count", value_name = "N", default_value = "10", value_parser = setting::count::<u64>)]
    count: u64,
    /// Begin at this position
    #[arg(long, value_name = "SEQ", default_value_t = 0)]
    from_seq: u64,
    /// Print one JSON object per message; this is the default
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: PeekArgs) -> Result<(), Failure> {
    broker::block_on(peek(args))
}

async fn peek(args: PeekArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let mut output = Output::stdout();
    let mut contracts = MessageLines::default();
    let (mut from_seq, mut left) = (args.from_seq, args.count);
    while left > 0 {
        let max = u32::try_from(left.min(PAGE)).expect("a page is small");
        let messages = client.peek(&args.queue, from_seq, max).await.map_err(|error| broker::failure(error, Some(&args.queue)))?;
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
