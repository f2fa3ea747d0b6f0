//! The identifiers of the core. Ids are newtypes, so that a queue's number cannot be mistaken for a
//! group's.

use std::fmt;
use std::str::FromStr;

/// Milliseconds since the Unix epoch on the core's logical clock, which never goes back.
pub type Millis = u64;

/// A message's position in its queue, or its offset in a stream. Positions start at 0, have no
/// gaps, and follow the order of acceptance.
pub type Seq = u64;

/// A queue's number. It is never reused, even after the queue is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub u32);

impl QueueId {
    /// The bit that marks a stream of records. The numbers of queues stay below it.
    const RECORDS: u32 = 1 << 31;

    /// Returns the id of the hidden stream that holds this queue's [records](crate::record).
    #[must_use]
    pub const fn records(self) -> QueueId {
        QueueId(self.0 | QueueId::RECORDS)
    }

    /// Whether this is the id of a stream of records.
    #[must_use]
    pub const fn is_records(self) -> bool {
        self.0 & QueueId::RECORDS != 0
    }

    /// Returns the queue that a stream of records belongs to. For a queue it returns the queue
    /// itself.
    #[must_use]
    pub const fn owner(self) -> QueueId {
        QueueId(self.0 & !QueueId::RECORDS)
    }
}

/// A consumer group's number, unique in the shard and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

/// Identifies a connection for its lifetime.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// Identifies a subscription by its connection and the number that the client chose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionKey {
    /// The connection.
    pub session: SessionId,
    /// The client's number, which fits a `u32`. The broker numbers pulls above that range.
    pub number: u64,
}

impl SubscriptionKey {
    const PULLS: u64 = 1 << 32;

    /// Returns the key of the connection's `nth` pull, which cannot collide with a client's number.
    #[must_use]
    pub fn pull(session: SessionId, nth: u64) -> SubscriptionKey {
        SubscriptionKey { session, number: SubscriptionKey::PULLS + nth }
    }

    /// Returns the range of all keys of a connection.
    #[must_use]
    pub fn all_of(session: SessionId) -> std::ops::RangeInclusive<SubscriptionKey> {
        SubscriptionKey { session, number: 0 }..=SubscriptionKey { session, number: u64::MAX }
    }

    /// Whether it is a pull.
    #[must_use]
    pub fn is_pull(self) -> bool {
        self.number >= SubscriptionKey::PULLS
    }
}

/// A message id: a ULID if the broker generates it, or else the client's 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub [u8; 16]);

/// Generates the message ids of a shard. They are ULIDs of time, shard, queue and a counter, and
/// are unique without randomness.
///
/// The counter increases with every id, even if its message is refused, so two ids of one
/// millisecond differ. Two runs of the broker, or two leaders, use different milliseconds, because
/// each clock starts after the last recorded time.
#[derive(Debug, Clone)]
pub struct MessageIds {
    shard: u16,
    counter: u32,
}

impl MessageIds {
    /// Creates the generator for the shard with this number.
    #[must_use]
    pub fn of_shard(shard: u16) -> MessageIds {
        MessageIds { shard, counter: 0 }
    }

    /// Returns the id for the next message, which enters `queue` at `now`.
    #[inline]
    pub fn next(&mut self, now: Millis, queue: QueueId) -> MessageId {
        self.counter = self.counter.wrapping_add(1);
        MessageId::ulid(now, self.shard, queue, self.counter)
    }
}

impl MessageId {
    /// Builds an id that sorts by time, and is also a valid UUID. [`MessageIds`] supplies the
    /// counter.
    #[must_use]
    #[inline]
    pub fn ulid(now: Millis, shard: u16, queue: QueueId, counter: u32) -> MessageId {
        // The UUID version and variant are for clients that format the id as a UUID and validate it.
        let version_and_shard = 0x4000 | shard & 0x0fff;
        let variant_and_queue = 0x8000_0000 | queue.0 & 0x3fff_ffff;
        let id = u128::from(now) << 80
            | u128::from(version_and_shard) << 64
            | u128::from(variant_and_queue) << 32
            | u128::from(counter);
        MessageId(id.to_be_bytes())
    }
}

/// Crockford's base 32.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

impl fmt::Display for MessageId {
    /// Formats the id as a ULID: 26 characters of Crockford's base 32.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = u128::from_be_bytes(self.0);
        let mut text = [0; 26];
        for (place, character) in text.iter_mut().rev().enumerate() {
            let digit = (value >> (place * 5)) & 31;
            *character = ALPHABET[usize::try_from(digit).expect("five bits")];
        }
        f.write_str(str::from_utf8(&text).expect("the alphabet is ASCII"))
    }
}

impl FromStr for MessageId {
    type Err = NoMessageId;

    /// Parses the output of `Display`, ignoring case.
    fn from_str(text: &str) -> Result<MessageId, NoMessageId> {
        if text.len() != 26 {
            return Err(NoMessageId);
        }
        let mut value = 0_u128;
        for (at, letter) in text.bytes().enumerate() {
            let digit = ALPHABET
                .iter()
                .position(|known| known.eq_ignore_ascii_case(&letter))
                .ok_or(NoMessageId)?;
            // 26 digits hold two bits more than 16 bytes.
            if at == 0 && digit > 7 {
                return Err(NoMessageId);
            }
            value = value << 5 | u128::try_from(digit).expect("five bits");
        }
        Ok(MessageId(value.to_be_bytes()))
    }
}

/// The error for text that is not a message id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a message id must be 26 letters and digits in Crockford base32, starting with 0 to 7")]
pub struct NoMessageId;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ulids_sort_by_time_and_print_as_26_characters() {
        let early = MessageId::ulid(1, 0, QueueId(9), 7);
        let late = MessageId::ulid(2, 0, QueueId(1), 0);
        assert!(early < late);
        assert_eq!(early.to_string().len(), 26);
        assert!(early.to_string() < late.to_string());
        assert_eq!(MessageId([0xff; 16]).to_string(), "7ZZZZZZZZZZZZZZZZZZZZZZZZZ");
        for id in [early, late, MessageId([0xff; 16])] {
            assert_eq!(id.to_string().parse(), Ok(id));
            assert_eq!(id.to_string().to_lowercase().parse(), Ok(id));
        }

        for text in [
            "",
            "8ZZZZZZZZZZZZZZZZZZZZZZZZZ",
            "7ZZZZZZZZZZZZZZZZZZZZZZZZU",
            "7ZZZZZZZZZZZZZZZZZZZZZZZZ",
        ] {
            assert_eq!(text.parse::<MessageId>(), Err(NoMessageId), "{text:?}");
        }
    }

    #[test]
    fn an_id_has_time_shard_queue_and_counter_around_the_marks_of_a_uuid() {
        let id = MessageId::ulid(0x00ff_0102_0304_0506, 0xf708, QueueId(0xc90a_0b0c), 0x0d0e_0f10);
        assert_eq!(id.0, [1, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10, 11, 12, 13, 14, 15, 16]);
    }

    #[test]
    fn ids_of_one_millisecond_are_distinct() {
        let mut ids = MessageIds::of_shard(0);
        let given: Vec<_> = (0..1_000).map(|number| ids.next(5, QueueId(number % 2))).collect();
        let distinct: std::collections::BTreeSet<_> = given.iter().collect();
        assert_eq!(distinct.len(), given.len());
        assert!(
            given.iter().all(|id| *id < ids.next(6, QueueId(0))),
            "a later one sorts behind them"
        );
    }
}
