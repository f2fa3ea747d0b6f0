//! `qwer-q publish`: publishes lines from stdin, a single text, or raw bytes.
//!
//! Lines are read, encoded, sent and reported concurrently. Without `--atomic`, a refused line does
//! not stop the others. The command reconnects if the broker restarts. `broker/contract.rs` encodes
//! payloads, and `receipt.rs` formats results.

mod call_queue;
mod envelopes;
mod keys;
mod receipt;
mod refusals;
mod relations;

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use clap::Args;
use indicatif::ProgressBar;
use qwerq::{
    Client, ConnectionState, Error, ErrorCode, Message, PublishOptions, Published, Publisher,
    Receipt, Reconnect,
};
use qwerq_proto::{MAX_FRAME_BYTES, PUBLISH_ITEMS_MAX, duration, size};
use tokio::sync::mpsc;

use crate::broker::contract::JsonContract;
use crate::broker::{self, BrokerArgs, ReconnectArgs};
use crate::commands::new_queue::NewQueue;
use crate::failure::Failure;
use crate::input::json_texts::Form;
use crate::input::message_option::{parse_delay_key, parse_lane, parse_priority};
use crate::input::payload::{Bytes, parse_header, parse_hex, read_raw};
use crate::input::queue_arg::QueueAndBodyArgs;
use crate::input::reading::{self, LINES_AHEAD, Line, ReadAheadPermit};
use crate::input::text;
use crate::input::time;
use crate::output::{self, Output, progress};
use envelopes::{Detector, Guard, Kind};
use keys::LineKeys;
use receipt::{Tally, words};
use refusals::{Ranges, Refusals};
use relations::RelationArgs;

/// The maximum number of receipts between two checks for a closed stdout.
const RECEIPTS_PER_CHECK: u64 = 1024;

/// How long a line waits for a reconnect before the command prints a note.
const OUTAGE_NOTE_AFTER: Duration = Duration::from_secs(5);

/// How often the same error is printed in full before further lines are only counted.
const REPEATS_MAX: usize = 10;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "\
Examples:
  qwer-q publish orders '{\"id\": \"o-1\"}' --key c-7 -H source=shop
  qwer-q publish orders < orders.jsonl              # a message a line
  qwer-q publish orders --atomic < orders.jsonl     # all or none
  qwer-q publish orders '{\"id\": \"o-1\"}' --idempotency-key o-1
  qwer-q publish orders --idempotency-key import-42 < orders.jsonl
  qwer-q publish orders '{\"id\": \"o-1\"}' --delay 10m --ttl 1h
  qwer-q publish mails '{\"to\": \"ada\"}' --lane acme --priority 9
  qwer-q publish reminders '{\"id\": \"o-1\"}' --delay 24h --delay-key o-1
  qwer-q publish reindex '{\"id\": \"p-7\"}' --unique-key p-7
  qwer-q publish reports '{}' --delay 1h --delay-key may --parts 100
  qwer-q publish pages --part-of reports/may < pages.jsonl
  qwer-q publish blobs --hex 0a036f2d31
  qwer-q publish blobs --raw photo.jpg";

#[derive(Debug, Args)]
pub(crate) struct PublishArgs {
    #[command(flatten)]
    target: QueueAndBodyArgs,
    /// One message: JSON if the queue has a contract, otherwise plain text [default: one message
    /// per line of stdin]
    #[arg(long, value_name = "TEXT", group = "source", value_parser = text::argument)]
    body: Option<String>,
    /// One message: bytes in hexadecimal, sent unchanged; '' is an empty payload
    #[arg(long, value_name = "HEX", group = "source", value_parser = parse_hex)]
    hex: Option<Bytes>,
    /// One message: a file's bytes, sent unchanged
    #[arg(long, value_name = "FILE", group = "source")]
    raw: Option<PathBuf>,
    /// Header of every message; can be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// Ordering key of every message. Messages with the same key are delivered one at a time, in
    /// order
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Lane of every message, such as a tenant. Lanes are served in turn. A queue with --lane-by
    /// takes the lane from the message instead
    #[arg(long, value_name = "NAME", value_parser = parse_lane)]
    lane: Option<String>,
    /// Priority of every message, from 0 to 9. A higher one is delivered first [default: 4]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_priority)]
    priority: Option<u8>,
    /// Idempotency key. If the queue has had a message with this key within its dedup window, the
    /// message is not stored again. Each line of stdin gets a key from KEY and its text, so repeated
    /// input adds nothing, and other lines are stored
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    /// Deliver after this time
    #[arg(long, value_name = "DURATION", conflicts_with = "deliver_at", value_parser = duration::parse)]
    delay: Option<Duration>,
    /// Deliver at this time, such as 2026-12-24T18:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    deliver_at: Option<SystemTime>,
    /// Key that identifies a delayed message. Publishing with the same key replaces the message,
    /// and `qwer-q cancel` removes it
    #[arg(long, value_name = "KEY", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    #[command(flatten)]
    relations: RelationArgs,
    /// Expire the message if it is not consumed this long after it becomes deliverable [default:
    /// the queue's message_ttl]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    ttl: Option<Duration>,
    /// Store either all messages or none
    #[arg(long)]
    atomic: bool,
    /// Print one JSON object per message: id, seq, duplicate, durability, version; with --delay-key
    /// also replaced
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    reconnect: ReconnectArgs,
}

