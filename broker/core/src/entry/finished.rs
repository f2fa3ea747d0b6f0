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

/// Messages that one group finishes with the same outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endings {
    /// The messages' queue.
    pub queue: QueueId,
    /// The group, or `None` if the messages expired in a queue without groups.
    pub group: Option<GroupId>,
    /// The outcome.
    pub outcome: Outcome,
    /// The messages' positions.
    pub seqs: Vec<Seq>,
}

/// Finishes messages. A message that was already finished gets neither a dead letter nor a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finished {
    /// The messages and their outcome.
    pub endings: Endings,
    /// One item per message if they are dead-lettered, and otherwise empty.
    pub dead_letters: Vec<Item>,
    /// One item per message, or empty. An item without a stored form stands for a message that gets
    /// no record.
    pub records: Vec<Item>,
}

impl Endings {
    /// Appends the queue, the group, the outcome and the positions.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(self.queue.0));
        put_optional_group(out, self.group);
        out.push(self.outcome as u8);
        put_seqs(out, &self.seqs);
    }
}

impl Finished {
    /// Builds the entry from `items`: first the dead letters, then the records. Returns `None` if
    /// their number does not match the messages.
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

    /// Returns the record for the entry's message at index `at`, if it gets one.
    #[must_use]
    pub fn record(&self, at: usize) -> Option<&Item> {
        self.records.get(at).filter(|record| !record.stored.is_empty())
    }

    /// Decodes the entry, and checks that its items match its messages.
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
