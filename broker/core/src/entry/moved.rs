//! Messages that move within a queue or between queues. The origin determines the destination.

use super::encoding::{put_seqs, queue, seqs};
use super::item::{Item, items};
use crate::delayed::DelayedKey;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{GroupId, QueueId, Seq};
use crate::schedule::Run;

/// An atomic move. A message that has already left its origin does not arrive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    /// The origin, which determines the destination.
    pub origin: Origin,
    /// The messages in the form in which they arrive; one for each that the origin names.
    pub items: Vec<Item>,
}

/// Where moved messages come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// They fall due in their queue.
    Due {
        /// Which queue.
        queue: QueueId,
        /// The delayed messages.
        keys: Vec<DelayedKey>,
    },
    /// They required all of their parts to succeed, and go to the queue's dead letters instead of
    /// falling due. It needs format 10.
    PartsFailed {
        /// Which queue.
        queue: QueueId,
        /// The delayed messages.
        keys: Vec<DelayedKey>,
    },
    /// A group is done with them, and they go to the queue's dead letters.
    Failed {
        /// Which queue.
        queue: QueueId,
        /// Which group; none: the queue had none, and they go for good.
        group: Option<GroupId>,
        /// The messages.
        seqs: Vec<Seq>,
    },
    /// They break the contract and go to the queue's dead letters without having been in the queue.
    Invalid {
        /// Which queue.
        queue: QueueId,
        /// How many.
        count: usize,
    },
    /// Dead letters go to a queue again. If both queues are the same, a message is stored anew with
    /// a higher priority.
    Redriven {
        /// The dead letter queue.
        from: QueueId,
        /// The dead letters.
        seqs: Vec<Seq>,
        /// The queue that they go to.
        to: QueueId,
        /// The only group that gets them; none: all of them.
        only: Option<GroupId>,
    },
    /// A schedule publishes its message.
    Scheduled(Box<Run>),
}

impl Origin {
    /// How many messages it names.
    #[must_use]
    pub fn count(&self) -> usize {
        match self {
            Origin::Due { keys, .. } | Origin::PartsFailed { keys, .. } => keys.len(),
            Origin::Failed { seqs, .. } | Origin::Redriven { seqs, .. } => seqs.len(),
            Origin::Invalid { count, .. } => *count,
            Origin::Scheduled(_) => 1,
        }
    }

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
        }
    }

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
            other => return Err(DecodeError::Newer { what: "origin", number: u64::from(other) }),
        })
    }
}

fn delayed_keys(from: &mut Decoder<'_>) -> Result<Vec<DelayedKey>, DecodeError> {
    let count = from.count("delayed messages")?;
    (0..count).map(|_| Ok(DelayedKey { due: from.varint()?, number: from.varint()? })).collect()
}

pub(super) fn put_optional_group(out: &mut Vec<u8>, group: Option<GroupId>) {
    put_varint(out, group.map_or(0, |group| u64::from(group.0) + 1));
}

pub(super) fn optional_group(from: &mut Decoder<'_>) -> Result<Option<GroupId>, DecodeError> {
    let number = from.varint()?;
    let group = number.checked_sub(1).map(|group| u32::try_from(group).map(GroupId)).transpose();
    group.map_err(|_| DecodeError::Invalid { field: "group id", value: number })
}

impl Moved {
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
