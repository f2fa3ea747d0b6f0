//! Carries the leases of running jobs from one connection to the next, where they are claimed.

use std::collections::BTreeMap;
use std::sync::Arc;

use qwerq_proto::FETCH_CLAIM;
use tokio::time::Instant;

use super::{Held, Keep, Leases, Slot, Stage};
use crate::error::Error;
use crate::id::LeaseId;
use crate::lease::settlement::{LeaseAction, NOTE_LEASES_MAX, Note};

/// The leases and settlements that wait for the next connection.
#[derive(Debug)]
pub(crate) struct Carried {
    pub(crate) leases: Arc<Leases>,
    /// The recent settlements, and the releases of prefetched messages.
    pub(crate) repeats: Vec<Note>,
    /// Whether a closing client still needs the confirmation of an ack among `repeats`.
    pub(crate) awaits_confirmation: bool,
}

impl Held {
    /// Returns whether the program has the message, and the client renews its lease.
    pub(super) fn is_claimable(&self) -> bool {
        self.renew && matches!(self.stage, Stage::Taken(_))
    }
}

impl Leases {
    /// Ends the leases that cannot be claimed after a disconnect, and returns their settlements.
    /// `unanswered` notes are queued again.
    pub(crate) fn suspend(&self, mut unanswered: Vec<Note>) -> Vec<Note> {
        let mut state = self.state.lock();
        state.closed = true;
        let is_wanted = |note: &Note| note.outcome.is_some() || note.action.settlement().is_some();
        unanswered.extend(state.notes.drain(..).filter(is_wanted));

        state.lose(|held| held.keep == Keep::Detached);
        state.give_back(|held| !held.is_claimable());
        std::mem::replace(&mut state.notes, unanswered)
    }

    /// Fails the pending confirmations with `stale-lease`. Their notes stay queued.
    pub(crate) fn fail_waiters(&self) {
        let take = |note: &mut Note| Some((note.outcome.take()?, note.leases.len()));
        let waiting: Vec<_> = self.state.lock().notes.iter_mut().filter_map(take).collect();
        for (outcome, count) in waiting {
            outcome.resolve((0_u32..).take(count).map(|index| (index, Err(Error::stale_lease()))));
        }
    }

    /// Returns the first notes for a new connection, each with the `claim` field of its frame: a
    /// renewal of all leases, and then the queued notes.
    pub(crate) fn resume(&self, now: Instant) -> Vec<(Note, Option<u32>)> {
        let mut state = self.state.lock();
        state.closed = false;
        let mut running = Vec::new();
        for slot in &mut state.slots {
            if let Slot::Held(held) = slot {
                held.renewed_at = now;
                running.push(&*held);
            }
        }
        // The broker takes the first claimed message of a fetch for the one in progress.
        running.sort_by_key(|held| held.order);
        let mut claims = BTreeMap::<_, Vec<LeaseId>>::new();
        for held in running {
            let claim = held.subscription.unwrap_or(FETCH_CLAIM);
            claims.entry((claim, held.length_ms)).or_default().push(held.lease);
        }

        let mut notes = Vec::new();
        for ((claim, length_ms), leases) in claims {
            for leases in leases.chunks(NOTE_LEASES_MAX) {
                let action = LeaseAction::Extend { length_ms, waiting: false };
                notes.push((Note { action, leases: leases.to_vec(), outcome: None }, Some(claim)));
            }
        }

        for note in state.notes.drain(..) {
            let claim = note.action.settlement().map(|_| 0);
            notes.push((note, claim));
        }
        notes
    }
}
