//! Checks that no node applies an entry that a power loss could take from the majority.
//!
//! A lost message shows such a fault only if the right nodes lose power within a few milliseconds.
//! This check looks at the disks instead, whenever an entry is applied for the first time.

use std::collections::{BTreeMap, BTreeSet};

use memchr::memmem;

use crate::cluster::raft::apply_queue::{Committed, Content};
use crate::files::sim::SimFiles;

/// The journals of all nodes, and the voters that must hold each entry.
#[derive(Default)]
pub(super) struct Durability {
    /// The voters of the last applied membership. There are two sets during a change.
    voters: Vec<BTreeSet<u64>>,
    journals: BTreeMap<u64, SimFiles>,
    /// What each node had synced before its journal was damaged or replaced. It may have confirmed
    /// those entries.
    former: BTreeMap<u64, Vec<u8>>,
}

impl Durability {
    /// Sets the voters of a new cluster.
    pub(super) fn found(&mut self, voters: &BTreeSet<u64>) {
        self.voters = vec![voters.clone()];
    }

    /// Registers the journal that a node uses from now on, and remembers the contents of its last
    /// one.
    pub(super) fn replace(&mut self, node: u64, journal: SimFiles) {
        if let Some(last) = self.journals.insert(node, journal) {
            self.former.entry(node).or_default().extend(last.durable_bytes());
        }
    }

    /// Checks an entry that no node has applied before.
    ///
    /// The leader may already use the next membership, which shares a set of voters with the applied
    /// one. So a majority of either set is enough.
    pub(super) fn commits(&mut self, node: u64, entry: &Committed) {
        match &entry.content {
            Content::Blank => {}
            Content::Membership(stored) => {
                self.voters.clone_from(stored.membership().get_joint_config());
            }
            Content::Turn(bytes, _) => {
                let holders = self.holders(bytes);
                let has_majority = |voters: &BTreeSet<u64>| {
                    voters.intersection(&holders).count() > voters.len() / 2
                };
                assert!(
                    self.voters.iter().any(has_majority),
                    "node {node} applies {}, which only {holders:?} of {:?} have synced",
                    entry.log_id,
                    self.voters
                );
            }
        }
    }

    /// Returns the nodes that have synced a turn. Its term and serial number make it unique.
    fn holders(&self, turn: &[u8]) -> BTreeSet<u64> {
        let finder = memmem::Finder::new(turn);
        let has_turn = |bytes: &Vec<u8>| finder.find(bytes).is_some();
        let mut holders = BTreeSet::new();
        for (node, journal) in &self.journals {
            if has_turn(&journal.durable_bytes()) || self.former.get(node).is_some_and(has_turn) {
                holders.insert(*node);
            }
        }
        holders
    }
}
