//! PROGRESS: keeps each handler's latest progress report in the leader's memory.
//!
//! A report belongs to a lease, so it ends with the attempt and a late report has no effect. Stale
//! reports are swept once they accumulate, which keeps this work off the ack path.

use qwerq_core::dispatch::{GroupKey, Holding};
use qwerq_core::{Dispatch, Seq};
use qwerq_proto::{Opcode, wire};
use rustc_hash::FxHashMap;

use crate::session::Requester;
use crate::shard::Shard;
use crate::shard::connections::reply;

/// Up to this many reports of ended leases are kept without a sweep.
pub(in crate::shard) const UNUSED_KEPT: usize = 256;

impl Shard {
    /// Handles PROGRESS. The connection has already truncated the text.
    pub(in crate::shard) fn progress(&mut self, requester: Requester, progress: &wire::Progress) {
        let outcome = self.message_leased_to(requester, Opcode::Progress, &progress.lease_id);
        if let Ok((id, message)) = &outcome {
            self.leader.dispatch.note_alive(self.clock.now(), requester.session, *id);
            self.leader.progress.note(
                &self.leader.dispatch,
                *message,
                progress.percent,
                &progress.text,
            );
        }
        if progress.confirm {
            self.leader.replies.push(reply::frame(
                requester,
                Opcode::Settled,
                &super::results::settled_one(outcome.map(drop)),
            ));
        }
    }
}

#[derive(Debug)]
pub(in crate::shard) struct Report {
    key: GroupKey,
    seq: Seq,
    percent: u32,
    text: Box<str>,
}

/// The reports, by the counter of their lease.
#[derive(Debug, Default)]
pub(in crate::shard) struct Reports {
    by_lease: FxHashMap<u64, Report>,
    /// The number of reports that were still current at the last sweep.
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

    /// Returns the percentage and text that the holder of a message has reported.
    pub(in crate::shard) fn of(&self, holding: &Holding) -> Option<(u32, &str)> {
        self.by_lease.get(&holding.lease).map(|report| (report.percent, &*report.text))
    }
}