impl PublishArgs {
    /// The client refuses an empty key, which the command treats as no key.
    fn idempotency_key(&self) -> Option<&str> {
        self.idempotency_key.as_deref().filter(|key| !key.is_empty())
    }

    /// Returns a flag that is set, and that only one message can have.
    fn identifying_flag(&self) -> Option<&'static str> {
        let keys = [("--delay-key", &self.delay_key), ("--unique-key", &self.relations.unique_key)];
        let is_set = |key: &Option<String>| key.as_ref().is_some_and(|key| !key.is_empty());
        keys.into_iter().find(|(_, key)| is_set(key)).map(|(flag, _)| flag)
    }

    fn known_by(&self) -> &'static str {
        self.relations.known_by(self.idempotency_key.is_some())
    }
}

pub(crate) fn run(args: PublishArgs) -> Result<(), Failure> {
    broker::block_on(publish(args))
}

async fn publish(args: PublishArgs) -> Result<(), Failure> {
    for (flag, key) in [
        ("--key", &args.key),
        ("--idempotency-key", &args.idempotency_key),
        ("--delay-key", &args.delay_key),
        ("--unique-key", &args.relations.unique_key),
    ] {
        if key.as_deref() == Some("") {
            output::note(format!(
                "warning: {flag} is empty, so messages are published without a key"
            ));
        }
    }

    let one = match (&args.hex, &args.raw) {
        (Some(bytes), _) => Some(bytes.0.clone()),
        (None, Some(path)) => Some(read_raw(path)?),
        (None, None) => None,
    };

    // A command that reads stdin may outlive a broker restart, so it reconnects. A single message
    // is tried once, unless several nodes were given: a mere leader change should not leave its
    // outcome unknown.
    let body = args.target.body(&args.body);
    let reads_stdin = one.is_none() && body.is_none();
    if !reads_stdin && args.relations.lacks_index() {
        return Err(Failure::usage("a single part needs its index")
            .next_step("add --part N, where the first part is 0"));
    }

    let reconnect = if reads_stdin || args.broker.is_a_list() {
        args.reconnect.policy()
    } else {
        Reconnect::never()
    };
    let client = args.broker.builder().reconnect(reconnect).connect().await?;
    let queue = &args.target.queue;
    let (has_reply_type, new_queue) = match client.schema(queue, None).await {
        Ok(schema) => (!schema.version.reply_type.is_empty(), None),
        Err(error) => (false, NewQueue::from_error(&client, queue, &error).await),
    };
    match &new_queue {
        Some(new_queue) => new_queue.refuse_router()?,
        None => call_queue::warn_if_unread(&client, &args.broker, queue, has_reply_type).await,
    }

    let outcome = match (one, body) {
        (Some(payload), _) => publish_one(&client, &args, payload).await,
        (None, Some(text)) => {
            let encoder = Encoder::fetch(&client, &args.target.queue).await?;
            let payload = encoder.payload(text).map_err(Failure::failed)?;
            publish_one(&client, &args, payload).await
        }
        (None, None) if args.atomic => publish_all_or_none(&client, &args).await,
        (None, None) => publish_lines(&client, &args).await,
    };
    if let Some(new_queue) = new_queue
        && outcome.is_ok()
    {
        new_queue.warn_if_mistaken(&client).await;
    }

    // Any unpublished messages have already been reported.
    let _ = client.close().await;
    outcome
}

