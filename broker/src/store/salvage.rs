//! Reads a store without LMDB, as far as it can be read, for `qwer-q doctor`. One flipped bit is put right wherever a checksum tells which it was.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::block_salvage::{BlockEntry, Damaged, read_block};
use super::environment::{APPLIED_KEY, FILE, FORMAT_KEY, JOURNAL_KEY, NEWEST_FORMAT, STORE_ID_KEY, applied_from, has_nothing};
use super::pages::{Commit, Entry, read_all};
use super::removal::is_removed;
use super::{Applied, Location, MessageKey};
use crate::checksum::{Flipped, flipped_bit};
use crate::files::DiskFiles;
use crate::journal::{self, Position};

/// Something that is not as it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFlaw {
    /// Where in LMDB's file, in bytes.
    pub offset: u64,
    /// What is wrong.
    pub what: String,
    /// The message that it is about.
    pub message: Option<MessageKey>,
    /// The row that it is about.
    pub row: Option<Vec<u8>>,
    /// Nothing is lost by it.
    pub mended: bool,
}

/// What the store says of itself.
#[derive(Debug, Clone, Default)]
pub struct StoreHead {
    /// The id that the journal has, too.
    pub id: Option<u128>,
    /// The last entry of the journal that it includes.
    pub applied: Option<Applied>,
    /// A newer version wrote it.
    pub is_newer: bool,
    /// It has had a journal.
    pub has_journal: bool,
}

/// A piece of the store.
#[derive(Debug, Clone, Copy)]
pub enum Piece<'a> {
    /// A row of the core.
    Row(&'a [u8], &'a [u8]),
    /// A message.
    Message(MessageKey, &'a [u8]),
    /// What is left of a message.
    Damaged(MessageKey, &'a [u8]),
}

/// A store that is read without LMDB.
pub struct StoreSalvage<'a> {
    dir: &'a Path,
    commit: Commit,
    head: StoreHead,
    /// Bitmaps of removed messages, by block.
    removed: BTreeMap<Vec<u8>, Vec<u8>>,
    /// First and last message of what no checkpoint has finished.
    unfinished: Vec<(MessageKey, u64)>,
    /// Messages stay in the journal beside it.
    has_places: bool,
    journal: Option<journal::Salvage<DiskFiles>>,
}

impl<'a> StoreSalvage<'a> {
    /// Reads what the store says of itself.
    ///
    /// # Errors
    /// When the system refuses to read the file.
    pub fn open(dir: &'a Path, commit: Commit) -> io::Result<StoreSalvage<'a>> {
        let mut salvage = StoreSalvage {
            dir,
            commit,
            head: StoreHead::default(),
            removed: BTreeMap::new(),
            unfinished: Vec::new(),
            has_places: false,
            journal: None,
        };
        let few = |table: &[u8]| !matches!(table, b"messages" | b"rows");
        read_all(&dir.join(FILE), commit, &few, &mut |entry| salvage.note(&entry))?;
        let journal = dir.with_file_name("journal");
        if let Some(id) = salvage.head.id.filter(|_| salvage.has_places && journal.exists()) {
            // The lock of the store keeps brokers away from the journal, too.
            salvage.journal = Some(journal::Salvage::open(DiskFiles::unlocked(&journal)?, id).map_err(io::Error::other)?);
        }
        Ok(salvage)
    }

    fn note(&mut self, entry: &Entry<'_>) {
        if entry.table == b"unfinished" {
            let last = entry.value.try_into().map(u64::from_le_bytes);
            self.unfinished.extend(MessageKey::from_bytes(entry.key).zip(last.ok()));
            return;
        }
        self.has_places |= entry.table == b"kept";
        let Some(row) = unsealed(entry.key, entry.value) else { return };
        match (entry.table, row.key.as_slice()) {
            (b"removed", _) => drop(self.removed.insert(row.key, row.value)),
            (b"meta", FORMAT_KEY) => {
                self.head.is_newer = row.value.try_into().is_ok_and(|format| u32::from_le_bytes(format) > NEWEST_FORMAT)
            }
            (b"meta", STORE_ID_KEY) => self.head.id = row.value.try_into().ok().map(u128::from_be_bytes),
            (b"meta", JOURNAL_KEY) => self.head.has_journal = true,
            (b"meta", APPLIED_KEY) => self.head.applied = row.value.try_into().ok().map(applied_from),
            _ => {}
        }
    }

    /// Whether LMDB's file is missing, or there is nothing in it.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        has_nothing(&self.dir.join(FILE))
    }

    /// What the store says of itself.
    #[must_use]
    pub fn head(&self) -> &StoreHead {
        &self.head
    }

