//! The last progress that each handler has reported. Only the leader has it, in memory.
//!
//! A report belongs to a lease, so it ends with its attempt and a late one revives nothing. Nothing
//! tells this module when a lease ends: it drops old reports when they have become many, so an ack
//! costs nothing here.

use qwerq_core::dispatch::{GroupKey, Holding};
use qwerq_core::{Dispatch, Seq};
use rustc_hash::FxHashMap;

/// Up to this many reports of ended leases are kept without a sweep.
const UNUSED_KEPT: usize = 256;

#[derive(Debug)]
struct Report {
    key: GroupKey,
    seq: Seq,
    percent: u32,
    text: Box<str>,
}

/// The reports, by the counter of their lease.
#[derive(Debug, Default)]
pub(in crate::shard) struct Reports {
    by_lease: FxHashMap<u64, Report>,
    /// How many were in use at the last sweep.
    used: usize,
}

impl Reports {
    /// Keeps a report for the lease that holds a message now.
    pub(in crate::shard) fn note(
        &mut self,
        dispatch: &Dispatch,
        (key, seq): (GroupKey, Seq),
        percent: u32,
        text: &str,
    ) {
        let Some(holding) = dispatch.holding(key, seq) else { return };
        self.by_lease.insert(
            holding.lease,
            Report { key, seq, percent: percent.min(100), text: text.into() },
        );
        if self.by_lease.len() > 2 * self.used + UNUSED_KEPT {
            self.by_lease.retain(|lease, report| {
                dispatch
                    .holding(report.key, report.seq)
                    .is_some_and(|holding| holding.lease == *lease)
            });
            self.used = self.by_lease.len();
        }
    }

    /// The percent and the text that the holder of a message has reported.
    pub(in crate::shard) fn of(&self, holding: &Holding) -> Option<(u32, &str)> {
        self.by_lease.get(&holding.lease).map(|report| (report.percent, &*report.text))
    }
}