async fn publish_one(client: &Client, args: &PublishArgs, payload: Vec<u8>) -> Result<(), Failure> {
    let published = client
        .publisher(&args.target.queue)
        .publish(message(args, payload, args.idempotency_key().map(str::to_owned), 0))
        .await
        .map_err(|error| broker::failure(error, Some(&args.target.queue)))?;
    let mut output = Output::stdout();
    match args.json {
        true => output.json(&receipt::object(&published, args.delay_key.is_some()))?,
        false => output.line(words(&published, args.known_by()))?,
    }

    output.flush()?;
    // A mistyped name also creates a queue.
    if published.seq == Some(0)
        && published.schema_version == 0
        && !published.duplicate
        && io::stderr().is_terminal()
    {
        let queue = &args.target.queue;
        output::note(format!(
            "this is the first message of `{queue}`, which has no contract; `qwer-q queue list` \
             shows the queues"
        ));
    }
    Ok(())
}

/// Starts to read the messages of stdin.
///
/// # Errors
/// Fails if there are several, although a flag identifies one. Only one of them would be stored.
async fn read_lines(
    encoder: &Encoder,
    args: &PublishArgs,
) -> Result<mpsc::Receiver<Line>, Failure> {
    let mut lines = reading::texts(io::stdin(), encoder.form(), encoder.bytes_max());
    let Some(flag) = args.identifying_flag() else { return Ok(lines) };
    let Some(first) = lines.recv().await else { return Ok(lines) };
    let first = first.without_permit();
    if lines.recv().await.is_some() {
        return Err(Failure::usage(format!(
            "{flag} identifies one message, but the input has several; nothing was published"
        ))
        .next_step("publish each message with a key of its own"));
    }
    let (sender, only) = mpsc::channel(1);
    sender.send(first).await.expect("the receiver is still here");
    Ok(only)
}

/// Publishes the lines of stdin in three concurrent stages: a thread reads them, one future encodes
/// and sends them, and another reports the results in order.
async fn publish_lines(client: &Client, args: &PublishArgs) -> Result<(), Failure> {
    let encoder = Encoder::fetch(client, &args.target.queue).await?;
    let publisher = client.publisher(&args.target.queue);
    let (attempt_sender, attempts) = mpsc::channel(LINES_AHEAD);
    if io::stdin().is_terminal() {
        output::note("note: each line is a message; Ctrl-D ends the input");
    }
    let lines = read_lines(&encoder, args).await?;
    let sending = send_lines(lines, attempt_sender, &encoder, &publisher, args);
    let mut reporting = std::pin::pin!(report_attempts(attempts, client, args));
    // If reporting stops early, do not wait for the next line of input.
    tokio::select! {
        report = &mut reporting => report,
        () = sending => reporting.await,
    }
}

/// An input line and the state of its publish.
struct Attempt {
    line: u64,
    kind: Kind,
    submitted: Submitted,
    /// Counts the line against the read-ahead budget until the broker has replied.
    permit: ReadAheadPermit,
}

enum Submitted {
    /// The message was submitted, and awaits the broker's reply.
    Sent(Receipt),
    /// The line is unreadable, or does not match the contract.
    Invalid(Failure),
    /// The client refused to submit the message.
    Refused(Error),
}

async fn send_lines(
    mut lines: mpsc::Receiver<Line>,
    attempts: mpsc::Sender<Attempt>,
    encoder: &Encoder,
    publisher: &Publisher,
    args: &PublishArgs,
) {
    let mut index = 0_u64;
    let mut detector = Detector::default();
    let mut keys = LineKeys::new(args.idempotency_key());
    while let Some(Line { number, text, permit }) = lines.recv().await {
        let key = text.as_ref().ok().and_then(|text| keys.next(text));
        let (payload, kind) = encoder.line(text, &mut detector);
        let submitted = match payload {
            Ok(payload) => publisher
                .submit(message(args, payload, key, index))
                .await
                .map_or_else(Submitted::Refused, Submitted::Sent),
            Err(failure) => Submitted::Invalid(failure),
        };
        // A refused line still uses up its index, so that the part indexes stay the same once that
        // line is corrected.
        index += 1;
        if attempts.send(Attempt { line: number, kind, submitted, permit }).await.is_err() {
            // Reporting stopped early, so stop publishing.
            return;
        }
    }
}

