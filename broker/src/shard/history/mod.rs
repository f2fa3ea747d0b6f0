//! This node's metrics history: an hour and a week of time series for the broker and for up to 500
//! queues, and marks for events.
//!
//! All times are logical, so setting the wall clock causes no gap or overlap. Replies convert them.
//! The history is not part of the state, and no message depends on it. Start at `sampling.rs`;
//! docs/adr/operations/0049-metrics-history.md has the reasons.

mod choice;
mod events;
mod file;
mod marks;
mod report;
mod sampling;
mod series;
#[cfg(test)]
mod tests;

use qwerq_core::QueueId;
use rustc_hash::FxHashMap;

pub(crate) use file::Unsaved;
use marks::Marks;
pub(in crate::shard) use sampling::Recorder;
use series::Series;

/// The maximum number of queues with a series.
const QUEUES_MAX: usize = 500;

/// The maximum size of the history, in memory and in its file.
const BYTES_MAX: usize = 20_000_000;

/// A hash table has up to twice as many slots as entries.
const TABLE_BYTES_MAX: usize =
    2 * QUEUES_MAX.next_power_of_two() * (size_of::<(QueueId, Series)>() + 1);

const _: () =
    assert!((QUEUES_MAX + 1) * series::BYTES_MAX + TABLE_BYTES_MAX + marks::BYTES_MAX <= BYTES_MAX);

/// The part of the history that survives a restart.
#[derive(Debug, Default, PartialEq, Eq)]
struct History {
    /// The sums of all queues, without dead letter queues.
    broker: Series,
    queues: FxHashMap<QueueId, Series>,
    marks: Marks,
}
