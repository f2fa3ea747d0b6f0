//! [`Record`]: the record that a queue with `keep_finished` stores when a group finishes a message.
//!
//! A record is a message of a hidden stream (`state/records.rs`). Its stored form is that of the
//! finished message, followed by one more field with the outcome. So any code that reads a stored
//! form can read a record too. docs/adr/delivery/0065 explains the design.

use crate::encoding::codec::{DecodeError, Decoder, put_bytes, put_varint};
use crate::ids::{Millis, Seq};
use crate::stored::{Fields, split_attachment};

/// The largest payload that a record includes.
pub const PAYLOAD_BYTES_MAX: usize = 16 << 10;

/// The field of a stored form that holds the [`Record`]. `qwerq.v1.Delivered` does not use this
/// number.
const FACTS: u64 = 2_047;

/// The field of the payload.
const PAYLOAD: u64 = 15;

const VERSION: u8 = 1;
const HAS_RESULT: u8 = 1;
const LACKS_PAYLOAD: u8 = 2;

/// How a group finished a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Outcome {
    /// A consumer acknowledged it.
    Acked = 0,
    /// It became a dead letter, possibly because it expired.
    DeadLettered = 1,
    /// It failed under `on_failure = drop`, or an operator dropped it.
    Dropped = 2,
    /// Its time to live passed, and the queue dropped it.
    Expired = 3,
}

impl Outcome {
    /// All outcomes, in the order of their stored values.
    pub const ALL: [Outcome; 4] =
        [Outcome::Acked, Outcome::DeadLettered, Outcome::Dropped, Outcome::Expired];

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Outcome, DecodeError> {
        let byte = from.byte()?;
        Outcome::ALL
            .get(usize::from(byte))
            .copied()
            .ok_or(DecodeError::Newer { what: "outcome", number: u64::from(byte) })
    }
}

/// An attempt that failed before the message ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Failure<'a> {
    /// 1 for the first one.
    pub attempt: u32,
    /// When it failed.
    pub at: Millis,
    /// The client that held the message.
    pub consumer: &'a str,
    /// How it failed, such as `nack`.
    pub how: &'a str,
    /// The consumer's reason.
    pub error: &'a str,
}

/// The outcome data of a record. Times are wall-clock times. The accompanying stored form has the
/// id, the publish time, the headers, the ordering key, the lane, the priority and the payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record<'a> {
    /// The position that the message had in its queue.
    pub seq: Seq,
    /// The group that finished it, or an empty string if it expired in a queue without groups.
    pub group: &'a str,
    /// How it ended.
    pub outcome: Outcome,
    /// When it ended.
    pub ended_at: Millis,
    /// When its last delivery began, or 0 if it was not leased when it ended.
    pub delivered_at: Millis,
    /// The last client that held it.
    pub consumer: &'a str,
    /// How many deliveries it has had.
    pub attempts: u32,
    /// The dead letter reason, or an empty string if it was not dead-lettered.
    pub reason: &'a str,
    /// The error that ended it.
    pub error: &'a str,
    /// The earlier failed attempts, as far as the leader knew them.
    pub failures: Vec<Failure<'a>>,
    /// The result in its ack, and the contract version that accepted the result or 0.
    pub result: Option<(&'a [u8], u32)>,
    /// The size of the payload, if the record omits it. [`Record::encode`] ignores this field and
    /// computes the size.
    pub left_out_bytes: Option<u64>,
}

impl<'a> Record<'a> {
    /// Appends the record of the message with this stored form. It leaves out the attachment, and a
    /// payload above [`PAYLOAD_BYTES_MAX`].
    pub fn encode(&self, stored: &[u8], out: &mut Vec<u8>) {
        let stored = split_attachment(stored).1;
        let is_large = stored.len() > PAYLOAD_BYTES_MAX;
        let left_out = is_large
            .then(|| Fields::of(stored).payload().0.len())
            .filter(|bytes| *bytes > PAYLOAD_BYTES_MAX);
        match left_out {
            None => out.extend_from_slice(stored),
            Some(_) => Fields::of(stored).copy_without(PAYLOAD, out),
        }

        put_varint(out, FACTS << 3 | 2);
        // Reserve one byte for the length prefix, which usually suffices.
        let length_at = out.len();
        out.push(0);
        self.encode_facts(left_out, out);
        let length = out.len() - length_at - 1;
        match u8::try_from(length) {
            Ok(short @ ..0x80) => out[length_at] = short,
            _ => {
                let mut long = Vec::new();
                put_varint(&mut long, length as u64);
                out.splice(length_at..=length_at, long);
            }
        }
    }

