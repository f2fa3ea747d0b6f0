//! `contract check`: reports what a candidate version would break, in other versions and in stored
//! messages.

use clap::Args;
use qwerq_contracts::compatibility::is_break;
use qwerq_proto::{DEAD_LETTER_RULE, FILTER_RULE, FIND_RULE, LANE_RULE, SCHEDULE_RULE, wire};

use super::protected::{self, ProtectedArgs};
use super::source::FileArgs;
use super::{finding, shadow, value_rules};
use crate::broker::{self, BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::queue_arg::QueueArg;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct CheckArgs {
    #[command(flatten)]
    queue: QueueArg,
    #[command(flatten)]
    file: FileArgs,
    /// Name of the message type, such as shop.v1.Order, or just Order if that is unique
    #[arg(short, long, value_name = "TYPE")]
    message: String,
    /// Full name of the reply type, for a request/reply queue
    #[arg(long, value_name = "TYPE")]
    reply: Option<String>,
    /// Full name of the type that a handler returns with its ack
    #[arg(long, value_name = "TYPE", conflicts_with = "reply")]
    result: Option<String>,
    /// Also check this many of the newest stored messages and dead letters, and of the next delayed
    /// messages, against the new version
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    last: Option<u32>,
    #[command(flatten)]
    protected: ProtectedArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: CheckArgs) -> Result<(), Failure> {
    let candidate = wire::SchemaRegister {
        dry_run: true,
        ..args.file.message(
            &args.queue,
            &args.message,
            args.reply.as_deref(),
            args.result.as_deref(),
        )?
    };
    let client = args.broker.connect_with(args.reveal).await?;
    let checked = args
        .protected
        .register(&client, candidate.clone(), None)
        .await
        .map_err(|error| broker::failure(error, Some(&args.queue)))?;
    let shadow = match args.last {
        Some(last) => {
            Some(shadow::run(&client, &candidate, last, checked.rules == "enforce").await?)
        }
        None => None,
    };
    let mut output = Output::stdout();
    if args.json {
        let mut object = serde_json::json!(finding::verdict(&checked));
        if let Some(shadow) = &shadow {
            object["stored"] = shadow.json();
        }
        output.json(&object)?;
    } else {
        finding::print_verdict(&checked, &mut output)?;
        protected::print(&checked, &mut output)?;
        value_rules::print(&checked, &mut output)?;
        if let Some(shadow) = &shadow {
            shadow.print(&mut output)?;
        }

        if !checked.refused {
            let version = &checked.version;
            let news = if checked.existed { "which is known" } else { "a new one" };
            let rule = match (checked.findings.iter().any(is_break), checked.trusted.is_empty()) {
                (false, _) => checked.compatibility.as_str(),
                (true, false) => "known clients",
                (true, true) => "known clients, of which there are none",
            };
            output.line(format!(
                "{}: allowed by {rule}; it would be version {}, {news}",
                version.queue, version.version
            ))?;
        }
    }

    output.flush()?;
    let refused_messages = shadow.map_or(0, |shadow| shadow.refused());
    match (checked.refused, refused_messages) {
        (true, _)
            if let Some(first) =
                checked.findings.iter().find(|finding| finding.rule == LANE_RULE) =>
        {
            Err(Failure::failed(format!(
                "the candidate lacks the field `{}`, which determines the lane",
                first.path
            ))
            .next_step(&first.instead))
        }
        (true, _)
            if let Some(first) =
                checked.findings.iter().find(|finding| finding.rule == FIND_RULE) =>
        {
            Err(Failure::failed(format!(
                "the candidate lacks the field `{}` used by --find-by",
                first.path
            ))
            .next_step(&first.instead))
        }
        (true, _)
            if let Some(first) =
                checked.findings.iter().find(|finding| finding.rule == SCHEDULE_RULE) =>
        {
            Err(Failure::failed(format!("the candidate refuses the message of {}", first.path))
                .next_step(&first.instead))
        }
        (true, _)
            if let Some(first) =
                checked.findings.iter().find(|finding| finding.rule == FILTER_RULE) =>
        {
            Err(Failure::failed(format!("the candidate breaks the filter of {}", first.path))
                .next_step(&first.instead))
        }
        (true, _)
            if let Some(first) =
                checked.findings.iter().find(|finding| finding.rule == DEAD_LETTER_RULE) =>
        {
            Err(Failure::failed(format!(
                "the candidate differs from the contract of {}",
                first.path
            ))
            .next_step(&first.instead))
        }
        (true, _) => {
            Err(Failure::failed(format!("the candidate breaks {}", finding::broken(&checked)))
                .next_step(
                    "follow the `instead` suggestion, or register it with --force if no remaining \
                     client is affected",
                ))
        }
        (false, 0) => Ok(()),
        (false, refused) => {
            Err(Failure::failed(format!("{refused} of the stored messages would be refused"))
                .next_step(
                    "consumers with the new version must be able to handle them; otherwise \
                remove them first",
                ))
        }
    }
}
