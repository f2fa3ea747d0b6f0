//! `contract validate`: checks whether a queue would accept a message.
//!
//! Runs the broker's validator locally, with the queue's current contract and options. Nothing is
//! published.

use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use qwerq::Schema;
use qwerq_contracts::{Contract, Unknown};
use qwerq_json::RuleViolation;
use serde_json::json;

use super::value_rules::now_ms;
use crate::broker::contract;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::payload::{Bytes, parse_hex, read_raw};
use crate::input::queue_arg::QueueAndBodyArgs;
use crate::input::text;
use crate::output::Output;

#[derive(Debug, Args)]
pub(super) struct ValidateArgs {
    #[command(flatten)]
    target: QueueAndBodyArgs,
    /// Version number [default: the active one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    version: Option<u32>,
    #[command(flatten)]
    message: MessageArgs,
    /// Print one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct MessageArgs {
    /// The message as JSON
    #[arg(long, value_name = "JSON", value_parser = text::argument)]
    body: Option<String>,
    /// The message's bytes in hexadecimal; '' is zero bytes
    #[arg(long, value_name = "HEX", value_parser = parse_hex)]
    hex: Option<Bytes>,
    /// A file with the message's bytes
    #[arg(long, value_name = "FILE")]
    raw: Option<PathBuf>,
}

pub(super) async fn run(args: ValidateArgs) -> Result<(), Failure> {
    let message = args.message.message(&args.target)?;
    let client = args.broker.connect().await?;
    let refused = |error| broker::failure(error, Some(&args.target.queue));
    let schema = client.schema(&args.target.queue, args.version).await.map_err(refused)?;
    let options =
        client.queue_info(&args.target.queue).await.map_err(refused)?.options.unwrap_or_default();
    let unknown = if options.schema_mode.as_deref() == Some("strict") {
        Unknown::Refuse
    } else {
        Unknown::Accept
    };
    let version = &schema.version;
    let contract = restore(&schema)?;

    // The active version's value rules apply to publishers of every version.
    let active = if version.active {
        None
    } else {
        Some(client.schema(&args.target.queue, None).await.map_err(refused)?)
    };
    let (ruling, ruling_version) = match &active {
        Some(active) => (restore(active)?, active.version.version),
        None => (contract.clone(), version.version),
    };
    let payload = match message {
        Message::Json(json) => {
            let contract = contract::JsonContract::of(&schema).map_err(Failure::failed)?;
            contract.encode(json).map_err(Failure::failed)?
        }
        Message::Bytes(bytes) => bytes,
    };
    let mut verdict =
        contract.validate(&payload, unknown).map_err(|violation| (violation, version.version));
    let broken = match ruling.validate(&payload, Unknown::Accept) {
        _ if verdict.is_err() || ruling.value_rules().count() == 0 => Vec::new(),
        Ok(()) => ruling.rule_violations(&payload, now_ms(SystemTime::now())),
        Err(unreadable) => vec![unreadable],
    };
    if let Some(first) = broken.first().filter(|_| options.rules() == "enforce") {
        verdict = Err((first.clone(), ruling_version));
    }

    if args.json {
        let violation = verdict.as_ref().err().map(|(violation, _)| violation);
        let mut output = Output::stdout();
        output.json(&json!({
            "queue": args.target.queue,
            "accepted": verdict.is_ok(),
            "version": version.version,
            "violation": violation.map(|violation| violation.kind.name()),
            "path": violation.map(|violation| &violation.path),
            "offset": violation.map(|violation| violation.offset),
            "message": violation.map(|violation| &violation.message),
            "rules": options.rules,
            "violations": broken.iter().map(RuleViolation::from).collect::<Vec<_>>(),
        }))?;
        output.flush()?;
    }

    match verdict {
        Err((violation, version)) => {
            let failure = Failure::failed(format!(
                "schema-violation: {violation} (contract version {version})"
            ))
            .context(format!("path: {}", violation.path))
            .context(if violation.detail.is_some() {
                format!("rule: {}", violation.rule)
            } else {
                format!("offset: {}", violation.offset)
            });
            let others = broken.iter().skip(1).map(|other| format!("also: {other}"));
            let failure = others.fold(failure, Failure::context);
            Err(failure.next_step(format!(
                "correct the message; `qwer-q contract get -q {}` shows the contract",
                args.target.queue
            )))
        }
        Ok(()) if args.json => Ok(()),
        Ok(()) => {
            let mut output = Output::stdout();
            output.line(format!(
                "{}: accepted as {} by version {}",
                args.target.queue, version.message_type, version.version
            ))?;
            for violation in &broken {
                output.line(format!("warning: {violation}"))?;
            }
            output.flush()
        }
    }
}

fn restore(schema: &Schema) -> Result<Contract, Failure> {
    Contract::restore(&schema.descriptor_set, &schema.version.message_type, None).map_err(|error| {
        Failure::failed(format!("cannot read the contract of {}: {error}", schema.version.queue))
    })
}

/// The message to validate.
enum Message<'a> {
    Json(&'a str),
    Bytes(Vec<u8>),
}

impl MessageArgs {
    fn message<'a>(&'a self, target: &'a QueueAndBodyArgs) -> Result<Message<'a>, Failure> {
        match (target.body(&self.body), &self.hex, &self.raw) {
            (Some(json), _, _) => Ok(Message::Json(json)),
            (None, Some(bytes), _) => Ok(Message::Bytes(bytes.0.clone())),
            (None, None, Some(path)) => read_raw(path).map(Message::Bytes),
            (None, None, None) => {
                let next = format!(
                    "write `qwer-q contract validate {} BODY`, or pass the message with --hex or \
                     --raw",
                    target.queue
                );
                Err(Failure::usage("no message was provided").next_step(next))
            }
        }
    }
}
