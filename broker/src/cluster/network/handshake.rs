//! The first frames of a connection between nodes: who is there, which cluster each side belongs to, and whether they may speak.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;

use qwerq_core::Format;
use serde::{Deserialize, Serialize};

use super::{Identity, Offer, VERSION, Wire, broken, json, kind};
use crate::cluster::membership::formats::Formats;
use crate::cluster::raft::types::Address;
use crate::limits::HELLO_TIMEOUT;

/// The first frame of whoever dials. It has the token, and therefore no `Debug`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(super) version: u16,
    pub(crate) from: u64,
    pub(super) to: u64,
    pub(crate) cluster: Option<String>,
    pub(super) token: String,
    /// It only wants to know who answers.
    pub(crate) probe: bool,
    /// The newest format of stored data that it reads.
    #[serde(default = "Formats::of_silent")]
    pub(super) format: u8,
    /// Of a leader that sends its log: its cluster. `None` also of a leader that runs a version which does not say.
    #[serde(default)]
    pub(crate) leads: Option<Led>,
    /// Where it is reached; `None`: it runs a version that does not say.
    #[serde(default)]
    pub(crate) address: Option<Address>,
}

/// The cluster that a node leads, or believes to lead.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Led {
    /// The voters, of both configurations while they change.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    /// All members, and where other nodes reach them.
    pub(crate) members: BTreeMap<u64, String>,
    /// Other nodes have elected it, and a majority has answered it of late.
    pub(crate) has_majority: bool,
    /// How long ago it was elected, in milliseconds.
    #[serde(default)]
    pub(crate) for_ms: u64,
}

/// The answer to it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Welcome {
    pub(crate) node_id: u64,
    pub(crate) cluster: Option<String>,
    pub(crate) address: Address,
    /// The newest format of stored data that it reads.
    #[serde(default = "Formats::of_silent")]
    pub(crate) format: u8,
    /// It is in no cluster and is to begin one.
    #[serde(default)]
    pub(crate) begins: bool,
    /// Its front ends. An older version tells none.
    #[serde(default)]
    pub(crate) front_ends: Offer,
}

/// The other answer to it; also to a request that makes no sense.
#[derive(Debug, Clone, Serialize, Deserialize, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Refused {
    pub(super) reason: String,
    /// The cluster that counts now, if that of whoever asked was lost and recovered from the node that answers.
    #[serde(default)]
    pub(crate) recovered_as: Option<String>,
}

impl Refused {
    pub(super) fn because(reason: impl Into<String>) -> Refused {
        Refused { reason: reason.into(), recovered_as: None }
    }

    /// What another node has refused, if that is why something failed.
    pub(crate) fn of(error: &io::Error) -> Option<&Refused> {
        error.get_ref()?.downcast_ref()
    }
}

impl Hello {
    pub(crate) async fn read(wire: &mut Wire) -> io::Result<Hello> {
        let first = async {
            wire.turn_clients_away().await?;
            wire.expect(kind::HELLO).await
        };
        let first = tokio::time::timeout(HELLO_TIMEOUT, first).await;
        json(&first.map_err(|_| broken("no HELLO came"))??)
    }
}

impl Identity {
    /// Why whoever says this is not spoken to; `own` is this node's cluster.
    pub(crate) fn check(&self, hello: &Hello, own: Option<&str>) -> Result<(), Refused> {
        self.check_node(hello).map_err(Refused::because)?;
        match (own, hello.cluster.as_deref()) {
            (Some(own), Some(theirs)) if own != theirs => Err(Refused::because(format!(
                "node {} belongs to cluster {theirs}, node {} to {own}; a node changes its cluster only with an empty data directory",
                hello.from, self.node_id
            ))),
            _ => Ok(()),
        }
    }

    /// The same, whichever cluster it belongs to.
    pub(crate) fn check_node(&self, hello: &Hello) -> Result<(), String> {
        let node_id = self.node_id;
        if !self.admits(&hello.token) {
            return Err("the token is not this cluster's; start all nodes with the same --auth-token-file".to_owned());
        }
        if hello.version != VERSION {
            let versions =
                format!("node {} speaks version {} of the protocol between nodes, node {node_id} {VERSION}", hello.from, hello.version);
            return Err(format!("{versions}; update the older one"));
        }
        if hello.to != node_id {
            return Err(format!(
                "this is node {node_id}, not {}; check --cluster-peers and the addresses in `qwer-q cluster status`",
                hello.to
            ));
        }
        if hello.from == node_id {
            return Err(format!("there are two nodes {node_id}; start one of them with another --cluster-node-id"));
        }
        Ok(())
    }

    /// Lets whoever has said HELLO speak.
    pub(crate) async fn welcome(&self, hello: &Hello, own: Option<String>, begins: bool, wire: &mut Wire) -> io::Result<()> {
        self.formats.note(hello.from, hello.format);
        let (address, front_ends) = (self.address.clone(), self.front_ends.offer());
        let welcome = Welcome { node_id: self.node_id, cluster: own, address, format: Format::NEWEST.0, begins, front_ends };
        wire.send_json(kind::WELCOME, &welcome).await
    }

    /// Tells whoever has said HELLO why it may not speak; the log says so too, but not each time.
    pub(crate) async fn refuse(&self, hello: &Hello, peer: SocketAddr, refused: &Refused, wire: &mut Wire) -> io::Result<()> {
        let reason = &refused.reason;
        if self.log_throttle.allows(&format!("refused {} {} {reason}", peer.ip(), hello.from)) {
            tracing::warn!(%peer, node = hello.from, "another node is refused: {reason}");
        }
        wire.send_json(kind::REFUSED, refused).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_an_older_version_says_less() {
        let hello: Hello = json(br#"{"version":1,"from":2,"to":1,"cluster":null,"token":"","probe":false}"#).expect("a HELLO of a5a4c78");
        let welcome: Welcome = json(br#"{"node_id":2,"cluster":null,"address":{"raft":"a","client":"b","http":"c"}}"#).expect("a WELCOME");
        assert_eq!((hello.format, hello.leads, welcome.format, welcome.begins), (1, None, 1, false));
    }

    #[test]
    fn what_a_leader_says_of_its_cluster_comes_as_it_was_said() {
        let led = Led {
            voters: vec![BTreeSet::from([1, 2]), BTreeSet::from([2, 3])],
            members: BTreeMap::from([(1, "a:1".to_owned()), (3, "b:1".to_owned())]),
            has_majority: true,
            for_ms: 7,
        };
        assert_eq!(json::<Led>(&serde_json::to_vec(&led).unwrap()).unwrap(), led);
    }
}
