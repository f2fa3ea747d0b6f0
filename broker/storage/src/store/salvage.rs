//! Reads as much as possible of a store without LMDB, for `qwer-q doctor`. It corrects a flipped
//! bit wherever a checksum locates it.
//!
//! `pages/` finds the entries, and this module decodes their values. Rows remain opaque.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::block::Block;
use super::block_salvage::{self, BlockEntry, Damaged, read_block};
use super::environment::{
    APPLIED_KEY, FILE, FORMAT_BESIDES_KEY, FORMAT_KEY, JOURNAL_KEY, KEPT, MESSAGES, META,
    NEWEST_FORMAT, REMOVED, ROWS, STORE_ID_KEY, UNFINISHED, applied_from, unseal,
};
use super::pages::{self, Classifier, Commit, Entry, PageFile, Remains};
use super::removal::is_removed;
use super::{Applied, Location, MessageKey};
use crate::checksum::{Flipped, corrected, flipped_bit};
use crate::files::DiskFiles;
use crate::journal::{self, Position};

/// The maximum number of commits that a search returns.
const FOUND_MAX: usize = 3;

/// One instance of damage in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFlaw {
    /// LMDB's file, or the file of the journal in which a message stays.
    pub file: String,
    /// Where in that file, in bytes.
    pub offset: Option<u64>,
    /// What is wrong.
    pub what: String,
    /// The affected data.
    pub about: About,
    /// It was corrected without loss.
    pub mended: bool,
}

/// The data that a flaw affects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum About {
    /// This message.
    Message(MessageKey),
    /// The row that has this key, unless the key is damaged too.
    Row(Vec<u8>),
    /// Messages whose keys are not known.
    Messages,
    /// Rows whose keys are not known.
    Rows,
    /// The store's metadata, or the structure of its file.
    Store,
}

/// The store's metadata.
#[derive(Debug, Clone, Default)]
pub struct StoreHead {
    /// The store's id, which its journal also records.
    pub id: Option<u128>,
    /// The last entry of the journal that it includes.
    pub applied: Option<Applied>,
    /// A newer version wrote it.
    pub is_newer: bool,
    /// It has had a journal.
    pub has_journal: bool,
    /// The segments of the journal that messages stay in.
    pub kept: BTreeSet<u32>,
}

