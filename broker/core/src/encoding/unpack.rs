//! Converts [packed rows](crate::encoding::packed_rows) back to single rows, which every release
//! can read.

use crate::dedup::block::{Base, decode_key};
use crate::delayed::rows::read_segment;
use crate::encoding::codec::{DecodeError, Decoder};
use crate::encoding::packed_rows::{BLOCK_SLOTS, PackedReader, PackedRow};
use crate::encoding::row::{self, QueueRow, RowChange, RowKind};
use crate::ids::{Millis, QueueId};
use crate::options::DEDUP_MAX_KEYS;
use crate::state::State;

/// Collects the row changes that unpack a store.
///
/// The keys of a queue that has more than a million stay packed, because single rows need several
/// times the memory.
#[derive(Debug)]
pub struct Unpacker<'a> {
    state: &'a State,
    now: Millis,
    reader: PackedReader,
    changes: Vec<RowChange>,
}

impl<'a> Unpacker<'a> {
    /// `state` must match the store. Keys that have expired at `now` are dropped.
    #[must_use]
    pub fn new(state: &'a State, now: Millis) -> Self {
        Unpacker { state, now, reader: PackedReader::default(), changes: Vec::new() }
    }

    /// Reads the next row of the store, in key order.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if a packed row is corrupt.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), DecodeError> {
        let mut at = Decoder::new(key);
        if at.byte()? != RowKind::Queue.byte() {
            return Ok(());
        }
        let queue = QueueId(u32::from_be_bytes(at.array()?));
        let kind = match QueueRow::from_byte(at.byte()?) {
            Some(kind @ QueueRow::KeyBlock) if !self.has_too_many_keys(queue) => kind,
            Some(kind @ QueueRow::DelayedBlock) => kind,
            _ => return Ok(()),
        };

        self.changes.push(RowChange::Delete { key: key.to_vec() });
        let mut from = Decoder::new(value);
        let PackedRow::Segment(segment) = self.reader.read(queue, kind, &mut at, &mut from)? else {
            return Ok(());
        };

        if kind == QueueRow::DelayedBlock {
            return read_segment(&segment, &mut from, |key, message| {
                self.changes.push(row::encoded_delayed(queue, key, message));
                Ok(())
            });
        }

        let base = Base::decode(&mut from)?;
        for slot in segment.first..BLOCK_SLOTS {
            if from.is_empty() {
                break;
            }
            let (text, relative) = decode_key(&mut from)?;
            let remembered = base.absolute(relative);
            if !segment.removed.has(slot) && remembered.until > self.now {
                self.changes.push(row::dedup(queue, text, Some(remembered)));
            }
        }
        from.finish()
    }

    /// Returns the changes, which must be written in one transaction.
    #[must_use]
    pub fn finish(self) -> Vec<RowChange> {
        self.changes
    }

    fn has_too_many_keys(&self, queue: QueueId) -> bool {
        self.state.queue(queue).is_some_and(|queue| queue.dedup.usage().keys > DEDUP_MAX_KEYS)
    }
}
