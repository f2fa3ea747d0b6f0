//! Watches Raft's metrics. It passes changes of leader and membership on to the node, and triggers
//! the purge of the log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::apply_queue::ApplyQueue;
use super::lease::Lease;
use super::log::Log;
use super::types::{LogId, RaftHandle};
use crate::cluster::link::NodeFlags;
use crate::files::Files;
use crate::runtime::now as clock;

pub(crate) struct Watch<F: Files> {
    pub(crate) log: Log<F>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) flags: Arc<NodeFlags>,
    pub(crate) queue: Arc<ApplyQueue>,
    /// The number of journal segments kept for lagging nodes, although a checkpoint covers them.
    pub(crate) segments_kept: usize,
}

impl<F: Files> Watch<F> {
    /// Runs until Raft stops.
    pub(crate) async fn follow(&self, raft: &RaftHandle) {
        let mut metrics = raft.metrics();
        let mut leader = None;
        let mut snapshot = None;
        let mut members = None;
        loop {
            let (failed, purge) = {
                let now = metrics.borrow_and_update();
                let failed = now.running_state.is_err();
                let led =
                    if now.state == ServerState::Leader && !failed { now.current_term } else { 0 };
                let is_confirmed = led > 0
                    && (now.last_quorum_acked.is_some()
                        || now.membership_config.voter_ids().eq([now.id]));
                let confirmed = if is_confirmed { led } else { 0 };
                let led_before = self.flags.led.swap(led, Ordering::AcqRel);
                let confirmed_before = self.flags.confirmed.swap(confirmed, Ordering::AcqRel);
                if (led_before, confirmed_before) != (led, confirmed) {
                    self.queue.nudge();
                }

                if members != Some(*now.membership_config.log_id()) {
                    members = Some(*now.membership_config.log_id());
                    self.lease.set_members(now.membership_config.membership());
                }
                if leader != Some((now.current_leader, now.current_term)) {
                    leader = Some((now.current_leader, now.current_term));
                    match now.current_leader {
                        Some(node) => {
                            tracing::info!(leader = node, term = now.current_term, "leader elected")
                        }
                        None => tracing::info!(term = now.current_term, "no node leads"),
                    }
                }

                // The last entry that a new checkpoint covers.
                let covered = (now.snapshot > snapshot).then_some(now.snapshot).flatten();
                // When space is short, purging or copying messages must free their disk space.
                let is_short = self.flags.short.load(Ordering::Acquire);
                let segments = if is_short || self.flags.low.load(Ordering::Acquire) {
                    self.segments_kept.min(1)
                } else {
                    self.segments_kept
                };
                let old = covered
                    .and_then(|covered| Some(self.log.last_before(segments)?.min(covered.index)));
                let purge = old.map(|old| {
                    let replication = now.replication.as_ref();
                    let matched = replication.map(|nodes| {
                        |node: u64| {
                            nodes.get(&node).copied().flatten().map(|last: LogId| last.index)
                        }
                    });
                    let matched =
                        matched.as_ref().map(|matched| matched as &dyn Fn(u64) -> Option<u64>);
                    self.log.lagging_nodes().purge_limit(old, matched, clock())
                });
                snapshot = now.snapshot;
                (failed, purge)
            };
            if failed {
                self.flags.failed.store(true, Ordering::Release);
                return self.queue.nudge();
            }

            if let Some(purge) = purge {
                // A Raft that has stopped reports that in its metrics.
                let _ = raft.trigger().purge_log(purge).await;
            }
            if metrics.changed().await.is_err() {
                self.flags.failed.store(true, Ordering::Release);
                return self.queue.nudge();
            }
        }
    }
}
