//! The effect of each durable entry. An entry for a deleted queue or group changes nothing, and
//! neither does creating an existing name.

use std::collections::BTreeSet;

use qwerq_core::dispatch::GroupKey;
use qwerq_core::entry::{Applied, AttemptEnded, Body, Cause, Item, Publish, Settle};
use qwerq_core::options::Mode;
use qwerq_core::{
    DelayedKey, GroupId, MessageId, Millis, Properties, QueueId, QueueOptions, Seq, Space,
};

use super::group::{Attempt, Group};
use super::{Delayed, Model, Queue, Remembered, Stored};

/// Returns the number of a message, with which its stored form begins.
pub(super) fn message_of(payload: &[u8], item: &Item) -> u64 {
    let start = usize::try_from(item.stored.start).unwrap();
    u64::from_le_bytes(payload[start..start + 8].try_into().unwrap())
}

/// Returns the id of the message with this number.
pub(crate) fn id_of(message: u64) -> MessageId {
    let mut id = MessageId([0; 16]);
    id.0[..8].copy_from_slice(&message.to_le_bytes());
    id
}

/// Returns the earliest expiry. 0 means never, and is ignored.
pub(super) fn earliest(expiries: impl Iterator<Item = Millis>) -> Option<Millis> {
    expiries.filter(|expiry| *expiry != 0).min()
}

impl Model {
    /// Applies a durable entry, of which dispatch is notified at `now`.
    pub(crate) fn apply(
        &mut self,
        entry_now: Millis,
        now: Millis,
        body: &Body,
        payload: &[u8],
    ) -> Applied {
        self.clock = self.clock.max(entry_now);
        self.now = now;
        match body {
            Body::Epoch { epoch } => {
                self.epoch = *epoch;
                Applied::Nothing
            }
            Body::Publish(publish) => self.publish(publish, payload),
            Body::Settle(settle) => self.settle(settle),
            Body::AttemptEnded(attempt) => self.attempt_ended(now, attempt),
            Body::Floor { queue, to } => self.floor(*queue, *to),
            Body::QueueCreated { queue, name, options } => {
                let id = self.create_queue(*queue, name, options);
                self.queues.get_mut(&id).unwrap().reset_idle_times();
                Applied::Queue(id)
            }
            Body::QueueUpdated { queue: id, options } => {
                let Some(queue) = self.queues.get_mut(id) else { return Applied::Nothing };
                queue.options = options.clone();
                queue.forget_other_rates();
                queue.reset_idle_times();
                Applied::Queue(*id)
            }
            Body::QueueDeleted { queue } => self.delete_queue(*queue),
            Body::GroupCreated { queue, group, name, floor } => {
                self.create_group(*queue, *group, name, *floor)
            }
            Body::GroupDeleted { queue: id, group } => {
                let Some(queue) = self.queues.get_mut(id) else { return Applied::Nothing };
                let Some(gone) = queue.groups.remove(group) else { return Applied::Nothing };
                queue
                    .unsettled(&gone)
                    .for_each(|(_, stored)| self.ledger.discarded(stored.message));
                let stored = queue.stored.keys().copied().collect();
                self.remove_settled(*id, stored);
                self.end_group(GroupKey { queue: *id, group: *group });
                Applied::Group(*id, *group)
            }
            Body::Moved(moved) => self.moved(moved, payload),
            Body::Removed { queue, seqs } => self.remove(*queue, seqs),
            Body::Purged { queue, to, delayed_to } => self.purge(*queue, *to, *delayed_to),
            Body::Sought { queue, group, to } => self.seek(*queue, *group, *to),
            Body::SettledThrough { queue, group, through } => {
                self.settle_through(*queue, *group, *through)
            }
            Body::KeysForgotten { queue, seqs } => {
                if let Some(queue) = self.queues.get_mut(queue) {
                    queue.keys.retain(|known| known.seq.is_none_or(|seq| !seqs.contains(&seq)));
                }
                Applied::Nothing
            }
            Body::WallClock { ahead_ms } => {
                self.wall_clock.push((self.clock, *ahead_ms));
                Applied::Nothing
            }
            // These entries do not affect messages.
            Body::ClientSeen { .. }
            | Body::FormatRaised { .. }
            | Body::RowsPacked
            | Body::ClientsWatched
            | Body::Audited { .. }
            | Body::Skipped { .. } => Applied::Nothing,
            Body::Controlled { queue, group, control } => self.control(*queue, *group, control),
            Body::Token { .. } => Applied::Token,
            Body::OffsetsRaised { .. } => unreachable!("only the recovery of a cluster writes it"),
            Body::Schedule { .. } => unreachable!("schedules have a simulation of their own"),
            Body::FilterSet { .. } | Body::FilteredOut(_) | Body::Rerouted(_) => {
                unreachable!("`rules/filters.rs` simulates filters")
            }
            Body::CopiesHidden { .. } => unreachable!("`tests/delivery/stream_history.rs` has it"),
            Body::HandlerAdded { .. } => unreachable!("`handlers.rs` simulates it"),
            Body::Finished(_) => unreachable!("`records.rs` simulates it"),
            Body::DelayedKeysForgotten { .. } => {
                unreachable!("`tests/cli/purges.rs` has the purge that writes it")
            }
            Body::KeysEvicted { .. } => unreachable!("its queues have fixed windows"),
            Body::ExpiryPostponed { .. } => {
                unreachable!("no message of this model has a unique key")
            }
            Body::Leased(_) | Body::Claimable(_) | Body::TtlExtended { .. } => {
                unreachable!("`receipts/` simulates what front ends do")
            }
            Body::Cancelled { .. } => unreachable!("`delay_keys.rs` simulates cancels"),
            Body::SchemaFile { .. }
            | Body::SchemaVersion { .. }
            | Body::SchemaActive { .. }
            | Body::SchemaRetired { .. }
            | Body::Declared { .. }
            | Body::SchemaDeleted { .. }
            | Body::SchemaRefreshed { .. } => {
                unreachable!("the simulation has no contracts")
            }
        }
    }

