//! Keeps the log for followers that got a snapshot, from that snapshot on, until they have caught
//! up.
//!
//! Otherwise the log could be purged during a long transfer, and a busy cluster would send one
//! snapshot after another. A follower that makes no progress is dropped from the list, so that a
//! dead one cannot fill the leader's disk.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a follower may make no progress after its snapshot.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct LaggingNodes {
    nodes: Mutex<BTreeMap<u64, LaggingNode>>,
}

#[derive(Debug)]
struct LaggingNode {
    /// The index of the last entry that it has, or will have.
    through: u64,
    /// The time of its last progress, or `None` while its snapshot is in flight, which has its own
    /// timeout.
    since: Option<Instant>,
}

impl LaggingNodes {
    fn nodes(&self) -> MutexGuard<'_, BTreeMap<u64, LaggingNode>> {
        // Nothing that holds the lock can leave the map half changed.
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A snapshot that ends with the entry `through` is on its way to `node`.
    pub(crate) fn snapshot_started(&self, node: u64, through: u64) {
        self.nodes().insert(node, LaggingNode { through, since: None });
    }

    /// The transfer has ended. If it failed, another one will follow.
    pub(crate) fn snapshot_ended(&self, node: u64, arrived: bool, now: Instant) {
        let mut nodes = self.nodes();
        match nodes.get_mut(&node) {
            Some(behind) if arrived => behind.since = Some(now),
            _ => {
                nodes.remove(&node);
            }
        }
    }

    /// Returns the last entry that may be purged, at most `until`. `matched` returns each
    /// follower's match index. It is `None` if this node does not lead, in which case nothing is
    /// kept for others.
    pub(crate) fn purge_limit(
        &self,
        until: u64,
        matched: Option<&dyn Fn(u64) -> Option<u64>>,
        now: Instant,
    ) -> u64 {
        let mut nodes = self.nodes();
        let Some(matched) = matched else {
            nodes.clear();
            return until;
        };

        nodes.retain(|node, behind| {
            let Some(since) = behind.since else { return true };
            if let Some(has) = matched(*node)
                && has > behind.through
            {
                *behind = LaggingNode { through: has, since: Some(now) };
                return has < until;
            }

            let waits = now.saturating_duration_since(since) < CATCH_UP_TIMEOUT;
            if !waits {
                tracing::warn!(
                    node,
                    "a node has made no progress since it got a snapshot; the \
                    log is no longer kept for it"
                );
            }
            waits
        });
        nodes.values().fold(until, |until, behind| until.min(behind.through))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nobody(_: u64) -> Option<u64> {
        None
    }

    #[test]
    fn the_log_is_kept_from_the_snapshot_on_until_the_node_has_caught_up() {
        let lagging_nodes = LaggingNodes::default();
        let now = Instant::now();
        assert_eq!(lagging_nodes.purge_limit(500, Some(&nobody), now), 500);
        lagging_nodes.snapshot_started(2, 100);
        assert_eq!(
            lagging_nodes.purge_limit(500, Some(&nobody), now + 10 * CATCH_UP_TIMEOUT),
            100,
            "a transfer takes as long as it takes"
        );

        lagging_nodes.snapshot_ended(2, true, now);
        assert_eq!(lagging_nodes.purge_limit(600, Some(&nobody), now), 100);
        assert_eq!(
            lagging_nodes.purge_limit(600, Some(&|node| (node == 2).then_some(300)), now),
            300
        );
        assert_eq!(
            lagging_nodes.purge_limit(700, Some(&|_| Some(700)), now),
            700,
            "it has what would be kept without it"
        );
        assert_eq!(
            lagging_nodes.purge_limit(800, Some(&|_| Some(700)), now),
            800,
            "and is like any other from then on"
        );
    }

    #[test]
    fn stalled_or_failed_follower_does_not_block_purging() {
        let lagging_nodes = LaggingNodes::default();
        let now = Instant::now();
        lagging_nodes.snapshot_started(2, 100);
        lagging_nodes.snapshot_ended(2, true, now);
        assert_eq!(
            lagging_nodes.purge_limit(500, Some(&|_| Some(100)), now + CATCH_UP_TIMEOUT / 2),
            100
        );
        assert_eq!(
            lagging_nodes.purge_limit(500, Some(&|_| Some(100)), now + CATCH_UP_TIMEOUT),
            500
        );
        lagging_nodes.snapshot_started(3, 200);
        lagging_nodes.snapshot_ended(3, false, now);
        assert_eq!(lagging_nodes.purge_limit(500, Some(&nobody), now), 500);
    }

    #[test]
    fn non_leader_keeps_no_log_for_lagging_nodes() {
        let lagging_nodes = LaggingNodes::default();
        let now = Instant::now();
        lagging_nodes.snapshot_started(2, 100);
        assert_eq!(lagging_nodes.purge_limit(500, None, now), 500);
        assert_eq!(
            lagging_nodes.purge_limit(500, Some(&nobody), now),
            500,
            "and begins anew when it leads again"
        );
    }
}
