//! Blocks: consecutive messages of one queue, packed into one LMDB value of about 32 KiB.
//!
//! A tree entry per message would cost more than the message itself. With blocks, a checkpoint is a
//! sequence of large writes, and dropping a queue visits few keys.
//!
//! A block's key is that of its first message. Its value is `head: count u32, crc u32 | count x
//! (end u32, crc u32) | payloads`, all little-endian. `end` is an offset from the start of the
//! payloads, and a number without a message is an empty entry, called a gap. Each checksum also
//! covers the key, so that a misplaced value is detected.
//!
//! Messages may stay in the journal (`pinned/mod.rs`). Their block holds their locations
//! instead, and has a flag in `count`.

use std::borrow::Cow;

use super::{Location, MessageKey, StoreError};
use crate::checksum::{corrected, joined, of_short};

/// Size at which a block is closed: eight pages of 4 KiB less LMDB's page header, so that the
/// pages of a full block have no slack.
pub(super) const BLOCK_BYTES: usize = 8 * 4096 - 16;

/// Returns the space that a value of this length takes in overflow pages.
pub(super) const fn paged(value_bytes: usize) -> usize {
    (value_bytes + 16).next_multiple_of(4096)
}

/// Returns whether a value leaves more than 1/128 of its pages unused. Values of 512 KiB or more
/// never do.
pub(super) const fn is_wasteful(value_bytes: usize) -> bool {
    (paged(value_bytes) - value_bytes) * 128 > paged(value_bytes)
}

/// The longest gap within a block. Beyond it, starting a new block is cheaper.
pub(super) const GAP_MAX: u64 = 64;

/// The flag in `count` for a block that holds journal locations instead of payloads.
const HAS_LOCATIONS: u32 = 1 << 31;

pub(super) const HEAD: usize = 8;
pub(super) const ENTRY: usize = 8;

/// Collects consecutive messages until a block is full.
#[derive(Debug)]
pub(super) struct BlockBuilder {
    first: MessageKey,
    /// The numbers covered so far, up to the last message.
    count: u32,
    /// Its entries are locations in the journal.
    has_locations: bool,
    table: Vec<u8>,
    payloads: Vec<u8>,
}

impl BlockBuilder {
    pub(super) fn new() -> Self {
        let first = MessageKey { queue: 0, space: 0, number: 0 };
        Self {
            first,
            count: 0,
            has_locations: false,
            table: Vec::new(),
            payloads: Vec::with_capacity(BLOCK_BYTES),
        }
    }

    /// Returns whether a message fits into this block: its key follows closely, and there is space
    /// for its payload. Anything fits into an empty block.
    pub(super) fn fits(&self, key: MessageKey, payload_bytes: usize) -> bool {
        self.fits_as(false, key, payload_bytes)
    }

    /// Whether the block should take `key` although it is full, because much of its last page would
    /// stay unused.
    pub(super) fn wants_more(&self, key: MessageKey) -> bool {
        !self.has_locations && self.gap_before(key).is_some() && is_wasteful(self.value_bytes())
    }

    /// Like [`fits`](Self::fits), for a message that stays in the journal.
    pub(super) fn fits_location(&self, key: MessageKey) -> bool {
        self.fits_as(true, key, Location::BYTES)
    }

    /// Like [`fits`](Self::fits), for an entry that is a location if `locations` is set.
    pub(super) fn fits_as(&self, locations: bool, key: MessageKey, payload_bytes: usize) -> bool {
        let Some(gap) = self.gap_before(key) else {
            return self.count == 0;
        };
        let entries = usize::try_from(gap + 1).expect("a gap is short") * ENTRY;
        let bytes = self.value_bytes() + entries + payload_bytes;
        self.count == 0
            || (self.has_locations == locations && bytes <= BLOCK_BYTES && gap <= GAP_MAX)
    }

    /// Adds a message, which must fit, see [`fits`](Self::fits).
    pub(super) fn push(&mut self, key: MessageKey, payload: &[u8]) {
        self.push_with(key, payload, checksum(key, payload));
    }

    /// Adds a payload that was read from the journal, without verifying it. It keeps its original
    /// checksum, so damage is detected, and one flipped bit is corrected, when the message is read.
    pub(super) fn push_unchecked(&mut self, key: MessageKey, payload: &[u8], crc: u32) {
        let of_key = of_short(key.to_bytes());
        // The CRC is linear, so a payload's own difference from its checksum carries over.
        let of_long = || checksum(key, payload) ^ crc32c::crc32c(payload) ^ crc;
        self.push_with(key, payload, joined(of_key, crc, payload.len()).unwrap_or_else(of_long));
    }

