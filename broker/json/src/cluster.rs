//! The status of a cluster, and its members.

use std::collections::BTreeMap;

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// The cluster, as the answering node sees it.
#[derive(Debug, Serialize, ToSchema)]
pub struct Cluster {
    /// The id generated when the cluster was bootstrapped. Null if the node has not joined a
    /// cluster yet.
    pub cluster_id: Option<String>,
    /// The id of the responding node.
    #[schema(example = 1)]
    pub node_id: u64,
    /// Its Raft role: `leader`, `follower`, `candidate` or `learner`.
    #[schema(example = "leader")]
    pub role: String,
    /// The node's current Raft term.
    pub term: u64,
    /// The leader, if the node knows one.
    pub leader: Option<u64>,
    /// The index of the last entry in the node's log.
    pub last_log_index: u64,
    /// The term of that entry.
    pub last_log_term: u64,
    /// The index of the last entry that the node knows to be committed.
    pub committed_index: u64,
    /// The index of the last entry that the node has applied.
    pub applied_index: u64,
    /// The index of the last entry included in the node's store.
    pub snapshot_index: u64,
    /// The index of the last entry purged from the node's log.
    pub purged_index: u64,
    /// Whether the node has lost files. If so, it neither votes nor campaigns until it has caught
    /// up.
    pub healing: bool,
    /// The node's state, which determines what it may do: `leading`, `following`, `starting`, `cut
    /// off`, `deposed`, `being filled` or `empty`. Before the cluster is bootstrapped, it describes
    /// what the node is waiting for.
    #[schema(example = "leading")]
    pub state: Option<String>,
    /// The format of the stored data.
    #[schema(value_type = u32)]
    pub data_format: Option<u32>,
    /// The oldest release that reads this format.
    #[schema(value_type = String)]
    pub oldest_release: Option<String>,
    /// The members, sorted by node id.
    pub members: Vec<ClusterMember>,
}

/// A node of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterMember {
    /// The node id.
    pub id: u64,
    /// The address for other nodes.
    #[schema(example = "10.0.0.1:9878")]
    pub raft_address: String,
    /// The address for clients, or null if it is not known yet.
    pub client_address: Option<String>,
    /// The address of the HTTP port, or null if it is not known yet.
    pub http_address: Option<String>,
    /// Whether the node votes. Learners do not.
    pub voter: bool,
    /// Its Raft role, if the answering node knows it.
    pub role: Option<String>,
    /// The index of the last entry known to be replicated to this node. Only the leader reports it.
    pub matched_index: Option<u64>,
    /// The number of entries by which the node trails the leader's log. Only the leader reports it.
    pub lag: Option<u64>,
    /// The time since the node last replied to the leader. Only the leader reports it.
    pub last_contact_ms: Option<u64>,
    /// The node's QWER-Q version. REST reports it only for the responding node; the command line
    /// queries every node.
    pub version: Option<String>,
}

impl Cluster {
    /// Converts a status reply. `versions` maps node ids to the versions that the caller has
    /// queried.
    #[must_use]
    pub fn new(status: wire::ClusterStatusResponse, versions: &BTreeMap<u64, String>) -> Cluster {
        let member = |member: wire::ClusterMember| ClusterMember {
            role: role_of(&member, status.leader).map(str::to_owned),
            version: versions.get(&member.id).cloned(),
            id: member.id,
            raft_address: member.raft_address,
            client_address: non_empty(member.client_address),
            http_address: non_empty(member.http_address),
            voter: member.voter,
            matched_index: member.matched_index,
            lag: member.lag,
            last_contact_ms: member.last_contact_ms,
        };
        Cluster {
            members: status.members.into_iter().map(member).collect(),
            cluster_id: non_empty(status.cluster_id),
            node_id: status.node_id,
            role: status.role,
            term: status.term,
            leader: status.leader,
            last_log_index: status.last_log_index,
            last_log_term: status.last_log_term,
            committed_index: status.committed_index,
            applied_index: status.applied_index,
            snapshot_index: status.snapshot_index,
            purged_index: status.purged_index,
            healing: status.healing,
            state: non_empty(status.state),
            data_format: (status.data_format != 0).then_some(status.data_format),
            oldest_release: non_empty(status.oldest_release),
        }
    }
}

/// Returns the role that a member reports, falling back to the role implied by the membership.
#[must_use]
pub fn role_of(member: &wire::ClusterMember, leader: Option<u64>) -> Option<&str> {
    match member.role.as_str() {
        "" if leader == Some(member.id) => Some("leader"),
        "" => (!member.voter).then_some("learner"),
        role => Some(role),
    }
}
