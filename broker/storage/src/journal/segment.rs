//! A segment: one numbered section of the journal, in a file that earlier segments may have used
//! before.
//!
//! The segment header names the store, the segment, and the record before its first one. It also
//! restarts the checksum chain after a truncation. Files are slots (`0003.seg`) whose names are
//! unrelated to segment numbers, so that reuse needs no rename and no directory sync. Recovery
//! (`recovery.rs`) puts them in order.
//!
//! Header, 512 bytes, little-endian: `magic [8] | version u32 | crc u32 | store id u128 | segment
//! u32 | cut u32 | number u64 | synced u64 | first index u64 | previous term u64 | previous crc u32
//! | file bytes u32 | 0`. Brokers older than the end mark (`end_mark.rs`) recorded no file length,
//! and let files grow.

use std::ffi::OsStr;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use crate::files::{File, Files};

use super::JournalError;
use super::background::Pace;
use super::batch::{ALIGN, BATCH_BYTES_MIN};
use super::layout::{put, u32_at, u64_at};
use super::record::Applied;

/// Bytes of a segment before its first batch: one sector.
pub(super) const SEGMENT_HEADER: usize = 512;
/// The offset of the first batch, equal to [`SEGMENT_HEADER`].
pub(super) const HEADER_END: u32 = 512;
pub(super) const MAGIC: &[u8; 8] = b"QWERQSEG";
const VERSION: u32 = 1;
/// Bytes of the header that carry meaning.
const USED: usize = 80;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub(super) segment: u32,
    /// Whether the journal was truncated here, so that `previous` is not the last record of the
    /// preceding segment.
    pub(super) cut: bool,
    /// Number of this write; segment headers and batches count in one sequence.
    pub(super) number: u64,
    /// Number of the last write that was known to be synced.
    pub(super) synced: u64,
    /// The record before the first of this segment.
    pub(super) previous: Applied,
    /// The length of the file when the segment began, or 0 if it was not recorded. A file never
    /// shrinks.
    pub(super) file_bytes: u32,
}

/// The result of decoding a file's first bytes.
pub(super) enum ParsedHeader {
    Whole(SegmentHeader),
    /// Never written, or torn.
    Damaged,
    Foreign(u128),
    Version(u32),
}

impl SegmentHeader {
    /// Encodes the header, with its checksum.
    pub(super) fn encode(&self, store_id: u128) -> [u8; SEGMENT_HEADER] {
        debug_assert!(self.synced <= self.number, "a later write cannot be synced yet");

        let mut out = [0; SEGMENT_HEADER];
        put(&mut out, 0, MAGIC);
        put(&mut out, 8, &VERSION.to_le_bytes());
        put(&mut out, 16, &store_id.to_le_bytes());
        put(&mut out, 32, &self.segment.to_le_bytes());
        put(&mut out, 36, &u32::from(self.cut).to_le_bytes());
        put(&mut out, 40, &self.number.to_le_bytes());
        put(&mut out, 48, &self.synced.to_le_bytes());
        put(&mut out, 56, &(self.previous.index + 1).to_le_bytes());
        put(&mut out, 64, &self.previous.term.to_le_bytes());
        put(&mut out, 72, &self.previous.crc.to_le_bytes());
        put(&mut out, 76, &self.file_bytes.to_le_bytes());
        let crc = header_crc(&out);
        put(&mut out, 12, &crc.to_le_bytes());
        out
    }

    /// Decodes a header, and checks its checksum, version and store id.
    pub(super) fn decode(bytes: &[u8; SEGMENT_HEADER], store_id: u128) -> ParsedHeader {
        if !bytes.starts_with(MAGIC) || u32_at(bytes, 12) != header_crc(bytes) {
            return ParsedHeader::Damaged;
        }
        let version = u32_at(bytes, 8);
        if version != VERSION {
            return ParsedHeader::Version(version);
        }

        let found = u128::from(u64_at(bytes, 16)) | u128::from(u64_at(bytes, 24)) << 64;
        if found != store_id {
            return ParsedHeader::Foreign(found);
        }
        let Some(previous_index) = u64_at(bytes, 56).checked_sub(1) else {
            return ParsedHeader::Damaged;
        };

        ParsedHeader::Whole(SegmentHeader {
            segment: u32_at(bytes, 32),
            cut: u32_at(bytes, 36) != 0,
            number: u64_at(bytes, 40),
            synced: u64_at(bytes, 48),
            previous: Applied {
                term: u64_at(bytes, 64),
                index: previous_index,
                crc: u32_at(bytes, 72),
            },
            file_bytes: u32_at(bytes, 76),
        })
    }

    /// Index of the first record.
    pub(super) fn first_index(&self) -> u64 {
        self.previous.index + 1
    }
}

