//! Keeps the rosters of open sets up to date, and derives the status of each part from them.
//! `fan_in/roster.rs` has the data.
//!
//! Removals do not update a roster. A part counts as lost when its message is no longer where the
//! roster expects it, whatever removed it.

use std::collections::BTreeSet;

use super::State;
use crate::delayed::DelayedKey;
use crate::fan_in::relation::{Part, Set};
use crate::fan_in::roster::{Member, Slot};
use crate::ids::QueueId;
use crate::queue::Queue;

/// The status of a published part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartStatus {
    /// Its group can still settle it.
    Queued,
    Acknowledged,
    Failed,
    /// It was removed or skipped without an outcome, for example by a purge.
    Lost,
}

impl State {
    /// Looks up a part of the set that waits at `waiting` in `queue`. Returns `None` if the part
    /// was never published.
    pub(crate) fn member(
        &self,
        queue: &Queue,
        waiting: DelayedKey,
        set: &Set,
        index: u32,
    ) -> Option<(Member, PartStatus)> {
        let member = queue.rosters.get(Slot { set: waiting.number, index })?;
        let part = Part { queue: queue.id, waiting, index, is_dead_letter: false, identity: None };
        let status = match set.outcome(index) {
            Some(true) => PartStatus::Acknowledged,
            // This includes a failed part that was redriven.
            _ if self.is_queued(&part, set, member) => PartStatus::Queued,
            Some(false) => PartStatus::Failed,
            None => PartStatus::Lost,
        };
        Some((member, status))
    }

    /// Whether a part is still at its recorded location, and its group has not settled it.
    fn is_queued(&self, part: &Part, set: &Set, Member { queue, place, .. }: Member) -> bool {
        let Some(queue) = self.queue(queue) else { return false };
        // After a repair, another message may have this place.
        if queue.relations.get(place).and_then(|relation| relation.part) != Some(*part) {
            return false;
        }
        let is_delayed = place.due != 0;
        let is_settled = queue
            .ending_group(set)
            .is_some_and(|group| queue.groups[&group].is_settled(place.number));
        is_delayed || (queue.messages.has(place.number) && !is_settled)
    }

    /// Records a part in the roster of its set.
    pub(super) fn put_member(&mut self, part: &Part, member: Member) {
        let Some(queue) = self.queues.get_mut(&part.queue) else { return };
        let slot = Slot { set: part.waiting.number, index: part.index };
        queue.rosters.put(slot, member);
        self.dirty.members.insert((part.queue, slot));
    }

    /// Records that a part has moved to `place` in `queue`, unless another copy of it is still
    /// queued.
    pub(super) fn follow_member(
        &mut self,
        part: &Part,
        set: &Set,
        queue: QueueId,
        place: DelayedKey,
    ) {
        let Some(member) = self.queues[&part.queue]
            .rosters
            .get(Slot { set: part.waiting.number, index: part.index })
        else {
            return;
        };
        if !part.is_dead_letter && !self.is_queued(part, set, member) {
            self.put_member(part, Member { queue, place, ..member });
        }
    }

    /// Drops the rosters whose waiting messages a repair has lost.
    pub(super) fn repair_rosters(&mut self) {
        for id in self.names.values() {
            let Some(queue) = self.queues.get_mut(id) else { continue };
            let waiting: BTreeSet<_> = queue
                .relations
                .places(DelayedKey::AFTER_POSITIONS)
                .map(|place| place.number)
                .collect();
            let lost: Vec<_> = queue.rosters.sets(0).filter(|set| !waiting.contains(set)).collect();
            for set in lost {
                queue.rosters.remove(set);
                self.dirty.removed_rosters.push((*id, set));
            }
        }
    }
}
