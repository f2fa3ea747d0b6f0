//! Carries the leases of running jobs from one connection to the next, where they are claimed.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use super::{Held, Leases, Slot, Stage};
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
    /// Returns whether a subscription has handed the message to the program, which still has it.
    pub(super) fn is_claimable(&self) -> bool {
        self.subscription.is_some() && self.renew && matches!(self.stage, Stage::Taken(_))
    }
}

impl Leases {
    /// Returns whether the program holds fetched messages, whose leases cannot be claimed.
    pub(crate) fn has_fetched(&self) -> bool {
        let is_fetched = |held: &Held| held.subscription.is_none() && held.is_in_use();
        self.state
            .lock()
            .slots
            .iter()
            .any(|slot| matches!(slot, Slot::Held(held) if is_fetched(held)))
    }

    /// Ends the leases that cannot be claimed after a disconnect, and returns their settlements.
    /// `unanswered` notes are queued again.
    pub(crate) fn suspend(&self, mut unanswered: Vec<Note>) -> Vec<Note> {
        let mut state = self.state.lock();
        state.closed = true;
        let is_wanted = |note: &Note| note.outcome.is_some() || note.action.settlement().is_some();
        unanswered.extend(state.notes.drain(..).filter(is_wanted));

        state.lose(|held| held.subscription.is_none());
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
        let mut claims = BTreeMap::<_, Vec<LeaseId>>::new();
        for slot in &mut state.slots {
            if let Slot::Held(held) = slot {
                held.renewed_at = now;
                claims.entry((held.subscription, held.length_ms)).or_default().push(held.lease);
            }
        }

        let mut notes = Vec::new();
        for ((subscription, length_ms), leases) in claims {
            for leases in leases.chunks(NOTE_LEASES_MAX) {
                let action = LeaseAction::Extend { length_ms, waiting: false };
                notes.push((Note { action, leases: leases.to_vec(), outcome: None }, subscription));
            }
        }

        for note in state.notes.drain(..) {
            let claim = note.action.settlement().map(|_| 0);
            notes.push((note, claim));
        }
        notes
    }
}
