//! [`Filtering`]: how far a group's filter has come. `filter/` runs it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::dispatch::context::Context;
use crate::ids::Seq;

/// A filter waits for its consumers when the group has this many settled ranges, or `max_unsettled`
/// if that is more. Each message that waits between two settled ones costs a range, in memory and
/// in the group's row.
const RANGES_MAX: u64 = 1_000_000;

/// The progress of one group's filter.
#[derive(Debug, Default)]
pub(crate) struct Filtering {
    /// The first message that it has not evaluated. It is `Seq::MAX` if the filter was removed and
    /// only its last settlements are pending.
    pub(crate) next: Seq,
    /// Messages below this position may have been sorted, leased, attempted or settling before this
    /// filter was set.
    pub(crate) begun_below: Seq,
    /// Messages below this position may have a lane or a priority. All of them must be evaluated
    /// before the group can choose the first.
    pub(crate) unsorted_below: Seq,
    /// The non-matching messages whose settlement is not durable yet, each with whether it was
    /// proposed.
    pub(crate) leaving: BTreeMap<Seq, bool>,
    /// The subset of `leaving` that the next tick proposes.
    pub(crate) unproposed: Vec<Seq>,
    /// Messages that do not match, but were leased before. Their consumers may finish them.
    pub(crate) leased: BTreeSet<Seq>,
    /// The subset of `leaving` and `leased` that could not be evaluated, and become dead letters.
    pub(crate) unevaluated: BTreeSet<Seq>,
    /// It did not compile when it last ran, so a fetch must not wait for it.
    pub(crate) is_broken: bool,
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

    /// Whether the settlement of a message is proposed, and not durable yet. A dead letter does not
    /// count, because it keeps the message for this group.
    pub(crate) fn has_proposed(&self, seq: Seq) -> bool {
        self.leaving.get(&seq) == Some(&true) && !self.unevaluated.contains(&seq)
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
    pub(crate) fn limit_reached(&self, Context { queue, group, .. }: Context<'_>) -> Option<u64> {
        let limit = queue.options.max_unsettled.max(RANGES_MAX);
        (group.settled_intervals() as u64 >= limit
            && self.next >= group.settled_end().max(self.begun_below))
        .then_some(limit)
    }

    /// Takes a message from the group, as soon as it is not leased.
    pub(crate) fn reject(&mut self, seq: Seq, is_leased: bool, is_dead_letter: bool) {
        if is_dead_letter && !self.leaving.contains_key(&seq) {
            self.unevaluated.insert(seq);
        }
        if is_leased {
            self.leased.insert(seq);
        } else {
            self.settle(seq);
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
        self.unevaluated.remove(&seq);
    }

    /// Drops the state of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.leaving = self.leaving.split_off(&to);
        self.leased = self.leased.split_off(&to);
        self.unevaluated = self.unevaluated.split_off(&to);
    }
}
