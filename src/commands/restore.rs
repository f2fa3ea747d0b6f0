//! `qwer-q restore`: verifies a backup, or restores it into a data directory. It needs no broker.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use qwerq_broker::backup::{Backup, ReadError};
use qwerq_broker::doctor;
use qwerq_broker::restore::{self, Contents, DueSchedule, Restore, RestoreError, Schedules};
use qwerq_storage::store::StoreError;
use qwerq_text::quantity::bytes;
use qwerq_text::quantity::counted;
use qwerq_text::timestamp::format_ms;

use super::backup::summary;
use super::status::format_clause;
use crate::failure::Failure;
use crate::output::{self, Output};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Restores the data directory of a standalone broker, which can \
    also bootstrap a new cluster.

Examples:
  qwer-q restore --from shop.qwerq --check
  qwer-q restore --from shop.qwerq --data-dir data
  zstdcat shop.zst | qwer-q restore --from - --data-dir data --schedules pause";

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The file that `qwer-q backup` wrote, or - for stdin
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    /// Data directory to restore into; must not already contain broker data
    #[arg(long, value_name = "DIR", default_value = "./qwerq-data", env = "QWERQ_DATA_DIR")]
    data_dir: PathBuf,
    /// How to handle scheduled runs that fell due after the backup, which the old broker may
    /// already have published
    #[arg(long, value_name = "HOW", default_value = "from-now")]
    schedules: SchedulesArg,
    /// Verify the whole file and summarize its contents, without restoring it
    #[arg(long)]
    check: bool,
    /// Print one JSON object: the manifest, disk_bytes, due_schedules, tokens, expiring, damaged
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum SchedulesArg {
    /// Treat these runs as missed and publish them again
    CatchUp,
    /// Pause all schedules; `schedule resume` then skips these runs
    Pause,
    /// Skip these runs and continue with each schedule's next run
    FromNow,
}

impl From<SchedulesArg> for Schedules {
    fn from(argument: SchedulesArg) -> Schedules {
        match argument {
            SchedulesArg::CatchUp => Schedules::CatchUp,
            SchedulesArg::Pause => Schedules::Pause,
            SchedulesArg::FromNow => Schedules::FromNow,
        }
    }
}

pub(crate) fn run(args: RestoreArgs) -> Result<(), Failure> {
    let contents = if args.check { check(&args.from)? } else { restore(&args)? };
    if !args.check && !contents.damaged.is_empty() {
        dead_letter_damaged(&args.data_dir);
    }
    let mut output = Output::stdout();
    if args.json {
        output.json(&summary::json(&contents))?;
        return output.flush();
    }

    let manifest = &contents.manifest;
    let source = manifest
        .cluster_id
        .as_ref()
        .map_or_else(|| "a single broker".to_owned(), |id| format!("cluster {id}"));
    let at = format_ms(manifest.created_at_ms);
    let version = &manifest.broker_version;
    let data = format_clause(contents.data_format.0.into(), contents.data_format.oldest_release());
    output.line(format!("backup of {source}, made at {at} by version {version}{data}"))?;
    output.line(format!(
        "{}, {}",
        summary::counts(manifest),
        counted(contents.tokens as u64, "token", "tokens")
    ))?;
    summary::damaged(&contents).try_for_each(|line| output.line(line))?;
    output.line(format!(
        "{} will expire at the first startup",
        counted(contents.expiring, "message", "messages")
    ))?;
    for due in &contents.due_schedules {
        output.line(due_line(due, args.schedules))?;
    }
    if matches!(args.schedules, SchedulesArg::Pause) && !args.check {
        output.line("all schedules are paused; `qwer-q schedule resume` resumes a schedule")?;
    }

    output.line(format!("the restored data takes {} on the disk", bytes(contents.disk_bytes)))?;
    output.line(match args.check {
        true => "the file is intact".to_owned(),
        false => format!(
            "restored; start the broker with `qwer-q serve --data-dir {}`",
            args.data_dir.display()
        ),
    })?;
    output.flush()
}

