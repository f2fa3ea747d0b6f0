//! Clustering: several brokers replicate their journals with Raft, and the leader serves clients.
//!
//! This is the only module that uses openraft. It elects the leader and commits entries. The core
//! interprets the entries, and the shard decides when to apply them. `status.rs` is the interface
//! for other modules.

#![expect(clippy::result_large_err, reason = "openraft's traits dictate its error types")]

mod await_leader;
mod bootstrap;
mod catch_up;
mod config;
mod leadership;
mod link;
mod membership;
mod network;
mod node;
mod node_name;
mod protocol;
mod raft;
mod readiness;
#[cfg(test)]
pub(crate) mod simulation;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod time;
pub(crate) mod turn;

pub(crate) use bootstrap::data_dir::{
    DataDirError, begin_incoming, has_node_files, holds_data, name_for_damaged, replace_damaged,
};
pub use bootstrap::recovery::{Recovery, RecoveryError, Survivor};
pub use config::ClusterConfig;
pub(crate) use leadership::{LEASE_POLL_INTERVAL, Leadership, LeadershipChange};
pub(crate) use link::{CommittedEntry, Interruption, Link};
pub(crate) use membership::known_members::KnownMembers;
pub use network::FrontEndStream;
pub(crate) use network::FrontEnds;
pub(crate) use node::{Endpoints, MemberError, Node, Opened};
pub use node_name::NodeName;
pub(crate) use protocol::change;
pub use protocol::runs_alone;
pub(crate) use raft::applied_state::{AppliedState, is_cluster_row};
pub use raft::election_timeout::ElectionTimeout;
pub(crate) use raft::hard_state::HardState;
pub(crate) use raft::record::id_of;
pub use state::State;
pub(crate) use status::{ANY_NODE, Change, Cluster, ClusterError};
pub use status::{ClusterStatus, Member, Role};
