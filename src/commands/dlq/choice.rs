//! Flags that select dead letters, and paginated reading of the selection.

use std::time::SystemTime;

use clap::Args;
use qwerq::{Client, DeadLetterFilter, DeadLetterKind, DeadLetterSelection, MessageId, Peeked};
use qwerq_core::dispatch::Reason;
use qwerq_json::Searched;
use qwerq_proto::name::DLQ_SUFFIX;
use qwerq_proto::{OWN_DLQ_BASE, queue_option};
use qwerq_text::shell_word;
use serde::Serialize;
use serde_json::{Value, json};

use super::dead_letter::DeadLetter;
use crate::broker;
use crate::failure::Failure;
use crate::input::queue_arg::{QueueAndGroupArgs, group_help};
use crate::input::{filter, setting, time};
use crate::output::search::SearchReport;
use crate::output::{self, Output};

/// Dead letters per request.
const PAGE: u64 = 256;

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Dead letter selection")]
#[command(mut_arg("group", group_help("Only dead letters of this consumer group")))]
pub(crate) struct ChoiceArgs {
    #[command(flatten)]
    target: QueueAndGroupArgs,
    /// Only the message with this id
    #[arg(long, value_name = "ID")]
    id: Option<MessageId>,
    #[arg(long, value_name = "REASON", help = reason_help(), value_parser = parse_reason)]
    reason: Option<String>,
    /// Only dead letters with this kind of error, as `dlq list --by-error` prints it; <*> stands
    /// for any number or id
    #[arg(long, value_name = "KIND", allow_hyphen_values = true)]
    error: Option<String>,
    /// Only dead letters whose payload matches this CEL expression
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = filter::parse)]
    expression: Option<String>,
    /// Only dead letters since this time: 2026-12-01T08:00:00Z, or 10m for the last ten minutes
    #[arg(long, value_name = "T", value_parser = time::parse_past)]
    since: Option<SystemTime>,
    /// Only dead letters before this time: 2026-12-01T08:00:00Z, or 30d for those older than thirty
    /// days
    #[arg(long, value_name = "T", value_parser = time::parse_past)]
    until: Option<SystemTime>,
    /// Maximum number of dead letters, oldest first
    #[arg(short = 'n', long = "count", value_name = "N", value_parser = setting::count::<u64>)]
    count: Option<u64>,
    /// Selects `QUEUE.dlq` even though the queue is configured with another dead letter queue.
    #[arg(skip)]
    means_own: bool,
}

fn reason_help() -> String {
    format!("Only dead letters with this reason: {}", Reason::ALL.map(Reason::word).join(", "))
}

fn parse_reason(text: &str) -> Result<String, String> {
    setting::one_of(text, &Reason::ALL.map(Reason::word))
}

impl ChoiceArgs {
    /// The dead letters of a queue or one of its groups: those with `id` if it is given, and at
    /// most `count`.
    pub(crate) fn of(
        target: &QueueAndGroupArgs,
        id: Option<MessageId>,
        count: Option<u64>,
    ) -> ChoiceArgs {
        let target = target.clone();
        ChoiceArgs {
            target,
            id,
            count,
            reason: None,
            error: None,
            expression: None,
            since: None,
            until: None,
            means_own: false,
        }
    }

    /// Returns the same selection in another queue, with another limit.
    pub(super) fn in_queue(&self, queue: String, count: Option<u64>) -> ChoiceArgs {
        let target = QueueAndGroupArgs { queue, group: self.target.group.clone() };
        ChoiceArgs { target, count, ..self.clone() }
    }

    /// Returns the source queue. Naming `QUEUE.dlq` is the same as naming `QUEUE`.
    pub(super) fn queue(&self) -> &str {
        self.target.queue.strip_suffix(DLQ_SUFFIX).unwrap_or(&self.target.queue)
    }

    /// Resolves the name `QUEUE.dlq`. Lookup errors are left for the actual request to report.
    pub(super) async fn resolve(&mut self, client: &Client) {
        if self.target.queue.ends_with(DLQ_SUFFIX) {
            let options = client.queue_info(self.queue()).await.ok().and_then(|info| info.options);
            self.means_own =
                options.is_some_and(|options| queue_option::dead_letter_queue(&options).is_some());
        }
    }

    /// Returns the queue name to send to the broker.
    pub(super) fn selected_queue(&self) -> &str {
        if self.means_own { &self.target.queue } else { self.queue() }
    }

    pub(crate) fn dead_letter_queue(&self) -> String {
        format!("{}{DLQ_SUFFIX}", self.queue())
    }

    /// Returns the queue that the broker searches first: the one in the option `dead_letter_queue`,
    /// or else `QUEUE.dlq`.
    async fn storing_queue(&self, client: &Client) -> String {
        let options = client
            .queue_info(self.selected_queue())
            .await
            .ok()
            .and_then(|info| info.options)
            .unwrap_or_default();
        match queue_option::dead_letter_queue(&options) {
            Some(named) if client.queue_info(named).await.is_ok() => named.to_owned(),
            _ => self.dead_letter_queue(),
        }
    }

    /// Returns how many dead letters remain in `QUEUE.dlq`, if the command targets a configured
    /// dead letter queue and any remain.
    pub(super) async fn kept_in_own_dlq(&self, client: &Client) -> Option<u64> {
        let own = self.dead_letter_queue();
        if self.storing_queue(client).await == own {
            return None;
        }
        let depth = client.queue_info(&own).await.ok()?.depth;
        (depth > 0).then_some(depth)
    }