    /// Adds a message that stays in the journal, see [`fits_location`](Self::fits_location).
    pub(super) fn push_location(&mut self, key: MessageKey, location: Location) {
        self.push_as(true, key, &location.to_bytes());
    }

    /// Adds an entry copied from another block; see [`fits_as`](Self::fits_as).
    pub(super) fn push_as(&mut self, locations: bool, key: MessageKey, entry: &[u8]) {
        self.has_locations = locations;
        self.push(key, entry);
    }

    /// Adds the bytes of a message that is already damaged. Its checksum never matches.
    pub(super) fn push_damaged(&mut self, key: MessageKey, payload: &[u8]) {
        self.push_with(key, payload, !checksum(key, payload));
    }

    /// Adds a payload with the given checksum, after filling any gap before `key`.
    fn push_with(&mut self, key: MessageKey, payload: &[u8], crc: u32) {
        if self.count == 0 {
            self.first = key;
        }
        let gap = self.gap_before(key).expect("messages are pushed in order");
        for number in key.number - gap..key.number {
            self.push_entry(checksum(key.at(number), &[]));
        }
        self.payloads.extend_from_slice(payload);
        self.push_entry(crc);
    }

    /// Returns the size of the gap between the block's last message and `key`, or `None` if `key`
    /// does not follow closely.
    fn gap_before(&self, key: MessageKey) -> Option<u64> {
        if self.count == 0 {
            return Some(0);
        }
        let next = self.first.number + u64::from(self.count);
        let follows = self.first.is_same_space(key) && key.number >= next;
        follows.then(|| key.number - next).filter(|gap| *gap <= GAP_MAX)
    }

    /// Appends a table entry that ends at the current end of the payloads.
    fn push_entry(&mut self, crc: u32) {
        let end = u32::try_from(self.payloads.len()).expect("a block is far below 4 GiB");
        self.table.extend_from_slice(&end.to_le_bytes());
        self.table.extend_from_slice(&crc.to_le_bytes());
        self.count += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The block's key.
    pub(super) fn first(&self) -> MessageKey {
        self.first
    }

    /// The last number of the block.
    pub(super) fn last(&self) -> u64 {
        self.first.number + u64::from(self.count.saturating_sub(1))
    }

    /// Length of the value, in bytes.
    pub(super) fn value_bytes(&self) -> usize {
        HEAD + self.table.len() + self.payloads.len()
    }

    /// The value, in three parts to be written one after the other.
    pub(super) fn value(&self) -> ([u8; HEAD], &[u8], &[u8]) {
        let mut head = [0; HEAD];
        let count = self.count | if self.has_locations { HAS_LOCATIONS } else { 0 };
        head[..4].copy_from_slice(&count.to_le_bytes());
        let crc = checksum(self.first, &count.to_le_bytes());
        head[4..].copy_from_slice(&crc.to_le_bytes());
        (head, &self.table, &self.payloads)
    }

    /// Empties the builder, keeping its memory unless one large message made it grow.
    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.has_locations = false;
        self.table.clear();
        self.payloads.clear();
        self.payloads.shrink_to(BLOCK_BYTES);
    }
}

/// A block as read from the store.
#[derive(Debug, Clone, Copy)]
pub(super) struct Block<'a> {
    first: MessageKey,
    count: u32,
    has_locations: bool,
    /// One flipped bit in the head has been corrected.
    is_mended: bool,
    table: &'a [u8],
    payloads: &'a [u8],
}

impl<'a> Block<'a> {
    /// Checks the head, and corrects one flipped bit in it. Each message is checked when it is
    /// read.
    pub(super) fn parse(first: MessageKey, value: &'a [u8]) -> Result<Self, StoreError> {
        let corrupt = || StoreError::CorruptBlock(first);
        let (count, rest) = value.split_first_chunk::<4>().ok_or_else(corrupt)?;
        let (crc, rest) = rest.split_first_chunk::<4>().ok_or_else(corrupt)?;
        let stored = u32::from_le_bytes(*crc);
        let computed = checksum(first, count);
        let is_mended = stored != computed;
        let count = if is_mended {
            corrected(count, stored, computed).and_then(|count| count.try_into().ok())
        } else {
            Some(*count)
        };
        let count = u32::from_le_bytes(count.ok_or_else(corrupt)?);
        let has_locations = count & HAS_LOCATIONS != 0;
        let count = count & !HAS_LOCATIONS;
        let table_bytes = usize::try_from(count).ok().and_then(|count| count.checked_mul(ENTRY));
        let (table, payloads) =
            table_bytes.and_then(|bytes| rest.split_at_checked(bytes)).ok_or_else(corrupt)?;
        Ok(Self { first, count, has_locations, is_mended, table, payloads })
    }

