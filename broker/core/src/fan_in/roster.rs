//! [`Rosters`]: for each open set, the parts that were published so far.
//!
//! A roster lets the broker skip a repeated part, recognize a row that has moved to another index,
//! and notice a part that has disappeared. It is deleted with its waiting message.
//! `admit/parts.rs` has the rules for a repeat.

use std::ops::RangeInclusive;

use crate::delayed::DelayedKey;
use crate::delayed::packed::Packed;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{MessageId, QueueId};

/// The id and the content of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartIdentity {
    /// The id of its message.
    pub id: MessageId,
    /// A hash of its content. The shard computes it.
    pub digest: u64,
}

impl PartIdentity {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.0);
        out.extend_from_slice(&self.digest.to_le_bytes());
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<PartIdentity, DecodeError> {
        Ok(PartIdentity { id: MessageId(from.array()?), digest: u64::from_le_bytes(from.array()?) })
    }
}

/// A published part, and its last known location.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) identity: PartIdentity,
    pub(crate) queue: QueueId,
    pub(crate) place: DelayedKey,
}

impl Member {
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Member, DecodeError> {
        Ok(Member {
            identity: PartIdentity::decode(from)?,
            queue: QueueId(from.u32("queue id")?),
            place: DelayedKey { due: from.varint()?, number: from.varint()? },
        })
    }
}

/// Identifies one part of one set within the queue of the waiting message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    /// The [`DelayedKey::number`] of the waiting message.
    pub(crate) set: u64,
    pub(crate) index: u32,
}

impl Slot {
    /// Returns the range of all slots of a set.
    pub(crate) fn all_of(set: u64) -> RangeInclusive<Slot> {
        Slot { set, index: 0 }..=Slot { set, index: u32::MAX }
    }

    /// Returns the slot as a key for [`Packed`], which needs only an ordered pair of numbers.
    fn key(self) -> DelayedKey {
        DelayedKey { due: self.set, number: self.index.into() }
    }

    /// Sorts the slots of a set by the lower half of their digest, and then by index.
    fn content_key(self, digest: u64) -> DelayedKey {
        DelayedKey { due: self.set, number: digest << 32 | u64::from(self.index) }
    }
}

/// The rosters of the sets that wait in one queue, encoded as in their rows.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rosters {
    rows: Packed,
    /// The [content key](Slot::content_key) of each row. It is derived from the rows, not stored.
    contents: Packed,
}

impl Rosters {
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.rows.memory_bytes()
    }

    pub(crate) fn row(&self, slot: Slot) -> Option<&[u8]> {
        self.rows.get(slot.key())
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<Member> {
        Some(Member::decode(&mut Decoder::new(self.row(slot)?)).expect("`put` has written it"))
    }

    pub(crate) fn put(&mut self, slot: Slot, member: Member) {
        let mut row = Vec::new();
        member.identity.encode(&mut row);
        for number in [member.queue.0.into(), member.place.due, member.place.number] {
            put_varint(&mut row, number);
        }

        if let Some(former) = self.get(slot) {
            self.rows.remove(slot.key(), |_| ());
            self.contents.remove(slot.content_key(former.identity.digest), |_| ());
        }
        self.rows.insert(slot.key(), &row);
        self.contents.insert(slot.content_key(member.identity.digest), &[]);
    }

    /// Returns the indexes in `set` that may have this digest. Only half of the digest is compared,
    /// so the caller must check each of them.
    pub(crate) fn candidates(&self, set: u64, digest: u64) -> impl Iterator<Item = u32> {
        let first = Slot { set, index: 0 }.content_key(digest);
        let keys = self.contents.since(first).map(|(key, _)| key);
        keys.take_while(move |key| key.due == set)
            .map_while(move |key| u32::try_from(key.number - first.number).ok())
    }

    /// Returns the sets that have a member, from the number `from` on.
    pub(crate) fn sets(&self, from: u64) -> impl Iterator<Item = u64> {
        let next =
            |set| self.rows.since(Slot { set, index: 0 }.key()).next().map(|(key, _)| key.due);
        std::iter::successors(next(from), move |set| next(set + 1))
    }

    pub(crate) fn has(&self, set: u64) -> bool {
        self.sets(set).next() == Some(set)
    }

    /// Removes the roster of a set, and returns whether it had one.
    pub(crate) fn remove(&mut self, set: u64) -> bool {
        let had_roster = self.has(set);
        if had_roster {
            let slots = Slot::all_of(set);
            self.rows.remove_range(slots.start().key(), slots.end().key());
            self.contents.remove_range(slots.start().key(), slots.end().content_key(u64::MAX));
        }
        had_roster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: Member = Member {
        identity: PartIdentity { id: MessageId([7; 16]), digest: 1 },
        queue: QueueId(3),
        place: DelayedKey { due: 8, number: 9 },
    };

    #[test]
    fn a_row_is_pinned() {
        let mut rosters = Rosters::default();
        let slot = Slot { set: 1, index: 2 };
        rosters.put(slot, MEMBER);
        assert_eq!(
            rosters.row(slot).unwrap(),
            [&[7; 16][..], &[1, 0, 0, 0, 0, 0, 0, 0], &[3, 8, 9]].concat()
        );
    }

    #[test]
    fn removing_a_large_roster_leaves_its_neighbours() {
        let slots = || (0..300).flat_map(|index| (0..3).map(move |set| Slot { set, index }));
        let mut rosters = Rosters::default();
        slots().for_each(|slot| rosters.put(slot, MEMBER));
        assert!(rosters.remove(1) && !rosters.remove(1));
        assert!(slots().all(|slot| rosters.get(slot) == (slot.set != 1).then_some(MEMBER)));
        assert_eq!([0, 1, 2].map(|set| rosters.candidates(set, 1).count()), [300, 0, 300]);
    }

    #[test]
    fn a_part_is_found_by_its_current_digest() {
        let digest = |number: u32| u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut rosters = Rosters::default();
        for number in 0..2_000 {
            let identity = PartIdentity { digest: digest(number), ..MEMBER.identity };
            for set in [4, 5] {
                rosters.put(Slot { set, index: number % 1_000 }, Member { identity, ..MEMBER });
            }
        }

        for number in 0..2_000_u32 {
            let found: Vec<u32> = rosters.candidates(4, digest(number)).collect();
            assert_eq!(found, Vec::from_iter(number.checked_sub(1_000)), "{number}");
        }
    }
}
