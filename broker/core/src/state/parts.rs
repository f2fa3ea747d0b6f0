//! Fan-in: links each part to the message that waits for it, preserves the link when the part
//! moves, and records its completion. `fan_in/relation.rs` defines the data.
//!
//! A completed set keeps its key. It is only listed as due, and the leader moves its message like
//! any other delayed message.

use std::ops::Range;

use super::State;
use crate::delayed::DelayedKey;
use crate::encoding::row::{self, RowChange};
use crate::entry::{Endings, Origin};
use crate::fan_in::relation::{NewRelation, Part, Relation, Set};
use crate::fan_in::roster::{Member, Slot};
use crate::ids::{GroupId, MessageId, Millis, QueueId, Seq};
use crate::queue::Queue;
use crate::record::Outcome;

impl State {
    /// Returns the set that a part belongs to, while the set's message is waiting.
    #[must_use]
    pub fn set_of(&self, part: &Part) -> Option<Set> {
        self.queue(part.queue)?.relations.get(part.waiting)?.set
    }

    /// Stores the relation of a new message. A part is bound to the message that currently holds
    /// its delay key.
    #[cold]
    pub(super) fn add_relation(
        &mut self,
        now: Millis,
        id: QueueId,
        place: DelayedKey,
        new: &NewRelation,
    ) {
        let part = new.part.as_ref().and_then(|part| {
            let waiting = self.queue(part.queue)?.delayed.holder(&part.waiting, now)?;
            Some(Part {
                queue: part.queue,
                waiting,
                index: part.index,
                is_dead_letter: false,
                identity: None,
            })
        });
        if let Some((part, identity)) = part.zip(new.identity()) {
            self.reopen_part(&part, identity.id);
            self.put_member(&part, Member { identity, queue: id, place });
        }
        self.put_relation(id, place, &Relation { latest: new.latest, set: new.set.clone(), part });
    }

    /// Makes a set wait for a failed part that is published again as the message `id`. A message
    /// with the id of the failed one comes from a dump and may be a dead letter, so nothing waits
    /// for it.
    fn reopen_part(&mut self, part: &Part, id: MessageId) {
        let Some(queue) = self.queue(part.queue) else { return };
        let member = queue.rosters.get(Slot { set: part.waiting.number, index: part.index });
        if member.is_none_or(|member| member.identity.id == id) {
            return;
        }

        let Some(mut relation) = queue.relations.get(part.waiting) else { return };
        if relation.set.as_mut().is_some_and(|set| set.reopen(part.index)) {
            self.put_relation(part.queue, part.waiting, &relation);
        }
    }

    /// Stores a relation unless it is empty, and updates the index of completed sets.
    fn put_relation(&mut self, id: QueueId, place: DelayedKey, relation: &Relation) {
        let Some(queue) = self.queues.get_mut(&id).filter(|_| !relation.is_none()) else { return };
        queue.relations.put(place, relation);
        self.dirty.relations.insert((id, place));
        if queue.relations.complete().is_empty() {
            self.completed.remove(&id);
        } else {
            self.completed.insert(id);
        }
    }

    /// Counts the finishing messages that are parts toward their sets. `ending` has the indexes of
    /// those messages.
    pub(super) fn end_parts(&mut self, endings: &Endings, ending: &[usize]) {
        let Some(queue) = self.queue(endings.queue).filter(|queue| !queue.relations.is_empty())
        else {
            return;
        };
        let parts: Vec<Part> =
            ending.iter().filter_map(|at| queue.part_at(endings.seqs[*at])).collect();
        for part in parts {
            self.end_part(&part, endings.queue, endings.group, endings.outcome == Outcome::Acked);
        }
    }

    /// Records the outcome of a part, if `group` of `queue` is the group that finishes the parts of
    /// its set.
    fn end_part(
        &mut self,
        part: &Part,
        queue: QueueId,
        group: Option<GroupId>,
        is_acknowledged: bool,
    ) {
        let Some(mut relation) =
            self.queue(part.queue).and_then(|queue| queue.relations.get(part.waiting))
        else {
            return;
        };
        let Some(set) = &mut relation.set else { return };
        let counts = self.queues[&queue].ends_parts(group, set);
        if counts && set.end(part.index, is_acknowledged) {
            self.put_relation(part.queue, part.waiting, &relation);
        }
    }

    /// Returns, for each message that is about to move, the part that it remains afterwards. The
    /// list is usually empty.
    ///
    /// A dead letter remains a part only if this failure counted for its set. Otherwise a redrive
    /// would let an unrelated consumer finish the part: one of another group, or of a named dead
    /// letter queue.
    pub(super) fn parts_among(&self, origin: &Origin) -> Vec<Option<Part>> {
        let (id, keys, seqs): (_, &[DelayedKey], &[Seq]) = match origin {
            Origin::Due { queue, keys } | Origin::PartsFailed { queue, keys } => (queue, keys, &[]),
            Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } => {
                (queue, &[], seqs)
            }
            Origin::Invalid { .. } | Origin::Scheduled(_) | Origin::Reported { .. } => {
                return Vec::new();
            }
        };
        let Some(queue) = self.queue(*id).filter(|queue| !queue.relations.is_empty()) else {
            return Vec::new();
        };

