//! [`StoreReader`] reads messages in short transactions.
//!
//! An open read transaction keeps LMDB from reusing pages, so each call uses its own.
//! `message_reader.rs` reads the messages for deliveries, and `snapshot.rs` reads a whole store.

use std::ops::Range;
use std::sync::Arc;

use heed::RoTxn;

use super::block::Block;
use super::environment::{Environment, unseal};
use super::payloads::SpanReader;
use super::removal::is_removed;
use super::{Location, MessageKey, MessageReader, Payloads, StoreError};

/// Reads messages, from any thread.
#[derive(Clone)]
pub struct StoreReader {
    pub(super) environment: Arc<Environment>,
    /// The journal, which holds the pinned messages.
    pub(super) journal: Arc<dyn Payloads + Send + Sync>,
}

/// The journal of a store that has all payloads itself.
pub struct NoJournal;

impl Payloads for NoJournal {
    fn read(&self, _: Location, _: &mut Vec<u8>) -> std::io::Result<()> {
        Err(std::io::Error::other("the message is stored in the journal, which is not available"))
    }
}

impl StoreReader {
    pub(super) fn new(environment: Arc<Environment>) -> StoreReader {
        StoreReader { environment, journal: Arc::new(NoJournal) }
    }

    /// Attaches the journal, from which pinned messages are read.
    #[must_use]
    pub fn with_journal(self, journal: impl Payloads + Send + Sync + 'static) -> StoreReader {
        StoreReader { journal: Arc::new(journal), ..self }
    }

    /// Reads one message, or returns `None` if the store does not have it.
    ///
    /// # Errors
    /// When the message fails its checksum, or LMDB fails.
    pub fn read(&self, key: MessageKey) -> Result<Option<Vec<u8>>, StoreError> {
        let txn = self.environment.read()?;
        let Some(block) = self.environment.block_from(&txn, key)?.filter(|block| block.covers(key))
        else {
            return Ok(None);
        };
        if self
            .environment
            .removed_of(&txn, &block)?
            .is_some_and(|bits| is_removed(bits, index_of(&block, key.number)))
        {
            return Ok(None);
        }
        MessageReader::new(self.clone()).with(key, <[u8]>::to_vec)
    }

    /// The bytes of a message that fails its checksum, as far as they are there.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn remains(&self, key: MessageKey) -> Result<Vec<u8>, StoreError> {
        let txn = self.environment.read()?;
        match self.environment.block_from(&txn, key) {
            Ok(Some(block)) if block.has_locations() => {
                let location = block
                    .get(key.number)
                    .ok()
                    .flatten()
                    .and_then(|place| Location::from_bytes(&place));
                let mut bytes = Vec::new();
                // An unreadable message has no bytes.
                let is_read = location
                    .is_some_and(|location| self.journal.read(location, &mut bytes).is_ok());
                Ok(if is_read { bytes } else { Vec::new() })
            }
            Ok(block) => Ok(block
                .and_then(|block| block.remains(key.number))
                .map(<[u8]>::to_vec)
                .unwrap_or_default()),
            Err(StoreError::CorruptBlock(_)) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Loads about `bytes_max` of one queue's messages into the page cache, starting at
    /// `from.number`, without verifying them. Returns the numbers covered, which include
    /// `from.number`, and their size.
    ///
    /// # Errors
    /// When a block is damaged, or the journal or LMDB fails.
    pub fn prefetch(
        &self,
        from: MessageKey,
        bytes_max: usize,
    ) -> Result<(Range<u64>, usize), StoreError> {
        let txn = self.environment.read()?;
        let mut journal = SpanReader::new(&*self.journal);
        // Each number takes at least 8 bytes of a block, so this bound only stops at wide gaps.
        let far = from.number + bytes_max as u64 / 8;
        let mut start = from.number;
        let mut next = from.number;
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some(block) = self
                .environment
                .block_from(&txn, from.at(next))?
                .filter(|block| block.first().number <= far)
        {
            if !block.has_locations() {
                start = start.min(block.first().number);
                next = block.end();
                bytes += block.touch();
                continue;
            }

            let removed = self.environment.removed_of(&txn, &block)?;
            let mut locations = Vec::new();
            next = next.max(block.first().number);
            for place in block.locations_from(next) {
                if place.len > 0
                    && !removed.is_some_and(|bits| is_removed(bits, index_of(&block, next)))
                {
                    locations.push(place);
                    bytes += place.len as usize;
                }
                next += 1;
                if bytes >= bytes_max {
                    break;
                }
            }
            (0..locations.len()).try_for_each(|at| journal.read(&locations[at..]).map(drop))?;
        }
        Ok((start..next.max(from.number + 1), bytes))
    }
}

/// Passes the rows to `each` in key order, until it returns `false`.
pub(super) fn scan_rows(
    environment: &Environment,
    txn: &RoTxn<'_>,
    mut each: impl FnMut(&[u8], &[u8]) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    let rows = environment.rows.iter(txn).map_err(|error| environment.fail(error))?;
    for row in rows {
        let (key, sealed) = row.map_err(|error| environment.fail(error))?;
        let corrupt = || StoreError::CorruptRow { table: "rows", key: key.to_owned() };
        if !each(key, unseal(key, sealed).ok_or_else(corrupt)?)? {
            break;
        }
    }
    Ok(())
}

fn index_of(block: &Block<'_>, number: u64) -> u32 {
    u32::try_from(number - block.first().number).expect("a number inside the block")
}
