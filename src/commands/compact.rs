//! `qwer-q compact`: gives the unused room of a stopped broker back to the disk, and writes the oldest format that holds the data.

use std::path::PathBuf;

use clap::Args;
use indicatif::HumanBytes;
use qwerq_broker::compaction::{self, Compacted, Step};

use crate::failure::Failure;
use crate::output::{Output, progress};

/// What `--help` says below the flags.
pub(super) const EXAMPLES: &str = "\
The disk needs room for a copy of the data. A kill at any moment loses nothing.

Examples:
  qwer-q compact --data-dir /var/lib/qwerq
  qwer-q compact --json | jq .format";

#[derive(Debug, Args)]
pub(crate) struct CompactArgs {
    /// The broker's data directory; the broker must be stopped
    #[arg(long, value_name = "DIR", default_value = "./qwerq-data", env = "QWERQ_DATA_DIR")]
    data_dir: PathBuf,
    /// Print one JSON object: bytes_before, bytes_after, format
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &CompactArgs) -> Result<(), Failure> {
    let bar = progress::counter("copying {bar:30} {bytes} of about {total_bytes}", true);
    let compacted = compaction::compact(&args.data_dir, &mut |step| match step {
        Step::Begun(bytes) => bar.set_length(bytes),
        Step::Copied(bytes) => bar.set_position(bytes),
        Step::Built | Step::Switching | Step::Switched => {}
    });
    drop(bar);
    let compacted = compacted.map_err(|error| Failure::failed(error.to_string()))?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&compacted)?;
    } else {
        output.line(summary(compacted))?;
    }
    output.flush()
}

fn summary(Compacted { bytes_before, bytes_after, format }: Compacted) -> String {
    let format = match format {
        None => "The node keeps its identity, its vote and its log".to_owned(),
        Some(2) => "It has format 2, because there are tokens".to_owned(),
        Some(4) => "It has format 4, because there are lanes, priorities, limits, pauses, delay keys or schedules".to_owned(),
        Some(5) => "It has format 5, because a queue enforces its value rules or a group has a filter".to_owned(),
        Some(6) => "It has format 6, because a queue has `--groups declared` or a token is limited to a group".to_owned(),
        Some(8) => "It has format 8, because a queue has `--dead-letter-queue` or was used through the SQS port".to_owned(),
        Some(format) => format!("It has format {format}"),
    };
    format!("The data took {}, and takes {} now. {format}", HumanBytes(bytes_before), HumanBytes(bytes_after))
}