    fn encode_facts(&self, left_out: Option<usize>, out: &mut Vec<u8>) {
        let Record {
            seq,
            group,
            outcome,
            ended_at,
            delivered_at,
            consumer,
            attempts,
            reason,
            error,
            failures,
            result,
            left_out_bytes: _,
        } = self;
        let flags = if result.is_some() { HAS_RESULT } else { 0 }
            | if left_out.is_some() { LACKS_PAYLOAD } else { 0 };
        out.extend_from_slice(&[VERSION, flags, *outcome as u8]);
        for number in [*seq, *ended_at, *delivered_at, u64::from(*attempts)] {
            put_varint(out, number);
        }

        for text in [group, consumer, reason, error] {
            put_bytes(out, text.as_bytes());
        }
        put_varint(out, failures.len() as u64);
        for Failure { attempt, at, consumer, how, error } in failures {
            put_varint(out, u64::from(*attempt));
            put_varint(out, *at);
            for text in [consumer, how, error] {
                put_bytes(out, text.as_bytes());
            }
        }

        if let Some((result, version)) = result {
            put_bytes(out, result);
            put_varint(out, u64::from(*version));
        }
        if let Some(bytes) = left_out {
            put_varint(out, bytes as u64);
        }
    }

    /// Decodes the outcome data from the stored form of a record.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the bytes are not a record, or a newer version wrote them.
    pub fn decode(stored: &'a [u8]) -> Result<Record<'a>, DecodeError> {
        let from = &mut Decoder::new(Fields::of(stored).field(FACTS));
        from.version("record version", VERSION)?;
        let flags = from.byte()?;
        let outcome = Outcome::decode(from)?;
        let seq = from.varint()?;
        let ended_at = from.varint()?;
        let delivered_at = from.varint()?;
        let attempts = from.u32("attempts")?;
        let group = from.text()?;
        let consumer = from.text()?;
        let reason = from.text()?;
        let error = from.text()?;
        let mut failures = Vec::new();
        for _ in 0..from.count("failures")? {
            let attempt = from.u32("attempt")?;
            let at = from.varint()?;
            failures.push(Failure {
                attempt,
                at,
                consumer: from.text()?,
                how: from.text()?,
                error: from.text()?,
            });
        }

        let result = if flags & HAS_RESULT == 0 {
            None
        } else {
            Some((from.bytes()?, from.u32("result version")?))
        };
        let left_out_bytes = if flags & LACKS_PAYLOAD == 0 { None } else { Some(from.varint()?) };
        Ok(Record {
            seq,
            group,
            outcome,
            ended_at,
            delivered_at,
            consumer,
            attempts,
            reason,
            error,
            failures,
            result,
            left_out_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored::{Content, attachment, header};
    use crate::{MessageId, Priority};

    fn message(payload: &[u8]) -> Vec<u8> {
        let mut stored = Vec::new();
        attachment(&mut stored, b"of a front end");
        let id = MessageId([9; 16]);
        let headers = [("trace", "1")].into_iter();
        let priority = Priority::MAX;
        Content {
            id,
            published_at: 5,
            schema_version: 2,
            headers,
            ordering_key: "k",
            lane: "acme",
            priority,
            delay_key: "",
            payload,
        }
        .encode(&mut stored);
        header(&mut stored, "behind", "the payload");
        stored
    }

    fn acked() -> Record<'static> {
        Record {
            seq: 7,
            group: "g",
            outcome: Outcome::Acked,
            ended_at: 9,
            delivered_at: 8,
            consumer: "c",
            attempts: 1,
            reason: "",
            error: "",
            failures: Vec::new(),
            result: None,
            left_out_bytes: None,
        }
    }

    #[test]
    fn record_encoding_is_pinned() {
        let mut record = Vec::new();
        acked().encode(&[], &mut record);
        assert_eq!(record, [0xfa, 0x7f, 14, 1, 0, 0, 7, 9, 8, 1, 1, b'g', 1, b'c', 0, 0, 0]);
    }

    #[test]
    fn a_record_has_its_message_and_leaves_out_only_a_payload_above_the_limit() {
        let failures = vec![
            Failure {
                attempt: 1,
                at: 6,
                consumer: "a",
                how: "nack",
                error: "no such customer"
            };
            3
        ];
        for (bytes, result) in [
            (0, None),
            (PAYLOAD_BYTES_MAX, Some((&[][..], 0))),
            (PAYLOAD_BYTES_MAX + 1, Some((&[3; 500][..], 2))),
        ] {
            let payload = vec![1; bytes];
            let is_kept = bytes <= PAYLOAD_BYTES_MAX;
            let facts = Record {
                failures: failures.clone(),
                result,
                left_out_bytes: (!is_kept).then_some(bytes as u64),
                ..acked()
            };
            let mut record = Vec::new();
            facts.encode(&message(&payload), &mut record);
            assert_eq!(Record::decode(&record), Ok(facts));

            let fields = Fields::of(&record);
            assert_eq!(
                (fields.id(), fields.lane(), fields.header("behind")),
                (Some([9; 16]), "acme", Some("the payload"))
            );
            assert_eq!(fields.payload().0, if is_kept { &payload[..] } else { &[] });
            assert_eq!(split_attachment(&record).0, b"");
        }
    }

    #[test]
    fn plain_message_and_truncated_record_fail_to_decode() {
        assert!(Record::decode(&message(b"p")).is_err());
        let mut record = Vec::new();
        acked().encode(&message(b"p"), &mut record);
        assert!((0..record.len()).all(|cut| Record::decode(&record[..cut]).is_err()));
    }
}
