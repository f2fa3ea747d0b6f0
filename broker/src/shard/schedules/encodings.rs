//! Remembers which contract version has encoded the body of a schedule.
//!
//! A body is assumed to have the active version. That is wrong if a worker sets it before its
//! contract is registered, or if it could not be re-encoded. Re-encoding such a body for the version
//! that wrote it would change its values.

use std::collections::BTreeMap;

use qwerq_contracts::{Contract, Fingerprint};
use qwerq_core::State;
use qwerq_core::schedule::Key;

use crate::limits::SCHEDULES_MAX;

/// The fingerprint of the version that has encoded each body, where it is known.
#[derive(Default)]
pub(in crate::shard) struct Encodings(BTreeMap<Key, Fingerprint>);

impl Encodings {
    /// Returns the version that has encoded the body of a schedule.
    pub(in crate::shard) fn get(&self, key: &Key) -> Option<Fingerprint> {
        self.0.get(key).copied()
    }

    /// Whether `contract` is known to have encoded the body of a schedule.
    pub(in crate::shard) fn is_from(&self, key: &Key, contract: &Contract) -> bool {
        self.0.get(key).is_some_and(|writer| {
            writer == contract.fingerprint() || writer == contract.sorted_fingerprint()
        })
    }

    /// Records the version that has encoded a body. `None` stands for the active one.
    pub(in crate::shard) fn set(&mut self, state: &State, key: Key, writer: Option<Fingerprint>) {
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
