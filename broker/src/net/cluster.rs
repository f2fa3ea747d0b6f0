//! Questions about the cluster, and its changes, as they come by the protocol. What they mean is `crate::cluster`'s.

use std::sync::Arc;

use qwerq_proto::{ErrorCode, Opcode, wire};

use crate::cluster::{self, Cluster};
use crate::session::{Asker, Caller};
use crate::shard::Command;

use super::Shared;
use super::requests::reply;

/// Answers CLUSTER_STATUS.
pub(super) fn status(shared: &Shared, asker: Asker) {
    match &shared.cluster {
        Some(cluster) => reply(shared, asker, Opcode::ClusterStatusResponse, &cluster.status().to_wire()),
        None => reply(shared, asker, Opcode::Error, &cluster::runs_alone()),
    }
}

/// Answers CLUSTER_CHANGE when it is done; the connection goes on meanwhile.
///
/// # Errors
/// `correlation-required`: replies behind it would wait.
pub(super) fn change(shared: &Arc<Shared>, asker: Asker, caller: &Arc<Caller>, change: wire::ClusterChange) -> Result<(), wire::Error> {
    if asker.request_id.is_none() {
        return Err(ErrorCode::CorrelationRequired.with("CLUSTER_CHANGE must carry a request id; set the flag CORRELATED"));
    }
    let (shared, caller) = (Arc::clone(shared), Arc::clone(caller));
    tokio::spawn(async move {
        let record = record_of(&change);
        let outcome = carry_out(shared.cluster.as_ref(), &caller, change).await;
        if let (Ok(()), Some(record)) = (&outcome, record) {
            shared.send(Command::Audited(caller, Box::new(record)));
        }
        match outcome {
            Ok(()) => reply(&shared, asker, Opcode::Done, &wire::Done {}),
            Err(error) => reply(&shared, asker, Opcode::Error, &error),
        }
    });
    Ok(())
}

/// What the audit trail says of a change of the members; `None`: it is none.
fn record_of(change: &wire::ClusterChange) -> Option<wire::AuditRecord> {
    let (action, subject) = match change.change.as_ref()? {
        wire::cluster_change::Change::Add(node) => ("cluster.add", format!("node {} at {}", node.id, node.raft_address)),
        wire::cluster_change::Change::Remove(node) => ("cluster.remove", format!("node {node}")),
        wire::cluster_change::Change::Transfer(_) => return None,
    };
    Some(wire::AuditRecord { action: action.to_owned(), subject, ..wire::AuditRecord::default() })
}

pub(super) async fn carry_out(cluster: Option<&Cluster>, caller: &Caller, change: wire::ClusterChange) -> Result<(), wire::Error> {
    let cluster = cluster.ok_or_else(cluster::runs_alone)?;
    cluster.apply(caller, cluster::change(change)?).await
}