/// Computes a header's checksum. It covers the version, and the unused bytes that later versions
/// may fill.
pub(super) fn header_crc(bytes: &[u8; SEGMENT_HEADER]) -> u32 {
    debug_assert!(bytes[USED..].len() + USED == SEGMENT_HEADER);
    crc32c::crc32c_append(crc32c::crc32c(&bytes[8..12]), &bytes[16..])
}

pub(super) const VERSION_READ: u32 = VERSION;

/// Returns the size of the largest batch that fits into a segment of this size.
pub(super) fn capacity(segment_bytes: u32) -> usize {
    debug_assert!(is_valid_size(segment_bytes), "the size was checked when the journal was opened");

    segment_bytes as usize - SEGMENT_HEADER
}

/// Returns whether a segment of this size is aligned and can hold a batch.
pub(super) fn is_valid_size(segment_bytes: u32) -> bool {
    let bytes = segment_bytes as usize;
    bytes.is_multiple_of(ALIGN) && bytes >= SEGMENT_HEADER + BATCH_BYTES_MIN
}

/// Returns whether `name` is the name of a segment file.
fn is_segment(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| Slot::<()>::id_of(name).is_some())
}

/// Returns whether `name` is the name of a journal file.
pub(crate) fn is_journal_file(name: &OsStr) -> bool {
    is_segment(name) || name == super::end_mark::NAME
}

/// Whether a directory holds segments of a journal, whole or damaged.
pub fn has_segments(directory: &Path) -> bool {
    std::fs::read_dir(directory).is_ok_and(|mut files| {
        files.any(|file| file.is_ok_and(|file| is_segment(&file.file_name())))
    })
}

/// An open segment file. Successive segments reuse it.
pub(super) struct Slot<H> {
    pub(super) id: u32,
    pub(super) name: String,
    /// The name as error messages show it.
    pub(super) path: String,
    pub(super) file: H,
}

impl<H> Slot<H> {
    /// Returns the file name of the slot `id`.
    pub(super) fn file_name(id: u32) -> String {
        format!("{id:04}.seg")
    }

    /// Parses the slot id from a file name, or returns `None` if it is not a segment file.
    pub(super) fn id_of(name: &str) -> Option<u32> {
        let id = name.strip_suffix(".seg")?.parse().ok()?;
        (Slot::<H>::file_name(id) == name).then_some(id)
    }

    /// Opens another handle of the file. Returns `None` if the file was deleted: the journal then
    /// continues with the handle that it has, so that a backup can still save the data.
    pub(super) fn reopen(&self, files: &impl Files<File = H>) -> Result<Option<H>, JournalError> {
        match files.open(&self.name) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_error(&self.path, "open", error)),
        }
    }
}

impl<H: File> Slot<H> {
    /// Durably creates the file, and fills its first `prewrite_bytes` with zeros. Overwriting
    /// allocated blocks makes later syncs cheap, which `fallocate` does not achieve. With a `pace`,
    /// the zeros are written and synced in pieces.
    pub(super) fn create<F: Files<File = H>>(
        files: &F,
        id: u32,
        prewrite_bytes: u32,
        mut pace: Option<&mut Pace>,
    ) -> Result<Slot<H>, JournalError> {
        let name = Slot::<H>::file_name(id);
        let path = files.display(&name);
        let file = files.create(&name).map_err(|error| io_error(&path, "create", error))?;
        let slot = Slot { id, name, path, file };
        let mut at = 0;
        while at < prewrite_bytes {
            let piece_bytes = pace.as_ref().map_or(prewrite_bytes, |pace| pace.piece_bytes());
            let end = prewrite_bytes.min(at + piece_bytes);
            slot.write_zeros(at..end)?;
            slot.sync()?;
            if let Some(pace) = &mut pace {
                pace.wrote(u64::from(end - at));
            }
            at = end;
        }
        files.sync_dir().map_err(|error| io_error(&slot.path, "sync the directory of", error))?;
        Ok(slot)
    }
}

impl<H: File> Slot<H> {
    /// Extends the file durably, and sparsely, to at least this length. So recovery can detect a
    /// truncated file.
    pub(super) fn lengthen(&self, bytes: u32) -> Result<(), JournalError> {
        let length = self.file.len().map_err(|error| self.read_failed(error))?;
        if length >= u64::from(bytes) {
            return Ok(());
        }
        self.write(bytes - 1, &[0])?;
        self.sync()
    }

    /// Fills `range` with zeros, without using the disk reserve.
    fn write_zeros(&self, range: Range<u32>) -> Result<(), JournalError> {
        const ZEROS: &[u8] = &[0; 64 << 10];
        range.clone().step_by(ZEROS.len()).try_for_each(|at| {
            let count = ZEROS.len().min((range.end - at) as usize);
            self.file
                .write_if_room(at.into(), &ZEROS[..count])
                .map_err(|error| io_error(&self.path, "write", error))
        })
    }

