//! STATUS: finds the problems of all queues from their statistics, and asks the shard for the
//! causes of the worst ones, a few in each turn.
//!
//! The rules are in `crate::problems`.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::Arc;

use qwerq_proto::{ErrorCode, Opcode, excerpt, name, wire};

use super::Shared;
use crate::cluster::{Cluster, Role};
use crate::metrics::{GroupsOf, QueueStats, Stats, now_ms};
use crate::problems::{self, Alert, Checked, Finding, Skipped, Surroundings};
use crate::session::{Caller, action_of};
use crate::shard::queue_not_found;
use crate::token::Right;

/// The default number of problems that a reply describes.
const LIMIT_DEFAULT: usize = 20;

/// The maximum number of problems that a reply describes.
const LIMIT_MAX: usize = 1_000;

/// How many problems the shard describes in one turn.
const CAUSES_AT_ONCE: usize = 5;

/// How many problems the shard examines for a common cause in one turn.
const COMMON_CAUSES_AT_ONCE: usize = 200;

impl Shared {
    /// Detects the problems of `queues`, in the same order. A queue's dead letters count only if
    /// its dead letter queue is among them.
    pub(crate) fn check(&self, queues: &[QueueStats]) -> Vec<Checked> {
        problems::check(queues, &self.surroundings())
    }

    /// Collects the responders and refusals that problem detection needs.
    fn surroundings(&self) -> Surroundings {
        Surroundings::of(&self.registry, &self.metrics, &self.calls)
    }

    /// Returns the statistics of one queue, and of its dead letter queue if it has one. The list is
    /// empty if the queue does not exist, or `caller` may not see it.
    pub(crate) async fn stats_with_dead_letters(
        &self,
        caller: &Caller,
        queue: &str,
    ) -> Vec<QueueStats> {
        let Some(own) = self.stats_of(caller, queue).await else { return Vec::new() };
        [own]
            .into_iter()
            .chain(self.stats_of(caller, &format!("{queue}{}", name::DLQ_SUFFIX)).await)
            .collect()
    }

    /// Returns the statistics of a router's job types and their dead letter queues. Returns `None`
    /// if `caller` sees no such router, or sees a queue with that name.
    async fn stats_of_router(&self, caller: &Caller, router: &str) -> Option<Stats> {
        if name::is_dlq(router) || self.stats_of(caller, &excerpt(router)).await.is_some() {
            return None;
        }
        let mut stats = self.stats(caller, GroupsOf::None).await;
        let jobs = stats.queues.iter().filter(|queue| queue.router() == Some(router));
        let jobs: HashSet<Arc<str>> = jobs.map(|queue| Arc::clone(&queue.name)).collect();
        stats.queues.retain(|queue| {
            jobs.contains(queue.name.strip_suffix(name::DLQ_SUFFIX).unwrap_or(&queue.name))
        });
        (!jobs.is_empty()).then_some(stats)
    }

    /// Builds the reply to STATUS if the shard is blocked on a stalled disk. A follower that knows
    /// its leader returns `None`, because the leader reports the disk.
    pub(super) fn status_while_stalled(&self) -> Option<wire::StatusResponse> {
        let disk = Some(self.metrics.disk.report()).filter(|disk| disk.is_stalled)?;
        let cluster = self.cluster.as_ref().map(Cluster::status);
        if cluster.as_ref().is_some_and(|it| it.role != Role::Leader && it.leader.is_some()) {
            return None;
        }

        let problems = problems::of_disks(&disk, &self.config.data_dir, cluster.as_ref());
        Some(wire::StatusResponse {
            total: problems.len() as u64,
            troubles: problems,
            at_ms: now_ms(),
            cluster: cluster.as_ref().map(problems::cluster_text).unwrap_or_default(),
            ..wire::StatusResponse::default()
        })
    }

