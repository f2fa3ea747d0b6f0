//! `qwer-q restore`: checks a backup, or makes a data directory of it. It needs no broker.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use qwerq_broker::backup::{Backup, ReadError};
use qwerq_broker::doctor;
use qwerq_broker::restore::{self, Contents, RestoreError};
use qwerq_broker::store::StoreError;
use qwerq_broker::timestamp::format_ms;

use super::backup::summary;
use crate::failure::Failure;
use crate::output::{self, Output};

/// What `--help` says below the flags.
pub(super) const EXAMPLES: &str = "\
The result is the data of a broker that runs alone. A cluster can begin with it.

Examples:
  qwer-q restore --from shop.qwerq --check
  qwer-q restore --from shop.qwerq --data-dir /var/lib/qwerq
  zstd -dc shop.qwerq.zst | qwer-q restore --from - --data-dir /var/lib/qwerq";

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The file that `qwer-q backup` wrote, or - for stdin
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// The data directory to fill; it must not have a broker's data
    #[arg(long, value_name = "DIR", default_value = "./qwerq-data", env = "QWERQ_DATA_DIR")]
    data_dir: PathBuf,
    /// Only read the whole file, and say what it holds
    #[arg(long)]
    check: bool,
    /// Print one JSON object: the manifest, tokens, expiring, damaged
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: RestoreArgs) -> Result<(), Failure> {
    let (name, input) = open(&args.from)?;
    let contents = read(&args, input).map_err(|error| match error {
        RestoreError::File(error @ (ReadError::Cut { .. } | ReadError::Damaged { .. } | ReadError::Empty | ReadError::Foreign)) => {
            Failure::failed(format!("cannot use {name}: {error}")).next_step("copy the file again from its source, or use another backup")
        }
        RestoreError::File(error) => Failure::failed(format!("cannot use {name}: {error}")),
        RestoreError::Store(error @ (StoreError::Full { .. } | StoreError::NewJournal(_))) => {
            Failure::failed(error.to_string()).next_step("run the command again when the disk has room for the backup and 40 MiB more")
        }
        error => Failure::failed(error.to_string()),
    })?;
    if !args.check && !contents.damaged.is_empty() {
        dead_letter_damaged(&args.data_dir);
    }
    let mut output = Output::stdout();
    if args.json {
        output.json(&summary::json(&contents))?;
        return output.flush();
    }
    let manifest = &contents.manifest;
    let source = manifest.cluster_id.as_ref().map_or_else(|| "a single broker".to_owned(), |id| format!("cluster {id}"));
    let (at, version) = (format_ms(manifest.created_at_ms), &manifest.broker_version);
    output.line(format!("backup of {source}, made at {at} by version {version}, format {}", manifest.format))?;
    output.line(format!("{}, {}", summary::counts(manifest), summary::counted(contents.tokens as u64, "token")))?;
    summary::damaged(&contents).try_for_each(|line| output.line(line))?;
    output.line(format!("{} will expire at the first start", summary::counted(contents.expiring, "message")))?;
    output.line(match args.check {
        true => "the file is whole".to_owned(),
        false => format!("restored; start the broker with `qwer-q serve --data-dir {}`", args.data_dir.display()),
    })?;
    output.flush()
}

/// Makes dead letters of the damaged messages. A node sends no damaged message to other nodes, so no cluster could begin with them.
fn dead_letter_damaged(data_dir: &Path) {
    match doctor::repair(data_dir) {
        // The backup has the same data. If the folder stays, it only takes room.
        Ok(report) => drop(report.set_aside.map(fs::remove_dir_all)),
        Err(error) => output::note(format!(
            "warning: the damaged messages are not dead letters yet: {error}. Run `qwer-q doctor --repair` before you begin a cluster"
        )),
    }
}

/// The input, and what errors call it.
fn open(path: &Path) -> Result<(String, Box<dyn Read>), Failure> {
    if path == Path::new("-") {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("stdin is a terminal").next_step("pipe the backup into the command, or name its file"));
        }
        return Ok(("the backup on stdin".to_owned(), Box::new(io::stdin().lock())));
    }
    match File::open(path) {
        Ok(file) => Ok((path.display().to_string(), Box::new(file))),
        Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))
            .next_step("name the file that `qwer-q backup` wrote; only its owner may read it")),
    }
}

fn read(args: &RestoreArgs, input: Box<dyn Read>) -> Result<Contents, RestoreError> {
    let backup = Backup::open(input)?;
    let bar = summary::bar(if args.check { "checking" } else { "restoring" }, &backup.manifest);
    let progress = |messages| bar.set_position(messages);
    if args.check { restore::check(backup, &progress) } else { restore::restore(backup, &args.data_dir, &progress) }
}
