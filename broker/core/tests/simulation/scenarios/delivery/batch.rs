//! Connects this scenario to the harness. The model follows each entry that becomes durable.

use qwerq_core::{Applied, Body, Entry, Millis, State};

use super::prediction::Prediction;
use super::{World, count};
use crate::harness::{Batched, Log, Record, Scenario};

/// An entry that is not durable yet.
pub(crate) struct PendingEntry {
    pub(super) now: Millis,
    pub(super) kind: u8,
    /// The encoded entry. It is empty for an entry without messages, which may still grow.
    pub(super) payload: Vec<u8>,
    pub(super) body: Body,
}

impl Batched for PendingEntry {
    fn record(&self) -> Record {
        let mut payload = self.payload.clone();
        if payload.is_empty() {
            Entry { now: self.now, body: self.body.clone() }.encode(&mut payload);
        }
        (self.kind, payload)
    }
}

impl PendingEntry {
    /// Checks the entry that the journal returned for this one.
    fn check_decoded(&self, entry: &Entry) {
        assert_eq!(entry.body, self.body, "an entry is read as it was written");
    }
}

impl World {
    pub(super) fn enter(&mut self, body: Body) {
        self.log.batch.push(PendingEntry {
            now: self.now,
            kind: body.kind(),
            payload: Vec::new(),
            body,
        });
    }

    /// Sometimes adds a group to a queue that has none, because such a queue would only fill up.
    fn add_missing_group(&mut self) {
        let bare: Vec<_> = self
            .model
            .queues
            .iter()
            .filter(|(_, queue)| queue.groups.is_empty())
            .map(|(id, _)| *id)
            .collect();
        if self.dice.one_in(4)
            && let Some(queue) = self.dice.pick(&bare).copied()
        {
            let body = self.state.create_group(queue, "default", 0);
            self.enter(body);
        }
    }

    fn model_applies(&mut self, now: Millis, body: &Body) -> Applied {
        let (_, payload) = self.log.disk.journal.last().expect("just written");
        let applied = self.model.apply(now, self.now, body, payload);
        let at = self.log.disk.journal.len() - 1;
        self.removed.extend(
            self.model.removed.drain(..).map(|(queue, space, number)| (at, queue, space, number)),
        );
        self.dropped.extend(self.model.dropped.drain(..).map(|queue| (at, queue)));
        match (body, &applied) {
            (Body::Moved(_), Applied::Nothing) => self.covered.overtaken_moves += 1,
            (
                Body::Moved(_),
                Applied::Moved { origin: qwerq_core::entry::Origin::Due { .. }, moved, .. },
            ) => {
                self.covered.fell_due += count(moved.len());
            }
            (
                Body::Epoch { .. }
                | Body::KeysForgotten { .. }
                | Body::FormatRaised { .. }
                | Body::RowsPacked
                | Body::WallClock { .. }
                | Body::ClientSeen { .. }
                | Body::ClientsWatched
                | Body::Audited { .. },
                _,
            ) => {}
            (_, Applied::Nothing) => self.covered.entries_for_the_gone += 1,
            _ => {}
        }
        applied
    }
}

impl Scenario for World {
    type Written = PendingEntry;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<PendingEntry>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, written: PendingEntry) {
        written.check_decoded(&entry);
        let now = entry.now;
        let body = written.body;
        let prediction = Prediction::of(&self.state, &body);
        let applied = self.state.apply(entry);
        if let Some(prediction) = prediction {
            prediction.check(&self.state);
        }

        trace!(self, "applied {body:?}: {applied:?}");
        let expected = self.model_applies(now, &body);
        assert_eq!(applied, expected, "the effect of {body:?}");
        self.dispatch.applied(&self.state, self.now, &applied);
        self.check();
    }

    fn after_seal(&mut self) {
        trace!(self, "{} batches are under way", self.log.under_way.len());
        let earlier: usize = self.admitted_by_batch.iter().sum();
        self.admitted_by_batch.push_back(self.admitted.len() - earlier);
    }

    fn after_batch(&mut self) {
        trace!(self, "a batch is committed");
        self.covered.arrived_before_others += u64::from(!self.log.batch.is_empty());
        // A commit applies the open batch last, which has all remaining messages.
        let admitted = self.admitted_by_batch.pop_front().unwrap_or(self.admitted.len());
        self.admitted.drain(..admitted);
    }

    fn after_commit(&mut self) {
        self.add_missing_group();
        if !self.large || self.dice.one_in(10) {
            self.model.check_state(&self.state);
        }
    }

    /// Some unapplied entries may have become durable, and so may an unfinished checkpoint.
    fn before_crash(&mut self) {
        let unapplied = self.log.unapplied().count();
        let survivors = self.log.take_survivors(&mut self.dice);
        trace!(self, "crash with {} of {unapplied} entries durable", survivors.len());
        self.covered.crashes += 1;
        self.covered.lost_entries += count(unapplied - survivors.len());

        for written in survivors {
            let entry = self.log.disk.append(written.record());
            written.check_decoded(&entry);
            self.model_applies(entry.now, &entry.body);
        }

        self.admitted.clear();
        self.admitted_by_batch.clear();
        if self.dice.one_in(2) {
            self.finish_checkpoint();
        }
    }

    fn check_recovered(&mut self) {
        self.model.check_state(&self.state);
    }

    fn discards_checkpoint(&mut self) -> bool {
        self.dice.one_in(2)
    }

    fn restart(&mut self) {
        self.dirty_since = self.log.disk.checkpointed;
        trace!(self, "start from a checkpoint of {} entries", self.dirty_since);
        self.begin_epoch();
    }
}
