//! Ordering keys: which message of a group holds a key, and which ones wait for it.
//!
//! A message takes its key when the cursor passes it, and holds it until it is settled. `eligibility.rs` moves the cursor.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::lanes::Slot;
use super::line::Place;
use crate::ids::Seq;

/// The keys that are held. Messages without a key have the key 0, which nobody holds.
#[derive(Debug, Default)]
pub(super) struct Keys {
    runs: FxHashMap<u64, KeyRun>,
    /// The key that a message holds.
    held: FxHashMap<Seq, u64>,
    /// Messages that wait, of all keys.
    waiting: u64,
    /// No message below holds a key.
    floor: Seq,
}

/// One ordering key: who holds it, and who comes after, in order.
#[derive(Debug)]
struct KeyRun {
    holder: Seq,
    waiting: VecDeque<Waiting>,
}

/// A message that waits for its key, and its lane, in 12 bytes.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(4))]
struct Waiting(Place, Slot);

impl Keys {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(super) fn waiting(&self) -> u64 {
        self.waiting
    }

    /// The message of a key that is in flight or next.
    #[inline]
    pub(super) fn holder(&self, key: u64) -> Option<Seq> {
        if key == 0 { None } else { self.runs.get(&key).map(|run| run.holder) }
    }

    /// How many messages that the cursor has passed wait for a key.
    pub(super) fn waiting_for(&self, key: u64) -> u64 {
        self.runs.get(&key).map_or(0, |run| run.waiting.len() as u64)
    }

    /// Those messages in order, with their lanes. Some may be settled.
    pub(super) fn behind(&self, key: u64) -> impl Iterator<Item = (Seq, Slot)> {
        self.runs.get(&key).into_iter().flat_map(|run| &run.waiting).map(|&Waiting(place, lane)| (place.seq(), lane))
    }

    /// Whether other messages wait for this one.
    pub(super) fn is_awaited(&self, seq: Seq) -> bool {
        self.held.get(&seq).is_some_and(|key| !self.runs[key].waiting.is_empty())
    }

    /// The messages below `end` that hold a key, in order. The caller passes their keys on.
    pub(super) fn holders_below(&mut self, end: Seq) -> Vec<Seq> {
        // A full queue drops a few messages with each publish, while all its sorted messages may hold keys.
        let gone = self.floor..end;
        self.floor = self.floor.max(end);
        if end.saturating_sub(gone.start) <= self.held.len() as u64 {
            return gone.filter(|seq| self.held.contains_key(seq)).collect();
        }
        let mut holders: Vec<_> = self.held.keys().filter(|seq| **seq < end).copied().collect();
        holders.sort_unstable();
        holders
    }

    /// Gives a key that nobody holds to a message.
    #[inline]
    pub(super) fn lock(&mut self, key: u64, seq: Seq) {
        if key != 0 {
            self.runs.insert(key, KeyRun { holder: seq, waiting: VecDeque::new() });
            self.held.insert(seq, key);
        }
    }

    /// Lets a message wait for a key that is held.
    pub(super) fn wait(&mut self, key: u64, place: Place, lane: Slot) {
        self.runs.get_mut(&key).expect("the caller has found its holder").waiting.push_back(Waiting(place, lane));
        self.waiting += 1;
    }

    /// The same for a message that may be older than others that wait. Says whether it did not wait already.
    pub(super) fn wait_in_order(&mut self, key: u64, place: Place, lane: Slot) -> bool {
        let waiting = &mut self.runs.get_mut(&key).expect("the caller has found its holder").waiting;
        let Err(at) = waiting.binary_search_by_key(&place.seq(), |&Waiting(place, _)| place.seq()) else { return false };
        waiting.insert(at, Waiting(place, lane));
        self.waiting += 1;
        true
    }

    /// Takes its key from a message, and gives it to the next one, if there is one.
    pub(super) fn pass_on(&mut self, seq: Seq) -> Option<(Place, Slot)> {
        let key = self.held.remove(&seq)?;
        let run = self.runs.get_mut(&key).expect("a held key has a run");
        let Some(Waiting(next, lane)) = run.waiting.pop_front() else {
            self.runs.remove(&key);
            return None;
        };
        run.holder = next.seq();
        self.held.insert(next.seq(), key);
        self.waiting -= 1;
        Some((next, lane))
    }
}
