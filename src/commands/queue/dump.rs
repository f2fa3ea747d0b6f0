//! `qwer-q queue dump`: writes a queue's messages to stdout, page by page. `dump_file.rs` defines
//! the format, and `load.rs` reads it.

use std::collections::HashSet;

use clap::Args;
use indicatif::ProgressBar;
use qwerq::{Client, QueueInfo, StoredMessage, StoredPage};
use serde::Serialize;

use super::dump_file::{End, Entry, Head, put_line};
use super::dump_payloads::Payloads;
use super::messages;
use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::output::{self, Output, progress};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The dump contains the messages that are in the queue when it \
    starts, including delayed and in-flight ones. Stop publishers and consumers first.

Examples:
  qwer-q queue dump orders > orders.jsonl
  qwer-q queue dump orders --group billing > billing.jsonl
  qwer-q queue dump orders --bodies | jq -cf v2.jq | qwer-q queue load orders.v2
  qwer-q queue dump orders -b old:9876 | qwer-q queue load orders -b new:9876";

#[derive(Debug, Args)]
#[command(mut_arg(
    "group",
    group_help("Leave out the messages that this consumer group has settled")
))]
pub(super) struct DumpArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// Write each payload as a JSON `body`, decoded with the contract version that accepted it
    #[arg(long)]
    bodies: bool,
    /// Also write the messages that some groups have settled. A load delivers them to all groups
    #[arg(long, conflicts_with = "group")]
    all: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(args: DumpArgs) -> Result<(), Failure> {
    let client = args.broker.connect().await?;
    let queue = &*args.target.queue;
    let group = args.target.group.as_deref();
    let failure = |error| broker::failure(error, Some(queue));
    if group.is_none() && !args.all {
        check_none_is_settled(&client.queue_info(queue).await.map_err(failure)?)?;
    }
    let mut file = DumpFile {
        count: 0,
        payloads: Payloads::new(&client, queue, args.bodies),
        progress: progress::counter("{spinner} {human_pos} messages, {per_sec}", true),
    };
    let first = client.dump(queue, group, None).await.map_err(failure)?;
    let mut warnings = file.copy(&client, queue, group, first).await?;
    write_line(&End { end_of_dump: file.count, contracts: file.payloads.contracts() }).await?;
    warnings.extend(file.payloads.warnings());
    file.progress.finish_and_clear();
    for warning in &warnings {
        output::note(format!("warning: {warning}"));
    }
    Ok(())
}

/// Refuses a queue with messages that a group has settled, because a load would repeat them.
fn check_none_is_settled(info: &QueueInfo) -> Result<(), Failure> {
    let stored = info.depth - info.delayed;
    let Some(ahead) = info.groups.iter().find(|group| group.lag < stored) else { return Ok(()) };
    let group = &ahead.name;
    Err(Failure::failed(format!(
        "the group {group} has settled {} of `{}`, and would receive them again after a load",
        messages(stored - ahead.lag),
        info.name
    ))
    .next_step(format!("add --group {group} to leave them out, or --all to dump them too")))
}

/// Writes a dump to stdout.
struct DumpFile {
    count: u64,
    payloads: Payloads,
    progress: ProgressBar,
}

impl DumpFile {
    /// Writes `page` and the pages after it. Returns warnings for the user.
    async fn copy(
        &mut self,
        client: &Client,
        queue: &str,
        group: Option<&str>,
        mut page: StoredPage,
    ) -> Result<Vec<String>, Failure> {
        write_line(&Head::new(queue)).await?;
        let mut sets = Sets::default();
        while let Some(cursor) = page.next {
            // The broker reads the next page while this one is encoded and written.
            let add = async {
                // This lets the connection send the request first.
                tokio::task::yield_now().await;
                self.add(client, queue, &mut sets, page.messages).await
            };
            let (next, added) = tokio::join!(client.dump(queue, group, Some(&cursor)), add);
            added?;
            page = next.map_err(|error| cut(error, queue))?;
        }
        self.add(client, queue, &mut sets, page.messages).await?;

        let later = format!(
            "the dump lacks {} that arrived in the queue while it ran",
            messages(page.later)
        );
        Ok((page.later > 0).then_some(later).into_iter().collect())
    }

    /// Writes the messages of one page.
    async fn add(
        &mut self,
        client: &Client,
        queue: &str,
        sets: &mut Sets,
        page: Vec<StoredMessage>,
    ) -> Result<(), Failure> {
        let failure = |error| cut(error, queue);
        let mut text = String::new();
        for stored in sets.in_order(client, queue, page).await.map_err(failure)? {
            let body = self.payloads.body(&stored.message).await.map_err(failure)?;
            put_line(&mut text, &Entry::of_stored(stored, body));
            self.count += 1;
        }
        self.progress.set_position(self.count);
        write(text).await
    }
}

/// Tracks the fan-in messages that wait for parts in the dumped queue, by id and delay key. A load
/// can only attach a part to a message that already exists, so the dump must list such a message
/// before its first part.
#[derive(Default)]
struct Sets {
    /// The fan-in messages that are already dumped, or that a part has referenced.
    known: HashSet<(Vec<u8>, String)>,
    /// The fan-in messages that were dumped early, and must be skipped at their own position.
    early: HashSet<(Vec<u8>, String)>,
}

impl Sets {
    /// Returns a page's messages, with each fan-in message moved before its first part, and without
    /// those that were dumped early.
    async fn in_order(
        &mut self,
        client: &Client,
        queue: &str,
        page: Vec<StoredMessage>,
    ) -> Result<Vec<StoredMessage>, qwerq::Error> {
        let name = |stored: &StoredMessage| {
            (
                stored.message.id.as_bytes().to_vec(),
                stored.message.delay_key.clone().unwrap_or_default(),
            )
        };
        let mut ordered = Vec::with_capacity(page.len());
        for stored in page {
            if stored.due_at.is_some() && self.early.remove(&name(&stored)) {
                continue;
            }
            self.known.extend(stored.parts.is_some().then(|| name(&stored)));
            let at = ordered.len();
            ordered.push(stored);

            // A waiting message may be a part too.
            while let Some(part) = ordered[at].part.as_ref().filter(|part| part.queue.is_empty()) {
                let named = (part.id.to_vec(), part.delay_key.clone());
                if !self.known.insert(named.clone()) {
                    break;
                }
                let Some(waiting) = client
                    .peek_delay_key(queue, &named.1)
                    .await?
                    .filter(|waiting| name(waiting) == named)
                else {
                    break;
                };
                self.early.insert(named);
                ordered.insert(at, waiting);
            }
        }
        Ok(ordered)
    }
}

async fn write_line(line: &impl Serialize) -> Result<(), Failure> {
    let mut text = String::new();
    put_line(&mut text, line);
    write(text).await
}

/// Writes on another thread, so that the connection stays alive however slow the reader is.
async fn write(text: String) -> Result<(), Failure> {
    let write = move || {
        let mut output = Output::until_closed();
        output.bytes(text.as_bytes())?;
        output.flush()
    };
    let written = tokio::task::spawn_blocking(write).await.expect("writing does not panic");
    if written.as_ref().is_err_and(Failure::is_silent) {
        output::note("warning: stdout was closed, so the dump is incomplete; create a new one");
    }
    written
}

fn cut(error: qwerq::Error, queue: &str) -> Failure {
    broker::failure(error, Some(queue))
        .context("the dump is incomplete and has no end mark")
        .next_step("create a new dump")
}
