//! A block of up to 1,024 idempotency keys that arrived one after the other, and their encoding.
//!
//! A segment row starts with the block's [`Base`]. Each key follows with its text, its message's
//! id, and its position and expiry as offsets from that base.

use std::ops::Range;

use super::{KeyHash, Remembered};
use crate::collections::presence::Presence;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::encoding::packed_rows::{BLOCK_SLOTS, BlockChange};
use crate::ids::{MessageId, Millis, Seq};

/// The expiry offset of a removed key, and the position offset of a delayed message.
const NONE: u32 = u32::MAX;

/// The values that a block's 32-bit offsets are relative to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Base {
    seq: Seq,
    until: Millis,
}

/// A [`Remembered`] relative to a [`Base`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Relative {
    id: MessageId,
    seq: u32,
    until: u32,
}

impl Base {
    /// Returns a base that also fits values somewhat below these.
    pub(super) fn around(seq: Seq, until: Millis) -> Base {
        let margin = u64::from(NONE / 2);
        Base { seq: seq.saturating_sub(margin), until: until.saturating_sub(margin) }
    }

    /// Returns `None` if an offset does not fit.
    pub(super) fn relative(self, remembered: Remembered) -> Option<Relative> {
        let offset = |value: u64, base| {
            u32::try_from(value.checked_sub(base)?).ok().filter(|offset| *offset != NONE)
        };
        Some(Relative {
            id: remembered.id,
            seq: remembered.seq.map_or(Some(NONE), |seq| offset(seq, self.seq))?,
            until: offset(remembered.until, self.until)?,
        })
    }

    pub(crate) fn absolute(self, Relative { id, seq, until }: Relative) -> Remembered {
        Remembered {
            id,
            seq: (seq != NONE).then(|| self.seq.saturating_add(seq.into())),
            until: self.until.saturating_add(until.into()),
        }
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Base, DecodeError> {
        Ok(Base { seq: from.varint()?, until: from.varint()? })
    }
}

/// Reads the next key of a segment.
pub(crate) fn decode_key<'a>(from: &mut Decoder<'a>) -> Result<(&'a str, Relative), DecodeError> {
    let text = from.text()?;
    let id = MessageId(from.array()?);
    let seq = u32::from_le_bytes(from.array()?);
    match u32::from_le_bytes(from.array()?) {
        NONE => Err(DecodeError::Invalid { field: "key expiry", value: NONE.into() }),
        until => Ok((text, Relative { id, seq, until })),
    }
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    hash: KeyHash,
    id: MessageId,
    seq: u32,
}

/// Slots are only appended. A removed key keeps its slot until the whole block is empty.
#[derive(Debug, Clone, Default)]
pub(super) struct Block {
    /// Identifies the block's rows. Newer blocks have higher numbers.
    pub(super) number: u64,
    pub(super) base: Base,
    /// The number of keys that have not been removed.
    pub(super) live: usize,
    /// No key expires before this time.
    pub(super) first_expiry: Millis,
    /// The number of its keys that are counted as old.
    pub(super) old: usize,
    /// None of its other keys becomes old before this time. `None` if it has no others.
    pub(super) next_old: Option<Millis>,
    /// A range that contains the positions of all its messages.
    pub(super) seqs: Range<Seq>,
    /// The changes that its packed rows do not have yet.
    pub(super) unsaved: BlockChange,
    slots: Vec<Slot>,
    /// The expiry offsets are a separate column, because eviction scans them.
    untils: Vec<u32>,
}

impl Block {
    pub(super) fn new(number: u64, base: Base) -> Block {
        Block { number, base, first_expiry: Millis::MAX, ..Block::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.len() == BLOCK_SLOTS
    }

    pub(super) fn hash(&self, slot: usize) -> KeyHash {
        self.slots[slot].hash
    }

    /// Returns `None` if the key was removed.
    pub(super) fn get(&self, slot: usize) -> Option<Remembered> {
        let until = self.untils.get(slot).copied().filter(|until| *until != NONE)?;
        let Slot { id, seq, .. } = self.slots[slot];
        Some(self.base.absolute(Relative { id, seq, until }))
    }

    /// Adds a key to the next segment row. Call it before [`Block::put`].
    pub(super) fn encode(&mut self, text: &str, key: Relative) {
        let out = self.unsaved.append(self.slots.len());
        if out.is_empty() {
            put_varint(out, self.base.seq);
            put_varint(out, self.base.until);
        }
        put_bytes(out, text.as_bytes());
        out.extend_from_slice(&key.id.0);
        out.extend_from_slice(&key.seq.to_le_bytes());
        out.extend_from_slice(&key.until.to_le_bytes());
    }

    /// Stores a key after all others. Skipped slots count as removed.
    pub(super) fn put(&mut self, slot: usize, hash: KeyHash, key: Relative) {
        let spare = (slot + 1).next_power_of_two() - self.len();
        self.slots.reserve_exact(spare);
        self.untils.reserve_exact(spare);
        self.slots.resize(slot + 1, Slot { hash, id: key.id, seq: key.seq });
        self.untils.resize(slot, NONE);
        self.untils.push(key.until);
        self.live += 1;

        match self.base.absolute(key).seq {
            Some(seq) if self.seqs.is_empty() => self.seqs = seq..seq + 1,
            Some(seq) => self.seqs = self.seqs.start.min(seq)..self.seqs.end.max(seq + 1),
            None => {}
        }
    }

    /// Removes a key. Removing the last one frees all slots.
    pub(super) fn remove(&mut self, slot: usize) {
        self.untils[slot] = NONE;
        self.live -= 1;
        if self.live == 0 {
            self.slots = Vec::new();
            self.untils = Vec::new();
        }
    }

    /// Returns the slots whose keys have expired at `now`.
    pub(super) fn expired(&self, now: Millis) -> impl Iterator<Item = usize> {
        self.slots_within(0..self.offset_after(now))
    }

    /// Returns the slots whose keys have expired at `now`, and had not at `before`.
    pub(super) fn expired_since(&self, before: Millis, now: Millis) -> impl Iterator<Item = usize> {
        self.slots_within(self.offset_after(before)..self.offset_after(now))
    }

    /// Returns the first expiry after `now`.
    pub(super) fn expiry_after(&self, now: Millis) -> Option<Millis> {
        let later = self.offset_after(now)..NONE;
        let until = self.untils.iter().copied().filter(|until| later.contains(until)).min()?;
        Some(self.base.until.saturating_add(until.into()))
    }

    fn slots_within(&self, offsets: Range<u32>) -> impl Iterator<Item = usize> {
        let untils = self.untils.iter().enumerate();
        untils.filter(move |(_, until)| offsets.contains(until)).map(|(slot, _)| slot)
    }

    /// Returns the lowest expiry offset of a key that has not expired at `now`.
    fn offset_after(&self, now: Millis) -> u32 {
        u32::try_from(now.saturating_add(1).saturating_sub(self.base.until)).unwrap_or(NONE)
    }

    /// Returns the exact time at which the next key expires.
    pub(super) fn next_expiry(&self) -> Option<Millis> {
        let until = self.untils.iter().copied().min()?;
        Some(self.base.until.saturating_add(until.into()))
    }

    /// Returns the slots that need a tombstone. A block that was loaded does not know how many
    /// removed keys follow its last one, so all those slots count unless the block takes new keys.
    pub(super) fn removed(&self, is_open: bool) -> Presence {
        let end = if is_open { self.len() } else { BLOCK_SLOTS };
        (0..end).filter(|slot| self.untils.get(*slot).is_none_or(|until| *until == NONE)).collect()
    }
}
