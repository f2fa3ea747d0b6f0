//! Cluster status, membership changes and leadership transfer.

use qwerq_proto::wire::cluster_change::Change;
use qwerq_proto::{op, wire};

use crate::client::Client;
use crate::error::Error;

pub use qwerq_proto::wire::{ClusterMember, ClusterStatusResponse as ClusterStatus};

impl Client {
    /// Returns the cluster's status as seen by the connected node. That is the leader unless
    /// [`crate::ClientBuilder::any_node`] is set.
    ///
    /// # Errors
    /// Fails with `unsupported` when the broker is not in a cluster; see [`Error`].
    pub async fn cluster_status(&self) -> Result<ClusterStatus, Error> {
        self.ask(op::ClusterStatus, &wire::ClusterStatus {}).await
    }

    /// Returns the version of the most recently connected broker.
    #[must_use]
    pub fn broker_version(&self) -> String {
        self.shared().broker_version.lock().clone()
    }

    /// Returns the id of the most recently connected broker, or `None` if it has none yet.
    ///
    /// The id identifies the broker's data. All nodes of a cluster share it, and it survives a
    /// restart and a restore.
    #[must_use]
    pub fn broker_id(&self) -> Option<String> {
        Some(self.shared().broker_id.lock().clone()).filter(|id| !id.is_empty())
    }

    /// Adds the node that was started with `id` and listens on `raft_address` (`host:port`) to the
    /// cluster. Returns once it has caught up and become a voter. Calling it again resumes an
    /// interrupted join.
    ///
    /// # Errors
    /// Fails with `invalid-argument` when the node cannot be added, `timeout` when it has not
    /// caught up; see [`Error`].
    pub async fn add_node(&self, id: u64, raft_address: &str) -> Result<(), Error> {
        self.change(Change::Add(wire::ClusterNode { id, raft_address: raft_address.to_owned() }))
            .await
    }

    /// Removes a node from the cluster. The node need not be running.
    ///
    /// # Errors
    /// Fails with `invalid-argument` if the node cannot be removed; see [`Error`].
    pub async fn remove_node(&self, id: u64) -> Result<(), Error> {
        self.change(Change::Remove(id)).await
    }

    /// Transfers leadership to node `id` and waits until it is the leader.
    ///
    /// # Errors
    /// Fails with `invalid-argument` if the node is not eligible, or `timeout` if it does not take
    /// over in time; see [`Error`].
    pub async fn transfer_leadership(&self, id: u64) -> Result<(), Error> {
        self.change(Change::Transfer(id)).await
    }

    /// Requests a cluster change. It is resent to the new leader if leadership moves meanwhile.
    async fn change(&self, change: Change) -> Result<(), Error> {
        self.ask(op::ClusterChange, &wire::ClusterChange { change: Some(change) }).await.map(drop)
    }
}
