//! The durable data of a simulated shard: its whole journal, and the rows of its last checkpoint.

use std::collections::BTreeMap;

use qwerq_core::{Entry, RowChange, State};

use super::Record;

#[derive(Default)]
pub(crate) struct Disk {
    /// Every durable entry. It is never truncated, so that recovery can be checked against it.
    pub(crate) journal: Vec<Record>,
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The number of journal entries that `rows` includes.
    pub(crate) checkpointed: usize,
    /// The rows and the journal length of a checkpoint that is not durable yet.
    unfinished: Option<(Vec<RowChange>, usize)>,
}

impl Disk {
    /// Writes an entry to the journal, and returns it as it is read back.
    pub(crate) fn append(&mut self, record: Record) -> Entry {
        let entry = decode(&record);
        self.journal.push(record);
        entry
    }

    /// Begins a checkpoint that includes the whole journal.
    pub(crate) fn begin_checkpoint(&mut self, rows: Vec<RowChange>) {
        self.unfinished = Some((rows, self.journal.len()));
    }

    /// Makes the unfinished checkpoint durable. Returns false if there is none.
    pub(crate) fn finish_checkpoint(&mut self) -> bool {
        let Some((changes, journal_len)) = self.unfinished.take() else { return false };
        crate::rows::write(&mut self.rows, changes);
        self.checkpointed = journal_len;
        true
    }

    pub(super) fn abandon_checkpoint(&mut self) {
        self.unfinished = None;
    }

    pub(super) fn discard_checkpoint(&mut self) {
        self.rows.clear();
        self.checkpointed = 0;
    }

    /// Recovers the state from the journal alone.
    pub(super) fn replay_journal(&self) -> State {
        self.replay(State::default(), 0)
    }

    /// Recovers the state from the last checkpoint and the entries after it.
    pub(super) fn load_checkpoint(&self) -> State {
        let mut state = State::default();
        for (key, value) in &self.rows {
            state.load(key, value).expect("a row that was written can be read");
        }
        state.loaded();
        self.replay(state, self.checkpointed)
    }

    fn replay(&self, mut state: State, from: usize) -> State {
        for record in &self.journal[from..] {
            state.apply(decode(record));
        }
        state.check_invariants();
        state
    }
}

fn decode((kind, payload): &Record) -> Entry {
    Entry::decode(*kind, payload).expect("an entry that was written can be read")
}