    fn publish(&mut self, publish: &Publish, payload: &[u8]) -> Applied {
        let Some(queue) = self.queues.get_mut(&publish.queue) else { return Applied::Nothing };
        let first = queue.next_seq;
        let first_delayed = queue.next_delayed;
        for item in &publish.items {
            let message = message_of(payload, item);
            self.ledger.accepted(message);
            let seq = if item.due == 0 {
                self.next_copy += 1;
                Some(queue.push(self.clock, item, message, self.next_copy))
            } else {
                queue.delay(item, message);
                None
            };
            if let Some((key, id)) = item.dedup.as_ref().and_then(qwerq_core::entry::ItemKey::own) {
                queue.keys.retain(|known| known.key != key);
                let until = self.clock + queue.options.dedup_window.min_ms();
                queue.keys.push(Remembered { key: key.to_owned(), id, seq, until });
            }
        }

        let live = || publish.items.iter().filter(|item| item.due == 0);
        Applied::Published {
            queue: publish.queue,
            first,
            count: u32::try_from(live().count()).unwrap(),
            first_delayed,
            expiry: earliest(live().map(|item| item.properties.expires_at)),
            replaced: Vec::new(),
        }
    }

    fn settle(&mut self, settle: &Settle) -> Applied {
        let Some(queue) = self.queues.get_mut(&settle.queue) else { return Applied::Nothing };
        let Some(group) = queue.groups.get_mut(&settle.group) else { return Applied::Nothing };
        let key = GroupKey { queue: settle.queue, group: settle.group };
        for seq in &settle.seqs {
            let is_acked = self
                .leases
                .iter()
                .any(|lease| lease.group == key && lease.seq == *seq && lease.acked);
            if is_acked && group.keeps_crashing(*seq) {
                group.cleared = group.lost_attempts(*seq);
            }
            if let Some(stored) = queue.stored.get(seq).filter(|_| group.settle(*seq)) {
                if !stored.is_expired(self.clock) {
                    group.clear_missed_before(*seq);
                }
                if is_acked {
                    group.acked.insert(stored.copy);
                    self.ledger.acked(stored.message);
                } else {
                    self.ledger.discarded(stored.message);
                }
            }
        }

        self.end_leases(|lease| lease.group == key && settle.seqs.contains(&lease.seq));
        self.remove_settled(settle.queue, settle.seqs.clone());
        Applied::Settled(settle.clone())
    }

    fn attempt_ended(&mut self, now: Millis, attempt: &AttemptEnded) -> Applied {
        let key = GroupKey { queue: attempt.queue, group: attempt.group };
        let Some(queue) = self.queues.get_mut(&attempt.queue) else { return Applied::Nothing };
        let Some(group) = queue.groups.get_mut(&attempt.group) else { return Applied::Nothing };
        let has_failed = |lease: &super::Lease| {
            lease.group == key && attempt.ended.iter().any(|ended| ended.seq == lease.seq)
        };
        let failed = self.leases.iter().filter(|lease| has_failed(lease));
        group.failed_on.extend(failed.map(|lease| (lease.seq, lease.session)));
        for lease in self.leases.iter().filter(|lease| has_failed(lease)) {
            group.reported_gaps.remove(&lease.seq);
            if attempt.ended.iter().any(|it| it.seq == lease.seq && it.cause != Cause::Nack) {
                *group.lost.entry(lease.seq).or_default() += 1;
                if group.lost_attempts(lease.seq) >= 4 {
                    group.cleared = 0;
                }
            } else {
                group.lost.remove(&lease.seq);
            }
            let mut ended = attempt.ended.iter();
            if !lease.is_pulled && ended.any(|it| it.seq == lease.seq && it.cause == Cause::Expired)
            {
                group.released.insert(lease.seq);
            }
        }
        self.end_leases(has_failed);
        let group =
            self.queues.get_mut(&attempt.queue).unwrap().groups.get_mut(&attempt.group).unwrap();
        for ended in &attempt.ended {
            group.oldest_released.take_if(|(oldest, _)| *oldest == ended.seq);
            if group.settled.contains(&ended.seq) {
                continue;
            }
            let before = group.attempts.get(&ended.seq).filter(|before| before.ended > 0);
            let suspect = ended.cause != Cause::Nack || before.is_some_and(|before| before.suspect);
            let first_at = before.map_or(self.clock, |before| before.first_at);
            group.attempts.insert(
                ended.seq,
                Attempt { ended: ended.attempts, not_before: ended.not_before, first_at, suspect },
            );
            if ended.not_before > now {
                group.waiting.insert(ended.seq);
            } else {
                group.waiting.remove(&ended.seq);
            }
        }
        Applied::AttemptEnded(attempt.clone())
    }

