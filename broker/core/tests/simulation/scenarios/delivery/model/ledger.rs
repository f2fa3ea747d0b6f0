//! The fate of every acknowledged publish. A message may only disappear because it was settled or a
//! rule discarded it.

use std::collections::{BTreeMap, BTreeSet};

/// The fates by message number.
#[derive(Default)]
pub(crate) struct Ledger {
    fates: BTreeMap<u64, Fate>,
}

#[derive(Default)]
struct Fate {
    acked: bool,
    /// A rule allows it to be gone: it was purged, dropped, expired, skipped by a seek, or deleted
    /// with its queue.
    discarded: bool,
}

impl Ledger {
    pub(crate) fn accepted(&mut self, message: u64) {
        assert!(
            self.fates.insert(message, Fate::default()).is_none(),
            "message {message} is accepted twice"
        );
    }

    pub(crate) fn acked(&mut self, message: u64) {
        self.fates.entry(message).or_default().acked = true;
    }

    pub(crate) fn discarded(&mut self, message: u64) {
        self.fates.entry(message).or_default().discarded = true;
    }

    /// Checks that every message is stored, was acknowledged, or was discarded.
    pub(crate) fn check(&self, stored: &BTreeSet<u64>) {
        for (message, fate) in &self.fates {
            assert!(
                fate.acked || fate.discarded || stored.contains(message),
                "message {message} was acknowledged to its publisher and is lost"
            );
        }
    }
}