    /// Gives `each` all rows and messages that are there, and returns what is wrong.
    ///
    /// # Errors
    /// When the system refuses to read the file.
    pub fn read(&self, each: &mut dyn FnMut(Piece<'_>)) -> io::Result<Vec<StoreFlaw>> {
        let mut flaws = Vec::new();
        let defects = read_all(&self.dir.join(FILE), self.commit, &|_| true, &mut |entry| match entry.table {
            b"rows" => row(&entry, each, &mut flaws),
            b"messages" => self.block(&entry, each, &mut flaws),
            b"meta" | b"removed" | b"kept" if unsealed(entry.key, entry.value).is_none_or(|row| row.mended) => flaws.push(StoreFlaw {
                offset: entry.offset,
                what: format!("a row of the table `{}` fails its checksum", String::from_utf8_lossy(entry.table)),
                message: None,
                row: None,
                // What is removed is known from the rows as well, and what stays in the journal from the blocks.
                mended: entry.table != b"meta" || unsealed(entry.key, entry.value).is_some(),
            }),
            _ => {}
        })?;
        let pages = defects.into_iter().map(|defect| StoreFlaw {
            offset: defect.offset,
            what: defect.what,
            message: None,
            row: None,
            mended: defect.mended,
        });
        flaws.extend(pages);
        Ok(flaws)
    }

    fn block(&self, entry: &Entry<'_>, each: &mut dyn FnMut(Piece<'_>), flaws: &mut Vec<StoreFlaw>) {
        let removed = self.removed.get(entry.key);
        let Some(first) = MessageKey::from_bytes(entry.key) else { return };
        let is_unfinished = |key: MessageKey| {
            self.unfinished
                .iter()
                .any(|(start, last)| (start.queue, start.space) == (key.queue, key.space) && (start.number..=*last).contains(&key.number))
        };
        let is_read = read_block(first, entry.value, &mut |found: BlockEntry<'_>| {
            let index = u32::try_from(found.key.number - first.number).unwrap_or(u32::MAX);
            if removed.is_some_and(|bits| is_removed(bits, index)) || is_unfinished(found.key) {
                return;
            }
            let offset = entry.offset + found.at as u64;
            let mut flaw = |what: &str, mended| {
                flaws.push(StoreFlaw { offset, what: what.to_owned(), message: Some(found.key), row: None, mended });
            };
            let in_journal;
            let (payload, damaged, place) = match found.is_place {
                false => (found.payload, found.damaged, String::new()),
                true => {
                    let location = Location::from_bytes(found.payload).filter(|_| found.damaged != Some(Damaged::More));
                    in_journal = self.in_journal(location);
                    let place = location.map_or_else(String::new, |Location { segment, offset, .. }| {
                        format!(" in segment {segment} of the journal, at byte {offset}")
                    });
                    (&in_journal.0[..], in_journal.1, place)
                }
            };
            match damaged {
                None => each(Piece::Message(found.key, payload)),
                Some(Damaged::OneBit) => {
                    flaw(&format!("one bit of a message is wrong{place}"), true);
                    each(Piece::Message(found.key, payload));
                }
                Some(Damaged::More) => {
                    flaw(&format!("a message fails its checksum{place}"), false);
                    each(Piece::Damaged(found.key, payload));
                }
            }
        });
        if !is_read {
            let what = "a block of messages cannot be read".to_owned();
            flaws.push(StoreFlaw { offset: entry.offset, what, message: Some(first), row: None, mended: false });
        }
    }
}

impl StoreSalvage<'_> {
    /// A message that stays in the journal, as far as it can be read there.
    fn in_journal(&self, location: Option<Location>) -> (Vec<u8>, Option<Damaged>) {
        let Some((location, journal)) = location.zip(self.journal.as_ref()) else { return (Vec::new(), Some(Damaged::More)) };
        let mut payload = vec![0; location.len as usize];
        let position = Position { segment: location.segment, offset: location.offset };
        if journal.read_into(position, &mut payload).is_err() {
            return (Vec::new(), Some(Damaged::More));
        }
        let crc = crc32c::crc32c(&payload);
        if crc == location.crc {
            return (payload, None);
        }
        match flipped_bit(location.crc, crc, payload.len()) {
            Some(Flipped::Data { byte, mask }) => {
                payload[byte] ^= mask;
                (payload, Some(Damaged::OneBit))
            }
            Some(Flipped::Checksum) => (payload, Some(Damaged::OneBit)),
            None => (payload, Some(Damaged::More)),
        }
    }
}

fn row(entry: &Entry<'_>, each: &mut dyn FnMut(Piece<'_>), flaws: &mut Vec<StoreFlaw>) {
    let found = unsealed(entry.key, entry.value);
    if found.as_ref().is_none_or(|row| row.mended) {
        let what = if found.is_some() { "one bit of a row is wrong" } else { "a row fails its checksum" };
        let (row, mended) = (Some(entry.key.to_vec()), found.is_some());
        flaws.push(StoreFlaw { offset: entry.offset, what: what.to_owned(), message: None, row, mended });
    }
    if let Some(row) = found {
        each(Piece::Row(&row.key, &row.value));
    }
}

/// A row without its checksum.
struct Unsealed {
    key: Vec<u8>,
    value: Vec<u8>,
    mended: bool,
}

/// Takes the checksum off, and puts one wrong bit right; `None` when more is wrong.
fn unsealed(key: &[u8], sealed: &[u8]) -> Option<Unsealed> {
    let (value, stored) = sealed.split_last_chunk::<4>()?;
    let (mut key, mut value) = (key.to_vec(), value.to_vec());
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
