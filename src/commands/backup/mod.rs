//! `qwer-q backup`: writes all data of a running broker or cluster to one file.
//!
//! The main thread requests the parts from the broker. Another thread writes them and verifies them
//! as `restore --check` does, so that a slow reader does not hold up the connection. `target.rs`
//! manages the file, and `summary.rs` has the output that both commands share.

pub(super) mod summary;
mod target;

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Buf, Bytes};
use clap::Args;
use qwerq::{Client, ErrorCode};
use qwerq_broker::backup::{Backup, ReadError, STALL_TIMEOUT};
use qwerq_broker::restore::{self, Contents, RestoreError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::broker::{self, BrokerArgs};
use crate::failure::Failure;
use crate::input::interruption::interruption;
use crate::output::{self, Output};
use target::{Sink, Target};

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The backup contains everything that the broker had \
    acknowledged when the command began. It needs an admin token.

Examples:
  qwer-q backup --to shop.qwerq
  qwer-q backup --to - | zstd > shop.qwerq.zst
  qwer-q backup --to shop.qwerq -b node1:9876,node2:9876,node3:9876";

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// Output file, or - for stdout. An existing file is replaced only once the backup is complete
    #[arg(long, value_name = "FILE")]
    to: PathBuf,
    /// Print one JSON object, as `restore --check --json` does
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerArgs,
}

pub(crate) fn run(args: BackupArgs) -> Result<(), Failure> {
    let (target, sink) = Target::open(&args.to)?;
    let is_stdout = target.is_stdout();
    if args.json && is_stdout {
        return Err(Failure::usage("--json and the backup cannot both use stdout")
            .next_step("leave out --json, or write to a file"));
    }

    let interrupted = interruption();
    let contents = broker::block_on(async {
        tokio::select! {
            contents = back_up(&args.broker, target, sink) => contents,
            () = interrupted => Err(Failure::failed("the backup was interrupted").next_step("run the command again")),
        }
    })?;
    if is_stdout {
        summary::damaged(&contents).for_each(output::note);
        return Ok(());
    }

    let mut output = Output::stdout();
    if args.json {
        output.json(&summary::json(&contents))?;
    } else {
        summary::damaged(&contents).try_for_each(|line| output.line(line))?;
        output.line(format!(
            "wrote {} to {}",
            summary::counts(&contents.manifest),
            args.to.display()
        ))?;
    }
    output.flush()
}

async fn back_up(broker: &BrokerArgs, target: Target, sink: Sink) -> Result<Contents, Failure> {
    let client = broker.connect_allowing_older().await?;
    let (parts, received) = mpsc::channel(1);
    let (written, outcome) = oneshot::channel();
    std::thread::spawn(move || {
        drop(written.send(write(Copying { parts: received, part: Bytes::new(), sink })))
    });
    if let Err(failure) = fetch(&client, parts).await {
        // Give the writer time to clear its progress bar. It cannot if its reader has stalled.
        let _ = timeout(Duration::from_millis(500), outcome).await;
        return Err(failure);
    }

    let contents = match timeout(2 * STALL_TIMEOUT, outcome).await.map_err(|_| stalled())? {
        Ok(Ok(contents)) => contents,
        Ok(Err(RestoreError::File(ReadError::Io { source, .. }))) => {
            return Err(target.unwritable(&source));
        }
        Ok(Err(error)) => {
            return Err(Failure::failed(format!("the broker's backup cannot be used: {error}")));
        }
        Err(_) => return Err(Failure::failed("the backup writer thread has exited")),
    };
    target.finish()?;
    if let Err(error) = client.backup_stored(contents.file_bytes).await {
        output::note(format!("the backup is complete, but the broker did not record it: {error}"));
    }
    Ok(contents)
}

/// Sends all parts of the backup to the writer. Stops early if the writer has failed.
async fn fetch(client: &Client, parts: mpsc::Sender<Bytes>) -> Result<(), Failure> {
    let mut offset = 0;
    loop {
        let part = client.backup_part(offset).await.map_err(|error| match error.code() {
            Some(ErrorCode::Timeout) => stalled(),
            Some(ErrorCode::NotLeader | ErrorCode::Draining) | None => {
                let cause = "the backup was cut off: the broker stopped, the leader changed, or \
                    the connection was lost";
                let failure = Failure::failed(cause).next_step("run the command again");
                if matches!(error, qwerq::Error::Closed) {
                    failure
                } else {
                    failure.context(error.to_string())
                }
            }
            Some(_) => Failure::from(error),
        })?;
        offset += part.data.len() as u64;
        if timeout(STALL_TIMEOUT, parts.send(part.data)).await.map_err(|_| stalled())?.is_err()
            || part.last
        {
            return Ok(());
        }
    }
}

fn stalled() -> Failure {
    Failure::failed(format!(
        "the backup was aborted because its reader stalled for {} s",
        STALL_TIMEOUT.as_secs()
    ))
    .next_step("write the backup to a local file, and copy it from there")
}

fn write(parts: Copying) -> Result<Contents, RestoreError> {
    let backup = Backup::open(parts)?;
    let bar = summary::bar("backing up", &backup.manifest);
    restore::check(backup, &|messages| bar.set_position(messages))
}

/// Reads the parts as one stream, and writes each to the sink first.
struct Copying {
    parts: mpsc::Receiver<Bytes>,
    part: Bytes,
    sink: Sink,
}

impl Read for Copying {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let Some(part) = self.parts.blocking_recv() else {
                return self.sink.sync().map(|()| 0);
            };
            self.sink.write(&part)?;
            self.part = part;
        }
        (&mut self.part).reader().read(out)
    }
}
