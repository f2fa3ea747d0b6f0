//! Detects groups in which every message fails, as after a bad deploy.
//!
//! A *streak* is the failures of a group since its last ack. It remembers only the most recent
//! messages, so its memory does not grow with the backlog. An ack costs one lookup, and none while
//! no group has a streak. `inspect/diagnosis/causes/all_failing.rs` describes the problem.

use std::collections::VecDeque;

use qwerq_core::dispatch::{GRACE_MS, GroupKey};
use qwerq_core::{Applied, Attempt, Group, Millis, Queue, Seq, State};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

use crate::metrics::FailingGroup;

/// How many different messages must be failing. Fewer may simply be bad messages.
const FAILING_MIN: usize = 10;

/// The number of messages that a streak remembers. Some of them may be dead letters by now.
const REMEMBERED_MAX: usize = 64;

/// The streaks of all groups whose last outcome was a failure.
#[derive(Debug, Default)]
pub(in crate::shard) struct FailureStreaks(FxHashMap<GroupKey, Streak>);

/// The failures of one group since its last ack.
#[derive(Debug, Default)]
pub(in crate::shard) struct Streak {
    /// The time of the first failure.
    since: Millis,
    /// The different messages that failed last, the most recent one at the back.
    pub(in crate::shard) seqs: VecDeque<Seq>,
    /// The most recent failure. In a large backlog, `FailedAttempts` keeps only the oldest messages.
    pub(in crate::shard) last: wire::FailedAttempt,
}

/// Whether a message has failed, and its handler has not snoozed it since.
pub(in crate::shard) fn is_failing(attempt: &Attempt) -> bool {
    attempt.ended > 0 && !attempt.snoozed
}

impl FailureStreaks {
    /// Adds a failed attempt to its group's streak.
    pub(in crate::shard) fn failed(
        &mut self,
        state: &State,
        now: Millis,
        key: GroupKey,
        seq: Seq,
        attempt: &wire::FailedAttempt,
    ) {
        let Some(group) = group_of(state, key) else { return };
        let streak = self.0.entry(key).or_default();
        // The earlier failures were a different incident if their messages are all gone.
        if streak.seqs.iter().rev().all(|seq| group.is_settled(*seq)) {
            streak.since = now;
            streak.seqs.clear();
        }

        streak.seqs.retain(|known| *known != seq);
        if streak.seqs.len() == REMEMBERED_MAX {
            streak.seqs.pop_front();
        }
        streak.seqs.push_back(seq);
        streak.last.clone_from(attempt);
    }

    /// Stops counting a message whose last attempt was no unexpected failure.
    pub(in crate::shard) fn excuse(&mut self, key: GroupKey, seq: Seq) {
        if let Some(streak) = self.0.get_mut(&key) {
            streak.seqs.retain(|known| *known != seq);
        }
    }

    /// Ends the streak of a group that has acknowledged a message.
    #[inline]
    pub(in crate::shard) fn succeeded(&mut self, key: GroupKey) {
        if !self.0.is_empty() {
            self.0.remove(&key);
        }
    }

    /// Ends the streak of a group that has committed an offset, has been moved or was deleted.
    #[inline]
    pub(in crate::shard) fn applied(&mut self, state: &State, applied: &Applied) {
        match *applied {
            Applied::SettledThrough(queue, group) | Applied::Sought(queue, group) => {
                self.0.remove(&GroupKey { queue, group });
            }
            Applied::Queue(id) | Applied::Group(id, _) => {
                self.0.retain(|key, _| key.queue != id || group_of(state, *key).is_some());
            }
            _ => {}
        }
    }

    /// Returns the streak of a group, if it has one.
    pub(in crate::shard) fn of(&self, key: GroupKey) -> Option<&Streak> {
        self.0.get(&key)
    }

    /// Returns the group's problem, if its streak is long enough and it is not paused.
    pub(in crate::shard) fn problem(
        &self,
        queue: &Queue,
        group: &Group,
        now: Millis,
    ) -> Option<FailingGroup> {
        let streak = self.of(GroupKey { queue: queue.id, group: group.id })?;
        let age_ms = now.saturating_sub(streak.since);
        if age_ms < GRACE_MS || queue.rules(group).pause().holds(now) {
            return None;
        }

        let attempts = streak.seqs.iter().filter_map(|seq| group.attempts().get(seq));
        let failing = attempts.filter(|attempt| is_failing(attempt)).count();
        let problem = FailingGroup { group: group.id, since: streak.since, age_ms };
        (failing >= FAILING_MIN).then_some(problem)
    }
}

fn group_of(state: &State, key: GroupKey) -> Option<&Group> {
    state.queue(key.queue)?.groups().get(&key.group)
}

#[cfg(test)]
mod tests;
