//! STATUS: finds the problems of all queues from their statistics, and asks the shard for the
//! causes of the worst ones, a few in each turn.
//!
//! The rules are in `crate::troubles`.

use std::cmp::Reverse;
use std::sync::Arc;

use qwerq_proto::{ErrorCode, Opcode, excerpt, name, wire};

use super::Shared;
use crate::cluster::{Cluster, Role};
use crate::metrics::{GroupsOf, QueueStats, Stats};
use crate::session::{Caller, action_of};
use crate::shard::queue_not_found;
use crate::token::Right;
use crate::troubles::{self, Checked, Skipped, Surroundings, Trouble};

/// How many troubles a reply describes unless the request says otherwise.
const LIMIT_DEFAULT: usize = 20;

/// How many it describes at most.
const LIMIT_MAX: usize = 1_000;

/// How many troubles the shard describes in one turn.
const CAUSES_AT_ONCE: usize = 5;

impl Shared {
    /// The troubles of these queues, in their order. A queue's dead letters count only if its dead
    /// letter queue is among them.
    pub(crate) fn check(&self, queues: &[QueueStats]) -> Vec<Checked> {
        troubles::check(queues, &self.surroundings())
    }

    fn surroundings(&self) -> Surroundings {
        Surroundings::of(&self.registry, &self.metrics, &self.calls)
    }

    /// The figures of one queue, and of its dead letter queue if it has one. Empty: the queue does
    /// not exist, or `caller` may not see it.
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

    /// Answers STATUS.
    ///
    /// # Errors
    /// `not-leader` if another node leads. For one queue also `forbidden` and `queue-not-found`.
    pub(crate) async fn status(
        &self,
        caller: &Caller,
        request: &wire::Status,
    ) -> Result<wire::StatusResponse, wire::Error> {
        let (queue, limit) = (request.queue.as_str(), request.limit as usize);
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
            // Only the leader knows the consumers. Without one, the cluster's trouble is all that
            // there is to say.
            stats.queues.retain(|_| follows.is_none());
            return self.status_from(caller, &stats, &self.check(&stats.queues), limit).await;
        }
        caller
            .who
            .demand(Right::Look, &excerpt(queue))
            .inspect_err(|error| self.denied(caller, &action_of(Opcode::Status), error))?;
        // Dead letters are a trouble of their source queue, so both names give the same answer
        // while that queue exists.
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
        // No name comes after this one, so the shard gives only its own figures.
        let stats = Stats { queues, ..self.stats_after(GroupsOf::None, Arc::from("~")).await };
        let skipped = self.skipped_at_start(|name| name == queue);
        self.describe(&stats, &self.check(&stats.queues), skipped, limit).await
    }

    /// The same as STATUS for all queues, for a caller that has all their figures and checks
    /// already.
    ///
    /// # Errors
    /// `draining`: the shard has ended.
    pub(crate) async fn status_from(
        &self,
        caller: &Caller,
        stats: &Stats,
        checked: &[Checked],
        limit: usize,
    ) -> Result<wire::StatusResponse, wire::Error> {
        let cluster = self.cluster.as_ref().map(Cluster::status);
        let mut of_broker = troubles::of_broker(stats, cluster.as_ref(), &self.metrics);
        if cluster.is_none_or(|cluster| cluster.role == Role::Leader) {
            of_broker.extend(
                self.surroundings()
                    .of_missing(&stats.queues, |queue| caller.who.may(Right::Look, queue)),
            );
        }
        of_broker.extend(self.skipped_at_start(|queue| caller.who.may(Right::Look, queue)));
        self.describe(stats, checked, of_broker, limit).await
    }

    fn skipped_at_start(&self, is_shown: impl Fn(&str) -> bool) -> Vec<wire::Trouble> {
        let skipped = self.skipped.get().into_iter().flatten();
        skipped.filter(|it| is_shown(&it.queue)).map(Skipped::trouble).collect()
    }

    async fn describe(
        &self,
        stats: &Stats,
        checked: &[Checked],
        of_broker: Vec<wire::Trouble>,
        limit: usize,
    ) -> Result<wire::StatusResponse, wire::Error> {
        let draining = || {
            ErrorCode::Draining
                .with("the broker is shutting down; retry the request after it restarts")
        };
        // The figures of a shard that has ended are empty, which must not look like a healthy
        // broker.
        if stats.at_ms == 0 {
            return Err(draining());
        }
        let limit = if limit == 0 { LIMIT_DEFAULT } else { limit.min(LIMIT_MAX) };
        // The queues are in the order of their names, so their index orders equal troubles.
        let each = checked.iter().enumerate();
        let mut found: Vec<_> = each
            .flat_map(|(index, checked)| {
                checked.troubles.iter().map(move |trouble| (index, trouble))
            })
            .collect();
        let order = |(index, trouble): &(usize, &Trouble)| (Reverse(trouble.weight()), *index);
        let total = found.len() + of_broker.len();
        if found.len() > limit {
            found.select_nth_unstable_by_key(limit, order);
            found.truncate(limit);
        }
        found.sort_by_key(order);
        let mut described = of_broker;
        for step in found.chunks(CAUSES_AT_ONCE) {
            let step: Vec<_> = step
                .iter()
                .map(|(index, trouble)| (Arc::clone(&stats.queues[*index].name), **trouble))
                .collect();
            described
                .extend(self.query(move |shard| shard.causes(&step)).await.ok_or_else(draining)?);
        }
        described.sort_by_key(|trouble| trouble.severity != "bad");
        described.truncate(limit);
        let certificates =
            self.metrics.tls_valid_until.iter().map(|until| until.get().saturating_mul(1_000));
        Ok(wire::StatusResponse {
            troubles: described,
            total: total as u64,
            queues: checked.iter().filter(|checked| !checked.is_part).count() as u64,
            troubled_queues: checked.iter().filter(|checked| !checked.troubles.is_empty()).count()
                as u64,
            at_ms: stats.at_ms,
            disk_free_bytes: stats.disk_free_bytes,
            cluster: self
                .cluster
                .as_ref()
                .map(Cluster::status)
                .as_ref()
                .map(troubles::cluster_text)
                .unwrap_or_default(),
            certificate_until_ms: certificates.filter(|until| *until > 0).min(),
            data_format: stats.data_format.into(),
            oldest_release: qwerq_core::Format(stats.data_format).oldest_release().to_owned(),
            last_backup_ms: Some(stats.last_backup_ms).filter(|at| *at > 0),
        })
    }
}
