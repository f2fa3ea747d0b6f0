//! `qwer-q compact`: reclaims the unused disk space of a stopped broker.

use std::path::PathBuf;

use clap::Args;
use indicatif::HumanBytes;
use qwerq_broker::compaction::{self, Compacted, CompactionProgress};
use qwerq_core::Format;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::{Output, progress};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "Requires enough free disk space for a copy of the data. The \
    command can be killed at any point without data loss.

Examples:
  qwer-q compact --data-dir /var/lib/qwerq
  qwer-q compact --json | jq .bytes_after";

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
        CompactionProgress::Begun(bytes) => bar.set_length(bytes),
        CompactionProgress::Copied(bytes) => bar.set_position(bytes),
        CompactionProgress::Built
        | CompactionProgress::Switching
        | CompactionProgress::Switched => {}
    });
    drop(bar);
    let compacted = compacted.map_err(|error| Failure::failed(error.to_string()))?;
    let mut output = Output::stdout();
    if args.json {
        output.json(&json_of(&compacted))?;
    } else {
        output.line(summary(&compacted))?;
    }
    output.flush()
}

fn json_of(&Compacted { bytes_before, bytes_after, format }: &Compacted) -> Value {
    json!({
        "bytes_before": bytes_before,
        "bytes_after": bytes_after,
        "format": format,
    })
}

fn summary(&Compacted { bytes_before, bytes_after, format }: &Compacted) -> String {
    let format = match format {
        None => "The node keeps its identity, its vote and its log".to_owned(),
        Some(format) => format!(
            "It has format {format}, for release {} and later",
            Format(format).oldest_release()
        ),
    };
    format!(
        "The data took {}, and takes {} now. {format}",
        HumanBytes(bytes_before),
        HumanBytes(bytes_after)
    )
}
