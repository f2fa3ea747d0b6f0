//! `gen --watch`: regenerates whenever an input changes.
//!
//! Files and the registry are polled. Polling is cheap, works on every file system, and detects
//! deleted queues, which SCHEMA_CHANGED does not report. After a failed run, the error is printed
//! and watching continues.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use qwerq::Client;

use super::plan::{self, Plan};
use super::{RunArgs, generate};
use crate::broker;
use crate::failure::Failure;
use crate::output;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The inputs of the last run.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    files: FileStamps,
    /// Each contract's queue, version and router, or the error if the broker could not be reached.
    contracts: Result<Vec<(String, u32, String)>, String>,
}

/// The modification time and length of each of a project's input files.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileStamps {
    stamps: Vec<(PathBuf, Option<(SystemTime, u64)>)>,
    /// Why the other files are unknown, if qwerq.toml is invalid.
    error: Option<String>,
    /// Whether the project also takes contracts from a broker.
    asks_broker: bool,
}

impl FileStamps {
    pub(crate) fn of(config: &Path) -> FileStamps {
        let mut stamps = vec![(config.to_owned(), stamp(config))];
        match plan::config(config).and_then(|config| Plan::of_config(&config, false)) {
            Ok(plan) => {
                let files = plan.proto_files().into_iter().flatten();
                stamps.extend(files.map(|path| (path.clone(), stamp(&path))));
                FileStamps {
                    stamps,
                    error: None,
                    asks_broker: plan.asks_broker() || plan.has_foreign_queues(),
                }
            }
            Err(failure) => {
                FileStamps { stamps, error: Some(failure.report()), asks_broker: false }
            }
        }
    }
}

pub(super) fn run(args: &RunArgs) -> Result<(), Failure> {
    // Fail if qwerq.toml is missing. An invalid one can still be corrected while watching.
    if !args.config.config.exists() {
        plan::config(&args.config.config)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let mut client = None;
    let mut last = None;
    loop {
        let inputs = runtime.block_on(poll(args, &mut client));
        if last.as_ref() != Some(&inputs) {
            match generate(args) {
                Err(failure) if failure.is_silent() => return Err(failure),
                Err(failure) => output::note_lines(failure.report()),
                Ok(()) => {}
            }
            last = Some(inputs);
        }
        runtime.block_on(async { tokio::time::sleep(POLL_INTERVAL).await });
    }
}

async fn poll(args: &RunArgs, client: &mut Option<Client>) -> Inputs {
    let files = FileStamps::of(&args.config.config);
    let contracts =
        if files.asks_broker { list_contracts(args, client).await } else { Ok(Vec::new()) };
    Inputs { files, contracts }
}

/// Lists the broker's active contracts. After a failure, the next poll reconnects.
async fn list_contracts(
    args: &RunArgs,
    client: &mut Option<Client>,
) -> Result<Vec<(String, u32, String)>, String> {
    let connected = match client.take() {
        Some(connected) => connected,
        None => args.broker.connect().await.map_err(|failure| failure.report())?,
    };
    let listed =
        connected.list_schemas().await.map_err(|error| broker::failure(error, None).report())?;
    *client = Some(connected);
    Ok(listed.into_iter().map(|version| (version.queue, version.version, version.router)).collect())
}

fn stamp(path: &Path) -> Option<(SystemTime, u64)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.modified().ok()?, metadata.len()))
}
