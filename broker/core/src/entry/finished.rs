//! The entry that settles messages and records their outcome, including their dead letters and
//! finished-message records.
//!
//! A queue for which no outcome matters writes the smaller `Settle`, `Moved` and `Removed`.
//! `state/endings.rs` applies this entry.

use super::encoding::{put_seqs, queue, seqs};
use super::item::{Item, items};
use super::moved::{optional_group, put_optional_group};
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{GroupId, QueueId, Seq};
use crate::record::Outcome;

/// Messages that one group ends in one way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endings {
    /// Which queue.
    pub queue: QueueId,
    /// Which group. `None`: the queue has none, and the messages have expired.
    pub group: Option<GroupId>,
    /// How they end.
    pub outcome: Outcome,
    /// Which messages.
    pub seqs: Vec<Seq>,
}

/// Messages end. One that has ended before gets neither a dead letter nor a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finished {
    /// Which ones, and how.
    pub endings: Endings,
    /// One for each message if they are dead-lettered, and otherwise none.
    pub dead_letters: Vec<Item>,
    /// One for each message, or none at all. An item without a stored form stands for a message
    /// that gets no record.
    pub records: Vec<Item>,
}

impl Endings {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.queue.0));
        put_optional_group(out, self.group);
        out.push(self.outcome as u8);
        put_seqs(out, &self.seqs);
    }
}

impl Finished {
    /// The entry with these items: first the dead letters, then the records. `None`: their number
    /// does not fit the messages.
    #[must_use]
    pub fn new(endings: Endings, mut items: Vec<Item>) -> Option<Finished> {
        let count = endings.seqs.len();
        let (dead_letters, records) = if endings.outcome == Outcome::DeadLettered {
            let records = (items.len() >= count).then(|| items.split_off(count))?;
            (items, records)
        } else {
            (Vec::new(), items)
        };
        (records.is_empty() || records.len() == count).then_some(Finished {
            endings,
            dead_letters,
            records,
        })
    }

    /// The record of the message at an index of the entry, if it gets one.
    #[must_use]
    pub fn record(&self, at: usize) -> Option<&Item> {
        self.records.get(at).filter(|record| !record.stored.is_empty())
    }

    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Finished, DecodeError> {
        let endings = Endings {
            queue: queue(from)?,
            group: optional_group(from)?,
            outcome: Outcome::decode(from)?,
            seqs: seqs(from)?,
        };
        let items = items(from)?;
        let value = items.len() as u64;
        Finished::new(endings, items)
            .ok_or(DecodeError::Invalid { field: "items of finished messages", value })
    }
}