    pub(super) fn filter(&self) -> DeadLetterFilter {
        DeadLetterFilter {
            group: self.target.group.clone(),
            id: self.id,
            reason: self.reason.clone(),
            since: self.since,
            until: self.until,
            max: self.count,
        }
    }

    /// Selects the dead letters that match `filter`, `--error` and `--where`.
    pub(super) fn select<'a>(
        &'a self,
        client: &'a Client,
        filter: DeadLetterFilter,
    ) -> DeadLetterSelection<'a> {
        let mut selection = client.select_dead_letters(self.selected_queue(), &filter);
        if let Some(error) = &self.error {
            selection = selection.error(error);
        }
        if let Some(expression) = &self.expression {
            selection = selection.matching(expression);
        }
        selection
    }

    /// Returns the `--json` output of a redrive or purge. With `--where`, `unevaluated` is repeated
    /// outside `searched` for backward compatibility.
    pub(super) fn json(&self, outcome: &impl Serialize, searched: Option<&Searched>) -> Value {
        match self.expression {
            Some(_) => output::with_field(
                outcome,
                "unevaluated",
                searched.map_or(0, |searched| searched.unevaluated),
            ),
            None => json!(outcome),
        }
    }

    /// The arguments that select one kind among these dead letters, quoted for a shell.
    pub(super) fn arguments_for(&self, kind: &DeadLetterKind) -> String {
        let flags = [
            ("-g", self.target.group.clone()),
            ("--id", self.id.map(|id| id.to_string())),
            ("--where", self.expression.clone()),
            ("--since", self.since.map(time::format)),
            ("--until", self.until.map(time::format)),
            ("-n", self.count.map(|_| kind.count.to_string())),
            ("--reason", Some(kind.reason.clone())),
            ("--error", Some(kind.error.clone())),
        ];
        let given = flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!(" {flag} {}", shell_word(&value?))));
        std::iter::once(self.selected_queue().to_owned()).chain(given).collect()
    }

    /// After an empty result, prints a hint if the named queue holds other queues' dead letters.
    pub(super) async fn note_source(&self, client: &Client, verb: &str) {
        let queue = self.queue();
        let first = client.peek(queue, 0, 1).await.unwrap_or_default();
        if let Some(source) =
            first.first().and_then(|first| first.headers.get("qwerq-source-queue"))
        {
            output::note(format!(
                "{queue} holds dead letters of other queues; name their source, as in `qwer-q dlq \
                 {verb} {source}`"
            ));
        }
    }

    /// Describes the selection for a confirmation prompt.
    pub(super) fn words(&self) -> &'static str {
        let all = DeadLetterFilter::default();
        if self.filter() == all && self.error.is_none() && self.expression.is_none() {
            "all dead letters"
        } else {
            "the selected dead letters"
        }
    }
}

/// A paginated reader of the selected dead letters, oldest first.
pub(crate) struct DeadLetters<'a> {
    choice: &'a ChoiceArgs,
    /// The position at which the next page starts, or `None` after the last page.
    from_seq: Option<u64>,
    left: u64,
    /// The queue that the broker searches first, once it is known.
    storing_queue: Option<String>,
    report: SearchReport,
}

impl<'a> DeadLetters<'a> {
    pub(crate) fn new(choice: &'a ChoiceArgs) -> DeadLetters<'a> {
        DeadLetters {
            choice,
            from_seq: Some(0),
            left: choice.count.unwrap_or(u64::MAX),
            storing_queue: None,
            report: SearchReport::new(),
        }
    }

    /// Hides the progress of the search while `lines` are printed.
    pub(super) fn print(&self, output: &mut Output, lines: &[String]) -> Result<(), Failure> {
        self.report.print(output, lines)
    }

    /// Fetches the next page, or returns `None` at the end. A page may be empty.
    pub(crate) async fn next_page(
        &mut self,
        client: &Client,
    ) -> Result<Option<Vec<DeadLetter>>, Failure> {
        let Some(from_seq) = self.from_seq.filter(|_| self.left > 0) else {
            return Ok(None);
        };
        let filter = DeadLetterFilter { max: Some(self.left.min(PAGE)), ..self.choice.filter() };
        let page = self
            .choice
            .select(client, filter)
            .watch(&|step| self.report.step(step))
            .page(from_seq)
            .await;
        let page = page.map_err(|error| broker::failure(error, Some(self.choice.queue())))?;
        self.left =
            self.left.saturating_sub(u64::try_from(page.letters.len()).expect("a page is small"));

        // A search has read beyond its last match, and must not count those dead letters twice.
        let after_last = page
            .letters
            .last()
            .filter(|_| self.choice.expression.is_none())
            .map(|last| last.seq + 1);
        self.from_seq = page.next_seq.or(after_last);
        let storing_queue = match self.storing_queue.take() {
            Some(storing_queue) => storing_queue,
            None => self.choice.storing_queue(client).await,
        };
        let dead_letter = |mut message: Peeked| {
            let queue = if message.seq < OWN_DLQ_BASE {
                storing_queue.clone()
            } else {
                self.choice.dead_letter_queue()
            };
            message.seq %= OWN_DLQ_BASE;
            DeadLetter { queue, message }
        };
        let dead_letters = page.letters.into_iter().map(dead_letter).collect();
        self.storing_queue = Some(storing_queue);
        Ok(Some(dead_letters))
    }
}
