//! Cluster metric families. A standalone broker exports none of them.

use std::sync::atomic::{AtomicU64, Ordering};

use qwerq_broker::front_end::{ClusterStatus, Role};

use super::page::{Page, seconds_of_ms};

/// Counts the leader changes that scrapes observe. A leader that is elected and lost between two
/// scrapes still raises the term.
#[derive(Debug, Default)]
pub(crate) struct LeaderChanges {
    /// The last term in which a leader was seen, plus one. It is 0 until a leader is seen.
    seen_term: AtomicU64,
    changes: AtomicU64,
}

impl LeaderChanges {
    /// Records the current status, and returns the number of leader changes since startup.
    fn changes(&self, status: &ClusterStatus) -> u64 {
        if status.leader.is_some() {
            let before = self.seen_term.swap(status.term + 1, Ordering::Relaxed);
            if before != 0 && before != status.term + 1 {
                return self.changes.fetch_add(1, Ordering::Relaxed) + 1;
            }
        }
        self.changes.load(Ordering::Relaxed)
    }
}

/// Writes all families of a node.
pub(super) fn families(page: &mut Page, status: &ClusterStatus, leader_changes: &LeaderChanges) {
    page.gauge(
        "qwerq_cluster_is_leader",
        "1 if this node is the leader.",
        u64::from(status.role == Role::Leader),
    );
    page.gauge(
        "qwerq_cluster_has_leader",
        "1 if this node knows the current leader.",
        u64::from(status.leader.is_some()),
    );
    page.gauge(
        "qwerq_cluster_healing",
        "1: this node has lost files and does not vote until it has caught up.",
        u64::from(status.healing),
    );
    page.gauge("qwerq_cluster_term", "Term of the cluster, as this node knows it.", status.term);
    page.family(
        "qwerq_cluster_leader_changes_total",
        "counter",
        "Leader changes observed between scrapes of this node.",
    );
    page.sample("qwerq_cluster_leader_changes_total", &[], leader_changes.changes(status));
    let voters = status.members.iter().filter(|member| member.voter).count();
    page.family("qwerq_cluster_members", "gauge", "Nodes of the cluster, by whether they vote.");
    page.sample("qwerq_cluster_members", &[("voter", "true")], voters);
    page.sample("qwerq_cluster_members", &[("voter", "false")], status.members.len() - voters);
    page.gauge(
        "qwerq_cluster_last_log_index",
        "Last entry of this node's log.",
        status.last_log_index,
    );
    page.gauge(
        "qwerq_cluster_committed_index",
        "Last entry that this node knows to be committed.",
        status.committed_index,
    );
    page.gauge(
        "qwerq_cluster_applied_index",
        "Last entry that this node has applied.",
        status.applied_index,
    );
    page.gauge(
        "qwerq_cluster_snapshot_index",
        "Last entry that this node's store includes.",
        status.snapshot_index,
    );
    page.gauge(
        "qwerq_cluster_purged_index",
        "Last entry that this node's log has dropped.",
        status.purged_index,
    );
    page.family(
        "qwerq_cluster_replication_lag",
        "gauge",
        "Entries that a node is behind the leader's log; reported only by the leader.",
    );
    for member in &status.members {
        if let Some(lag) = member.lag {
            page.sample("qwerq_cluster_replication_lag", &[("node", &member.id.to_string())], lag);
        }
    }

    page.family(
        "qwerq_cluster_last_contact_seconds",
        "gauge",
        "Time since a node last answered the leader; reported only by the leader.",
    );
    for member in &status.members {
        if let Some(ms) = member.last_contact_ms {
            page.sample(
                "qwerq_cluster_last_contact_seconds",
                &[("node", &member.id.to_string())],
                seconds_of_ms(ms),
            );
        }
    }
}
