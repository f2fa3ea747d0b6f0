//! The progress of a group's filter, and the settlement of messages that do not match.
//!
//! A filter runs ahead of the group's cursor, and needs no consumer. The cursor takes only what has
//! passed it, so any other message never meets a lane, an ordering key or a limit. The shard
//! evaluates the expression, supplies each [`Verdict`], and limits their number per turn. Only
//! settlements are durable, so waiting messages are evaluated again after a restart. `unmatched.rs`
//! decides about a message that no group takes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::dispatch::context::Context;
use crate::dispatch::inspect::obstacle::Obstacle;
use crate::dispatch::{Dispatch, GroupKey, Proposal};
use crate::entry::MESSAGES_PER_ENTRY_MAX;
use crate::ids::{Millis, Seq, SubscriptionKey};
use crate::state::State;

/// The groups of a queue evaluate this many messages together in one round. Removing a message
/// costs a look-up in each group.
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
    /// The first message that it has not evaluated. `Seq::MAX`: the filter was removed, and only
    /// its last settlements are under way.
    pub(crate) next: Seq,
    /// Messages below were in lanes, leased, tried or leaving before this filter began.
    begun_below: Seq,
    /// Messages below had a lane or a priority when this filter began. The group must know them all
    /// to choose the first.
    unsorted_below: Seq,
    /// Messages that do not match, until their settlement is durable; and whether it is proposed.
    leaving: BTreeMap<Seq, bool>,
    /// Those of them that the next tick proposes.
    unproposed: Vec<Seq>,
    /// Messages that do not match, but were leased before. Their consumers may finish them.
    leased: BTreeSet<Seq>,
    /// Another group may hand it older messages. It waits for them, so that ordering keys keep
    /// their order.
    pub(crate) awaits_handover: bool,
}

impl Filtering {
    /// The progress of a group whose filter was removed.
    pub(crate) fn removed() -> Filtering {
        Filtering { next: Seq::MAX, ..Filtering::default() }
    }

    /// Whether the group may get a message that is not settled.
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

    /// Whether the group must deliver nothing for now.
    pub(crate) fn holds_group(&self, context: Context<'_>) -> bool {
        self.awaits_handover
            || self.next < self.begun_below
            || self.leaving.first_key_value().is_some_and(|(first, _)| *first < self.begun_below)
            || (self.next < self.unsorted_below && self.limit_reached(context).is_none())
    }

    /// The limit of settled ranges, if it stops the filter. The group then has messages before
    /// `next`, and closes ranges by settling them.
    fn limit_reached(&self, Context { queue, group, .. }: Context<'_>) -> Option<u64> {
        let limit = queue.options.max_unsettled.max(RANGES_MAX);
        (group.settled_intervals() as u64 >= limit
            && self.next >= group.settled_end().max(self.begun_below))
        .then_some(limit)
    }

    /// Why the filter blocks a message that is neither settled nor leased.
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

    fn settle(&mut self, seq: Seq) {
        if let Entry::Vacant(vacant) = self.leaving.entry(seq) {
            vacant.insert(false);
            self.unproposed.push(seq);
        }
    }

    /// A lease has ended, and its message is not settled. The caller makes the group runnable.
    pub(crate) fn lease_ended(&mut self, seq: Seq) {
        if self.leased.remove(&seq) {
            self.settle(seq);
        }
    }

    /// A message is settled.
    pub(crate) fn forget(&mut self, seq: Seq) {
        self.leaving.remove(&seq);
        self.leased.remove(&seq);
    }

    /// Everything below `to` is settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.leaving = self.leaving.split_off(&to);
        self.leased = self.leased.split_off(&to);
    }
}

/// The groups whose filters have work.
#[derive(Debug, Default)]
pub(crate) struct Filters {
    /// They may have messages to evaluate.
    waiting: BTreeSet<GroupKey>,
    /// The last one that had its turn.
    last: Option<GroupKey>,
    /// They have settlements to propose.
    proposing: BTreeSet<GroupKey>,
}

impl Filters {
    pub(crate) fn wake(&mut self, key: GroupKey, filter: &Filtering) {
        self.waiting.insert(key);
        if !filter.unproposed.is_empty() {
            self.proposing.insert(key);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        (!self.proposing.is_empty()).then_some(0)
    }

    fn next_waiting(&self) -> Option<GroupKey> {
        let after_last = self
            .last
            .and_then(|last| self.waiting.range((Bound::Excluded(last), Bound::Unbounded)).next());
        after_last.or(self.waiting.first()).copied()
    }
}

impl Dispatch {
    /// Whether [`Dispatch::next_to_filter`] may have a group.
    #[must_use]
    #[inline]
    pub fn has_to_filter(&self) -> bool {
        !self.filters.waiting.is_empty()
    }

    /// The group whose filter has its turn. It stays the same until [`Dispatch::filter`] is called
    /// for it.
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

    /// Asks `judge` about the next messages of a group, in order. The next [tick](Dispatch::tick)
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
                    if queue.messages().get(seq).is_some_and(|facts| facts.is_expired(now)) =>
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
            (filter.next, left) = (seq + 1, left - 1);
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

    /// Whether a consumer or pull has credit, and its group's filter must continue before anybody
    /// knows if there is a message for it among those below `end`.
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

    /// A group has another filter or none, or its filter must evaluate all messages again.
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
        // If a crash undid one of those settlements, the new filter might let that message come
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
            // Sweeps have left out what the filter had not evaluated.
            self.sweeps.again(queue.id);
        }
        self.make_runnable(key);
    }

    /// Lets a group's filter go back to a message that is no longer settled.
    pub(crate) fn rewind_filter(&mut self, Context { queue, group, .. }: Context<'_>, to: Seq) {
        let key = GroupKey { queue: queue.id, group: group.id };
        let Some(live) = self.groups.get_mut(&key) else { return };
        match live.filter.as_mut().filter(|_| group.filter().is_some()) {
            Some(filter) => {
                (filter.next, filter.begun_below) =
                    (filter.next.min(to), filter.begun_below.max(live.cursor))
            }
            None => self.sweeps.again(queue.id),
        }
        self.make_runnable(key);
    }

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
                seqs.chunks(MESSAGES_PER_ENTRY_MAX)
                    .for_each(|seqs| self.propose_for_rejected(state, context, seqs, proposals));
            }
            self.end_handover(state, key.queue);
        }
    }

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
