//! Runs the filters of groups, and settles the messages that do not match.
//!
//! A filter runs ahead of the group's cursor, and needs no consumer. The cursor takes only matching
//! messages, so the others never affect a lane, an ordering key or a limit. The shard evaluates the
//! expression, supplies each [`Verdict`], and limits their number per turn. Only settlements are
//! durable, so waiting messages are evaluated again after a restart. `unmatched.rs` handles
//! messages that no group accepts, and `overflow.rs` holds them back while they have no room.

pub(super) mod overflow;
pub(super) mod unmatched;

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use crate::dispatch::context::Context;
use crate::dispatch::proposal::{DeadLetter, Proposal, Reason};
use crate::dispatch::select::filtering::Filtering;
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::MESSAGES_PER_ENTRY_MAX;
use crate::ids::{Millis, Seq, SubscriptionKey};
use crate::state::State;

/// The number of messages that all groups of a queue together evaluate in one round. Removing a
/// message costs a lookup in each group.
const ROUND: usize = 32_768;

/// The shard's result for the first of some messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It matches.
    Deliver,
    /// This many messages do not match. That is at least one, and at most all that were offered.
    Settle(u64),
    /// It cannot be evaluated, and becomes a dead letter of the group. A `.dlq` has no dead
    /// letters, so there it does not match.
    Unevaluated,
    /// The filter does not compile, because its contract is gone. The group's messages wait, since
    /// dead letters of a lost contract could not be redriven.
    Broken,
    /// Its payload is not ready. The filter waits for [`Dispatch::payloads_ready`].
    NotReady,
    /// The shard's budget is used up. The filter continues after those of the other groups.
    Later,
}

/// The groups whose filters have work.
#[derive(Debug, Default)]
pub(crate) struct Filters {
    /// The groups that may have messages to evaluate.
    waiting: BTreeSet<GroupKey>,
    /// The group that had the last turn.
    last: Option<GroupKey>,
    /// The groups that have settlements to propose.
    proposing: BTreeSet<GroupKey>,
}

impl Filters {
    /// Schedules a group's filter for evaluation, and its settlements for the next tick.
    pub(crate) fn wake(&mut self, key: GroupKey, filter: &Filtering) {
        self.waiting.insert(key);
        if !filter.unproposed.is_empty() {
            self.proposing.insert(key);
        }
    }

    /// Returns an immediate deadline if settlements wait to be proposed.
    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        (!self.proposing.is_empty()).then_some(0)
    }

    /// Returns the next waiting group, in round-robin order.
    fn next_waiting(&self) -> Option<GroupKey> {
        let after_last = self
            .last
            .and_then(|last| self.waiting.range((Bound::Excluded(last), Bound::Unbounded)).next());
        after_last.or(self.waiting.first()).copied()
    }
}

impl Dispatch {
    /// Whether [`Dispatch::next_to_filter`] may return a group.
    #[must_use]
    #[inline]
    pub fn has_to_filter(&self) -> bool {
        !self.filters.waiting.is_empty()
    }

    /// Returns the group whose filter runs next. It stays the same until [`Dispatch::filter`] is
    /// called for it.
    pub fn next_to_filter(&mut self, state: &State) -> Option<GroupKey> {
        while let Some(key) = self.filters.next_waiting() {
            if Context::of(state, key, 0).is_some_and(|context| context.group.filter().is_some()) {
                return Some(key);
            }
            self.filters.waiting.remove(&key);
            if let Some(live) = self.groups.get_mut(&key) {
                live.filter.take_if(|removed| {
                    removed.rejected_end().is_none() && !removed.awaits_handover
                });
            }
        }
        None
    }