    /// Answers STATUS.
    ///
    /// # Errors
    /// `not-leader` if another node leads. For one queue also `forbidden` and `queue-not-found`.
    pub(crate) async fn status(
        &self,
        caller: &Caller,
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        if let Some(stalled) = self.status_while_stalled() {
            return Ok(stalled);
        }
        let queue = request.queue.as_str();
        let follows = self
            .cluster
            .as_ref()
            .map(Cluster::status)
            .filter(|cluster| cluster.role != Role::Leader);
        if let Some(cluster) =
            follows.as_ref().filter(|cluster| cluster.leader.is_some() || !queue.is_empty())
        {
            return Err(cluster.not_leader());
        }

        if queue.is_empty() {
            let mut stats = self.stats(caller, GroupsOf::None).await;
            // Only the leader knows the consumers. Without a leader, only the cluster's problem can
            // be reported.
            stats.queues.retain(|_| follows.is_none());
            return self.status_from(caller, &stats, &self.check(&stats.queues), request).await;
        }

        if let Some(stats) = self.stats_of_router(caller, queue).await {
            let skipped =
                self.skipped_at_start(|name| stats.queues.iter().any(|job| *job.name == *name));
            return self
                .describe(caller, &stats, &self.check(&stats.queues), skipped, request)
                .await;
        }

        caller
            .principal
            .demand(Right::Monitor, &excerpt(queue))
            .inspect_err(|error| self.denied(caller, &action_of(Opcode::Status), error))?;
        // Dead letters are a problem of their source queue, so both names get the same reply while
        // that queue exists.
        let mut queues = match queue.strip_suffix(name::DLQ_SUFFIX) {
            Some(source) => self.stats_with_dead_letters(caller, &excerpt(source)).await,
            None => Vec::new(),
        };
        if queues.is_empty() {
            queues = self.stats_with_dead_letters(caller, &excerpt(queue)).await;
        }

        if queues.is_empty() {
            return Err(queue_not_found(queue));
        }
        // No queue name sorts after `~`, so the shard returns only its own totals.
        let stats = Stats { queues, ..self.stats_after(GroupsOf::None, Arc::from("~")).await };
        let skipped = self.skipped_at_start(|name| name == queue);
        self.describe(caller, &stats, &self.check(&stats.queues), skipped, request).await
    }

    /// Answers STATUS for all queues, from statistics and checks that the caller already has.
    ///
    /// # Errors
    /// `draining` if the shard has stopped.
    pub(crate) async fn status_from(
        &self,
        caller: &Caller,
        stats: &Stats,
        checked: &[Checked],
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        let cluster = self.cluster.as_ref().map(Cluster::status);
        let disk = self.metrics.disk.report();
        let mut of_broker = problems::of_disks(&disk, &self.config.data_dir, cluster.as_ref());
        of_broker.extend(problems::of_broker(stats, cluster.as_ref(), &self.metrics));
        if cluster.is_none_or(|cluster| cluster.role == Role::Leader) {
            let is_seen = |queue: &str| caller.principal.may(Right::Monitor, queue);
            let surroundings = self.surroundings();
            of_broker.extend(surroundings.missing_queue_problems(
                &stats.queues,
                &self.metrics,
                is_seen,
            ));
            let awaited = problems::of_awaited_queues(stats);
            of_broker.extend(awaited.filter(|problem| is_seen(&problem.queue)));
        }
        of_broker
            .extend(self.skipped_at_start(|queue| caller.principal.may(Right::Monitor, queue)));
        self.describe(caller, stats, checked, of_broker, request).await
    }

    /// Returns a problem for each declaration that `--apply` skipped in a visible queue.
    fn skipped_at_start(&self, is_shown: impl Fn(&str) -> bool) -> Vec<wire::Trouble> {
        let skipped = self.skipped.get().into_iter().flatten();
        skipped.filter(|it| is_shown(&it.queue)).map(Skipped::problem).collect()
    }

