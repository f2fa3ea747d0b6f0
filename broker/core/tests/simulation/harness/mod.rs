//! The harness that plays the broker's shell for every scenario: it commits batches, writes
//! checkpoints, crashes and recovers.
//!
//! A scenario implements [`Scenario`], and supplies its clients and its model. The harness draws
//! random numbers only where a scenario asks for it, so a new check here leaves every seed as it is.

mod disk;
mod log;
mod recovery;
pub(crate) mod seeds;

use std::mem::{replace, take};

use qwerq_core::{Entry, State};

pub(crate) use log::{Batched, Log, Record, encode};

/// A simulated shard. The required methods are the scenario's part of each operation.
pub(crate) trait Scenario {
    /// An entry that is not durable yet, with whatever the model needs to follow it.
    type Written: Batched;

    /// Returns the state under test, and the log that feeds it.
    fn state_and_log(&mut self) -> (&mut State, &mut Log<Self::Written>);

    /// Applies a durable entry to the state and to the model. `entry` was decoded from the journal.
    fn apply(&mut self, entry: Entry, written: Self::Written);

    /// Decides which unapplied entries survive a crash. All that it leaves in the log are lost.
    fn before_crash(&mut self);

    /// Checks the state against the model. After a crash, it is called once for a replay of the
    /// whole journal, and once for a recovery from the last checkpoint.
    fn check_recovered(&mut self);

    /// Rebuilds the volatile state after a crash.
    fn restart(&mut self);

    /// Called when a batch has departed.
    fn after_seal(&mut self) {}

    /// Called when all entries of a batch have been applied.
    fn after_batch(&mut self) {}

    /// Called when a commit has applied all batches.
    fn after_commit(&mut self) {}

    /// Whether to continue after this crash from the replayed journal, without the checkpoint.
    fn discards_checkpoint(&mut self) -> bool {
        false
    }

    /// Sends the open batch to the disk, so that the next one begins before it is durable.
    fn seal_batch(&mut self) {
        let (_, log) = self.state_and_log();
        log.pending.seal_batch();
        log.under_way.push_back(take(&mut log.batch));
        self.after_seal();
    }

    /// Makes the oldest departed batch durable, and applies it.
    fn arrive(&mut self) {
        let (_, log) = self.state_and_log();
        let Some(batch) = log.under_way.pop_front() else { return };
        self.apply_batch(batch);
        self.state_and_log().1.pending.batch_applied();
    }

    /// Makes all entries durable, and applies them.
    fn commit(&mut self) {
        while !self.state_and_log().1.under_way.is_empty() {
            self.arrive();
        }

        let batch = take(&mut self.state_and_log().1.batch);
        self.apply_batch(batch);
        self.state_and_log().1.pending.clear();
        self.after_commit();
    }

    /// Journals and applies entries that were taken from the front of the log.
    fn apply_batch(&mut self, batch: Vec<Self::Written>) {
        for written in batch {
            let entry = self.state_and_log().1.disk.append(written.record());
            self.apply(entry, written);
        }
        self.after_batch();
    }

    /// Takes a checkpoint, and makes it durable at once.
    fn checkpoint(&mut self) {
        let (state, log) = self.state_and_log();
        log.disk.begin_checkpoint(state.take_changes().rows);
        log.disk.finish_checkpoint();
    }

    /// Crashes and restarts. The whole journal and the last checkpoint must recover the same state,
    /// and that state must agree with the model.
    fn crash(&mut self) {
        self.before_crash();
        let (state, log) = self.state_and_log();
        let is_state_current = !log.has_unapplied_survivors();
        log.lose_volatile();

        let replayed = log.disk.replay_journal();
        let loaded = log.disk.load_checkpoint();
        recovery::assert_same(&loaded, &replayed, "the checkpoint and the whole journal");
        if is_state_current {
            recovery::assert_same(&loaded, state, "the recovered state and the crashed one");
        }

        *state = replayed;
        self.check_recovered();
        let replayed = replace(self.state_and_log().0, loaded);
        self.check_recovered();

        if self.discards_checkpoint() {
            let (state, log) = self.state_and_log();
            *state = replayed;
            log.disk.discard_checkpoint();
        }
        self.restart();
    }
}
