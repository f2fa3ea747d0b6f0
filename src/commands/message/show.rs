//! `qwer-q message show`. It looks among the stored messages, the dead letters, the records, and
//! the delayed messages.

use std::collections::BTreeMap;

use clap::Args;
use qwerq::{Client, ErrorCode, Explain, MessageId, MessageInfo, MessageState, StoredMessage};
use qwerq_json::{self as json, Findings, Letter, TrackedMessage};
use qwerq_proto::tracked::outcome;
use qwerq_proto::wire;
use serde_json::{Value, json};

use super::{NameArgs, explained, view};
use crate::broker::records::RecordPages;
use crate::broker::{BrokerArgs, RevealArg};
use crate::commands::dlq::choice::{ChoiceArgs, DeadLetters};
use crate::commands::dlq::dead_letter::{self, DeadLetter};
use crate::failure::Failure;
use crate::input::message_option::{parse_delay_key, parse_unique_key};
use crate::input::queue_arg::QueueAndGroupArgs;
use crate::input::time;
use crate::output::Output;
use crate::output::message_json::MessageLines;

/// Messages per search request.
const PAGE: u32 = 1_000;

/// How many of the newest records a search by position reads. Older records can only be found by
/// id.
const RECORDS_READ: u64 = 10_000;

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    name: NameArgs,
    /// The delayed message with this delay key
    #[arg(long, value_name = "KEY", group = "message", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    /// The message that holds this unique key
    #[arg(long, value_name = "KEY", group = "message", value_parser = parse_unique_key)]
    unique_key: Option<String>,
    /// Print one JSON object: the message as `peek` prints it, `groups`, `dead_letters` and
    /// `records`
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// A message, and all that is known of its state.
#[derive(Default)]
struct Shown {
    /// The message as JSON.
    line: String,
    /// A description of the delay, if the message is delayed.
    delay: Option<String>,
    groups: Vec<MessageState>,
    /// The stack trace of the last failed attempt, by group.
    stacks: BTreeMap<String, String>,
    dead_letters: Vec<Letter>,
    records: Vec<(wire::Tracked, TrackedMessage)>,
}

pub(super) async fn run(mut args: ShowArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    if let Some(key) = &args.unique_key {
        name_holder(&client, &mut args.name, key).await?;
    }

    let mut output = Output::stdout();
    let Shown { line, delay, groups, mut stacks, dead_letters, records } = match &args.delay_key {
        Some(key) => {
            let delayed = delayed_by_key(&client, &args.name.target, key).await?;
            shown_delayed(&client, &args.name.target.queue, &delayed).await?
        }
        None => find(&client, &args.name).await?,
    };
    if args.json {
        // The line is not parsed again, because a body may be nested deeper than a JSON parser
        // reads.
        let fields = line.strip_suffix('}').expect("a message is an object");
        let with_stack = |state: MessageState| json::MessageState {
            stack: stacks.remove(&state.group),
            ..state.into()
        };
        let groups = json!(groups.into_iter().map(with_stack).collect::<Vec<_>>());
        let dead_letters: Value = dead_letters.iter().map(dead_letter::json).collect();
        let records: Vec<_> = records.iter().map(|(_, object)| object).collect();
        let records =
            serde_json::to_string(&records).expect("strings and numbers always serialise");
        output.bytes_line(format!(
            "{fields},\"groups\":{groups},\"dead_letters\":{dead_letters},\"records\":{records}}}"
        ))?;
        return output.flush();
    }

    output.line(&line)?;
    if let Some(sentence) = delay {
        output.line("")?;
        output.line(sentence)?;
    }
    for letter in &dead_letters {
        output.line("")?;
        output.line(view::dead_sentence(letter))?;
        view::print_stack(&mut output, letter.stack.as_deref().unwrap_or_default())?;
    }

    let is_dead_in =
        |group: &str| dead_letters.iter().any(|letter| letter.group.as_deref() == Some(group));
    for (record, object) in &records {
        // The dead letter line has already reported this outcome.
        if record.outcome != outcome::DEAD_LETTERED || !is_dead_in(&record.group) {
            output.line("")?;
            output.line(view::finished_sentence(record))?;
        }
        if let Some(result) = &object.result {
            output.line(format!("result: {}", result.words()))?;
        }
        if !record.failures.is_empty() {
            view::failures(&record.failures).print(&mut output)?;
        }
    }

    let has_ended_in =
        |group: &str| is_dead_in(group) || records.iter().any(|(record, _)| record.group == group);
    for state in
        groups.iter().filter(|state| state.state != "settled" || !has_ended_in(&state.group))
    {
        output.line("")?;
        output.line(view::sentence(state))?;
        if !state.failures.is_empty() {
            view::failures(&state.failures).print(&mut output)?;
        }
        if let Some(stack) = stacks.get(&state.group) {
            output.line("stack trace of the last failure:")?;
            view::print_stack(&mut output, stack)?;
        }
    }
    output.flush()
}

