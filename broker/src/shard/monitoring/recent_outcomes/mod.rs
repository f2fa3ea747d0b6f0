//! Detects groups that fail most of their messages, as after a bad deploy.
//!
//! From its first failure on, a group's outcomes are counted in steps of a few seconds. A step
//! keeps only a sample of its failed messages, so that memory does not grow with the backlog. The
//! group's stored attempts show whether the sampled messages still fail. Counting an ack takes one
//! map lookup, which is skipped while no group has failures.
//!
//! `streak.rs` covers a group with too few messages for that. `inspect/diagnosis/causes/failures.rs`
//! turns the counts into the texts of `status`.

mod streak;

use std::collections::VecDeque;
use std::ops::Range;

use qwerq_core::dispatch::{GRACE_MS, GroupKey};
use qwerq_core::{Applied, Attempt, Group, Millis, Queue, QueueId, Seq, State};
use qwerq_proto::wire;
use rustc_hash::FxHashMap;

use crate::metrics::{FailingGroup, Occurrences};
use streak::Streak;

/// How many different messages must be failing for an outage. Fewer may simply be bad messages.
pub(in crate::shard) const FAILING_MIN: u64 = 10;

/// The outcomes of this period always count. Older ones count only if these decide nothing.
const WINDOW_MS: u64 = 40_000;

/// The length of a step.
const STEP_MS: u64 = 5_000;

/// The number of steps that are kept: the window, and enough for a queue with little traffic.
const STEPS_MAX: usize = 64;

/// The number of failed messages that a step remembers.
const SAMPLED_MAX: usize = 32;

/// The maximum number of unsettled messages that [`overtaken_by`] examines.
const OVERTAKEN_GAPS_MAX: usize = 1_000;

/// Failures are the bad end of a batch if this many acks came just before each of them.
const BATCH_ACKS_PER_FAILURE: u64 = 20;

/// The outcomes of all groups that have failures.
#[derive(Debug, Default)]
pub(in crate::shard) struct RecentOutcomes(FxHashMap<GroupKey, Outcomes>);

/// The outcomes of one group.
#[derive(Debug, Default)]
pub(in crate::shard) struct Outcomes {
    /// The steps that had an outcome, oldest first.
    steps: VecDeque<Step>,
    /// Since when most messages have been failing, as of the last complete step.
    since: Option<Millis>,
    failed_at: Millis,
    acked_at: Millis,
    streak: Streak,
    /// The most recent failure. In a large backlog, `FailedAttempts` keeps only the oldest messages.
    pub(in crate::shard) last: wire::FailedAttempt,
}

#[derive(Debug, Default)]
struct Step {
    at: Millis,
    acked: u64,
    /// The acks of the seconds before its last failure.
    acked_before: u64,
    /// The messages that began to fail, and the first few of them.
    failed: u64,
    sample: Vec<Seq>,
    /// When the earliest of them was delivered.
    tried_at: Option<Millis>,
    /// When one of them last failed a retry.
    failed_again_at: Option<Millis>,
    /// How many of them were deleted since, and when the last one was.
    dropped: u64,
    expired: u64,
    evicted: u64,
    lost_at: Millis,
}

/// The sum of a group's most recent steps.
#[derive(Debug, Default)]
struct Tally {
    acked: u64,
    /// The messages that still fail, or were deleted while they did.
    failing: u64,
    dropped: u64,
    expired: u64,
    evicted: u64,
    /// The first failure of those messages, and their first delivery.
    since: Option<Millis>,
    tried_at: Option<Millis>,
    /// The acks of the seconds before that failure.
    acked_before: u64,
}

/// What became of a message whose attempt has failed.
#[derive(Debug, Clone, Copy)]
pub(in crate::shard) enum Fate {
    /// It will be retried, and had not failed before this delivery.
    BeginsToFail { tried_at: Millis },
    /// It will be retried once more.
    FailsAgain,
    /// `on_failure = drop` has deleted it.
    Dropped,
}

/// Whether a message has failed, and its handler has not snoozed it since.
pub(in crate::shard) fn is_failing(attempt: &Attempt) -> bool {
    attempt.ended > 0 && !attempt.snoozed
}

