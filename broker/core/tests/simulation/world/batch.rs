//! Batches: entries that wait for the disk, and what happens once they are there. The next batch
//! may begin before the last one is.

use qwerq_core::{Applied, Body, Entry, Millis};

use super::World;
use super::foretold::Foretold;

/// An entry that is not durable yet.
pub(super) struct PendingEntry {
    pub(super) now: Millis,
    pub(super) kind: u8,
    /// What was written of it; empty for an entry without messages, which may still grow.
    pub(super) payload: Vec<u8>,
    pub(super) body: Body,
}

/// A batch under way to the disk.
pub(super) struct Departed {
    pub(super) entries: Vec<PendingEntry>,
    /// How many messages were admitted in it.
    admitted: usize,
}

impl World {
    pub(super) fn enter(&mut self, body: Body) {
        self.batch.push(PendingEntry {
            now: self.now,
            kind: body.kind(),
            payload: Vec::new(),
            body,
        });
    }

    /// The next batch begins before this one is durable.
    pub(super) fn depart(&mut self) {
        say!(self, "{} entries are under way", self.batch.len());
        let earlier: usize = self.under_way.iter().map(|departed| departed.admitted).sum();
        self.admission.depart();
        self.under_way.push_back(Departed {
            entries: std::mem::take(&mut self.batch),
            admitted: self.admitted.len() - earlier,
        });
    }

    /// The oldest batch under way becomes durable, is applied, and dispatch is told. What came
    /// after it still waits.
    pub(super) fn arrive(&mut self) {
        let Some(Departed { entries, admitted }) = self.under_way.pop_front() else { return };
        self.covered.arrived_before_others +=
            u64::from(!entries.is_empty() && !self.batch.is_empty());
        self.apply(entries);
        self.admission.arrived();
        self.admitted.drain(..admitted);
    }

    fn apply(&mut self, entries: Vec<PendingEntry>) {
        say!(self, "commit {} entries", entries.len());
        for waiting in entries {
            let entry = self.journalled(waiting);
            let now = entry.now;
            let body = entry.body.clone();
            let foretold = Foretold::of(&self.state, &body);
            let applied = self.state.apply(entry);
            if let Some(foretold) = foretold {
                foretold.check(&self.state);
            }
            say!(self, "applied {body:?}: {applied:?}");
            let expected = self.model_applies(now, &body);
            assert_eq!(applied, expected, "what {body:?} did");
            self.dispatch.applied(&self.state, self.now, &applied);
            self.check();
        }
    }

    /// Everything becomes durable and is applied.
    pub(super) fn commit(&mut self) {
        while !self.under_way.is_empty() {
            self.arrive();
        }
        let batch = std::mem::take(&mut self.batch);
        self.apply(batch);
        self.admission.clear();
        self.admitted.clear();
        self.open_bare_queue();
        if !self.large || self.dice.one_in(10) {
            self.model.check_state(&self.state);
        }
    }

    /// A queue without a group would only fill.
    fn open_bare_queue(&mut self) {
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

    /// Writes an entry to the journal, and gives it as the journal would.
    pub(super) fn journalled(&mut self, waiting: PendingEntry) -> Entry {
        let PendingEntry { now, kind, mut payload, body } = waiting;
        if payload.is_empty() {
            Entry { now, body: body.clone() }.encode(&mut payload);
        }
        let entry = Entry::decode(kind, &payload).expect("just encoded");
        assert_eq!(entry.body, body, "an entry is read as it was written");
        self.journal.push((kind, payload));
        entry
    }

    pub(super) fn model_applies(&mut self, now: Millis, body: &Body) -> Applied {
        let (_, payload) = self.journal.last().expect("just written");
        let applied = self.model.apply(now, self.now, body, payload);
        let at = self.journal.len() - 1;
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
                self.covered.fell_due += super::count(moved.len());
            }
            (
                Body::Epoch { .. }
                | Body::KeysForgotten { .. }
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