        let places = keys.iter().copied().chain(seqs.iter().copied().map(DelayedKey::of_position));
        let stays = |part: &Part| match origin {
            Origin::Failed { group, .. } => {
                !part.is_dead_letter
                    && self.set_of(part).is_some_and(|set| queue.ends_parts(*group, &set))
            }
            _ => true,
        };
        places.map(|place| queue.relations.get(place)?.part.filter(stays)).collect()
    }

    /// Updates the relations of the parts that have moved to the queue `to`, from position `first`
    /// on.
    pub(super) fn move_parts(
        &mut self,
        origin: &Origin,
        parts: &[Option<Part>],
        taken: &[usize],
        to: QueueId,
        first: Seq,
    ) {
        if parts.is_empty() {
            return;
        }
        for (part, seq) in
            taken.iter().zip(first..).filter_map(|(at, seq)| Some((parts[*at]?, seq)))
        {
            let part = Part {
                is_dead_letter: matches!(
                    origin,
                    Origin::Failed { .. } | Origin::PartsFailed { .. }
                ),
                ..part
            };
            let Some(set) = self.set_of(&part) else { continue };
            let place = DelayedKey::of_position(seq);
            self.put_relation(to, place, &Relation { latest: 0, set: None, part: Some(part) });
            self.follow_member(&part, &set, to, place);
            if let Origin::PartsFailed { queue, .. } = origin {
                // The waiting message of one set can be a part of another set.
                self.end_part(&part, *queue, None, false);
            }
        }
    }

    /// Forgets the relations of the messages that were removed since the last checkpoint, and
    /// deletes their rows.
    pub(super) fn drop_relations_of_removed(
        &mut self,
        removed: &[(QueueId, Range<Seq>)],
        rows: &mut Vec<RowChange>,
    ) {
        for (id, seqs) in removed {
            let Some(queue) = self.queues.get_mut(id).filter(|queue| !queue.relations.is_empty())
            else {
                continue;
            };
            let places = DelayedKey::of_position(seqs.start)..DelayedKey::of_position(seqs.end);
            let related: Vec<_> = queue
                .relations
                .places(places.start)
                .take_while(|place| places.contains(place))
                .collect();
            rows.extend(
                related
                    .first()
                    .zip(related.last())
                    .map(|(first, last)| row::relations_between(*id, *first, *last)),
            );
            for place in related {
                queue.relations.remove(place);
            }
        }
    }

    /// Returns the queues that have a completed set.
    pub(crate) fn all_completed(&self) -> impl Iterator<Item = QueueId> {
        self.queues().filter(|queue| !queue.relations.complete().is_empty()).map(|queue| queue.id)
    }

    /// Drops the relations of messages that a repair has lost, because a later message may get the
    /// same key.
    pub(super) fn repair_relations(&mut self) {
        let mut lost = Vec::new();
        for queue in self.queues() {
            let is_lost = |place: &DelayedKey| match place.due {
                0 => !queue.messages.has(place.number),
                _ => queue.delayed.get(*place).is_none(),
            };
            lost.extend(
                queue
                    .relations
                    .places(DelayedKey::FIRST)
                    .filter(is_lost)
                    .map(|place| (queue.id, place)),
            );
        }
        for (id, place) in lost {
            self.queues.get_mut(&id).expect("it was just listed").relations.remove(place);
            self.dirty.relations.insert((id, place));
        }
    }
}

impl Queue {
    /// Whether a group's settlement finishes the parts of a set. `None` stands for all groups.
    fn ends_parts(&self, group: Option<GroupId>, set: &Set) -> bool {
        group.is_none() || group == self.ending_group(set)
    }

    /// Returns the group whose settlement finishes the parts of a set, if it exists.
    pub(super) fn ending_group(&self, set: &Set) -> Option<GroupId> {
        // A set that names no group uses the oldest, so that a group added later cannot finish its
        // parts.
        if set.group.is_empty() {
            self.groups.keys().next()
        } else {
            self.group_names.get(&*set.group)
        }
        .copied()
    }

    /// Returns the part that the message at a position represents, unless it is a dead letter.
    #[inline]
    pub(super) fn part_at(&self, seq: Seq) -> Option<Part> {
        if self.relations.is_empty() {
            None
        } else {
            self.relations
                .get(DelayedKey::of_position(seq))?
                .part
                .filter(|part| !part.is_dead_letter)
        }
    }
}