impl RecentOutcomes {
    /// Counts an attempt that has failed unexpectedly. `queue_acks` is the number of recent acks in
    /// all groups of its queue.
    pub(in crate::shard) fn failed(
        &mut self,
        state: &State,
        now: Millis,
        (key, seq): (GroupKey, Seq),
        fate: Fate,
        attempt: &wire::FailedAttempt,
        queue_acks: u64,
    ) {
        let Some((queue, group)) = state.queue(key.queue).zip(group_of(state, key)) else { return };
        let outcomes = self.0.entry(key).or_insert_with(|| Outcomes {
            steps: [Step { at: now, acked: overtaken_by(group, seq), ..Step::default() }].into(),
            ..Outcomes::default()
        });
        match fate {
            Fate::BeginsToFail { tried_at } => {
                let step = outcomes.step(group, now);
                step.failed += 1;
                step.tried_at = earlier(step.tried_at, Some(tried_at));
                if step.sample.len() < SAMPLED_MAX {
                    step.sample.push(seq);
                }
                // Later messages may have succeeded while this attempt ran, as before a timeout.
                if now < tried_at + STEP_MS || overtaken_by(group, seq) == 0 {
                    outcomes.streak.begin(group, now, seq);
                }
            }
            Fate::FailsAgain => {
                if let Some(index) = outcomes.step_of(group, seq) {
                    outcomes.steps[index].failed_again_at = Some(now);
                }
                outcomes.streak.fail_again(seq);
            }
            Fate::Dropped => {
                if group.attempts().get(&seq).is_some_and(is_failing) {
                    outcomes.streak.fail_again(seq);
                } else if overtaken_by(group, seq) == 0 {
                    outcomes.streak.begin(group, now, seq);
                }
                outcomes.lose(group, now, seq).dropped += 1;
            }
        }
        if let Some(step) = outcomes.steps.back_mut().filter(|step| step.includes(now)) {
            step.acked_before = queue_acks / queue.groups().len() as u64;
        }
        outcomes.failed_at = now;
        outcomes.last.clone_from(attempt);
    }

    /// Counts a failing message that is deleted because its time to live has ended.
    pub(in crate::shard) fn expired(
        &mut self,
        state: &State,
        now: Millis,
        (key, seq): (GroupKey, Seq),
    ) {
        if let Some((outcomes, group)) = self.0.get_mut(&key).zip(group_of(state, key)) {
            outcomes.lose(group, now, seq).expired += 1;
            outcomes.failed_at = now;
        }
    }

    /// Counts the failing messages among `seqs`, which a limit of their queue is about to delete.
    pub(in crate::shard) fn evicted(
        &mut self,
        state: &State,
        now: Millis,
        (queue, seqs): (QueueId, Range<Seq>),
        is_excused: impl Fn(GroupKey, Seq) -> bool,
    ) {
        if self.0.is_empty() {
            return;
        }
        for group in state.queue(queue).into_iter().flat_map(|queue| queue.groups().values()) {
            let key = GroupKey { queue, group: group.id };
            let Some(outcomes) = self.0.get_mut(&key) else { continue };
            for (&seq, attempt) in group.attempts().range(seqs.clone()) {
                if is_failing(attempt)
                    && !is_excused(key, seq)
                    && let Some(index) = outcomes.step_of(group, seq)
                {
                    outcomes.steps[index].evicted += 1;
                    outcomes.steps[index].lost_at = now;
                    outcomes.streak.lose(now, seq);
                }
            }
        }
    }

    /// Stops counting a message whose last attempt was no unexpected failure.
    pub(in crate::shard) fn excuse(&mut self, key: GroupKey, seq: Seq) {
        let Some(outcomes) = self.0.get_mut(&key) else { return };
        outcomes.streak.remove(seq);
        for step in outcomes.steps.iter_mut().rev() {
            if let Some(at) = step.sample.iter().position(|known| *known == seq) {
                // It stands for its share of the messages that the sample omits.
                step.failed -= step.failed / step.sample.len() as u64;
                step.sample.swap_remove(at);
                return;
            }
        }
    }

    /// Counts an ack, if its group has failures.
    #[inline]
    pub(in crate::shard) fn acked(&mut self, state: &State, now: Millis, key: GroupKey) {
        if self.0.is_empty() {
            return;
        }
        let Some(outcomes) = self.0.get_mut(&key) else { return };
        outcomes.acked_at = now;
        outcomes.streak.end();
        match outcomes.steps.back_mut().filter(|step| step.includes(now)) {
            Some(step) => step.acked += 1,
            None => self.ack_in_new_step(state, now, key),
        }
    }

