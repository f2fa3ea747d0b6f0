//! Runs the expensive filters of groups on a separate thread, so that other clients do not wait for
//! them.
//!
//! A filter counts as expensive while one of its recent evaluations took many steps. Its group then
//! waits for each verdict in the same way as for the disk. The caller acts on the verdicts.

use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};

use qwerq_core::{QueueId, Seq};
use qwerq_proto::Excerpt;

use super::matcher::Matcher;
use crate::shard::Command;
use crate::shard::task_thread::TaskThread;

/// The number of steps from which an evaluation is expensive: about half a millisecond.
const COSTLY_STEPS: u64 = 100_000;

/// The number of consecutive cheap evaluations after which a filter returns to the shard's thread.
const CHEAP_STREAK: u32 = 256;

/// A group's filter may not use `now`.
const NOW_MS: u64 = 0;

/// Whether a message matches, and the steps that this took.
type Outcome = (Result<bool, Excerpt>, u64);

/// The thread, which starts with the first costly filter.
#[derive(Default)]
pub(super) struct Worker {
    thread: TaskThread,
}

/// Tracks whether one filter runs on the worker thread.
#[derive(Debug, Default)]
pub(super) struct Cost {
    /// How many more evaluations run on the thread.
    left: u32,
    /// The message that the thread is evaluating, and the cell for its outcome.
    asked: Option<(Seq, Arc<OnceLock<Outcome>>)>,
}

impl Worker {
    /// Like [`Matcher::matches`], but returns `None` if the worker thread is evaluating the
    /// message. Call it again after the thread has sent [`Command::FilterEvaluated`] to `to_shard`.
    pub(super) fn matches(
        &mut self,
        to_shard: &Sender<Command>,
        matcher: &Matcher,
        cost: &mut Cost,
        queue: QueueId,
        seq: Seq,
        stored: &[u8],
    ) -> Option<Result<bool, Excerpt>> {
        let (matches, steps) = match cost.asked.take().filter(|(asked, _)| *asked == seq) {
            Some((_, outcome)) if outcome.get().is_some() => outcome.get()?.clone(),
            Some(asked) => {
                cost.asked = Some(asked);
                return None;
            }
            None if cost.left > 0
                && let Some(outcome) = self.evaluate(to_shard, matcher, queue, stored) =>
            {
                cost.asked = Some((seq, outcome));
                return None;
            }
            None => matcher.matches_counting(stored, NOW_MS),
        };
        cost.left = if steps >= COSTLY_STEPS { CHEAP_STREAK } else { cost.left.saturating_sub(1) };
        Some(matches)
    }

    /// Starts an evaluation on the thread, and returns the cell that receives its outcome. Returns
    /// `None` if the thread cannot be started.
    fn evaluate(
        &mut self,
        to_shard: &Sender<Command>,
        matcher: &Matcher,
        queue: QueueId,
        stored: &[u8],
    ) -> Option<Arc<OnceLock<Outcome>>> {
        let outcome = Arc::new(OnceLock::new());
        let matcher = matcher.clone();
        let stored = stored.to_vec();
        let to_shard = to_shard.clone();
        let cell = Arc::clone(&outcome);
        let task = move || {
            cell.get_or_init(|| matcher.matches_counting(&stored, NOW_MS));
            drop(to_shard.send(Command::FilterEvaluated(queue)));
        };
        self.thread.run("filters", task).ok().map(|()| outcome)
    }
}
