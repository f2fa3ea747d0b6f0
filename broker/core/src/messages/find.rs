//! [`FindHashes`]: eight bytes of hashes per message, which let a scan find candidates without
//! reading payloads. [`Probe`] is the search key.
//!
//! Hashes collide, so the caller verifies each candidate in its stored form. This module knows
//! neither contracts nor payloads. `Messages::candidates` scans a chunk. docs/adr/delivery/0065
//! explains why there is no index.

use crate::encoding::codec::{DecodeError, Decoder};
use crate::ids::{MessageId, Seq};
use crate::messages::properties::Properties;
use crate::stored::key_hash;

/// The tag of the hashes among the [extensions](crate::encoding::extension) of a message.
pub(crate) const EXTENSION: u8 = 1;

/// The bit masks of the three hashes.
const VALUE: u64 = 0xff_ffff;
const ID: u64 = VALUE << 24;
const SOURCE: u64 = 0xffff << 48;

/// Hashes of a message's id (24 bits), of its find value (24 bits), and of the source of that value
/// (16 bits).
///
/// The source is the path of a field, or empty for the ordering key. It lets a scan recognize
/// messages that were hashed under another `find_by`, or in another queue. The hashes are stored,
/// so the functions must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FindHashes(u64);

impl FindHashes {
    /// No hashes, for a message whose queue had neither `find_by` nor `keep_finished` when it
    /// arrived.
    pub const NONE: FindHashes = FindHashes(0);

    /// Returns the hashes of a message that has `value` in `source`.
    #[must_use]
    #[inline]
    pub fn of(id: MessageId, source: &str, value: &str) -> FindHashes {
        FindHashes(source_bits(source) | id_bits(id) | value_bits(value))
    }

    /// Returns hashes that contain only the id.
    #[inline]
    pub(crate) fn of_id(id: MessageId) -> FindHashes {
        FindHashes(id_bits(id))
    }

    /// Returns 16 bits of the id's hash.
    #[inline]
    pub(crate) fn id_tag(self) -> u16 {
        u16::try_from((self.0 & ID) >> 32).expect("the id's hash ends at bit 48")
    }

    /// Whether the value comes from this source.
    #[must_use]
    #[inline]
    pub fn are_from(self, source: &str) -> bool {
        self.0 & SOURCE == source_bits(source)
    }

    /// Whether there are any hashes.
    #[must_use]
    #[inline]
    pub fn are_some(self) -> bool {
        self != FindHashes::NONE
    }

    /// Appends the hashes as an extension, if there are any.
    pub(crate) fn put_extension(self, out: &mut Vec<u8>) {
        if self.are_some() {
            out.push(EXTENSION);
            out.extend_from_slice(&self.0.to_le_bytes());
        }
    }

    /// Decodes the content of the extension.
    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<FindHashes, DecodeError> {
        Ok(FindHashes(u64::from_le_bytes(from.array()?)))
    }

    /// Returns the hashes as one number, for a column.
    pub(crate) fn number(self) -> u64 {
        self.0
    }

    /// Reverses [`FindHashes::number`].
    pub(crate) fn from_number(number: u64) -> FindHashes {
        FindHashes(number)
    }
}

/// The finalizer of splitmix64. It is needed because ids, and the hashes of short texts, differ in
/// few bits.
#[inline]
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

/// Returns the hash of a source. It is never 0, so that hashes differ from [`FindHashes::NONE`].
/// The ordering key has a reserved value.
fn source_bits(source: &str) -> u64 {
    if source.is_empty() { 1 << 48 } else { (mix(key_hash(source)) & SOURCE).max(2 << 48) }
}

/// Returns the hash of an id, in its bits of [`FindHashes`].
#[inline]
fn id_bits(id: MessageId) -> u64 {
    let half = |at: usize| u64::from_le_bytes(id.0[at..at + 8].try_into().expect("eight bytes"));
    mix(mix(half(0)) ^ half(8)) & ID
}

