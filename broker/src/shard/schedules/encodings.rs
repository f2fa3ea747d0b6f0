//! Remembers which contract version has encoded the body of a schedule.
//!
//! A body is assumed to have the active version. That is wrong if a worker sets it before its
//! contract is registered, or if it could not be re-encoded. Re-encoding such a body for the version
//! that wrote it would change its values.

use std::collections::BTreeMap;

use qwerq_contracts::{Contract, Fingerprint};
use qwerq_core::schedule::Key;
use qwerq_core::{QueueId, SessionId, State};

use crate::limits::SCHEDULES_MAX;

/// The version that has encoded each body, where it is known.
#[derive(Default)]
pub(in crate::shard) struct Encodings(BTreeMap<Key, Writer>);

/// What is known about the version that has encoded a body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::shard) enum Writer {
    Version(Fingerprint),
    /// The command line has updated the body on this connection. If it then registers a contract,
    /// it is `apply`, which encodes bodies with that contract.
    Command(SessionId),
}

impl Encodings {
    /// Returns the version that has encoded the body of a schedule.
    pub(in crate::shard) fn get(&self, key: &Key) -> Option<Fingerprint> {
        match self.0.get(key)? {
            Writer::Version(fingerprint) => Some(*fingerprint),
            Writer::Command(_) => None,
        }
    }

    /// Whether `contract` is known to have encoded the body of a schedule.
    pub(in crate::shard) fn is_from(&self, key: &Key, contract: &Contract) -> bool {
        self.get(key).is_some_and(|writer| {
            writer == *contract.fingerprint() || writer == *contract.sorted_fingerprint()
        })
    }

    /// Records that `contract` has encoded the bodies that a command has updated in `queue`.
    pub(in crate::shard) fn attribute(
        &mut self,
        queue: QueueId,
        command: SessionId,
        contract: &Contract,
    ) {
        let first: Key = (queue, "".into());
        for (_, writer) in self.0.range_mut(first..).take_while(|(key, _)| key.0 == queue) {
            if *writer == Writer::Command(command) {
                *writer = Writer::Version(*contract.fingerprint());
            }
        }
    }

    /// Records the version that has encoded a body. `None` stands for the active one.
    pub(in crate::shard) fn set(&mut self, state: &State, key: Key, writer: Option<Writer>) {
        let Some(writer) = writer else {
            self.0.remove(&key);
            return;
        };
        if self.0.len() >= 2 * SCHEDULES_MAX {
            self.0.retain(|key, _| state.schedules().get(key).is_some());
        }
        self.0.insert(key, writer);
    }
}
