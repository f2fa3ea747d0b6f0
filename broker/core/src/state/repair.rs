//! Makes a state consistent after rows were lost, for `qwer-q doctor --repair`.
//!
//! It invents as little as it can: a queue without its row gets a name and the default options, and
//! counters rise above all existing values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Space, State};
use crate::delayed::{DelayedKey, DelayedMessage};
use crate::ids::{Millis, QueueId, Seq};
use crate::messages::MessageMeta;
use crate::messages::unique_keys::Uniqueness;
use crate::options::{Mode, QueueOptions};
use crate::queue::Queue;

/// The name prefix of a queue whose own name is lost.
const RECOVERED: &str = "recovered-";

/// How long a recovered queue keeps its records: a year.
const RECOVERED_RECORDS_MS: u64 = 365 * 24 * 3_600_000;

impl State {
    /// Creates a queue named `recovered-N` in place of one whose own row is lost, unless the queue
    /// exists. Load the other queues' own rows first.
    pub fn adopt_queue(&mut self, now: Millis, id: QueueId) {
        if self.queues.contains_key(&id) {
            return;
        }
        if id.is_records() {
            return self.adopt_records(now, id.owner());
        }

        let name = self.free_name(id);
        self.names.insert(Arc::clone(&name), id);
        // Its limits are unknown, and it may hold more than the defaults allow.
        let mut options = QueueOptions { max_messages: 0, max_bytes: 0, ..QueueOptions::frozen() };
        if let Some(stream) = self.queue(id.records()) {
            options.keep_finished_ms = stream.options.max_age_ms;
            options.keep_finished_bytes = stream.options.max_bytes;
        }

        self.insert_queue(Queue::new(id, name, options, now));
        self.next_queue = self.next_queue.max(id.0.saturating_add(1));
        self.dirty.queues.insert(id);
    }

    /// Creates a queue's stream of records, whose own row is lost.
    fn adopt_records(&mut self, now: Millis, id: QueueId) {
        self.adopt_queue(now, id);
        let owner = self.queues.get_mut(&id).expect("it was just adopted");
        if owner.name.starts_with(RECOVERED) && !owner.keeps_records() {
            // Its limits are lost too, and without the option its records would be deleted.
            owner.options.keep_finished_ms = RECOVERED_RECORDS_MS;
            owner.options.keep_finished_bytes = 0;
            self.dirty.queues.insert(id);
        }
        self.make_records(now, id);
    }

    /// Returns an unused name for a recovered queue.
    fn free_name(&self, id: QueueId) -> Arc<str> {
        let mut name = format!("{RECOVERED}{}", id.0);
        while self.names.contains_key(name.as_str()) {
            name.push_str("-again");
        }
        name.into()
    }

    /// Adds stored messages that no row refers to, except those that all groups of a queue have
    /// settled. Call [`State::repair`] afterwards.
    pub fn adopt_messages(&mut self, id: QueueId, mut found: Vec<(Seq, MessageMeta)>) {
        for (_, meta) in &mut found {
            self.adopt_meta(id, meta);
        }
        let Some(queue) = self.queues.get_mut(&id) else { return };
        if queue.options.mode == Mode::Queue && !queue.groups.is_empty() {
            found.retain(|(seq, _)| !queue.groups.values().all(|group| group.is_settled(*seq)));
        }
        let known = std::mem::take(&mut queue.messages);
        queue.next_seq = queue.next_seq.max(known.end());
        let seqs = std::iter::successors(known.next_at(0), |seq| known.next_at(seq + 1));
        found.extend(seqs.filter_map(|seq| Some((seq, known.get(seq)?))));
        found.sort_by_key(|(seq, _)| *seq);
        found.dedup_by_key(|(seq, _)| *seq);
        for (seq, meta) in found {
            queue.messages.push(seq, meta);
            self.dirty.added(id, seq..seq + 1);
        }
        queue.messages.unique_keys = known.unique_keys;
    }

