//! Fatal shard errors. The current batch is not acknowledged; the process logs the error and exits
//! with a non-zero status.

use qwerq_storage::journal::JournalError;
use qwerq_storage::store::StoreError;

/// A failure that the broker cannot recover from.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The journal failed.
    #[error("the journal failed")]
    Journal(#[from] JournalError),
    /// The store failed.
    #[error("the store failed")]
    Store(#[from] StoreError),
    /// A stored contract no longer compiles.
    #[error(
        "the stored contract of queue `{queue}`, version {version}, does not compile: {reason}"
    )]
    Contract {
        /// The queue.
        queue: String,
        /// The version.
        version: u32,
        /// The compiler's error.
        reason: String,
    },
    /// An operating system call failed.
    #[error("{action} failed")]
    Io {
        /// The action that failed.
        action: String,
        /// Why it failed.
        source: std::io::Error,
    },
    /// A stored message is damaged on the leader's disk. The other nodes have a copy.
    #[error(
        "message {seq} of queue `{queue}` is damaged on this node's disk ({damage}); another node \
         leads now. Check the disk, and replace this node: docs/operations/clustering.md"
    )]
    Damaged {
        /// The queue.
        queue: String,
        /// The message.
        seq: u64,
        /// What is wrong with it.
        damage: String,
    },
    /// The cluster's log or its network failed.
    #[error("replication failed on this node; see the log for the cause")]
    Cluster,
    /// A committed entry does not decode.
    #[error(
        "entry {index} of the cluster's log does not decode; a newer version may have written it: \
         run the same version on all nodes"
    )]
    Unreadable {
        /// Its index.
        index: u64,
    },
    /// The shard failed to restart after it received a snapshot, or after it learned from the other
    /// nodes whether a cluster exists.
    #[error("the node cannot go on with its data directory")]
    Restart(#[source] Box<super::StartError>),
    /// This node is no longer the leader. The shard handles this itself, so no caller sees it.
    #[error("this node does not lead any more")]
    Deposed,
}
