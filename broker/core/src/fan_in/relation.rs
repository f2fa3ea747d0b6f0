//! [`Relation`]: how a message depends on other messages. It holds the latest due time that
//! replacements inherit, the set of parts that the message waits for, or the set that it belongs
//! to.
//!
//! Few messages have one, so a queue keeps relations apart from its messages, encoded as in their
//! rows. `state/parts.rs` has the rules for parts, and docs/adr/delivery/0067 the reasons.

use std::collections::BTreeSet;

use crate::delayed::DelayedKey;
use crate::delayed::packed::Packed;
use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::fan_in::roster::PartIdentity;
use crate::ids::{MessageId, Millis, QueueId, Seq};

/// The tag of a relation among the [extensions](crate::encoding::extension) of an item.
pub(crate) const EXTENSION: u8 = 3;

const HAS_LATEST: u8 = 1;
const HAS_SET: u8 = 2;
const HAS_PART: u8 = 4;
const IS_DEAD_LETTER: u8 = 8;
const HAS_ROSTER: u8 = 16;
const REQUIRES_SUCCESS: u8 = 32;
const HAS_IDENTITY: u8 = 64;

/// The two-bit outcome of a part that has ended.
const ACKNOWLEDGED: u8 = 1;
const FAILED: u8 = 2;

/// The relation of a message. `Waiting` identifies the message that waits for a part: by its
/// [`DelayedKey`] in the state, and by its delay key in an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Relation<Waiting = DelayedKey> {
    /// The latest due time of the message and of its replacements, or 0 if there is no limit.
    pub latest: Millis,
    /// The parts that it waits for.
    pub set: Option<Set>,
    /// The set that it is a part of.
    pub part: Option<Part<Waiting>>,
}

/// The relation of a message in a publish. It names the waiting message by its delay key, because
/// that message may be in a batch that is not applied yet.
pub type NewRelation = Relation<Box<str>>;

/// One part of a set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part<Waiting = DelayedKey> {
    /// The queue of the waiting message.
    pub queue: QueueId,
    /// The waiting message.
    pub waiting: Waiting,
    /// The part's index in its set.
    pub index: u32,
    /// It is a dead letter, so settling it does not count until it is redriven.
    pub is_dead_letter: bool,
    /// The id and digest for its set's roster. Only a publish entry has them.
    pub identity: Option<PartIdentity>,
}

/// The parts that a message waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Set {
    /// The id of the waiting message.
    pub id: MessageId,
    /// The group whose settlement ends a part. If it is empty, the oldest group of the part's queue
    /// is used.
    pub group: Box<str>,
    /// The state records each published part. Sets of format 9 or from a dump have no roster.
    pub has_roster: bool,
    /// The message becomes a dead letter unless all parts were acknowledged.
    pub requires_success: bool,
    tally: PartTally,
    ended: Vec<u8>,
}

/// The number of parts of a set, by outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartTally {
    /// The total number of parts.
    pub count: u32,
    /// The parts that were acknowledged.
    pub acknowledged: u32,
    /// The parts that failed, and were not acknowledged later.
    pub failed: u32,
}

impl PartTally {
    /// Returns the number of parts that have not ended.
    #[must_use]
    pub fn missing(self) -> u32 {
        self.count.saturating_sub(self.acknowledged.saturating_add(self.failed))
    }

    /// Returns the bytes that the set adds to the size of its message: about the maximum size of
    /// its outcome bits.
    #[must_use]
    pub fn bytes(self) -> u32 {
        self.count / 4
    }
}

impl Set {
    /// Creates a set of `count` parts with the outcomes in `ended`; see [`Set::ended`]. Returns
    /// `None` if `ended` is not valid for that count.
    #[must_use]
    pub fn new(id: MessageId, count: u32, group: &str, ended: &[u8]) -> Option<Set> {
        let tally = PartTally { count, acknowledged: 0, failed: 0 };
        if ended.len() > tally.bytes() as usize + 1 {
            return None;
        }
        let mut set = Set {
            id,
            group: group.into(),
            has_roster: false,
            requires_success: false,
            tally,
            ended: Vec::new(),
        };
        for (index, bits) in
            (0..).zip(ended.iter().flat_map(|byte| [0, 2, 4, 6].map(|shift| (byte >> shift) & 3)))
        {
            if bits != 0 && (bits == ACKNOWLEDGED | FAILED || !set.end(index, bits == ACKNOWLEDGED))
            {
                return None;
            }
        }
        Some(set)
    }

    /// Returns the number of parts by outcome.
    #[must_use]
    pub fn tally(&self) -> PartTally {
        self.tally
    }

    /// Returns two bits per part, starting with the lowest bits of the first byte: 1 for
    /// acknowledged, 2 for failed. It stops at the last part that has ended.
    #[must_use]
    pub fn ended(&self) -> &[u8] {
        &self.ended
    }

