//! The newest data format that each node reads, from its last handshake with this one.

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

    /// Refuses a node that is older than the last release. It could not read this version's log.
    pub(crate) fn check(node: u64, format: u8) -> Result<(), String> {
        if format >= Format::PREVIOUS.0 {
            return Ok(());
        }
        Err(format!(
            "node {node} reads only data format {format}, and is too old for a rolling upgrade to \
             {}; upgrade the cluster to {} first, or stop all nodes and upgrade them at once",
            env!("CARGO_PKG_VERSION"),
            Format::PREVIOUS.oldest_release()
        ))
    }

    pub(crate) fn note(&self, node: u64, format: u8) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(node, format);
    }

    /// Returns a node's format, or `None` if this node has had no handshake with it.
    pub(crate) fn of(&self, node: u64) -> Option<u8> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }
}
