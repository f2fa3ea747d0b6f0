//! Keeps the recent failed attempts of unsettled messages in the leader's memory: time, consumer,
//! cause and error, and the stack trace of the last one.
//!
//! Many requests quote these texts, so the secret values of a message are hidden before they are
//! kept. Only MESSAGE_GET can reveal those of the last attempt.
//!
//! At the memory limit, the queue that uses the most memory drops the attempts of its newest
//! messages, because the oldest messages are the ones that block others. A queue without failures
//! costs one lookup per entry. `inspect/messages.rs` reports the attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use qwerq_contracts::Masked;
use qwerq_core::dispatch::{DeadLetter, Ending, GroupKey, Reason};
use qwerq_core::entry::{Cause, Ended, Origin, Rerouted};
use qwerq_core::stored::Fields;
use qwerq_core::{Applied, Attempt, Group, GroupId, Millis, Proposal, QueueId, Seq, State};
use qwerq_proto::{Excerpt, wire};

use super::stack_traces::{StackTraces, TraceId};
use crate::metrics::Occurrences;
use crate::shard::Shard;
use crate::shard::monitoring::recent_outcomes::{Fate, is_failing};

/// The maximum number of failed attempts kept per message.
const PER_MESSAGE_MAX: usize = 10;

/// The memory limit for all failed attempts.
const BYTES_MAX: usize = 8 << 20;

/// The approximate size of an attempt without its texts, including its share of the tree.
const ATTEMPT_BYTES: usize = 256;

/// The maximum length of a consumer's reason, in bytes.
const ERROR_BYTES_MAX: usize = 512;

/// The `how` of an attempt that an operator's retry has ended.
pub(in crate::shard) const OPERATOR: &str = "operator";

/// The failed attempts of all queues.
#[derive(Debug, Default)]
pub(in crate::shard) struct FailedAttempts {
    queues: BTreeMap<QueueId, QueueAttempts>,
    /// The same queues, sorted by memory use.
    by_size: BTreeSet<(usize, QueueId)>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct QueueAttempts {
    messages: BTreeMap<(Seq, GroupId), MessageAttempts>,
    /// The memory of `messages`.
    message_bytes: usize,
    traces: StackTraces,
}

#[derive(Debug, Default)]
struct MessageAttempts {
    /// Oldest first.
    attempts: Vec<wire::FailedAttempt>,
    /// The trace of the last attempt that was not ended by an operator.
    trace: Option<TraceId>,
    /// Whether that attempt was [`FailureReport::is_unexpected`].
    is_unexpected: bool,
    /// The texts of that attempt as they were sent, if a secret was hidden in them.
    unmasked: Option<Box<Unmasked>>,
}

/// An error and a stack trace that may contain secrets.
#[derive(Debug)]
pub(in crate::shard) struct Unmasked {
    pub(in crate::shard) error: String,
    pub(in crate::shard) stack: String,
}

impl MessageAttempts {
    /// Returns the approximate memory use, without the shared trace.
    fn bytes(&self) -> usize {
        let of_attempt =
            |it: &wire::FailedAttempt| ATTEMPT_BYTES + it.consumer.len() + it.error.len();
        let unmasked = self.unmasked.as_ref().map_or(0, |it| it.error.len() + it.stack.len());
        self.attempts.iter().map(of_attempt).sum::<usize>() + unmasked
    }
}

impl QueueAttempts {
    /// Returns the approximate memory use. The traces are freed together with the last message.
    fn bytes(&self) -> usize {
        if self.messages.is_empty() { 0 } else { self.message_bytes + self.traces.bytes() }
    }

    /// Adds an attempt, and drops the message's oldest one if it has too many.
    fn add(
        &mut self,
        message: (Seq, GroupId),
        attempt: wire::FailedAttempt,
        report: FailureReport<'_>,
    ) {
        let kept = self.messages.entry(message).or_default();
        self.message_bytes -= kept.bytes();
        if attempt.how != OPERATOR {
            kept.trace = self.traces.add(report.stack);
            kept.is_unexpected = report.is_unexpected;
            kept.unmasked = report.unmasked.map(|(error, stack)| {
                Box::new(Unmasked { error: error.to_owned(), stack: stack.to_owned() })
            });
        }

        if kept.attempts.len() == PER_MESSAGE_MAX {
            kept.attempts.remove(0);
        }
        kept.attempts.reserve_exact(1);
        kept.attempts.push(attempt);
        self.message_bytes += kept.bytes();
    }

