//! Determines whether the broker is ready for requests, for /readyz.

use std::borrow::Cow;

use qwerq_broker::front_end::{Broker, ClusterStatus, NodeState, Phase, Role};

/// Why the broker is not ready, or `None` when it is.
pub(crate) fn refusal(broker: &Broker, leader: bool) -> Option<Cow<'static, str>> {
    match broker.phase() {
        Phase::Starting => Some("starting".into()),
        Phase::Draining => Some("draining".into()),
        Phase::Ready => match broker.disk_failure() {
            Some(failure) => Some(failure.into()),
            None => of_a_node(&broker.cluster_status()?, leader),
        },
    }
}

/// Why a node of a cluster is not ready, or `None` when it is.
///
/// A follower that has the data is ready. It redirects clients, and a rolling restart or an ordered
/// start must be able to continue while one node leads and the others follow. A node that still
/// copies data is not ready, because the next node must not be stopped before it is done. With
/// `leader` only the leader is ready, for load balancers that cannot follow a redirect.
fn of_a_node(status: &ClusterStatus, leader: bool) -> Option<Cow<'static, str>> {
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
        // It heard from a leader a short time ago, but does not now.
        Some(NodeState::CutOff | NodeState::Deposed | NodeState::Starting) => {
            Some("no leader".into())
        }
        _ => Some("catching up".into()),
    }
}
