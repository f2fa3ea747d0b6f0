//! What a front end of a follower needs to pass requests on to the leader. `cluster/network/front_ends.rs` opens the connections.

use std::io;

use qwerq_proto::secret::Secret;
use tokio::sync::OwnedSemaphorePermit;

use crate::cluster::{ClusterStatus, Member};

use super::{Broker, Stream};

/// A connection to a front end of the leader.
pub struct Hop {
    /// Its bytes. They go through TLS if the leader has it.
    pub stream: Box<dyn Stream>,
    /// Shows the leader that a request comes from a node; see [`Broker::is_pass_of_node`].
    pub pass: Secret,
    /// To be kept for as long as the connection is open.
    pub descriptor: OwnedSemaphorePermit,
}

impl Broker {
    /// Connects to the front end `name` of `leader`, a member in `status`.
    ///
    /// # Errors
    /// `Unsupported` if the leader's settings do not allow it. Other errors may pass.
    pub async fn hop(&self, status: &ClusterStatus, leader: &Member, name: &str) -> io::Result<Hop> {
        let hops = self.shared.cluster.as_ref().and_then(|cluster| cluster.hops.as_ref()).ok_or(io::ErrorKind::Unsupported)?;
        let descriptor = self.shared.descriptors.try_take().ok_or_else(|| io::Error::other("this node has no free file descriptor"))?;
        let (stream, pass) = hops.connect(&status.cluster_id, leader, name).await?;
        Ok(Hop { stream, pass, descriptor })
    }

    /// Whether `pass` is that of a [`Hop`] to this node.
    #[must_use]
    pub fn is_pass_of_node(&self, pass: &str) -> bool {
        self.shared.cluster.as_ref().and_then(|cluster| cluster.hops.as_ref()).is_some_and(|hops| hops.admits(pass))
    }
}