    /// Whether its message would become a dead letter if it fell due now.
    #[must_use]
    pub fn is_unmet(&self) -> bool {
        self.requires_success && self.tally.acknowledged < self.tally.count
    }

    /// Whether a part was acknowledged. Returns `None` if it has not ended.
    pub(crate) fn outcome(&self, index: u32) -> Option<bool> {
        let bits = (self.ended.get(index as usize / 4)? >> (index % 4 * 2)) & 3;
        (bits != 0).then_some(bits == ACKNOWLEDGED)
    }

    /// Records the outcome of a part, and returns whether it changed. An ack overrides a failure.
    pub(crate) fn end(&mut self, index: u32, is_acknowledged: bool) -> bool {
        let at = index as usize / 4;
        let shift = index % 4 * 2;
        let before = self.ended.get(at).map_or(0, |byte| (byte >> shift) & 3);
        let after = if is_acknowledged { ACKNOWLEDGED } else { FAILED };
        if index >= self.tally.count || before == ACKNOWLEDGED || before == after {
            return false;
        }
        self.ended.resize(self.ended.len().max(at + 1), 0);
        self.ended[at] ^= (before ^ after) << shift;
        self.tally.acknowledged += u32::from(is_acknowledged);
        self.tally.failed = (self.tally.failed + u32::from(!is_acknowledged))
            .saturating_sub(u32::from(before == FAILED));
        true
    }

    /// Counts a failed part as missing again. Returns `false` if the part has not failed.
    pub(crate) fn reopen(&mut self, index: u32) -> bool {
        if self.outcome(index) != Some(false) {
            return false;
        }

        self.ended[index as usize / 4] ^= FAILED << (index % 4 * 2);
        self.tally.failed = self.tally.failed.saturating_sub(1);
        while self.ended.last() == Some(&0) {
            self.ended.pop();
        }
        true
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.0);
        put_bytes(out, self.group.as_bytes());
        let PartTally { count, acknowledged, failed } = self.tally;
        for number in [count, acknowledged, failed] {
            put_varint(out, number.into());
        }
        put_bytes(out, &self.ended);
    }

    fn decode(from: &mut Decoder<'_>, flags: u8) -> Result<Set, DecodeError> {
        let id = MessageId(from.array()?);
        let group = from.text()?.into();
        let tally = PartTally {
            count: from.u32("parts")?,
            acknowledged: from.u32("parts")?,
            failed: from.u32("parts")?,
        };
        Ok(Set {
            id,
            group,
            has_roster: flags & HAS_ROSTER != 0,
            requires_success: flags & REQUIRES_SUCCESS != 0,
            tally,
            ended: from.bytes()?.to_vec(),
        })
    }
}

impl<Waiting> Relation<Waiting> {
    /// Whether the relation is empty.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.latest == 0 && self.set.is_none() && self.part.is_none()
    }

    pub(crate) fn identity(&self) -> Option<PartIdentity> {
        self.part.as_ref()?.identity
    }

    fn encode(&self, out: &mut Vec<u8>, put_waiting: impl FnOnce(&Waiting, &mut Vec<u8>)) {
        let flag = |given: bool, flag: u8| if given { flag } else { 0 };
        out.push(
            flag(self.latest != 0, HAS_LATEST)
                | flag(self.set.is_some(), HAS_SET)
                | flag(self.part.is_some(), HAS_PART)
                | flag(self.part.as_ref().is_some_and(|part| part.is_dead_letter), IS_DEAD_LETTER)
                | flag(self.set.as_ref().is_some_and(|set| set.has_roster), HAS_ROSTER)
                | flag(self.set.as_ref().is_some_and(|set| set.requires_success), REQUIRES_SUCCESS)
                | flag(self.identity().is_some(), HAS_IDENTITY),
        );
        if self.latest != 0 {
            put_varint(out, self.latest);
        }

        if let Some(set) = &self.set {
            set.encode(out);
        }
        if let Some(part) = &self.part {
            put_varint(out, part.queue.0.into());
            put_varint(out, part.index.into());
            put_waiting(&part.waiting, out);
        }

        if let Some(identity) = self.identity() {
            identity.encode(out);
        }
    }

    fn decode(
        from: &mut Decoder<'_>,
        waiting: impl FnOnce(&mut Decoder<'_>) -> Result<Waiting, DecodeError>,
    ) -> Result<Relation<Waiting>, DecodeError> {
        let flags = from.byte()?;
        if flags
            & !(HAS_LATEST
                | HAS_SET
                | HAS_PART
                | IS_DEAD_LETTER
                | HAS_ROSTER
                | REQUIRES_SUCCESS
                | HAS_IDENTITY)
            != 0
        {
            return Err(DecodeError::Newer { what: "flag of a relation", number: flags.into() });
        }

        let has = |flag: u8| flags & flag != 0;
        let latest = if has(HAS_LATEST) { from.varint()? } else { 0 };
        let set = if has(HAS_SET) { Some(Set::decode(from, flags)?) } else { None };
        let mut relation = Relation { latest, set, part: None };
        if has(HAS_PART) {
            let queue = QueueId(from.u32("queue id")?);
            let index = from.u32("index of a part")?;
            let waiting = waiting(from)?;
            let identity = has(HAS_IDENTITY).then(|| PartIdentity::decode(from)).transpose()?;
            relation.part =
                Some(Part { queue, waiting, index, is_dead_letter: has(IS_DEAD_LETTER), identity });
        }
        Ok(relation)
    }
}

