//! `qwer-q queue load`: publishes the messages of a dump in their order. `dump_file.rs` reads the
//! lines, `load_input.rs` checks them first, and `load_chunks.rs` parses them ahead.
//!
//! Only one atomic publish is in flight at a time, and the first refusal stops the load. The queue
//! therefore always holds a prefix of the dump, and `--skip` resumes after it. Idempotency keys
//! prevent duplicates if a load is repeated; `load_keys.rs` derives them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::time::{Duration, SystemTime};

use clap::Args;
use indicatif::ProgressBar;
use qwerq::{Error, ErrorCode, Message, Published, Publisher};
use qwerq_proto::name;
use qwerq_proto::option_value::Mode;
use qwerq_proto::queue_option::AUTO_COUNT;
use serde::Serialize;

use super::dump_file::{Dumped, Read, Reader};
use super::load_chunks::{self, Chunk};
use super::load_input::checked_stdin;
use super::load_keys::Keys;
use super::load_target::Target;
use super::messages;
use crate::broker::{self, BrokerArgs, ReconnectArgs};
use crate::commands::new_queue::NewQueue;
use crate::failure::Failure;
use crate::input::interruption::Interruption;
use crate::input::queue_arg::QueueArg;
use crate::output::{self, Output, progress};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "If the load stops, it prints the --skip value to resume with. \
    Within the queue's dedup window you can also run the same command again.

Examples:
  qwer-q queue load orders < orders.jsonl
  qwer-q queue load orders --skip 52000 < orders.jsonl
  zstd -dc orders.jsonl.zst | qwer-q queue load orders";

#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    #[command(flatten)]
    queue: QueueArg,
    /// Skip the first N messages of the dump, to resume an interrupted load
    #[arg(long, value_name = "N", default_value_t = 0)]
    skip: u64,
    /// Print one JSON object: loaded, duplicates, expired, replaced, dead_lettered
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    reconnect: ReconnectArgs,
}

pub(super) async fn run(args: LoadArgs) -> Result<(), Failure> {
    let queue = &*args.queue;
    if name::is_dlq(queue) {
        return Err(Failure::failed(format!(
            "`{queue}` holds dead letters, and only the broker \
            writes to it"
        ))
        .next_step(
            "load the dead letters into their queue to try them again, or into a new \
                queue to keep them",
        ));
    }

    if io::stdin().is_terminal() {
        return Err(Failure::usage("the dump must be provided on stdin")
            .next_step(format!("qwer-q queue load {queue} < FILE")));
    }
    let client = args.broker.builder().reconnect(args.reconnect.policy()).connect().await?;
    let new_queue = NewQueue::lookup(&client, queue).await;
    // The queue may be new, and the token may only be allowed to publish.
    let info = client.queue_info(queue).await;
    let options = info.as_ref().ok().and_then(|info| info.options.as_ref());
    let mode = options.and_then(|options| options.mode().parse().ok()).unwrap_or(Mode::Queue);
    let target = Target::fetch(&client, queue, mode).await?;

    // Another thread reads the input, so that the connection stays alive however large it is.
    let check = move || checked_stdin(&target, args.skip).map(|input| (target, input));
    let (target, input) = tokio::task::spawn_blocking(check)
        .await
        .expect("checking does not panic")
        .map_err(|failure| failure.context("nothing was loaded"))?;

    let may_have_delayed = info.as_ref().map_or_else(
        |error| error.code() != Some(ErrorCode::QueueNotFound),
        |info| info.delayed > 0,
    );
    let options = info.as_ref().ok().and_then(|info| info.options.as_ref());
    let is_stream = options.is_some_and(|options| options.mode() == "stream");
    let keys_max = info.ok().and_then(|info| info.options?.dedup_max_keys).unwrap_or(AUTO_COUNT);
    let mut load = Load {
        publisher: client.publisher(queue),
        target,
        batch: Vec::new(),
        done: args.skip,
        // Leave half of the queue's idempotency keys for other publishers.
        keyed_through: args.skip.saturating_add(keys_max / 2),
        may_have_delayed,
        is_stream,
        takes_attachments: None,
        counts: Counts::default(),
        broker_headers: BTreeSet::new(),
        progress: progress::counter("{spinner} {human_pos} messages, {per_sec}", true),
    };
    let outcome = load.all(input, args.skip).await;
    load.progress.finish_and_clear();
    if !load.broker_headers.is_empty() {
        let names = Vec::from_iter(load.broker_headers).join(", ");
        output::note(format!(
            "warning: only a broker sets these headers, so the loaded messages do not have them: \
             {names}"
        ));
    }

    if load.counts.late > 0 {
        output::note(format!(
            "warning: no message waits for the parts among the loaded messages ({}); load the \
             queue of the waiting message first",
            load.counts.late
        ));
    }

    outcome?;
    if let Some(new_queue) = new_queue
        && load.counts.loaded > 0
    {
        new_queue.warn_if_mistaken(&client).await;
    }

    let mut output = Output::stdout();
    if args.json {
        output.json(&load.counts)?;
    } else {
        output.line(load.counts.words(queue))?;
        if load.counts.duplicates > 0 {
            output.line("messages that were already loaded keep their earlier body")?;
        }
    }
    output.flush()
}

