//! Remembers the latest settlements. A broker that goes away may not have committed them, so they
//! are repeated on the next connection.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::lease::settlement::{LeaseAction, Note, Settlement};

/// The memory budget for settlements.
const BYTES_MAX: usize = 1 << 20;

/// The share of the budget that a lease takes. It limits the repeats to 4,096 leases.
const LEASE_BYTES: usize = 256;

/// A settlement that was sent this long before a disconnect is not repeated.
const AGE_MAX: Duration = Duration::from_secs(30);

/// Settlements and the times when they were sent, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentSettlements {
    notes: VecDeque<(Instant, Note)>,
    bytes: usize,
}

impl RecentSettlements {
    /// Adds a settlement, and drops the oldest ones if the budget was used up.
    pub(crate) fn push(&mut self, note: Note, now: Instant) {
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.notes.pop_front()
        {
            self.bytes -= cost(&oldest);
        }
        self.bytes += cost(&note);
        self.notes.push_back((now, note));
    }

    /// Returns the settlements to repeat after a disconnect at `now`.
    pub(crate) fn into_repeats(self, now: Instant) -> Vec<Note> {
        let recent = self.notes.into_iter().filter(|(sent_at, _)| now < *sent_at + AGE_MAX);
        recent.map(|(_, note)| note).collect()
    }
}

fn cost(note: &Note) -> usize {
    let reason = match note.action.settlement() {
        Some(Settlement::Nack { reason, .. } | Settlement::Reject { reason }) => reason.len(),
        _ => 0,
    };
    let attached = match &note.action {
        LeaseAction::Failed(_, stack) => stack.len(),
        LeaseAction::Result(result) => result.payload.len(),
        _ => 0,
    };
    note.leases.len() * LEASE_BYTES + reason + attached
}
