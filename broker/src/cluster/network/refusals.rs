//! Forwards a follower's refusal counts to the leader, because only the leader can write the audit
//! trail.
//!
//! `metrics/denied.rs` aggregates the counts, and `server.rs` receives them.

use std::io;
use std::time::Duration;

use prost::Message;
use qwerq_proto::wire;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::frames::{broken, kind};
use super::identity::Identity;
use super::peer::{Purpose, dial};
use crate::cluster::status::ClusterStatus;

/// How often the counts are forwarded, and the timeout for doing so.
const INTERVAL: Duration = Duration::from_secs(1);

/// Forwards the counts until the node stops, and once more at shutdown. A dropped sender also
/// counts as a stop.
pub(crate) async fn pass_on_refusals(
    identity: &Identity,
    status: impl Fn() -> ClusterStatus,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        let is_last = timeout(INTERVAL, &mut stopped).await.is_ok();
        if !identity.metrics.denials.are_none() {
            pass_on(identity, status()).await;
        }
        if is_last {
            return;
        }
    }
}

async fn pass_on(identity: &Identity, status: ClusterStatus) {
    let is_other_leader = |id| Some(id) == status.leader && id != status.node_id;
    let Some(leader) = status.members.iter().find(|member| is_other_leader(member.id)) else {
        return;
    };
    let sums = wire::AuditRecords { records: identity.metrics.denials.take(), next: None };
    let sent = async {
        let (mut wire, _) = dial(
            identity,
            Some(status.cluster_id.clone()),
            leader.id,
            &leader.raft_address,
            Purpose::Request,
        )
        .await?;
        wire.send(kind::REFUSALS, &sums.encode_to_vec()).await?;
        wire.expect(kind::REFUSALS_TAKEN).await
    };
    if !matches!(timeout(INTERVAL, sent).await, Ok(Ok(_))) {
        // The leader is gone. The counts are kept for the next attempt.
        identity.metrics.denials.merge(sums.records);
    }
}

/// Adds the counts of another node to those of this node.
pub(super) fn take(identity: &Identity, body: &[u8]) -> io::Result<()> {
    let sums = wire::AuditRecords::decode(body).map_err(|error| broken(error.to_string()))?;
    identity.metrics.denials.merge(sums.records);
    Ok(())
}