/// Message counts by outcome.
#[derive(Debug, Default, Serialize)]
struct Counts {
    loaded: u64,
    /// Messages that an earlier load has stored.
    duplicates: u64,
    /// Messages that were skipped because another message holds their unique key, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_held: Option<u64>,
    /// Messages that were skipped because they have expired.
    expired: u64,
    /// Delayed messages of the queue that loaded ones have replaced.
    replaced: u64,
    dead_lettered: u64,
    /// Parts that no message waits for.
    #[serde(skip)]
    late: u64,
    /// Whether a duplicate followed a new message, so that the earlier load had other lines.
    #[serde(skip)]
    has_filled_gap: bool,
}

impl Counts {
    fn add(&mut self, message: &Message, published: &Published) {
        let is_unique = message.options.get_unique_key().is_some();
        if is_unique && published.duplicate && published.id != id_of(message) {
            *self.key_held.get_or_insert(0) += 1;
            return;
        }

        self.replaced += u64::from(published.replaced);
        self.late += u64::from(published.late);
        self.has_filled_gap |= published.duplicate && self.loaded > 0;
        match (published.duplicate, &published.dead_lettered) {
            (true, _) => self.duplicates += 1,
            (_, Some(_)) => self.dead_lettered += 1,
            _ => self.loaded += 1,
        }
    }

    fn words(&self, queue: &str) -> String {
        let others = [
            (self.duplicates, "stored by an earlier load"),
            (self.key_held.unwrap_or(0), "left out because another message holds the unique key"),
            (self.expired, "expired and left out"),
            (self.replaced, "in place of a delayed message with the same delay key"),
            (self.dead_lettered, "to the dead letter queue"),
        ];
        let others: String = others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("; {count} {what}"))
            .collect();
        format!("loaded {} into queue {queue}{others}", messages(self.loaded))
    }
}

/// A load in progress. Messages are numbered from 1, in the order of the input.
struct Load {
    publisher: Publisher,
    target: Target,
    /// Messages that are read and not sent yet, with their numbers.
    batch: Vec<(u64, Message)>,
    /// All messages up to this one are stored or left out.
    done: u64,
    /// Messages up to this one get an idempotency key.
    keyed_through: u64,
    /// Whether the queue has delayed messages from this load or from before it, as far as the token
    /// can tell.
    may_have_delayed: bool,
    /// Whether the target is a stream, which has no unique keys.
    is_stream: bool,
    /// Whether the broker accepts attachments from this token, or `None` until a message has one.
    takes_attachments: Option<bool>,
    counts: Counts,
    /// The `qwerq-` headers that were left out.
    broker_headers: BTreeSet<String>,
    progress: ProgressBar,
}

