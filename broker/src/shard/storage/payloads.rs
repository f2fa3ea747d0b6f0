//! Finds payloads in the tail cache, the journal or the store. Their positions stay in memory only
//! until the next checkpoint. Bytes from the disk are verified against their checksum, and a single
//! flipped bit is corrected. Worse damage is recorded, and the caller continues without the
//! message; `dead_letters/damage.rs` then dead-letters it.

use std::sync::mpsc::Sender;

use qwerq_core::{Millis, Queue, QueueId, Seq, Space};
use qwerq_storage::journal::{Appended, Applied, JournalError, Position, Reader};
use qwerq_storage::store::{MessageKey, MessageReader, StoreError, StoreReader};

use super::prefetch::{Prefetch, Prefetched};
use super::tail::Tail;
use crate::files::{DiskFiles, Files};
use crate::replay::checkpoint::JournalPayloads;
use crate::replay::damage::Damage;
use crate::replay::locations::{Locations, store_space};
use crate::shard::command::Command;
use crate::shard::dead_letters::damage::Damages;
use crate::shard::fault::Fault;

/// Finds the stored form of messages.
pub(in crate::shard) struct Payloads {
    pub(in crate::shard) locations: Locations,
    tail: Tail,
    journal: Reader<<DiskFiles as Files>::File>,
    store: MessageReader,
    /// `None` in a simulation, which has no background threads.
    prefetch: Option<Prefetch>,
    are_scattered: bool,
    /// Damaged messages, until the next commit makes them dead letters.
    pub(in crate::shard) damages: Damages,
}

impl Payloads {
    pub(in crate::shard) fn new(
        locations: Locations,
        journal: Reader<<DiskFiles as Files>::File>,
        store: StoreReader,
    ) -> Payloads {
        Payloads {
            locations,
            tail: Tail::default(),
            journal,
            store: MessageReader::new(store),
            prefetch: None,
            are_scattered: false,
            damages: Damages::default(),
        }
    }

    /// Adds a prefetch thread, which reports its results to `to_shard`.
    pub(in crate::shard) fn with_prefetch(self, to_shard: Sender<Command>) -> Payloads {
        Payloads { prefetch: Some(Prefetch::new(self.store.store().clone(), to_shard)), ..self }
    }

    /// Whether a message can be read without waiting for the disk. If not, a
    /// [`Command::Prefetched`] will arrive for its queue.
    pub(in crate::shard) fn is_ready(&mut self, queue: QueueId, seq: Seq) -> bool {
        let at = (queue, Space::Live);
        // The page cache still has what was written since the last checkpoint.
        self.locations.has(at, seq)
            || self.prefetch.as_mut().is_none_or(|prefetch| prefetch.is_ready(queue, seq))
    }

    /// Like [`Self::is_ready`], for several messages that are prefetched together.
    pub(super) fn are_ready(&mut self, queue: &Queue, seqs: impl Iterator<Item = Seq>) -> bool {
        let stored = seqs.filter(|seq| !self.locations.has((queue.id, Space::Live), *seq));
        let sized = stored.filter_map(|seq| Some((seq, queue.messages().get(seq)?.size as usize)));
        self.prefetch.as_mut().is_none_or(|prefetch| prefetch.are_ready(queue.id, sized))
    }

    /// Whether the last read was from the store, and far from the one before.
    pub(in crate::shard) fn are_scattered(&self) -> bool {
        self.are_scattered
    }

    /// Makes the reads of these scattered messages faster.
    pub(in crate::shard) fn prepare(&self, messages: impl Iterator<Item = (QueueId, Seq)>) {
        self.store.prepare(messages.map(|(queue, number)| MessageKey {
            queue: queue.0,
            space: store_space(Space::Live),
            number,
        }));
    }

    /// Sends the prefetch thread the requests for all messages that were not ready in this turn.
    pub(in crate::shard) fn begin_prefetch(&mut self, now: Millis) {
        if let Some(prefetch) = &mut self.prefetch {
            prefetch.begin(now);
        }
    }

    #[cfg(test)]
    pub(super) fn answer_prefetches_to(&mut self, to_shard: Sender<Command>) {
        self.prefetch.as_mut().expect("it has a thread").answer_to(to_shard);
    }

    /// Records a [`Command::Prefetched`].
    pub(in crate::shard) fn prefetched(&mut self, queue: QueueId, done: Prefetched) {
        if let Some(prefetch) = &mut self.prefetch {
            prefetch.done(queue, done);
        }
    }

