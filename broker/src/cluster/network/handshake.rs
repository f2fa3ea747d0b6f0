//! The handshake between nodes: it exchanges node ids and cluster ids, and checks the token.

use std::io;
use std::net::SocketAddr;

use qwerq_core::Format;
use serde::{Deserialize, Serialize};

use super::frames::{VERSION, Wire, broken, json, kind};
use super::front_ends::Offer;
use super::identity::Identity;
use crate::cluster::membership::formats::Formats;
use crate::cluster::raft::lease::LeaderInfo;
use crate::cluster::raft::types::Address;
use crate::cluster::time::ClockReport;
use crate::limits::{APPENDS_MAX, HELLO_TIMEOUT};

/// The first frame of the node that dials. It has the token, and therefore no `Debug`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(super) version: u16,
    pub(crate) from: u64,
    pub(super) to: u64,
    pub(crate) cluster: Option<String>,
    pub(super) token: String,
    /// The connection is only a probe.
    pub(crate) probe: bool,
    /// The newest format of stored data that it reads.
    #[serde(default = "Formats::when_omitted")]
    pub(super) format: u8,
    /// Set by a leader that replicates its log.
    #[serde(default)]
    pub(crate) leads: Option<LeaderInfo>,
    /// Its advertised addresses.
    #[serde(default)]
    pub(crate) address: Option<Address>,
}

/// The answer that accepts a HELLO.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) node_id: u64,
    pub(crate) cluster: Option<String>,
    pub(crate) address: Address,
    /// The newest format of stored data that it reads.
    #[serde(default = "Formats::when_omitted")]
    pub(crate) format: u8,
    /// It is in no cluster, and has `--cluster-bootstrap`.
    #[serde(default)]
    pub(crate) begins: bool,
    /// Its front ends.
    #[serde(default)]
    pub(crate) front_ends: Offer,
    /// Its clocks.
    #[serde(default)]
    pub(crate) clock: Option<ClockReport>,
    /// How many APPENDs it works on at once. Without it, the node syncs each one before it reads the
    /// next, so a stream of small requests would slow it down.
    #[serde(default)]
    pub(crate) appends_max: Option<usize>,
}

/// The answer that refuses a HELLO or a request.
#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Refused {
    pub(super) reason: String,
    /// The id of the cluster that `qwer-q cluster recover` has made from the caller's cluster.
    #[serde(default)]
    pub(crate) recovered_as: Option<String>,
}

impl Refused {
    pub(super) fn because(reason: impl Into<String>) -> Refused {
        Refused { reason: reason.into(), recovered_as: None }
    }

    /// The refusal inside an error, if there is one.
    pub(crate) fn of(error: &io::Error) -> Option<&Refused> {
        error.get_ref()?.downcast_ref()
    }
}

impl Hello {
    pub(crate) async fn read(wire: &mut Wire) -> io::Result<Hello> {
        let first = async {
            wire.reject_clients().await?;
            wire.expect(kind::HELLO).await
        };
        let first = tokio::time::timeout(HELLO_TIMEOUT, first).await;
        json(&first.map_err(|_| broken("no HELLO received"))??)
    }
}

impl Identity {
    /// Checks a HELLO. `own` is this node's cluster.
    pub(crate) fn check(&self, hello: &Hello, own: Option<&str>) -> Result<(), Refused> {
        self.check_node(hello).map_err(Refused::because)?;
        match (own, hello.cluster.as_deref()) {
            (Some(own), Some(theirs)) if own != theirs => Err(Refused::because(format!(
                "node {} belongs to cluster {theirs}, node {} to {own}; a node changes its \
                 cluster only with an empty data directory",
                hello.from, self.node_id
            ))),
            _ => Ok(()),
        }
    }

    /// Checks token, version and node ids.
    pub(crate) fn check_node(&self, hello: &Hello) -> Result<(), String> {
        let node_id = self.node_id;
        if !self.admits(&hello.token) {
            return Err("the token does not match this cluster's; start all nodes with the same \
                 --auth-token-file"
                .to_owned());
        }

        if hello.version != VERSION {
            let versions = format!(
                "node {} uses peer protocol version {}, but node {node_id} uses {VERSION}",
                hello.from, hello.version
            );
            return Err(format!("{versions}; update the older one"));
        }

        Formats::check(hello.from, hello.format)?;
        if hello.to != node_id {
            return Err(format!(
                "this is node {node_id}, not {}; check --cluster-peers and the addresses in \
                 `qwer-q cluster status`",
                hello.to
            ));
        }

        if hello.from == node_id {
            return Err(format!(
                "two nodes have the id {node_id}; start one of them with another --cluster-node-id"
            ));
        }
        Ok(())
    }

    /// Sends WELCOME.
    pub(crate) async fn welcome(
        &self,
        hello: &Hello,
        own: Option<String>,
        begins: bool,
        wire: &mut Wire,
    ) -> io::Result<()> {
        self.formats.note(hello.from, hello.format);
        let address = self.address.clone();
        let front_ends = self.front_ends.offer();
        let welcome = Welcome {
            node_id: self.node_id,
            cluster: own,
            address,
            format: Format::NEWEST.0,
            begins,
            front_ends,
            clock: Some(self.time.report()),
            appends_max: Some(APPENDS_MAX),
        };
        wire.send_json(kind::WELCOME, &welcome).await
    }

    /// Sends REFUSED, and logs the reason at a limited rate.
    pub(crate) async fn refuse(
        &self,
        hello: &Hello,
        peer: SocketAddr,
        refused: &Refused,
        wire: &mut Wire,
    ) -> io::Result<()> {
        let reason = &refused.reason;
        if self.log_throttle.allows(&format!("refused {} {} {reason}", peer.ip(), hello.from)) {
            tracing::warn!(%peer, node = hello.from, "refused a peer: {reason}");
        }
        wire.send_json(kind::REFUSED, refused).await
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn handshake_of_an_old_node_decodes_so_that_it_can_be_refused() {
        let hello: Hello =
            json(br#"{"version":1,"from":2,"to":1,"cluster":null,"token":"","probe":false}"#)
                .expect("a HELLO");
        let welcome: Welcome =
            json(br#"{"node_id":2,"cluster":null,"address":{"raft":"a","client":"b","http":"c"}}"#)
                .expect("a WELCOME");
        assert_eq!(
            (hello.format, hello.leads, welcome.format, welcome.begins),
            (1, None, 1, false)
        );
        assert!(Formats::check(2, hello.format).unwrap_err().contains("to 0.2.0 first"));
    }

    #[test]
    fn leader_info_round_trips() {
        let led = LeaderInfo {
            voters: vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])],
            members: BTreeMap::from([(1, "a:1".to_owned()), (3, "b:1".to_owned())]),
            has_majority: true,
            for_ms: 7,
            election_timeout_ms: Some(200),
        };
        assert_eq!(json::<LeaderInfo>(&serde_json::to_vec(&led).unwrap()).unwrap(), led);
    }
}
