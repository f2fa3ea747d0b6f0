//! `qwer-q message list`. Each state has its own source in the broker, and its own columns.

use clap::Args;
use futures_util::future::join_all;
use qwerq::{Client, ErrorCode, MessageList, MessageState, Peeked};
use qwerq_json::{self as json, DelayedMessage, Payload};
use qwerq_proto::tracked::outcome;
use qwerq_proto::wire;
use serde::Serialize;

use super::{explained, retrying, view};
use crate::broker::records::RecordPages;
use crate::broker::{BrokerArgs, RevealArg, suggestion};
use crate::commands::dlq::choice::{ChoiceArgs, DeadLetters};
use crate::commands::dlq::dead_letter;
use crate::commands::router::RouterArgs;
use crate::failure::Failure;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::input::{filter, setting};
use crate::output::message_json::{MessageLines, delayed_object};
use crate::output::table::Table;
use crate::output::{Output, note, with_field};

/// Messages per request.
const PAGE: u32 = 1_000;

/// Number of message states to request concurrently.
const CONCURRENT_REQUESTS: u32 = 32;

const STATES: &[&str] =
    &["delayed", "waiting", "in-flight", "retrying", "snoozed", "dead", "finished"];

/// Number of finished messages to list without `--count`. A queue may have millions.
const FINISHED: u32 = 100;

#[derive(Debug, Args)]
#[command(mut_arg(
    "group",
    group_help(
        "Only messages of this consumer group; delayed messages are the same for all groups"
    )
))]
#[command(mut_arg("is_router", |flag| flag.requires("by_error")))]
pub(super) struct ListArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// delayed, waiting, in-flight, retrying, snoozed, dead or finished [default: in-flight,
    /// retrying and snoozed]
    #[arg(long, value_name = "STATE", value_parser = |text: &str| setting::one_of(text, STATES))]
    state: Option<String>,
    /// Only finished messages whose payload matches this CEL expression
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = filter::parse)]
    filter: Option<String>,
    /// Only finished messages that were acknowledged, dead-lettered, dropped or expired
    #[arg(long, value_name = "OUTCOME", value_parser = |text: &str| setting::one_of(text, &outcome::ALL))]
    outcome: Option<String>,
    /// Maximum number of messages: the oldest, or for finished messages the newest [default: all;
    /// 100 finished ones]
    #[arg(short = 'n', long, value_name = "N", value_parser = setting::count::<u32>)]
    count: Option<u32>,
    /// Count the retrying messages by error, with a stack trace for each; the name may also be that
    /// of a job router
    #[arg(long, conflicts_with_all = ["filter", "outcome", "count"])]
    by_error: bool,
    #[command(flatten)]
    router: RouterArgs,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

/// Prints JSON at once, or collects the rows of a table.
struct Listing<Row> {
    output: Output,
    /// The table's rows, or `None` if JSON is printed.
    rows: Option<Vec<Row>>,
    /// How many messages may still be listed.
    left: u32,
}

impl<Row> Listing<Row> {
    fn new(args: &ListArgs) -> Listing<Row> {
        Listing {
            output: Output::until_closed(),
            rows: (!args.json).then(Vec::new),
            left: args.count.unwrap_or(u32::MAX),
        }
    }

    /// Adds a message, unless the count has been reached.
    fn add<Object: Serialize>(
        &mut self,
        row: Row,
        object: impl FnOnce(Row) -> Object,
    ) -> Result<(), Failure> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(()) };
        self.left = left;
        match &mut self.rows {
            Some(rows) => rows.push(row),
            None => self.output.json(&object(row))?,
        }
        Ok(())
    }

    fn end(mut self, table: impl FnOnce(Vec<Row>) -> Table) -> Result<(), Failure> {
        if let Some(rows) = self.rows {
            table(rows).print(&mut self.output)?;
        }
        self.output.flush()
    }
}

pub(super) async fn run(args: ListArgs) -> Result<(), Failure> {
    if (args.filter.is_some() || args.outcome.is_some())
        && args.state.as_deref() != Some("finished")
    {
        return Err(Failure::usage("--where and --outcome select finished messages").next_step(
            "add `--state finished`; `qwer-q peek` and `qwer-q dlq list` search the other messages",
        ));
    }
    if args.by_error && args.state.as_deref().is_some_and(|state| state != "retrying") {
        return Err(Failure::usage("--by-error counts retrying messages").next_step(
            "use `--state retrying`, or `qwer-q dlq list --by-error` for dead letters",
        ));
    }

    let client = args.broker.connect_with(args.reveal).await?;
    if args.by_error {
        let ListArgs { target, router, broker, json, .. } = &args;
        return retrying::list_by_error(&client, target, router, broker, *json).await;
    }
    match args.state.as_deref().unwrap_or_default() {
        "delayed" => delayed(&client, &args).await,
        "waiting" => waiting(&client, &args).await,
        "dead" => dead(&client, &args).await,
        "finished" => finished(&client, &args).await,
        state => attempted(&client, &args, state).await,
    }
}

