//! [`Footprint`] estimates the disk space that a [`Builder`](super::Builder) would use, without
//! writing anything.

use super::block::{BLOCK_BYTES, ENTRY, GAP_MAX, HEAD, is_wasteful, paged};
use super::{MessageKey, Piece};

/// What LMDB and the checksum add to a key and its value.
const NODE_BYTES: usize = 16;

/// The approximate size from which a value moves to overflow pages.
const INLINE_BYTES_MAX: usize = 2_000;

/// An estimate of a store's size, which errs on the high side.
#[derive(Debug, Default)]
pub struct Footprint {
    closed_bytes: u64,
    /// The last message of the open block, and the length of that block.
    open: Option<(MessageKey, usize)>,
}

impl Footprint {
    /// Counts a piece.
    pub fn add(&mut self, piece: Piece<'_>) {
        let (key, length) = match piece {
            Piece::Row(key, value) => return self.closed_bytes += in_table(key.len(), value.len()),
            Piece::Message(key, bytes) | Piece::Damaged(key, bytes) => (key, bytes.len()),
        };
        let grown = self.open.and_then(|(last, bytes)| {
            let step = key
                .number
                .checked_sub(last.number)
                .filter(|step| last.is_same_space(key) && *step <= GAP_MAX + 1)?;
            let grown = bytes + usize::try_from(step).ok()? * ENTRY + length;
            (grown <= BLOCK_BYTES || is_wasteful(bytes)).then_some(grown)
        });
        if grown.is_none() {
            self.closed_bytes = self.bytes();
        }
        self.open = Some((key, grown.unwrap_or(HEAD + ENTRY + length)));
    }

    /// The bytes of all pieces so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.closed_bytes + self.open.map_or(0, |(_, bytes)| in_table(MessageKey::BYTES, bytes))
    }
}

/// Estimates the space of one table entry, assuming that pages are half empty.
fn in_table(key_bytes: usize, value_bytes: usize) -> u64 {
    let node = key_bytes + NODE_BYTES;
    (if node + value_bytes <= INLINE_BYTES_MAX {
        2 * (node + value_bytes)
    } else {
        2 * node + paged(value_bytes)
    }) as u64
}