    /// Offers `judge` the next runs of unsettled messages of a group, in order. The next
    /// [tick](Dispatch::tick) proposes the settlements.
    pub fn filter(
        &mut self,
        state: &State,
        now: Millis,
        key: GroupKey,
        judge: &mut dyn FnMut(Range<Seq>) -> Verdict,
    ) {
        let (Some(context), Some(live)) = (Context::of(state, key, now), self.groups.get_mut(&key))
        else {
            return;
        };
        let (Context { queue, group, .. }, Some(filter)) = (context, &mut live.filter) else {
            return;
        };

        filter.is_broken = false;
        let before = filter.next;
        let mut left = (ROUND / queue.groups().len()).clamp(1, MESSAGES_PER_ENTRY_MAX) as u64;
        let goes_on = loop {
            let Range { start: seq, end } = group.next_unsettled_run(filter.next);
            filter.next = seq;
            if seq >= queue.next_seq() || filter.limit_reached(context).is_some() {
                break false;
            }

            let end = end.min(queue.next_seq()).min(seq + left);
            let mut count = 1;
            match if left == 0 { Verdict::Later } else { judge(seq..end) } {
                Verdict::Deliver
                    if queue.messages().get(seq).is_some_and(|meta| meta.is_expired(now)) =>
                {
                    self.sweeps.returned(key, seq)
                }
                Verdict::Deliver => {}
                Verdict::Settle(rejected) => {
                    assert!(
                        (1..=end - seq).contains(&rejected),
                        "only offered messages are judged"
                    );
                    count = rejected;
                    filter.reject(seq..seq + count, &live.leased);
                }
                Verdict::Unevaluated => {
                    if !queue.is_dlq() && !filter.has_rejected(seq) {
                        filter.unevaluated.insert(seq);
                    }
                    filter.reject(seq..seq + 1, &live.leased);
                }
                Verdict::Broken => {
                    filter.is_broken = true;
                    break false;
                }
                Verdict::NotReady => break false,
                Verdict::Later => break true,
            }
            filter.next = seq + count;
            left -= count;
        };
        if filter.next > before {
            self.make_runnable(key);
        }

        self.filters.last = Some(key);
        if !goes_on {
            self.filters.waiting.remove(&key);
        }
        self.end_handover(state, key.queue);
    }

    /// Whether a consumer or pull has credit, but its group's filter must advance before it is
    /// known whether a message below `end` is available.
    #[must_use]
    pub fn is_filtering(&self, state: &State, now: Millis, key: SubscriptionKey, end: Seq) -> bool {
        let Some(key) =
            self.subscriptions.get(&key).filter(|open| open.has_credit()).map(|open| open.group)
        else {
            return false;
        };
        let (Some(context), Some(live)) = (Context::of(state, key, now), self.groups.get(&key))
        else {
            return false;
        };
        let Some(filter) =
            live.filter.as_ref().filter(|it| !it.is_broken && live.opens_at(context) <= now)
        else {
            return false;
        };
        filter.holds_group(context)
            || (context.group.next_unsettled(filter.next) < end
                && filter.limit_reached(context).is_none())
    }

    /// Whether the group of a consumer or pull delivers nothing until a message that its filter
    /// cannot evaluate has become a dead letter.
    #[must_use]
    pub fn awaits_dead_letter(&self, key: SubscriptionKey) -> bool {
        let live = self.subscriptions.get(&key).and_then(|open| self.groups.get(&open.group));
        let Some(filter) = live.and_then(|live| live.filter.as_ref()) else { return false };
        filter.unevaluated.range(..filter.begun_below).any(|seq| filter.has_rejected(*seq))
    }

    /// Restarts a group's filter after a change that requires all messages to be evaluated again.
    pub(crate) fn filter_changed(&mut self, state: &State, now: Millis, key: GroupKey) {
        if let Some(context) = Context::of(state, key, now) {
            self.restart_filter(context);
        }
    }

    /// Restarts a group's filter at the floor. The former filter's pending settlements stay,
    /// because the cursor may have passed them.
    pub(crate) fn restart_filter(&mut self, Context { queue, group, .. }: Context<'_>) {
        let key = GroupKey { queue: queue.id, group: group.id };
        let Some(live) = self
            .groups
            .get_mut(&key)
            .filter(|live| live.filter.is_some() || group.filter().is_some())
        else {
            return;
        };

        let filter = live.filter.get_or_insert_default();
        filter.is_broken = false;
        filter.leased.clear();
        filter
            .unevaluated
            .retain(|seq| filter.unproposed.contains(*seq) || filter.proposed.contains(*seq));
        // If a crash undid one of those settlements, the new filter might deliver that message
        // after a later one of its key.
        let last_begun = group
            .attempts()
            .keys()
            .next_back()
            .max(group.leases.running.keys().next_back())
            .max(live.restored.last());
        let begun_end = last_begun.map(|seq| seq + 1).max(filter.rejected_end());
        filter.begun_below = begun_end.unwrap_or(0).max(live.cursor);
        filter.unsorted_below = queue.messages().plain_from().min(queue.next_seq());
        filter.next = if group.filter().is_some() { group.ack_floor() } else { Seq::MAX };
        if group.filter().is_none() {
            // Expiry sweeps have skipped the messages that the filter had not evaluated.
            self.sweeps.restart(queue.id);
        }
        self.make_runnable(key);
    }