impl NewRelation {
    pub(crate) fn put_extension(&self, out: &mut Vec<u8>) {
        out.push(EXTENSION);
        self.encode(out, |delay_key, out| put_bytes(out, delay_key.as_bytes()));
    }

    pub(crate) fn from_item(from: &mut Decoder<'_>) -> Result<NewRelation, DecodeError> {
        Relation::decode(from, |from| Ok(from.text()?.into()))
    }
}

impl Relation {
    pub(crate) fn from_row(from: &mut Decoder<'_>) -> Result<Relation, DecodeError> {
        Relation::decode(from, |from| {
            Ok(DelayedKey { due: from.varint()?, number: from.varint()? })
        })
    }
}

impl DelayedKey {
    /// The lowest key of a delayed message in [`Relations`].
    pub(crate) const AFTER_POSITIONS: DelayedKey = DelayedKey { due: 1, number: 0 };

    /// Returns the key in [`Relations`] for the message at a position. It cannot collide with a
    /// delayed message, because none is due at 0.
    #[must_use]
    pub fn of_position(seq: Seq) -> DelayedKey {
        DelayedKey { due: 0, number: seq }
    }
}

/// The relations of one queue's messages. The relation of a message with a position is kept until
/// the checkpoint after the message's removal.
#[derive(Debug, Clone, Default)]
pub struct Relations {
    rows: Packed,
    /// The messages whose parts have all ended. It is derived from the rows.
    complete: BTreeSet<DelayedKey>,
}

impl Relations {
    /// Whether no message has a relation.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.rows.memory_bytes()
    }

    /// Returns the relation of a message.
    #[must_use]
    pub fn get(&self, place: DelayedKey) -> Option<Relation> {
        Some(Relation::from_row(&mut Decoder::new(self.row(place)?)).expect("`put` has written it"))
    }

    /// Returns the set that a delayed message waits for.
    #[must_use]
    pub fn set(&self, place: DelayedKey) -> Option<Set> {
        self.get(place)?.set
    }

    pub(crate) fn row(&self, place: DelayedKey) -> Option<&[u8]> {
        self.rows.get(place)
    }

    /// Returns the keys of the relations from `from` on, in order.
    pub(crate) fn places(&self, from: DelayedKey) -> impl Iterator<Item = DelayedKey> {
        self.rows.since(from).map(|(place, _)| place)
    }

    pub(crate) fn complete(&self) -> &BTreeSet<DelayedKey> {
        &self.complete
    }

    /// Sets or replaces the relation of a message.
    pub(crate) fn put(&mut self, place: DelayedKey, relation: &Relation) {
        self.remove(place);
        let mut row = Vec::new();
        relation.encode(&mut row, |waiting, out| {
            for number in [waiting.due, waiting.number] {
                put_varint(out, number);
            }
        });
        self.rows.insert(place, &row);
        self.complete
            .extend(relation.set.as_ref().filter(|set| set.tally.missing() == 0).map(|_| place));
    }

    /// Removes a message's relation, and returns whether it had one.
    pub(crate) fn remove(&mut self, place: DelayedKey) -> bool {
        self.complete.remove(&place);
        self.rows.remove(place, |_| ()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: MessageId = MessageId([7; 16]);

    #[test]
    fn a_row_is_pinned() {
        let part = Part {
            queue: QueueId(3),
            waiting: DelayedKey { due: 8, number: 9 },
            index: 2,
            is_dead_letter: true,
            identity: None,
        };
        let relation =
            Relation { latest: 5, set: Set::new(ID, 6, "g", &[0b10_00_01_01]), part: Some(part) };
        let mut relations = Relations::default();
        let place = DelayedKey { due: 4, number: 0 };
        relations.put(place, &relation);
        assert_eq!(
            relations.row(place).unwrap(),
            [&[15, 5][..], &ID.0, &[1, b'g', 6, 2, 1, 1, 0b10_00_01_01], &[3, 2, 8, 9]].concat()
        );
        assert_eq!(relations.get(place), Some(relation));
    }

    #[test]
    fn invalid_outcome_bits_are_refused() {
        for (count, ended, is_valid) in [
            (0, &[0][..], true),
            (5, &[0, 2], true),
            (5, &[0, 4], false),
            (5, &[3], false),
            (5, &[0, 0, 0], false),
            (0, &[1], false),
        ] {
            assert_eq!(Set::new(ID, count, "", ended).is_some(), is_valid, "{count} {ended:?}");
        }
    }
}