    /// Drops the oldest trace or the newest message, so that neither crowds out the other.
    fn evict(&mut self) {
        if self.traces.bytes() > self.message_bytes {
            self.traces.drop_oldest();
        } else if let Some((_, newest)) = self.messages.pop_last() {
            self.message_bytes -= newest.bytes();
        }
    }

    /// Forgets the messages from `first` through `last` that have ended for their group.
    fn forget(&mut self, first: Seq, last: Seq, has_ended: impl Fn(Seq, GroupId) -> bool) {
        let range = (first, GroupId(0))..=(last, GroupId(u32::MAX));
        let gone = self.messages.extract_if(range, |(seq, group), _| has_ended(*seq, *group));
        self.message_bytes -= gone.map(|(_, gone)| gone.bytes()).sum::<usize>();
    }
}

impl FailedAttempts {
    /// Returns the failed attempts of a message, oldest first.
    pub(in crate::shard) fn of(&self, key: GroupKey, seq: Seq) -> &[wire::FailedAttempt] {
        self.queues
            .get(&key.queue)
            .and_then(|queue| queue.messages.get(&(seq, key.group)))
            .map_or(&[], |message| &message.attempts)
    }

    /// Returns the last failed attempt of a message that was not ended by an operator.
    pub(in crate::shard) fn last_of(
        &self,
        key: GroupKey,
        seq: Seq,
    ) -> Option<&wire::FailedAttempt> {
        self.of(key, seq).iter().rfind(|attempt| attempt.how != OPERATOR)
    }

    /// Returns the stack trace of that attempt, if its consumer sent one and it is still kept.
    pub(in crate::shard) fn stack_of(&self, key: GroupKey, seq: Seq) -> Option<&str> {
        let queue = self.queues.get(&key.queue)?;
        queue.traces.get(queue.messages.get(&(seq, key.group))?.trace?)
    }

    /// Returns the real texts of that attempt, if a secret was hidden in them.
    pub(in crate::shard) fn unmasked(&self, key: GroupKey, seq: Seq) -> Option<&Unmasked> {
        self.queues.get(&key.queue)?.messages.get(&(seq, key.group))?.unmasked.as_deref()
    }

    /// Appends the error of the last failed attempt to that of an expired message's dead letter.
    pub(in crate::shard) fn explain_expiry(&self, dead_letter: &mut DeadLetter) {
        let Some(group) = dead_letter.group.filter(|_| dead_letter.reason == Reason::Expired)
        else {
            return;
        };
        let last = self.last_of(GroupKey { queue: dead_letter.queue, group }, dead_letter.seq);
        if let Some(last) = last.filter(|last| !last.error.is_empty()) {
            dead_letter.error = format!("{}; the last error: {}", dead_letter.error, last.error);
        }
    }

    /// Returns whether that attempt was an unexpected failure, or `None` if it is not kept.
    pub(in crate::shard) fn was_unexpected(&self, key: GroupKey, seq: Seq) -> Option<bool> {
        Some(self.queues.get(&key.queue)?.messages.get(&(seq, key.group))?.is_unexpected)
    }

    /// Adds an attempt, and evicts others if that exceeds the memory limit.
    fn add(
        &mut self,
        key: GroupKey,
        seq: Seq,
        attempt: wire::FailedAttempt,
        report: FailureReport<'_>,
    ) {
        self.queues.entry(key.queue).or_default();
        self.change(key.queue, |queue| queue.add((seq, key.group), attempt, report));
        while self.bytes > BYTES_MAX
            && let Some(&(_, largest)) = self.by_size.last()
        {
            self.change(largest, QueueAttempts::evict);
        }
    }

    /// Modifies the attempts of a queue, if it has any, and updates the memory totals.
    fn change(&mut self, id: QueueId, change: impl FnOnce(&mut QueueAttempts)) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let before = queue.bytes();
        change(queue);
        let after = queue.bytes();
        if after == before {
            return;
        }
        self.bytes = self.bytes - before + after;
        self.by_size.remove(&(before, id));
        if after == 0 {
            self.queues.remove(&id);
        } else {
            self.by_size.insert((after, id));
        }
    }

