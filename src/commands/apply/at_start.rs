//! `serve --apply`: applies qwerq.toml to this process's broker before it reports ready.
//!
//! Runs the same steps as `qwer-q apply`, without `--prune`, `--force` and `--take-over`. Because
//! no operator reviews the plan, it skips rollbacks, and whatever `apply` would refuse
//! (see `drift`). Only an invalid file stops the
//! broker. Each cluster node applies its file through the leader.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use qwerq::{Client, Dial, Reconnect, Reveal};
use qwerq_broker::front_end::{Broker, Phase};
use qwerq_broker::problems::Skipped;
use qwerq_proto::{COMMAND_LINE, ErrorCode};
use qwerq_text::quantity::counted;
use tokio::time::sleep;

use super::check::Check;
use super::history::History;
use super::plan::{Plan, Run};
use super::record::Settings;
use super::registry::Registry;
use super::report::Report;
use super::{PLANS_MAX, drift, offline, wanted};
use crate::broker::downloads::Downloads;
use crate::commands::r#gen::inference::{self, RequiredFields};
use crate::failure::Failure;

/// Maximum attempts on a cluster node. A leader change makes an attempt fail.
const RUNS_MAX: usize = 10;

/// How long a node waits before it connects or runs again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Only every Nth failed connection attempt is logged.
const LOGGED_EVERY: u32 = 20;

/// A parsed and compiled qwerq.toml.
pub(crate) struct StartFile {
    path: PathBuf,
    queues: Vec<wanted::Queue>,
    required: RequiredFields,
}

impl StartFile {
    pub(crate) fn read(path: &Path) -> Result<StartFile, Failure> {
        let queues = super::read(path, &mut Report::to_log(path))
            .map_err(|failure| stopped(failure, path))?;
        // The broker must start even if a model is ahead of its .proto file.
        let required = inference::required_fields(path).unwrap_or_default();
        Ok(StartFile { path: path.to_owned(), queues, required })
    }

    /// Applies the file. A cluster node waits indefinitely for a leader.
    pub(crate) async fn apply(&self, broker: Broker) -> Result<(), Failure> {
        let mut outcome = self.run(&broker).await;
        for _ in 1..RUNS_MAX {
            if outcome.is_ok() || broker.cluster_status().is_none() {
                break;
            }
            sleep(RETRY_DELAY).await;
            outcome = self.run(&broker).await;
        }
        match outcome {
            // All nodes get here at the end of a rolling upgrade, and must not stop together.
            Err(failure) if broker.phase() == Phase::Ready => {
                let cause = failure.sentence();
                tracing::error!(
                    "--apply failed: {cause}; correct the file, and run `qwer-q apply`"
                );
                Ok(())
            }
            outcome => outcome.map_err(|failure| stopped(failure, &self.path)),
        }
    }

    async fn run(&self, broker: &Broker) -> Result<(), Failure> {
        let client = connect(broker).await?;
        let downloads = Downloads::with_sources(&client);
        let run = Run::new(Registry::Live(&downloads), &self.required);
        let mut report = Report::to_log(&self.path);
        let mut queues = self.queues.clone();
        let mut skipped: Vec<Skipped> = Vec::new();
        let mut races = 1..PLANS_MAX;
        loop {
            let found = &super::read_broker(&client, &self.queues).await?;
            let history = &History::read(&run, &self.queues, found, true);
            let removes_from =
                |queue: &str| !history.is_rollback && skipped.iter().all(|it| it.queue != queue);
            for queue in &mut queues {
                let removes = removes_from(&queue.name);
                queue.recorded =
                    if removes { history.recorded(&queue.name) } else { Settings::new() };
            }
            let mut departures = history.departures();
            departures.retain(|departure| removes_from(&departure.queue));

            let check = Check { client: &client, run: &run, queues: &queues, found, history };
            let Some(review) = check.review(&departures).await? else {
                races.next().ok_or_else(super::contended)?;
                continue;
            };
            if skipped.is_empty() {
                self.refuse_invalid(&review.plans, &mut report).await?;
            }

            let known = skipped.len();
            drift::skip_conflicts(&mut queues, &review, history, &mut skipped);
            if skipped.len() > known {
                continue;
            }

            let plans = review.plans;
            report.plans(&plans)?;
            if !super::execute(&run, &plans, found).await? {
                races.next().ok_or_else(super::contended)?;
                continue;
            }
            if !history.is_rollback {
                let skipped = skipped.iter().map(|it| it.queue.as_str()).collect();
                history.write(&client, &plans, &BTreeSet::new(), &skipped).await?;
            }
            let changes = counted(super::count_changes(&plans), "change", "changes");
            report.summary(&format!("made {changes}"))?;
            break;
        }

        for Skipped { queue, subject, reason } in &skipped {
            tracing::warn!("--apply: queue {queue}: skipped {subject}: {reason}");
        }
        broker.report_skipped(skipped);
        Ok(client.close().await?)
    }

    /// Fails if the plans have a mistake that does not depend on the broker's state.
    async fn refuse_invalid(&self, plans: &[Plan], report: &mut Report) -> Result<(), Failure> {
        let found: Vec<_> = plans.iter().flat_map(|plan| plan.mistakes.iter()).collect();
        if found.is_empty() {
            return Ok(());
        }
        let mut invalid = offline::mistakes_of_file(self.queues.clone()).await?;
        invalid.0.retain(|mistake| found.contains(&mistake));
        if invalid.0.is_empty() {
            return Ok(());
        }
        let failure = Failure::failed("the broker would refuse this; nothing is changed");
        Err(report.mistakes(&invalid, failure))
    }
}

fn stopped(failure: Failure, path: &Path) -> Failure {
    failure.context(format!("startup failed: the broker cannot apply {} (--apply)", path.display()))
}

async fn connect(broker: &Broker) -> Result<Client, Failure> {
    let dialled = broker.clone();
    let dial = Dial::new(move |_| {
        let broker = dialled.clone();
        async move { broker.connect_for_setup().await }
    });
    let token = broker.config().auth_token.as_ref().map_or("", |token| token.expose());
    let mut failures = 0;
    loop {
        // The address only appears in error messages.
        let builder = Client::builder("localhost:0")
            .name(COMMAND_LINE)
            .version(env!("CARGO_PKG_VERSION"))
            .reveal(Reveal::IfPermitted)
            .dial(dial.clone());
        match builder
            .token(token)
            .reconnect(Reconnect::never())
            .log_to_stderr(false)
            .connect()
            .await
        {
            Ok(client) => return Ok(client),
            Err(error) if error.code() == Some(ErrorCode::Unauthorized) => {
                let failure = Failure::failed(
                    "the cluster requires a token, and the leader does not recognize this node's \
                     token",
                );
                return Err(failure.next_step("give all nodes the same --auth-token-file"));
            }
            Err(qwerq::Error::Connect(error))
                if error.source.kind() == io::ErrorKind::Unsupported =>
            {
                let failure = Failure::failed(format!(
                    "this node cannot connect to its leader: {}",
                    error.source
                ));
                return Err(failure.next_step("give all nodes the same settings for TLS"));
            }
            Err(error) if broker.cluster_status().is_none() => return Err(error.into()),
            Err(error) if failures % LOGGED_EVERY == 0 => {
                tracing::info!(%error, "--apply is waiting for the cluster leader")
            }
            Err(_) => {}
        }
        failures += 1;
        sleep(RETRY_DELAY).await;
    }
}