/// A piece of the store.
#[derive(Debug, Clone, Copy)]
pub enum Piece<'a> {
    /// A row of the core.
    Row(&'a [u8], &'a [u8]),
    /// A message.
    Message(MessageKey, &'a [u8]),
    /// The remains of a damaged message.
    Damaged(MessageKey, &'a [u8]),
}

/// A store that is read without LMDB.
pub struct StoreSalvage {
    dir: PathBuf,
    /// LMDB's file, or `None` if it is missing or empty.
    file: Option<PageFile>,
    remains: Remains,
    head: StoreHead,
    /// Bitmaps of removed messages, by block.
    removed: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The message ranges of an unfinished checkpoint, each as its first key and last number.
    unfinished: BTreeMap<MessageKey, u64>,
    journal: Option<journal::Salvage<DiskFiles>>,
    /// The flaws outside of rows and messages.
    flaws: Vec<StoreFlaw>,
}

impl StoreSalvage {
    /// Returns the commits that the meta pages refer to, starting with the one that LMDB would use.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn commits(dir: &Path) -> io::Result<Vec<Commit>> {
        PageFile::open(&dir.join(FILE))?.map_or(Ok(Vec::new()), |file| file.commits())
    }

    /// Scans a damaged file for commits that no meta page refers to. Returns those that include
    /// most of the journal. An intact file is not scanned.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn search(dir: &Path) -> io::Result<Vec<Commit>> {
        let path = dir.join(FILE);
        let (Some(file), Some(_)) = (PageFile::open(&path)?, pages::check(&path)?) else {
            return Ok(Vec::new());
        };
        let mut found = Vec::new();
        file.search(&mut |commit, meta| {
            for entry in meta.iter().filter(|entry| entry.key == APPLIED_KEY) {
                let sealed = file.value(entry)?;
                let applied = unseal(&entry.key, &sealed)
                    .and_then(|value| value.try_into().ok())
                    .map(applied_from);
                found.extend(applied.map(|applied| (applied.index, commit)));
            }
            Ok(())
        })?;
        found.sort_by_key(|(index, _)| std::cmp::Reverse(*index));
        Ok(found.into_iter().take(FOUND_MAX).map(|(_, commit)| commit).collect())
    }

    /// Finds the entries of a commit, and reads the store's metadata.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn open(dir: &Path, commit: Commit) -> io::Result<StoreSalvage> {
        let file = PageFile::open(&dir.join(FILE))?;
        let remains = file
            .as_ref()
            .map(|file| Remains::of(file, commit, Classifier { table: table_of }))
            .transpose()?
            .unwrap_or_default();
        let mut salvage = StoreSalvage {
            dir: dir.to_owned(),
            file,
            remains,
            head: StoreHead {
                applied: (commit == Commit::NONE).then(Applied::default),
                ..StoreHead::default()
            },
            removed: BTreeMap::new(),
            unfinished: BTreeMap::new(),
            journal: None,
            flaws: Vec::new(),
        };
        for defect in &salvage.remains.defects {
            let about = match defect.table {
                Some(ROWS) => About::Rows,
                Some(MESSAGES) => About::Messages,
                _ => About::Store,
            };
            // The other tables are redundant: the rows also show what was removed, and the blocks
            // show what is pinned.
            let mended = !matches!(defect.table, Some(ROWS | MESSAGES | META));
            salvage.flaws.push(salvage.flaw(defect.offset, &defect.what, about, mended));
        }

        for table in [META, REMOVED, UNFINISHED, KEPT] {
            for entry in salvage.remains.entries(table).to_vec() {
                salvage.note(table, &entry)?;
            }
        }

        let journal = dir.with_file_name("journal");
        if journal.exists() {
            // The lock of the store keeps brokers away from the journal, too.
            let files = DiskFiles::unlocked(&journal)?;
            if salvage.head.id.is_none() {
                salvage.head.id = journal::store_of(&files).map_err(io::Error::other)?;
            }
            salvage.journal = salvage
                .head
                .id
                .map(|id| journal::Salvage::open(files, id))
                .transpose()
                .map_err(io::Error::other)?;
        }
        Ok(salvage)
    }

    /// Records an entry that is neither a row nor a block.
    fn note(&mut self, table: &str, entry: &Entry) -> io::Result<()> {
        let value = self.value(entry)?;
        if table == UNFINISHED {
            self.unfinished.extend(
                MessageKey::from_bytes(&entry.key)
                    .zip(value.try_into().ok().map(u64::from_le_bytes)),
            );
            return Ok(());
        }

        let row = unsealed(&entry.key, &value);
        if row.as_ref().is_none_or(|row| row.mended) {
            let what = format!("a row of the table `{table}` fails its checksum");
            self.flaws.push(self.flaw(
                entry.offset,
                &what,
                About::Store,
                table != META || row.is_some(),
            ));
        }

        let Some(row) = row else { return Ok(()) };
        match (table, row.key.as_slice()) {
            (REMOVED, _) => {
                self.removed.insert(row.key, row.value);
            }
            (KEPT, key) => {
                self.head.kept.extend(key.first_chunk().map(|segment| u32::from_be_bytes(*segment)))
            }
            (_, FORMAT_KEY) => {
                self.head.is_newer = row
                    .value
                    .try_into()
                    .is_ok_and(|format| u32::from_le_bytes(format) > NEWEST_FORMAT)
            }
            (_, STORE_ID_KEY) => self.head.id = row.value.try_into().ok().map(u128::from_be_bytes),
            (_, JOURNAL_KEY) => self.head.has_journal = true,
            (_, APPLIED_KEY) => self.head.applied = row.value.try_into().ok().map(applied_from),
            _ => {}
        }
        Ok(())
    }

    /// Whether LMDB's file is missing, or there is nothing in it.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.file.is_none()
    }

    /// Whether the journal has every segment from the store's last checkpoint on.
    #[must_use]
    pub fn is_continued(&self) -> bool {
        self.journal
            .as_ref()
            .zip(self.head.applied)
            .is_some_and(|(journal, applied)| journal.has_segments_after(applied))
    }

    /// The store's metadata.
    #[must_use]
    pub fn head(&self) -> &StoreHead {
        &self.head
    }

    /// Passes all readable rows to `each`, and then all messages in key order. Returns the flaws.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn read(&self, each: &mut dyn FnMut(Piece<'_>)) -> io::Result<Vec<StoreFlaw>> {
        let mut flaws = self.flaws.clone();
        for entry in self.remains.entries(ROWS) {
            match unsealed(&entry.key, &self.value(entry)?) {
                Some(row) => {
                    each(Piece::Row(&row.key, &row.value));
                    flaws.extend(row.mended.then(|| {
                        self.flaw(
                            entry.offset,
                            "one bit of a row is wrong",
                            About::Row(row.key),
                            true,
                        )
                    }));
                }
                None => flaws.push(self.flaw(
                    entry.offset,
                    "a row fails its checksum",
                    About::Row(entry.key.clone()),
                    false,
                )),
            }
        }

        let mut last = None;
        for entry in self.remains.entries(MESSAGES) {
            let value = self.value(entry)?;
            let Some(block) = MessageKey::from_bytes(&entry.key)
                .and_then(|first| block_salvage::parse(first, &value))
            else {
                flaws.push(self.flaw(
                    entry.offset,
                    "a block of messages cannot be read",
                    About::Messages,
                    false,
                ));
                continue;
            };

            let first = block.first();
            let flawed = flaws.len();
            let removed = self.removed.get(&first.to_bytes()[..]).map_or(&[][..], Vec::as_slice);
            read_block(first, &value, &mut |found| {
                let index = u32::try_from(found.key.number - first.number).unwrap_or(u32::MAX);
                // Blocks of old pages may overlap.
                if last < Some(found.key)
                    && !is_removed(removed, index)
                    && !self.is_unfinished(found.key)
                {
                    last = Some(found.key);
                    flaws.extend(self.message(entry, found, each));
                }
            });
            if flaws.len() == flawed && (first.to_bytes()[..] != entry.key || !block.is_whole()) {
                flaws.push(self.flaw(
                    entry.offset,
                    "the header of a message block is damaged",
                    About::Store,
                    true,
                ));
            }
        }
        Ok(flaws)
    }

    fn is_unfinished(&self, key: MessageKey) -> bool {
        self.unfinished
            .range(..=key)
            .next_back()
            .is_some_and(|(first, last)| key <= first.at(*last))
    }

    /// Passes one message of a block to `each`, and returns its flaw, if any.
    fn message(
        &self,
        entry: &Entry,
        found: BlockEntry<'_>,
        each: &mut dyn FnMut(Piece<'_>),
    ) -> Option<StoreFlaw> {
        let mended = found.damaged != Some(Damaged::More);
        let what = if mended { ONE_BIT } else { FAILS };
        let flaw = found.damaged.map(|_| {
            self.flaw(entry.offset + found.at as u64, what, About::Message(found.key), mended)
        });
        match Location::from_bytes(found.payload) {
            Some(location) if found.is_location && mended => {
                return self.in_journal(found.key, location, each).or(flaw);
            }
            _ if found.is_location => each(Piece::Damaged(found.key, &[])),
            _ if mended => each(Piece::Message(found.key, found.payload)),
            _ => each(Piece::Damaged(found.key, found.payload)),
        }
        flaw
    }

    /// Passes a message pinned in the journal to `each`, and returns its flaw, if any.
    fn in_journal(
        &self,
        key: MessageKey,
        location: Location,
        each: &mut dyn FnMut(Piece<'_>),
    ) -> Option<StoreFlaw> {
        let Location { segment, offset, len, crc: stored } = location;
        let about = About::Message(key);
        let Some((journal, path)) =
            self.journal.as_ref().and_then(|journal| Some((journal, journal.path_of(segment)?)))
        else {
            each(Piece::Damaged(key, &[]));
            let file = self.dir.with_file_name("journal").display().to_string();
            let what = format!("segment {segment} is missing");
            return Some(StoreFlaw { file, offset: None, what, about, mended: false });
        };

        let flaw = |what: &str, mended| StoreFlaw {
            file: path.to_owned(),
            offset: Some(offset.into()),
            what: what.to_owned(),
            about,
            mended,
        };
        let mut payload = vec![0; len as usize];
        if journal.read_into(Position { segment, offset }, &mut payload).is_err() {
            each(Piece::Damaged(key, &[]));
            return Some(flaw("a message cannot be read, or the file ends before it", false));
        }

        let computed = crc32c::crc32c(&payload);
        if computed == stored {
            each(Piece::Message(key, &payload));
            return None;
        }

        let mended = corrected(&payload, stored, computed);
        each(
            mended
                .as_ref()
                .map_or(Piece::Damaged(key, &payload), |payload| Piece::Message(key, payload)),
        );
        Some(if mended.is_some() { flaw(ONE_BIT, true) } else { flaw(FAILS, false) })
    }

    fn value(&self, entry: &Entry) -> io::Result<Vec<u8>> {
        self.file.as_ref().expect("a file that is gone has no entries").value(entry)
    }

    fn flaw(&self, offset: u64, what: &str, about: About, mended: bool) -> StoreFlaw {
        StoreFlaw {
            file: self.dir.join(FILE).display().to_string(),
            offset: Some(offset),
            what: what.to_owned(),
            about,
            mended,
        }
    }
}

const ONE_BIT: &str = "one bit of a message is wrong";
const FAILS: &str = "a message fails its checksum";

/// Returns the table that an intact entry belongs to. Without the value, the key decides: the
/// core's rows begin with a letter, and all other keys with the highest byte of a small number.
fn table_of(key: &[u8], value: Option<&[u8]>) -> Option<&'static str> {
    // The keys of LMDB's list of free pages are numbers, whose first byte may be a letter. Only a
    // checksum tells them from ours.
    if value.is_none() && key.len() == size_of::<u64>() {
        return None;
    }

    let is_sealed = value.is_none_or(|value| unseal(key, value).is_some());
    if key.first()?.is_ascii_alphabetic() {
        let is_meta =
            [FORMAT_KEY, FORMAT_BESIDES_KEY, STORE_ID_KEY, APPLIED_KEY, JOURNAL_KEY].contains(&key);
        return is_sealed.then_some(if is_meta { META } else { ROWS });
    }

    match (MessageKey::from_bytes(key), value) {
        (None, value) => (value.is_some() && is_sealed).then_some(KEPT),
        (Some(_), None) => Some(MESSAGES),
        (Some(_), Some(_)) if is_sealed => Some(REMOVED),
        (Some(_), Some(value)) if value.len() == 8 => Some(UNFINISHED),
        (Some(first), Some(value)) => {
            Block::parse(first, value).is_ok_and(|block| block.is_whole()).then_some(MESSAGES)
        }
    }
}

