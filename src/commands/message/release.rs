//! `qwer-q message release`: releases a fan-in message without waiting for its remaining parts.

use clap::Args;
use qwerq_json::Released;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::message_option::parse_delay_key;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ReleaseArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Delay key of the fan-in message
    #[arg(long, value_name = "KEY", value_parser = parse_delay_key)]
    delay_key: String,
    /// Print one JSON object: parts, dead_lettered
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: ReleaseArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let queue = &*args.queue;
    let parts = client
        .release_set(queue, &args.delay_key)
        .await
        .map_err(|error| broker::failure(error, Some(queue)))?;

    let mut output = Output::stdout();
    if args.json {
        output.json(&Released::from(&parts))?;
    } else {
        let state = if parts.is_unmet() {
            "a dead letter now, because it requires all parts to succeed"
        } else {
            "due now"
        };
        output.line(format!(
            "the message `{}` of {queue} is {state}: {}",
            args.delay_key,
            parts.summary()
        ))?;
    }
    output.flush()
}
