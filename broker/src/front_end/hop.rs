//! Lets a follower's front end forward requests to the leader. `cluster/network/front_ends.rs`
//! opens the connections.

use std::io;
use std::sync::Arc;

use qwerq_proto::secret::Secret;
use tokio::sync::OwnedSemaphorePermit;

use crate::cluster::{Cluster, ClusterStatus, Member, Role};
use crate::net::connection;

use super::{Broker, Stream};

/// The name under which a node offers the port of the binary protocol to other nodes.
pub(crate) const PROTOCOL_PORT: &str = "protocol";

/// The name under which a node offers its HTTP port for forwarded requests. A node that would take
/// the follower for their client offers the port only as [`HTTP`](super::HTTP).
pub const FORWARDED_HTTP: &str = "forwarded-http";

/// The buffer of a connection inside the process.
const PIPE_BYTES: usize = 64 << 10;

/// A connection to a front end of the leader.
pub struct Hop {
    /// The byte stream. It is encrypted if the leader uses TLS.
    pub stream: Box<dyn Stream>,
    /// Proves to the leader that a request comes from a node; see [`Broker::is_pass_of_node`].
    pub pass: Secret,
    /// The descriptor permit. Keep it for as long as the connection is open.
    pub descriptor: OwnedSemaphorePermit,
}

impl Broker {
    /// Whether requests may have to be forwarded, because this is a node that does not lead.
    #[must_use]
    pub fn may_follow(&self) -> bool {
        self.shared.cluster.as_ref().is_some_and(Cluster::may_follow)
    }

    /// Connects to the front end `name` of `leader`, a member in `status`.
    ///
    /// # Errors
    /// `Unsupported` if the leader's settings do not allow it. Other errors may be temporary.
    pub async fn hop(
        &self,
        status: &ClusterStatus,
        leader: &Member,
        name: &str,
    ) -> io::Result<Hop> {
        let hops = self
            .shared
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.hops.as_ref())
            .ok_or(io::ErrorKind::Unsupported)?;
        let descriptor = self
            .shared
            .descriptors
            .try_take()
            .ok_or_else(|| io::Error::other("this node has no free file descriptor"))?;
        let (stream, pass) = hops.connect(&status.cluster_id, leader, name).await?;
        Ok(Hop { stream, pass, descriptor })
    }

    /// Opens a binary protocol connection for the [`Setup`](crate::Setup). A single broker or a
    /// leader serves it in this process, with admin permissions. A follower connects to its leader,
    /// which requires a token as usual.
    ///
    /// # Errors
    /// `Unsupported` if the leader's settings do not allow it. Other errors may be
    /// temporary.
    pub async fn connect_for_setup(&self) -> io::Result<Box<dyn Stream>> {
        if let Some(status) = self.cluster_status().filter(|status| status.role != Role::Leader) {
            let leader =
                status.leading_member().ok_or_else(|| io::Error::other("no node leads"))?;
            return Ok(self.hop(&status, leader, PROTOCOL_PORT).await?.stream);
        }
        let (client, server) = tokio::io::duplex(PIPE_BYTES);
        tokio::spawn(connection::serve_setup(server, Arc::clone(&self.shared)));
        Ok(Box::new(client))
    }

    /// Whether `pass` is that of a [`Hop`] to this node.
    #[must_use]
    pub fn is_pass_of_node(&self, pass: &str) -> bool {
        self.shared
            .cluster
            .as_ref()
            .and_then(|cluster| cluster.hops.as_ref())
            .is_some_and(|hops| hops.admits(pass))
    }
}