    /// Begins a step with an ack, or forgets the group if it has recovered.
    #[cold]
    fn ack_in_new_step(&mut self, state: &State, now: Millis, key: GroupKey) {
        let Some((outcomes, group)) = self.0.get_mut(&key).zip(group_of(state, key)) else {
            return;
        };
        if group.attempts().is_empty() && outcomes.tally(group, now).failing == 0 {
            self.0.remove(&key);
        } else {
            outcomes.step(group, now).acked += 1;
        }
    }

    /// Forgets a group that has committed an offset, has been moved or was deleted.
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

    /// Returns the outcomes of a group, if it has failures.
    pub(in crate::shard) fn of(&self, key: GroupKey) -> Option<&Outcomes> {
        self.0.get(&key)
    }

    /// Returns the failures of a group that fails most of its messages and is not paused.
    pub(in crate::shard) fn failures(
        &self,
        queue: &Queue,
        group: &Group,
        now: Millis,
    ) -> Option<FailingGroup> {
        let (outcomes, tally) = self.current(queue, group, now)?;
        let first = tally.since.filter(|_| tally.is_mostly_failing())?;
        let since = outcomes.since.map_or(first, |since| since.min(first));
        Some(FailingGroup { is_outage: tally.is_outage(now), ..tally.of_group(group, since, now) })
    }

    /// Returns the failures of a group that has failed repeatedly without any success, however few
    /// its messages are.
    pub(in crate::shard) fn unbroken_failures(
        &self,
        queue: &Queue,
        group: &Group,
        now: Millis,
    ) -> Option<FailingGroup> {
        let outcomes = self.of(GroupKey { queue: queue.id, group: group.id })?;
        let since = outcomes.streak.lasts_since(group, now)?;
        let (_, tally) = self.current(queue, group, now)?;
        Some(tally.of_group(group, since, now))
    }

    /// Whether these groups have an outage when their outcomes are summed.
    pub(in crate::shard) fn is_joint_outage(
        &self,
        groups: &[(&Queue, &Group)],
        now: Millis,
    ) -> bool {
        let mut sum = Tally::default();
        for (_, tally) in groups.iter().filter_map(|(queue, group)| self.current(queue, group, now))
        {
            sum.acked += tally.acked;
            sum.failing += tally.failing;
            sum.since = earlier(sum.since, tally.since);
        }
        sum.is_outage(now)
    }

    /// Returns a group's outcomes and their tally, unless its failures do not count.
    fn current(&self, queue: &Queue, group: &Group, now: Millis) -> Option<(&Outcomes, Tally)> {
        let outcomes = self.of(GroupKey { queue: queue.id, group: group.id })?;
        let tally = outcomes.tally(group, now);
        if outcomes.has_calmed_down(&tally, now)
            || tally.is_end_of_batch(queue, group)
            || queue.rules(group).pause().holds(now)
        {
            return None;
        }
        Some((outcomes, tally))
    }
}

impl Outcomes {
    /// Returns a sample of the messages that began to fail, the most recent first.
    pub(in crate::shard) fn sample(&self) -> impl Iterator<Item = Seq> {
        self.steps.iter().rev().flat_map(|step| step.sample.iter().rev().copied())
    }

    /// Whether the last failure is long past, or a message has succeeded well after it. One
    /// success does not outweigh dropped messages, which no retry can mend.
    fn has_calmed_down(&self, tally: &Tally, now: Millis) -> bool {
        now >= self.failed_at + Occurrences::RECENT_MS
            || (self.acked_at >= self.failed_at + GRACE_MS && tally.dropped < FAILING_MIN)
    }

    /// Returns the step of `now`, which it begins if necessary.
    fn step(&mut self, group: &Group, now: Millis) -> &mut Step {
        if !self.steps.back().is_some_and(|step| step.includes(now)) {
            let tally = self.tally(group, now);
            let first = tally.since.filter(|_| tally.is_mostly_failing());
            self.since = first.map(|first| self.since.unwrap_or(first));
            if self.steps.len() == STEPS_MAX {
                self.steps.pop_front();
            }
            self.steps.push_back(Step { at: now, ..Step::default() });
        }
        self.steps.back_mut().expect("there is a current step")
    }

    /// Returns the index of the step in which a message first failed, if it is still kept.
    fn step_of(&self, group: &Group, seq: Seq) -> Option<usize> {
        let first_at = group.attempts().get(&seq)?.first_at;
        self.steps.iter().rposition(|step| step.at <= first_at)
    }

    /// Returns the step that counts the loss of a message: that of its first failure, if it is
    /// still kept.
    fn lose(&mut self, group: &Group, now: Millis, seq: Seq) -> &mut Step {
        self.streak.lose(now, seq);
        let step = match self.step_of(group, seq) {
            Some(index) => &mut self.steps[index],
            None => self.step(group, now),
        };
        step.lost_at = now;
        step
    }

