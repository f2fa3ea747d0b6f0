//! `qwer-q explain`: prints the broker's explanation of why a message, ordering key or consumer
//! group is waiting.

use clap::Args;
use qwerq::{Explain, Explanation, MessageId};
use qwerq_json as json;

use crate::broker::{self, BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::message_option::parse_unique_key;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The first line shows the cause, and the last line suggests a \
    fix. Without a message or a key, the command explains the queue's consumer groups.

Examples:
  qwer-q explain orders
  qwer-q explain orders -g billing --id 01J9ZK5Q3V8M2T4W6X8Y0A1B2C
  qwer-q explain orders --key customer-7 --json | jq -r .cause";

#[derive(Debug, Args)]
#[command(mut_arg("group", group_help("Consumer group to ask about [default: all groups]")))]
pub(crate) struct ExplainArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// Explain the message with this id
    #[arg(long, value_name = "ID", conflicts_with_all = ["seq", "key"])]
    id: Option<MessageId>,
    /// Explain the message at this position
    #[arg(long, value_name = "POSITION", conflicts_with = "key")]
    seq: Option<u64>,
    /// Explain why the next message with this ordering key is waiting
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Explain the message that holds this unique key
    #[arg(long, value_name = "KEY", conflicts_with_all = ["id", "seq", "key"], value_parser = parse_unique_key)]
    unique_key: Option<String>,
    /// Print one JSON object per explanation
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: ExplainArgs) -> Result<(), Failure> {
    broker::block_on(explain(args))
}

async fn explain(args: ExplainArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let request = Explain {
        queue: args.target.queue.clone(),
        group: args.target.group.unwrap_or_default(),
        id: args.id.map(|id| id.as_bytes().to_vec().into()).unwrap_or_default(),
        seq: args.seq,
        ordering_key: args.key.unwrap_or_default(),
        unique_key: args.unique_key.unwrap_or_default(),
    };
    let explanations = client
        .explain(request)
        .await
        .map_err(|error| broker::failure(error, Some(&args.target.queue)))?;
    let mut output = Output::stdout();
    for (at, explanation) in explanations.iter().enumerate() {
        if args.json {
            // For compatibility, `group` is an empty string where REST has null.
            let mut object = json::Explanation {
                group: Some(explanation.group.clone()),
                ..explanation.clone().into()
            };
            if let Some(next) = &mut object.next {
                next.command = args.broker.for_same_broker(&next.command);
            }
            output.json(&object)?;
        } else {
            if at > 0 {
                output.line("")?;
            }
            print(explanation, &mut output)?;
            output.line(format!("next: {}", next_step(explanation, &args.broker)))?;
        }
    }
    output.flush()
}

fn next_step(explanation: &Explanation, broker: &BrokerArgs) -> String {
    match (&explanation.next, explanation.cause.as_str()) {
        (Some(next), _) => broker.for_same_broker(&next.command),
        (
            None,
            "idle" | "finished" | "settled" | "settling" | "ready" | "expired" | "delayed"
            | "filtering",
        ) => "nothing to do".to_owned(),
        (None, _) => "the broker has no suggestion".to_owned(),
    }
}

/// Prints the explanation, followed by its cause, group and details.
fn print(explanation: &Explanation, output: &mut Output) -> Result<(), Failure> {
    output.line(&explanation.text)?;
    output.line(format!("  cause: {}", explanation.cause))?;
    if !explanation.group.is_empty() {
        output.line(format!("  group: {}", explanation.group))?;
    }

    let mut details: Vec<_> =
        explanation.details.iter().map(|(key, value)| (label(key), value)).collect();
    details.sort();
    for (name, value) in details {
        output.line(format!("  {name}: {value}"))?;
    }
    Ok(())
}

/// Returns the word that the manual and the tables use for a detail. `--json` keeps the key.
fn label(key: &str) -> &str {
    match key {
        "lag" => "backlog",
        "backing_off" => "retrying",
        _ => key,
    }
}
