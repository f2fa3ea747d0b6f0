//! The entries of a shard on their way to the disk: the open batch, and the departed ones.

use std::collections::VecDeque;

use qwerq_core::{Body, Entry, Millis, Pending};

use super::disk::Disk;
use crate::random::Random;

/// An entry as the journal stores it: its kind and its payload.
pub(crate) type Record = (u8, Vec<u8>);

/// An entry in a batch.
pub(crate) trait Batched {
    /// Returns the bytes to write to the journal.
    fn record(&self) -> Record;
}

impl Batched for Record {
    fn record(&self) -> Record {
        self.clone()
    }
}

/// Encodes an entry without messages, and checks that it decodes to the same entry.
pub(crate) fn encode(now: Millis, body: Body) -> Record {
    let kind = body.kind();
    let entry = Entry { now, body };
    let mut payload = Vec::new();
    entry.encode(&mut payload);
    assert_eq!(Entry::decode(kind, &payload).as_ref(), Ok(&entry), "an entry round-trips");
    (kind, payload)
}

/// The unapplied entries of a shard, and its disk.
pub(crate) struct Log<W> {
    /// The open batch.
    pub(crate) batch: Vec<W>,
    /// The batches that have departed but are not durable yet, oldest first.
    pub(crate) under_way: VecDeque<Vec<W>>,
    /// Admission's view of all these entries.
    pub(crate) pending: Pending,
    pub(crate) disk: Disk,
    survivors: usize,
}

impl<W> Default for Log<W> {
    fn default() -> Log<W> {
        Log {
            batch: Vec::new(),
            under_way: VecDeque::new(),
            pending: Pending::default(),
            disk: Disk::default(),
            survivors: 0,
        }
    }
}

impl<W> Log<W> {
    /// Returns the unapplied entries, oldest first.
    pub(crate) fn unapplied(&self) -> impl Iterator<Item = &W> {
        self.under_way.iter().flatten().chain(&self.batch)
    }

    /// Removes all unapplied entries, and returns a random prefix that survives the crash. The
    /// caller appends these to the disk without applying them.
    pub(crate) fn take_survivors(&mut self, dice: &mut Random) -> Vec<W> {
        let mut entries: Vec<W> =
            self.under_way.drain(..).flatten().chain(self.batch.drain(..)).collect();
        self.survivors =
            usize::try_from(dice.within(0, entries.len() as u64)).expect("at most a length");
        entries.truncate(self.survivors);
        entries
    }

    /// Whether the journal is ahead of the state that is about to crash.
    pub(super) fn has_unapplied_survivors(&self) -> bool {
        self.survivors > 0
    }

    /// Drops everything that is not durable.
    pub(super) fn lose_volatile(&mut self) {
        let mut disk = std::mem::take(&mut self.disk);
        disk.abandon_checkpoint();
        *self = Log { disk, ..Log::default() };
    }
}
