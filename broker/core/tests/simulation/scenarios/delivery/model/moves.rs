//! Atomic moves of messages and groups: due messages, dead letters, redrives, purges, retention and
//! seeks.
//!
//! A message that is no longer at its origin does not arrive at the destination.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::entry::{Applied, Moved, Origin};
use qwerq_core::options::Mode;
use qwerq_core::{DelayedKey, GroupId, QueueId, QueueOptions, Seq, Space};

use super::durable::{earliest, id_of, message_of};
use super::{Group, Model, Stored};

impl Model {
    pub(super) fn moved(&mut self, moved: &Moved, payload: &[u8]) -> Applied {
        let Moved { origin, items } = moved;
        if let Origin::Redriven { to, only, .. } = origin
            && self
                .queues
                .get(to)
                .is_none_or(|queue| only.is_some_and(|only| !queue.groups.contains_key(&only)))
        {
            return Applied::Nothing;
        }

        let taken = self.take(origin);
        if taken.is_empty() {
            return Applied::Nothing;
        }
        let to = match origin {
            Origin::Due { queue, .. } => *queue,
            Origin::Redriven { to, .. } | Origin::Reported { to, .. } => *to,
            Origin::Scheduled(run) => run.key.0,
            Origin::Failed { queue, .. }
            | Origin::Invalid { queue, .. }
            | Origin::PartsFailed { queue, .. } => {
                let name = format!("{}.dlq", self.queues[queue].name);
                self.create_queue(self.next_queue(), &name, &QueueOptions::for_dead_letters())
            }
        };
        let only = if let Origin::Redriven { only, .. } = origin { *only } else { None };
        let first = self.queues[&to].next_seq;
        for at in &taken {
            let message = message_of(payload, &items[*at]);
            if let Origin::Invalid { .. } = origin {
                self.ledger.accepted(message);
            }
            self.next_copy += 1;
            let queue = self.queues.get_mut(&to).unwrap();
            let seq = queue.push(self.clock, &items[*at], message, self.next_copy);
            if let Origin::Failed { group, .. } = origin {
                queue.stored.get_mut(&seq).unwrap().dead_letter_of = *group;
            }

            if let Origin::Due { .. } = origin {
                let keys = queue.keys.iter_mut().filter(|known| known.id == id_of(message));
                keys.for_each(|known| known.seq = Some(seq));
            }
            for (_, group) in
                queue.groups.iter_mut().filter(|(id, _)| only.is_some_and(|only| only != **id))
            {
                group.settle(seq);
            }
        }
        let expiry = earliest(taken.iter().map(|at| items[*at].properties.expires_at));
        Applied::Moved { origin: origin.clone(), to, first, moved: taken, expiry }
    }

    /// Removes the messages at the origin, and returns the indexes of those that were still there.
    fn take(&mut self, origin: &Origin) -> Vec<usize> {
        match origin {
            Origin::Due { queue, keys } => {
                let early = keys.iter().find(|key| key.due > self.clock);
                assert_eq!(early, None, "nothing falls due early, at {}", self.clock);
                positions(keys, |key| self.take_delayed(*queue, *key).is_some())
            }
            Origin::Failed { queue, group: Some(group), seqs } => positions(seqs, |seq| {
                self.take_of_group(GroupKey { queue: *queue, group: *group }, *seq)
            }),
            Origin::Failed { queue, group: None, seqs }
            | Origin::Redriven { from: queue, seqs, .. } => {
                positions(seqs, |seq| self.take_of_all(*queue, *seq).is_some())
            }
            Origin::Invalid { queue, count } if self.queues.contains_key(queue) => {
                (0..*count).collect()
            }
            Origin::Invalid { .. } => Vec::new(),
            Origin::Scheduled(_) | Origin::PartsFailed { .. } | Origin::Reported { .. } => {
                unreachable!("schedules, sets and handlers have simulations of their own")
            }
        }
    }

    fn take_delayed(&mut self, id: QueueId, key: DelayedKey) -> Option<u64> {
        let delayed = self.queues.get_mut(&id)?.delayed.remove(&key)?;
        self.removed.push((id, Space::Delayed, key.number));
        Some(delayed.message)
    }

    /// Settles a message for one group. The other groups keep it.
    fn take_of_group(&mut self, key: GroupKey, seq: Seq) -> bool {
        let Some(group) =
            self.queues.get_mut(&key.queue).and_then(|queue| queue.groups.get_mut(&key.group))
        else {
            return false;
        };
        if !group.settle(seq) {
            return false;
        }
        self.end_leases(|lease| lease.group == key && lease.seq == seq);
        self.remove_settled(key.queue, vec![seq]);
        true
    }

    /// Removes a message for all groups.
    fn take_of_all(&mut self, id: QueueId, seq: Seq) -> Option<Stored> {
        let queue = self.queues.get_mut(&id)?;
        let stored = queue.stored.remove(&seq)?;
        for group in queue.groups.values_mut() {
            group.settle(seq);
        }
        self.end_leases(|lease| lease.group.queue == id && lease.seq == seq);
        self.removed.push((id, Space::Live, seq));
        Some(stored)
    }

    /// Counts how many of `seqs` each group has not settled. Only streams report that.
    fn skipped(&self, id: QueueId, seqs: &[Seq]) -> Vec<(GroupId, u64)> {
        let queue = &self.queues[&id];
        let unsettled =
            |group: &Group| queue.unsettled(group).filter(|(seq, _)| seqs.contains(seq)).count();
        let counts =
            queue.groups.iter().map(|(id, group)| (*id, u64::try_from(unsettled(group)).unwrap()));
        counts.filter(|(_, count)| *count > 0 && queue.options.mode == Mode::Stream).collect()
    }