/// Returns the hash of a value, in its bits of [`FindHashes`].
fn value_bits(value: &str) -> u64 {
    mix(key_hash(value)) & VALUE
}

/// A value that matches no masked hash.
const NOTHING: u64 = u64::MAX;

/// The search key of a scan: an id, a value, or both.
#[derive(Debug, Clone, Copy)]
pub struct Probe {
    id: u64,
    /// The hashes of the value as it was given, and as a field would store it.
    values: [u64; 2],
    /// The hash of the source to search, or [`NOTHING`] in a search by id only.
    source: u64,
    /// The hash of the ordering key, if that is the source and [`Properties::key`] can decide.
    key: Option<u64>,
}

impl Probe {
    /// Creates a probe for an id.
    #[must_use]
    pub fn for_id(id: MessageId) -> Probe {
        Probe { id: id_bits(id), values: [NOTHING; 2], source: NOTHING, key: None }
    }

    /// Creates a probe for either of two values in `source`, and for `id` if it is given. The first
    /// value may be an ordering key.
    #[must_use]
    pub fn for_values(id: Option<MessageId>, source: &str, values: [&str; 2]) -> Probe {
        Probe {
            id: id.map_or(NOTHING, id_bits),
            values: values.map(value_bits),
            source: source_bits(source),
            key: source.is_empty().then(|| key_hash(values[0])),
        }
    }

    /// Adapts the probe to messages whose properties lack their ordering key, such as records.
    #[must_use]
    pub fn without_keys(self) -> Probe {
        Probe { key: None, ..self }
    }

    /// Whether a message may match.
    #[must_use]
    #[inline]
    pub fn may_match(&self, properties: Properties) -> bool {
        let hashes = properties.find.0;
        let may_have_id = if hashes == 0 { self.id != NOTHING } else { hashes & ID == self.id };
        let may_have_value = match self.source {
            NOTHING => false,
            source if hashes & SOURCE == source => self.values.contains(&(hashes & VALUE)),
            _ => self.key.is_none_or(|key| key == properties.key),
        };
        may_have_id || may_have_value
    }

    /// Whether these hashes alone show that none of their messages matches. It has no branches, so
    /// that the compiler vectorises it.
    pub(crate) fn rules_out(&self, column: &[u64]) -> bool {
        let Probe { id, values: [first, second], source, key: _ } = *self;
        let found = if source == NOTHING {
            column.iter().fold(false, |found, hashes| found | (*hashes == 0) | (hashes & ID == id))
        } else {
            column.iter().fold(false, |found, hashes| {
                found
                    | (hashes & SOURCE != source)
                    | (hashes & ID == id)
                    | (hashes & VALUE == first)
                    | (hashes & VALUE == second)
            })
        };
        !found
    }
}

