//! Which format of stored data each node reads, as it said when it was last spoken to. What a node cannot read is not proposed.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use qwerq_core::Format;

/// What is known of the other nodes.
#[derive(Debug, Default)]
pub(crate) struct Formats {
    known: Mutex<BTreeMap<u64, u8>>,
}

impl Formats {
    /// What a node says that says nothing of formats.
    pub(crate) fn of_silent() -> u8 {
        Format::FIRST.0
    }

    pub(crate) fn note(&self, node: u64, format: u8) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(node, format);
    }

    /// `None`: it was not spoken to since this node started.
    pub(crate) fn of(&self, node: u64) -> Option<u8> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }
}