    pub(super) fn create_queue(
        &mut self,
        id: QueueId,
        name: &str,
        options: &QueueOptions,
    ) -> QueueId {
        if let Some(existing) = self.named(name) {
            return existing;
        }
        let id = QueueId(id.0.max(self.next_queue));
        self.next_queue = id.0 + 1;
        self.queues.insert(id, Queue::new(name.to_owned(), options.clone()));
        id
    }

    /// The number of the next queue.
    pub(super) fn next_queue(&self) -> QueueId {
        QueueId(self.next_queue)
    }

    fn delete_queue(&mut self, id: QueueId) -> Applied {
        let Some(queue) = self.queues.remove(&id) else { return Applied::Nothing };
        for group in queue.groups.keys() {
            self.end_group(GroupKey { queue: id, group: *group });
        }
        let messages = queue
            .stored
            .values()
            .map(|stored| stored.message)
            .chain(queue.delayed.values().map(|delayed| delayed.message));
        messages.for_each(|message| self.ledger.discarded(message));
        self.dropped.push(id);
        self.end_readers(id);
        Applied::Queue(id)
    }

    fn create_group(&mut self, id: QueueId, group: GroupId, name: &str, floor: Seq) -> Applied {
        let Some(queue) = self.queues.get_mut(&id) else { return Applied::Nothing };
        if let Some((existing, _)) = queue.groups.iter().find(|(_, group)| group.name == name) {
            return Applied::Group(id, *existing);
        }
        let group = GroupId(group.0.max(self.next_group));
        self.next_group = group.0 + 1;
        let settled = queue.settled_at_start(floor);
        queue.note_settled_events();
        queue.stored.range(..floor).for_each(|(_, stored)| self.ledger.discarded(stored.message));
        queue.groups.insert(group, Group { name: name.to_owned(), settled, ..Group::default() });
        Applied::Group(id, group)
    }

    /// Removes those of `seqs` that every group has settled; a stream keeps them.
    pub(super) fn remove_settled(&mut self, id: QueueId, seqs: Vec<Seq>) {
        let queue = self.queues.get_mut(&id).unwrap();
        for seq in seqs {
            if queue.options.mode == Mode::Queue
                && queue.is_settled_by_all(seq)
                && queue.stored.remove(&seq).is_some()
            {
                self.removed.push((id, Space::Live, seq));
            }
        }
    }

    fn end_group(&mut self, key: GroupKey) {
        self.leases.retain(|lease| lease.group != key);
        self.ended.extend(
            self.subscriptions
                .iter()
                .filter(|subscription| subscription.open && subscription.group == key)
                .map(|s| s.key),
        );
        self.subscriptions.retain(|subscription| subscription.group != key);
    }
}

impl Queue {
    pub(super) fn push(&mut self, at: Millis, item: &Item, message: u64, copy: u64) -> Seq {
        let seq = self.next_seq;
        self.next_seq += 1;
        let Item { size, properties: Properties { key, expires_at, lane, priority, .. }, .. } =
            *item;
        self.has_used_lanes |= item.properties.has_lane_or_priority();
        self.stored.insert(
            seq,
            Stored {
                size,
                key,
                lane,
                priority,
                at,
                expires_at,
                message,
                copy,
                dead_letter_of: None,
            },
        );
        seq
    }

    fn delay(&mut self, item: &Item, message: u64) {
        let at = DelayedKey { due: item.due, number: self.next_delayed };
        self.next_delayed += 1;
        self.delayed.insert(
            at,
            Delayed {
                size: item.size,
                key: item.properties.key,
                expires_at: item.properties.expires_at,
                message,
            },
        );
    }

    /// Returns the positions that a group starting at `floor` counts as settled: all before it, and
    /// all removed ones.
    pub(super) fn settled_at_start(&self, floor: Seq) -> BTreeSet<Seq> {
        (0..self.next_seq).filter(|seq| *seq < floor || !self.stored.contains_key(seq)).collect()
    }
}
