//! Decides what happens to a message that no group has handled when the last remaining group's
//! filter rejects it.
//!
//! | the message | what happens |
//! |---|---|
//! | a former filter of another group has settled it | That group evaluates it again: a *handover*. See `select/reopening.rs`. |
//! | it is older than a change of a filter or of the contract, or was a dead letter | It becomes a dead letter. In a `.dlq` it stays. |
//! | any other | The option `on_unmatched` decides. |
//!
//! `overflow.rs` may hold a dead letter back.
//!
//! The state knows which messages a group has handled. If it is in doubt, the dead letter belongs
//! to the last group alone, so that a redrive cannot repeat another group's work. Filter changes
//! are not stored, so no message from before a restart is dropped or handed over.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use crate::collections::interval::IntervalSet;
use crate::dispatch::context::Context;
use crate::dispatch::filter::overflow;
use crate::dispatch::proposal::{DeadLetter, Proposal};
use crate::dispatch::select::filtering::Filtering;
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::{Applied, Origin, Rerouted, Settle};
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::options::{Mode, OnUnmatched};
use crate::queue::Queue;
use crate::state::State;

/// The routing history of the stored messages.
#[derive(Debug)]
pub(crate) struct Routing {
    queues: FxHashMap<QueueId, History>,
    handovers: FxHashMap<QueueId, Handover>,
}

/// The routing history of one queue.
#[derive(Debug, Default)]
struct History {
    /// Messages that must not be dropped when no filter matches.
    kept: IntervalSet,
    /// Delayed messages below this number must not be dropped either.
    kept_delayed_below: u64,
    /// Messages below this position were published before the last restart, so their former filters
    /// are unknown.
    inherited_below: Seq,
    /// The messages that were handed over since the last change of a filter.
    handed_over: IntervalSet,
}

/// A handover in progress: some groups re-evaluate the backlog with new filters, while others wait
/// for the messages that no longer match.
#[derive(Debug, Default)]
struct Handover {
    /// The re-evaluating groups, each with the end of the queue when its filter changed.
    judging: BTreeMap<GroupId, Seq>,
    /// The number of [`Proposal::Reroute`] entries that are not applied yet.
    proposed: usize,
    waiting: BTreeSet<GroupId>,
}

impl History {
    /// Protects all stored messages from being dropped, after a change of a filter or the contract.
    fn keep_all(&mut self, queue: &Queue) {
        self.kept.insert(0..queue.next_seq());
        self.kept_delayed_below = queue.next_delayed();
    }

    /// Drops the history of messages that were removed.
    fn forget_gone(&mut self, queue: &Queue) {
        // A single interval is not worth trimming.
        for set in [&mut self.kept, &mut self.handed_over].into_iter().filter(|set| set.len() > 1) {
            set.remove_below(queue.first_seq());
        }
    }
}

impl Routing {
    /// Creates the history at startup. It protects all stored messages from being dropped.
    pub(crate) fn beginning_with(state: &State) -> Routing {
        let mut routing = Routing { queues: FxHashMap::default(), handovers: FxHashMap::default() };
        for queue in state.queues().filter(|queue| queue.stored_messages() > 0) {
            routing.note(queue, |history| {
                history.keep_all(queue);
                history.inherited_below = queue.next_seq();
            });
        }
        routing
    }

    /// Changes a queue's history. A stream keeps its messages, so it needs none.
    fn note(&mut self, queue: &Queue, change: impl FnOnce(&mut History)) {
        if queue.options.mode == Mode::Queue {
            let history = self.queues.entry(queue.id).or_default();
            change(history);
            history.forget_gone(queue);
        }
    }

    /// Whether too little is known about a message to hand it over to a group that has settled it.
    fn is_doubtful(&self, state: &State, queue: QueueId, seq: Seq) -> bool {
        state.is_possibly_handled(queue, seq)
            || self.queues.get(&queue).is_some_and(|history| seq < history.inherited_below)
    }

    /// Updates the history after an entry was applied.
    #[inline]
    pub(crate) fn applied(&mut self, state: &State, applied: &Applied) {
        match applied {
            Applied::Moved { origin, to, first, moved, .. } => {
                self.moved(state, origin, *to, (*first..).zip(moved.iter().copied()))
            }
            Applied::Rerouted(rerouted) => {
                if let Some(handover) = self.handovers.get_mut(&rerouted.from.queue) {
                    handover.proposed = handover.proposed.saturating_sub(1);
                }
            }
            Applied::Schema(queue) => {
                if let Some(queue) = state.queue(*queue) {
                    self.note(queue, |history| history.keep_all(queue));
                }
            }
            Applied::Queue(queue) if state.queue(*queue).is_none() => {
                self.queues.remove(queue);
                self.handovers.remove(queue);
            }
            _ => {}
        }
    }