/// Makes `name` refer to the message that holds a unique key.
async fn name_holder(client: &Client, name: &mut NameArgs, key: &str) -> Result<(), Failure> {
    let queue = &name.target.queue;
    let request =
        Explain { queue: queue.clone(), unique_key: key.to_owned(), ..Explain::default() };
    let explanations = explained(client.explain(request).await, client, &name.target).await?;
    let first = explanations.into_iter().next().unwrap_or_default();

    name.id = first.details.get("id").and_then(|id| id.parse().ok());
    name.seq = first.details.get("seq").and_then(|seq| seq.parse().ok());
    match name.id {
        Some(_) => Ok(()),
        None => Err(not_found(queue, &format!("message with the unique key `{key}`"), &first.text)),
    }
}

async fn find(client: &Client, name: &NameArgs) -> Result<Shown, Failure> {
    let target = &name.target;
    let mut lines = MessageLines::default();
    match name.get(client).await {
        Ok(MessageInfo { message, states, stacks, .. }) => {
            // Dead-lettering a message also settles it for that group.
            let is_settled = states.iter().any(|state| state.state == "settled");
            let dead = if is_settled {
                dead_letters(client, target, Some(message.id), Some(message.seq)).await?
            } else {
                Vec::new()
            };
            let line = lines.peeked_line(client, &target.queue, &message).await?;
            let records = if is_settled {
                records(client, target, Some(message.id), Some(message.seq)).await?
            } else {
                Vec::new()
            };
            return Ok(Shown {
                line,
                delay: None,
                groups: states,
                stacks,
                dead_letters: dead.iter().map(DeadLetter::letter).collect(),
                records,
            });
        }
        Err(error) if error.code() == Some(ErrorCode::MessageNotFound) => {}
        Err(error) => return explained(Err(error), client, target).await,
    }

    let dead = dead_letters(client, target, name.id, name.seq).await?;
    let records = records(client, target, name.id, name.seq).await?;
    if let Some(newest) = dead.last() {
        let line = lines
            .peeked_line(
                client,
                &ChoiceArgs::of(target, None, None).dead_letter_queue(),
                &newest.message,
            )
            .await?;
        return Ok(Shown {
            line,
            dead_letters: dead.iter().map(DeadLetter::letter).collect(),
            records,
            ..Shown::default()
        });
    }

    if let Some(id) = name.id
        && let Some(found) = delayed_by_id(client, target, id).await?
    {
        return shown_delayed(client, &target.queue, &found).await;
    }

    if let Some((newest, _)) = records.last() {
        let line = lines.recorded_line(client, &target.queue, newest).await?;
        return Ok(Shown { line, records, ..Shown::default() });
    }
    let which = name.id.map_or_else(
        || format!("at position {}", name.seq.unwrap_or_default()),
        |id| format!("with the id {id}"),
    );
    let failure = not_found(
        &target.queue,
        &format!("message or dead letter {which}"),
        "it may be settled, expired or cancelled",
    );
    Err(failure.context(why_no_record(client, name).await?))
}

/// Explains why there is no record of a message.
async fn why_no_record(client: &Client, name: &NameArgs) -> Result<String, Failure> {
    let queue = &name.target.queue;
    let info = explained(client.queue_info(queue).await, client, &name.target).await?;
    Ok(match info.records {
        None if qwerq_proto::name::is_dlq(queue)
            || info.options.as_ref().is_some_and(|options| options.mode() == "stream") =>
        {
            String::new()
        }
        None => Findings::advice(queue),
        Some(records) if name.id.is_none() && records.count > RECORDS_READ => {
            format!("--seq searches the newest {RECORDS_READ} records, and --id searches all")
        }
        Some(wire::RecordsInfo { oldest_ms: Some(ms), .. }) => {
            format!("its records reach back to {} UTC", time::to_the_second(ms))
        }
        Some(_) => "it has no record yet".to_owned(),
    })
}

