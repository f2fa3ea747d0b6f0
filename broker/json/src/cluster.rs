//! The status of a cluster, and its members.

use std::collections::BTreeMap;

use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// The cluster, as the answering node sees it.
#[derive(Debug, Serialize, ToSchema)]
pub struct Cluster {
    /// Created at the cluster's bootstrap. Null: the node has not joined a cluster yet.
    pub cluster_id: Option<String>,
    /// The node that answers.
    #[schema(example = 1)]
    pub node_id: u64,
    /// Its Raft role: `leader`, `follower`, `candidate` or `learner`.
    #[schema(example = "leader")]
    pub role: String,
    /// The Raft term that the node is in.
    pub term: u64,
    /// The leader, if the node knows one.
    pub leader: Option<u64>,
    /// The last entry of its log.
    pub last_log_index: u64,
    /// The term of that entry.
    pub last_log_term: u64,
    /// The last entry that it knows to be committed.
    pub committed_index: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The last entry that its store includes.
    pub snapshot_index: u64,
    /// The last entry that its log has dropped.
    pub purged_index: u64,
    /// It has lost files, and neither votes nor campaigns until it has caught up.
    pub healing: bool,
    /// Its state, which decides what it may do: `leading`, `following`, `starting`, `cut off`,
    /// `deposed`, `being filled` or `empty`; before a cluster begins, what it waits for.
    #[schema(example = "leading")]
    pub state: Option<String>,
    /// The format of the stored data.
    #[schema(value_type = u32)]
    pub data_format: Option<u32>,
    /// The oldest release that reads this format.
    #[schema(value_type = String)]
    pub oldest_release: Option<String>,
    /// The nodes, by number.
    pub members: Vec<ClusterMember>,
}

/// A node of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterMember {
    /// Its number.
    pub id: u64,
    /// Where other nodes reach it.
    #[schema(example = "10.0.0.1:9878")]
    pub raft_address: String,
    /// Where clients reach it; null while that is not known.
    pub client_address: Option<String>,
    /// Where HTTP reaches it; null while that is not known.
    pub http_address: Option<String>,
    /// It votes. A learner does not.
    pub voter: bool,
    /// Its Raft role, if the answering node knows it.
    pub role: Option<String>,
    /// The last entry that it is known to have; only the leader knows.
    pub matched_index: Option<u64>,
    /// Entries that it is behind the leader's log; only the leader knows.
    pub lag: Option<u64>,
    /// How long ago it last answered the leader; only the leader knows.
    pub last_contact_ms: Option<u64>,
    /// Its version of QWER-Q. Over REST only the node that answers has one; the command line asks
    /// every node.
    pub version: Option<String>,
}

impl Cluster {
    /// `versions` has the versions of the nodes that the caller has asked, by number.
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

/// The role that a member reports, or else the one that follows from the membership.
#[must_use]
pub fn role_of(member: &wire::ClusterMember, leader: Option<u64>) -> Option<&str> {
    match member.role.as_str() {
        "" if leader == Some(member.id) => Some("leader"),
        "" => (!member.voter).then_some("learner"),
        role => Some(role),
    }
}
