//! Costly filters of groups run on a thread of their own, so that other clients do not wait for them.
//!
//! A filter is costly while one of its last evaluations took many steps. Its group then waits for each verdict as it waits for the
//! disk. This module does not know what follows from a verdict.

use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};

use qwerq_core::{QueueId, Seq};
use qwerq_proto::Excerpt;

use super::matcher::Matcher;
use crate::shard::Command;

/// Steps from which an evaluation is costly: about half a millisecond.
const COSTLY_STEPS: u64 = 100_000;

/// Cheap evaluations after which a costly filter returns to the shard's thread.
const CHEAP_IN_A_ROW: u32 = 256;

/// Whether a message matches, and the steps that this took.
type Outcome = (Result<bool, Excerpt>, u64);

type Task = Box<dyn FnOnce() + Send>;

/// The thread, which starts with the first costly filter.
#[derive(Default)]
pub(super) struct Worker {
    tasks: Option<Sender<Task>>,
}

/// Where one filter runs.
#[derive(Debug, Default)]
pub(super) struct Cost {
    /// How many more evaluations run on the thread.
    left: u32,
    /// The message that the thread has got.
    asked: Option<(Seq, Arc<OnceLock<Outcome>>)>,
}

impl Worker {
    /// As [`Matcher::matches`]. `None`: the thread judges the message, and sends [`Command::Judged`] to `back`. Ask again then.
    pub(super) fn matches(
        &mut self,
        back: &Sender<Command>,
        matcher: &Matcher,
        cost: &mut Cost,
        queue: QueueId,
        seq: Seq,
        stored: &[u8],
    ) -> Option<Result<bool, Excerpt>> {
        // A group's filter may not use `now`.
        let now_ms = 0;
        let (matches, steps) = match cost.asked.take().filter(|(asked, _)| *asked == seq) {
            Some((_, outcome)) if outcome.get().is_some() => outcome.get()?.clone(),
            Some(asked) => {
                cost.asked = Some(asked);
                return None;
            }
            None if cost.left > 0
                && let Some(tasks) = self.tasks() =>
            {
                let (matcher, stored, back, outcome) = (matcher.clone(), stored.to_vec(), back.clone(), Arc::new(OnceLock::new()));
                cost.asked = Some((seq, Arc::clone(&outcome)));
                let task = move || {
                    outcome.get_or_init(|| matcher.matches_counting(&stored, now_ms));
                    drop(back.send(Command::Judged(queue)));
                };
                tasks.send(Box::new(task)).expect("the thread lives as long as its sender");
                return None;
            }
            None => matcher.matches_counting(stored, now_ms),
        };
        cost.left = if steps >= COSTLY_STEPS { CHEAP_IN_A_ROW } else { cost.left.saturating_sub(1) };
        Some(matches)
    }

    /// `None`: no thread can be started.
    fn tasks(&mut self) -> Option<&Sender<Task>> {
        if self.tasks.is_none() {
            let (tasks, inbox) = channel::<Task>();
            let thread = std::thread::Builder::new().name("filters".to_owned()).spawn(move || inbox.into_iter().for_each(|task| task()));
            self.tasks = thread.ok().map(|_| tasks);
        }
        self.tasks.as_ref()
    }
}
