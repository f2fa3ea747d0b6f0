//! `qwer-q cancel`: removes a delayed message before it is due.

use clap::{ArgGroup, Args};
use qwerq::MessageId;
use qwerq_json::Cancelled;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::message_option::parse_delay_key;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Exit codes: 0 the message was removed before delivery; 1 there \
    is no such delayed message, or the broker refused

To cancel a message that is already due or running, use `qwer-q message drop`.

Examples:
  qwer-q cancel reminders --delay-key order-17
  qwer-q cancel reminders --id 01J9ZK5Q3V8M2T4W6X8Y0A1B2C
  qwer-q cancel reminders --delay-key order-17 --json | jq .removed";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("message").required(true)))]
pub(crate) struct CancelArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Cancel the message with this delay key
    #[arg(long, value_name = "KEY", group = "message", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    /// Cancel the message with this id. The broker searches for it, so a delay key is faster
    #[arg(long, value_name = "ID", group = "message")]
    id: Option<MessageId>,
    /// Print one JSON object: removed
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: CancelArgs) -> Result<(), Failure> {
    broker::block_on(cancel(args))
}

async fn cancel(args: CancelArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let queue = &*args.queue;
    let (removed, name) = match (args.id, args.delay_key.unwrap_or_default()) {
        (Some(id), _) => (client.cancel_by_id(queue, id).await, format!("the id {id}")),
        (None, key) => (client.cancel(queue, &key).await, format!("the delay key `{key}`")),
    };
    let removed = removed.map_err(|error| broker::failure(error, Some(queue)))?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&Cancelled { removed })?;
    } else if removed {
        output.line(format!("removed the delayed message with {name} from queue {queue}"))?;
    }

    output.flush()?;
    match removed {
        true => Ok(()),
        false => Err(Failure::failed(format!("queue {queue} has no delayed message with {name}"))
            .context("it may be due already, or it was cancelled or replaced")
            .next_step(format!("`qwer-q peek {queue} --delayed` lists the delayed messages"))),
    }
}
