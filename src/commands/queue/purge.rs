//! `qwer-q queue purge`.

use clap::Args;
use qwerq_proto::wire;
use qwerq_text::quantity::counted;

use super::{DestroyArgs, messages, sources};
use crate::broker::{self, RevealArg};
use crate::failure::Failure;
use crate::input::filter;
use crate::output::search::SearchReport;
use crate::output::{progress, say};

#[derive(Debug, Args)]
pub(super) struct PurgeArgs {
    /// Erase the records of its finished messages instead, with their results; --lane and --where
    /// select some of them
    #[arg(long)]
    finished: bool,
    #[command(flatten)]
    selection: Selection,
    /// Count the messages that --lane or --where selects, without removing them
    #[arg(long, requires = "some")]
    dry_run: bool,
    #[command(flatten)]
    reveal: RevealArg,
    #[command(flatten)]
    destroy: DestroyArgs,
}

#[derive(Debug, Args)]
#[group(id = "some", multiple = true)]
struct Selection {
    /// Only the messages of this lane; '' is the unnamed lane
    #[arg(long, value_name = "LANE")]
    lane: Option<String>,
    /// Only the messages whose payload matches this CEL expression
    #[arg(long = "where", value_name = "EXPRESSION", value_parser = filter::parse)]
    expression: Option<String>,
}

pub(super) async fn run(args: PurgeArgs) -> Result<(), Failure> {
    if args.selection.lane.is_some() || args.selection.expression.is_some() {
        return some(args).await;
    }
    if args.finished {
        return records(&args.destroy).await;
    }
    let name = &*args.destroy.queue;
    args.destroy.confirmation.ask(&format!("remove all messages of queue {name}"))?;
    let client = args.destroy.broker.connect().await?;
    sources::confirm(&client, name, args.destroy.confirmation).await?;
    let progress = progress::spinner("{spinner} removing ({elapsed})");
    let removed = client.purge_queue(name).await?;
    progress.finish_and_clear();
    say(format!("removed {} from queue {name}", messages(removed)))
}

async fn some(args: PurgeArgs) -> Result<(), Failure> {
    let PurgeArgs { selection, dry_run, destroy, finished, reveal } = args;
    let Selection { lane, expression } = selection;
    let name = &*destroy.queue;
    if !dry_run {
        let action =
            if finished { "erase the selected records" } else { "remove the selected messages" };
        destroy.confirmation.ask(&format!("{action} of queue {name}, which --dry-run counts"))?;
    }

    let client = destroy.broker.connect_with(reveal).await?;
    let purge = wire::MessagesPurge {
        queue: name.to_owned(),
        lane,
        filter: expression.unwrap_or_default(),
        dry_run,
        cursor: None,
        finished,
    };
    let report = SearchReport::on(progress::spinner("{spinner} searching ({elapsed}){msg}"));
    let mut removed = 0;
    let watch = |step: &wire::MessagesPurged| {
        removed += step.messages;
        if let Some(searched) = &step.searched {
            report.step(searched);
        }
    };
    let outcome = client.purge_messages(purge, watch).await;
    drop(report);
    if outcome.is_ok() || removed > 0 && !dry_run {
        say(if finished {
            format!(
                "{} {} of queue {name}",
                if dry_run { "would erase" } else { "erased" },
                counted(removed, "record", "records")
            )
        } else {
            format!(
                "{} {} from queue {name}",
                if dry_run { "would remove" } else { "removed" },
                messages(removed)
            )
        })?;
    }
    outcome.map(drop).map_err(|error| broker::failure(error, Some(name)))
}

async fn records(args: &DestroyArgs) -> Result<(), Failure> {
    let name = &*args.queue;
    args.confirmation.ask(&format!("erase all records of finished messages of queue {name}"))?;
    let erased = args.broker.connect().await?.purge_records(name).await?;
    say(format!("erased {} of queue {name}", counted(erased, "record", "records")))
}
