//! `gen --watch`: regenerates whenever an input changes.
//!
//! Files and the registry are polled. Polling is cheap, works on every file system, and detects
//! deleted queues, which SCHEMA_CHANGED does not report. After a failed run, the error is printed
//! and watching continues.

use std::time::Duration;

use qwerq::Client;

use super::inference::{Inferred, Trigger};
use super::plan;
use super::watched_files::{FileStamps, WatchedFiles};
use super::{RunArgs, generate};
use crate::broker;
use crate::failure::Failure;
use crate::output::{self, Output};

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The inputs of the last run.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    files: FileStamps,
    /// Each contract's queue, version and router, or the error if the broker could not be reached.
    contracts: Result<Vec<(String, u32, String)>, String>,
}

pub(super) fn run(args: &RunArgs) -> Result<(), Failure> {
    // Fail if qwerq.toml is missing. An invalid one can still be corrected while watching.
    if !args.config.config.exists() {
        plan::config(&args.config.config)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let mut files = WatchedFiles::new(&args.config.config);
    let mut client = None;
    let mut last = None;
    let mut inferred = Inferred::default();
    loop {
        let mut inputs = runtime.block_on(poll(args, &mut files, &mut client));
        if last.as_ref() != Some(&inputs) || inferred.is_overdue() {
            inferred = Inferred::update(&args.config.config, Trigger::Save);
            inputs.files = files.after_inference(inputs.files);
            let mut outcome = inferred.report(Output::stdout());
            if outcome.is_ok() && !inferred.is_waiting() {
                outcome = generate(args);
            }
            match outcome {
                Err(failure) => output::note_lines(failure.report()),
                Ok(()) if output::is_stdout_closed() => return Ok(()),
                Ok(()) => {}
            }
            last = Some(inputs);
        }
        runtime.block_on(async { tokio::time::sleep(POLL_INTERVAL).await });
    }
}

async fn poll(args: &RunArgs, files: &mut WatchedFiles, client: &mut Option<Client>) -> Inputs {
    let files = files.poll().clone();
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
