//! The types and settings for openraft.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::{Config, SnapshotPolicy};
use qwerq_storage::journal::Position;
use qwerq_storage::store::Snapshot;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::limits::{LEADER_HEARTBEAT, VOTE_TIMEOUT};

/// The runtime for Raft's tasks and timers: tokio, or the simulation in unit tests.
#[cfg(not(test))]
pub(crate) type Runtime = openraft::TokioRuntime;
#[cfg(test)]
pub(crate) type Runtime = crate::cluster::simulation::Runtime;

openraft::declare_raft_types!(
    /// The types of the cluster's Raft.
    pub(crate) Raft:
        D = Turn,
        R = (),
        NodeId = u64,
        Node = Address,
        SnapshotData = SnapshotData,
        AsyncRuntime = Runtime,
);

pub(crate) type Entry = openraft::Entry<Raft>;
pub(crate) type LogId = openraft::LogId<u64>;
pub(crate) type Membership = openraft::Membership<u64, Address>;
pub(crate) type Metrics = openraft::RaftMetrics<u64, Address>;
pub(crate) type StorageError = openraft::StorageError<u64>;
pub(crate) type StoredMembership = openraft::StoredMembership<u64, Address>;
pub(crate) type Vote = openraft::Vote<u64>;

/// Openraft's settings.
pub(crate) fn config(cluster: &str) -> Config {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).expect("a few seconds");
    let config = Config {
        cluster_name: cluster.to_owned(),
        // openraft also uses this as the deadline of AppendEntries, which includes a sync, so it
        // does not shrink with the election timeout. `network/heartbeat.rs` renews the lease.
        heartbeat_interval: millis(LEADER_HEARTBEAT),
        // openraft uses this as the deadline of a vote. Its election timer is off, and
        // `promise.rs` takes the place of its leader lease.
        election_timeout_min: millis(VOTE_TIMEOUT),
        election_timeout_max: millis(VOTE_TIMEOUT) + 1,
        max_payload_entries: 1_024,
        // Checkpoints serve as snapshots, and decide which entries may be purged.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: u64::MAX,
        // `election.rs` starts each election, after a pre-vote.
        enable_elect: false,
        ..Config::default()
    };
    config.validate().expect("the constants above fit together")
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
pub(crate) struct SnapshotData(pub(crate) Snapshot);

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("snapshot")
    }
}