/// The records of a message, the oldest first.
async fn records(
    client: &Client,
    target: &QueueAndGroupArgs,
    id: Option<MessageId>,
    seq: Option<u64>,
) -> Result<Vec<(wire::Tracked, TrackedMessage)>, Failure> {
    let queue = &target.queue;
    if explained(client.queue_info(queue).await, client, target).await?.records.is_none() {
        return Ok(Vec::new());
    }
    let is_meant = |record: &wire::Tracked| {
        let is_it = |message: &wire::Delivered| {
            id.is_none_or(|id| message.id == id.as_bytes()[..])
                && seq.is_none_or(|seq| message.seq == seq)
        };
        let is_of_group = record.group.is_empty()
            || target.group.as_ref().is_none_or(|group| *group == record.group);
        record.record.is_some() && is_of_group && record.message.as_ref().is_some_and(is_it)
    };
    let mut found = Vec::new();
    if let Some(id) = id {
        let find = wire::Find { queue: queue.clone(), value: id.to_string(), max: PAGE };
        found.extend(
            explained(client.find(&find).await, client, target)
                .await?
                .messages
                .into_iter()
                .filter(is_meant),
        );
    } else {
        let mut pages = RecordPages::new(
            wire::RecordList { queue: queue.clone(), ..wire::RecordList::default() },
            RECORDS_READ,
        );
        while let Some(page) = pages.next_page(client).await? {
            found.extend(page.into_iter().filter(is_meant));
        }
    }

    found.sort_by_key(|record| record.record);
    let mut lines = MessageLines::default();
    let mut records = Vec::new();
    for record in found {
        let object = lines.tracked(client, queue, &record).await?;
        records.push((record, object));
    }
    Ok(records)
}

fn not_found(queue: &str, what: &str, why: &str) -> Failure {
    let failure =
        Failure::failed(format!("message-not-found: queue `{queue}` has no {what}")).context(why);
    failure.next_step(format!("`qwer-q message list {queue} --state STATE` lists its messages"))
}

/// The dead letters of a message, oldest first. `seq` is the position that it had in its queue.
async fn dead_letters(
    client: &Client,
    target: &QueueAndGroupArgs,
    id: Option<MessageId>,
    seq: Option<u64>,
) -> Result<Vec<DeadLetter>, Failure> {
    let choice = ChoiceArgs::of(target, id, None);
    // The name of a dead letter queue would select the dead letters of its source.
    let is_meant = |letter: Letter| {
        letter.source_queue.as_ref() == Some(&target.queue)
            && (seq.is_none() || letter.source_seq == seq)
    };
    let mut pages = DeadLetters::new(&choice);
    let mut found = Vec::new();
    while let Some(page) = pages.next_page(client).await? {
        found.extend(page.into_iter().filter(|dead_letter| is_meant(dead_letter.letter())));
    }
    Ok(found)
}

pub(super) async fn delayed_by_id(
    client: &Client,
    target: &QueueAndGroupArgs,
    id: MessageId,
) -> Result<Option<StoredMessage>, Failure> {
    let mut after = None::<String>;
    loop {
        let page = explained(
            client.peek_delayed(&target.queue, after.as_deref(), PAGE).await,
            client,
            target,
        )
        .await?;
        let found = page.messages.into_iter().find(|delayed| delayed.message.id == id);
        if found.is_some() || page.next.is_none() {
            return Ok(found);
        }
        after = page.next;
    }
}

pub(super) async fn delayed_by_key(
    client: &Client,
    target: &QueueAndGroupArgs,
    key: &str,
) -> Result<StoredMessage, Failure> {
    match explained(client.peek_delay_key(&target.queue, key).await, client, target).await? {
        Some(found) => Ok(found),
        None => Err(not_found(
            &target.queue,
            &format!("delayed message with the delay key `{key}`"),
            "it may be due, or cancelled",
        )),
    }
}

async fn shown_delayed(
    client: &Client,
    queue: &str,
    delayed: &StoredMessage,
) -> Result<Shown, Failure> {
    let line = MessageLines::default().delayed_line(client, queue, delayed).await?;
    Ok(Shown { line, delay: view::delayed_sentence(delayed), ..Shown::default() })
}