/// Waits for the result of a line. A reconnect can take a minute, so a note explains a long wait.
async fn await_receipt(
    receipt: Receipt,
    client: &Client,
    progress: &ProgressBar,
) -> Result<Published, Error> {
    let mut receipt = std::pin::pin!(receipt);
    loop {
        if let Ok(outcome) = tokio::time::timeout(OUTAGE_NOTE_AFTER, receipt.as_mut()).await {
            return outcome;
        }
        if client.state() == ConnectionState::Reconnecting {
            note_outage(progress);
            return receipt.await;
        }
    }
}

fn note_outage(progress: &ProgressBar) {
    progress.suspend(|| output::note("note: the connection to the broker was lost; trying again"));
}

/// Reports why each failed line was not published, then the total. Stops if the broker stays
/// unreachable.
async fn report_attempts(
    mut attempts: mpsc::Receiver<Attempt>,
    client: &Client,
    args: &PublishArgs,
) -> Result<(), Failure> {
    let mut output = Output::stdout();
    let progress =
        progress::counter("{spinner} {human_pos} messages, {per_sec}", !io::stdin().is_terminal());
    // For interactive input, report every failed line.
    let repeats_max = if io::stdin().is_terminal() { usize::MAX } else { REPEATS_MAX };
    let mut tally = Tally::default();
    let mut refusals = Refusals::new(repeats_max);
    let mut unknown = Unknown::default();
    let mut guard = Guard::default();
    while let Some(Attempt { line, kind, submitted, permit: _permit }) = attempts.recv().await {
        let outcome = match submitted {
            Submitted::Sent(receipt) => await_receipt(receipt, client, &progress).await,
            Submitted::Refused(error) => Err(error),
            Submitted::Invalid(failure) => {
                report_refusal(&progress, &mut refusals, line, &failure);
                guard.refused(line, kind)?;
                continue;
            }
        };
        match outcome {
            Ok(published) => {
                tally.count(&published);
                guard.accepted(kind);
                if args.json {
                    if attempts.is_empty() || tally.published.is_multiple_of(RECEIPTS_PER_CHECK) {
                        stop_if_unread(line, &progress)?;
                    }
                    output.json(&receipt::object(&published, args.delay_key.is_some()))?;
                }
                if attempts.is_empty() {
                    output.flush()?;
                }
            }
            Err(error) if error.refusal().is_some() => {
                let is_final = !error.is_retryable();
                let failure = broker::failure(error, Some(&args.target.queue));
                report_refusal(&progress, &mut refusals, line, &failure);
                if is_final {
                    guard.refused(line, kind)?;
                }
            }
            // The client could not resend the line. The following ones wait while it reconnects.
            Err(Error::Disconnected { maybe_stored: true }) => {
                unknown.count += 1;
                let is_first = unknown.lines.add(line);
                if is_first
                    && !args.reconnect.is_never()
                    && client.state() != ConnectionState::Closed
                {
                    note_outage(&progress);
                }
            }
            Err(error) => {
                output.flush()?;
                for report in refusals.rest() {
                    output::note_lines(report);
                }
                let place = format!("at line {line}, after {} messages", tally.published);
                return Err(unknown.add_to(fatal_failure(error, args)).context(place));
            }
        }
        progress.set_position(tally.published + refusals.count);
    }

    progress.finish_and_clear();
    for report in refusals.rest() {
        output::note_lines(report);
    }
    if !args.json {
        output.line(tally.words(args.known_by()))?;
    }

    output.flush()?;
    match (refusals.count, unknown.count) {
        (0, 0) => Ok(()),
        (0, _) => Err(unknown.add_to(Failure::failed(
            "the connection was lost before the broker confirmed all messages",
        ))),
        (refused, _) => {
            let total = tally.published + refused + unknown.count;
            Err(unknown.add_to(Failure::failed(format!(
                "{refused} of {total} messages were not published"
            ))))
        }
    }
}

/// Stops the command if nobody reads its receipts and the input may be endless. Otherwise
/// `tail -f log | qwer-q publish logs --json | head` would never end.
fn stop_if_unread(line: u64, progress: &ProgressBar) -> Result<(), Failure> {
    if !output::is_stdout_closed() || reading::is_stdin_finite() {
        return Ok(());
    }

    progress.finish_and_clear();
    Err(Failure::failed(format!(
        "stdout was closed, so the input after line {line} may not be published"
    ))
    .next_step("omit --json, or redirect stdout to a file"))
}

