//! [`Snapshot`] reads an entire store. Snapshots for other nodes, backups and compaction read
//! through it.
//!
//! It yields the contents of the last finished checkpoint as [`Piece`]s. `builder.rs` builds a
//! store from them, and `chunk.rs` serialises them. `salvage.rs` yields the same pieces from a file
//! that LMDB cannot open.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::block_salvage::{Damaged, read_block};
use super::environment::{Environment, unseal};
use super::payloads::SpanReader;
use super::reader::{NoJournal, scan_rows};
use super::readers::Reading;
use super::removal::is_removed;
use super::{Applied, Location, MessageKey, Payloads, Piece, StoreError};

/// Everything in the store as of one moment. While it lives the store's file cannot reuse space.
pub struct Snapshot {
    txn: Reading<'static>,
    environment: Arc<Environment>,
    /// The journal, which holds the pinned messages.
    journal: Box<dyn Payloads + Send + Sync>,
}

impl Snapshot {
    pub(super) fn new(environment: Arc<Environment>) -> Result<Self, StoreError> {
        let txn = environment.read_owned()?;
        Ok(Self { txn, environment, journal: Box::new(NoJournal) })
    }

    /// Attaches the journal, from which pinned messages are read. The journal must keep their
    /// segments meanwhile.
    #[must_use]
    pub fn with_journal(self, journal: impl Payloads + Send + Sync + 'static) -> Snapshot {
        Snapshot { journal: Box::new(journal), ..self }
    }

    /// The journal entry that the snapshot reaches.
    ///
    /// # Errors
    /// When the record of it is corrupt.
    pub fn applied(&self) -> Result<Applied, StoreError> {
        self.environment.applied(&self.txn)
    }

    /// Estimates the size of a store that is built from this snapshot.
    pub fn store_bytes(&self) -> Result<u64, StoreError> {
        Ok(self.environment.used_bytes(&self.txn)?
            + self.environment.pinned_segments(&self.txn)?.values().sum::<u64>())
    }

    /// The value of one row.
    ///
    /// # Errors
    /// When the row fails its checksum, or LMDB fails.
    pub fn row(&self, key: &[u8]) -> Result<Option<&[u8]>, StoreError> {
        let sealed = self
            .environment
            .rows
            .get(&self.txn, key)
            .map_err(|error| self.environment.fail(error))?;
        let corrupt = || StoreError::CorruptRow { table: "rows", key: key.to_owned() };
        sealed.map(|sealed| unseal(key, sealed).ok_or_else(corrupt)).transpose()
    }

    /// Passes all rows and then all messages to `each`, both in key order. One flipped bit in a
    /// message is corrected. A message with worse damage is passed as [`Piece::Damaged`]. For a
    /// block with a damaged head, only its first key is passed, without bytes.
    ///
    /// # Errors
    /// When `each` fails, when a row fails its checksum, or when the journal or LMDB fails.
    pub fn read<E: From<StoreError>>(
        &self,
        mut each: impl FnMut(Piece<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut outcome = Ok(());
        scan_rows(&self.environment, &self.txn, |key, value| {
            outcome = each(Piece::Row(key, value));
            Ok(outcome.is_ok())
        })?;
        outcome?;

        let fail = |error| self.environment.fail(error);
        let unfinished = self.unfinished()?;
        let mut journal = SpanReader::new(&*self.journal);
        for block in self.environment.messages.iter(&self.txn).map_err(fail)? {
            let (key, value) = block.map_err(fail)?;
            let first = MessageKey::from_bytes(key)
                .ok_or_else(|| StoreError::CorruptRow { table: "messages", key: key.to_owned() })?;
            let is_unfinished =
                unfinished.range(..=first).next_back().is_some_and(|(_, last)| first <= *last);
            if !is_unfinished {
                self.read_block(first, value, &mut journal, &mut each)?;
            }
        }
        Ok(())
    }

    /// The first and last keys of what a running checkpoint has written. No row names these
    /// messages yet.
    fn unfinished(&self) -> Result<BTreeMap<MessageKey, MessageKey>, StoreError> {
        let fail = |error| self.environment.fail(error);
        let range = |row: heed::Result<(&[u8], &[u8])>| {
            let (key, last) = row.map_err(fail)?;
            let range =
                MessageKey::from_bytes(key).zip(last.try_into().ok().map(u64::from_le_bytes));
            let (first, last) = range.ok_or_else(|| StoreError::CorruptRow {
                table: "unfinished",
                key: key.to_owned(),
            })?;
            Ok((first, first.at(last)))
        };
        self.environment.unfinished.iter(&self.txn).map_err(fail)?.map(range).collect()
    }

    /// Passes the messages of one block to `each`, skipping removed ones.
    fn read_block<E: From<StoreError>>(
        &self,
        first: MessageKey,
        value: &[u8],
        journal: &mut SpanReader<'_>,
        each: &mut impl FnMut(Piece<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let key = first.to_bytes();
        let removed = self
            .environment
            .removed
            .get(&self.txn, &key)
            .map_err(|error| self.environment.fail(error))?;
        let removed = removed.and_then(|sealed| unseal(&key, sealed)).unwrap_or_default();
        let mut outcome = Ok(());
        let mut keys = Vec::new();
        let mut locations = Vec::new();
        let is_read = read_block(first, value, &mut |found| {
            let index =
                u32::try_from(found.key.number.wrapping_sub(first.number)).unwrap_or(u32::MAX);
            if outcome.is_err() || is_removed(removed, index) {
                return;
            }

            let is_sound = found.damaged != Some(Damaged::More);
            if found.is_location {
                keys.push(found.key);
                locations.push(
                    Location::from_bytes(found.payload)
                        .filter(|_| is_sound)
                        .unwrap_or(Location::GAP),
                );
            } else if is_sound {
                outcome = each(Piece::Message(found.key, found.payload));
            } else {
                outcome = each(Piece::Damaged(found.key, found.payload));
            }
        });
        outcome?;
        if !is_read {
            return each(Piece::Damaged(first, &[]));
        }

        keys.into_iter()
            .enumerate()
            .try_for_each(|(at, key)| read_pinned(key, &locations[at..], journal, each))
    }
}

/// Passes the pinned message at the first of the `upcoming` locations to `each`.
fn read_pinned<E: From<StoreError>>(
    key: MessageKey,
    upcoming: &[Location],
    journal: &mut SpanReader<'_>,
    each: &mut impl FnMut(Piece<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let place = upcoming[0];
    if place.len == 0 {
        return each(Piece::Damaged(key, &[]));
    }
    let payload = journal.read(upcoming)?;
    match place.verified(payload) {
        Some(payload) => each(Piece::Message(key, &payload)),
        None => each(Piece::Damaged(key, payload)),
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("transaction", &self.txn.id()).finish_non_exhaustive()
    }
}