    /// Returns whether the head is intact, and the value ends with its last message.
    pub(super) fn is_whole(&self) -> bool {
        !self.is_mended
            && self
                .count
                .checked_sub(1)
                .is_some_and(|last| self.entry(last).1 as usize == self.payloads.len())
    }

    pub(super) fn first(&self) -> MessageKey {
        self.first
    }

    /// Whether its entries are locations in the journal.
    pub(super) fn has_locations(&self) -> bool {
        self.has_locations
    }

    /// The location of each number that it covers. An unreadable entry counts as a gap. Empty if
    /// the block has the payloads itself.
    pub(super) fn locations(&self) -> Vec<Location> {
        self.locations_from(self.first.number).collect()
    }

    /// Like [`Block::locations`], starting at `number`.
    pub(super) fn locations_from(&self, number: u64) -> impl Iterator<Item = Location> {
        let place =
            |number| self.get(number).ok().flatten().and_then(|place| Location::from_bytes(&place));
        let numbers = if self.has_locations { number..self.end() } else { 0..0 };
        numbers.map(move |number| place(number).unwrap_or(Location::GAP))
    }

    /// Whether it has an entry for that key, which may be a gap.
    pub(super) fn covers(&self, key: MessageKey) -> bool {
        self.first.is_same_space(key) && self.index(key.number).is_some()
    }

    /// Numbers that the block covers, gaps included.
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    /// One past the block's last number.
    pub(super) fn end(&self) -> u64 {
        self.first.number + u64::from(self.count)
    }

    /// Bytes of all payloads, removed ones included.
    pub(super) fn payload_bytes(&self) -> usize {
        self.payloads.len()
    }

    /// Reads one byte of each page, to load the block from the disk. Returns the block's size.
    pub(super) fn touch(&self) -> usize {
        for part in [self.table, self.payloads] {
            std::hint::black_box(
                part.iter().step_by(4096).chain(part.last()).fold(0, |all, byte| all ^ byte),
            );
        }
        HEAD + self.table.len() + self.payloads.len()
    }

    /// Returns the length of the payload at `index` without reading it. A gap has length 0.
    pub(super) fn len_at(&self, index: u32) -> usize {
        let (start, end, _) = self.entry(index);
        usize::try_from(end.saturating_sub(start)).expect("usize holds a u32")
    }

    /// Returns the verified payload or location with this number, or `None` for a gap or a number
    /// outside the block.
    pub(super) fn get(&self, number: u64) -> Result<Option<Cow<'a, [u8]>>, StoreError> {
        let Some(index) = self.index(number) else {
            return Ok(None);
        };
        let key = self.first.at(number);
        let payload = self.verified(index).ok_or(StoreError::CorruptMessage(key))?;
        if matches!(payload, Cow::Owned(_)) {
            tracing::warn!(
                target: "qwerq_broker::store",
                stored = %key,
                "corrected a flipped bit in a message in the store. Check the disk"
            );
        }
        Ok((!payload.is_empty()).then_some(payload))
    }

    /// Verifies the entry at `index`, which is empty for a gap. The result is borrowed if it passes
    /// its checksum, a copy if one flipped bit was corrected, and `None` if it is damaged beyond
    /// repair.
    pub(super) fn verified(&self, index: u32) -> Option<Cow<'a, [u8]>> {
        let key = self.first.at(self.first.number + u64::from(index));
        let (start, end, stored) = self.entry(index);
        let part = |(start, end): (u32, u32)| self.payloads.get(start as usize..end as usize);
        let passes = |payload: &&[u8]| checksum(key, payload) == stored;
        if let Some(payload) = part((start, end)).filter(passes) {
            return Some(payload.into());
        }
        // The bit may be in the table, where one message ends and the next one begins.
        let bounds =
            (0..u32::BITS).flat_map(|bit| [(start ^ 1 << bit, end), (start, end ^ 1 << bit)]);
        if let Some(payload) = bounds.filter_map(part).find(passes) {
            return Some(Cow::Owned(payload.to_vec()));
        }

        let payload = part((start, end))?;
        corrected(payload, stored, checksum(key, payload)).map(Cow::Owned)
    }

    /// Where a message begins in the value, in bytes.
    pub(super) fn offset_of(&self, index: u32) -> usize {
        HEAD + self.table.len() + self.payloads.len().min(self.entry(index).0 as usize)
    }

    /// The raw bytes of a message, without a check of its checksum.
    pub(super) fn remains(&self, number: u64) -> Option<&'a [u8]> {
        let (start, end, _) = self.entry(self.index(number)?);
        let range = usize::try_from(start).ok().zip(usize::try_from(end).ok());
        range.and_then(|(start, end)| self.payloads.get(start..end))
    }

    /// Returns the index of `number` in the block, or `None` if it is outside.
    fn index(&self, number: u64) -> Option<u32> {
        let index = u32::try_from(number.checked_sub(self.first.number)?).ok()?;
        (index < self.count).then_some(index)
    }

    /// Returns the start offset, end offset and checksum of the entry at `index`.
    fn entry(&self, index: u32) -> (u32, u32, u32) {
        let at = usize::try_from(index).expect("usize holds a u32") * ENTRY;
        let word = |at: usize| {
            let bytes = self.table[at..at + 4].try_into().expect("four bytes");
            u32::from_le_bytes(bytes)
        };
        let start = if index == 0 { 0 } else { word(at - ENTRY) };
        (start, word(at), word(at + 4))
    }
}