/// Converts an error after which the client cannot send any more.
fn fatal_failure(error: Error, args: &PublishArgs) -> Failure {
    match error {
        // The client gave up reconnecting, either between two lines or before it sent a submitted
        // one.
        Error::Closed | Error::Disconnected { .. } => args
            .broker
            .unreachable("the connection to the broker was lost, and reconnecting failed"),
        error => error.into(),
    }
}

/// Lines that were in flight when a connection was lost, and that the client could not resend.
#[derive(Debug, Default)]
struct Unknown {
    count: u64,
    /// The line numbers. Lines that were lost together form a range.
    lines: Ranges,
}

impl Unknown {
    fn add_to(&self, failure: Failure) -> Failure {
        if self.lines.is_empty() {
            return failure;
        }
        failure.context(format!(
            "{}: the connection was lost before the broker answered, so it is unknown whether \
             they are stored",
            self.lines.words()
        ))
    }
}

/// Implements `--atomic`. Nothing is sent until the last line is read, or at all if a line does not
/// match the contract.
async fn publish_all_or_none(client: &Client, args: &PublishArgs) -> Result<(), Failure> {
    let encoder = Encoder::fetch(client, &args.target.queue).await?;
    let mut lines = read_lines(&encoder, args).await?;
    let mut places = Vec::new();
    let mut messages = Vec::new();
    let mut refusals = Refusals::new(1);
    let mut bytes = 0;
    let mut detector = Detector::default();
    let mut guard = Guard::default();
    let mut keys = LineKeys::new(args.idempotency_key());
    while let Some(Line { number, text, .. }) = lines.recv().await {
        let key = text.as_ref().ok().and_then(|text| keys.next(text));
        let (payload, kind) = encoder.line(text, &mut detector);
        match payload {
            Ok(payload) => {
                bytes += payload.len();
                if bytes > text::MESSAGE_BYTES_MAX {
                    for report in refusals.rest() {
                        output::note_lines(report);
                    }
                    let most = size::format(u64::from(MAX_FRAME_BYTES));
                    return Err(Failure::failed(format!(
                        "message-too-large: the lines up to {number} exceed {most}, the limit for \
                         an atomic publish"
                    ))
                    .next_step("publish fewer messages at once, or leave out --atomic"));
                }

                if places.len() == PUBLISH_ITEMS_MAX {
                    for report in refusals.rest() {
                        output::note_lines(report);
                    }
                    return Err(Failure::failed(format!(
                        "--atomic takes at most \
                        {PUBLISH_ITEMS_MAX} messages, and there are more lines"
                    ))
                    .next_step("publish fewer messages at once, or omit --atomic"));
                }

                places.push(number);
                messages.push(message(args, payload, key, messages.len() as u64));
            }
            Err(failure) => {
                if let Some(report) = refusals.add(number, &failure) {
                    output::note_lines(report);
                }
                guard.refused(number, kind)?;
            }
        }
    }

    if refusals.count > 0 {
        return Err(none_of(&refusals, messages.len() as u64 + refusals.count));
    }
    let submitted = client.publisher(&args.target.queue).submit_atomic(messages).await;
    let results =
        submitted.map_err(|error| broker::failure(error, Some(&args.target.queue)))?.await;
    report_all_or_none(&places, results, args)
}

fn report_all_or_none(
    places: &[u64],
    results: Vec<Result<Published, qwerq::Error>>,
    args: &PublishArgs,
) -> Result<(), Failure> {
    let total = results.len();
    let mut stored = Vec::with_capacity(total);
    let mut refusals = Refusals::new(1);
    for (line, result) in places.iter().zip(results) {
        match result {
            Ok(published) => stored.push(published),
            // This message was valid, and was refused only because of another one.
            Err(error) if error.code() == Some(ErrorCode::AtomicRefused) => {}
            Err(error) if error.refusal().is_some() => {
                let failure = broker::failure(error, Some(&args.target.queue));
                if let Some(report) = refusals.add(*line, &failure) {
                    output::note_lines(report);
                }
            }
            Err(error) => return Err(error.into()),
        }
    }

    if stored.len() < total {
        return Err(none_of(&refusals, total as u64));
    }
    let mut output = Output::stdout();
    let mut tally = Tally::default();
    for published in &stored {
        tally.count(published);
        if args.json {
            output.json(&receipt::object(published, args.delay_key.is_some()))?;
        }
    }

    if !args.json {
        output.line(tally.words(args.known_by()))?;
    }
    output.flush()
}

