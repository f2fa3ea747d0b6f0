//! `qwer-q message retry`, `reject` and `drop`.

use clap::Args;
use qwerq::{Client, ErrorCode, Explain, StoredMessage};
use serde_json::json;

use super::{NameArgs, explained, retrying, show, view};
use crate::broker::BrokerArgs;
use crate::commands::router::RouterArgs;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::input::message_option::parse_delay_key;
use crate::output::Output;

/// The `explain` causes that keep a due message from being delivered.
const WAITS: &[&str] = &[
    "no-consumer",
    "no-credit",
    "silent-consumers",
    "paused-by-operator",
    "at-limit",
    "over-rate",
    "isolated-suspect",
];

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Print one JSON object: action, seq, notes
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
#[command(mut_arg("json", |flag| flag.help("Print one JSON object: action, seq, notes; with --all, retried instead of seq")))]
#[command(mut_arg("is_router", |flag| flag.conflicts_with_all(["seq", "id", "delay_key"])))]
pub(super) struct RetryArgs {
    /// All failed messages that are in backoff; the name may also be that of a job router
    #[arg(long, group = "message")]
    all: bool,
    /// The delayed message with this delay key
    #[arg(long, value_name = "KEY", group = "message", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Args)]
pub(super) struct RejectArgs {
    /// Error to record on the dead letter [default: a note that an operator rejected it, with its
    /// last error]
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Args)]
pub(super) struct DropArgs {
    #[command(flatten)]
    confirmation: ConfirmationArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

/// Where a named message is.
enum Place {
    Position(u64),
    Delayed(Box<StoredMessage>),
}

pub(super) async fn retry(args: RetryArgs) -> Result<(), Failure> {
    let RetryArgs { all, delay_key, router, change: args } = args;
    let client = args.broker.connect().await?;
    let target = &args.name.target;
    if all {
        return retrying::retry_all(&client, target, &router, args.json).await;
    }

    let place = match delay_key {
        Some(key) => Place::Delayed(Box::new(show::delayed_by_key(&client, target, &key).await?)),
        None => args.locate(&client).await?,
    };
    let seq = match place {
        Place::Position(seq) => seq,
        Place::Delayed(delayed) => return run_delayed(&client, &args, &delayed).await,
    };
    args.check(&client, client.retry_message(&target.queue, args.group(), seq).await).await?;
    let notes = obstacles(&client, &target.queue, args.group(), Some(seq)).await;
    args.print("retry", Some(seq), &format!("{} is due now", args.words(seq)), &notes)
}

/// Explains why a message that is due now, or else its whole group, still has to wait.
pub(super) async fn obstacles(
    client: &Client,
    queue: &str,
    group: &str,
    seq: Option<u64>,
) -> Vec<String> {
    let explain =
        Explain { queue: queue.to_owned(), group: group.to_owned(), seq, ..Explain::default() };
    // The retry has succeeded, so an error from this request must not fail the command.
    let explanations = client.explain(explain).await.unwrap_or_default().into_iter();
    // Many retries at once always use up the consumers' credit.
    let is_expected = |cause: &str| seq.is_none() && cause == "no-credit";
    explanations
        .filter(|found| WAITS.contains(&found.cause.as_str()) && !is_expected(&found.cause))
        .map(|found| found.text)
        .collect()
}

async fn run_delayed(
    client: &Client,
    args: &ChangeArgs,
    delayed: &StoredMessage,
) -> Result<(), Failure> {
    let queue = &args.name.target.queue;
    let id = delayed.message.id;
    if !args.group().is_empty() {
        let info = explained(client.queue_info(queue).await, client, &args.name.target).await?;
        if info.groups.iter().any(|group| group.name != args.group()) {
            return Err(is_delayed(queue, delayed).next_step(
                "a delay applies to all groups; omit -g to run it now for all of them",
            ));
        }
    }

    args.check(client, client.run_delayed(queue, id).await).await?;
    args.print("retry", None, &format!("the delayed message {id} of {queue} is due now"), &[])
}

/// Returns the failure of a command that does not apply to a delayed message.
fn is_delayed(queue: &str, delayed: &StoredMessage) -> Failure {
    let state = view::delayed_sentence(delayed).unwrap_or_else(|| "delayed".to_owned());
    let id = delayed.message.id;
    Failure::failed(format!("wrong-message-state: message {id} of `{queue}` is {state}"))
}

pub(super) async fn reject(RejectArgs { change: args, reason }: RejectArgs) -> Result<(), Failure> {
    let (client, seq) = args.find().await?;
    args.check(
        &client,
        client
            .reject_message(&args.name.target.queue, args.group(), seq, &reason.unwrap_or_default())
            .await,
    )
    .await?;
    args.print("reject", Some(seq), &format!("{} is a dead letter now", args.words(seq)), &[])
}

pub(super) async fn drop(DropArgs { change: args, confirmation }: DropArgs) -> Result<(), Failure> {
    let (client, seq) = args.find().await?;
    confirmation.ask(&format!("drop {} unhandled", args.words(seq)))?;
    args.check(&client, client.drop_message(&args.name.target.queue, args.group(), seq).await)
        .await?;
    args.print("drop", Some(seq), &format!("dropped {}", args.words(seq)), &[])
}

impl ChangeArgs {
    /// Returns the group, or an empty string for the queue's only group.
    fn group(&self) -> &str {
        self.name.target.group.as_deref().unwrap_or_default()
    }

    /// Connects, and finds the position of the message.
    async fn find(&self) -> Result<(Client, u64), Failure> {
        let client = self.broker.connect().await?;
        match self.locate(&client).await? {
            Place::Position(seq) => Ok((client, seq)),
            Place::Delayed(delayed) => {
                let queue = &self.name.target.queue;
                let id = delayed.message.id;
                Err(is_delayed(queue, &delayed)
                    .next_step(format!("`qwer-q cancel {queue} --id {id}` removes it")))
            }
        }
    }

    async fn locate(&self, client: &Client) -> Result<Place, Failure> {
        if let Some(seq) = self.name.seq {
            return Ok(Place::Position(seq));
        }
        let target = &self.name.target;
        let found = self.name.get(client).await;
        if let (Err(error), Some(id)) = (&found, self.name.id)
            && error.code() == Some(ErrorCode::MessageNotFound)
            && let Some(delayed) = show::delayed_by_id(client, target, id).await?
        {
            return Ok(Place::Delayed(Box::new(delayed)));
        }
        Ok(Place::Position(explained(found, client, target).await?.message.seq))
    }

    async fn check(
        &self,
        client: &Client,
        outcome: Result<(), qwerq::Error>,
    ) -> Result<(), Failure> {
        explained(outcome, client, &self.name.target).await
    }

    fn words(&self, seq: u64) -> String {
        let group = self
            .name
            .target
            .group
            .as_ref()
            .map(|group| format!(" for group {group}"))
            .unwrap_or_default();
        format!("message {seq} of {}{group}", self.name.target.queue)
    }

    fn print(
        &self,
        action: &str,
        seq: Option<u64>,
        done: &str,
        notes: &[String],
    ) -> Result<(), Failure> {
        let mut output = Output::stdout();
        if self.json {
            output.json(&json!({"action": action, "seq": seq, "notes": notes}))?;
        } else {
            output.line(done)?;
            for note in notes {
                output.line(note)?;
            }
        }
        output.flush()
    }
}