    /// Forgets the messages that an entry has settled or removed. A seek forgets all attempts of
    /// its group, because it also resets their counts.
    pub(in crate::shard) fn applied(&mut self, state: &State, applied: &Applied) {
        if self.queues.is_empty() {
            return;
        }
        let group_of =
            |queue, group| state.queue(queue).and_then(|queue| queue.groups().get(&group));
        let is_settled = |queue| {
            move |seq, group| group_of(queue, group).is_none_or(|group| group.is_settled(seq))
        };
        let (id, seqs) = match applied {
            Applied::Settled(settle)
            | Applied::FilteredOut(settle)
            | Applied::Rerouted(Rerouted { from: settle, .. }) => (settle.queue, &settle.seqs),
            Applied::Removed { queue, seqs, .. }
            | Applied::Moved {
                origin:
                    Origin::Failed { queue, seqs, .. } | Origin::Redriven { from: queue, seqs, .. },
                ..
            } => (*queue, seqs),
            Applied::Floored { queue: id, to, .. } => {
                return self.change(*id, |queue| queue.forget(0, *to, is_settled(*id)));
            }
            Applied::SettledThrough(id, group) => {
                let floor = group_of(*id, *group).map_or(0, Group::ack_floor);
                return self.change(*id, |queue| queue.forget(0, floor, is_settled(*id)));
            }
            Applied::Queue(id) | Applied::Group(id, _) => {
                return self.change(*id, |queue| queue.forget(0, Seq::MAX, is_settled(*id)));
            }
            Applied::Sought(id, moved) => {
                return self
                    .change(*id, |queue| queue.forget(0, Seq::MAX, |_, group| group == *moved));
            }
            _ => return,
        };
        self.change(id, |queue| {
            // Usually far fewer messages have failed than an entry settles.
            if queue.messages.len() <= seqs.len() {
                queue.forget(0, Seq::MAX, is_settled(id));
            } else {
                for seq in seqs {
                    queue.forget(*seq, *seq, is_settled(id));
                }
            }
        });
    }
}

/// What a consumer has reported about an attempt.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::shard) struct FailureReport<'a> {
    /// How the attempt has ended, as in [`wire::FailedAttempt`]. The proposal of a drop omits it.
    pub(in crate::shard) how: &'static str,
    pub(in crate::shard) error: &'a str,
    pub(in crate::shard) stack: &'a str,
    /// Whether the handler has just failed. It is `false` if the handler has decided what happens
    /// next, by a rejection or a delay of its own.
    pub(in crate::shard) is_unexpected: bool,
    /// The consumer's own error and stack trace, if a secret was hidden in them.
    pub(in crate::shard) unmasked: Option<(&'a str, &'a str)>,
}

impl FailureReport<'_> {
    /// The report of a lease that has run out.
    pub(in crate::shard) const TIMEOUT: FailureReport<'static> =
        FailureReport { how: "timeout", error: "", stack: "", is_unexpected: true, unmasked: None };
}

impl Shard {
    /// Records the failed attempt that a proposal ends, if its message is retried or dropped.
    #[inline]
    pub(in crate::shard) fn note_failure(
        &mut self,
        proposal: &Proposal,
        report: FailureReport<'_>,
    ) {
        match *proposal {
            Proposal::AttemptEnded { group, ref ended } => {
                self.without_secrets((group, ended.seq), report, |shard, report| {
                    shard.note_retry(group, ended, report);
                });
            }
            Proposal::Settle { group, seq, ending: Ending::Dropped } if report.is_unexpected => {
                self.without_secrets((group, seq), report, |shard, report| {
                    shard.note_drop(group, seq, report);
                });
            }
            _ => {}
        }
    }

