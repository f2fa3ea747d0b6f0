//! Selects the messages of a checkpoint that may stay in the journal, if their segment is pinned.
//!
//! A read from the journal is a system call. That is cheap for a large message, and for small ones
//! that lie side by side and are read together.

use std::collections::BTreeSet;

use crate::store::{Location, MessageKey, MessageRange};

/// The size from which a single message may stay, in bytes.
const LARGE_BYTES: u32 = 1 << 10;

/// The size from which a run of adjacent messages may stay, in bytes. The kernel reads ahead, so
/// with shorter runs most of what it loads belongs to other queues.
const RUN_BYTES: u64 = 128 << 10;

/// The minimum mean size of a run's messages. Each location takes 24 bytes in the store.
const MEAN_BYTES: u64 = 128;

/// The most bytes between two adjacent messages: the metadata of one, and the headers of a record
/// and a batch.
const BETWEEN_BYTES: u64 = 256;

/// Returns the locations of `range`, with gaps in place of the messages that must be copied.
/// `bulk_queues` is [`Checkpoint::bulk_queues`](crate::store::Checkpoint::bulk_queues).
pub(in crate::store) fn candidates<'a>(
    range: &'a MessageRange,
    bulk_queues: &BTreeSet<u32>,
) -> impl Iterator<Item = Location> + use<'a> {
    // Delayed messages are read in the order in which they fall due.
    let is_bulk = range.first.space == MessageKey::LIVE && bulk_queues.contains(&range.first.queue);

    range.locations.chunk_by(are_adjacent).flat_map(move |run| {
        let min_bytes = if is_bulk && is_long(run) { 1 } else { LARGE_BYTES };
        run.iter().map(move |at| if at.len >= min_bytes { *at } else { Location::GAP })
    })
}

/// Whether no other message lies between these two.
fn are_adjacent(first: &Location, second: &Location) -> bool {
    first.len > 0
        && first.segment == second.segment
        && (first.end()..=first.end() + BETWEEN_BYTES).contains(&second.offset.into())
}

/// Whether a run of adjacent messages is worth a read of its own, and worth its locations.
fn is_long(run: &[Location]) -> bool {
    let bytes: u64 = run.iter().map(|location| u64::from(location.len)).sum();
    bytes >= RUN_BYTES.max(run.len() as u64 * MEAN_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `count` locations of `len` bytes each, `stride` bytes apart.
    fn spaced(segment: u32, count: u32, len: u32, stride: u32) -> Vec<Location> {
        (0..count).map(|at| Location { segment, offset: at * stride, len, crc: 0 }).collect()
    }

    fn count(queue: u32, space: u8, locations: Vec<Location>) -> usize {
        let range = MessageRange { first: MessageKey { queue, space, number: 0 }, locations };
        candidates(&range, &BTreeSet::from([1])).filter(|location| location.len > 0).count()
    }

    #[test]
    fn small_messages_may_stay_only_in_long_runs() {
        let removed = vec![Location::GAP];
        for (name, locations, expected) in [
            ("a run", spaced(1, 512, 256, 300), 512),
            ("a short run", spaced(1, 511, 256, 300), 0),
            ("between those of another queue", spaced(1, 5_000, 256, 600), 0),
            ("tiny", spaced(1, 5_000, 100, 110), 0),
            ("large", spaced(1, 3, 1_024, 50_000), 3),
            ("two segments", [spaced(1, 300, 256, 300), spaced(2, 600, 256, 300)].concat(), 600),
            ("after a removed message", [removed, spaced(0, 512, 256, 300)].concat(), 512),
        ] {
            assert_eq!(count(1, MessageKey::LIVE, locations), expected, "{name}");
        }
    }

    #[test]
    fn small_messages_that_may_be_read_in_any_order_are_copied() {
        assert_eq!(count(2, MessageKey::LIVE, spaced(1, 5_000, 256, 300)), 0);
        assert_eq!(count(1, MessageKey::DELAYED, spaced(1, 5_000, 256, 300)), 0);
    }
}
