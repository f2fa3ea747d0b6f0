//! The types and settings for openraft.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::type_config::alias::{
    DefaultEntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
};
use openraft::{Config, SnapshotPolicy};
use qwerq_storage::journal::Position;
use qwerq_storage::store;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::leader_id::LeaderId;
use super::state_machine::StateMachine;
use crate::limits::LEADER_HEARTBEAT;

/// openraft's election timeout, which is also the length of its own leader lease: a century.
/// `election.rs`, `lease.rs` and `promise.rs` take their place. That lease must never expire,
/// because openraft would then drop a proposal and could still accept the next one.
const NEVER: Duration = Duration::from_hours(100 * 365 * 24);

/// The runtime for Raft's tasks and timers: tokio, or the simulation in unit tests.
#[cfg(not(test))]
pub(crate) type Runtime = openraft_rt_tokio::TokioRuntime;
#[cfg(test)]
pub(crate) type Runtime = crate::cluster::simulation::Runtime;

openraft::declare_raft_types!(
    /// The types of the cluster's Raft.
    pub(crate) Raft:
        D = Turn,
        R = (),
        NodeId = u64,
        Node = Address,
        LeaderId = LeaderId,
        AsyncRuntime = Runtime,
);

/// A handle to a node's running Raft.
pub(crate) type RaftHandle = openraft::Raft<Raft, StateMachine>;

pub(crate) type AppendRequest = openraft::raft::AppendEntriesRequest<Raft>;
pub(crate) type Entry = DefaultEntryOf<Raft>;
pub(crate) type LogId = LogIdOf<Raft>;
pub(crate) type Membership = openraft::Membership<u64, Address>;
pub(crate) type Metrics = openraft::RaftMetrics<Raft>;
pub(crate) type Snapshot = SnapshotOf<Raft, SnapshotData>;
pub(crate) type SnapshotMeta = SnapshotMetaOf<Raft>;
pub(crate) type StoredMembership = StoredMembershipOf<Raft>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<Raft>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<Raft>;

/// Returns the vote of a node that knows `term`, and has not voted in it.
pub(crate) fn vote_for_nobody(term: u64) -> Vote {
    Vote { leader_id: LeaderId { term, voted_for: None }, committed: false }
}

/// Returns the membership of a cluster that has only this node.
pub(crate) fn sole_voter(id: u64, address: Address) -> Membership {
    BTreeMap::from([(id, address)]).into()
}

/// Returns openraft's settings. docs/adr/cluster/0018 explains them.
pub(crate) fn config(cluster: &str) -> Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).expect("a century fits");
    let config = Config {
        cluster_name: cluster.to_owned(),
        // These heartbeats carry the commit index, and detect a follower that has lost its log.
        // `network/heartbeat.rs` renews the lease.
        heartbeat_interval: millis(LEADER_HEARTBEAT),
        election_timeout_min: millis(NEVER),
        election_timeout_max: millis(NEVER) + 1,
        // `election.rs` starts each election, after a pre-vote.
        enable_elect: false,
        enable_pre_vote: Some(false),
        enable_leader_restore: Some(false),
        // A node with damaged files starts empty; see `membership/healing.rs`.
        allow_log_reversion: Some(true),
        max_payload_entries: 1_024,
        // Checkpoints serve as snapshots, and decide which entries may be purged.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    };
    config.validate().expect("the constants above fit together")
}

/// A follower's answer to AppendEntries. It is sent as JSON, so the names must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    /// The follower has synced its log through the end of the request.
    Success,
    /// The follower lacks the entry before those of the request.
    Conflict,
    /// The follower has left this leader for that vote.
    HigherVote(Vote),
}

/// The addresses of a node. It advertises them itself; see `network/`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Address {
    /// The address for other nodes.
    pub(crate) raft: String,
    /// The address for clients.
    pub(crate) client: String,
    /// The address for HTTP.
    pub(crate) http: String,
    /// The node's name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.raft)
    }
}

/// A proposal of the shard: the entries of one turn, as `turn.rs` encodes them.
#[derive(Clone, Default)]
pub(crate) struct Turn {
    pub(crate) bytes: Bytes,
    /// Where `bytes` begin in this node's journal, once they are there.
    pub(crate) position: Arc<OnceLock<Position>>,
}

impl Turn {
    pub(crate) fn new(bytes: Bytes) -> Turn {
        Turn { bytes, position: Arc::default() }
    }
}

impl PartialEq for Turn {
    fn eq(&self, other: &Turn) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Debug for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "turn of {} bytes", self.bytes.len())
    }
}

impl fmt::Display for Turn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// openraft requires this of all its types. Turns are sent and stored without it; see `record.rs`.
impl Serialize for Turn {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Turn {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Turn, D::Error> {
        Vec::deserialize(deserializer).map(|bytes| Turn::new(Bytes::from(bytes)))
    }
}

/// A snapshot: the store as of its last checkpoint. `snapshot.rs` transfers it.
pub(crate) struct SnapshotData(pub(crate) store::Snapshot);

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("snapshot")
    }
}
