//! Applies the entries that move or remove messages (due, dead letter, redrive, purge), and those
//! that move a group (seek, offset commit).
//!
//! A move is atomic: a message that has already left its origin does not arrive. So a proposal that
//! is overtaken by a purge, a group's deletion or a second redrive neither loses nor duplicates a
//! message.

use std::collections::BTreeSet;

use super::{Removal, State, earlier};
use crate::delayed::DelayedKey;
use crate::encoding::format::Format;
use crate::entry::{Applied, ItemKey, Moved, Origin};
use crate::group::Group;
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::{Mode, QueueOptions};
use crate::queue::Queue;

impl State {
    /// Removes messages from their origin, and appends them to their destination.
    pub(super) fn moved(&mut self, now: Millis, moved: Moved) -> Applied {
        let Moved { origin, items } = moved;
        if !self.can_arrive(&origin) {
            return Applied::Nothing;
        }
        let last_leases = self.last_leases(&origin);
        let parts = self.parts_among(&origin);
        let taken = self.take(&origin);
        if taken.is_empty() {
            return Applied::Nothing;
        }

        let to = self.destination(now, &origin);
        let queue = self.queues.get_mut(&to).expect("the destination was just looked up");
        let first = queue.next_seq;
        let mut expiry = None;
        for at in &taken {
            let seq = queue.push(now, &items[*at]);
            expiry = earlier(expiry, items[*at].properties.expires_at);
            if let Some((key, id)) = items[*at].dedup.as_ref().and_then(ItemKey::own) {
                queue.dedup.fell_due(key, id, seq);
            }
        }

        let seqs = first..queue.next_seq;
        if let Origin::Redriven { only: Some(only), .. } = &origin {
            for group in queue.groups.values_mut().filter(|group| group.id != *only) {
                for seq in seqs.clone() {
                    group.settle(seq);
                }
                self.dirty.groups.insert((to, group.id));
            }
            if let Some(handled) = self.handled_mut(to) {
                handled.possibly.insert(seqs.clone());
            }
            self.hide_copies(to, &Vec::from_iter(seqs.clone()));
        }

        if let Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. } =
            &origin
        {
            self.note_handled(*queue, seqs);
        }

