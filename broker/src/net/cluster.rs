//! Handles CLUSTER_STATUS and CLUSTER_CHANGE by delegating to `crate::cluster`.

use std::sync::Arc;

use qwerq_proto::{op, wire};
use tokio::time::Instant;

use crate::cluster;
use crate::limits::CALL_GRACE;
use crate::metrics::is_denial;
use crate::session::{Caller, Requester, action_of_change};
use crate::shard::Command;

use super::Shared;
use super::requests::reply;

/// Answers CLUSTER_STATUS.
pub(super) fn status(shared: &Shared, requester: Requester) {
    let status = shared.cluster.as_ref().map(|cluster| cluster.status().to_wire());
    reply(shared, op::ClusterStatus, requester, &status.ok_or_else(cluster::runs_alone));
}

/// Starts a CLUSTER_CHANGE, and replies when it is done. The connection keeps serving requests
/// meanwhile.
pub(super) fn change(
    shared: &Arc<Shared>,
    requester: Requester,
    caller: &Arc<Caller>,
    change: wire::ClusterChange,
) {
    let shared = Arc::clone(shared);
    let caller = Arc::clone(caller);
    tokio::spawn(async move {
        let done = apply_change(&shared, caller, change).await.map(|()| wire::Done::default());
        reply(&shared, op::ClusterChange, requester, &done);
    });
}

/// Applies a change, and records it or its refusal in the audit trail. The future must run to
/// completion, because the change continues even if it is dropped.
pub(crate) async fn apply_change(
    shared: &Shared,
    caller: Arc<Caller>,
    change: wire::ClusterChange,
) -> Result<(), wire::Error> {
    let cluster = shared.cluster.as_ref().ok_or_else(cluster::runs_alone)?;
    let action = action_of_change(&change);
    let outcome = async {
        let change = cluster::change(change)?;
        let member = match &change {
            cluster::Change::Add { id, raft_address } => {
                Some(format!("node {id} at {raft_address}"))
            }
            cluster::Change::Remove { id } => Some(format!("node {id}")),
            // The members stay the same, and this node can write no record afterwards.
            cluster::Change::Transfer { .. } => None,
        };
        let ends_leadership = match change {
            cluster::Change::Add { .. } => false,
            cluster::Change::Remove { id } => id == cluster.status().node_id,
            cluster::Change::Transfer { id } => id != cluster.status().node_id,
        };
        let _handover = if ends_leadership {
            shared.calls.finish_open().await;
            let handover = shared.calls.begin_handover();
            handover.pause_and_wait(Instant::now() + 3 * CALL_GRACE).await;
            Some(handover)
        } else {
            None
        };
        cluster.apply(&caller, change).await.map(|()| member)
    };
    match outcome.await {
        Ok(Some(subject)) => {
            let record = wire::AuditRecord {
                action: action.to_owned(),
                subject,
                ..wire::AuditRecord::default()
            };
            shared.send(Command::Audited(caller, Box::new(record)));
        }
        Ok(None) => {}
        Err(error) => {
            if is_denial(&error) {
                shared.denied(&caller, action, &error);
            }
            return Err(error);
        }
    }
    Ok(())
}
