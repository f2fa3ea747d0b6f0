//! Tracks the messages that return to a group, and the [`Place`] that each takes in its lane.
//!
//! One that keeps its place does not alternate with new messages as a retry does (`rank.rs`).

use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::verdict::{FAILED_ATTEMPTS_MAX, Place, RELEASES_MAX};
use crate::group::Group;
use crate::ids::{Seq, SessionId};

/// The messages of a group that are returning.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    /// The messages whose place is [provisional](Place::Provisional).
    provisional: BTreeSet<Seq>,

    /// Leased messages that a sole consumer waits for. They return after a commit or a claim
    /// window.
    pub(crate) pending: BTreeSet<Seq>,
    /// The claims of connections that have not subscribed yet.
    pub(crate) claimed: BTreeMap<SessionId, Claimed>,
    /// The oldest message that subscriptions have released, and how often. Later messages do not
    /// count, because they may only have been prefetched behind it.
    oldest_released: Option<(Seq, u32)>,
}

impl Returns {
    /// Drops the state of a settled message.
    #[inline]
    pub(crate) fn forget(&mut self, seq: Seq) {
        if !self.provisional.is_empty() {
            self.provisional.remove(&seq);
        }
        self.forget_releases(seq);
    }

    /// Drops the state of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.provisional = self.provisional.split_off(&to);
        self.oldest_released.take_if(|(oldest, _)| *oldest < to);
    }

    /// Forgets the releases of a message that is settled, or whose attempt has ended.
    #[inline]
    pub(crate) fn forget_releases(&mut self, seq: Seq) {
        self.oldest_released.take_if(|(oldest, _)| *oldest == seq);
    }

    /// Returns how often the oldest message was released.
    pub(crate) fn releases(&self) -> u32 {
        self.oldest_released.map_or(0, |(_, count)| count)
    }

    /// Returns the oldest released message and its count, as they are after a release of `seq`.
    pub(crate) fn after_release(&self, seq: Seq) -> (Seq, u32) {
        match self.oldest_released {
            Some((oldest, count)) if oldest < seq => (oldest, count),
            Some((oldest, count)) if oldest == seq => (seq, count.saturating_add(1)),
            _ => (seq, 1),
        }
    }

    /// Counts the release of a message.
    pub(crate) fn count_release(&mut self, seq: Seq) {
        self.oldest_released = Some(self.after_release(seq));
    }
}

impl GroupDispatch {
    /// Records where a returning message goes.
    pub(crate) fn set_place(&mut self, seq: Seq, place: Place) {
        match place {
            Place::Alternating => {}
            Place::Provisional => _ = self.returns.provisional.insert(seq),
            Place::Kept | Place::Forfeited => {
                self.histories.update(seq, |history| history.place = history.place.max(place));
            }
        }
    }

    /// Gives the provisional messages their old places, because the group's last consumer has left.
    pub(crate) fn keep_provisional_places(&mut self) {
        for seq in std::mem::take(&mut self.returns.provisional) {
            if self.returns.releases() <= RELEASES_MAX {
                self.set_place(seq, Place::Kept);
                self.report_gap_again(seq);
            }
            if self.ready.contains(&seq) {
                self.returned.push(seq);
            }
        }
    }

    /// Makes the provisional messages alternate in any case, after a concurrent consumer's crash.
    pub(crate) fn forfeit_provisional_places(&mut self) {
        for seq in &self.returns.provisional {
            self.histories.update(*seq, |history| history.place = Place::Forfeited);
        }
    }

    /// Lets the next delivery report the gap that a message's last delivery has reported.
    pub(crate) fn report_gap_again(&mut self, seq: Seq) {
        self.skipped += self.reported_gaps.remove(&seq).unwrap_or(0);
    }

    /// Whether a message takes its old place when it is sorted into its lane.
    pub(crate) fn keeps_place(&self, group: &Group, seq: Seq) -> bool {
        self.histories.get(seq).place == Place::Kept
            && group.attempts().get(&seq).is_none_or(|it| it.ended <= FAILED_ATTEMPTS_MAX)
    }

    /// Forgets the place and the consumer that were chosen for a message's next delivery.
    #[inline]
    pub(crate) fn forget_return(&mut self, seq: Seq) {
        self.returns.provisional.remove(&seq);
        self.histories.update(seq, |history| {
            history.place = Place::Alternating;
            history.cut_off_by = None;
        });
    }
}

/// The unclaimed leases of one group that a connection has taken over.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Claimed {
    pub(crate) count: u32,
    /// The epoch and counter of the lease that was granted last.
    pub(crate) newest: (u64, u64),
}

impl Claimed {
    /// Counts a claim.
    pub(crate) fn add(&mut self, id: LeaseId) {
        self.count = self.count.saturating_add(1);
        self.newest = self.newest.max((id.epoch, id.counter));
    }
}