        self.note_unread(&origin, to, seqs.clone());
        self.dirty.added(to, seqs);
        self.keys_changed(to);
        self.move_parts(&origin, &parts, &taken, to, first);
        self.note_dead_lettered(now, &origin, last_leases, &taken, to, first);
        Applied::Moved { origin, to, first, moved: taken, expiry }
    }

    /// Records redriven copies that are for one group, if their queue hides such copies.
    pub(super) fn hide_copies(&mut self, id: QueueId, seqs: &[Seq]) {
        if let Some(queue) = self.queues.get_mut(&id).filter(|queue| queue.hides_copies()) {
            queue.hide_copies(seqs);
            self.dirty.hidden_copies.insert(id);
        }
    }

    /// Whether the destination exists. If not, the messages stay where they are.
    fn can_arrive(&self, origin: &Origin) -> bool {
        match origin {
            Origin::Due { queue, .. }
            | Origin::Failed { queue, .. }
            | Origin::Invalid { queue, .. }
            | Origin::PartsFailed { queue, .. }
            | Origin::Reported { to: queue, .. } => self.queues.contains_key(queue),
            Origin::Redriven { to, only, .. } => self
                .queues
                .get(to)
                .is_some_and(|queue| only.is_none_or(|only| queue.groups.contains_key(&only))),
            Origin::Scheduled(run) => self.accepts_run(run),
        }
    }

    /// Returns the destination queue of a move. `<queue>.dlq` is created on first use.
    fn destination(&mut self, now: Millis, origin: &Origin) -> QueueId {
        match origin {
            Origin::Due { queue, .. } | Origin::Redriven { to: queue, .. } => *queue,
            Origin::Scheduled(run) => run.key.0,
            Origin::Reported { to, .. } => *to,
            Origin::Failed { queue, .. }
            | Origin::Invalid { queue, .. }
            | Origin::PartsFailed { queue, .. } => {
                // A queue with a contract must not hold a payload that violates it.
                let takes_it = |target: &&Queue| {
                    !matches!(origin, Origin::Invalid { .. }) || target.schemas.active().is_none()
                };
                if let Some(target) =
                    self.named_dead_letter_queue(&self.queues[queue]).filter(takes_it)
                {
                    return target.id;
                }
                let name = self.queues[queue].dlq_name();
                self.names.get(name.as_str()).copied().unwrap_or_else(|| {
                    let id = QueueId(self.next_queue);
                    self.queue_created(now, id, &name, QueueOptions::for_dead_letters());
                    id
                })
            }
        }
    }

    /// Removes messages from their origin. Returns the indexes of those that were there.
    fn take(&mut self, origin: &Origin) -> Vec<usize> {
        match origin {
            Origin::Due { queue, keys } | Origin::PartsFailed { queue, keys } => {
                self.take_delayed(*queue, keys)
            }
            Origin::Failed { queue, group: Some(group), seqs } => {
                self.take_of_group(*queue, *group, seqs)
            }
            Origin::Failed { queue, group: None, seqs }
            | Origin::Redriven { from: queue, seqs, .. } => self.take_of_all(*queue, seqs),
            Origin::Invalid { count, .. } => (0..*count).collect(),
            Origin::Reported { to, letters, below, seqs } => {
                self.take_unread(*to, *letters, *below, seqs)
            }
            Origin::Scheduled(run) => {
                self.advance_schedule(run);
                vec![0]
            }
        }
    }

    /// Removes delayed messages. Returns the indexes of those that were there.
    fn take_delayed(&mut self, id: QueueId, keys: &[DelayedKey]) -> Vec<usize> {
        let queue = self.queues.get_mut(&id).expect("the destination is this queue");
        let before = queue.delayed.first();
        let taken =
            (0..keys.len()).filter(|at| queue.remove_delayed(keys[*at], &mut self.dirty)).collect();
        self.reschedule_due(id, before);
        taken
    }

    /// Settles messages for one group. Returns the indexes of those that it had not settled.
    fn take_of_group(&mut self, id: QueueId, group: GroupId, seqs: &[Seq]) -> Vec<usize> {
        let queue = self.queues.get_mut(&id).expect("its name was just looked up");
        let Some(group) = queue.groups.get_mut(&group) else { return Vec::new() };
        self.dirty.groups.insert((id, group.id));
        let taken: Vec<_> = seqs
            .iter()
            .enumerate()
            .filter_map(|(at, seq)| group.settle(*seq).then_some(at))
            .collect();
        self.remove_settled(id, taken.iter().map(|at| seqs[*at]));
        taken
    }

    /// Removes messages for all groups. Returns the indexes of those that were there.
    fn take_of_all(&mut self, id: QueueId, seqs: &[Seq]) -> Vec<usize> {
        let Some(queue) = self.queues.get_mut(&id) else { return Vec::new() };
        let mut removal = Removal::new(id);
        let mut taken = Vec::with_capacity(seqs.len());
        for (at, seq) in seqs.iter().enumerate() {
            queue.forget_settled_event(*seq);
            self.dirty.held_back.extend(queue.forget_held_back(*seq).then_some(id));
            if !queue.stored_lanes.take(&mut queue.messages, *seq) {
                continue;
            }
            taken.push(at);
            removal.push(*seq, &mut self.dirty);
            for group in queue.groups.values_mut().filter(|group| !group.is_settled(*seq)) {
                group.settle(*seq);
                self.dirty.groups.insert((id, group.id));
            }
        }
        removal.flush(&mut self.dirty);
        taken
    }

    /// Removes messages for all groups, and records how many each group of a stream has missed.
    pub(super) fn removed(&mut self, id: QueueId, seqs: Vec<Seq>) -> Applied {
        let Some(queue) = self.queues.get(&id) else { return Applied::Nothing };
        let missed = |group: &Group| -> Vec<Seq> {
            seqs.iter()
                .copied()
                .filter(|seq| !group.is_settled(*seq) && queue.messages.get(*seq).is_some())
                .collect()
        };
        let groups = queue.groups.values().filter(|_| queue.options.mode == Mode::Stream);
        let mut missed: Vec<_> = groups.map(|group| (group.id, missed(group))).collect();
        missed.retain(|(_, seqs)| !seqs.is_empty());
        self.take_of_all(id, &seqs);
        self.note_handled(id, &seqs);
        let groups = &mut self.queues.get_mut(&id).expect("looked up above").groups;
        for (group, seqs) in &missed {
            let group = groups.get_mut(group).expect("just listed");
            for seq in seqs {
                group.skip(1, *seq);
            }
        }

        Applied::Removed {
            queue: id,
            seqs,
            skipped: missed.into_iter().map(|(group, seqs)| (group, seqs.len() as u64)).collect(),
        }
    }

    /// Removes the messages below `to` and the delayed ones below `delayed_to`, with their
    /// idempotency keys.
    pub(super) fn purged(&mut self, id: QueueId, to: Seq, delayed_to: u64) -> Applied {
        let Some(queue) = self.queues.get(&id) else { return Applied::Nothing };
        let delayed = if to >= queue.next_seq
            && delayed_to >= queue.next_delayed
            && queue.relations.is_empty()
        {
            self.drop_all_delayed(id)
        } else {
            let keys: Vec<_> = queue
                .delayed
                .iter()
                .map(|(key, _)| key)
                .filter(|key| key.number < delayed_to)
                .collect();
            self.take_delayed(id, &keys).len() as u64
        };
        let none_is_delayed = self.queues[&id].delayed.count() == 0;
        self.forget_keys(id, to, none_is_delayed);
        match self.floor(id, to) {
            Applied::Floored { queue, to, messages, .. } => Applied::Floored {
                queue,
                to,
                delayed_to,
                messages: messages + delayed,
                skipped: Vec::new(),
            },
            other => other,
        }
    }

    /// Deletes the idempotency keys of the stored messages below `to`, which are about to be
    /// removed, so that they can be published again. With `delayed` it also deletes the keys of all
    /// delayed messages, which must be gone already.
    fn forget_keys(&mut self, id: QueueId, to: Seq, delayed: bool) {
        let queue = self.queues.get_mut(&id).expect("the caller has just used it");
        queue.dedup.forget_positions(queue.first_seq()..to, |seq| queue.messages.has(seq));
        if delayed {
            queue.dedup.forget_delayed(None);
        }
        self.keys_changed(id);
    }

    /// Deletes the idempotency keys of the messages at these positions.
    pub(super) fn keys_forgotten(&mut self, id: QueueId, seqs: Vec<Seq>) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let seqs: BTreeSet<_> = seqs.into_iter().collect();
        if let Some((first, last)) = seqs.first().zip(seqs.last()) {
            queue.dedup.forget_positions(*first..last.saturating_add(1), |seq| seqs.contains(&seq));
        }
        self.keys_changed(id);
        Applied::Nothing
    }

    /// Restarts a group at `to`, and removes the messages that no group needs any more.
    pub(super) fn sought(&mut self, id: QueueId, group: GroupId, to: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let Some(mut moving) = queue.groups.remove(&group) else { return Applied::Nothing };
        // The filter counts the replayed messages again.
        if self.format >= Format::FILTERED_RESET
            && queue.repeated_by_seek(&moving, to).next().is_some()
            && let Some(filter) = &mut moving.filter
        {
            filter.filtered = 0;
        }
        queue.begin_group(&mut moving, to);
        let floor = moving.floor;
        queue.groups.insert(group, moving);
        queue.recount_settled_events();
        self.dirty.held_back.extend(queue.recount_held_back().then_some(id));
        self.dirty.replayed_events.extend(queue.is_replayed().then_some(id));
        self.dirty.groups.insert((id, group));
        if queue.options.mode == Mode::Queue && queue.groups.len() == 1 {
            self.forget_keys(id, floor, false);
        }
        self.remove_settled_below(id, floor);
        Applied::Sought(id, group)
    }

    /// Settles all messages up to and including `through` for a group.
    pub(super) fn settled_through(&mut self, id: QueueId, group: GroupId, through: Seq) -> Applied {
        self.note_handled_through(id, group, through);
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let Some(settling) = queue.groups.get_mut(&group) else { return Applied::Nothing };
        let to = through.saturating_add(1).min(queue.next_seq);
        let former_floor = settling.floor;
        settling.raise_floor(to);
        settling.acknowledge_gaps(Seq::MAX);
        let floor = settling.floor;
        queue.add_settled_events(former_floor..to);
        self.dirty.groups.insert((id, group));
        self.remove_settled_below(id, floor);
        Applied::SettledThrough(id, group)
    }

    /// Removes the messages that all groups have settled, below a floor that has just moved.
    fn remove_settled_below(&mut self, id: QueueId, floor: Seq) {
        let Queue { options, messages, .. } = &self.queues[&id];
        if options.mode == Mode::Stream {
            return;
        }
        let stored = std::iter::successors(messages.next_at(0), |seq| messages.next_at(seq + 1));
        let below: Vec<Seq> = stored.take_while(|seq| *seq < floor).collect();
        self.remove_settled(id, below.into_iter());
    }
}