    /// Adds up the steps of the window, and then older ones until they decide for or against an
    /// outage. Recent acks cannot decide against it before each step is counted whose retries have
    /// failed within the window.
    fn tally(&self, group: &Group, now: Millis) -> Tally {
        let is_recent = |time: Millis| now < time + WINDOW_MS;
        let oldest_retried = self.steps.iter().find(|it| it.failed_again_at.is_some_and(is_recent));
        let is_retried = |step: &Step| oldest_retried.is_some_and(|oldest| step.at >= oldest.at);

        let mut tally = Tally::default();
        let mut steps = self.steps.iter().rev().peekable();
        while let Some(step) = steps.next_if(|step| {
            is_recent(step.at) || !(tally.is_outage(now) || (tally.is_well() && !is_retried(step)))
        }) {
            tally.add(step, group, now);
        }

        // Failures can take longer than acks, as timeouts do. Both belong to the same messages.
        let tried_at = tally.tried_at.unwrap_or(now);
        for step in steps.take_while(|step| step.at >= tried_at) {
            tally.add(step, group, now);
        }
        tally
    }
}

impl Step {
    fn includes(&self, now: Millis) -> bool {
        now < self.at + STEP_MS
    }

    /// Estimates from the sample how many of its failed messages still fail.
    fn still_failing(&self, group: &Group) -> u64 {
        let attempts = self.sample.iter().filter_map(|seq| group.attempts().get(seq));
        let failing = attempts.filter(|attempt| is_failing(attempt)).count() as u64;
        (self.failed * failing).checked_div(self.sample.len() as u64).unwrap_or(0)
    }
}

impl Tally {
    fn add(&mut self, step: &Step, group: &Group, now: Millis) {
        self.acked += step.acked;
        let mut failing = step.still_failing(group);
        if now < step.lost_at + Occurrences::RECENT_MS {
            self.dropped += step.dropped;
            self.expired += step.expired;
            self.evicted += step.evicted;
            failing += step.dropped + step.expired + step.evicted;
        }

        if failing > 0 {
            self.failing += failing;
            self.since = Some(step.at);
            self.acked_before = step.acked_before;
            self.tried_at = earlier(self.tried_at, step.tried_at);
        }
    }

    /// Returns the figures for a problem that is no outage.
    fn of_group(&self, group: &Group, since: Millis, now: Millis) -> FailingGroup {
        FailingGroup {
            group: group.id,
            since,
            age_ms: now.saturating_sub(since),
            is_outage: false,
            dropped: self.dropped,
            expired: self.expired,
            evicted: self.evicted,
        }
    }

    /// Whether a few bad messages have followed many good ones, and nothing else is left to try.
    fn is_end_of_batch(&self, queue: &Queue, group: &Group) -> bool {
        self.failing > 0
            && self.acked_before >= self.failing * BATCH_ACKS_PER_FAILURE
            && queue.lag(group) <= group.attempts().len() as u64
    }

    fn is_well(&self) -> bool {
        self.acked >= FAILING_MIN && !self.is_mostly_failing()
    }

    fn is_mostly_failing(&self) -> bool {
        self.failing > self.acked
    }

    /// Whether many messages fail, and for longer than a short interruption.
    fn is_outage(&self, now: Millis) -> bool {
        self.failing >= FAILING_MIN
            && self.is_mostly_failing()
            && self.since.is_some_and(|since| now >= since + GRACE_MS)
    }
}

/// Counts the messages after `seq` that the group has already settled. Acks are only counted from a
/// group's first failure on, so this estimates the successes just before it. Returns 0 for a group
/// with a filter, because a filter also settles the messages that it skips.
fn overtaken_by(group: &Group, seq: Seq) -> u64 {
    let mut settled = 0;
    let mut next = seq + 1;
    for _ in 0..OVERTAKEN_GAPS_MAX {
        if next >= group.settled_end() || group.filter().is_some() {
            break;
        }
        let unsettled = group.next_unsettled(next);
        settled += unsettled - next;
        next = unsettled + 1;
    }
    settled
}

fn earlier(one: Option<Millis>, other: Option<Millis>) -> Option<Millis> {
    one.into_iter().chain(other).min()
}

fn group_of(state: &State, key: GroupKey) -> Option<&Group> {
    state.queue(key.queue)?.groups().get(&key.group)
}

#[cfg(test)]
mod tests;
