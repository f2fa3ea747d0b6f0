//! Measures how long a thread has waited for a CPU.

use std::time::Duration;

/// Returns the total time that the calling thread has spent on a run queue. Only Linux reports it.
pub(crate) fn scheduling_delay() -> Option<Duration> {
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    statistics.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}
