//! What the journal must hold: the states that a crash may leave, given what was acknowledged and
//! synced.
//!
//! A naive list of records per state. The oldest is what a power loss must leave at least; each
//! operation adds one.

use std::rc::Rc;

use qwerq_storage::journal::Applied;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) term: u64,
    pub(crate) kind: u8,
    pub(crate) payload: Vec<u8>,
}

/// All records ever, as of some operation; record `i` has index `i + 1`.
pub(crate) type Log = Vec<Rc<Entry>>;

pub(crate) struct Model {
    /// What a power loss may leave; the last one is what the running process sees.
    states: Vec<Log>,
    /// Whether the last state results from an operation that is still in progress.
    is_pending: bool,
    /// The last record of the durable checkpoint.
    pub(crate) checkpoint: Applied,
}

impl Model {
    pub(crate) fn new() -> Model {
        Model { states: vec![Vec::new()], is_pending: false, checkpoint: Applied::default() }
    }

    pub(crate) fn log(&self) -> &Log {
        self.states.last().expect("there is a state")
    }

    pub(crate) fn last_index(&self) -> u64 {
        u64::try_from(self.log().len()).expect("a log is short")
    }

    pub(crate) fn checkpointed(&self) -> usize {
        usize::try_from(self.checkpoint.index).expect("a log is short")
    }

    /// Records that an operation is starting, which will result in `log`.
    pub(crate) fn attempt(&mut self, log: Log) {
        assert!(!self.is_pending);
        self.states.push(log);
        self.is_pending = true;
    }

    /// Records that the pending operation has returned, and whether it synced the log.
    pub(crate) fn done(&mut self, synced: bool) {
        self.is_pending = false;
        if synced {
            self.synced();
        }
    }

    /// Records that the current log is durable.
    pub(crate) fn synced(&mut self) {
        let last = self.states.len() - 1;
        self.states.drain(..last);
    }

    /// Records that the log is durable up to a length of `records`.
    pub(crate) fn reached(&mut self, records: usize) {
        let durable =
            self.states.iter().position(|log| log.len() == records).expect("it was written");
        self.states.drain(..durable);
    }

    /// Checks that the records recovered after the checkpoint match an allowed state, which becomes
    /// the only one.
    pub(crate) fn recovered(&mut self, found: &[Entry], lost_power: bool) {
        let oldest = match (lost_power, self.is_pending) {
            (true, _) => 0,
            // A killed process loses no operation that has returned.
            (false, true) => self.states.len().saturating_sub(2),
            (false, false) => self.states.len() - 1,
        };
        let from = self.checkpointed();
        let same = |log: &Log| {
            log.len() == from + found.len() && log[from..].iter().zip(found).all(|(a, b)| **a == *b)
        };
        let allowed = &self.states[oldest..];
        let Some(state) = allowed.iter().rposition(same) else {
            let lengths: Vec<_> = allowed.iter().map(Vec::len).collect();
            panic!(
                "the journal holds records {} to {}, none of the {} allowed states (which end at \
                 {lengths:?})",
                from + 1,
                from + found.len(),
                allowed.len(),
            );
        };
        self.states = vec![self.states.swap_remove(oldest + state)];
        self.is_pending = false;
    }
}
