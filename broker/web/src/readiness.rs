//! Determines whether the broker is ready for requests, for health checks.

use std::borrow::Cow;

use qwerq_broker::front_end::{Broker, ClusterStatus, NodeState, Phase, Role};

/// Why the broker is not ready, or `None` when it is. With `leader`, a follower is not ready.
#[must_use]
pub fn refusal(broker: &Broker, leader: bool) -> Option<Cow<'static, str>> {
    match broker.phase() {
        Phase::Starting => Some("starting".into()),
        Phase::Draining => Some("draining".into()),
        Phase::Ready => match broker.disk_failure() {
            Some(failure) => Some(failure.into()),
            None => why_node_is_not_ready(&broker.cluster_status()?, leader),
        },
    }
}

/// Returns why a cluster node is not ready, or `None` if it is.
///
/// A follower that has caught up is ready: it redirects clients, and a rolling restart or an
/// ordered startup must be able to proceed while only one node leads. A node that is still copying
/// data is not ready, because the next node must not be stopped before it finishes. With `leader`,
/// only the leader is ready, for load balancers that cannot follow a redirect.
fn why_node_is_not_ready(status: &ClusterStatus, leader: bool) -> Option<Cow<'static, str>> {
    if let Some(waits) = &status.waits {
        return Some(waits.clone().into());
    }
    if leader && status.role != Role::Leader {
        return Some("another node leads".into());
    }
    if status.leader.is_none() {
        return Some("no leader".into());
    }

    // A node that does not know itself as a voter has not received the membership yet.
    let votes = status.members.iter().any(|member| member.id == status.node_id && member.voter);
    match status.state {
        Some(NodeState::Leading | NodeState::Following) if votes && status.is_current => None,
        // It knew a leader recently, but has lost contact.
        Some(NodeState::CutOff | NodeState::Deposed | NodeState::Starting) => {
            Some("no leader".into())
        }
        _ => Some("catching up".into()),
    }
}
