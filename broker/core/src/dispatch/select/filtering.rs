//! [`Filtering`]: how far a group's filter has come. `filter/` runs it.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::collections::interval::{IntervalSet, runs_of};
use crate::collections::seq_map::SeqMap;
use crate::dispatch::context::Context;
use crate::group::Group;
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
    /// The non-matching messages whose settlement the next tick proposes.
    pub(crate) unproposed: IntervalSet,
    /// The non-matching messages whose settlement is proposed, and not durable yet.
    pub(crate) proposed: IntervalSet,
    /// Messages that do not match, but were leased before. Their consumers may finish them.
    pub(crate) leased: BTreeSet<Seq>,
    /// The messages in those three sets that could not be evaluated, and become dead letters.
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
        seq < self.next && !self.has_rejected(seq)
    }

    /// Whether a message does not match, and its settlement is not durable yet.
    pub(crate) fn has_rejected(&self, seq: Seq) -> bool {
        self.rejected_run(seq).is_some()
    }

    /// Returns a run of such messages that contains `seq`.
    #[inline]
    pub(crate) fn rejected_run(&self, seq: Seq) -> Option<Range<Seq>> {
        self.unproposed.find(seq).or_else(|| self.proposed.find(seq))
    }

    /// Returns the position after the last rejected message, or `None` if all settlements are
    /// durable.
    pub(crate) fn rejected_end(&self) -> Option<Seq> {
        self.unproposed.end().max(self.proposed.end())
    }

    /// Returns the first run of messages at or above `seq` that its group has neither settled nor
    /// proposed to settle.
    pub(crate) fn next_needed_run(&self, group: &Group, mut seq: Seq) -> Range<Seq> {
        loop {
            let unsettled = group.next_unsettled_run(seq);
            let unproposed = self.proposed.next_gap(unsettled.start);
            if unproposed.start < unsettled.end {
                return unproposed.start..unproposed.end.min(unsettled.end);
            }
            seq = unproposed.start;
        }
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
            || [&self.unproposed, &self.proposed]
                .iter()
                .any(|set| set.iter().next().is_some_and(|first| first.start < self.begun_below))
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

    /// Takes messages from the group, each as soon as it is not `leased`.
    pub(crate) fn reject(&mut self, seqs: Range<Seq>, leased: &SeqMap<u64>) {
        let mut from = seqs.start;
        if !leased.is_empty() {
            for seq in seqs.clone().filter(|seq| leased.contains_key(seq)) {
                self.leased.insert(seq);
                self.settle(from..seq);
                from = seq + 1;
            }
        }
        self.settle(from..seqs.end);
    }

    /// Queues the settlement of non-matching messages for the next tick, unless it is proposed.
    fn settle(&mut self, mut seqs: Range<Seq>) {
        while !seqs.is_empty() {
            let gap = self.proposed.next_gap(seqs.start);
            self.unproposed.insert(gap.start..gap.end.min(seqs.end));
            seqs.start = gap.end;
        }
    }

    /// Returns the messages whose settlement must be proposed now, in order.
    pub(crate) fn propose(&mut self) -> Vec<Seq> {
        let mut seqs = Vec::new();
        for run in std::mem::take(&mut self.unproposed).iter() {
            self.proposed.insert(run.clone());
            seqs.extend(run);
        }
        seqs
    }

    /// Settles a non-matching message whose lease has ended without a settlement. The caller makes
    /// the group runnable.
    pub(crate) fn lease_ended(&mut self, seq: Seq) {
        if self.leased.remove(&seq) {
            self.settle(seq..seq + 1);
        }
    }

    /// Drops the state of settled messages.
    pub(crate) fn forget(&mut self, seqs: &[Seq]) {
        for run in runs_of(seqs) {
            self.proposed.remove_range(run.clone());
            self.unproposed.remove_range(run.clone());
            for set in [&mut self.leased, &mut self.unevaluated] {
                if !set.is_empty() {
                    set.extract_if(run.clone(), |_| true).for_each(drop);
                }
            }
        }
    }

    /// Drops the state of the messages below `to`, which are settled.
    pub(crate) fn forget_below(&mut self, to: Seq) {
        self.unproposed.remove_below(to);
        self.proposed.remove_below(to);
        self.leased = self.leased.split_off(&to);
        self.unevaluated = self.unevaluated.split_off(&to);
    }
}
