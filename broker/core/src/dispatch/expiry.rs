//! Expiry by time to live. A sweep finds expired messages that are not leased. A leased one is
//! checked when its lease ends.
//!
//! A time to live can end long before the retries do. So a message that has failed becomes a dead
//! letter if `on_failure` says so, and not only if `on_expiry` does.

use std::collections::{BTreeSet, VecDeque};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::dispatch::proposal::{DeadLetter, Ending, Proposal, Reason};
use crate::dispatch::{Dispatch, GroupKey};
use crate::group::Group;
use crate::ids::{Millis, QueueId, Seq};
use crate::options::{OnExpiry, OnFailure};
use crate::queue::Queue;
use crate::state::State;

/// One tick proposes at most this many expiries for a queue.
const PER_SWEEP_MAX: usize = 1_000;

/// The sweeps of one tick examine about this many messages, in all queues together. A message
/// counts once for each group, whether or not it leads to a proposal.
const PER_TICK_MAX: usize = 8_192;

/// The shard must read a message to write its record. Each multiple of this size counts as one more
/// message.
const RECORDED_BYTES: usize = 1_024;

/// The schedule of the sweeps.
#[derive(Debug, Default)]
pub(crate) struct Sweeps {
    /// For each queue with expiring messages: the time up to which it is swept.
    swept: FxHashMap<QueueId, Millis>,
    /// Interrupted sweeps: the next sequence, and the expiry time up to which they sweep.
    parts: FxHashMap<QueueId, (Seq, Millis)>,
    next: FxHashMap<QueueId, Millis>,
    by_time: BTreeSet<(Millis, QueueId)>,
    /// Messages that returned to their group and may have expired meanwhile.
    returned: VecDeque<(GroupKey, Seq)>,
    /// Messages of queues without groups whose removal is proposed but not durable yet.
    leaving: FxHashSet<(QueueId, Seq)>,
    /// While dead letters are postponed, the queues whose sweeps have left out messages that would
    /// produce more.
    held: Option<BTreeSet<QueueId>>,
}

impl Sweeps {
    /// Schedules a sweep. `at` may be in the past: a delayed message can expire before it falls
    /// due.
    pub(crate) fn schedule(&mut self, queue: QueueId, at: Millis) {
        let swept = self.swept.entry(queue).or_insert(0);
        *swept = (*swept).min(at.saturating_sub(1));
        let next = self.next.entry(queue).or_insert(Millis::MAX);
        if at < *next {
            self.by_time.remove(&(*next, queue));
            *next = at;
            self.by_time.insert((at, queue));
        }
    }

    /// Suspends the sweeps that produce dead letters.
    pub(crate) fn suspend(&mut self) {
        self.held.get_or_insert_default();
    }

    /// Resumes the suspended sweeps.
    pub(crate) fn resume(&mut self) {
        for queue in self.held.take().into_iter().flatten() {
            self.restart(queue);
        }
    }

    /// Sweeps a queue again from the start, because earlier sweeps may have missed messages.
    pub(crate) fn restart(&mut self, queue: QueueId) {
        if self.swept.contains_key(&queue) {
            self.parts.remove(&queue);
            self.schedule(queue, 0);
        }
    }

    /// Records that messages were removed.
    pub(crate) fn gone(&mut self, queue: QueueId, seqs: &[Seq]) {
        if !self.leaving.is_empty() {
            for seq in seqs {
                self.leaving.remove(&(queue, *seq));
            }
        }
    }

    /// Records that all messages below `to` were removed.
    pub(crate) fn gone_below(&mut self, queue: QueueId, to: Seq) {
        self.leaving.retain(|(of, seq)| *of != queue || *seq >= to);
    }

    /// Drops all state of a deleted queue.
    pub(crate) fn forget(&mut self, queue: QueueId) {
        self.leaving.retain(|(of, _)| *of != queue);
        self.swept.remove(&queue);
        self.parts.remove(&queue);
        if let Some(next) = self.next.remove(&queue) {
            self.by_time.remove(&(next, queue));
        }
        self.returned.retain(|(key, _)| key.queue != queue);
    }

    /// Queues an expiry check for a message whose lease has ended.
    pub(crate) fn returned(&mut self, key: GroupKey, seq: Seq) {
        if self.swept.contains_key(&key.queue) {
            self.returned.push_back((key, seq));
        }
    }

    /// Returns when the next sweep is due.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.returned.is_empty() { self.by_time.first().map(|(at, _)| *at) } else { Some(0) }
    }

    /// Returns the queues to sweep at `now`, most overdue first. Each uses at least one unit of the
    /// budget.
    fn due(&self, now: Millis) -> Vec<(Millis, QueueId)> {
        self.by_time.iter().copied().take_while(|(at, _)| *at <= now).take(PER_TICK_MAX).collect()
    }
}