    /// Writes `bytes` at `offset`.
    pub(super) fn write(&self, offset: u32, bytes: &[u8]) -> Result<(), JournalError> {
        let written = self.file.write_at(u64::from(offset), bytes);
        written.map_err(|error| io_error(&self.path, "write", error))
    }

    /// Makes all writes to the file durable.
    pub(super) fn sync(&self) -> Result<(), JournalError> {
        let synced = self.file.sync_data();
        synced.map_err(|error| io_error(&self.path, "sync", error))
    }

    /// Fills `buffer` with the bytes at `offset`.
    pub(super) fn read_into(&self, offset: u32, buffer: &mut [u8]) -> Result<(), JournalError> {
        let read = self
            .file
            .read_at(u64::from(offset), buffer)
            .map_err(|error| self.read_failed(error))?;
        if read < buffer.len() {
            let defect = format!("it ends before byte {offset} + {}", buffer.len());
            return Err(JournalError::Misplaced { file: self.path.clone(), defect });
        }
        Ok(())
    }

    /// Wraps a read error with the file's path.
    pub(super) fn read_failed(&self, error: io::Error) -> JournalError {
        io_error(&self.path, "read", error)
    }
}

/// Wraps an I/O error with the file and the operation that failed.
pub(super) fn io_error(path: &str, operation: &'static str, source: io::Error) -> JournalError {
    JournalError::Io { file: path.to_owned(), operation, source }
}

/// A segment that is part of the journal.
pub(super) struct Segment<H> {
    pub(super) number: u32,
    pub(super) slot: Slot<H>,
}

/// Bytes between two entries of a segment's sparse index.
const INDEX_INTERVAL_BYTES: u32 = 64 * 1024;

/// A segment with the range of records that it holds.
pub(super) struct LiveSegment<H> {
    pub(super) segment: Arc<Segment<H>>,
    /// The record before its first.
    pub(super) previous: Applied,
    /// The last record of this segment that was not truncated. At most `previous.index` if the
    /// segment has none.
    pub(super) last_index: u64,
    /// The index of the first record and the offset of some batches, in order.
    sparse_index: Vec<(u64, u32)>,
}

impl<H> LiveSegment<H> {
    pub(super) fn new(segment: Arc<Segment<H>>, previous: Applied) -> LiveSegment<H> {
        LiveSegment { segment, previous, last_index: previous.index, sparse_index: Vec::new() }
    }

    /// Records a batch at `offset`.
    pub(super) fn grew(&mut self, first_index: u64, last_index: u64, offset: u32) {
        debug_assert!(first_index == self.last_index + 1, "indexes have no gaps");
        debug_assert!(offset >= HEADER_END, "batches follow the segment header");
        debug_assert!(
            self.sparse_index.last().is_none_or(|(_, last)| *last < offset),
            "batches are recorded in order"
        );

        let far = |(_, last): &(u64, u32)| offset - last >= INDEX_INTERVAL_BYTES;
        if self.sparse_index.last().is_none_or(far) {
            self.sparse_index.push((first_index, offset));
        }
        self.last_index = last_index;
    }

    /// Forgets records from `index` on.
    pub(super) fn cut(&mut self, index: u64) {
        debug_assert!(index > 0, "indexes start at 1");

        self.last_index = self.last_index.min(index - 1);
        self.sparse_index.retain(|(first, _)| *first < index);
    }

    /// Returns the offset of a batch at or before record `index`, from which to search for it.
    pub(super) fn offset_before(&self, index: u64) -> Option<u32> {
        debug_assert!(
            self.previous.index < index && index <= self.last_index,
            "the segment holds the record"
        );

        let after = self.sparse_index.partition_point(|(first, _)| *first <= index);
        Some(self.sparse_index[after.checked_sub(1)?].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_segment_file_names_are_parsed() {
        let id = Slot::<()>::id_of;
        assert_eq!(id("0003.seg"), Some(3));
        assert_eq!(id("12345.seg"), Some(12_345));
        for name in ["3.seg", "00003.seg", "+003.seg", "0003.tmp", "vote", ".seg"] {
            assert_eq!(id(name), None, "{name}");
        }
    }

    #[test]
    fn a_header_is_read_back_and_any_flipped_bit_damages_it() {
        let header = SegmentHeader {
            segment: 7,
            cut: true,
            number: 1 << 40,
            synced: (1 << 40) - 2,
            previous: Applied { term: 3, index: 99, crc: 0xdead_beef },
            file_bytes: 4_096,
        };
        let bytes = header.encode(5);
        let ParsedHeader::Whole(read) = SegmentHeader::decode(&bytes, 5) else {
            panic!("a header that was just written is whole")
        };

        assert_eq!(read, header);
        assert!(matches!(SegmentHeader::decode(&bytes, 6), ParsedHeader::Foreign(5)));
        for bit in 0..SEGMENT_HEADER * 8 {
            let mut bytes = bytes;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(SegmentHeader::decode(&bytes, 5), ParsedHeader::Damaged));
        }
    }
}