    /// Calls `note` with a report whose texts lack the secret values of its message.
    fn without_secrets(
        &mut self,
        (key, seq): (GroupKey, Seq),
        report: FailureReport<'_>,
        note: impl FnOnce(&mut Shard, FailureReport<'_>),
    ) {
        let has_text = !report.error.is_empty() || !report.stack.is_empty();
        let Some(secrets) = has_text.then(|| self.secrets_of(key.queue, seq)).flatten() else {
            return note(self, report);
        };
        let [mut error, mut stack] = [report.error, report.stack].map(str::to_owned);
        secrets.hide_in(&mut error);
        secrets.hide_in(&mut stack);
        let unmasked = Some((report.error, report.stack)).filter(|it| *it != (&error, &stack));
        note(self, FailureReport { error: &error, stack: &stack, unmasked, ..report });
    }

    /// Returns the secrets of a stored message, or `None` if it cannot have any.
    fn secrets_of(&mut self, queue: QueueId, seq: Seq) -> Option<Masked> {
        let queue = self.state.queue(queue).filter(|_| self.deps.registry.may_have_masks())?;
        let screen = self.view().plain_screen(&queue.name);
        let read = |stored: &[u8]| screen.secrets_of(&queue.name, Fields::of(stored));
        match self.payloads.with(queue.id, seq, read) {
            Ok(Some(secrets)) => secrets,
            // The next delivery reads the message again, and handles the fault.
            Ok(None) | Err(_) => Some(Masked::whole()),
        }
    }

    fn note_retry(&mut self, key: GroupKey, ended: &Ended, report: FailureReport<'_>) {
        let (how, is_unexpected) = match ended.cause {
            Cause::Nack => ("nack", report.is_unexpected),
            Cause::Expired => ("timeout", true),
            // A deploy or a lost machine cuts off all running jobs once, through no fault of theirs.
            Cause::Disconnected => ("disconnect", ended.attempts > 1),
        };
        let seq = ended.seq;
        let Some(attempt) = self.current_attempt(key, seq, how, report.error) else { return };

        let now = self.clock.now();
        let was_unexpected = self.leader.failed_attempts.was_unexpected(key, seq);
        if is_unexpected {
            let is_known = was_unexpected.unwrap_or_else(|| self.has_failed_before(now, key, seq));
            let tried_at = self.leader.dispatch.holding(key, seq).map_or(now, |held| held.since);
            let fate = if is_known { Fate::FailsAgain } else { Fate::BeginsToFail { tried_at } };
            self.count_failure(now, (key, seq), fate, &attempt);
        } else if was_unexpected == Some(true) {
            self.leader.recent_outcomes.excuse(key, seq);
        }
        let report = FailureReport { is_unexpected, ..report };
        self.leader.failed_attempts.add(key, seq, attempt, report);
    }

    /// Whether a message without kept attempts is an old case. One that began to fail shortly
    /// before this node's lead is not, so that a restart does not hide an outage.
    fn has_failed_before(&self, now: Millis, key: GroupKey, seq: Seq) -> bool {
        self.stored_attempt(key, seq).is_some_and(|earlier| {
            is_failing(earlier)
                && (earlier.first_at >= self.leader.dispatch.began_at()
                    || earlier.first_at + Occurrences::RECENT_MS <= now)
        })
    }

    fn note_drop(&mut self, key: GroupKey, seq: Seq, report: FailureReport<'_>) {
        if let Some(attempt) = self.current_attempt(key, seq, report.how, report.error) {
            let now = self.clock.now();
            self.count_failure(now, (key, seq), Fate::Dropped, &attempt);
        }
    }

    fn count_failure(
        &mut self,
        now: Millis,
        (key, seq): (GroupKey, Seq),
        fate: Fate,
        attempt: &wire::FailedAttempt,
    ) {
        let acked = self.activities.get(key.queue).acked;
        let recent = acked.saturating_sub(self.history.acked_at_baseline(key.queue));
        self.leader.recent_outcomes.failed(&self.state, now, (key, seq), fate, attempt, recent);
    }

    /// Records that the time to live of a message has ended, if the message was failing.
    pub(in crate::shard) fn note_expiry(&mut self, now: Millis, key: GroupKey, seq: Seq) {
        if self.leader.recent_outcomes.of(key).is_some()
            && self.stored_attempt(key, seq).is_some_and(is_failing)
            && self.leader.failed_attempts.was_unexpected(key, seq) != Some(false)
        {
            self.leader.recent_outcomes.expired(&self.state, now, (key, seq));
        }
    }

    /// Records that `max_age` or a size limit deletes these messages, of which some may be failing.
    pub(in crate::shard) fn note_eviction(
        &mut self,
        now: Millis,
        queue: QueueId,
        seqs: Range<Seq>,
    ) {
        let failed_attempts = &self.leader.failed_attempts;
        let is_excused = |key, seq| failed_attempts.was_unexpected(key, seq) == Some(false);
        self.leader.recent_outcomes.evicted(&self.state, now, (queue, seqs), is_excused);
    }

    fn stored_attempt(&self, key: GroupKey, seq: Seq) -> Option<&Attempt> {
        self.state.queue(key.queue)?.groups().get(&key.group)?.attempts().get(&seq)
    }

    /// Records that an operator has ended the current attempt of a message, if it has one.
    pub(in crate::shard) fn note_interruption(&mut self, key: GroupKey, seq: Seq) {
        if let Some(attempt) = self.current_attempt(key, seq, OPERATOR, "") {
            self.leader.failed_attempts.add(key, seq, attempt, FailureReport::default());
        }
    }

    /// Describes the current attempt of a message as failed. The lease lasts until its end is
    /// durable, so it still identifies the consumer.
    fn current_attempt(
        &self,
        key: GroupKey,
        seq: Seq,
        how: &str,
        error: &str,
    ) -> Option<wire::FailedAttempt> {
        let holding = self.leader.dispatch.holding(key, seq)?;
        Some(wire::FailedAttempt {
            attempt: holding.attempt,
            at_ms: self.clock.wall(),
            consumer: self.view().holder_name(&holding).to_owned(),
            how: how.to_owned(),
            error: Excerpt::<ERROR_BYTES_MAX>::from(error).into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use qwerq_core::QueueOptions;
    use qwerq_core::entry::Entry;

    use super::*;

    fn key(queue: u32) -> GroupKey {
        GroupKey { queue: QueueId(queue), group: GroupId(0) }
    }

    fn traced(stack: &str) -> FailureReport<'_> {
        FailureReport { stack, ..FailureReport::default() }
    }

    fn attempt(attempt: u32) -> wire::FailedAttempt {
        wire::FailedAttempt {
            attempt,
            error: "e".repeat(ERROR_BYTES_MAX),
            ..wire::FailedAttempt::default()
        }
    }

    #[test]
    fn a_message_keeps_its_last_attempts() {
        let mut failed = FailedAttempts::default();
        (1..=25).for_each(|number| failed.add(key(0), 7, attempt(number), traced("")));
        assert!(failed.of(key(0), 7).iter().map(|kept| kept.attempt).eq(16..=25));
        assert_eq!(failed.bytes, failed.queues[&key(0).queue].messages[&(7, key(0).group)].bytes());
    }

    #[test]
    fn memory_limit_evicts_the_newest_attempts_of_the_largest_queue() {
        let mut failed = FailedAttempts::default();
        failed.add(key(0), 5, attempt(1), traced(""));
        (0..30_000).for_each(|seq| failed.add(key(1), seq, attempt(1), traced("")));
        (0..100).for_each(|seq| failed.add(key(2), seq, attempt(1), traced("")));
        assert!(failed.bytes <= BYTES_MAX && failed.bytes > BYTES_MAX / 2);
        let kept = [(0, 5), (1, 0), (1, 29_999), (2, 0), (2, 99)]
            .map(|(queue, seq)| failed.of(key(queue), seq).len());
        assert_eq!(kept, [1, 1, 0, 1, 1]);
    }

    #[test]
    fn messages_share_a_stack_trace_and_an_operator_does_not_erase_it() {
        let mut failed = FailedAttempts::default();
        let stack = "s".repeat(4_096);
        (0..10_000).for_each(|seq| failed.add(key(0), seq, attempt(1), traced(&stack)));
        assert_eq!(failed.stack_of(key(0), 9_999), Some(&*stack));

        failed.add(
            key(0),
            0,
            wire::FailedAttempt { how: OPERATOR.to_owned(), ..attempt(2) },
            traced(""),
        );
        failed.add(key(0), 1, attempt(2), traced(""));
        assert_eq!([0, 1].map(|seq| failed.stack_of(key(0), seq)), [Some(&*stack), None]);
        assert_eq!(failed.last_of(key(0), 0).unwrap().attempt, 1);
    }

    #[test]
    fn unique_stack_traces_stay_within_the_limit_and_evict_no_errors() {
        let mut failed = FailedAttempts::default();
        for queue in 0..40 {
            for seq in 0..100 {
                failed.add(key(queue), seq, attempt(1), traced(&format!("{seq:4096}")));
                assert!(failed.bytes <= BYTES_MAX);
            }
        }
        for queue in 0..40 {
            assert_eq!(failed.queues[&QueueId(queue)].messages.len(), 100);
            assert!(failed.stack_of(key(queue), 99).is_some());
        }
    }

    #[test]
    fn seek_or_queue_deletion_forgets_failed_attempts() {
        let mut state = State::default();
        let mut failed = FailedAttempts::default();
        state
            .apply(Entry { now: 1, body: state.create_queue("q", QueueOptions::for_new_queues()) });
        state.apply(Entry { now: 1, body: state.create_group(QueueId(0), "g", 0) });
        (0..2).for_each(|queue| failed.add(key(queue), 0, attempt(1), traced("")));
        failed.applied(&state, &Applied::Queue(QueueId(0)));
        assert_eq!(failed.queues.len(), 2, "new options end nothing");
        failed.applied(&state, &Applied::Sought(QueueId(0), GroupId(0)));
        failed.applied(&state, &Applied::Queue(QueueId(1)));
        assert_eq!((failed.bytes, failed.queues.len(), failed.by_size.len()), (0, 0, 0));
    }
}