/// Lists the messages that were delivered to a group and are not settled. An empty `state` selects
/// all of them.
async fn attempted(client: &Client, args: &ListArgs, state: &str) -> Result<(), Failure> {
    let queue = args.target.queue.clone();
    let group = args.target.group.clone().unwrap_or_default();
    let mut list = MessageList { queue, group, state: state.to_owned(), ..MessageList::default() };
    let mut listing = Listing::new(args);
    while listing.left > 0 {
        list.max = listing.left.min(PAGE);
        let page = explained(client.list_messages(&list).await, client, &args.target).await?;
        for state in page.states {
            listing.add(state, json::MessageState::from)?;
        }
        if page.next.is_empty() {
            break;
        }
        list.after = page.next;
    }
    listing.end(|states| view::table(&states, args.target.group.is_none()))
}

/// Lists the messages that are due but not yet delivered to a group. The broker has no such list,
/// so this reads the stored messages and requests the state of each. It stops at the position where
/// the queue ended when it began.
async fn waiting(client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let queue = &args.target.queue;
    let group = args.target.group.as_deref();
    let info = explained(client.queue_info(queue).await, client, &args.target).await?;
    let floor = info
        .groups
        .iter()
        .filter(|known| group.is_none_or(|group| known.name == group))
        .map(|known| known.ack_floor)
        .min();
    if let (Some(group), None) = (group, floor) {
        return Err(suggestion::no_group(queue, group, &info.groups));
    }

    let mut listing = Listing::new(args);
    let mut from = floor.unwrap_or_default();
    while listing.left > 0 && from < info.next_seq {
        let page = client.peek_with_copies(queue, from, CONCURRENT_REQUESTS).await;
        let page = explained(page, client, &args.target).await?;
        let seqs: Vec<u64> = page.iter().map(|message| message.seq).collect();
        let Some(last) = seqs.last() else { break };
        from = last + 1;
        for found in join_all(seqs.iter().map(|seq| client.message(queue, group, *seq))).await {
            if found.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::MessageNotFound)) {
                // The message was settled after it was read.
                continue;
            }
            let found = explained(found, client, &args.target).await?;
            let states = if found.states.is_empty() {
                vec![waiting_for_a_group(&found.message)]
            } else {
                found.states
            };
            let mut waiting = states.into_iter().filter(|state| state.state == "waiting");
            waiting.try_for_each(|state| listing.add(state, json::MessageState::from))?;
        }
    }
    listing.end(|states| view::waiting_table(&states))
}

/// The state of a message in a queue without groups.
fn waiting_for_a_group(message: &Peeked) -> MessageState {
    MessageState {
        seq: message.seq,
        id: message.id.as_bytes().to_vec().into(),
        ordering_key: message.ordering_key.clone().unwrap_or_default(),
        state: "waiting".to_owned(),
        attempt: 1,
        ..MessageState::default()
    }
}

async fn delayed(client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let queue = &args.target.queue;
    let mut listing = Listing::new(args);
    let mut after = None::<String>;
    while listing.left > 0 {
        let page = explained(
            client.peek_delayed(queue, after.as_deref(), listing.left.min(PAGE)).await,
            client,
            &args.target,
        )
        .await?;
        for message in &page.messages {
            let row = DelayedMessage {
                payload: Payload::default(),
                ..delayed_object(queue, message, None)
            };
            listing.add(row, |row| with_field(&row, "state", "delayed"))?;
        }

        after = page.next;
        if after.is_none() {
            break;
        }
    }
    listing.end(view::delayed_table)
}

async fn dead(client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let choice = ChoiceArgs::of(&args.target, None, args.count.map(u64::from));
    let mut dead_letters = DeadLetters::new(&choice);
    let mut listing = Listing::new(args);
    while let Some(page) = dead_letters.next_page(client).await? {
        for found in page {
            listing.add(found.letter(), |letter| {
                with_field(&dead_letter::json(&letter), "state", "dead")
            })?;
        }
    }
    listing.end(|letters| {
        dead_letter::table(
            letters.into_iter().map(|letter| dead_letter::row(letter, None)).collect(),
        )
    })
}

async fn finished(client: &Client, args: &ListArgs) -> Result<(), Failure> {
    let queue = &args.target.queue;
    let [group, outcome, filter] = [&args.target.group, &args.outcome, &args.filter]
        .map(|given| given.clone().unwrap_or_default());
    let list = wire::RecordList {
        queue: queue.clone(),
        group,
        outcome,
        filter,
        ..wire::RecordList::default()
    };
    let mut pages = RecordPages::new(list, args.count.unwrap_or(FINISHED).into());
    let mut output = Output::until_closed();
    let mut contracts = MessageLines::default();
    let mut rows = Vec::new();
    while let Some(records) = pages.next_page(client).await? {
        if !args.json {
            rows.extend(records);
            continue;
        }
        let mut lines = Vec::new();
        for record in &records {
            lines.push(contracts.tracked_line(client, queue, record).await?);
        }
        pages.report.print(&mut output, &lines)?;
    }

    let is_cut = pages.has_more() && args.count.is_none();
    drop(pages);
    if !args.json {
        view::finished_table(&rows).print(&mut output)?;
    }

    output.flush()?;
    if is_cut {
        note(format!("these are the newest {FINISHED}; --count lists more"));
    }
    Ok(())
}
