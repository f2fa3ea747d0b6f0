//! Fan-in: links each part to the message that waits for it, preserves the link when the part
//! moves, and records its completion. `relation.rs` defines the data.
//!
//! A set that is complete does not change its place. It is only listed as due, and the leader moves
//! it like any other delayed message.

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
    /// The set that a part belongs to, while its message waits.
    #[must_use]
    pub fn set_of(&self, part: &Part) -> Option<Set> {
        self.queue(part.queue)?.relations.get(part.waiting)?.set
    }

    /// Gives a new message its relation. A part is bound to the message that holds its delay key now.
    #[cold]
    pub(super) fn relation(
        &mut self,
        now: Millis,
        id: QueueId,
        place: DelayedKey,
        new: &NewRelation,
    ) {
        self.uses(new.format());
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

    /// Tells the sets of the parts among messages that end. `ending` has the indexes of those
    /// messages.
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

    /// Counts a part that `group` of `queue` has ended, if that group ends the parts of its set.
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

    /// For each message that is about to move, the part that it stays. Mostly it is empty.
    ///
    /// A dead letter stays one only if the part has failed by it. Otherwise a redrive would let a
    /// consumer end it who does other work: that of another group, or of a named dead letter queue.
    pub(super) fn parts_among(&self, origin: &Origin) -> Vec<Option<Part>> {
        let (id, keys, seqs): (_, &[DelayedKey], &[Seq]) = match origin {
            Origin::Due { queue, keys } | Origin::PartsFailed { queue, keys } => (queue, keys, &[]),
            Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } => {
                (queue, &[], seqs)
            }
            Origin::Invalid { .. } | Origin::Scheduled(_) => return Vec::new(),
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

    /// Binds the parts among the messages that have moved to `to`, from the position `first` on.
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
                // The last step of one set is a part of another one.
                self.end_part(&part, *queue, None, false);
            }
        }
    }

    /// Forgets the relations of the messages that were removed since the last checkpoint, and deletes
    /// their rows.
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
            related.into_iter().for_each(|place| _ = queue.relations.remove(place));
        }
    }

    /// The queues that have a complete set.
    pub(crate) fn all_completed(&self) -> impl Iterator<Item = QueueId> {
        self.queues().filter(|queue| !queue.relations.complete().is_empty()).map(|queue| queue.id)
    }

    /// After a repair: drops the relations whose messages are lost, because a later message may get the
    /// place of a lost one.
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
    /// Whether a group ends the parts of a set. `None` stands for all groups.
    fn ends_parts(&self, group: Option<GroupId>, set: &Set) -> bool {
        group.is_none() || group == self.ending_group(set)
    }

    /// The group that ends the parts of a set, if the queue has it.
    pub(super) fn ending_group(&self, set: &Set) -> Option<GroupId> {
        // A group that was added later must not end the parts of a set that names none.
        if set.group.is_empty() {
            self.groups.keys().next()
        } else {
            self.group_names.get(&*set.group)
        }
        .copied()
    }

    /// The part that ends with the message at a position.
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