/// CRC-32C over a key and what is stored under it.
fn checksum(key: MessageKey, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(of_short(key.to_bytes()), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u64) -> MessageKey {
        MessageKey { queue: 7, space: MessageKey::LIVE, number }
    }

    fn value_of(builder: &BlockBuilder) -> Vec<u8> {
        let (head, table, payloads) = builder.value();
        [&head[..], table, payloads].concat()
    }

    fn sample() -> Vec<u8> {
        let mut builder = BlockBuilder::new();
        for (number, payload) in [(10, "ten"), (11, "eleven"), (14, "fourteen")] {
            assert!(builder.fits(key(number), payload.len()));
            builder.push(key(number), payload.as_bytes());
        }
        assert_eq!((builder.first(), builder.last()), (key(10), 14));
        value_of(&builder)
    }

    #[test]
    fn a_block_returns_its_messages_and_none_for_gaps() {
        let value = sample();
        let block = Block::parse(key(10), &value).unwrap();
        assert_eq!((block.count(), block.end()), (5, 15));
        let read: Vec<_> = (9..=15).map(|number| block.get(number).unwrap()).collect();
        let expected = [None, Some("ten"), Some("eleven"), None, None, Some("fourteen"), None];
        assert_eq!(read, expected.map(|text| text.map(|text| Cow::from(text.as_bytes()))));
    }

    #[test]
    fn one_flipped_bit_is_corrected_and_two_are_detected() {
        let value = sample();
        let read = |value: &[u8]| -> Result<Vec<_>, StoreError> {
            let block = Block::parse(key(10), value)?;
            (10..15).map(|number| Ok(block.get(number)?.map(Cow::into_owned))).collect()
        };
        for at in 0..value.len() {
            for bit in 0..8 {
                let mut bad = value.clone();
                bad[at] ^= 1 << bit;
                assert_eq!(read(&bad).unwrap(), read(&value).unwrap(), "bit {bit} of byte {at}");
                bad[at] ^= 1 << ((bit + 1) % 8);
                assert!(read(&bad).is_err(), "bit {bit} of byte {at}, and the next one");
            }
        }
    }

    #[test]
    fn a_value_under_another_key_is_detected() {
        assert!(Block::parse(key(11), &sample()).is_err());
    }

    #[test]
    fn a_message_does_not_fit_a_full_block_or_after_a_long_gap() {
        let mut builder = BlockBuilder::new();
        assert!(builder.fits(key(5), 10 * BLOCK_BYTES), "a large message has its own block");
        builder.push(key(5), b"five");
        assert!(builder.fits(key(6), 1000));
        assert!(!builder.fits(key(6), BLOCK_BYTES));
        assert!(builder.fits(key(6 + GAP_MAX), 1));
        assert!(!builder.fits(key(7 + GAP_MAX), 1));
        assert!(!builder.fits(key(5), 1), "numbers rise");
        assert!(!builder.fits(MessageKey { queue: 8, ..key(6) }, 1));
        assert!(!builder.fits(MessageKey { space: 1, ..key(6) }, 1));
        builder.clear();
        assert!(builder.is_empty() && builder.fits(key(0), 1));
    }
}
