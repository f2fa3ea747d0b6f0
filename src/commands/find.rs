//! `qwer-q find`: searches all queues and message states for an id or a value, and prints a
//! timeline of the matches.

use std::collections::BTreeSet;
use std::time::SystemTime;

use clap::Args;
use qwerq::{Client, ErrorCode, QueueInfo};
use qwerq_json::{Event, Findings, TrackedMessage};
use qwerq_proto::{FIND_VALUE_BYTES_MAX, excerpt, wire};
use qwerq_text::quantity::{self, counted};

use super::message::view::cut;
use crate::broker::setup::pipelined;
use crate::broker::{self, BrokerArgs, RevealArg};
use crate::failure::Failure;
use crate::input::time;
use crate::output::message_json::MessageLines;
use crate::output::table::{Overflow, Table};
use crate::output::{Output, note};

/// Maximum characters of a payload or a result in the timeline.
const PAYLOAD_CHARS: usize = 120;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Searches by message id, and by the queue's --find-by field or, \
    if there is none, the ordering key. Finished messages are found only in queues with \
    --keep-finished. Times are in UTC. If nothing matches, the exit code is 1.

Examples:
  qwer-q find 4711
  qwer-q find 01KBM2Q8ZC3F8H4T0V5W6X7Y8Z -q orders
  qwer-q find 4711 --json | jq -r '[.queue, .group, .state] | @tsv'";

#[derive(Debug, Args)]
pub(crate) struct FindArgs {
    /// A message id, an exact field value, or an ordering key
    #[arg(value_name = "VALUE", allow_negative_numbers = true, value_parser = parse_value)]
    value: String,
    /// Look only in this queue [default: all that the token can view]
    #[arg(short, long, value_name = "QUEUE", value_parser = broker::valid_name)]
    queue: Option<String>,
    /// Maximum number of messages per queue, newest first
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    count: u32,
    /// Print one JSON object per message and group
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

fn parse_value(text: &str) -> Result<String, String> {
    match text.len() {
        0 => Err("it is empty; write an id, the value of a field, or an ordering key".to_owned()),
        1..=FIND_VALUE_BYTES_MAX => Ok(text.to_owned()),
        _ => Err(format!("it is longer than {FIND_VALUE_BYTES_MAX} bytes")),
    }
}

pub(crate) fn run(args: FindArgs) -> Result<(), Failure> {
    broker::block_on(find(args))
}

async fn find(args: FindArgs) -> Result<(), Failure> {
    let client = args.broker.connect_with(args.reveal).await?;
    let queues = queues(&client, args.queue.as_deref()).await?;
    let (found, notes) = search(&client, &queues, &args).await?.end();
    if found.is_empty() {
        return Err(not_found(&args.value, &queues, notes));
    }

    let mut contracts = MessageLines::default();
    let mut messages = Vec::new();
    for (queue, tracked) in found {
        let object = contracts.tracked(&client, &queue, &tracked).await?;
        messages.push((tracked, object));
    }

    let mut output = Output::stdout();
    if args.json {
        for (_, object) in &messages {
            output.json(object)?;
        }
    } else {
        timeline(&messages).print(&mut output)?;
    }

    output.flush()?;
    notes.iter().for_each(note);
    Ok(())
}

async fn queues(client: &Client, only: Option<&str>) -> Result<Vec<QueueInfo>, Failure> {
    if let Some(queue) = only {
        return Ok(vec![
            client.queue_info(queue).await.map_err(|error| broker::failure(error, Some(queue)))?,
        ]);
    }
    // Unlike the plain list, this one omits the queues that the token may only monitor.
    let mut queues = client.list_queues_with_setup().await?.queues;
    let names: BTreeSet<String> = queues.iter().map(|queue| queue.name.clone()).collect();
    queues.retain(|queue| Findings::searches(&queue.name, |source| names.contains(source)));
    Ok(queues)
}

async fn search(
    client: &Client,
    queues: &[QueueInfo],
    args: &FindArgs,
) -> Result<Findings, Failure> {
    let request = |queue: &QueueInfo| wire::Find {
        queue: queue.name.clone(),
        value: args.value.clone(),
        max: args.count,
    };
    let requests: Vec<_> = queues.iter().map(request).collect();
    let mut findings = Findings::default();
    for (queue, reply) in
        queues.iter().zip(pipelined(requests.iter().map(|request| client.find(request))).await)
    {
        match reply {
            Ok(found) => findings.add(queue, found),
            // The queue was deleted after the listing.
            Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => {}
            Err(error) => return Err(broker::failure(error, Some(&queue.name))),
        }
    }
    Ok(findings)
}

fn not_found(value: &str, queues: &[QueueInfo], notes: Vec<String>) -> Failure {
    let place = match queues {
        [] => {
            return Failure::failed(
                "message-not-found: the broker has no queue that the token can view",
            );
        }
        [only] => format!("queue {}", only.name),
        _ => counted(queues.len() as u64, "queue", "queues"),
    };
    let failure = Failure::failed(format!(
        "message-not-found: nothing in {place} matches `{}`",
        excerpt(value)
    ));
    notes.into_iter().fold(failure, Failure::context).next_step(
        "`qwer-q peek QUEUE --where EXPRESSION` searches other fields, also with --finished",
    )
}

/// Builds a table with a row for each publish, failed attempt and state, ordered by time.
fn timeline(messages: &[(wire::Tracked, TrackedMessage)]) -> Table {
    let mut rows = Vec::new();
    let mut published = BTreeSet::new();
    for (tracked, object) in messages {
        let published_at_ms = tracked.message.as_ref().map_or(0, |message| message.published_at_ms);
        // The groups of a queue share a publish.
        if published.insert((&object.queue, &object.id, published_at_ms)) {
            let payload = match object.payload_left_out {
                true => format!("(a payload of {})", quantity::bytes(object.payload_bytes)),
                false => cut(&object.payload.words(), PAYLOAD_CHARS),
            };
            rows.push((
                Some(published_at_ms),
                object,
                None,
                format!("published {} {payload}", object.id),
            ));
        }

        rows.extend(
            Event::all(tracked)
                .into_iter()
                .map(|event| (event.at_ms, object, object.group.as_deref(), event.text)),
        );
        if let Some(result) = &object.result {
            rows.push((
                tracked.ended_at_ms,
                object,
                object.group.as_deref(),
                format!("result {}", cut(&result.words(), PAYLOAD_CHARS)),
            ));
        }
    }

    // The broker's clock may be ahead of the local one, and a current state must not sort before
    // its publish.
    let now_ms =
        published.iter().map(|(.., at_ms)| *at_ms).fold(time::to_ms(SystemTime::now()), u64::max);
    rows.sort_by_key(|(at_ms, ..)| at_ms.unwrap_or(now_ms));
    let overflow = [
        ("EVENT", Overflow::KeepStart(60)),
        ("POSITION", Overflow::Hide),
        ("EVENT", Overflow::KeepStart(36)),
    ];
    let mut table =
        Table::new(&["TIME", "QUEUE", ">POSITION", "GROUP", "EVENT"]).with_overflow(&overflow);
    for (at_ms, object, group, text) in rows {
        let at = at_ms.map_or_else(|| "now".to_owned(), time::to_the_second);
        let seq = object.seq.map(|seq| seq.to_string());
        table.row(vec![
            at,
            object.queue.clone(),
            seq.unwrap_or_else(|| "-".to_owned()),
            group.unwrap_or("-").to_owned(),
            text,
        ]);
    }
    table
}