/// A row without its checksum.
struct Unsealed {
    key: Vec<u8>,
    value: Vec<u8>,
    mended: bool,
}

/// Verifies and strips the checksum, correcting one flipped bit. Returns `None` if the row is
/// damaged beyond repair.
fn unsealed(key: &[u8], sealed: &[u8]) -> Option<Unsealed> {
    let (value, stored) = sealed.split_last_chunk::<4>()?;
    let mut key = key.to_vec();
    let mut value = value.to_vec();
    let stored = u32::from_le_bytes(*stored);
    let computed = crc32c::crc32c_append(crc32c::crc32c(&key), &value);
    if stored != computed {
        match flipped_bit(stored, computed, key.len() + value.len())? {
            Flipped::Data { byte, mask } if byte < key.len() => key[byte] ^= mask,
            Flipped::Data { byte, mask } => value[byte - key.len()] ^= mask,
            Flipped::Checksum => {}
        }
    }
    Some(Unsealed { key, value, mended: stored != computed })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Builder, Checkpoint, NoJournal, RemovedRange};

    #[test]
    fn a_long_free_page_list_is_not_mistaken_for_damage() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("store");
        free_many_pages(&dir);
        let commit = StoreSalvage::commits(&dir).unwrap()[0];
        assert_eq!(StoreSalvage::open(&dir, commit).unwrap().read(&mut |_| {}).unwrap(), []);
    }

    /// Leaves a store in which a commit whose number is a letter has freed 8 MiB.
    fn free_many_pages(dir: &Path) {
        std::fs::create_dir(dir).unwrap();
        let mut builder = Builder::begin(dir).unwrap();
        builder
            .add(Piece::Message(
                MessageKey { queue: 1, space: MessageKey::LIVE, number: 0 },
                &vec![7; 8 << 20],
            ))
            .unwrap();
        let store = builder.finish(Applied::default()).unwrap();
        while store.environment.env.info().last_txn_id < usize::from(b'A') {
            let mut txn = store.environment.write().unwrap();
            store.environment.put_applied(&mut txn, Applied::default()).unwrap();
            store.environment.commit(txn).unwrap();
        }

        // A reader keeps the freed pages in their list.
        let _reader = store.snapshot().unwrap();
        let removed = vec![RemovedRange { queue: 1, space: MessageKey::LIVE, numbers: 0..1 }];
        store.checkpoint(Checkpoint { removed, ..Checkpoint::default() }, &NoJournal).unwrap();
    }
}
