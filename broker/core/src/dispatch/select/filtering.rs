//! The progress of a group's filter, and the settlement of messages that do not match.
//!
//! A filter runs ahead of the group's cursor, and needs no consumer. The cursor takes only matching
//! messages, so the others never affect a lane, an ordering key or a limit. The shard evaluates the
//! expression, supplies each [`Verdict`], and limits their number per turn. Only settlements are
//! durable, so waiting messages are evaluated again after a restart. `unmatched.rs` handles
//! messages that no group accepts.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::dispatch::context::Context;
use crate::dispatch::inspect::obstacle::Obstacle;
use crate::dispatch::{Dispatch, GroupKey, Proposal};
use crate::entry::MESSAGES_PER_ENTRY_MAX;
use crate::ids::{Millis, Seq, SubscriptionKey};
use crate::state::State;

/// The number of messages that all groups of a queue together evaluate in one round. Removing a
/// message costs a lookup in each group.
const ROUND: usize = 32_768;

/// A filter waits for its consumers when the group has this many settled ranges, or `max_unsettled`
/// if that is more. Each message that waits between two settled ones costs a range, in memory and
/// in the group's row.
const RANGES_MAX: u64 = 1_000_000;

/// The shard's result for one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It matches, or cannot be evaluated.
    Deliver,
    /// It does not match.
    Settle,
    /// Its payload is not ready. The filter waits for [`Dispatch::payloads_ready`].
    NotReady,
    /// The shard's budget is used up. The filter continues after those of the other groups.
    Later,
}

/// The progress of one group's filter.
#[derive(Debug, Default)]
pub(crate) struct Filtering {
    /// The first message that it has not evaluated. It is `Seq::MAX` if the filter was removed and
    /// only its last settlements are pending.
    pub(crate) next: Seq,
    /// Messages below this position may have been sorted, leased, attempted or settling before this
    /// filter was set.
    begun_below: Seq,
    /// Messages below this position may have a lane or a priority. All of them must be evaluated
    /// before the group can choose the first.
    unsorted_below: Seq,
    /// The non-matching messages whose settlement is not durable yet, each with whether it was
    /// proposed.
    leaving: BTreeMap<Seq, bool>,
    /// The subset of `leaving` that the next tick proposes.
    unproposed: Vec<Seq>,
    /// Messages that do not match, but were leased before. Their consumers may finish them.
    leased: BTreeSet<Seq>,
    /// Another group may hand over older messages. The group waits for them, so that ordering keys
    /// keep their order.
    pub(crate) awaits_handover: bool,
}

impl Filtering {
    /// Returns the state for a group whose filter was removed.
    pub(crate) fn removed() -> Filtering {
        Filtering { next: Seq::MAX, ..Filtering::default() }
    }

    /// Whether an unsettled message has matched the filter.
    #[inline]
    pub(crate) fn has_passed(&self, seq: Seq) -> bool {
        seq < self.next && !self.leaving.contains_key(&seq)
    }

    /// Whether a message does not match, and its settlement is not durable yet.
    pub(crate) fn has_rejected(&self, seq: Seq) -> bool {
        self.leaving.contains_key(&seq)
    }

    /// Whether the settlement of a message is proposed, and not durable yet.
    pub(crate) fn has_proposed(&self, seq: Seq) -> bool {
        self.leaving.get(&seq) == Some(&true)
    }

    /// Whether it has evaluated the messages below `end` as far as it can, and has proposed their
    /// settlements.
    pub(crate) fn is_through(&self, context: Context<'_>, end: Seq) -> bool {
        self.unproposed.is_empty()
            && (context.group.next_unsettled(self.next) >= end
                || self.limit_reached(context).is_some())
    }

    /// Whether the filter currently blocks all deliveries of the group.
    pub(crate) fn holds_group(&self, context: Context<'_>) -> bool {
        self.awaits_handover
            || self.next < self.begun_below
            || self.leaving.first_key_value().is_some_and(|(first, _)| *first < self.begun_below)
            || (self.next < self.unsorted_below && self.limit_reached(context).is_none())
    }

    /// Returns the limit of settled ranges, if it has stopped the filter. The group then has
    /// messages before `next`, and closes ranges by settling them.
    fn limit_reached(&self, Context { queue, group, .. }: Context<'_>) -> Option<u64> {
        let limit = queue.options.max_unsettled.max(RANGES_MAX);
        (group.settled_intervals() as u64 >= limit
            && self.next >= group.settled_end().max(self.begun_below))
        .then_some(limit)
    }

