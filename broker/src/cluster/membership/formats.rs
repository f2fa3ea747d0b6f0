//! The newest data format that each node reads, from its last handshake. The leader proposes
//! nothing that a node cannot read.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use qwerq_core::Format;

#[derive(Debug, Default)]
pub(crate) struct Formats {
    known: Mutex<BTreeMap<u64, u8>>,
}

impl Formats {
    /// The format of a node whose handshake has none.
    pub(crate) fn of_silent() -> u8 {
        Format::FIRST.0
    }

    pub(crate) fn note(&self, node: u64, format: u8) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(node, format);
    }

    /// `None`: there was no handshake with it since this node started.
    pub(crate) fn of(&self, node: u64) -> Option<u8> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }
}
