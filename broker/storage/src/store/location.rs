//! [`Location`]: the position and the checksum of a payload in the journal.

use std::borrow::Cow;
use std::ops::Range;

use crate::checksum::corrected;
use crate::journal::Position;

/// The location of a payload in the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Location {
    /// The segment's number.
    pub segment: u32,
    /// Bytes from the segment's start.
    pub offset: u32,
    /// Length in bytes; 0 marks a number without a message.
    pub len: u32,
    /// CRC-32C of the payload as it was written. The journal's own checksums cover whole records.
    pub crc: u32,
}

impl Location {
    /// A number without a message.
    pub const GAP: Self = Self { segment: 0, offset: 0, len: 0, crc: 0 };

    /// Bytes of a location in the store.
    pub(super) const BYTES: usize = 16;

    /// Encodes the location as four little-endian numbers.
    pub(super) fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        let fields = [self.segment, self.offset, self.len, self.crc];
        bytes.copy_from_slice(fields.map(u32::to_le_bytes).as_flattened());
        bytes
    }

    /// Decodes a location, or returns `None` if the length is wrong.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; Self::BYTES] = bytes.try_into().ok()?;
        let field = |at: usize| Some(u32::from_le_bytes(bytes[at..at + 4].try_into().ok()?));
        Some(Self { segment: field(0)?, offset: field(4)?, len: field(8)?, crc: field(12)? })
    }

    /// Returns the location of `part` of a record whose payload begins at `start`.
    #[must_use]
    pub fn within(start: Position, record: &[u8], part: &Range<u32>) -> Self {
        let bytes = &record[part.start as usize..part.end as usize];
        Self {
            segment: start.segment,
            offset: start.offset + part.start,
            len: part.end - part.start,
            crc: crc32c::crc32c(bytes),
        }
    }

    /// Whether these bytes match the checksum.
    #[must_use]
    pub fn is_of(self, payload: &[u8]) -> bool {
        crc32c::crc32c(payload) == self.crc
    }

    /// Verifies the bytes that were read from this location, correcting one flipped bit. Returns
    /// `None` if they are damaged beyond repair.
    #[must_use]
    pub fn verified(self, read: &[u8]) -> Option<Cow<'_, [u8]>> {
        let crc = crc32c::crc32c(read);
        if crc == self.crc {
            return Some(read.into());
        }
        let payload = corrected(read, self.crc, crc)?;
        tracing::warn!(
            target: "qwerq_broker::store",
            segment = self.segment,
            offset = self.offset,
            "corrected a flipped bit in a message in the journal. Check the disk"
        );
        Some(payload.into())
    }

    pub(super) fn end(self) -> u64 {
        u64::from(self.offset) + u64::from(self.len)
    }
}