impl Load {
    async fn all(&mut self, input: File, skip: u64) -> Result<(), Failure> {
        let interruption = Interruption::catch();
        let mut chunks = load_chunks::parse_ahead(input, Reader::new(self.target.encoder.clone()));
        let mut keys = Keys::default();
        let mut number = 0;
        let mut knows_ttl = true;
        loop {
            let chunk = tokio::select! {
                biased;
                () = interruption.happened() => return Err(self.stopped(Failure::failed("the load was interrupted"))),
                chunk = chunks.recv() => chunk,
            };
            let Chunk { lines, broker_headers, is_last } = chunk.expect("parsing does not panic");
            self.broker_headers = broker_headers;
            for line in lines {
                match line.map_err(|failure| self.unreadable(failure))? {
                    Read::Head(head) => {
                        knows_ttl = head.missing.is_empty();
                        if !knows_ttl {
                            output::note(format!(
                                "warning: the dump is from an older broker, and lacks {}",
                                head.missing.join(" and ")
                            ));
                        }
                    }
                    Read::Message(mut dumped) => {
                        // A message that was already due has released its delay key, so it must not
                        // replace one that still waits.
                        let options = &mut dumped.message.options;
                        self.may_have_delayed |= options.deliver_at.is_some();
                        if self.may_have_delayed
                            && options.deliver_at.is_none()
                            && options.get_delay_key().is_some()
                        {
                            *options = std::mem::take(options).delay_key("");
                        }
                        if self.is_stream && options.get_unique_key().is_some() {
                            *options = std::mem::take(options).unique_key("");
                        }

                        if let Some(attachment) = dumped.attachment.take()
                            && self
                                .takes_attachments()
                                .await
                                .map_err(|failure| self.stopped(failure))?
                        {
                            *options = std::mem::take(options).attachment(attachment.into());
                        }

                        if dumped.is_bytes {
                            *options = std::mem::take(options).was_stored();
                        }

                        number += 1;
                        if number <= skip {
                            keys.skip(dumped.identity);
                            continue;
                        }
                        if number <= self.keyed_through {
                            options.idempotency_key = Some(keys.issue(dumped.identity));
                        }

                        match timed(*dumped, knows_ttl, SystemTime::now()) {
                            Some(message) => self.batch.push((number, message)),
                            None => self.counts.expired += 1,
                        }
                    }
                    Read::End(_) => {}
                }
            }
            self.send_batch().await?;
            if is_last {
                break;
            }
        }

        match number < skip {
            true => Err(Failure::usage(format!(
                "--skip is {skip}, but the dump has only {}",
                messages(number)
            ))
            .next_step("check that it is the same dump")),
            false => Ok(()),
        }
    }

    /// Asks the broker once, and warns if the attachments are lost.
    async fn takes_attachments(&mut self) -> Result<bool, Failure> {
        if let Some(known) = self.takes_attachments {
            return Ok(known);
        }
        let queue = self.publisher.queue();
        match self.publisher.client().check_may_publish_attachments(queue).await {
            Ok(()) => return Ok(*self.takes_attachments.insert(true)),
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => {}
            Err(error) => return Err(broker::failure(error, Some(queue))),
        }
        output::note(
            "warning: the loaded messages lose their SQS-only data, such as binary attributes and \
             the types of attributes; to keep it, use a token with the `manage` permission",
        );
        Ok(*self.takes_attachments.insert(false))
    }

    /// Publishes the batch. After a refusal, it bisects to find the refused message.
    async fn send_batch(&mut self) -> Result<(), Failure> {
        let batch = std::mem::take(&mut self.batch);
        let mut rest = &batch[..];
        let mut size = load_chunks::MESSAGES_MAX;
        while let Some(&(first, _)) = rest.first() {
            let is_keyed = first <= self.keyed_through;
            if !is_keyed {
                self.check_earlier_load_ended()?;
            }

            let length = rest
                .iter()
                .take(size)
                .take_while(|(number, _)| !is_keyed || *number <= self.keyed_through)
                .count();
            let part = &rest[..length];
            let last = rest[length - 1].0;
            match self.publish(part, is_keyed).await {
                Ok(results) => {
                    for ((_, message), published) in part.iter().zip(&results) {
                        self.counts.add(message, published);
                    }
                    self.done = last;
                    rest = &rest[length..];
                    size = 2 * length;
                    self.progress.set_position(last);
                }
                Err(error) if error.maybe_stored() => {
                    return Err(self.unanswered(error, part, is_keyed));
                }
                Err(Error::Refused(_)) if length > 1 => size = length / 2,
                Err(error) if is_keyed && error.code() == Some(ErrorCode::DedupFull) => {
                    self.keyed_through = first - 1
                }
                Err(error) => {
                    self.done = first - 1;
                    return Err(self.refused(error, &part[0].1));
                }
            }
        }
        Ok(())
    }

