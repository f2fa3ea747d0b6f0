//! Reads a damaged block message by message, and corrects single flipped bits.

use std::borrow::Cow;

use super::MessageKey;
use super::block::Block;

/// What is wrong with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damaged {
    /// One bit was flipped, and is corrected.
    OneBit,
    /// The damage cannot be corrected.
    More,
}

/// A message of a block.
#[derive(Debug, Clone, Copy)]
pub(super) struct BlockEntry<'a> {
    pub(super) key: MessageKey,
    pub(super) payload: &'a [u8],
    /// `payload` is its location in the journal.
    pub(super) is_location: bool,
    /// Where it is in the block, in bytes.
    pub(super) at: usize,
    pub(super) damaged: Option<Damaged>,
}

/// Passes the messages of a block to `each`. Returns `false` if the block's head is unreadable.
pub(super) fn read_block(
    first: MessageKey,
    value: &[u8],
    each: &mut dyn FnMut(BlockEntry<'_>),
) -> bool {
    let Some(block) = parse(first, value) else { return false };
    for index in 0..block.count() {
        let key = block.first().at(block.first().number + u64::from(index));
        let sound = block.verified(index);
        let (payload, damaged) = match &sound {
            Some(payload) if payload.is_empty() => continue,
            Some(Cow::Borrowed(payload)) => (*payload, None),
            Some(Cow::Owned(payload)) => (payload.as_slice(), Some(Damaged::OneBit)),
            None => (block.remains(key.number).unwrap_or_default(), Some(Damaged::More)),
        };
        each(BlockEntry {
            key,
            payload,
            is_location: block.has_locations(),
            at: block.offset_of(index),
            damaged,
        });
    }
    true
}

/// Parses a block, correcting a flipped bit in its key if necessary.
pub(super) fn parse(first: MessageKey, value: &[u8]) -> Option<Block<'_>> {
    let with_bit_flipped = |bit: usize| {
        let mut key = first.to_bytes();
        key[bit / 8] ^= 1 << (bit % 8);
        Block::parse(MessageKey::from_bytes(&key)?, value).ok().filter(Block::is_whole)
    };
    Block::parse(first, value)
        .ok()
        .or_else(|| (0..8 * MessageKey::BYTES).find_map(with_bit_flipped))
}