    /// Gives a message its unique key, after [`State::adopt_messages`] or [`State::adopt_delayed`]
    /// was called with it.
    pub fn adopt_unique_key(
        &mut self,
        (id, space): (QueueId, Space),
        number: u64,
        uniqueness: Uniqueness,
    ) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        match space {
            Space::Live if queue.messages.has(number) => {
                queue.messages.unique_keys.insert(number, uniqueness)
            }
            Space::Live => {}
            Space::Delayed => queue.delayed.unique_keys.insert(number, uniqueness),
        }
    }

    /// Adds stored delayed messages that no row refers to, each with its number and delay key.
    ///
    /// The key of a relation's row includes the due time, so a message with a relation continues to
    /// wait. The others are due at once, and their numbers are returned.
    pub fn adopt_delayed(
        &mut self,
        id: QueueId,
        found: Vec<(u64, MessageMeta, String)>,
    ) -> Vec<u64> {
        let Some(queue) = self.queue(id) else { return Vec::new() };
        let related: BTreeMap<u64, DelayedKey> = queue
            .relations
            .places(DelayedKey::AFTER_POSITIONS)
            .map(|key| (key.number, key))
            .collect();

        let mut due_at_once = Vec::new();
        for (number, mut meta, delay_key) in found {
            self.adopt_meta(id, &mut meta);
            let queue = self.queues.get_mut(&id).expect("it was just found");
            let (key, delay_key) = if let Some(key) = related.get(&number) {
                (*key, delay_key.as_str())
            } else {
                due_at_once.push(number);
                (DelayedKey { due: meta.at.max(1), number }, "")
            };

            let set_bytes = queue.relations.set(key).map_or(0, |set| set.tally().bytes());
            let size = meta.size.saturating_add(set_bytes);
            let message = DelayedMessage { size, properties: meta.properties };
            queue.delayed.insert(key, message, delay_key, None);
            self.dirty.delayed.insert((id, key));
        }
        due_at_once
    }

    /// Returns the queue and number of each delayed message that a part or a roster refers to. Call
    /// it before [`State::repair`], which drops the rosters of lost sets.
    #[must_use]
    pub fn final_steps(&self) -> BTreeSet<(QueueId, u64)> {
        let mut steps = BTreeSet::new();
        for queue in self.queues() {
            let relations = queue
                .relations
                .places(DelayedKey::FIRST)
                .filter_map(|key| queue.relations.get(key));
            let parts = relations.filter_map(|relation| relation.part);
            steps.extend(parts.map(|part| (part.queue, part.waiting.number)));
            steps.extend(queue.rosters.sets(0).map(|number| (queue.id, number)));
        }
        steps
    }

    /// Adjusts the metadata of a recovered message. A `.dlq` ignores the lane and priority in a
    /// dead letter's stored form.
    fn adopt_meta(&self, id: QueueId, meta: &mut MessageMeta) {
        if self.queue(id).is_some_and(Queue::is_dlq) {
            meta.properties = meta.properties.of_dead_letter();
        }
    }

    /// Makes the loaded rows consistent. A repair calls it instead of [`State::loaded`].
    pub fn repair(&mut self) {
        let mut ids: Vec<QueueId> = self.queues.keys().copied().collect();
        ids.sort_unstable();
        let streams = ids.split_off(ids.partition_point(|id| !id.is_records()));
        for id in streams {
            self.queues.get_mut(&id).expect("it was just listed").repair();
            if !self.queues.contains_key(&id.owner()) {
                self.adopt_queue(self.clock, id.owner());
                ids.push(id.owner());
            }
        }

        let reports: Vec<QueueId> =
            ids.iter().copied().filter(|id| self.queues[id].handler.is_some()).collect();
        for id in ids {
            // Rows of different commits may give two queues one name.
            if self.queues[&id].handler.is_none()
                && self.names.get(&self.queues[&id].name) != Some(&id)
            {
                let name = self.free_name(id);
                self.names.insert(Arc::clone(&name), id);
                self.queues.get_mut(&id).expect("it was just listed").name = name;
            }

            let queue = self.queues.get_mut(&id).expect("it was just listed");
            queue.repair();
            // Surviving tombstones must not hide a message that is adopted or published later.
            queue.delayed.discard_packed_rows();
            self.dirty.delayed_queues.insert(id);
            self.next_queue = self.next_queue.max(id.0.saturating_add(1));
            self.next_group = queue
                .groups
                .keys()
                .map(|group| group.0.saturating_add(1))
                .fold(self.next_group, u32::max);
            self.dirty.queues.insert(id);
            self.dirty.groups.extend(queue.groups.keys().map(|group| (id, *group)));
            self.follow_record_options(self.clock, id);
        }

        for id in reports {
            self.add_group_of_reports(id);
        }

        self.repair_schedules();
        self.repair_relations();
        self.repair_rosters();
        self.loaded();
    }
}