/// The result of scanning one chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidates {
    /// The lowest position that was scanned. The scan continues below it.
    pub from: Seq,
    /// The stored messages that may match, in order.
    pub seqs: Vec<Seq>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::QueueId;
    use crate::messages::{MessageMeta, Messages};

    fn id(seq: Seq) -> MessageId {
        MessageId::ulid(1_800_000_000_000 + seq / 100, 0, QueueId(1), u32::try_from(seq).unwrap())
    }

    /// Builds messages in which message `n` has the value and the ordering key `n`. `source`
    /// returns the source of its hashes, if it has any.
    fn messages(count: u64, source: impl Fn(Seq) -> Option<&'static str>) -> Messages {
        let mut messages = Messages::default();
        for seq in 0..count {
            let find = source(seq).map_or(FindHashes::NONE, |source| {
                FindHashes::of(id(seq), source, &seq.to_string())
            });
            messages.push(
                seq,
                MessageMeta {
                    size: 1,
                    properties: Properties {
                        key: key_hash(&seq.to_string()),
                        find,
                        ..Properties::PLAIN
                    },
                    at: seq,
                },
            );
        }
        messages
    }

    fn scan(messages: &Messages, probe: &Probe, since: u64) -> Vec<Seq> {
        let mut end = Seq::MAX;
        let mut found = Vec::new();
        while let Some(Candidates { from, seqs }) = messages.candidates(0..end, since, probe) {
            found.extend(seqs.into_iter().rev());
            end = from;
        }
        found
    }

    #[test]
    fn the_hashes_are_pinned() {
        assert_eq!(FindHashes::of(MessageId([0; 16]), "", "").0, 1 << 48);
        assert_eq!(FindHashes::of(MessageId([7; 16]), "order_id", "4711").0, 0x4fd3_bc15_9324_45d2);
    }

    #[test]
    fn only_the_matching_message_is_a_candidate() {
        let messages = messages(20_000, |_| Some("order_id"));
        for seq in [0, 1_023, 1_024, 4_711, 19_999] {
            assert_eq!(scan(&messages, &Probe::for_id(id(seq)), 0), [seq]);
            assert_eq!(
                scan(
                    &messages,
                    &Probe::for_values(None, "order_id", ["other", &seq.to_string()]),
                    0
                ),
                [seq]
            );
        }
        assert!(
            scan(&messages, &Probe::for_id(id(5)), 1_024).is_empty(),
            "older chunks are passed over"
        );
    }

    #[test]
    fn a_message_without_hashes_or_with_those_of_another_field_is_a_candidate() {
        let messages = messages(3_000, |seq| {
            [(5, None), (2_000, Some("other")), (2_999, None)]
                .into_iter()
                .find(|odd| odd.0 == seq)
                .map_or(Some("id"), |odd| odd.1)
        });
        assert_eq!(
            scan(&messages, &Probe::for_values(None, "id", ["7"; 2]), 0),
            [2_999, 2_000, 7, 5]
        );
        assert_eq!(scan(&messages, &Probe::for_id(id(7)), 0), [2_999, 7, 5]);
    }

    #[test]
    fn the_hashes_of_a_delayed_message_are_in_its_row() {
        use crate::{Delayed, DelayedKey, DelayedMessage, Priority};
        let properties = Properties {
            find: FindHashes::of(id(0), "id", "7"),
            priority: Priority::MAX,
            ..Properties::PLAIN
        };
        let key = DelayedKey { due: 7, number: 0 };
        let message = DelayedMessage { size: 5, properties };
        for delay_key in ["", "k"] {
            let mut delayed = Delayed::default();
            let mut loaded = Delayed::default();
            let mut row = Vec::new();
            delayed.insert(key, message, delay_key, None);
            assert!(delayed.encode(key, &mut row));
            loaded.decode(key, &mut Decoder::new(&row)).unwrap();
            assert_eq!(loaded.get(key), Some(message));
        }
    }

    #[test]
    fn an_ordering_key_needs_no_hashes() {
        let messages = messages(3_000, |_| None);
        let probe = Probe::for_values(None, "", ["7"; 2]);
        assert_eq!(scan(&messages, &probe, 0), [7]);
        assert_eq!(scan(&messages, &probe.without_keys(), 0).len(), 3_000);
    }

    #[test]
    fn the_hashes_stay_when_a_chunk_is_thinned_stored_and_loaded() {
        let mut messages = messages(2_500, |seq| (seq > 1_100).then_some("id"));
        (0..2_500).filter(|seq| seq % 10 != 3).for_each(|seq| assert!(messages.remove(seq)));
        let mut loaded = Messages::default();
        for number in 0..3 {
            let mut row = Vec::new();
            messages.encode_chunk(number, &mut row);
            let mut from = Decoder::new(&row);
            loaded.decode_chunk(number, &mut from).unwrap();
            from.finish().unwrap();
        }
        assert!((0..2_500).all(|seq| loaded.get(seq) == messages.get(seq)));
        assert_eq!(scan(&loaded, &Probe::for_id(id(2_013)), 2_000)[..2], [2_013, 1_093]);
    }
}
