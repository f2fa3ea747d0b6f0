//! What makes a broker a node of a cluster, and where others reach it. The command line fills it in.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::raft::types::Address;
use crate::tls::TlsConfig;

/// What makes a broker a node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// Its number, unlike all others'.
    pub node_id: u64,
    /// Where it listens for other nodes; port 0: any free one.
    pub bind: SocketAddr,
    /// Where others reach it, `host` or `host:port`; the host is also what clients are told.
    pub advertise: Option<String>,
    /// Other nodes: what their numbers are and where they are reached.
    pub peers: Vec<(u64, String)>,
    /// Where its votes are kept.
    pub dir: PathBuf,
    /// How what nodes say to one another is protected; `None`: everybody on the way can read along.
    pub tls: Option<TlsConfig>,
    /// Whether it begins the cluster, if it is in none.
    pub bootstrap: bool,
}

impl ClusterConfig {
    /// Where this node is reached, given the ports that it has got.
    pub(crate) fn address(&self, raft: u16, client: u16, http: u16) -> Address {
        let advertised = self.advertise.clone().unwrap_or_else(|| match self.bind.ip() {
            IpAddr::V6(ip) => format!("[{ip}]"),
            IpAddr::V4(ip) => ip.to_string(),
        });
        // A colon within brackets is an IPv6 address's.
        let (host, port) = match advertised.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => (host.to_owned(), port.parse().unwrap_or(raft)),
            _ => (advertised, raft),
        };
        Address { raft: format!("{host}:{port}"), client: format!("{host}:{client}"), http: format!("{host}:{http}") }
    }
}
