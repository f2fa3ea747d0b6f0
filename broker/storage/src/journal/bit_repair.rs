//! Corrects a single flipped bit in a header or a record.
//!
//! The checksum chain verifies the result, so a corrected record is as certain as an intact one. A
//! torn write cannot be corrected.

use super::batch::{ALIGN, BATCH_HEADER, BatchHeader, MAGIC, WholeBatch, header_crc};
use super::layout::{put, u32_at};
use super::record::{self, RECORD_HEADER, Raw};
use crate::checksum::{Flipped, flipped_bit};

/// The offset in a batch header from which its checksum covers it.
const COVERED: usize = 8;

/// The condition of a header or a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Intact.
    Whole,
    /// One bit was flipped, and has been corrected.
    Mended,
    /// Damaged beyond repair, but its length is known.
    Damaged,
}

/// Decodes a batch header, correcting one flipped bit. Returns `None` if the bytes are not a
/// header, or are too damaged.
pub(super) fn header(bytes: &[u8], store_id: u128, offset: u32) -> Option<(BatchHeader, State)> {
    if let Some(header) = BatchHeader::decode(bytes, store_id, offset) {
        return Some((header, State::Whole));
    }
    let mut mended: [u8; BATCH_HEADER] = bytes.get(..BATCH_HEADER)?.try_into().ok()?;
    if (u32_at(&mended, 0) ^ MAGIC).is_power_of_two() {
        put(&mut mended, 0, &MAGIC.to_le_bytes());
    } else {
        let crc = header_crc(store_id, offset, &mended[COVERED..]);
        match flipped_bit(u32_at(&mended, 4), crc, BATCH_HEADER - COVERED)? {
            Flipped::Data { byte, mask } => mended[COVERED + byte] ^= mask,
            Flipped::Checksum => put(&mut mended, 4, &crc.to_le_bytes()),
        }
    }
    BatchHeader::decode(&mended, store_id, offset).map(|header| (header, State::Mended))
}

/// Reads the record at `start`, which follows a record with the checksum `previous`, and corrects
/// it in `batch` if possible. Returns `None` if the record's end cannot be determined.
pub(super) fn record(
    batch: &mut [u8],
    start: usize,
    previous: u32,
    last_crc: u32,
) -> Option<(Raw, State)> {
    if let Some(raw) = record::parse(batch, start, previous) {
        return Some((raw, State::Whole));
    }
    if start + RECORD_HEADER > batch.len() {
        return None;
    }

    let raw = record::at(batch, start);
    let from = start + 4;
    if let Some(covered) = batch.get(from..raw.end) {
        let crc = record::chain(previous, covered);
        match flipped_bit(raw.crc, crc, covered.len()) {
            Some(Flipped::Data { byte, mask }) => batch[from + byte] ^= mask,
            Some(Flipped::Checksum) => put(batch, start, &crc.to_le_bytes()),
            None => {}
        }
        if let Some(raw) = record::parse(batch, start, previous) {
            return Some((raw, State::Mended));
        }
    }

    // The flipped bit may be in the length field.
    let length = u32_at(batch, from);
    for bit in 0..u32::BITS {
        put(batch, from, &(length ^ 1 << bit).to_le_bytes());
        if let Some(raw) = record::parse(batch, start, previous) {
            return Some((raw, State::Mended));
        }
    }

    put(batch, from, &length.to_le_bytes());
    // The next record confirms the length.
    let ends = raw.end <= batch.len()
        && (raw.crc == last_crc || record::parse(batch, raw.end, raw.crc).is_some());
    ends.then_some((raw, State::Damaged))
}

/// The intact records at the end of a damaged batch.
#[derive(Clone, Copy)]
pub(super) struct IntactTail {
    /// Where the first one begins.
    pub(super) start: usize,
    /// The checksum of the record before it.
    pub(super) previous: u32,
    pub(super) records: u64,
}

/// Searches after `from` for a chain of records that reaches the end of the batch. Each record is
/// verified with its predecessor's checksum, so the first header found verifies the records after
/// it, but not its own.
pub(super) fn rest(batch: &[u8], from: usize, last_crc: u32) -> Option<IntactTail> {
    // Payloads may look like headers, so limit the work of the search.
    let mut bytes_left = 16 * batch.len();
    for at in from + 1..batch.len().saturating_sub(RECORD_HEADER) {
        let first = record::at(batch, at);
        let mut start = first.end;
        let mut previous = first.crc;
        let mut records = 0;
        while start <= batch.len() - RECORD_HEADER {
            let next = record::at(batch, start);
            // No record is empty.
            if next.term != first.term || next.end > batch.len() || next.end == next.start {
                break;
            }
            bytes_left = bytes_left.checked_sub(next.end - start)?;
            let Some(next) = record::parse(batch, start, previous) else { break };
            start = next.end;
            previous = next.crc;
            records += 1;
        }

        if records > 0 && previous == last_crc {
            return Some(IntactTail { start: first.end, previous: first.crc, records });
        }
    }
    None
}

/// Corrects one bit of a batch whose header is known. Returns whether the batch is intact then.
pub(super) fn batch(bytes: &mut [u8], header: &BatchHeader, store_id: u128, offset: u32) -> bool {
    let mut at = BATCH_HEADER;
    let mut last = header.previous.crc;
    for _ in 0..header.records {
        match record(bytes, at, last, header.last_crc) {
            Some((raw, State::Whole | State::Mended)) => (at, last) = (raw.end, raw.crc),
            _ => return false,
        }
    }

    let Some(padding) =
        bytes.get_mut(at..).filter(|padding| last == header.last_crc && padding.len() < ALIGN)
    else {
        return false;
    };

    padding.fill(0);
    header.encode(store_id, offset, bytes);
    WholeBatch::check(*header, offset, bytes).is_some()
}