/// Dead-letters the damaged messages. A node does not replicate damaged messages, so they would
/// keep a cluster from bootstrapping.
fn dead_letter_damaged(data_dir: &Path) {
    match doctor::repair(data_dir, doctor::LostDelays::default()) {
        // Remove the set-aside files, because the backup has the same data. A failure only wastes
        // disk space.
        Ok(report) => {
            if let Some(folder) = report.set_aside {
                let _ = fs::remove_dir_all(folder);
            }
        }
        Err(error) => output::note(format!(
            "warning: the damaged messages are not dead letters yet: {error}. Run `qwer-q doctor \
             --repair` before you bootstrap a cluster"
        )),
    }
}

/// Opens the input, and returns its name for error messages and a reader.
fn open(path: &Path) -> Result<(String, Box<dyn Read>), Failure> {
    if path == Path::new("-") {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("stdin is a terminal")
                .next_step("pipe the backup into the command, or name its file"));
        }
        return Ok(("the backup on stdin".to_owned(), Box::new(io::stdin().lock())));
    }
    match File::open(path) {
        Ok(file) => Ok((path.display().to_string(), Box::new(file))),
        Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))
            .next_step("name the file that `qwer-q backup` wrote; only its owner may read it")),
    }
}

fn due_line(
    DueSchedule { queue, name, times, messages }: &DueSchedule,
    schedules: SchedulesArg,
) -> String {
    let next = match schedules {
        SchedulesArg::CatchUp => {
            format!("it will run again, with {}", counted(*messages, "message", "messages"))
        }
        SchedulesArg::Pause => "the restore pauses it".to_owned(),
        SchedulesArg::FromNow => "the restore drops these times".to_owned(),
    };
    format!(
        "schedule {name} of queue {queue} was due {} since the backup; {next}",
        counted(*times, "time", "times")
    )
}

fn check(from: &Path) -> Result<Contents, Failure> {
    read(from, "checking", |backup, progress| restore::check(backup, progress))
}

fn restore(args: &RestoreArgs) -> Result<Contents, Failure> {
    // Mark the directory first, so that no broker starts empty in it after a failed restore.
    let restore = Restore::begin(&args.data_dir).map_err(|error| failure(error, ""))?;
    // Only a file can be read twice.
    let is_file = args.from != Path::new("-") && args.from.is_file();
    if is_file {
        let needed = check(&args.from)?.disk_bytes;
        restore.check_room(needed).map_err(|error| failure(error, ""))?;
        announce(format!("writing {}", bytes(needed)));
    }

    read(&args.from, "restoring", |backup, progress| {
        if !is_file {
            announce(format!(
                "the data takes at least {}",
                bytes(restore::least_disk_bytes(&backup.manifest))
            ));
        }
        restore.fill(backup, args.schedules.into(), progress)
    })
}

/// Prints a note on a terminal only. Scripts find the size in the summary or the error, and may
/// treat output on stderr as a failure.
fn announce(text: impl AsRef<str>) {
    if io::stderr().is_terminal() {
        output::note(text);
    }
}

/// Opens the backup, and has `work` read it with a progress bar.
fn read(
    from: &Path,
    doing: &str,
    work: impl FnOnce(Backup<Box<dyn Read>>, &dyn Fn(u64)) -> Result<Contents, RestoreError>,
) -> Result<Contents, Failure> {
    let (name, input) = open(from)?;
    let backup = Backup::open(input).map_err(|error| failure(error.into(), &name))?;
    let bar = summary::bar(doing, &backup.manifest);
    work(backup, &|messages| bar.set_position(messages)).map_err(|error| failure(error, &name))
}

/// Converts a restore error. `name` identifies the input in the message.
fn failure(error: RestoreError, name: &str) -> Failure {
    match error {
        RestoreError::File(
            error @ (ReadError::Cut { .. }
            | ReadError::Damaged { .. }
            | ReadError::Empty
            | ReadError::Foreign),
        ) => Failure::failed(format!("cannot use {name}: {error}"))
            .next_step("copy the file again from its source, or use another backup"),
        RestoreError::File(error) => Failure::failed(format!("cannot use {name}: {error}")),
        RestoreError::NoRoom { .. }
        | RestoreError::Store(StoreError::Full { .. } | StoreError::NewJournal(_)) => {
            Failure::failed(error.to_string()).next_step(
                "free up disk space, or choose another --data-dir, and run the command again",
            )
        }
        error => Failure::failed(error.to_string()),
    }
}
