//! The settings of a cluster node, which are filled in from the command line.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::raft::election_timeout::ElectionTimeout;
use super::raft::types::Address;
use crate::tls::TlsConfig;

/// The settings of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// Its id, which is unique in the cluster.
    pub node_id: u64,
    /// The address on which it listens for other nodes. Port 0 picks a free port.
    pub bind: SocketAddr,
    /// Its advertised address, as `host` or `host:port`. Clients are redirected to the same host.
    pub advertise: Option<String>,
    /// The ids and addresses of other nodes.
    pub peers: Vec<(u64, String)>,
    /// The directory of its hard state.
    pub dir: PathBuf,
    /// TLS between nodes, or `None` for plain TCP.
    pub tls: Option<TlsConfig>,
    /// Whether it bootstraps a cluster, if it is in none.
    pub bootstrap: bool,
    /// The cluster's election timeout while this node leads.
    pub election_timeout: ElectionTimeout,
}

impl ClusterConfig {
    /// Returns this node's advertised addresses, given the ports that it has bound.
    pub(crate) fn address(
        &self,
        raft: u16,
        client: u16,
        http: u16,
        name: Option<String>,
    ) -> Address {
        let advertised = self.advertise.clone().unwrap_or_else(|| match self.bind.ip() {
            IpAddr::V6(ip) => format!("[{ip}]"),
            IpAddr::V4(ip) => ip.to_string(),
        });
        // A colon inside brackets is part of an IPv6 address.
        let (host, port) = match advertised.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => {
                (host.to_owned(), port.parse().unwrap_or(raft))
            }
            _ => (advertised, raft),
        };
        Address {
            raft: format!("{host}:{port}"),
            client: format!("{host}:{client}"),
            http: format!("{host}:{http}"),
            name,
        }
    }
}
