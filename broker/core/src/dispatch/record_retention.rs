//! Deletes records of finished messages: those older than `keep_finished`, and the oldest ones
//! beyond `keep_finished_bytes`.
//!
//! Each removal is an entry. So records are deleted in bulk, once a second or a 64th of the limit
//! at a time, and an ack seldom causes a second commit. `retention.rs` decides when a stream is
//! checked.

use crate::ids::{Millis, Seq};
use crate::queue::Queue;

/// The granularity of age checks.
const AGE_STEP_MS: Millis = 1_000;

/// When the byte limit is exceeded, an additional 1/`FREED_PART` of it is freed.
const FREED_PART: u64 = 64;

/// The result of checking a stream of records.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Trim {
    /// Delete the records below this position.
    Below(Seq),
    /// No record expires before this time.
    NotBefore(Millis),
    /// The stream is empty.
    Nothing,
}

/// Whether the records take more bytes than their limit.
pub(super) fn is_over_limit(stream: &Queue) -> bool {
    stream.options.max_bytes != 0 && stream.messages().bytes() > stream.options.max_bytes
}

/// Decides which records to delete at `now`, up to `count_max`. If the queue no longer keeps
/// records, the maximum age is 0 and all are deleted.
pub(super) fn trim(stream: &Queue, now: Millis, count_max: u64) -> Trim {
    let records = stream.messages();
    let age = stream.options.max_age_ms;
    let first = stream.first_seq();
    let Some(oldest) = records.get(first) else { return Trim::Nothing };
    let end = stream.next_seq().min(first.saturating_add(count_max));
    let mut to = match (now - now % AGE_STEP_MS).checked_sub(age) {
        _ if age == 0 => end,
        Some(too_old) => records.first_since(too_old + 1).unwrap_or(end).min(end),
        None => first,
    };
    if is_over_limit(stream) {
        let mut bytes = records.bytes();
        let mut seq = first;
        // The newest record stays, whatever its size.
        while bytes > stream.options.max_bytes - stream.options.max_bytes / FREED_PART
            && seq < end.min(stream.next_seq() - 1)
        {
            bytes -= records.get(seq).map_or(0, |meta| u64::from(meta.size));
            seq += 1;
        }
        to = to.max(seq);
    }

    if to > first {
        return Trim::Below(to);
    }
    Trim::NotBefore(
        oldest.at.saturating_add(age).checked_next_multiple_of(AGE_STEP_MS).unwrap_or(Millis::MAX),
    )
}
