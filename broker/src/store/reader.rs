//! [`StoreReader`] reads messages in short transactions.
//!
//! An open read transaction keeps LMDB from reusing pages, so a reader's ends with the call. `snapshot.rs` reads a whole store.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use heed::RoTxn;

use super::block::Block;
use super::environment::{Environment, unseal};
use super::payloads::SpanReader;
use super::removal::is_removed;
use super::{Location, MessageKey, Payloads, StoreError};

/// Reads messages, from any thread.
#[derive(Clone)]
pub struct StoreReader {
    environment: Arc<Environment>,
    /// Has the messages that stay there.
    journal: Arc<dyn Payloads + Send + Sync>,
}

/// What stands in for a journal where everything is in the store.
pub(crate) struct NoJournal;

impl Payloads for NoJournal {
    fn read(&self, _: Location, _: &mut Vec<u8>) -> std::io::Result<()> {
        Err(std::io::Error::other("the message stays in the journal, which is not at hand"))
    }
}

impl StoreReader {
    pub(super) fn new(environment: Arc<Environment>) -> StoreReader {
        StoreReader { environment, journal: Arc::new(NoJournal) }
    }

    /// The same with the journal, from which it reads messages that stay there.
    #[must_use]
    pub fn beside(self, journal: impl Payloads + Send + Sync + 'static) -> StoreReader {
        StoreReader { journal: Arc::new(journal), ..self }
    }

    /// One message's bytes; `None` when the store does not have it.
    ///
    /// # Errors
    /// When the message fails its checksum, or LMDB fails.
    pub fn read(&self, key: MessageKey) -> Result<Option<Vec<u8>>, StoreError> {
        let txn = self.environment.read()?;
        let block = self.environment.block_from(&txn, key)?;
        let Some(block) = block.filter(|block| block.first().number <= key.number) else {
            return Ok(None);
        };
        let removed = self.environment.removed_of(&txn, &block)?;
        if removed.is_some_and(|bits| is_removed(bits, index_of(&block, key.number))) {
            return Ok(None);
        }
        let Some(entry) = block.get(key.number)? else { return Ok(None) };
        match Location::from_bytes(&entry).filter(|_| block.has_places()) {
            Some(location) => SpanReader::new(&*self.journal).read_sound(key, &[location]).map(|payload| Some(payload.into_owned())),
            None => Ok(Some(entry.into_owned())),
        }
    }

    /// The bytes of a message that fails its checksum, as far as they are there.
    ///
    /// # Errors
    /// When LMDB fails.
    pub fn remains(&self, key: MessageKey) -> Result<Vec<u8>, StoreError> {
        let txn = self.environment.read()?;
        match self.environment.block_from(&txn, key) {
            Ok(Some(block)) if block.has_places() => {
                let location = block.get(key.number).ok().flatten().and_then(|place| Location::from_bytes(&place));
                let mut bytes = Vec::new();
                // What cannot be read leaves no rest.
                let is_read = location.is_some_and(|location| self.journal.read(location, &mut bytes).is_ok());
                Ok(if is_read { bytes } else { Vec::new() })
            }
            Ok(block) => Ok(block.and_then(|block| block.remains(key.number)).map(<[u8]>::to_vec).unwrap_or_default()),
            Err(StoreError::CorruptBlock(_)) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Gives `each` the messages of one queue and space in order, from `from.number` on, until
    /// `bytes_max` bytes have been given or a damaged one comes; at least one, if there is one.
    /// Returns the number to go on from, `None` at the end. `each` should be quick: a transaction
    /// is open.
    ///
    /// # Errors
    /// When the first message is damaged, or LMDB fails.
    pub fn read_many(&self, from: MessageKey, bytes_max: usize, each: &mut dyn FnMut(u64, &[u8])) -> Result<Option<u64>, StoreError> {
        let txn = self.environment.read()?;
        let end = from.at(u64::MAX);
        let each = &mut |key: MessageKey, payload: &[u8]| each(key.number, payload);
        let next = scan_messages(&self.environment, &txn, &*self.journal, from..=end, bytes_max, each)?;
        Ok(next.map(|key| key.number))
    }

    /// Has the system read about `bytes_max` of one queue's messages from the disk, from `from.number` on, and checks none of them. Returns
    /// the number behind the last one.
    ///
    /// # Errors
    /// When a block is damaged, or the journal or LMDB fails.
    pub fn prefetch(&self, from: MessageKey, bytes_max: usize) -> Result<u64, StoreError> {
        let txn = self.environment.read()?;
        let mut journal = SpanReader::new(&*self.journal);
        let (mut next, mut bytes) = (from.number, 0);
        while bytes < bytes_max
            && let Some(block) = self.environment.block_from(&txn, from.at(next))?
        {
            let removed = self.environment.removed_of(&txn, &block)?;
            bytes += block.touch();
            let places = block.places();
            for (at, number) in (block.first().number..).take(places.len()).enumerate() {
                if number < next || places[at].len == 0 || removed.is_some_and(|bits| is_removed(bits, index_of(&block, number))) {
                    continue;
                }
                bytes += journal.read(&places[at..])?.len();
                if bytes >= bytes_max {
                    return Ok(number + 1);
                }
            }
            next = block.end();
        }
        Ok(next)
    }
}

/// Gives `each` the rows in key order until it answers `false`.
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

fn scan_messages(
    environment: &Environment,
    txn: &RoTxn<'_>,
    journal: &dyn Payloads,
    keys: RangeInclusive<MessageKey>,
    bytes_max: usize,
    each: &mut dyn FnMut(MessageKey, &[u8]),
) -> Result<Option<MessageKey>, StoreError> {
    let (from, end) = keys.into_inner();
    let mut reader = SpanReader::new(journal);
    let start = environment.block_from(txn, from)?.map_or(from, |block| block.first());
    let (start, end) = (start.to_bytes(), end.to_bytes());
    let range = (Bound::Included(&start[..]), Bound::Included(&end[..]));
    let blocks = environment.messages.range(txn, &range);
    let mut bytes = 0;
    for found in blocks.map_err(|error| environment.fail(error))? {
        let (first, value) = found.map_err(|error| environment.fail(error))?;
        let corrupt = || StoreError::CorruptRow { table: "messages", key: first.to_owned() };
        let first = MessageKey::from_bytes(first).ok_or_else(corrupt)?;
        let block = match Block::parse(first, value) {
            Err(StoreError::CorruptBlock(damaged)) if bytes > 0 => return Ok(Some(damaged)),
            block => block?,
        };
        let removed = environment.removed_of(txn, &block)?;
        let start = if first.is_beside(from) { from.number.max(first.number) } else { first.number };
        let places = block.places();
        for number in start..block.end() {
            if removed.is_some_and(|bits| is_removed(bits, index_of(&block, number))) {
                continue;
            }
            let found = match block.get(number) {
                Ok(Some(_)) if block.has_places() => {
                    reader.read_sound(first.at(number), &places[index_of(&block, number) as usize..]).map(Some)
                }
                found => found,
            };
            let payload = match found {
                Ok(Some(payload)) => payload,
                Ok(None) => continue,
                Err(StoreError::CorruptMessage(damaged)) if bytes > 0 => return Ok(Some(damaged)),
                Err(error) => return Err(error),
            };
            if bytes > 0 && bytes >= bytes_max {
                return Ok(Some(first.at(number)));
            }
            bytes += payload.len();
            each(first.at(number), &payload);
        }
    }
    Ok(None)
}

fn index_of(block: &Block<'_>, number: u64) -> u32 {
    u32::try_from(number - block.first().number).expect("a number inside the block")
}