fn none_of(refusals: &Refusals, total: u64) -> Failure {
    for report in refusals.rest() {
        output::note_lines(report);
    }
    Failure::failed(format!(
        "none of {total} messages was published, because {} of them cannot be accepted",
        refusals.count
    ))
    .next_step("correct these, or publish the others without --atomic")
}

fn report_refusal(progress: &ProgressBar, refusals: &mut Refusals, line: u64, failure: &Failure) {
    if let Some(report) = refusals.add(line, failure) {
        progress.suspend(|| output::note_lines(report));
    }
}

/// Converts text to payloads, with the queue's contract if it has one.
struct Encoder(Option<JsonContract>);

impl Encoder {
    /// Fetches the queue's contract.
    async fn fetch(client: &Client, queue: &str) -> Result<Encoder, Failure> {
        Ok(Encoder(JsonContract::fetch(client, queue, None).await?))
    }

    fn form(&self) -> Form {
        match self.0.as_ref().map(JsonContract::takes_arrays) {
            None => Form::LinesOrJson,
            Some(false) => Form::Json,
            Some(true) => Form::JsonWithArrays,
        }
    }

    /// Returns the maximum size of one message's text.
    fn bytes_max(&self) -> usize {
        if self.0.is_some() { text::JSON_BYTES_MAX } else { text::MESSAGE_BYTES_MAX }
    }

    /// Converts the result of reading a line to a payload, and classifies the line.
    fn line(
        &self,
        text: io::Result<String>,
        detector: &mut Detector,
    ) -> (Result<Vec<u8>, Failure>, Kind) {
        match text {
            Ok(text) => {
                let payload = self.payload(&text).map_err(Failure::failed);
                let kind = detector.kind(&text, payload.is_ok(), self);
                (payload, kind)
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                (Err(Failure::failed(error.to_string())), Kind::Payload)
            }
            Err(error) => (Err(Failure::failed(format!("cannot read it: {error}"))), Kind::Payload),
        }
    }

    fn payload(&self, text: &str) -> Result<Vec<u8>, String> {
        match &self.0 {
            Some(contract) => contract.encode(text),
            None => Ok(text.as_bytes().to_vec()),
        }
    }
}

/// Builds the message at `index` in the input.
fn message(
    args: &PublishArgs,
    payload: Vec<u8>,
    idempotency_key: Option<String>,
    index: u64,
) -> Message {
    let mut options = PublishOptions {
        headers: args.headers.iter().map(|(name, value)| (name, value)).collect(),
        ordering_key: args.key.clone(),
        idempotency_key,
        delay: args.delay,
        deliver_at: args.deliver_at,
        ttl: args.ttl,
        ..PublishOptions::new()
    };
    if let Some(lane) = &args.lane {
        options = options.lane(lane);
    }

    if let Some(priority) = args.priority {
        options = options.priority(priority);
    }
    if let Some(key) = &args.delay_key {
        options = options.delay_key(key);
    }
    Message::new(payload).with(args.relations.add_to(options, index))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unconfirmed_lines_are_reported_as_ranges() {
        let mut unknown = Unknown::default();
        assert_eq!(unknown.add_to(Failure::failed("x")), Failure::failed("x"));
        let firsts: Vec<bool> =
            [3, 4, 5, 9].into_iter().map(|line| unknown.lines.add(line)).collect();
        assert_eq!(firsts, [true, false, false, true]);
        let report = unknown.add_to(Failure::failed("x")).report();
        assert_eq!(
            report,
            "error: x\n  lines 3 to 5, line 9: the connection was lost before the broker \
             answered, so it is unknown whether they are stored\n"
        );
    }

    #[test]
    fn without_a_contract_the_text_is_the_payload() {
        assert_eq!(Encoder(None).payload("{not json"), Ok(b"{not json".to_vec()));
        let file = tempfile::Builder::new().suffix(".proto").tempfile().expect("a file");
        std::fs::write(file.path(), "syntax = \"proto3\"; message A { bool b = 1; }")
            .expect("written text");
        let compiled = qwerq_codegen::compile::compile(file.path(), &[]).expect("good text");
        let encoder = Encoder(Some(
            JsonContract::new(&compiled.descriptor_set, "A").expect("a message of that name"),
        ));
        assert_eq!(encoder.payload(r#"{"b": true}"#), Ok(vec![0x08, 0x01]));
        assert!(encoder.payload("{not json").is_err());
    }
}
