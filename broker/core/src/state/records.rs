//! The hidden stream that stores the [records](crate::record) of a queue.
//!
//! It is a [`Queue`] under the id [`QueueId::records`], so checkpoints, snapshots and backups store
//! it like any other. Requests cannot find it by name, and it is never listed. It is created when
//! `keep_finished` is set, and deleted with its queue. When the option is switched off, retention
//! empties it (`dispatch/record_retention.rs`), and its sequence numbers are not reset.

use super::State;
use crate::entry::Item;
use crate::ids::{Millis, QueueId};
use crate::options::{Mode, QueueOptions};
use crate::queue::Queue;

impl Queue {
    /// Whether it keeps a record of each finished message.
    #[must_use]
    #[inline]
    pub fn keeps_records(&self) -> bool {
        self.options.keep_finished_ms != 0
    }
}

impl State {
    /// Returns the stream of a queue's records, if the queue keeps them.
    #[must_use]
    pub fn records(&self, queue: &Queue) -> Option<&Queue> {
        self.queue(queue.id.records()).filter(|_| queue.keeps_records())
    }

    /// Returns all queues, including the hidden ones. The named queues are sorted by name, each
    /// followed by the stream of its records. The queues of dead letter handlers come last.
    pub fn stored_queues(&self) -> impl Iterator<Item = &Queue> {
        let named = self.queues().flat_map(|queue| [Some(queue), self.queue(queue.id.records())]);
        named.flatten().chain(self.all_reports())
    }

    /// Deletes the streams of the queues that no longer keep records, so that a compaction erases
    /// them, and returns their ids. It changes the state without an entry, so it may be called
    /// only on the data of a stopped single broker.
    pub fn forget_unused_records(&mut self) -> Vec<QueueId> {
        let unused =
            self.queues().filter(|queue| !queue.keeps_records()).map(|queue| queue.id.records());
        let unused: Vec<_> = unused.filter(|id| self.queues.contains_key(id)).collect();
        for id in &unused {
            self.delete_records(*id);
        }
        unused
    }

    /// Copies a queue's record limits to its stream of records, and creates the stream if the queue
    /// needs one.
    pub(super) fn follow_record_options(&mut self, now: Millis, id: QueueId) {
        if self
            .queue(id)
            .is_some_and(|owner| owner.keeps_records() || self.queues.contains_key(&id.records()))
        {
            self.make_records(now, id);
        }
    }

    /// Creates or updates the stream of records of an existing queue, whether or not the queue
    /// needs it.
    pub(super) fn make_records(&mut self, now: Millis, id: QueueId) {
        let owner = &self.queues[&id];
        let options = QueueOptions {
            mode: Mode::Stream,
            max_messages: 0,
            max_bytes: owner.options.keep_finished_bytes,
            max_age_ms: owner.options.keep_finished_ms,
            ..QueueOptions::frozen()
        };

        // This name appears only in logs and damage reports.
        let name = format!("{} (records)", owner.name).into();
        let id = id.records();
        let stream = self
            .queues
            .entry(id)
            .or_insert_with(|| Queue::new(id, "".into(), QueueOptions::frozen(), now));
        stream.name = name;
        stream.options = options;
        self.dirty.queues.insert(id);
    }

    /// Deletes a queue's stream of records, if it has one.
    pub(super) fn delete_records(&mut self, id: QueueId) {
        if let Some(stream) = self.queues.remove(&id.records()) {
            self.dirty.dropped.push(stream.id);
            self.deleted_queues.push(stream);
        }
    }

    /// Stores records, unless an earlier entry has switched them off.
    pub(super) fn store_records<'a>(
        &mut self,
        now: Millis,
        id: QueueId,
        records: impl Iterator<Item = &'a Item>,
    ) {
        let Some(stream) =
            self.queues.get_mut(&id.records()).filter(|stream| stream.options.max_age_ms != 0)
        else {
            return;
        };
        let first = stream.next_seq;
        for record in records {
            stream.push(now, record);
        }
        self.dirty.added(stream.id, first..stream.next_seq);
    }

    /// Checks that each stream of records has the limits of its queue.
    pub(super) fn check_records(&self) {
        for queue in self.queues() {
            let limits = self
                .queue(queue.id.records())
                .map(|stream| (stream.options.max_age_ms, stream.options.max_bytes));
            let wanted = (queue.options.keep_finished_ms, queue.options.keep_finished_bytes);
            assert!(
                limits.map_or(!queue.keeps_records(), |limits| limits == wanted),
                "queue `{}`: its records have other limits",
                queue.name
            );
        }
    }
}
