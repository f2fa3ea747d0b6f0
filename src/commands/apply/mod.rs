//! `qwer-q apply`: makes a broker match qwerq.toml.
//!
//! `wanted` parses the file's values, and `history` finds what has left the file. `plan` turns the
//! differences from the broker into one edit for each queue. `define` sends the edits as a dry run,
//! and `check` decides which of the broker's objections stop the run. Only then are they sent again.
//! `report` prints the result, and `offline` runs the same validation without a broker.

mod at_start;
mod check;
mod conversion;
mod define;
mod drift;
mod force;
mod history;
pub(super) mod in_development;
mod mistakes;
pub(super) mod offline;
mod plan;
mod print_options;
mod record;
mod registry;
mod repeats;
mod report;
mod wanted;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use qwerq::Client;
use qwerq::Reveal;
use qwerq_codegen::config::CONFIG;
use qwerq_proto::name;
use qwerq_text::quantity::counted;

pub(super) use self::at_start::StartFile;
use self::check::{Check, Review};
use self::force::Force;
use self::history::History;
use self::mistakes::Mistakes;
pub(super) use self::plan::BACKLOG_ADVICE;
use self::plan::{Plan, Run, TakeOver, Undeclared};
use self::registry::Registry;
use self::report::Report;
pub(super) use self::report::annotation;
use crate::broker::downloads::Downloads;
use crate::broker::setup::{self, Found};
use crate::broker::{self, BrokerArgs};
use crate::commands::r#gen::inference;
use crate::commands::r#gen::repository;
use crate::failure::Failure;
use crate::output::annotation::Where;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str =
    "The whole file is checked before anything changes. A change that \
    would break a known client, or delete or strand stored messages, is refused without --force. \
    Options, filters and schedules that have left the file are removed. Those that were made by \
    hand are listed, and stay without --prune. No queue or group is deleted.

Exit codes: 0 the broker matches the file, 1 failed or refused, 2 usage error or invalid file, 3 \
    cannot reach the broker, 4 with --dry-run: something differs. With --check, 0 means that \
    nothing would break, and 1 that something would.

Examples:
  qwer-q apply
  qwer-q apply --dry-run                        # show what would change
  qwer-q apply --check --annotations github     # in a pull request
  qwer-q apply --prune                          # also reset manual settings
  qwer-q apply --force orders                   # an intended break
  qwer-q apply --take-over orders               # become its owner";

/// Maximum number of times to plan when other clients change the same queues concurrently.
const PLANS_MAX: usize = 8;

/// The remedy for an interrupted run. Until it is finished, the broker may not know that the changes
/// are the file's.
const RUN_AGAIN: &str = "run `qwer-q apply` again before you change the file";

#[derive(Debug, Args)]
pub(crate) struct ApplyArgs {
    /// File that declares the queues
    #[arg(long, value_name = "FILE", default_value = CONFIG)]
    config: PathBuf,
    /// Print the plan without applying it; exit with 4 if there are changes
    #[arg(long)]
    dry_run: bool,
    /// Change nothing; exit with 1 if `apply` would refuse the file. Needs only the `check`
    /// permission
    #[arg(long, conflicts_with = "dry_run")]
    check: bool,
    /// For declared queues, also remove the options, filters and schedules that were made by hand
    #[arg(long)]
    prune: bool,
    /// Accept the harm that the file does to this queue; * is a wildcard. Can be repeated
    #[arg(long, value_name = "QUEUE")]
    force: Vec<String>,
    /// Give this queue or router to the file's `owner`, with the groups that the file declares on
    /// it; * is a wildcard. Can be repeated
    #[arg(long, value_name = "QUEUE")]
    take_over: Vec<String>,
    /// Also print CI annotations that mark the affected lines in a pull request
    #[arg(long, value_enum, value_name = "WHERE", conflicts_with = "json")]
    annotations: Option<Where>,
    /// Print one JSON object per change or error
    #[arg(long)]
    json: bool,
    /// Only print the declared options, without a broker
    #[arg(long, hide = true, conflicts_with_all = ["json", "annotations"])]
    print_options: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: &ApplyArgs) -> Result<(), Failure> {
    let mut report = Report::new(args);
    let queues = read(&args.config, &mut report)?;
    if args.print_options {
        return print_options::run(&queues);
    }

    let required = inference::required_fields(&args.config)?;
    let take_over = TakeOver(&args.take_over);
    take_over.check(&queues)?;

    broker::block_on(async {
        let client = args.broker.connect_with(Reveal::IfPermitted).await?;
        let downloads = Downloads::with_sources(&client);
        let run = Run {
            forced: Force(&args.force),
            take_over,
            has_token: args.broker.has_token(),
            is_dry: args.dry_run || args.check,
            is_check: args.check,
            prunes: args.prune,
            ..Run::new(Registry::Live(&downloads), &required)
        };
        apply(&args.broker, &client, &run, &queues, &mut report).await
    })
}

fn read(config: &Path, report: &mut Report) -> Result<Vec<wanted::Queue>, Failure> {
    let file = config.display();
    let wrong = || Failure::usage(format!("{file} is invalid; nothing is changed"));
    let mut repository =
        repository::read(config).map_err(|found| report.mistakes(&found, wrong()))?;
    if repository.files.iter().all(|config| config.queues().is_empty()) {
        let what = if repository.files.is_empty() {
            format!("there is no {file}")
        } else {
            format!("{file} declares no queue")
        };
        return Err(Failure::usage(what).next_step(
            "write `[[queue]]` and `name = \"orders\"` there, or \
                let `qwer-q export` write the file",
        ));
    }

    repository.compile(|found| {
        report.mistakes(
            found,
            Failure::failed("the contracts cannot be compiled; nothing is changed"),
        )
    })?;
    report.folders.clone_from(&repository.folders);
    let mut mistakes = Mistakes::default();
    let queues = wanted::queues(&repository, &mut mistakes);
    if mistakes.is_empty() { Ok(queues) } else { Err(report.mistakes(&mistakes.sorted(), wrong())) }
}