    /// Returns the reason why the filter blocks a message that is neither settled nor leased.
    pub(crate) fn explain(&self, context: Context<'_>, seq: Seq) -> Option<Obstacle> {
        match self.limit_reached(context) {
            Some(limit) if seq >= self.next => Some(Obstacle::Paused {
                intervals: context.group.settled_intervals() as u64,
                limit,
            }),
            _ => {
                (!self.has_passed(seq) || self.holds_group(context)).then_some(Obstacle::Filtering)
            }
        }
    }

    /// Queues the settlement of a non-matching message for the next tick.
    fn settle(&mut self, seq: Seq) {
        if let Entry::Vacant(vacant) = self.leaving.entry(seq) {
            vacant.insert(false);
            self.unproposed.push(seq);
        }
    }

    /// Settles a non-matching message whose lease has ended without a settlement. The caller makes
    /// the group runnable.
    pub(crate) fn lease_ended(&mut self, seq: Seq) {
        if self.leased.remove(&seq) {
            self.settle(seq);
        }
    }

    /// Drops the state of a settled message.
    pub(crate) fn forget(&mut self, seq: Seq) {
        self.leaving.remove(&seq);
        self.leased.remove(&seq);
    }

    /// Drops the state of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.leaving = self.leaving.split_off(&to);
        self.leased = self.leased.split_off(&to);
    }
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
                live.filter
                    .take_if(|removed| removed.leaving.is_empty() && !removed.awaits_handover);
            }
        }
        None
    }

    /// Calls `judge` for the next messages of a group, in order. The next [tick](Dispatch::tick)
    /// proposes the settlements.
    pub fn filter(
        &mut self,
        state: &State,
        now: Millis,
        key: GroupKey,
        judge: &mut dyn FnMut(Seq) -> Verdict,
    ) {
        let (Some(context), Some(live)) = (Context::of(state, key, now), self.groups.get_mut(&key))
        else {
            return;
        };
        let (Context { queue, group, .. }, Some(filter)) = (context, &mut live.filter) else {
            return;
        };

        let before = filter.next;
        let mut left = (ROUND / queue.groups().len()).clamp(1, MESSAGES_PER_ENTRY_MAX);
        let goes_on = loop {
            let seq = group.next_unsettled(filter.next);
            filter.next = seq;
            if seq >= queue.next_seq() || filter.limit_reached(context).is_some() {
                break false;
            }

            match if left == 0 { Verdict::Later } else { judge(seq) } {
                Verdict::Deliver
                    if queue.messages().get(seq).is_some_and(|meta| meta.is_expired(now)) =>
                {
                    self.sweeps.returned(key, seq)
                }
                Verdict::Deliver => {}
                Verdict::Settle if live.leased.contains_key(&seq) => {
                    filter.leased.insert(seq);
                }
                Verdict::Settle => filter.settle(seq),
                Verdict::NotReady => break false,
                Verdict::Later => break true,
            }
            filter.next = seq + 1;
            left -= 1;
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
        let Some(filter) = live.filter.as_ref().filter(|_| live.opens_at(context) <= now) else {
            return false;
        };
        filter.holds_group(context)
            || (context.group.next_unsettled(filter.next) < end
                && filter.limit_reached(context).is_none())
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
        filter.leased.clear();
        // If a crash undid one of those settlements, the new filter might deliver that message
        // after a later one of its key.
        let last_begun = group
            .attempts()
            .keys()
            .next_back()
            .max(group.leases.running.keys().next_back())
            .max(live.restored.last())
            .max(filter.leaving.keys().next_back());
        filter.begun_below = last_begun.map_or(0, |seq| seq + 1).max(live.cursor);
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
            let Some(filter) = self.groups.get_mut(&key).and_then(|live| live.filter.as_mut())
            else {
                continue;
            };
            let mut seqs = std::mem::take(&mut filter.unproposed);
            seqs.retain(|seq| {
                filter
                    .leaving
                    .get_mut(seq)
                    .is_some_and(|is_proposed| !std::mem::replace(is_proposed, true))
            });
            seqs.sort_unstable();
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
        for key in &self.listed {
            let live = &self.groups[key];
            let context = Context::of(state, *key, 0).expect("a listed group exists");
            assert!(
                live.filter.is_some() || context.group.filter().is_none(),
                "the filter of {key:?} runs"
            );

            let Some(filter) = &live.filter else { continue };
            for seq in filter.leaving.keys() {
                assert!(
                    !live.leased.contains_key(seq) && !context.group.is_settled(*seq),
                    "{seq} leaves {key:?}, and is leased or settled"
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
}
