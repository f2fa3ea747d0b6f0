//! [`Identity`]: the node state shared by all of its peer connections.

use std::sync::Arc;

use qwerq_proto::secret::Secret;
use tokio::sync::watch;

use super::addresses::NodeAddresses;
use super::front_ends::FrontEnds;
use super::log_throttle::LogThrottle;
use crate::cluster::membership::formats::Formats;
use crate::cluster::raft::types::Address;
use crate::cluster::time::ClusterTime;
use crate::metrics::Metrics;
use crate::tls::Tls;
use crate::token::Token;

/// A node's id, addresses and credentials, and what it knows of the other nodes.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) node_id: u64,
    pub(crate) address: Address,
    pub(crate) front_ends: FrontEnds,
    pub(crate) token: Option<Secret>,
    /// `None` for plain TCP.
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) addresses: NodeAddresses,
    /// The data format that each other node reads.
    pub(crate) formats: Formats,
    /// The cluster's time, and the clocks of the other nodes.
    pub(crate) time: Arc<ClusterTime>,
    /// Keeps repeated warnings about other nodes out of the log.
    pub(crate) log_throttle: LogThrottle,
    /// The id of the cluster that was recovered from this one, once another node has reported it.
    pub(crate) recovered_as: watch::Sender<Option<String>>,
    /// Holds the refusal counts that are not in the audit trail yet.
    pub(crate) metrics: Arc<Metrics>,
}

impl Identity {
    pub(crate) fn admits(&self, presented: &str) -> bool {
        self.token.as_ref().is_none_or(|token| Token::new(token.expose()).matches(presented))
    }
}
