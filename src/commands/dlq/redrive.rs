//! `qwer-q dlq redrive`.

use clap::Args;
use qwerq::{Client, DeadLetterFilter, RedriveTo, Redriven};
use qwerq_json::{self as json, NestedError};
use qwerq_proto::rate::{self, Pace};
use tokio::time::{Instant, sleep_until};

use super::choice::ChoiceArgs;
use super::sources::Sources;
use crate::broker::{self, BrokerArgs, RevealArg, valid_name};
use crate::commands::router::RouterArgs;
use crate::failure::Failure;
use crate::output::search::SearchReport;
use crate::output::{Output, note, progress};

#[derive(Debug, Args)]
pub(super) struct RedriveArgs {
    /// Send them to this queue instead, for all of its groups
    #[arg(long, value_name = "QUEUE", conflicts_with = "all_groups", value_parser = valid_name)]
    to: Option<String>,
    /// Send them to all groups of their queue, as new messages
    #[arg(long)]
    all_groups: bool,
    /// Rate limit, such as 10/s or 500/m. The command runs until all are sent
    #[arg(long, value_name = "RATE", value_parser = |text: &str| rate::parse(text).map(|_| text.to_owned()))]
    rate: Option<String>,
    /// Print one JSON object: redriven, refused, refusal, unevaluated (with --where)
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    router: RouterArgs,
    #[command(flatten)]
    choice: ChoiceArgs,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(super) async fn run(mut args: RedriveArgs) -> Result<(), Failure> {
    let to = match (&args.to, args.all_groups) {
        (Some(queue), _) => RedriveTo::Queue(queue.clone()),
        (None, true) => RedriveTo::AllGroups,
        (None, false) => RedriveTo::Group,
    };
    let client = args.broker.connect_with(args.reveal).await?;
    let mut sources = Sources::resolve(&client, &mut args.choice, &args.router).await?;
    let queue = args.choice.queue();
    let report = SearchReport::on(progress::spinner("{spinner} redriving ({elapsed}){msg}"));
    let mut redrive = Redrive {
        client: &client,
        to: &to,
        rate: args.rate.as_deref(),
        report: &report,
        resumes_at: Instant::now(),
        total: Redriven::default(),
    };
    let failed_queues = redrive.all(&mut sources).await?;
    let done = redrive.total;
    let searched = report.end();
    if done.redriven + done.refused == 0 && !args.json && !sources.is_router {
        args.choice.note_source(&client, "redrive").await;
    }
    if done.redriven + done.refused == 0
        && sources.is_router
        && let Some(group) = args.choice.filter().group
    {
        note(format!(
            "note: no dead letter of the group {group} matches; `qwer-q dlq list {queue} \
             --router` shows the group of each"
        ));
    }

    let mut output = Output::stdout();
    match args.json {
        true => {
            let refusal =
                done.refusal.as_ref().map(|refusal| NestedError::Text(refusal.to_string()));
            let redriven = done.redriven;
            let refused = done.refused;
            let outcome = json::Redriven {
                redriven,
                refused,
                refusal,
                warnings: done.warnings.clone(),
                next: None,
                wait_ms: None,
                searched,
            };
            output.json(&args.choice.json(&outcome, outcome.searched.as_ref()))?;
        }
        false => output.line(redriven_words(&done, queue, &to))?,
    }
    output.flush()?;
    for warning in &done.warnings {
        note(format!("warning: {warning}"));
    }
    if !failed_queues.is_empty() {
        let failure = Failure::failed(format!("some job types of {queue} were not redriven"));
        return Err(failed_queues.into_iter().fold(failure, Failure::context));
    }
    refused(&done, queue)
}

/// A redrive of one or more queues, which share the rate limit.
struct Redrive<'a> {
    client: &'a Client,
    to: &'a RedriveTo,
    rate: Option<&'a str>,
    report: &'a SearchReport,
    /// When the rate limit allows the next queue to start.
    resumes_at: Instant,
    total: Redriven,
}

impl Redrive<'_> {
    /// Redrives every source. A job type whose request is refused does not stop the others; the
    /// result has a line for each.
    async fn all(&mut self, sources: &mut Sources) -> Result<Vec<String>, Failure> {
        let mut failed_queues = Vec::new();
        while let Some(choice) = sources.next_choice() {
            match self.queue(&choice).await {
                Ok(done) => {
                    sources.count(done.redriven + done.refused);
                    self.add(done);
                }
                Err(qwerq::Error::Refused(refusal)) if sources.is_router => {
                    failed_queues.push(format!("{}: {refusal}", choice.queue()));
                }
                Err(error) => return Err(broker::failure(error, Some(choice.queue()))),
            }
        }
        Ok(failed_queues)
    }

    async fn queue(&mut self, choice: &ChoiceArgs) -> Result<Redriven, qwerq::Error> {
        let report = self.report;
        let watcher = |step: &_| report.step(step);
        let selection = choice.select(self.client, choice.filter()).watch(&watcher);
        let Some(rate) = self.rate else { return selection.redrive(self.to).await };

        if self.resumes_at > Instant::now() {
            // A queue without dead letters is not worth the wait.
            let first = DeadLetterFilter { max: Some(1), ..choice.filter() };
            let page = choice.select(self.client, first).page(0).await;
            if page.is_ok_and(|page| page.letters.is_empty() && page.next_seq.is_none()) {
                return Ok(Redriven::default());
            }
            sleep_until(self.resumes_at).await;
        }

        let began = Instant::now();
        let done = selection.redrive_at(self.to, rate).await?;
        let pace = Pace::parse(rate).expect("the flag was validated");
        self.resumes_at = began + pace.time_for(done.redriven);
        Ok(done)
    }

    fn add(&mut self, done: Redriven) {
        self.total.redriven += done.redriven;
        self.total.refused += done.refused;
        self.total.refusal = self.total.refusal.take().or(done.refusal);
        self.total.warnings.extend(done.warnings);
    }
}

fn redriven_words(done: &Redriven, queue: &str, to: &RedriveTo) -> String {
    let noun = if done.redriven == 1 { "dead letter" } else { "dead letters" };
    let place = match to {
        RedriveTo::Group => "the original group".to_owned(),
        RedriveTo::AllGroups => format!("all groups of {queue}"),
        RedriveTo::Queue(to) => format!("queue {to}"),
    };
    format!("redrove {} {noun} of {queue} to {place}", done.redriven)
}

/// Fails if any dead letters were refused, with the first refusal as context.
fn refused(done: &Redriven, queue: &str) -> Result<(), Failure> {
    if done.refused == 0 {
        return Ok(());
    }
    let noun = if done.refused == 1 { "dead letter stays" } else { "dead letters stay" };
    let failure =
        Failure::failed(format!("{} {noun}, because the broker refused the redrive", done.refused));
    let failure = match &done.refusal {
        Some(refusal) => failure.context(format!("the first: {refusal}")),
        None => failure,
    };
    Err(failure.next_step(format!(
        "`qwer-q dlq peek -q {queue}` shows them; purge them, or redrive them --to another queue"
    )))
}
