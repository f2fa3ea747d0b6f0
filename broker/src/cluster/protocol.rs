//! Converts cluster status, changes and errors to and from protocol messages.

use qwerq_proto::{ErrorCode, excerpt, wire};

use super::{Change, Cluster, ClusterError, ClusterStatus, Member};
use crate::session::Caller;

/// Longest name of a host, in bytes (RFC 1035).
const HOST_BYTES_MAX: usize = 255;

impl ClusterStatus {
    /// Converts the status to a CLUSTER_STATUS_RESPONSE.
    pub fn to_wire(&self) -> wire::ClusterStatusResponse {
        let member = |member: &Member| wire::ClusterMember {
            name: self.name_of(member.id).unwrap_or_default().to_owned(),
            ..member.to_wire()
        };
        wire::ClusterStatusResponse {
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id,
            role: self.role.name().to_owned(),
            term: self.term,
            leader: self.leader,
            last_log_index: self.last_log_index,
            committed_index: self.committed_index,
            applied_index: self.applied_index,
            snapshot_index: self.snapshot_index,
            purged_index: self.purged_index,
            healing: self.healing,
            members: self.members.iter().map(member).collect(),
            state: self.state_text().unwrap_or_default(),
            last_log_term: self.last_log_term,
            data_format: self.data_format.0.into(),
            oldest_release: self.data_format.oldest_release().to_owned(),
        }
    }
}

impl Member {
    /// Converts the member for a CLUSTER_STATUS_RESPONSE.
    pub fn to_wire(&self) -> wire::ClusterMember {
        wire::ClusterMember {
            id: self.id,
            raft_address: self.raft_address.clone(),
            client_address: self.client_address.clone(),
            http_address: self.http_address.clone(),
            voter: self.voter,
            role: self.role.map_or_else(String::new, |role| role.name().to_owned()),
            matched_index: self.matched_index,
            lag: self.lag,
            last_contact_ms: self.last_contact_ms,
            name: String::new(),
        }
    }
}

impl Cluster {
    /// Runs a change. The caller's permission must have been checked. It may take as long as a new
    /// node needs to copy all data.
    ///
    /// # Errors
    /// The error for the client.
    pub(crate) async fn apply(&self, caller: &Caller, change: Change) -> Result<(), wire::Error> {
        tracing::info!(%caller, ?change, "cluster change requested");
        let changed = match change {
            Change::Add { id, raft_address } => self.add(id, raft_address).await,
            Change::Remove { id } => self.remove(id).await,
            Change::Transfer { id } => self.transfer(id).await,
        };
        changed.map_err(wire::Error::from)
    }
}

/// Parses CLUSTER_CHANGE.
///
/// # Errors
/// `invalid-argument` if it specifies no change, or an invalid node.
pub(crate) fn change(change: wire::ClusterChange) -> Result<Change, wire::Error> {
    use wire::cluster_change::Change as Wire;
    match change.change {
        Some(Wire::Add(node)) => add(node.id, node.raft_address),
        Some(Wire::Remove(id)) => Ok(Change::Remove { id }),
        Some(Wire::Transfer(id)) => Ok(Change::Transfer { id }),
        None => {
            Err(ErrorCode::InvalidArgument
                .with("CLUSTER_CHANGE must specify add, remove or transfer"))
        }
    }
}

/// Checks the form of a new node's id and address.
///
/// # Errors
/// `invalid-argument`
fn add(id: u64, raft_address: String) -> Result<Change, wire::Error> {
    if id == 0 {
        return Err(ErrorCode::InvalidArgument
            .with("node ids start at 1; use the node's --cluster-node-id"));
    }
    if raft_address.contains(['@', '?']) {
        return Err(ErrorCode::InvalidArgument
            .with("a node address takes no user, password or query; use HOST:PORT"));
    }

    let is_host = |host: &str| {
        (1..=HOST_BYTES_MAX).contains(&host.len())
            && host.bytes().all(|byte| byte.is_ascii_graphic())
    };
    let is_port =
        |port: &str| port.len() <= "65535".len() && port.parse::<u16>().is_ok_and(|port| port != 0);
    if !raft_address.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && is_port(port)) {
        let raft_address = excerpt(&raft_address);
        let text = format!(
            "`{raft_address}` is not HOST:PORT; use the address that other nodes connect to, such \
             as 10.0.0.4:9878"
        );
        return Err(ErrorCode::InvalidArgument.with(text));
    }
    Ok(Change::Add { id, raft_address })
}

/// The answer of a standalone broker to each cluster request.
pub fn runs_alone() -> wire::Error {
    ErrorCode::Unsupported.with(
        "this broker is not part of a cluster; start it with --cluster-node-id, see \
            docs/operations/clustering.md",
    )
}

impl From<ClusterError> for wire::Error {
    fn from(error: ClusterError) -> wire::Error {
        match error {
            ClusterError::NotLeader(error) => *error,
            ClusterError::Refused(text) => ErrorCode::InvalidArgument.with(text),
            ClusterError::Unfinished(text) => ErrorCode::Timeout.with(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_with_an_invalid_id_or_address_is_refused() {
        let add = |id, address: &str| {
            let node = wire::ClusterNode { id, raft_address: address.to_owned() };
            change(wire::ClusterChange { change: Some(wire::cluster_change::Change::Add(node)) })
        };
        assert_eq!(
            add(4, "[::1]:9878").unwrap(),
            Change::Add { id: 4, raft_address: "[::1]:9878".to_owned() }
        );
        for (id, address) in [
            (0, "a:1"),
            (4, ""),
            (4, "a"),
            (4, ":1"),
            (4, "a:0"),
            (4, "me:pw@a:1"),
            (4, "a:99999"),
            (4, "a\nb:1"),
            (4, &format!("{}:1", "a".repeat(256))),
        ] {
            assert_eq!(
                add(id, address).unwrap_err().known_code(),
                Some(ErrorCode::InvalidArgument),
                "{id} {address}"
            );
        }
        assert!(change(wire::ClusterChange::default()).is_err());
    }
}
