//! `qwer-q call`: one request, and its reply on stdout.
//!
//! The request and reply are converted between JSON and protobuf with the queue's contract
//! (`broker/contract.rs`). The reply is decoded with the version that accepted it.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use qwerq::{Client, Message, Refusal, Replied};
use qwerq_json::{CallAnswer, Payload};
use qwerq_proto::{APPLICATION_ERROR, HANDLER_DETAIL, duration, printable};

use crate::broker::contract::JsonContract;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::payload::{Bytes, parse_header, parse_hex, read_raw};
use crate::input::queue_arg::QueueAndBodyArgs;
use crate::input::text;
use crate::output::Output;
use crate::output::message_json::MessageLines;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The command fails immediately if no responder is serving the \
    queue. If the reply does not arrive in time, it fails with `timeout`. Nothing is stored.

Examples:
  qwer-q call pricing.get_quote '{\"article\": \"A-1\"}' --timeout 5s
  qwer-q call pricing.get_quote --json < request.json | jq .body
  qwer-q call echo hello -H source=shop";

#[derive(Debug, Args)]
pub(crate) struct CallArgs {
    #[command(flatten)]
    target: QueueAndBodyArgs,
    /// The request: JSON if the queue has a contract, otherwise plain text [default: all of stdin]
    #[arg(long, value_name = "TEXT", group = "source", value_parser = text::argument)]
    body: Option<String>,
    /// The request: bytes in hexadecimal, sent unchanged; '' is an empty payload
    #[arg(long, value_name = "HEX", group = "source", value_parser = parse_hex)]
    hex: Option<Bytes>,
    /// The request: a file's bytes, sent unchanged
    #[arg(long, value_name = "FILE", group = "source")]
    raw: Option<PathBuf>,
    /// Header of the request; can be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// How long to wait for the reply
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = positive)]
    timeout: Duration,
    /// Print one JSON object: body, or payload_text and payload_base64; headers, schema_version
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: CallArgs) -> Result<(), Failure> {
    broker::block_on(call(args))
}

async fn call(args: CallArgs) -> Result<(), Failure> {
    // Report input errors before connecting to a broker.
    let source = source(&args)?;
    let client = args.broker.connect().await?;
    let payload = match source {
        Source::Payload(payload) => payload,
        Source::Text(text) => match JsonContract::fetch(&client, &args.target.queue, None).await? {
            Some(contract) => contract.encode(&text).map_err(Failure::failed)?,
            None => text.into_bytes(),
        },
    };
    let mut message = Message::new(payload);
    for (name, value) in &args.headers {
        message = message.header(name, value);
    }

    let replied = client.call(&args.target.queue, message, args.timeout).await;
    let replied = replied.map_err(|error| failure(error, &args.target.queue))?;
    print(&client, &args, &replied).await?;
    // The reply is already printed, so an error on close does not matter.
    let _ = client.close().await;
    Ok(())
}

/// Converts a call's error, with its message escaped to one line. A responder chooses its error
/// code, so it could choose the one that [`Failure::refused`] prints on several lines.
fn failure(error: qwerq::Error, queue: &str) -> Failure {
    let Some(mut refusal) = error.refusal().cloned() else {
        return broker::failure(error, Some(queue));
    };
    if refusal.detail(HANDLER_DETAIL).is_some() {
        return handler_failure(&refusal, queue);
    }
    refusal.message = printable::line(&refusal.message).into_owned();
    Failure::refused(&refusal, Some(queue))
}

/// Converts an error that the handler returned. The usual advice for its code would point at the
/// broker, or suggest a retry that is not safe.
fn handler_failure(refusal: &Refusal, queue: &str) -> Failure {
    let mut failure = Failure::failed(format!("{}: {}", refusal.name, refusal.message));
    for (name, value) in &refusal.details {
        failure = failure.context(format!("{name}: {value}"));
    }
    if refusal.code == APPLICATION_ERROR {
        return failure;
    }
    failure.next_step(format!("the handler of `{queue}` returned this error; check its log"))
}

enum Source {
    Text(String),
    Payload(Vec<u8>),
}

fn source(args: &CallArgs) -> Result<Source, Failure> {
    Ok(match (&args.hex, &args.raw, args.target.body(&args.body)) {
        (Some(bytes), ..) => Source::Payload(bytes.0.clone()),
        (None, Some(path), _) => Source::Payload(read_raw(path)?),
        (None, None, Some(text)) => Source::Text(text.to_owned()),
        (None, None, None) => {
            let text = text::all(io::stdin(), text::JSON_BYTES_MAX).map_err(|error| {
                Failure::failed(format!("cannot read the request from stdin: {error}"))
                    .next_step("to send bytes that are not text, use --raw FILE")
            })?;
            Source::Text(text)
        }
    })
}

/// Prints the reply as JSON if a contract decodes it, and otherwise its bytes.
async fn print(client: &Client, args: &CallArgs, replied: &Replied) -> Result<(), Failure> {
    let reply_type = MessageLines::default()
        .answer_type(client, &args.target.queue, replied.schema_version, &replied.payload)
        .await?;
    let payload = Payload::new(&replied.payload, reply_type.as_ref());
    let mut output = Output::stdout();
    if args.json {
        let headers = replied
            .headers
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        // For compatibility, the command prints a `schema_version` of 0 where REST omits it.
        output.json(&CallAnswer {
            payload,
            headers,
            schema_version: Some(replied.schema_version),
        })?;
    } else if let Some(body) = &payload.body {
        output.json(body)?;
    } else {
        output.bytes_line(&replied.payload)?;
    }
    output.flush()
}

/// Rejects 0, which the broker would interpret as its default timeout.
fn positive(text: &str) -> Result<Duration, String> {
    let timeout = duration::parse(text)?;
    if timeout.is_zero() {
        return Err("it must be longer than 0; write it as 500ms, 5s or 2m".to_owned());
    }
    Ok(timeout)
}
