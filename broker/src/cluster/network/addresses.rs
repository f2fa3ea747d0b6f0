//! Where the other nodes are reached: where the members were added, unless `--cluster-peers` says otherwise or a node has moved since.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::cluster::raft::types::Address;
use crate::limits::NODE_ALIVE;

#[derive(Debug, Default)]
pub(crate) struct Whereabouts {
    /// What `--cluster-peers` says.
    given: BTreeMap<u64, String>,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
struct Found {
    /// What nodes have said of themselves when they connected last, and when that was.
    claimed: BTreeMap<u64, (Address, Instant)>,
    /// Nodes that answered there, and not where they were before.
    moved: BTreeMap<u64, String>,
    /// Where this node was added, once it is clear that this stays.
    settled: Option<String>,
}

impl Whereabouts {
    pub(crate) fn new(given: BTreeMap<u64, String>) -> Whereabouts {
        Whereabouts { given, found: Mutex::default() }
    }

    fn found(&self) -> MutexGuard<'_, Found> {
        // Nothing that holds the lock can leave the maps half changed.
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where a node is reached that was added at `added`.
    pub(crate) fn of(&self, node: u64, added: &str) -> String {
        let moved = self.found().moved.get(&node).cloned();
        moved.or_else(|| self.given.get(&node).cloned()).unwrap_or_else(|| added.to_owned())
    }

    /// Whether this node has looked already, and goes on being reached where it was added.
    pub(crate) fn is_settled(&self, added: &str) -> bool {
        self.found().settled.as_deref() == Some(added)
    }

    /// It goes on being reached there.
    pub(crate) fn settles(&self, added: &str) {
        self.found().settled = Some(added.to_owned());
    }

    /// A node says where it is reached.
    pub(crate) fn claims(&self, node: u64, address: Address) {
        self.found().claimed.insert(node, (address, Instant::now()));
    }

    /// What nodes say now. One that follows a leader seldom connects to others, so these look for one.
    pub(crate) fn claimed_of_late(&self) -> BTreeMap<u64, Address> {
        let found = self.found();
        let of_late = found.claimed.iter().filter(|(_, (_, at))| at.elapsed() < NODE_ALIVE);
        of_late.map(|(node, (address, _))| (*node, address.clone())).collect()
    }

    /// Where a silent node may have moved to, by what it has said of itself; `added` is where it was added.
    pub(crate) fn may_be_at(&self, node: u64, added: &str) -> Option<Address> {
        let known = self.of(node, added);
        self.found().claimed.get(&node).map(|(address, _)| address).filter(|address| address.raft != known).cloned()
    }

    /// Where a node is from now on; `None`: where it was at first. Returns what counted before.
    pub(crate) fn moves(&self, node: u64, to: Option<String>) -> Option<String> {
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
    fn a_node_that_has_moved_is_looked_for_where_it_says() {
        let whereabouts = Whereabouts::new(BTreeMap::from([(2, "given:1".to_owned())]));
        assert_eq!((whereabouts.of(2, "added:1"), whereabouts.of(3, "added:1")), ("given:1".to_owned(), "added:1".to_owned()));
        assert_eq!(whereabouts.may_be_at(2, "added:1"), None);
        let address = |raft: &str| Address { raft: raft.to_owned(), ..Address::default() };
        whereabouts.claims(2, address("given:1"));
        assert_eq!(whereabouts.may_be_at(2, "added:1"), None);
        whereabouts.claims(2, address("new:1"));
        assert_eq!(whereabouts.may_be_at(2, "added:1"), Some(address("new:1")));
        whereabouts.moves(2, Some("new:1".to_owned()));
        assert_eq!(whereabouts.of(2, "added:1"), "new:1");
        whereabouts.moves(2, None);
        assert_eq!(whereabouts.of(2, "added:1"), "given:1");
    }
}