    /// Protects moved messages from being dropped, where required. `arrived` yields the new
    /// position of each message, and its index in the origin.
    fn moved(
        &mut self,
        state: &State,
        origin: &Origin,
        to: QueueId,
        arrived: impl Iterator<Item = (Seq, usize)>,
    ) {
        let Some(queue) = state.queue(to) else { return };
        let kept_delayed_below =
            self.queues.get(&to).map_or(0, |history| history.kept_delayed_below);
        let is_kept = |at: usize| match origin {
            Origin::Due { keys, .. } => keys[at].number < kept_delayed_below,
            Origin::Failed { .. }
            | Origin::PartsFailed { .. }
            | Origin::Invalid { .. }
            | Origin::Redriven { .. } => true,
            Origin::Scheduled(_) | Origin::Reported { .. } => false,
        };
        let kept: Vec<Seq> = arrived.filter(|(_, at)| is_kept(*at)).map(|(seq, _)| seq).collect();
        if !kept.is_empty() {
            self.note(queue, |history| history.kept.insert_all(&kept));
        }
    }
}

impl Dispatch {
    /// Whether a group would re-evaluate a message that it has settled, if a change left the
    /// message without a group. `is_changed` is true if that change also replaces or removes this
    /// group's filter.
    #[must_use]
    pub fn would_judge_again(
        &self,
        state: &State,
        key: GroupKey,
        seq: Seq,
        is_changed: bool,
    ) -> bool {
        let is_doubtful = self.routing.is_doubtful(state, key.queue, seq);
        let Some(live) = self.groups.get(&key).filter(|_| !is_doubtful) else { return false };
        seq >= live.skipped_below && (seq < live.formerly_judged_below || is_changed)
    }

    /// Restarts a group's filter after it was replaced or removed, and begins a handover if needed.
    pub(crate) fn filter_replaced(&mut self, state: &State, now: Millis, key: GroupKey) {
        let (Some(context), Some(live)) = (Context::of(state, key, now), self.groups.get_mut(&key))
        else {
            return;
        };
        let Context { queue, group, .. } = context;
        if live.filter.as_ref().is_some_and(|former| former.next != Seq::MAX) {
            live.formerly_judged_below = queue.next_seq();
        }

        self.restart_filter(context);
        if queue.options.mode == Mode::Stream {
            return;
        }
        self.routing.note(queue, |history| {
            history.keep_all(queue);
            history.handed_over = IntervalSet::default();
        });
        let handover = self.routing.handovers.entry(queue.id).or_default();
        if group.filter().is_some() {
            handover.judging.insert(group.id, queue.next_seq());
        }

        let first_seq = queue.first_seq();
        for id in
            queue.groups().keys().filter(|id| handover.judging.keys().any(|judging| judging != *id))
        {
            let live = &mut self.groups[&GroupKey { queue: queue.id, group: *id }];
            if live.formerly_judged_below > first_seq {
                live.filter.get_or_insert_with(|| Box::new(Filtering::removed())).awaits_handover =
                    true;
                handover.waiting.insert(*id);
            }
        }
        self.end_handover(state, queue.id);
    }

    /// Resumes the groups that wait for a queue's handover, if it has finished.
    #[inline]
    pub(crate) fn end_handover(&mut self, state: &State, queue: QueueId) {
        let Some(handover) = self.routing.handovers.get_mut(&queue) else { return };
        while let Some((&group, &end)) = handover.judging.first_key_value() {
            let key = GroupKey { queue, group };
            let filter = self.groups.get(&key).and_then(|live| live.filter.as_ref());
            if filter
                .zip(Context::of(state, key, 0))
                .is_some_and(|(filter, context)| !filter.is_through(context, end))
            {
                return;
            }
            handover.judging.pop_first();
        }

        if handover.proposed > 0 {
            return;
        }
        for group in self.routing.handovers.remove(&queue).expect("just found").waiting {
            let key = GroupKey { queue, group };
            if let Some(filter) = self.groups.get_mut(&key).and_then(|live| live.filter.as_mut()) {
                filter.awaits_handover = false;
            }
            self.make_runnable(key);
        }
    }