    /// Fails if an earlier load may have stored the next messages, which have no idempotency keys.
    fn check_earlier_load_ended(&self) -> Result<(), Failure> {
        if self.counts.has_filled_gap {
            return Err(Failure::failed(format!(
                "an earlier load has stored some of the first {}; the queue does not remember \
                 which later ones",
                messages(self.done)
            ))
            .next_step(format!(
                "load into a new queue, or resume with --skip {} if the earlier load did not get \
                 that far",
                self.done
            )));
        }
        if self.counts.duplicates > 0 && self.counts.loaded == 0 {
            return Err(Failure::failed(format!(
                "an earlier load has stored the first {}; the queue does not remember how many \
                 more",
                messages(self.done)
            ))
            .next_step(
                "resume with the --skip that the earlier load printed, or load into a new queue",
            ));
        }
        Ok(())
    }

    async fn publish(
        &self,
        part: &[(u64, Message)],
        is_keyed: bool,
    ) -> Result<Vec<Published>, Error> {
        let messages = part.iter().map(|(_, message)| {
            let mut message = message.clone();
            // The queue may have run out of keys since the message was read.
            if !is_keyed {
                message.options.idempotency_key = None;
            }
            message
        });
        match part.len() {
            // Only a publish that is not atomic can become a dead letter, in a queue with
            // `--on-invalid dlq`.
            1 => Ok(self.publisher.publish_all(messages).await?),
            _ => self.publisher.publish_atomic(messages).await,
        }
    }

    /// Adds the load's progress to a failure, and how to resume.
    fn stopped(&self, failure: Failure) -> Failure {
        failure
            .context(format!("done: the first {} of the dump", messages(self.done)))
            .context(format!("to resume, run the load again with --skip {}", self.done))
    }

    fn unreadable(&self, failure: Failure) -> Failure {
        match self.done {
            0 => failure.context("nothing was loaded"),
            _ => self.stopped(failure).context(
                "that number is valid only for this dump; if you add or remove lines, or correct a \
                 filter, load again without --skip, within the queue's dedup window",
            ),
        }
    }

    fn refused(&self, error: Error, message: &Message) -> Failure {
        let number = self.done + 1;
        let is_refusal = matches!(error, Error::Refused(_));
        let failure = broker::failure(error, Some(self.publisher.queue()));
        let failure = self.stopped(failure.context(format!(
            "not loaded: message {number} of the dump, with the id {}",
            id_of(message)
        )));
        if is_refusal {
            failure.context(format!("to leave that message out, use --skip {number}"))
        } else {
            failure
        }
    }

    /// Returns the failure for a publish without a reply. The broker has stored either all of
    /// `part` or none of it.
    fn unanswered(&self, error: Error, part: &[(u64, Message)], is_keyed: bool) -> Failure {
        let (last, message) = part.last().expect("a part is not empty");
        let queue = self.publisher.queue();
        let unknown = format!(
            "the broker did not confirm messages {} to {last}; it has stored all of them or none",
            part[0].0
        );
        let check = format!(
            "if `qwer-q explain {queue} --id {}` finds the last of them, use --skip {last} instead",
            id_of(message)
        );
        let check = if is_keyed {
            format!("within the queue's dedup window this creates no duplicates; later, {check}")
        } else {
            check
        };
        self.stopped(broker::failure(error, Some(queue)).context(unknown)).context(check)
    }
}

fn id_of(message: &Message) -> qwerq::MessageId {
    message.options.id.expect("each message of a dump has its id")
}

/// Sets the delay and time to live that preserve the message's times, whatever the queue's defaults
/// are. Returns `None` if it has expired.
fn timed(
    Dumped { mut message, expires_at, latest_due_at, .. }: Dumped,
    knows_ttl: bool,
    now: SystemTime,
) -> Option<Message> {
    let options = &mut message.options;
    if let Some(latest) = latest_due_at.filter(|_| options.get_parts().is_none()) {
        *options =
            std::mem::take(options).max_delay(latest.duration_since(now).unwrap_or_default());
    }
    options.delay = options.deliver_at.is_none().then_some(Duration::ZERO);
    options.ttl = match expires_at {
        Some(expires_at) => Some(
            expires_at.duration_since(options.deliver_at.map_or(now, |due| due.max(now))).ok()?,
        ),
        // A time to live of 0 means that the message never expires.
        None => knows_ttl.then_some(Duration::ZERO),
    };
    Some(message)
}
