//! `qwer-q message show`. It looks among the stored messages, then among the dead letters, and then among the delayed messages.

use clap::Args;
use qwerq::{Client, ErrorCode, MessageId, MessageInfo, MessageState, StoredMessage};
use qwerq_json::{self as json, Letter};
use serde_json::{Value, json};

use super::{NameArgs, explained, view};
use crate::broker::BrokerArgs;
use crate::commands::dlq::choice::{ChoiceArgs, DeadLetters};
use crate::commands::dlq::dead_letter::{self, DeadLetter};
use crate::failure::Failure;
use crate::input::message_option::parse_delay_key;
use crate::input::queue_arg::QueueAndGroupArgs;
use crate::input::time;
use crate::output::Output;
use crate::output::message_json::MessageLines;

/// Messages of one request of a search.
const PAGE: u32 = 1_000;

#[derive(Debug, Args)]
pub(super) struct ShowArgs {
    #[command(flatten)]
    name: NameArgs,
    /// The delayed message with this delay key
    #[arg(long, value_name = "KEY", group = "message", value_parser = parse_delay_key)]
    delay_key: Option<String>,
    /// Print one JSON object: the message as `peek` prints it, `groups` and `dead_letters`
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// A message, and all that is known of its state.
#[derive(Default)]
struct Shown {
    /// The message as JSON.
    line: String,
    /// When it is due, if it is delayed.
    due_at: Option<String>,
    groups: Vec<MessageState>,
    dead_letters: Vec<Letter>,
}

pub(super) async fn run(args: ShowArgs) -> Result<(), Failure> {
    let (client, mut output) = (args.broker.connect().await?, Output::stdout());
    let Shown { line, due_at, groups, dead_letters } = match &args.delay_key {
        Some(key) => by_delay_key(&client, &args.name.target, key).await?,
        None => find(&client, &args.name).await?,
    };
    if args.json {
        // The line is not parsed again, because a body may be nested deeper than a JSON parser reads.
        let fields = line.strip_suffix('}').expect("a message is an object");
        let groups = json!(groups.into_iter().map(json::MessageState::from).collect::<Vec<_>>());
        let dead_letters: Value = dead_letters.iter().map(dead_letter::json).collect();
        output.bytes_line(format!("{fields},\"groups\":{groups},\"dead_letters\":{dead_letters}}}"))?;
        return output.flush();
    }
    output.line(&line)?;
    for sentence in due_at.map(|at| format!("delayed, due at {at}")).into_iter().chain(dead_letters.iter().map(view::dead_sentence)) {
        output.line("")?;
        output.line(sentence)?;
    }
    let is_dead_in = |group: &str| dead_letters.iter().any(|letter| letter.group.as_deref() == Some(group));
    for state in groups.iter().filter(|state| state.state != "settled" || !is_dead_in(&state.group)) {
        output.line("")?;
        output.line(view::sentence(state))?;
        if !state.failures.is_empty() {
            view::failures(&state.failures).print(&mut output)?;
        }
    }
    output.flush()
}

async fn find(client: &Client, name: &NameArgs) -> Result<Shown, Failure> {
    let (target, mut lines) = (&name.target, MessageLines::default());
    let error = match name.get(client).await {
        Ok(MessageInfo { message, states, .. }) => {
            // A group that has made a dead letter of it has settled it.
            let is_settled = states.iter().any(|state| state.state == "settled");
            let dead = if is_settled { dead_letters(client, target, Some(message.id), Some(message.seq)).await? } else { Vec::new() };
            let line = lines.peeked_line(client, &target.queue, &message).await?;
            return Ok(Shown { line, due_at: None, groups: states, dead_letters: dead.iter().map(DeadLetter::letter).collect() });
        }
        Err(error) if matches!(error.code(), Some(ErrorCode::MessageNotFound | ErrorCode::Unsupported)) => error,
        Err(error) => return explained(Err(error), client, target).await,
    };
    let is_old_broker = error.code() == Some(ErrorCode::Unsupported);
    if is_old_broker && let Some(line) = peeked_line(client, name).await? {
        return Ok(Shown { line, ..Shown::default() });
    }
    let dead = dead_letters(client, target, name.id, name.seq).await?;
    if let Some(newest) = dead.last() {
        let line = lines.peeked_line(client, &ChoiceArgs::of(target, None, None).dead_letter_queue(), &newest.message).await?;
        return Ok(Shown { line, dead_letters: dead.iter().map(DeadLetter::letter).collect(), ..Shown::default() });
    }
    if let Some(id) = name.id.filter(|_| !is_old_broker)
        && let Some(found) = delayed_by_id(client, target, id).await?
    {
        return shown_delayed(client, &target.queue, &found).await;
    }
    let which = name.id.map_or_else(|| format!("at position {}", name.seq.unwrap_or_default()), |id| format!("with the id {id}"));
    Err(not_found(&target.queue, &format!("message or dead letter {which}"), "it may be settled, expired or cancelled"))
}

fn not_found(queue: &str, what: &str, why: &str) -> Failure {
    let failure = Failure::failed(format!("message-not-found: queue `{queue}` has no {what}")).context(why);
    failure.next_step(format!("`qwer-q message list {queue} --state STATE` lists its messages"))
}

/// Finds a stored message on a broker that is too old to report states.
async fn peeked_line(client: &Client, name: &NameArgs) -> Result<Option<String>, Failure> {
    let (queue, mut from) = (&name.target.queue, name.seq.unwrap_or_default());
    loop {
        let page = explained(client.peek(queue, from, if name.seq.is_some() { 1 } else { PAGE }).await, client, &name.target).await?;
        if let Some(found) = page.iter().find(|message| Some(message.id) == name.id || Some(message.seq) == name.seq) {
            return MessageLines::default().peeked_line(client, queue, found).await.map(Some);
        }
        let Some(last) = page.last().filter(|_| name.seq.is_none()) else { return Ok(None) };
        from = last.seq + 1;
    }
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
    let is_meant = |letter: Letter| letter.source_queue.as_ref() == Some(&target.queue) && (seq.is_none() || letter.source_seq == seq);
    let (mut pages, mut found) = (DeadLetters::new(&choice), Vec::new());
    while let Some(page) = pages.next_page(client).await? {
        found.extend(page.into_iter().filter(|dead_letter| is_meant(dead_letter.letter())));
    }
    Ok(found)
}

async fn delayed_by_id(client: &Client, target: &QueueAndGroupArgs, id: MessageId) -> Result<Option<StoredMessage>, Failure> {
    let mut after = None::<String>;
    loop {
        let page = explained(client.peek_delayed(&target.queue, after.as_deref(), PAGE).await, client, target).await?;
        let found = page.messages.into_iter().find(|delayed| delayed.message.id == id);
        if found.is_some() || page.next.is_none() {
            return Ok(found);
        }
        after = page.next;
    }
}

async fn by_delay_key(client: &Client, target: &QueueAndGroupArgs, key: &str) -> Result<Shown, Failure> {
    match explained(client.peek_delay_key(&target.queue, key).await, client, target).await? {
        Some(found) => shown_delayed(client, &target.queue, &found).await,
        None => Err(not_found(&target.queue, &format!("delayed message with the delay key `{key}`"), "it may be due, or cancelled")),
    }
}

async fn shown_delayed(client: &Client, queue: &str, delayed: &StoredMessage) -> Result<Shown, Failure> {
    let line = MessageLines::default().delayed_line(client, queue, delayed).await?;
    Ok(Shown { line, due_at: delayed.due_at.map(time::format), ..Shown::default() })
}