    /// Proposes to settle, reroute or dead-letter the messages that a group's filter has rejected.
    /// `seqs` must be in ascending order, and fit into one entry.
    pub(crate) fn propose_for_rejected(
        &mut self,
        state: &State,
        context: Context<'_>,
        seqs: &[Seq],
        proposals: &mut Vec<Proposal>,
    ) {
        let Context { queue, group, .. } = context;
        let mut settled = seqs.to_vec();
        let mut dropped = 0;
        let mut rerouted = BTreeMap::<Vec<GroupId>, Vec<Seq>>::new();
        let mut elsewhere = Vec::new();
        for seq in self.without_group(state, context, seqs) {
            let former_filter_groups = self.former_filter_groups(state, context, seq);
            let history = self.routing.queues.get(&queue.id);
            let is_kept = history.is_some_and(|history| history.kept.contains(seq));
            if !former_filter_groups.is_empty() || queue.is_dlq() {
                rerouted.entry(former_filter_groups).or_default().push(seq);
            } else if is_kept || queue.options.on_unmatched == OnUnmatched::Dlq {
                // A held-back message no longer knows its last group.
                if state.is_possibly_handled(queue.id, seq) {
                    let dead_letter = dead_letter_of_last_group(context, seq);
                    proposals.push(Proposal::DeadLetter(Box::new(dead_letter)));
                } else if let Some(proposal) = self.overflow.admit(state, context, seq) {
                    proposals.push(proposal);
                } else {
                    rerouted.entry(Vec::new()).or_default().push(seq);
                }
            } else {
                dropped += 1;
                continue;
            }
            elsewhere.push(seq);
        }

        for (to, seqs) in rerouted {
            self.routing.note(queue, |history| history.handed_over.insert_all(&seqs));
            self.routing.handovers.entry(queue.id).or_default().proposed += 1;
            proposals.push(Proposal::Reroute(Box::new(Rerouted {
                from: Settle { queue: queue.id, group: group.id, seqs },
                to,
            })));
        }

        if !elsewhere.is_empty() {
            settled.retain(|seq| elsewhere.binary_search(seq).is_err());
        }
        if !settled.is_empty() {
            let group = GroupKey { queue: queue.id, group: group.id };
            proposals.push(Proposal::FilterOut { group, seqs: settled, unmatched: dropped });
        }
    }

    /// Returns the subset of `seqs` that no group has handled, and that no other group still needs.
    fn without_group(
        &self,
        state: &State,
        Context { queue, group, .. }: Context<'_>,
        seqs: &[Seq],
    ) -> Vec<Seq> {
        if queue.options.mode == Mode::Stream {
            return Vec::new();
        }
        let mut left = IntervalSet::default();
        left.insert_all(seqs);
        // Filters run in the order of their groups. So the next group usually still needs the
        // messages, and the others need no check.
        for (id, other) in
            queue.groups().range(group.id..).skip(1).chain(queue.groups().range(..group.id))
        {
            let filter = self
                .groups
                .get(&GroupKey { queue: queue.id, group: *id })
                .and_then(|live| live.filter.as_ref());
            let mut from = 0;
            while let Some(seq) = left.next_at(from) {
                let needed = match filter {
                    Some(filter) => filter.next_needed_run(other, seq),
                    None => other.next_unsettled_run(seq),
                };
                from = needed.end;
                left.remove_range(needed);
            }
            // A dead letter keeps the message for its group.
            if let (Some(filter), Some(first), Some(end)) = (filter, left.next_at(0), left.end()) {
                for seq in filter.unevaluated.range(first..end) {
                    left.remove(*seq);
                }
            }
            if left.is_empty() {
                return Vec::new();
            }
        }
        left.iter().flatten().filter(|seq| !state.is_handled(queue.id, *seq)).collect()
    }

    /// Returns the other groups whose former filter may have settled this message.
    fn former_filter_groups(
        &self,
        state: &State,
        Context { queue, group, .. }: Context<'_>,
        seq: Seq,
    ) -> Vec<GroupId> {
        let may_move =
            |history: &History| history.kept.contains(seq) && !history.handed_over.contains(seq);
        if !self.routing.queues.get(&queue.id).is_some_and(may_move)
            || self.routing.is_doubtful(state, queue.id, seq)
        {
            return Vec::new();
        }
        let has_changed = |id: &GroupId| {
            let live = self.groups.get(&GroupKey { queue: queue.id, group: *id });
            live.is_some_and(|live| (live.skipped_below..live.formerly_judged_below).contains(&seq))
        };
        queue.groups().keys().copied().filter(|id| *id != group.id && has_changed(id)).collect()
    }
}

/// Builds the dead letter for a message that the filter of its last group has rejected, and that
/// another group may have handled.
fn dead_letter_of_last_group(Context { queue, group, now }: Context<'_>, seq: Seq) -> DeadLetter {
    let error =
        "it does not match the filter of its group, and other groups may have acknowledged it";
    DeadLetter {
        group: Some(group.id),
        error: error.to_owned(),
        ..overflow::dead_letter(queue.id, seq, now)
    }
}
