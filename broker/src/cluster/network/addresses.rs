//! The addresses of the other nodes: those in the membership, unless `--cluster-peers` overrides
//! them or a node has moved.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::cluster::raft::types::Address;
use crate::limits::NODE_ALIVE;

#[derive(Debug, Default)]
pub(crate) struct NodeAddresses {
    /// The addresses from `--cluster-peers`.
    given: BTreeMap<u64, String>,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
struct Found {
    /// The address that each node advertised in its last handshake, and the time of it.
    claimed: BTreeMap<u64, (Address, Instant)>,
    /// Nodes that have answered at a new address.
    moved: BTreeMap<u64, String>,
    /// This node's address in the membership, once it is checked.
    checked: Option<String>,
}

impl NodeAddresses {
    pub(crate) fn new(given: BTreeMap<u64, String>) -> NodeAddresses {
        NodeAddresses { given, found: Mutex::default() }
    }

    fn found(&self) -> MutexGuard<'_, Found> {
        // Nothing that holds the lock can leave the maps half changed.
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The address to dial for a node whose address in the membership is `added`.
    pub(crate) fn of(&self, node: u64, added: &str) -> String {
        let moved = self.found().moved.get(&node).cloned();
        moved.or_else(|| self.given.get(&node).cloned()).unwrap_or_else(|| added.to_owned())
    }

    /// Whether this node has already checked that it is reachable at `added`.
    pub(crate) fn is_checked(&self, added: &str) -> bool {
        self.found().checked.as_deref() == Some(added)
    }

    /// Records that this node's address `added` has been checked.
    pub(crate) fn mark_checked(&self, added: &str) {
        self.found().checked = Some(added.to_owned());
    }

    /// Records the address that a node advertises.
    pub(crate) fn note_claim(&self, node: u64, address: Address) {
        self.found().claimed.insert(node, (address, Instant::now()));
    }

    /// The recently advertised addresses. A follower seldom connects to others, so these nodes are
    /// looking for a leader.
    pub(crate) fn recently_claimed(&self) -> BTreeMap<u64, Address> {
        let found = self.found();
        let recent = found.claimed.iter().filter(|(_, (_, at))| at.elapsed() < NODE_ALIVE);
        recent.map(|(node, (address, _))| (*node, address.clone())).collect()
    }

    /// The address that a node has advertised, if it differs from the one in use.
    pub(crate) fn new_address(&self, node: u64, added: &str) -> Option<Address> {
        let known = self.of(node, added);
        self.found()
            .claimed
            .get(&node)
            .map(|(address, _)| address)
            .filter(|address| address.raft != known)
            .cloned()
    }

    /// Overrides a node's address, or with `None` removes the override. Returns the previous one.
    pub(crate) fn set_override(&self, node: u64, to: Option<String>) -> Option<String> {
        let mut found = self.found();
        match to {
            Some(address) => found.moved.insert(node, address),
            None => found.moved.remove(&node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_node_is_dialled_at_its_advertised_address() {
        let addresses = NodeAddresses::new(BTreeMap::from([(2, "given:1".to_owned())]));
        assert_eq!(
            (addresses.of(2, "added:1"), addresses.of(3, "added:1")),
            ("given:1".to_owned(), "added:1".to_owned())
        );
        assert_eq!(addresses.new_address(2, "added:1"), None);
        let address = |raft: &str| Address { raft: raft.to_owned(), ..Address::default() };
        addresses.note_claim(2, address("given:1"));
        assert_eq!(addresses.new_address(2, "added:1"), None);
        addresses.note_claim(2, address("new:1"));
        assert_eq!(addresses.new_address(2, "added:1"), Some(address("new:1")));
        addresses.set_override(2, Some("new:1".to_owned()));
        assert_eq!(addresses.of(2, "added:1"), "new:1");
        addresses.set_override(2, None);
        assert_eq!(addresses.of(2, "added:1"), "given:1");
    }
}