impl Queue {
    /// Rebuilds the group names and counters, and settles the positions whose messages are lost.
    fn repair(&mut self) {
        self.group_names.clear();
        for group in self.groups.values_mut() {
            while self.group_names.contains_key(&group.name) {
                group.name.push_str("-again");
            }
            self.group_names.insert(group.name.clone(), group.id);
        }

        let settled = self.groups.values().map(|group| group.settled_end());
        self.next_seq = settled.fold(self.next_seq.max(self.messages.end()), Seq::max);
        self.next_seq = self.next_seq.max(self.hidden_copies.end().unwrap_or(0));
        self.next_seq = self.next_seq.max(self.unused_offsets.end().unwrap_or(0));
        self.next_delayed =
            self.delayed.iter().map(|(key, _)| key.number + 1).fold(self.next_delayed, u64::max);
        // Every message that a group has not settled must be stored.
        for group in self.groups.values_mut() {
            for gap in self.messages.gaps(group.floor, self.next_seq) {
                group.settled.insert(gap);
            }
            group.raise_floor(group.next_unsettled(group.floor));
            group.attempts.retain(|seq, _| self.messages.get(*seq).is_some());
            group.leases.running.retain(|seq, _| self.messages.has(*seq));
        }

        if self.schemas.active == 0 {
            self.schemas.active = self.schemas.versions.last().map_or(0, |record| record.version);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Item, Publish};
    use crate::{Body, Entry, Properties, RowChange};

    const ORDERS: QueueId = QueueId(0);

    fn publish(state: &mut State, count: usize) {
        publish_to(state, ORDERS, count);
    }

    fn publish_to(state: &mut State, queue: QueueId, count: usize) {
        let item = Item {
            size: 1,
            properties: Properties::PLAIN,
            due: 0,
            stored: 0..1,
            dedup: None,
            delay_key: None,
            relation: None,
            uniqueness: None,
        };
        state.apply(Entry {
            now: 5,
            body: Body::Publish(Publish { queue, items: vec![item; count] }),
        });
    }

    #[test]
    fn repair_keeps_records_with_their_queue_whichever_row_is_lost() {
        let mut whole = State::default();
        whole.apply(Entry {
            now: 5,
            body: whole.create_queue(
                "orders",
                QueueOptions { keep_finished_ms: 9, ..QueueOptions::frozen() },
            ),
        });
        publish_to(&mut whole, ORDERS.records(), 3);
        let put =
            |row| if let RowChange::Put { key, value } = row { Some((key, value)) } else { None };
        let mut rows: Vec<_> = whole
            .take_changes()
            .rows
            .into_iter()
            .filter_map(put)
            .filter(|(key, _)| key[0] == b'Q')
            .collect();
        rows.sort();
        let [queue, stream, records] = &rows[..] else { panic!("{rows:?}") };
        for left in [&[queue][..], &[stream], &[]] {
            let mut state = State::default();
            for (key, value) in left {
                state.load(key, value).unwrap();
            }
            state.adopt_queue(5, ORDERS.records());
            state.load(&records.0, &records.1).unwrap();
            state.repair();
            let stream = state.records(state.queue(ORDERS).unwrap()).unwrap();
            assert_eq!(
                (state.queue_count(), stream.messages().count(), stream.next_seq()),
                (1, 3, 3),
                "{left:?}"
            );
            assert!(matches!(
                state.create_queue("next", QueueOptions::frozen()),
                Body::QueueCreated { queue: QueueId(1), .. }
            ));
        }
    }

    #[test]
    fn repaired_group_receives_surviving_and_new_messages_whichever_row_is_lost() {
        let mut whole = State::default();
        whole.apply(Entry { now: 5, body: whole.create_queue("orders", QueueOptions::frozen()) });
        whole.apply(Entry { now: 5, body: whole.create_group(ORDERS, "billing", 0) });
        publish(&mut whole, 2_500);
        let put =
            |row| if let RowChange::Put { key, value } = row { Some((key, value)) } else { None };
        let mut rows: Vec<_> = whole.take_changes().rows.into_iter().filter_map(put).collect();
        rows.sort();
        for (lost, _) in &rows {
            let mut state = State::default();
            for (key, value) in rows.iter().filter(|(key, _)| key != lost) {
                if key.len() > 6 {
                    state.adopt_queue(5, ORDERS);
                }
                state.load(key, value).unwrap();
            }

            state.repair();
            publish(&mut state, 5);
            let queue = state.queue(ORDERS).unwrap();
            assert_eq!(queue.next_seq(), 2_505, "without {lost:?}");
            assert!(
                queue.groups().values().all(|group| queue.lag(group) == queue.messages().count()),
                "without {lost:?}"
            );
            assert!(matches!(
                state.create_queue("next", QueueOptions::frozen()),
                Body::QueueCreated { queue: QueueId(1), .. }
            ));
        }
    }
}