    /// Records which of `seqs` each group of a stream misses.
    fn miss(&mut self, id: QueueId, seqs: &[Seq]) {
        let queue = self.queues.get_mut(&id).unwrap();
        for group in queue.groups.values_mut().filter(|_| queue.options.mode == Mode::Stream) {
            let missed = seqs
                .iter()
                .filter(|seq| queue.stored.contains_key(seq) && !group.settled.contains(seq));
            group.missed.extend(missed);
        }
    }

    fn skip(&mut self, id: QueueId, skipped: &[(GroupId, u64)]) {
        let queue = self.queues.get_mut(&id).unwrap();
        for (group, count) in skipped {
            queue.groups.get_mut(group).unwrap().skipped += count;
        }
    }

    pub(super) fn remove(&mut self, id: QueueId, seqs: &[Seq]) -> Applied {
        if !self.queues.contains_key(&id) {
            return Applied::Nothing;
        }
        let skipped = self.skipped(id, seqs);
        self.miss(id, seqs);
        for seq in seqs {
            if let Some(stored) = self.take_of_all(id, *seq) {
                self.ledger.discarded(stored.message);
            }
        }
        self.skip(id, &skipped);
        Applied::Removed { queue: id, seqs: seqs.to_vec(), skipped }
    }

    /// Removes all messages below `to`.
    pub(super) fn floor(&mut self, id: QueueId, to: Seq) -> Applied {
        let Some(queue) = self.queues.get(&id) else { return Applied::Nothing };
        let to = to.min(queue.next_seq);
        let gone: Vec<_> = queue.stored.keys().filter(|seq| **seq < to).copied().collect();
        let skipped = self.skipped(id, &gone);
        self.miss(id, &gone);
        for seq in &gone {
            let stored = self.take_of_all(id, *seq).unwrap();
            self.ledger.discarded(stored.message);
        }

        self.queues
            .get_mut(&id)
            .unwrap()
            .groups
            .values_mut()
            .for_each(|group| group.settle_below(to));
        self.skip(id, &skipped);
        Applied::Floored {
            queue: id,
            to,
            delayed_to: 0,
            messages: u64::try_from(gone.len()).unwrap(),
            skipped,
        }
    }

    /// Like [`Model::floor`], but also removes delayed messages. No group counts them as skipped,
    /// and all of them can be published again.
    pub(super) fn purge(&mut self, id: QueueId, to: Seq, delayed_to: u64) -> Applied {
        let Some(queue) = self.queues.get(&id) else { return Applied::Nothing };
        let delayed: Vec<_> =
            queue.delayed.keys().filter(|key| key.number < delayed_to).copied().collect();
        let before: Vec<_> =
            queue.groups.values().map(|group| (group.skipped, group.missed.clone())).collect();
        for key in &delayed {
            let message = self.take_delayed(id, *key).unwrap();
            self.ledger.discarded(message);
        }

        let queue = self.queues.get_mut(&id).unwrap();
        let stored = &queue.stored;
        let none_is_delayed = queue.delayed.is_empty();
        queue.keys.retain(|known| {
            !known.seq.map_or(none_is_delayed, |seq| seq < to && stored.contains_key(&seq))
        });
        let Applied::Floored { to, messages, .. } = self.floor(id, to) else {
            unreachable!("the queue is there")
        };

        let groups = self.queues.get_mut(&id).unwrap().groups.values_mut();
        groups.zip(before).for_each(|(group, before)| (group.skipped, group.missed) = before);
        let messages = messages + u64::try_from(delayed.len()).unwrap();
        Applied::Floored { queue: id, to, delayed_to, messages, skipped: Vec::new() }
    }

    /// Settles exactly the messages before `to`, and forgets the group's leases and attempts.
    pub(super) fn seek(&mut self, id: QueueId, group: GroupId, to: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let settled = queue.settled_at_start(to);
        queue.note_settled_events();
        let Some(seeking) = queue.groups.get_mut(&group) else { return Applied::Nothing };
        seeking.reset(settled);
        queue.stored.range(..to).for_each(|(_, stored)| self.ledger.discarded(stored.message));

        // Without other groups, the skipped messages count as purged.
        if queue.options.mode == Mode::Queue && queue.groups.len() == 1 {
            let stored = &queue.stored;
            queue.keys.retain(|known| {
                known.seq.is_none_or(|seq| seq >= to || !stored.contains_key(&seq))
            });
        }

        let key = GroupKey { queue: id, group };
        let stored = queue.stored.keys().copied().collect();
        self.end_leases(|lease| lease.group == key);
        self.remove_settled(id, stored);
        Applied::Sought(id, group)
    }

    pub(super) fn settle_through(&mut self, id: QueueId, group: GroupId, through: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        let Some(settling) = queue.groups.get_mut(&group) else { return Applied::Nothing };
        let to = through.saturating_add(1).min(queue.next_seq);
        settling.settle_below(to);
        settling.missed.clear();
        queue.stored.range(..to).for_each(|(_, stored)| self.ledger.discarded(stored.message));
        let key = GroupKey { queue: id, group };
        let stored = queue.stored.keys().copied().collect();
        self.end_leases(|lease| lease.group == key && lease.seq < to);
        self.remove_settled(id, stored);
        Applied::SettledThrough(id, group)
    }
}

/// Returns the indexes of the items for which `take` succeeds.
fn positions<T>(all: &[T], mut take: impl FnMut(&T) -> bool) -> Vec<usize> {
    all.iter().enumerate().filter_map(|(at, one)| take(one).then_some(at)).collect()
}
