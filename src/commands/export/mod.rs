//! `qwer-q export`: writes a qwerq.toml and .proto files from which `apply` would recreate a
//! broker's queues.
//!
//! `file` renders qwerq.toml, and `tree` lays out the folder of contracts. Nothing is written until
//! both are complete.

mod file;
mod router;
mod tree;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use qwerq::Reveal;
use qwerq::Schema;
use qwerq_codegen::config::{CONFIG, matches};
use qwerq_proto::name;

use crate::broker::downloads::Downloads;
use crate::broker::{self, BrokerArgs, setup};
use crate::failure::Failure;
use crate::output::{Output, note};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Exports options, active contracts, groups, schedules, and SQS \
    attributes and tags. Does not export tokens, old versions, positions, pauses, per-lane \
    limits, and dead letter queues.

Examples:
  qwer-q export                    # qwerq.toml and proto/ in this directory
  qwer-q export -o shop -q 'orders*' -q mails";

/// The folder of the contracts.
const PROTO: &str = "proto";

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// Directory for qwerq.toml and proto/
    #[arg(short, long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Only this queue; * is a wildcard. Can be repeated [default: all that the token can view]
    #[arg(short, long = "queue", value_name = "QUEUE")]
    queues: Vec<String>,
    /// Also write options that are at their default value, for use with a broker that has different
    /// defaults
    #[arg(long)]
    all_options: bool,
    /// Overwrite existing files whose content differs
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: &ExportArgs) -> Result<(), Failure> {
    let (setup::Found { queues, defaults, .. }, contracts) = broker::block_on(read(args))?;
    let folder = args.output.join(PROTO);
    let tree = tree::of(&contracts, router::find(&queues, &contracts), &names_in(&folder))?;
    let (text, notes) = file::text(&queues, &contracts, &tree, defaults, args.all_options);
    let in_folder = tree.files.into_iter().map(|(name, bytes)| (folder.join(name), bytes));

    // qwerq.toml comes last, so a folder that has it is complete.
    let mut files: Vec<_> =
        in_folder.chain([(args.output.join(CONFIG), text.into_bytes())]).collect();
    files.retain(|(path, bytes)| !fs::read(path).is_ok_and(|there| there == *bytes));
    let in_the_way: Vec<_> =
        files.iter().filter(|(path, _)| !args.force && path.symlink_metadata().is_ok()).collect();
    if !in_the_way.is_empty() {
        let failure = Failure::failed(
            "these files already exist with different content; nothing \
            is written",
        );
        let failure = in_the_way
            .iter()
            .fold(failure, |failure, (path, _)| failure.context(path.display().to_string()));
        return Err(failure.next_step(
            "choose another directory with --output, or replace the files with --force",
        ));
    }

    let mut output = Output::stdout();
    for (path, bytes) in &files {
        write(path, bytes).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
    }

    for (path, _) in &files {
        output.line(format!("wrote {}", path.strip_prefix(".").unwrap_or(path).display()))?;
    }
    if files.is_empty() {
        output.line("the files are up to date")?;
    }

    output.flush()?;
    tree.notes.iter().chain(&notes).for_each(note);
    Ok(())
}

/// Reads the selected queues, and their active contracts.
async fn read(args: &ExportArgs) -> Result<(setup::Found, BTreeMap<String, Schema>), Failure> {
    let client = args.broker.connect_with(Reveal::IfPermitted).await?;
    let is_wanted = |queue: &str| {
        args.queues.is_empty() || args.queues.iter().any(|pattern| matches(pattern, queue))
    };
    let found = setup::read(&client, |queue| {
        is_wanted(queue.strip_suffix(name::DLQ_SUFFIX).unwrap_or(queue))
    })
    .await?;
    let queues = &found.queues;
    let names = || queues.keys().filter(|queue| !name::is_dlq(queue));
    let unknown = args.queues.iter().find(|pattern| !names().any(|queue| matches(pattern, queue)));
    if unknown.is_some() || names().next().is_none() {
        let what = unknown.map_or_else(
            || "there is no queue".to_owned(),
            |pattern| format!("there is no queue `{pattern}`"),
        );
        return Err(Failure::failed(format!("{what}; nothing is written"))
            .next_step("`qwer-q queue list` shows the queues that the token can view"));
    }

    for (queue, setup) in queues {
        let mut declared = setup.schedules.iter().filter(|(_, it)| !it.is_from_code);
        if let Some((name, _)) = declared.find(|(_, it)| it.is_masked()) {
            let what = format!(
                "the token may not read the whole message of schedule {name} of {queue}; nothing \
                 is written"
            );
            return Err(Failure::failed(what).next_step(
                "use a token with `look` for the queue, or `manage` if its contract masks fields; \
                 or select other queues with --queue",
            ));
        }
    }

    let active = queues.values().filter_map(|queue| queue.info.contract.as_ref());
    let mut contracts = BTreeMap::new();
    for schema in Downloads::with_sources(&client).all(active).await? {
        contracts.insert(schema.version.queue.clone(), schema);
    }
    client.close().await?;
    Ok((found, contracts))
}

/// Returns the files that `apply` would compile in a folder. A missing folder has none.
fn names_in(folder: &Path) -> Vec<String> {
    let paths = qwerq_codegen::folder::files(folder).unwrap_or_default();
    paths
        .iter()
        .filter_map(|path| path.strip_prefix(folder).ok())
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

fn write(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, bytes))
}
