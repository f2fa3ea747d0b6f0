//! Fetches queue statistics from the shard. They are empty once the shard has stopped.

use std::sync::Arc;

use super::Shared;
use crate::metrics::{GroupsOf, QueueStats, Stats};
use crate::session::Caller;
use crate::shard::{Fault, Query, Shard};
use crate::token::Right;

impl Shared {
    /// Returns the statistics of the queues that `caller` may see.
    pub(crate) async fn stats(&self, caller: &Caller, groups_of: GroupsOf) -> Stats {
        let mut stats = self.whole_stats(groups_of).await;
        stats.hide(|queue| caller.principal.may(Right::Monitor, queue));
        stats
    }

    /// Returns the statistics of all queues. The shard reports one page of queues per turn, so that
    /// it is never busy for long.
    pub(crate) async fn whole_stats(&self, groups_of: GroupsOf) -> Stats {
        let mut stats = self.stats_after(groups_of, Arc::from("")).await;
        while stats.is_partial {
            let last =
                stats.queues.last().map_or_else(|| Arc::from(""), |queue| Arc::clone(&queue.name));
            stats.append(self.stats_after(groups_of, last).await);
        }
        stats
    }

    /// Returns the statistics of one queue, or `None` if it does not exist or `caller` may not see
    /// it.
    pub(crate) async fn stats_of(&self, caller: &Caller, queue: &str) -> Option<QueueStats> {
        if !caller.principal.may(Right::Monitor, queue) {
            return None;
        }
        let queue = queue.to_owned();
        self.query(move |shard| Ok(shard.stats_of(&queue))).await.flatten()
    }

    /// Returns one page of statistics, for the queues whose names follow `after`.
    pub(super) async fn stats_after(&self, groups_of: GroupsOf, after: Arc<str>) -> Stats {
        self.query(move |shard| Ok(shard.stats(groups_of, &after))).await.unwrap_or_default()
    }

    /// Runs `read` on the shard's thread. Returns `None` if the shard has stopped.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Shard) -> Result<T, Fault> + Send + 'static,
    ) -> Option<T> {
        let (command, answer) = Query::of(read);
        self.send(command);
        answer.await.ok()
    }
}
