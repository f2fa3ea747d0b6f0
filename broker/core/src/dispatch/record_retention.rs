//! Deletes records of finished messages: those older than `keep_finished`, and the oldest ones
//! beyond `keep_finished_bytes`.
//!
//! Each removal is an entry. So records are deleted once a second, or a 64th of the limit at once,
//! and an ack seldom causes a second commit. `retention.rs` decides when a stream is checked.

use crate::ids::{Millis, Seq};
use crate::queue::Queue;

/// Ages are compared at whole multiples of this.
const AGE_STEP_MS: Millis = 1_000;

/// Beyond the limit of bytes, this part of it is freed besides.
const FREED_PART: u64 = 64;

/// What to do with a stream of records.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Trim {
    /// The records below this number go.
    Below(Seq),
    /// All stay until this time.
    NotBefore(Millis),
    /// It has none.
    Nothing,
}

/// Whether the records take more bytes than their limit.
pub(super) fn is_over_limit(stream: &Queue) -> bool {
    stream.options.max_bytes != 0 && stream.messages().bytes() > stream.options.max_bytes
}

/// What goes at `now`, but at most `count_max` records. The stream of a queue that no longer keeps
/// records has the age 0, and loses all.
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
            bytes -= records.get(seq).map_or(0, |facts| u64::from(facts.size));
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