    /// Caches a written batch. Returns a buffer for the next batch, if one is free.
    pub(in crate::shard) fn keep(&mut self, appended: Appended) -> Option<Vec<u8>> {
        self.tail.push(appended)
    }

    /// Returns the checkpoint marker for the journal record at `index`.
    pub(in crate::shard) fn applied(&self, index: u64) -> Result<Applied, Fault> {
        Ok(self.journal.applied(index)?)
    }

    /// The journal, for a reader on another thread.
    pub(super) fn journal(&self) -> JournalPayloads {
        JournalPayloads(self.journal.clone())
    }

    /// Limits the memory of the last batches.
    pub(in crate::shard) fn limit_tail(&mut self, bytes: usize) {
        self.tail.limit(bytes);
    }

    /// Bytes of the last batches in memory.
    pub(in crate::shard) fn tail_bytes(&self) -> u64 {
        self.tail.bytes() as u64
    }

    /// Calls `each` with a message's stored form. Returns `None` if the message is damaged.
    pub(in crate::shard) fn with<T>(
        &mut self,
        queue: QueueId,
        seq: Seq,
        each: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        self.with_in((queue, Space::Live), seq, each)
    }

    /// Like [`Self::with`], for a caller that can do without the message. Damage and read errors
    /// are ignored.
    pub(in crate::shard) fn if_intact<T>(
        &mut self,
        queue: QueueId,
        seq: Seq,
        each: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let known = std::mem::take(&mut self.damages);
        let read = self.with(queue, seq, each);
        self.damages = known;
        read.ok().flatten()
    }

    /// Like [`Self::with`], for a live or a delayed message.
    pub(in crate::shard) fn with_in<T>(
        &mut self,
        at: (QueueId, Space),
        number: u64,
        each: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, Fault> {
        let mut each = Some(each);
        let mut result = None;
        self.visit(at, number, &mut |stored| result = each.take().map(|each| each(stored)))?;
        Ok(result)
    }

    /// Calls `each` once, unless the message is damaged. It is not generic, so that it is compiled
    /// once and not for each of its many callers.
    fn visit(
        &mut self,
        at: (QueueId, Space),
        number: u64,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Fault> {
        let Some(location) = self.locations.get(at, number) else {
            let read = self.visit_stored(at, number, each);
            self.are_scattered = !self.store.is_in_order();
            return read;
        };

        self.are_scattered = false;
        if let Some(bytes) = self.tail.get(location) {
            each(bytes);
            return Ok(());
        }
        let position = Position { segment: location.segment, offset: location.offset };
        let read = || self.journal.read(position, location.len as usize);

        // The first read may have been damaged in transfer, so it is repeated once.
        let damage = match read()
            .and_then(|bytes| if location.is_of(&bytes) { Ok(bytes) } else { read() })
        {
            Ok(bytes) => match location.verified(&bytes) {
                Some(stored) => {
                    each(&stored);
                    return Ok(());
                }
                None => {
                    Damage { what: "it fails its checksum in the journal".to_owned(), rest: bytes }
                }
            },
            Err(error @ JournalError::Misplaced { .. }) => {
                Damage { what: error.to_string(), rest: Vec::new() }
            }
            // A read error is not damage, because the disk may work again after a restart.
            Err(error) => return Err(error.into()),
        };
        self.damages.note(at, number, damage);
        Ok(())
    }

    fn visit_stored(
        &mut self,
        at: (QueueId, Space),
        seq: u64,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), Fault> {
        let (queue, space) = at;
        let key = MessageKey { queue: queue.0, space: store_space(space), number: seq };
        let damage = match self.store.with(key, each) {
            Ok(Some(())) => {
                if let (Space::Live, Some(prefetch)) = (space, &mut self.prefetch) {
                    prefetch.stay_ahead(queue, seq, self.store.is_in_order());
                }
                return Ok(());
            }
            Ok(None) => Damage {
                what: "it is neither in the journal nor in the store".to_owned(),
                rest: Vec::new(),
            },
            Err(error @ (StoreError::CorruptMessage(_) | StoreError::CorruptBlock(_))) => {
                Damage { what: error.to_string(), rest: self.store.store().remains(key)? }
            }
            Err(error) => return Err(error.into()),
        };
        self.damages.note(at, seq, damage);
        Ok(())
    }
}