impl Dispatch {
    /// Proposes the removal of expired messages that are not leased.
    pub(crate) fn expire(&mut self, state: &State, now: Millis, proposals: &mut Vec<Proposal>) {
        let count = self.sweeps.returned.len().min(PER_TICK_MAX);
        for (key, seq) in self.sweeps.returned.drain(..count).collect::<Vec<_>>() {
            let Some(queue) = state.queue(key.queue) else { continue };
            let Some(meta) = queue.messages().get(seq) else { continue };
            if meta.is_expired(now) {
                self.expire_in_group(queue, key, seq, now, proposals);
            } else if meta.properties.expires_at != 0 {
                // A duplicate may have postponed an expiry that the sweep passed during the lease.
                self.sweeps.schedule(key.queue, meta.properties.expires_at);
            }
        }

        let mut budget = PER_TICK_MAX;
        for (at, id) in self.sweeps.due(now) {
            let Some(left) = budget.checked_sub(1) else { break };
            budget = left;
            self.sweeps.by_time.remove(&(at, id));
            self.sweeps.next.remove(&id);
            let Some(queue) = state.queue(id) else { continue };
            match &mut self.sweeps.held {
                Some(held) if queue.options.on_expiry == OnExpiry::Dlq && !queue.is_dlq() => {
                    _ = held.insert(id)
                }
                _ => self.sweep(queue, now, &mut budget, proposals),
            }
        }
    }

    /// Proposes the removal of a queue's newly expired messages, within `budget`.
    fn sweep(
        &mut self,
        queue: &Queue,
        now: Millis,
        budget: &mut usize,
        proposals: &mut Vec<Proposal>,
    ) {
        let swept = self.sweeps.swept.get(&queue.id).copied().unwrap_or(0);
        let (from, until) = self.sweeps.parts.remove(&queue.id).unwrap_or((0, now));
        let before = proposals.len();
        for seq in queue.messages().expired(from, swept, until) {
            if proposals.len() - before >= PER_SWEEP_MAX || *budget == 0 {
                // The next tick continues with the rest.
                self.sweeps.parts.insert(queue.id, (seq, until));
                self.sweeps.schedule(queue.id, now);
                return;
            }

            let read = queue
                .keeps_records()
                .then(|| queue.messages().get(seq))
                .flatten()
                .map_or(0, |meta| meta.size as usize);
            *budget =
                budget.saturating_sub(queue.groups().len().max(1) * (1 + read / RECORDED_BYTES));
            if let Some(held) = &mut self.sweeps.held
                && queue.groups().values().any(|group| keeps_as_failed(queue, group, seq))
            {
                // The other messages must still expire, because that frees the disk.
                held.insert(queue.id);
                continue;
            }

            if queue.groups().is_empty() && self.sweeps.leaving.insert((queue.id, seq)) {
                proposals.push(expiry_of(queue, None, seq, now));
            }

            for group in queue.groups().keys() {
                self.expire_in_group(
                    queue,
                    GroupKey { queue: queue.id, group: *group },
                    seq,
                    now,
                    proposals,
                );
            }
        }

        self.sweeps.swept.insert(queue.id, until);
        if let Some(next) = queue.messages().next_expiry(until) {
            self.sweeps.schedule(queue.id, next);
        }
    }

    /// Proposes to expire a message for one group, unless it is leased, settled or filtered out.
    fn expire_in_group(
        &mut self,
        queue: &Queue,
        key: GroupKey,
        seq: Seq,
        now: Millis,
        proposals: &mut Vec<Proposal>,
    ) {
        // A message that does not match the group's filter must not become its dead letter. The
        // filter itself reports expired matches.
        if self
            .groups
            .get(&key)
            .and_then(|live| live.filter.as_ref())
            .is_some_and(|filter| !filter.has_passed(seq))
        {
            return;
        }

        if queue.groups().get(&key.group).is_none_or(|group| group.is_settled(seq)) {
            return;
        }
        let Some(live) = self.groups.get_mut(&key) else { return };
        if !live.leased.contains_key(&seq) && live.leaving.insert(seq) {
            proposals.push(expiry_of(queue, Some(key), seq, now));
            if live.suspects.contains_key(&seq) {
                // No consumer needs to stay reserved for it.
                self.make_runnable(key);
            }
        }
    }
}

/// Whether an expired message becomes a group's dead letter because an attempt has failed.
///
/// A queue that has receipts and no backoff, like those that the SQS port creates, keeps the rule of
/// SQS: the retention period deletes every message.
fn keeps_as_failed(queue: &Queue, group: &Group, seq: Seq) -> bool {
    let options = &queue.options;
    let is_like_sqs = options.receipt_key.is_some() && options.retry_backoff_max_ms == 0;
    queue.on_failure() == OnFailure::Dlq
        && !is_like_sqs
        && group.attempts().get(&seq).is_some_and(|attempt| attempt.ended > 0)
}

/// Returns the proposal that ends an expired message.
fn expiry_of(queue: &Queue, group: Option<GroupKey>, seq: Seq, now: Millis) -> Proposal {
    let progress = group.and_then(|key| queue.groups().get(&key.group));
    let attempt = progress.and_then(|group| group.attempts().get(&seq));
    let is_kept = (queue.options.on_expiry == OnExpiry::Dlq && !queue.is_dlq())
        || progress.is_some_and(|group| keeps_as_failed(queue, group, seq));
    match group {
        _ if is_kept => Proposal::DeadLetter(Box::new(DeadLetter {
            queue: queue.id,
            group: group.map(|key| key.group),
            seq,
            reason: Reason::Expired,
            error: "its time to live has passed".to_owned(),
            stack: String::new(),
            attempts: attempt.map_or(0, |attempt| attempt.ended),
            first_at: attempt.map_or(now, |attempt| attempt.first_at),
        })),
        Some(key) => Proposal::Settle { group: key, seq, ending: Ending::Expired },
        None => Proposal::Remove { queue: queue.id, seqs: vec![seq], ending: Ending::Expired },
    }
}
