//! `qwer-q message retry`, `reject` and `drop`.

use clap::Args;
use qwerq::{Client, Explain};
use serde_json::json;

use super::{NameArgs, explained};
use crate::broker::BrokerArgs;
use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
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

pub(super) async fn retry(args: ChangeArgs) -> Result<(), Failure> {
    let (client, seq) = args.find().await?;
    let queue = &*args.name.target.queue;
    let group = args.group();
    args.check(&client, client.retry_message(queue, group, seq).await).await?;
    // The retry has succeeded, so an error from this request must not fail the command.
    let explain = Explain {
        queue: queue.to_owned(),
        group: group.to_owned(),
        seq: Some(seq),
        ..Explain::default()
    };
    let explanations = client.explain(explain).await.unwrap_or_default().into_iter();
    let notes: Vec<_> = explanations
        .filter(|found| WAITS.contains(&found.cause.as_str()))
        .map(|found| found.text)
        .collect();
    args.print("retry", seq, &format!("{} is due now", args.words(seq)), &notes)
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
    args.print("reject", seq, &format!("{} is a dead letter now", args.words(seq)), &[])
}

pub(super) async fn drop(DropArgs { change: args, confirmation }: DropArgs) -> Result<(), Failure> {
    let (client, seq) = args.find().await?;
    confirmation.ask_if_interactive(&format!("drop {} unhandled", args.words(seq)))?;
    args.check(&client, client.drop_message(&args.name.target.queue, args.group(), seq).await)
        .await?;
    args.print("drop", seq, &format!("dropped {}", args.words(seq)), &[])
}

impl ChangeArgs {
    /// Returns the group, or an empty string for the queue's only group.
    fn group(&self) -> &str {
        self.name.target.group.as_deref().unwrap_or_default()
    }

    /// Connects, and finds the position of the message.
    async fn find(&self) -> Result<(Client, u64), Failure> {
        let client = self.broker.connect().await?;
        let seq = match self.name.seq {
            Some(seq) => seq,
            None => {
                explained(self.name.get(&client).await, &client, &self.name.target)
                    .await?
                    .message
                    .seq
            }
        };
        Ok((client, seq))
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

    fn print(&self, action: &str, seq: u64, done: &str, notes: &[String]) -> Result<(), Failure> {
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
