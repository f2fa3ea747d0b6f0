//! [`Handled`]: which stored messages of a queue some group has handled, and the row that persists
//! this across restarts.
//!
//! A group's own progress does not distinguish an ack from a filter's verdict or a seek.
//! `dispatch/filter/unmatched.rs` needs the distinction, and `state/handled.rs` maintains it.
//!
//! The row is stored as a descriptor file under a pseudo hash. A repair or a run of an old release
//! may have left it stale. It therefore carries a fingerprint of the groups' progress, and is
//! discarded when that no longer matches.

use crate::collections::interval::IntervalSet;
use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::group::Group;
use crate::ids::{QueueId, Seq};
use crate::options::Mode;
use crate::queue::Queue;

const VERSION: u8 = 1;

/// The first bytes of the pseudo hash. The queue's id follows.
const MARK: [u8; 12] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4];

/// The number of intervals of each set that a row stores exactly. Later messages are stored as
/// possibly handled.
const STORED_INTERVALS_MAX: usize = 100_000;

/// The handled messages of one queue. Both sets may include deleted messages, which keeps the
/// intervals few.
#[derive(Debug, Clone, Default)]
pub(crate) struct Handled {
    /// A group has acknowledged, dead-lettered, dropped or expired these messages.
    pub(crate) certainly: IntervalSet,
    /// A group may have acknowledged these messages: they were redriven for another group, or
    /// settled under an older release.
    pub(crate) possibly: IntervalSet,
    /// The fingerprint of the row from which this value was loaded.
    fingerprint: u64,
}

impl Handled {
    /// Returns the safe assumption for a queue without a current row: any settlement may have been
    /// an ack.
    pub(crate) fn assumed(queue: &Queue) -> Handled {
        let mut handled = Handled::default();
        handled.possibly.insert(queue.first_seq()..queue.partly_settled_end());
        handled
    }

    /// Whether the groups' progress is unchanged since the loaded row was written.
    pub(crate) fn is_current(&self, queue: &Queue) -> bool {
        self.fingerprint == fingerprint(queue)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.certainly.is_empty() && self.possibly.is_empty()
    }

    pub(crate) fn forget_below(&mut self, seq: Seq) {
        self.certainly.remove_below(seq);
        self.possibly.remove_below(seq);
    }

    pub(crate) fn encode(&self, queue: &Queue) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_varint(&mut out, fingerprint(queue));

        for set in [&self.certainly, &self.possibly] {
            put_varint(&mut out, set.len().min(STORED_INTERVALS_MAX) as u64);
            let mut end = 0;
            for interval in set.iter().take(STORED_INTERVALS_MAX) {
                put_varint(&mut out, interval.start - end);
                put_varint(&mut out, interval.end - interval.start);
                end = interval.end;
            }
            // The length of the range that was cut off.
            put_varint(&mut out, set.end().unwrap_or(0) - end);
        }
        out
    }

    pub(crate) fn decode(from: &mut Decoder<'_>) -> Result<Handled, DecodeError> {
        from.version("handled messages version", VERSION)?;
        let mut handled = Handled { fingerprint: from.varint()?, ..Handled::default() };

        let mut cut_off = Vec::new();
        for set in [&mut handled.certainly, &mut handled.possibly] {
            let mut end: Seq = 0;
            for _ in 0..from.count("handled intervals")? {
                let start = end.saturating_add(from.varint()?);
                end = start.saturating_add(from.varint()?);
                set.insert(start..end);
            }
            cut_off.push(end..end.saturating_add(from.varint()?));
        }

        for range in cut_off {
            handled.possibly.insert(range);
        }
        Ok(handled)
    }
}

impl Queue {
    /// Whether this is a queue with several groups, in which a message can be settled for one group
    /// and still be stored.
    #[inline]
    pub(crate) fn is_shared(&self) -> bool {
        self.groups.len() > 1 && self.options.mode == Mode::Queue
    }

    /// Whether one group may have settled a message that another group still waits for.
    pub(crate) fn is_partly_settled(&self) -> bool {
        self.first_seq() < self.partly_settled_end()
    }

    /// Returns a position below which all partly settled messages lie.
    fn partly_settled_end(&self) -> Seq {
        if self.is_shared() {
            self.groups.values().map(Group::settled_end).max().unwrap_or(0)
        } else {
            0
        }
    }
}

/// Hashes the progress of all groups. The result is stored, so this function must not change.
fn fingerprint(queue: &Queue) -> u64 {
    const FNV_PRIME: u64 = 0x100_0000_01b3;
    let progress = |group: &Group| {
        [
            u64::from(group.id.0),
            group.floor,
            group.settled.count(),
            group.filter().map_or(0, |filter| filter.filtered),
        ]
    };
    queue
        .groups
        .values()
        .flat_map(progress)
        .fold(queue.created_at, |hash, number| (hash ^ number).wrapping_mul(FNV_PRIME))
}

/// Returns the pseudo hash of a queue's row.
pub(crate) fn pseudo_hash(queue: QueueId) -> [u8; 32] {
    let mut pseudo_hash = [0; 32];
    pseudo_hash[..12].copy_from_slice(&MARK);
    pseudo_hash[12..16].copy_from_slice(&queue.0.to_be_bytes());
    pseudo_hash
}

/// Parses the queue id from a pseudo hash. Returns `None` for any other kind of row.
pub(crate) fn parse_pseudo_hash(pseudo_hash: &[u8; 32]) -> Option<QueueId> {
    pseudo_hash.strip_prefix(&MARK)?.first_chunk().map(|id| QueueId(u32::from_be_bytes(*id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::QueueOptions;

    #[test]
    fn messages_that_do_not_fit_the_row_load_as_possibly_handled() {
        let queue = Queue::new(QueueId(0), "orders".into(), QueueOptions::for_new_queues(), 0);
        let limit = 2 * STORED_INTERVALS_MAX as u64;
        let mut handled = Handled::default();
        (0..limit + 10).step_by(2).for_each(|seq| handled.certainly.insert(seq..seq + 1));

        let loaded = Handled::decode(&mut Decoder::new(&handled.encode(&queue))).unwrap();
        assert!(loaded.certainly.iter().eq(handled.certainly.iter().take(STORED_INTERVALS_MAX)));
        assert!(loaded.possibly.iter().flatten().eq(limit - 1..limit + 9));
    }
}