    /// Sorts findings, worst first. With `merge`, those with a common cause form one alert, if
    /// `caller` may see their causes.
    async fn alerts<'a>(
        &self,
        caller: &Caller,
        mut findings: Vec<Finding<'a>>,
        merge: bool,
    ) -> Result<Vec<Alert<'a>>, wire::Error> {
        // The sort is stable, so problems of equal weight stay sorted by queue name.
        findings.sort_by_key(|finding| Reverse(finding.problem.weight()));

        let mut causes = Vec::new();
        while merge && causes.len() < findings.len() {
            let step: Vec<_> = findings[causes.len()..]
                .iter()
                .take(COMMON_CAUSES_AT_ONCE)
                .map(|Finding { queue, problem }| {
                    (Arc::clone(&queue.name), queue.router().map(str::to_owned), *problem)
                })
                .collect();
            let found = self.query(move |shard| shard.common_causes(&step)).await;
            causes.extend(found.ok_or_else(draining)?);
        }
        causes.resize_with(findings.len(), || None);
        for (finding, cause) in findings.iter().zip(&mut causes) {
            cause.take_if(|_| !sees_causes(caller, &finding.queue.name));
        }
        Ok(Alert::group(findings.into_iter().zip(causes)))
    }

    /// Asks the shard for the causes of the alerts, and describes them.
    async fn describe_alerts(
        &self,
        caller: &Caller,
        alerts: &[Alert<'_>],
    ) -> Result<Vec<wire::Trouble>, wire::Error> {
        let mut described = Vec::new();
        for step in alerts.chunks(CAUSES_AT_ONCE) {
            let worst = step.iter().map(Alert::worst);
            let worst: Vec<_> =
                worst.map(|one| (Arc::clone(&one.queue.name), one.problem)).collect();
            let causes =
                self.query(move |shard| shard.causes(&worst)).await.ok_or_else(draining)?;
            for (alert, worst) in step.iter().zip(causes) {
                let Some(worst) = worst else { continue };
                if sees_causes(caller, &alert.worst().queue.name) {
                    described.push(alert.describe(worst));
                } else {
                    let summary = problems::summary(alert.worst());
                    described.push(wire::Trouble {
                        group: worst.group,
                        since_ms: worst.since_ms,
                        ..summary
                    });
                }
            }
        }
        Ok(described)
    }

    /// Builds the STATUS reply from the broker's own problems and the worst problems of the queues.
    async fn describe(
        &self,
        caller: &Caller,
        stats: &Stats,
        checked: &[Checked],
        of_broker: Vec<wire::Trouble>,
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        // A stopped shard returns empty statistics, which must not look like a healthy broker.
        if stats.at_ms == 0 {
            return Err(draining());
        }

        let limit = match request.limit as usize {
            0 => LIMIT_DEFAULT,
            limit => limit.min(LIMIT_MAX),
        };
        let findings = findings(&stats.queues, checked, request.merge);
        let troubled_queues: HashSet<&str> = findings.iter().map(|it| &*it.queue.name).collect();
        let mut alerts = self.alerts(caller, findings, request.merge).await?;
        let total = alerts.len() + of_broker.len();
        alerts.truncate(limit);

        let mut described = of_broker;
        hide_causes(caller, &mut described);
        described.extend(self.describe_alerts(caller, &alerts).await?);
        described.sort_by_key(|problem| problem.severity != "bad");
        described.truncate(limit);

        let mut notes = problems::failing_calls(&self.metrics, &stats.queues, checked, |name| {
            request.queue.is_empty() && caller.principal.may(Right::Monitor, name)
        });
        notes.extend(problems::notes(stats, limit));
        if request.queue.is_empty() {
            notes.extend(problems::chain_notes(&self.metrics, stats.at_ms));
        }
        hide_causes(caller, &mut notes);
        notes.truncate(limit);

        let certificates =
            self.metrics.tls_valid_until.iter().map(|until| until.get().saturating_mul(1_000));
        Ok(wire::StatusResponse {
            troubles: described,
            notes,
            total: total as u64,
            queues: checked.iter().filter(|checked| !checked.is_part).count() as u64,
            troubled_queues: troubled_queues.len() as u64,
            at_ms: stats.at_ms,
            disk_free_bytes: stats.disk_free_bytes,
            cluster: self
                .cluster
                .as_ref()
                .map(Cluster::status)
                .as_ref()
                .map(problems::cluster_text)
                .unwrap_or_default(),
            certificate_until_ms: certificates.filter(|until| *until > 0).min(),
            data_format: stats.data_format.into(),
            oldest_release: qwerq_core::Format(stats.data_format).oldest_release().to_owned(),
            last_backup_ms: Some(stats.last_backup_ms).filter(|at| *at > 0),
            memory_limit_bytes: stats.memory.limit_bytes.unwrap_or(0),
            memory_used_bytes: stats.memory.used_bytes,
            memory_queues: stats.largest_in_memory().into_iter().map(queue_memory).collect(),
        })
    }
}

/// Lists the problems of all queues. With `merge`, an outage hides its symptoms.
fn findings<'a>(queues: &'a [QueueStats], checked: &[Checked], merge: bool) -> Vec<Finding<'a>> {
    let mut findings = Vec::new();
    for (queue, checked) in queues.iter().zip(checked) {
        findings.extend(checked.problems.iter().map(|&problem| Finding { queue, problem }));
    }
    findings.retain(|finding| !(merge && finding.is_part_of_outage()));
    findings
}

/// Causes quote keys and errors, so `monitor` is not enough to see them.
fn sees_causes(caller: &Caller, queue: &str) -> bool {
    caller.principal.may(Right::Look, queue)
}

/// Removes the causes that `caller` may not see. Problems of the broker itself are kept whole.
fn hide_causes(caller: &Caller, described: &mut [wire::Trouble]) {
    for problem in described {
        if !problem.queue.is_empty() && !sees_causes(caller, &problem.queue) {
            *problem = problems::without_cause(problem);
        }
    }
}

fn queue_memory(queue: &QueueStats) -> wire::QueueMemory {
    wire::QueueMemory { queue: queue.name.to_string(), bytes: queue.memory_bytes }
}

fn draining() -> wire::Error {
    ErrorCode::Draining.with("the broker is shutting down; retry the request after it restarts")
}
