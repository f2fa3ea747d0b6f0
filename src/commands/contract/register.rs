//! `contract register`: registers a message type as a queue's contract, or a service as several
//! contracts.

use clap::Args;
use qwerq::{Client, ErrorCode, Schema};
use qwerq_proto::wire::SchemaRegister;

use super::protected::{self, ProtectedArgs};
use super::source::FileArgs;
use super::{finding, value_rules};
use crate::broker::{self, BrokerArgs};
use crate::commands::new_queue::NewQueue;
use crate::failure::Failure;
use crate::input::queue_arg::OptionalQueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct RegisterArgs {
    #[command(flatten)]
    queue: OptionalQueueArg,
    #[command(flatten)]
    file: FileArgs,
    /// Name of the message type, such as shop.v1.Order, or just Order if that is unique
    #[arg(short, long, value_name = "TYPE", required_unless_present = "service")]
    message: Option<String>,
    /// Full name of the reply type, for a request/reply queue
    #[arg(long, value_name = "TYPE")]
    reply: Option<String>,
    /// Full name of the type that a handler returns with its ack; the queue keeps results with
    /// --keep-finished
    #[arg(long, value_name = "TYPE", conflicts_with = "reply")]
    result: Option<String>,
    /// Full name of a service, such as shop.Pricing. Each rpc becomes the contract of a
    /// request/reply queue, such as pricing.get_quote; QUEUE replaces `pricing`
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["message", "reply", "result"])]
    service: Option<String>,
    /// Register the contract even if it breaks the compatibility rule, or harms known clients,
    /// stored messages or schedules
    #[arg(long)]
    force: bool,
    /// Set what the queue does with a payload that breaks a value rule: accept it, accept and
    /// report it, or refuse it
    #[arg(long, value_name = "MODE", value_parser = ["off", "warn", "enforce"])]
    rules: Option<String>,
    #[command(flatten)]
    protected: ProtectedArgs,
    /// Print one JSON object per contract: its version, or why it is refused
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: RegisterArgs) -> Result<(), Failure> {
    let candidates = candidates(&args)?;
    let client = args.broker.connect().await?;
    let mut output = Output::stdout();
    let rules = args.rules.as_deref();
    if candidates.len() > 1 {
        check_all(&client, &candidates, &args).await?;
    }

    if let Some(refusal) = args.file.refusal() {
        refuse_new(&client, &candidates, refusal).await?;
    }
    for candidate in candidates {
        let candidate = SchemaRegister { force: args.force, ..candidate };
        let new_queue = NewQueue::lookup_router(&client, &candidate.queue).await;
        let registered = match args.protected.register(&client, candidate.clone(), rules).await {
            Ok(registered) => registered,
            Err(error) => {
                let incompatible = error.code() == Some(ErrorCode::SchemaIncompatible);
                let failure = broker::failure(error, Some(&candidate.queue));
                if args.json && incompatible {
                    let checked = args
                        .protected
                        .register(
                            &client,
                            SchemaRegister { dry_run: true, force: false, ..candidate },
                            rules,
                        )
                        .await?;
                    output.json(&finding::verdict(&checked))?;
                }
                output.flush()?;
                return Err(failure);
            }
        };
        if let Some(new_queue) = new_queue {
            new_queue.warn_if_router();
        }
        say(&registered, args.json, &mut output)?;
    }
    output.flush()
}

fn candidates(args: &RegisterArgs) -> Result<Vec<SchemaRegister>, Failure> {
    match (&args.service, &args.queue.0, &args.message) {
        (Some(service), prefix, _) => args.file.service(service, prefix.as_deref()),
        (None, Some(queue), Some(message)) => Ok(vec![args.file.message(
            queue,
            message,
            args.reply.as_deref(),
            args.result.as_deref(),
        )?]),
        (None, None, _) => Err(Failure::usage("the queue is missing")
            .next_step("write `qwer-q contract register QUEUE -p FILE -m TYPE`")),
        (None, _, None) => unreachable!("clap requires it without --service"),
    }
}

/// Checks every rpc with a dry run first, so that a service is registered completely or not at all.
async fn check_all(
    client: &Client,
    candidates: &[SchemaRegister],
    args: &RegisterArgs,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    let force = args.force;
    for candidate in candidates {
        let dry_run = SchemaRegister { dry_run: true, force, ..candidate.clone() };
        let checked = args.protected.register(client, dry_run, args.rules.as_deref()).await;
        let checked = checked.map_err(|error| broker::failure(error, Some(&candidate.queue)))?;
        if checked.refused && !force {
            finding::print_verdict(&checked, &mut output)?;
            output.flush()?;
            return Err(Failure::failed(format!(
                "the contract of {} would break {}",
                candidate.queue,
                finding::broken(&checked)
            ))
            .next_step(
                "nothing is registered; follow the `instead` suggestion, or register it with \
                 --force if no remaining client is affected",
            ));
        }
    }
    Ok(())
}

/// Fails with `refusal` unless the broker already has all candidates. An invalid file cannot become
/// a new contract, but an existing one can be registered again.
async fn refuse_new(
    client: &Client,
    candidates: &[SchemaRegister],
    refusal: Failure,
) -> Result<(), Failure> {
    for candidate in candidates {
        let checked =
            client.register_contract(&SchemaRegister { dry_run: true, ..candidate.clone() }).await;
        let is_known = match checked {
            Ok(checked) => checked.existed,
            Err(error) if error.code() == Some(ErrorCode::SchemaInvalid) => false,
            Err(error) => return Err(broker::failure(error, Some(&candidate.queue))),
        };
        if !is_known {
            return Err(refusal);
        }
    }
    Ok(())
}

fn say(registered: &Schema, json: bool, output: &mut Output) -> Result<(), Failure> {
    if json {
        return output.json(&finding::verdict(registered));
    }
    let version = &registered.version;
    let news = if registered.existed { "known before, now active" } else { "new" };
    output.line(format!(
        "{}: {} is version {} ({news})",
        version.queue, version.message_type, version.version
    ))?;
    finding::print_verdict(registered, output)?;
    protected::print(registered, output)?;
    for note in &registered.notes {
        output.line(format!("note: {note}"))?;
    }
    value_rules::print(registered, output)
}