/// Checks the file, and then changes the broker unless the run is dry.
async fn apply(
    broker: &BrokerArgs,
    client: &Client,
    run: &Run<'_>,
    queues: &[wanted::Queue],
    report: &mut Report,
) -> Result<(), Failure> {
    let mut first = None;
    for _ in 0..PLANS_MAX {
        let found = &read_broker(client, queues).await?;
        run.forced.check(queues, found)?;
        let history = &History::read(run, queues, found, false);
        let mut queues = queues.to_vec();
        for queue in &mut queues {
            queue.recorded = history.recorded(&queue.name);
            queue.is_rollback = history.rolls_back(&queue.name);
        }
        let check = Check { client, run, queues: &queues, found, history };
        let consequence = if first.is_none() {
            "nothing is changed"
        } else {
            "another client changed the broker during this run"
        };
        let Some(review) = check.pass(report, consequence).await? else { continue };
        if first.is_none() {
            report.plans(&review.plans)?;
            report.accepted(&review.accepted, &review.plans)?;
        }
        if run.is_dry {
            return conclude_dry(run, &review, report);
        }

        let is_done = execute(run, &review.plans, found).await?;
        let first = first.get_or_insert(review);
        if is_done {
            let client = record(broker, client, history, first).await.map_err(|failure| {
                failure.context("the changes were made, but are not recorded").next_step(RUN_AGAIN)
            })?;
            report.summary(&match count_changes(&first.plans) {
                0 => unchanged(&report.config, &first.plans),
                count => format!("made {}", counted(count, "change", "changes")),
            })?;
            return Ok(client.close().await?);
        }
    }
    Err(contended())
}

/// Records the file after its changes, and returns the client that did it.
///
/// Without the record, a revert of the file would not remove what this run has added. So a lost
/// connection, as in a failover, is replaced once.
async fn record(
    broker: &BrokerArgs,
    client: &Client,
    history: &History<'_>,
    review: &Review,
) -> Result<Client, Failure> {
    let skipped = BTreeSet::new();
    let write = async |client: Client| {
        history.write(&client, &review.plans, &review.forced, &skipped).await.map(|()| client)
    };
    match write(client.clone()).await {
        Err(error) if error.is_retryable() || matches!(error, qwerq::Error::Closed) => {
            Ok(write(broker.connect().await?).await?)
        }
        written => Ok(written?),
    }
}

/// Ends a run that changes nothing.
fn conclude_dry(run: &Run<'_>, review: &Review, report: &mut Report) -> Result<(), Failure> {
    let count = count_changes(&review.plans);
    let changes = counted(count, "change", "changes");
    if run.is_check {
        let except = if review.accepted.is_empty() { "" } else { ", apart from the warnings" };
        let verdict = format!("{changes}; nothing that the broker knows would break{except}");
        return report.summary(&verdict);
    }
    if count > 0 {
        let failure =
            Failure::differs(format!("the broker differs from {} by {changes}", report.config));
        return Err(failure.next_step(if run.prunes {
            "run `qwer-q apply --prune` without --dry-run"
        } else {
            "run `qwer-q apply` without --dry-run"
        }));
    }

    report.summary(&unchanged(&report.config, &review.plans))
}

fn count_changes(plans: &[Plan]) -> u64 {
    plans.iter().map(|plan| plan.changes.len() as u64).sum()
}

/// Makes the changes. Returns `false` if another client has changed one of their queues meanwhile.
async fn execute(run: &Run<'_>, plans: &[Plan], found: &Found) -> Result<bool, Failure> {
    let verdicts = define::send(run, plans, found, false).await.map_err(|error| {
        broker::failure(error, None).context(format!("completed changes are kept; {RUN_AGAIN}"))
    })?;
    Ok(verdicts.is_some())
}

fn contended() -> Failure {
    Failure::failed("other clients keep changing the queues of this file")
        .next_step("run `qwer-q apply` again")
}

/// Returns the summary line for a run without changes.
fn unchanged(file: &str, plans: &[Plan]) -> String {
    let mut undeclared = plans.iter().flat_map(|plan| &plan.undeclared).peekable();
    let has_kept = plans
        .iter()
        .any(|plan| !plan.kept.is_empty() || plan.has_unnamed_mode || plan.leftover.is_some());
    if undeclared.peek().is_none() && !has_kept {
        return format!("the broker matches {file}; nothing to change");
    }
    let advice = if plans.iter().any(|plan| plan.skips_pruning) {
        "; --prune has skipped the settings of a queue that may be another team's"
    } else if undeclared.any(Undeclared::can_be_pruned) {
        "; --prune resets options, and removes filters and schedules"
    } else {
        ""
    };
    format!("nothing to change, but the broker has more than {file} names{advice}")
}

/// Reads the broker's state. The file's queues and their `.dlq` queues are the selected ones.
async fn read_broker(client: &Client, queues: &[wanted::Queue]) -> Result<Found, Failure> {
    let names: BTreeSet<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let wants = |queue: &str| names.contains(queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue));
    let mut found = setup::read(client, wants).await?;
    found.defaults.groups = Some(plan::DEFAULT_GROUPS.to_owned());
    Ok(found)
}

fn take_mistakes(plans: &mut [Plan]) -> Mistakes {
    let mut mistakes = Mistakes::default();
    for plan in plans {
        mistakes.append(std::mem::take(&mut plan.mistakes));
    }
    mistakes
}
