//! The identifiers of the core. Ids are newtypes, so that a queue's number cannot pass for a
//! group's.

use std::fmt;
use std::str::FromStr;

/// Milliseconds since the Unix epoch on the core's logical clock, which never goes back.
pub type Millis = u64;

/// A message's position in its queue, or offset in its stream: from 0, without gaps, in order of
/// acceptance.
pub type Seq = u64;

/// A queue's number. Never reused, also not after a delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub u32);

impl QueueId {
    /// The numbers of queues stay below this bit.
    const RECORDS: u32 = 1 << 31;

    /// The number of the hidden stream that has this queue's [records](crate::record).
    #[must_use]
    pub const fn records(self) -> QueueId {
        QueueId(self.0 | QueueId::RECORDS)
    }

    /// Whether it is the number of such a stream.
    #[must_use]
    pub const fn is_records(self) -> bool {
        self.0 & QueueId::RECORDS != 0
    }

    /// The queue whose records the stream with this number has. For a queue it is the queue itself.
    #[must_use]
    pub const fn owner(self) -> QueueId {
        QueueId(self.0 & !QueueId::RECORDS)
    }
}

/// A consumer group's number, unique in the shard and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

/// A connection, for as long as it lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// A subscription: the connection and the number that the client gave it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionKey {
    /// The connection.
    pub session: SessionId,
    /// The client's number, a u32; above that range the broker numbers pulls.
    pub number: u64,
}

impl SubscriptionKey {
    const PULLS: u64 = 1 << 32;

    /// The connection's `nth` pull, which no number of a client's can name.
    #[must_use]
    pub fn pull(session: SessionId, nth: u64) -> SubscriptionKey {
        SubscriptionKey { session, number: SubscriptionKey::PULLS + nth }
    }

    /// Whether it is a pull.
    #[must_use]
    pub fn is_pull(self) -> bool {
        self.number >= SubscriptionKey::PULLS
    }
}

/// A message id: a ULID when the broker makes it, the client's 16 bytes otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId(pub [u8; 16]);

/// Gives the messages of a shard their ids: ULIDs of time, shard, queue and a counter, unique
/// without randomness.
///
/// The counter rises with every id, whatever becomes of its message, so two ids of one millisecond
/// differ. Two starts of the broker, or two leaders, give ids of different milliseconds: the clock
/// of each begins behind the last time that was recorded.
#[derive(Debug, Clone)]
pub struct MessageIds {
    shard: u16,
    counter: u32,
}

impl MessageIds {
    /// The ids of a shard, by its number.
    #[must_use]
    pub fn of_shard(shard: u16) -> MessageIds {
        MessageIds { shard, counter: 0 }
    }

    /// The id of the next message, which enters `queue` at `now`.
    pub fn next(&mut self, now: Millis, queue: QueueId) -> MessageId {
        self.counter = self.counter.wrapping_add(1);
        MessageId::ulid(now, self.shard, queue, self.counter)
    }
}

impl MessageId {
    /// An id that sorts by time, and is also a valid UUID. [`MessageIds`] counts the ids of one
    /// millisecond.
    #[must_use]
    pub fn ulid(now: Millis, shard: u16, queue: QueueId, counter: u32) -> MessageId {
        let mut bytes = [0; 16];
        bytes[..6].copy_from_slice(&now.to_be_bytes()[2..]);
        bytes[6..8].copy_from_slice(&shard.to_be_bytes());
        bytes[8..12].copy_from_slice(&queue.0.to_be_bytes());
        // The version and the variant of a UUID, for clients that write the id as one and validate
        // it.
        (bytes[6], bytes[8]) = (0x40 | bytes[6] & 0x0f, 0x80 | bytes[8] & 0x3f);
        bytes[12..].copy_from_slice(&counter.to_be_bytes());
        MessageId(bytes)
    }
}

/// Crockford's base 32.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

impl fmt::Display for MessageId {
    /// 26 characters of Crockford's base 32, as ULIDs are written.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = u128::from_be_bytes(self.0);
        for shift in (0..26).rev() {
            let digit = (value >> (shift * 5)) & 31;
            let index = usize::try_from(digit).expect("five bits");
            write!(f, "{}", char::from(ALPHABET[index]))?;
        }
        Ok(())
    }
}

impl FromStr for MessageId {
    type Err = NoMessageId;

    /// Reads what `Display` writes, in any case.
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

/// A text that is no message id.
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
    fn no_id_comes_twice_within_a_millisecond() {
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
