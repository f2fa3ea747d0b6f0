//! `qwer-q queue delete`.

use clap::Args;
use qwerq::Client;
use qwerq_proto::{ErrorCode, name};
use serde_json::json;

use super::{DestroyArgs, sources};
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Also delete its dead letters, the queue QUEUE.dlq
    #[arg(long)]
    with_dead_letters: bool,
    /// Print one JSON object: deleted and kept, each a list of queues
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    destroy: DestroyArgs,
}

pub(super) async fn run(args: DeleteArgs) -> Result<(), Failure> {
    let DestroyArgs { queue, confirmation, broker } = args.destroy;
    let name = &*queue;
    let including = if args.with_dead_letters { ", and its dead letters" } else { "" };
    confirmation.ask(&format!(
        "delete queue {name} with its messages, records, groups, schedules and contract{including}"
    ))?;
    let client = broker.connect().await?;
    sources::confirm(&client, name, confirmation).await?;
    let dlq = format!("{name}.dlq");
    let dlq = if name::is_dlq(name) {
        None
    } else {
        dead_letters(&client, &dlq).await?.map(|count| (dlq, count))
    };
    let mut deleted = vec![name];
    let mut kept = Vec::new();
    let mut outcome = client.delete_queue(name).await;
    // The broker keeps a contract with masks for as long as its dead letters need it.
    let blocker = outcome.as_ref().err().and_then(|it| it.refusal()?.detail("dead_letter_queue"));
    if let Some((dlq, _)) = dlq.as_ref().filter(|_| args.with_dead_letters)
        && blocker == Some(dlq)
    {
        client.purge_queue(dlq).await?;
        outcome = client.delete_queue(name).await;
    }
    match outcome {
        // An earlier run may have deleted the queue but not its dead letters.
        Err(error) if args.with_dead_letters && dlq.is_some() && is_missing(&error) => {
            deleted.clear()
        }
        outcome => outcome?,
    }

    if let Some((dlq, _)) = &dlq {
        if args.with_dead_letters {
            client.delete_queue(dlq).await?;
            deleted.push(dlq.as_str());
        } else {
            kept.push(dlq.as_str());
        }
    }

    let mut output = Output::stdout();
    if args.json {
        output.json(&json!({ "deleted": deleted, "kept": kept }))?;
        return output.flush();
    }

    for queue in deleted {
        output.line(format!("queue {queue} is deleted"))?;
    }
    if let Some((dlq, count)) = dlq.filter(|_| !args.with_dead_letters) {
        let noun = if count == 1 { "dead letter" } else { "dead letters" };
        output.line(format!(
            "queue {dlq} stays, with {count} {noun}; `qwer-q queue delete {dlq}` deletes it"
        ))?;
    }
    output.flush()
}

/// Returns the number of dead letters, or `None` if their queue does not exist.
async fn dead_letters(client: &Client, queue: &str) -> Result<Option<u64>, Failure> {
    match client.queue_info(queue).await {
        Ok(info) => Ok(Some(info.depth)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn is_missing(error: &qwerq::Error) -> bool {
    error.code() == Some(ErrorCode::QueueNotFound)
}