    /// Rewinds a group's filter to a message that is no longer settled.
    pub(crate) fn rewind_filter(&mut self, Context { queue, group, .. }: Context<'_>, to: Seq) {
        let key = GroupKey { queue: queue.id, group: group.id };
        let Some(live) = self.groups.get_mut(&key) else { return };
        match live.filter.as_mut().filter(|_| group.filter().is_some()) {
            Some(filter) => {
                filter.next = filter.next.min(to);
                filter.begun_below = filter.begun_below.max(live.cursor);
            }
            None => self.sweeps.restart(queue.id),
        }
        self.make_runnable(key);
    }

    /// Proposes the settlements that filters have queued since the last tick.
    pub(crate) fn propose_filtered(
        &mut self,
        state: &State,
        now: Millis,
        proposals: &mut Vec<Proposal>,
    ) {
        while let Some(key) = self.filters.proposing.pop_first() {
            let Some(live) = self.groups.get_mut(&key) else { continue };
            let Some(filter) = &mut live.filter else { continue };
            let mut seqs = filter.propose();
            if !filter.unevaluated.is_empty() {
                for seq in seqs.extract_if(.., |seq| filter.unevaluated.contains(seq)) {
                    // It may have expired or failed for the last time before the filter was set.
                    if !live.leaving.contains(&seq) {
                        proposals.push(unevaluated_dead_letter(key, seq, now));
                    }
                }
            }

            if let Some(context) = Context::of(state, key, now) {
                for seqs in seqs.chunks(MESSAGES_PER_ENTRY_MAX) {
                    self.propose_for_rejected(state, context, seqs, proposals);
                }
            }
            self.end_handover(state, key.queue);
        }
    }

    /// Checks that the state of each filter agrees with its group's leases and settlements.
    pub(crate) fn check_filters(&self, state: &State) {
        for key in self.groups.keys() {
            let live = &self.groups[key];
            let context = Context::of(state, *key, 0).expect("a listed group exists");
            assert!(
                live.filter.is_some() || context.group.filter().is_none(),
                "the filter of {key:?} runs"
            );

            let Some(filter) = &live.filter else { continue };
            for seq in filter.unproposed.iter().chain(filter.proposed.iter()).flatten() {
                assert!(
                    !live.leased.contains_key(&seq) && !context.group.is_settled(seq),
                    "{seq} leaves {key:?}, and is leased or settled"
                );
                assert!(
                    filter.unproposed.contains(seq) != filter.proposed.contains(seq),
                    "{key:?} proposes to settle {seq} only once"
                );
            }

            assert!(
                filter.leased.iter().all(|seq| live.leased.contains_key(seq)),
                "the filter of {key:?} waits only for leases that run"
            );
            assert!(
                filter.unproposed.is_empty() || self.filters.proposing.contains(key),
                "the settlements of {key:?} will be proposed"
            );
        }
    }

    /// Requeues messages that are no longer settled for a group. `seqs` must be in ascending order.
    pub(crate) fn reopen(&mut self, state: &State, now: Millis, key: GroupKey, seqs: &[Seq]) {
        let (Some(context), Some(live), Some(&first)) =
            (Context::of(state, key, now), self.groups.get_mut(&key), seqs.first())
        else {
            return;
        };
        let (behind, ahead) = seqs.split_at(seqs.partition_point(|seq| *seq < live.cursor));
        live.returned.retain(|seq| seqs.binary_search(seq).is_err());
        live.reopened.extend(behind);
        for seq in ahead {
            live.drop_stale_redelivery(context, *seq);
        }
        live.delivered_below.set(live.delivered_below.get().min(first));
        self.rewind_filter(context, first);
    }
}

/// Proposes the dead letter of a message that a group's filter cannot evaluate. The evaluation's
/// own error is left out, because it could quote a secret.
fn unevaluated_dead_letter(key: GroupKey, seq: Seq, now: Millis) -> Proposal {
    Proposal::DeadLetter(Box::new(DeadLetter {
        queue: key.queue,
        group: Some(key.group),
        seq,
        reason: Reason::Unevaluated,
        error: "the filter of its group cannot evaluate it".to_owned(),
        stack: String::new(),
        attempts: 0,
        first_at: now,
    }))
}
