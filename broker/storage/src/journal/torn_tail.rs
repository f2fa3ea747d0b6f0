//! The unreadable bytes after the end of a journal that was not closed cleanly. A torn write and a
//! damaged one look alike, so the caller logs what they may have been.

use crate::files::File;

use super::JournalError;
use super::batch::{BATCH_HEADER, BatchHeader, MAGIC};
use super::layout::{u32_at, u64_at};
use super::record::{self, Applied};
use super::segment::Slot;

/// The maximum number of bytes to read of a torn batch.
const BYTES_MAX: usize = 32 << 20;

/// The number of fields that must have their expected value for invalid bytes to count as a damaged
/// header.
const FIELDS_ALIKE: usize = 4;

/// A stretch of the journal that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// Path of the segment.
    pub file: String,
    /// Where it begins, in bytes.
    pub offset: u32,
    /// Kind and payload of its records before the first damaged one.
    pub records: Vec<(u8, Vec<u8>)>,
    /// Bytes from the first damaged record on. Its length may be wrong, so the later records cannot
    /// be found.
    pub unreadable_bytes: usize,
}

/// The expected fields of the next batch's header.
pub(super) struct Expected {
    pub(super) segment: u32,
    pub(super) number: u64,
    pub(super) previous: Applied,
}

/// Reads the remains of the batch that should follow at `offset`. Returns `None` if none was
/// written there.
pub(super) fn at_end<H: File>(
    slot: &Slot<H>,
    store_id: u128,
    offset: u32,
    expected: &Expected,
) -> Result<Option<TornTail>, JournalError> {
    let mut head = [0; BATCH_HEADER];
    let read =
        slot.file.read_at(u64::from(offset), &mut head).map_err(|error| slot.read_failed(error))?;
    if read < BATCH_HEADER {
        return Ok(None);
    }

    let whole = BatchHeader::decode(&head, store_id, offset)
        .filter(|header| header.number == expected.number);
    if whole.is_none() && fields_alike(&head, expected) < FIELDS_ALIKE {
        return Ok(None);
    }

    let length = whole.map_or(u32_at(&head, 12), |header| header.length) as usize;
    // A damaged header may state too small a length. The records then show how far the batch goes.
    let mut bytes =
        vec![0; if whole.is_some() { length.clamp(BATCH_HEADER, BYTES_MAX) } else { BYTES_MAX }];
    let read = slot
        .file
        .read_at(u64::from(offset), &mut bytes)
        .map_err(|error| slot.read_failed(error))?;
    bytes.truncate(read);
    let mut records = Vec::new();
    let mut at = BATCH_HEADER;
    let mut crc = expected.previous.crc;
    while let Some(raw) = record::parse(&bytes, at, crc) {
        records.push((raw.kind, bytes[raw.start..raw.end].to_vec()));
        at = raw.end;
        crc = raw.crc;
    }

    let end = if whole.is_some() { length } else { length.min(read) };
    Ok(Some(TornTail {
        file: slot.path.clone(),
        offset,
        records,
        unreadable_bytes: end.saturating_sub(at),
    }))
}

/// How many fields of a header with a wrong checksum have the expected value.
fn fields_alike(head: &[u8], expected: &Expected) -> usize {
    let fields = [
        u32_at(head, 0) == MAGIC,
        u32_at(head, 8) == expected.segment,
        u64_at(head, 16) == expected.number,
        u64_at(head, 32) == expected.previous.index + 1,
        u64_at(head, 40) == expected.previous.term && expected.previous.term != 0,
        u32_at(head, 52) == expected.previous.crc && expected.previous.crc != 0,
    ];
    fields.into_iter().filter(|is_alike| *is_alike).count()
}
