//! `consume --exec`: runs a shell command for each message, as the handler of the client's worker.
//!
//! The worker renews the lease and settles the message. Its handler only passes the message to
//! [`Runner`], which counts the messages and runs one command at a time.

use qwerq::worker::{Attempting, Outcome, Worker};
use qwerq::{App, AppError, Client, Ctx, ErrorCode};
use tokio::sync::{Notify, mpsc, oneshot};

use super::notes::PriorState;
use super::{ConsumeArgs, shell};
use crate::broker;
use crate::failure::{self, Failure};
use crate::input::interruption::Interruption;
use crate::output;
use crate::output::message_json::MessageLines;

/// A message that the worker has started, and the way to report its outcome.
struct Job {
    message: Ctx,
    outcome: oneshot::Sender<Outcome>,
}

pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    before: &PriorState,
    command: &str,
) -> Result<(), Failure> {
    let interruption = Interruption::catch();
    let stop = Notify::new();
    let stopped = async {
        tokio::select! {
            () = stop.notified() => {}
            () = interruption.happened() => {}
        }
    };
    let (job_sender, jobs) = mpsc::unbounded_channel();
    let (ready, is_ready) = oneshot::channel();
    let app = App::new(client.clone()).built_worker(worker(args, job_sender)).on_ready(move || {
        let _ = ready.send(());
    });

    let mut runner = Runner {
        client,
        args,
        command,
        stop: &stop,
        lines: MessageLines::default(),
        done: 0,
        failed: 0,
        error: None,
    };
    let running = async {
        if is_ready.await.is_ok() {
            let group = before.group(args).unwrap_or_default();
            before.print_notes(client, args, group, before.has_group(group)).await;
            runner.run_all(jobs).await;
        }
        std::future::pending().await
    };
    let ended = tokio::select! {
        biased;
        ended = app.run_until(stopped) => ended,
        never = running => never,
    };
    ended.map_err(|error| app_failure(error, &args.target.queue))?;
    runner.outcome()
}

fn worker(args: &ConsumeArgs, jobs: mpsc::UnboundedSender<Job>) -> Worker {
    let handle = move |message| -> Attempting {
        let (outcome, reported) = oneshot::channel();
        let _ = jobs.send(Job { message, outcome });
        Box::pin(async { reported.await.unwrap_or_else(|_| failed("the command was not run")) })
    };
    let queue = args.target.queue.clone().leak();
    // Prefetched messages would wait for a slow command, while other consumers could take them.
    let worker = Worker::new("--exec", queue, |_| Ok(()), handle)
        .group(args.target.group.as_deref().unwrap_or_default())
        .concurrency(1)
        .prefetch(1);
    match args.from {
        Some(start) => worker.start_at(start),
        None => worker,
    }
}

fn failed(reason: impl Into<String>) -> Outcome {
    Outcome::Failed(qwerq::Failure::retry(reason))
}

fn app_failure(error: AppError, queue: &str) -> Failure {
    match error {
        AppError::Worker { source, .. } if source.code() == Some(ErrorCode::GroupRequired) => {
            Failure::usage(format!(
                "without a consumer group, a failed message of {queue} is not retried"
            ))
            .next_step("specify a group with --group")
        }
        AppError::Worker { source, .. } => broker::failure(source, Some(queue)),
        other => failure::chain(&other),
    }
}

struct Runner<'a> {
    client: &'a Client,
    args: &'a ConsumeArgs,
    command: &'a str,
    /// Stops the worker.
    stop: &'a Notify,
    lines: MessageLines,
    /// The number of commands that have ended, and of those that have failed.
    done: u64,
    failed: u64,
    /// Why no command can be run.
    error: Option<Failure>,
}

impl Runner<'_> {
    async fn run_all(&mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        while let Some(Job { message, mut outcome }) = self.next(&mut jobs).await {
            let ended = tokio::select! {
                ended = self.run_one(&message) => ended,
                // The worker has cancelled its handler, which kills the command.
                () = outcome.closed() => Ok(failed("the command was cancelled")),
            };
            let ended = ended.unwrap_or_else(|error| {
                self.error = Some(error);
                failed("the command could not be run")
            });

            self.done += 1;
            self.failed += u64::from(!matches!(ended, Outcome::Done));
            // Without a reader of its output, the command might fail for every message.
            if self.error.is_some()
                || self.args.count == Some(self.done)
                || output::is_stdout_closed()
            {
                // The worker must not start the message that follows this one.
                self.stop.notify_one();
                message.stopping().await;
            }
            let _ = outcome.send(ended);
        }
    }

    /// Waits for the next job, and stops the worker after `--wait` without one.
    async fn next(&self, jobs: &mut mpsc::UnboundedReceiver<Job>) -> Option<Job> {
        if let Some(wait) = self.args.wait {
            match tokio::time::timeout(wait, jobs.recv()).await {
                Ok(job) => return job,
                Err(_) => self.stop.notify_one(),
            }
        }
        jobs.recv().await
    }

    async fn run_one(&mut self, message: &Ctx) -> Result<Outcome, Failure> {
        let line = self.lines.delivery_line(self.client, message.delivery()).await?;
        let status = shell::run(self.command, line + "\n").await.map_err(|error| {
            Failure::failed(format!("cannot run the command with `sh`: {error}"))
        })?;
        if status.success() {
            return Ok(Outcome::Done);
        }

        // The reason does not quote the command, which may contain a password.
        let reason = format!("the command ended with {status}");
        let (attempt, seq) = (message.attempt(), message.seq());
        output::note(format!(
            "warning: attempt {attempt} at the message at position {seq} failed: {reason}"
        ));
        Ok(failed(reason))
    }

    /// A script that takes a bounded number of messages learns whether all were handled. A service
    /// that is stopped exits with 0, like any worker.
    fn outcome(self) -> Result<(), Failure> {
        let is_bounded = self.args.count.is_some() || self.args.wait.is_some();
        match self.error {
            Some(error) => Err(error),
            None if is_bounded && self.failed > 0 => Err(Failure::failed(format!(
                "the command failed {} of {} times, and those messages were not acknowledged",
                self.failed, self.done
            ))),
            None => Ok(()),
        }
    }
}
