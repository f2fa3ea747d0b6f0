//! `qwer-q apply`: makes a broker match qwerq.toml.
//!
//! `wanted` parses the file's values, and `history` finds what has left the file. `plan` compares
//! each queue with the broker and validates the final state, and `check` looks for the clients and
//! messages that this would harm. Only then does `steps` change the broker. `report` prints the
//! result, and `offline` runs the same validation without a broker.

mod at_start;
mod check;
mod conversion;
mod dead_letter_queues;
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
mod relinking;
mod repeats;
mod report;
mod steps;
mod wanted;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::Args;
use qwerq::Client;
use qwerq::Reveal;
use qwerq_broker::{SCHEDULES_BYTES_MAX, SCHEDULES_MAX};
use qwerq_codegen::config::CONFIG;
use qwerq_proto::{name, size};
use qwerq_text::quantity::counted;

pub(super) use self::at_start::StartFile;
use self::check::{Check, Review};
use self::force::Force;
use self::history::History;
use self::mistakes::Mistakes;
pub(super) use self::plan::BACKLOG_ADVICE;
use self::plan::{Action, Kind, Plan, Run, TakeOver, Undeclared};
use self::registry::Registry;
use self::report::Report;
pub(super) use self::report::annotation;
use crate::broker::setup::{self, Found, pipelined};
use crate::broker::{self, BrokerArgs};
use crate::commands::r#gen::inference::{self, RequiredFields};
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
    /// Accept the breaks and the loss of messages in this queue; * is a wildcard. Can be repeated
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
        let run = Run {
            broker: Registry::Live(&client),
            compiled: plan::Compiled::default(),
            forced: Force(&args.force),
            take_over,
            has_token: args.broker.has_token(),
            is_dry: args.dry_run || args.check,
            is_check: args.check,
            prunes: args.prune,
            is_development: false,
        };
        apply(&client, &run, &queues, &required, &mut report).await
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
    client: &Client,
    run: &Run<'_>,
    queues: &[wanted::Queue],
    required: &RequiredFields,
    report: &mut Report,
) -> Result<(), Failure> {
    let found = &read_broker(client, queues).await?;
    run.forced.check(queues, found)?;
    let history = &History::read(queues, found, Path::new(&report.config), false);
    let mut queues = queues.to_vec();
    for queue in &mut queues {
        queue.recorded = history.recorded(&queue.name);
        queue.is_rollback = history.rolls_back(&queue.name);
    }

    let keeps_warnings = report.is_json && !run.is_check;
    let check = Check { client, run, queues: &queues, required, found, history, keeps_warnings };
    let review = check.pass(report, "nothing is changed").await?;
    report.plans(&review.plans)?;
    report.accepted(&review.accepted, &review.plans)?;

    let count = review.plans.iter().map(|plan| plan.changes.len() as u64).sum();
    let changes = counted(count, "change", "changes");
    if run.is_check {
        let except = if review.accepted.is_empty() { "" } else { ", apart from the warnings" };
        let verdict = format!("{changes}; nothing that the broker knows would break{except}");
        return report.summary(&verdict);
    }
    if run.is_dry && count > 0 {
        let failure =
            Failure::differs(format!("the broker differs from {} by {changes}", report.config));
        return Err(failure.next_step(if run.prunes {
            "run `qwer-q apply --prune` without --dry-run"
        } else {
            "run `qwer-q apply` without --dry-run"
        }));
    }

    if !run.is_dry {
        change(&check, &review, report).await?;
        history.write(client, run, &review.plans, &review.forced, &BTreeSet::new()).await?;
    }
    report.summary(&match count {
        0 => unchanged(&report.config, &review.plans),
        _ => format!("made {changes}"),
    })?;
    Ok(client.close().await?)
}

/// Executes the plans. If another client changes the same queues meanwhile, checks and plans again.
async fn change(check: &Check<'_>, first: &Review, report: &mut Report) -> Result<(), Failure> {
    let mut outcome = execute_plans(check.client, &first.plans).await;
    for _ in 1..PLANS_MAX {
        if outcome.as_ref().is_none_or(|(_, error)| !steps::is_conflict(error)) {
            break;
        }
        let found = &read_broker(check.client, check.queues).await?;
        let again = Check { found, ..*check };
        let review =
            again.pass(report, "another client changed the broker during this run").await?;
        outcome = execute_plans(check.client, &review.plans).await;
    }

    let Some((queue, error)) = outcome else { return Ok(()) };
    Err(broker::failure(error, Some(&queue))
        .context(format!("queue {queue} does not match the file yet"))
        .context("completed changes are kept, and the next `qwer-q apply` applies the rest"))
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
    found.defaults.groups = steps::own_defaults().groups;
    Ok(found)
}

/// Plans and validates all queues. Each plan carries its own mistakes.
async fn plan_all(
    run: &Run<'_>,
    queues: &[wanted::Queue],
    found: &Found,
) -> Result<Vec<Plan>, Failure> {
    let plans = pipelined(queues.iter().map(|queue| run.plan(queue, found))).await;
    let mut plans = plans.into_iter().collect::<Result<Vec<_>, _>>()?;
    check_schedule_limits(&mut plans, found.schedules);
    dead_letter_queues::check(run, queues, &mut plans).await?;
    relinking::plan(run, queues, found, &mut plans).await?;
    Ok(plans)
}

fn take_mistakes(plans: &mut [Plan]) -> Mistakes {
    let mut mistakes = Mistakes::default();
    for plan in plans {
        mistakes.append(std::mem::take(&mut plan.mistakes));
    }
    mistakes
}

/// Checks the broker-wide limits on schedules. `stored` is the current number of schedules.
fn check_schedule_limits(plans: &mut [Plan], stored: usize) {
    let changes =
        plans.iter().flat_map(|plan| &plan.changes).filter(|change| change.kind == Kind::Schedule);
    let count = |action| changes.clone().filter(|change| change.action == action).count();
    let has_too_many = stored + count(Action::Create) > SCHEDULES_MAX + count(Action::Delete);
    let bytes: usize = plans.iter().map(|plan| plan.schedule_bytes).sum();
    let last = plans.iter_mut().rev().find_map(|Plan { changes, mistakes, .. }| {
        Some((changes.iter().rfind(|change| change.kind == Kind::Schedule)?, mistakes))
    });
    let Some((last, mistakes)) = last else { return };
    if has_too_many {
        mistakes.note(
            &last.place,
            format!("a broker has at most {SCHEDULES_MAX} schedules"),
            "let one message start several jobs",
        );
    }

    if bytes > SCHEDULES_BYTES_MAX {
        let what = format!(
            "the messages of all schedules are limited to {} in total",
            size::format(SCHEDULES_BYTES_MAX as u64)
        );
        mistakes.note(&last.place, what, "make them smaller");
    }
}

/// Executes the steps of all plans. Returns the first error with its queue, preferring other errors
/// to conflicts.
async fn execute_plans(client: &Client, plans: &[Plan]) -> Option<(String, qwerq::Error)> {
    for wave in dead_letter_queues::waves(plans) {
        let outcomes =
            pipelined(wave.iter().map(|(queue, steps)| steps::take(client, queue, steps))).await;
        let errors = wave
            .iter()
            .zip(outcomes)
            .filter_map(|((queue, _), outcome)| Some(((*queue).to_owned(), outcome.err()?)));
        if let Some(error) = errors.min_by_key(|(_, error)| steps::is_conflict(error)) {
            return Some(error);
        }
    }
    None
}
