//! [`SlowCommits`] counts commits delayed by the disk, and logs some of them with their possible
//! cause.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Counter;
use crate::disk_health::SLOW_SYNC;

use super::background::{Background, BackgroundWork};

/// The duration from which a commit is counted. Healthy disks reach it too, so only commits that
/// take [`SLOW_SYNC`] are logged.
const SLOW: Duration = Duration::from_millis(10);

/// The shortest time between two log lines.
const BETWEEN_LINES: Duration = Duration::from_secs(60);

/// The durations of the parts of a commit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommitTimes {
    /// The time to begin a new segment, if the batch needed one.
    pub(super) segment: Duration,
    /// The time to write the batch.
    pub(super) write: Duration,
    /// The time to sync it.
    pub(super) sync: Duration,
}

/// The slow commits of a journal.
pub(super) struct SlowCommits {
    counter: Arc<Counter>,
    logged: Option<Instant>,
    /// The number of log lines that were suppressed since the last one.
    unlogged: u64,
}

impl SlowCommits {
    pub(super) fn new(counter: Arc<Counter>) -> SlowCommits {
        SlowCommits { counter, logged: None, unlogged: 0 }
    }

    /// Counts a commit if it was slow. Logs a very slow one, unless another was logged recently.
    pub(super) fn note(&mut self, took: CommitTimes, bytes: usize, background: &Background) {
        let total = took.segment + took.write + took.sync;
        if total >= SLOW {
            self.counter.add(1);
        }
        if total < SLOW_SYNC {
            return;
        }
        if self.logged.is_some_and(|logged| logged.elapsed() < BETWEEN_LINES) {
            self.unlogged += 1;
            return;
        }

        self.logged = Some(Instant::now());
        tracing::warn!(
            target: "qwerq_broker::journal",
            segment_ms = took.segment.as_millis(),
            write_ms = took.write.as_millis(),
            sync_ms = took.sync.as_millis(),
            bytes,
            beside_a_spare_segment = background.has(BackgroundWork::Spare),
            beside_a_checkpoint = background.has(BackgroundWork::Checkpoint),
            not_logged_before = std::mem::take(&mut self.unlogged),
            "slow journal commit; publishes were delayed by the disk"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slow_commit_is_counted_and_few_are_logged() {
        let counter = Arc::new(Counter::default());
        let mut slow = SlowCommits::new(Arc::clone(&counter));
        let part = SLOW / 2;
        for _ in 0..5 {
            slow.note(
                CommitTimes { sync: part, ..CommitTimes::default() },
                1,
                &Background::default(),
            );
            slow.note(
                CommitTimes { segment: part, write: Duration::ZERO, sync: part },
                1,
                &Background::default(),
            );
        }
        assert_eq!((counter.get(), slow.logged), (5, None));

        for _ in 0..3 {
            let took = CommitTimes { sync: SLOW_SYNC, ..CommitTimes::default() };
            slow.note(took, 1, &Background::default());
        }
        assert_eq!((counter.get(), slow.unlogged), (8, 2));
    }
}
