//! Messages that move within a queue or between queues. The origin determines the destination.

use super::encoding::{put_seqs, queue, seqs};
use super::item::{Item, items};
use crate::delayed::DelayedKey;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{GroupId, QueueId, Seq};
use crate::queue::handler::Letters;
use crate::schedule::Run;

/// An atomic move. A message that has already left its origin does not arrive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    /// The origin, which determines the destination.
    pub origin: Origin,
    /// The messages as they are stored in the destination, one for each message of the origin.
    pub items: Vec<Item>,
}

/// Where moved messages come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// Delayed messages become due in their queue.
    Due {
        /// The queue.
        queue: QueueId,
        /// The delayed messages.
        keys: Vec<DelayedKey>,
    },
    /// Delayed messages that required all their parts to succeed become dead letters instead of
    /// becoming due. This needs format 10.
    PartsFailed {
        /// The queue.
        queue: QueueId,
        /// The delayed messages.
        keys: Vec<DelayedKey>,
    },
    /// Messages are settled for a group, and become dead letters.
    Failed {
        /// The source queue.
        queue: QueueId,
        /// The group, or `None` to remove the messages for all groups.
        group: Option<GroupId>,
        /// The messages.
        seqs: Vec<Seq>,
    },
    /// Messages that violate the contract become dead letters without entering the queue.
    Invalid {
        /// The queue that they were published to.
        queue: QueueId,
        /// The number of messages.
        count: usize,
    },
    /// Dead letters return to a queue. If both queues are the same, the message is stored again
    /// with a higher priority.
    Redriven {
        /// The dead letter queue.
        from: QueueId,
        /// The dead letters.
        seqs: Vec<Seq>,
        /// The destination queue.
        to: QueueId,
        /// The only group that receives them, or `None` for all groups.
        only: Option<GroupId>,
    },
    /// A schedule publishes its message.
    Scheduled(Box<Run>),
    /// Dead letters are copied for a dead letter handler, and stay where they are. This needs
    /// format 11.
    Reported {
        /// The handler's queue of reports.
        to: QueueId,
        /// The dead letters that the leader has examined.
        letters: Letters,
        /// The position after the last one that it has examined.
        below: Seq,
        /// Those that concern the handler. There may be none.
        seqs: Vec<Seq>,
    },
}

impl Origin {
    /// Returns the number of messages.
    #[must_use]
    pub fn count(&self) -> usize {
        match self {
            Origin::Due { keys, .. } | Origin::PartsFailed { keys, .. } => keys.len(),
            Origin::Failed { seqs, .. }
            | Origin::Redriven { seqs, .. }
            | Origin::Reported { seqs, .. } => seqs.len(),
            Origin::Invalid { count, .. } => *count,
            Origin::Scheduled(_) => 1,
        }
    }

    /// Appends the variant's tag and its fields.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Origin::Due { queue, keys } | Origin::PartsFailed { queue, keys } => {
                out.push(if matches!(self, Origin::Due { .. }) { 1 } else { 8 });
                put_varint(out, u64::from(queue.0));
                put_varint(out, keys.len() as u64);
                for key in keys {
                    put_varint(out, key.due);
                    put_varint(out, key.number);
                }
            }
            Origin::Failed { queue, group, seqs } => {
                out.push(2);
                put_varint(out, u64::from(queue.0));
                put_optional_group(out, *group);
                put_seqs(out, seqs);
            }
            Origin::Invalid { queue, count } => {
                out.push(3);
                put_varint(out, u64::from(queue.0));
                put_varint(out, *count as u64);
            }
            Origin::Redriven { from, seqs, to, only } => {
                out.push(4);
                put_varint(out, u64::from(from.0));
                put_seqs(out, seqs);
                put_varint(out, u64::from(to.0));
                put_optional_group(out, *only);
            }
            Origin::Scheduled(run) => {
                out.push(5);
                run.encode(out);
            }
            Origin::Reported { to, letters, below, seqs } => {
                out.push(9);
                put_varint(out, u64::from(to.0));
                letters.encode(out);
                put_varint(out, *below);
                put_seqs(out, seqs);
            }
        }
    }

    /// Decodes the output of [`Origin::encode`].
    fn decode(from: &mut Decoder<'_>) -> Result<Origin, DecodeError> {
        Ok(match from.byte()? {
            1 => Origin::Due { queue: queue(from)?, keys: delayed_keys(from)? },
            2 => Origin::Failed {
                queue: queue(from)?,
                group: optional_group(from)?,
                seqs: seqs(from)?,
            },
            3 => Origin::Invalid { queue: queue(from)?, count: from.count("invalid messages")? },
            4 => Origin::Redriven {
                from: queue(from)?,
                seqs: seqs(from)?,
                to: queue(from)?,
                only: optional_group(from)?,
            },
            5 => Origin::Scheduled(Box::new(Run::decode(from)?)),
            8 => Origin::PartsFailed { queue: queue(from)?, keys: delayed_keys(from)? },
            9 => Origin::Reported {
                to: queue(from)?,
                letters: Letters::decode(from)?,
                below: from.varint()?,
                seqs: seqs(from)?,
            },
            other => return Err(DecodeError::Newer { what: "origin", number: u64::from(other) }),
        })
    }
}

/// Decodes a list of keys of delayed messages.
fn delayed_keys(from: &mut Decoder<'_>) -> Result<Vec<DelayedKey>, DecodeError> {
    let count = from.count("delayed messages")?;
    (0..count).map(|_| Ok(DelayedKey { due: from.varint()?, number: from.varint()? })).collect()
}

/// Appends a group id plus one, or 0 for `None`.
pub(super) fn put_optional_group(out: &mut Vec<u8>, group: Option<GroupId>) {
    put_varint(out, group.map_or(0, |group| u64::from(group.0) + 1));
}

/// Decodes the output of [`put_optional_group`].
pub(super) fn optional_group(from: &mut Decoder<'_>) -> Result<Option<GroupId>, DecodeError> {
    let number = from.varint()?;
    let group = number.checked_sub(1).map(|group| u32::try_from(group).map(GroupId)).transpose();
    group.map_err(|_| DecodeError::Invalid { field: "group id", value: number })
}

impl Moved {
    /// Decodes the entry, and checks that it has one item per message.
    pub(super) fn decode(from: &mut Decoder<'_>) -> Result<Moved, DecodeError> {
        let moved = Moved { origin: Origin::decode(from)?, items: items(from)? };
        if moved.items.len() != moved.origin.count() {
            return Err(DecodeError::Invalid {
                field: "moved messages",
                value: moved.items.len() as u64,
            });
        }
        Ok(moved)
    }
}
