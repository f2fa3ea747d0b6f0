//! The newest data format that each node reads, from its last handshake. The leader proposes
//! nothing that a node cannot read.
//!
//! The leader passes the formats on to its followers, and every node saves them in `members.json`.
//! So any majority knows the format of a member that is down.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use qwerq_core::Format;

#[derive(Debug, Default)]
pub(crate) struct Formats {
    known: Mutex<BTreeMap<u64, u8>>,
}

impl Formats {
    /// The format of a node whose handshake has none.
    pub(crate) fn when_omitted() -> u8 {
        Format::FIRST.0
    }

    pub(crate) fn note(&self, node: u64, format: u8) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(node, format);
    }

    /// Adds saved formats for the nodes that have not reported one since startup.
    pub(crate) fn restore(&self, saved: &BTreeMap<u64, u8>) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        for (node, format) in saved {
            known.entry(*node).or_insert(*format);
        }
    }

    /// The known formats of these nodes.
    pub(crate) fn among(&self, nodes: impl Iterator<Item = u64>) -> BTreeMap<u64, u8> {
        nodes.filter_map(|node| Some((node, self.of(node)?))).collect()
    }

    /// Returns a node's format, or `None` if neither this node nor any of its leaders has had a
    /// handshake with it.
    pub(crate) fn of(&self, node: u64) -> Option<u8> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }
}
