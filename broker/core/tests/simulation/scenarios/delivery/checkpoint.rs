//! Checkpoints that take time to become durable, and the start of an epoch.

use std::collections::BTreeSet;

use qwerq_core::{Body, Changes, Dispatch, QueueId};

use super::World;
use crate::harness::Scenario;

impl World {
    pub(super) fn take_checkpoint(&mut self) {
        self.finish_checkpoint();
        let Changes { rows, removed, dropped } = self.state.take_changes();
        trace!(self, "take a checkpoint of {} rows", rows.len());
        let ranges = removed
            .into_iter()
            .flat_map(|(queue, space, range)| range.map(move |number| (queue, space, number)));
        let removed: BTreeSet<_> = ranges.collect();
        let fresh = |at: &usize| *at >= self.dirty_since;
        let stays = |queue: &QueueId| self.model.queues.contains_key(queue);
        let expected = self.removed.iter().filter(|(at, queue, ..)| fresh(at) && stays(queue));
        let expected = expected.map(|(_, queue, space, number)| (*queue, *space, *number));
        assert_eq!(removed, expected.collect(), "a checkpoint is told of the messages that went");

        let expected: Vec<_> =
            self.dropped.iter().filter(|(at, _)| fresh(at)).map(|(_, queue)| *queue).collect();
        assert_eq!(dropped, expected, "a checkpoint is told of the queues that went");
        self.log.disk.begin_checkpoint(rows);
        self.dirty_since = self.log.disk.journal.len();
        self.covered.checkpoints += 1;
    }

    pub(super) fn finish_checkpoint(&mut self) {
        // Rows that are staged for the next checkpoint may be stale by then.
        self.state.stage_rows(QueueId(0), self.log.disk.journal.len() % 2);
        if self.log.disk.finish_checkpoint() {
            trace!(self, "the checkpoint is durable");
        }
    }

    /// Begins a new epoch, whose clock may have been set back or forward.
    pub(super) fn begin_epoch(&mut self) {
        self.sessions.clear();
        let wall = if self.dice.one_in(2) {
            self.now - self.dice.below(50_000)
        } else {
            self.now + self.dice.below(5_000)
        };
        let before = std::mem::replace(&mut self.now, self.state.clock().max(wall));
        self.model.crash(self.now);
        self.enter(Body::Epoch { epoch: self.state.epoch() + 1 });

        if self.dice.one_in(4) {
            let ahead_ms = i64::try_from(self.dice.below(9_000_000)).expect("few") - 4_500_000;
            self.enter(Body::WallClock { ahead_ms });
        }
        self.dispatch = Dispatch::new(&self.state, self.dice.next());
        self.commit();
        self.dispatch = Dispatch::new(&self.state, self.dice.next());
        self.model.started(&self.state, before, self.now);
        if self.dice.one_in(2) {
            self.dispatch.set_step(self.dice.within(1, 5));
        }

        if !self.dice.one_in(4) {
            self.tick();
        }
        self.check();
    }
}
