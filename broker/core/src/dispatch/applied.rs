//! Updates leases, retries, key locks and consumers after an entry is applied.

use crate::dispatch::consumers::adaptive::is_controlled;
use crate::dispatch::context::Context;
use crate::dispatch::select::meter::InitialRates;
use crate::dispatch::select::suspects::Isolation;
use crate::dispatch::table::notices::NoticeKind;
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::{Applied, Origin, Reopened, Rerouted};
use crate::ids::{GroupId, Millis, QueueId, Seq};
use crate::state::State;

impl Dispatch {
    /// Updates the dispatch state after [`State::apply`] has applied an entry.
    pub fn applied(&mut self, state: &State, now: Millis, applied: &Applied) {
        self.leases.applied_at = now;
        self.routing.applied(state, applied);
        self.overflow.applied(state, applied);
        match applied {
            Applied::Published { queue, first, expiry, .. } => {
                self.messages_arrived(state, *queue, *first, *expiry)
            }
            Applied::Settled(settle) | Applied::FilteredOut(settle) => {
                let key = GroupKey { queue: settle.queue, group: settle.group };
                self.clear_suspects(key, &settle.seqs);
                self.settled(state, key, &settle.seqs);
                self.retention.messages_ended(state, settle.queue);
            }
            Applied::Rerouted(Rerouted { from, to }) => {
                self.settled(state, GroupKey { queue: from.queue, group: from.group }, &from.seqs);
                for group in to {
                    self.reopen(
                        state,
                        now,
                        GroupKey { queue: from.queue, group: *group },
                        &from.seqs,
                    );
                }
                self.end_handover(state, from.queue);
            }
            Applied::AttemptEnded(attempt) => self.attempt_ended(state, now, attempt),
            Applied::Released(queue, group, seqs) => {
                self.released(GroupKey { queue: *queue, group: *group }, seqs)
            }
            Applied::Moved { origin, to, first, expiry, .. } => {
                self.messages_left(state, origin);
                self.messages_arrived(state, *to, *first, *expiry);
            }
            Applied::Removed { queue, seqs, skipped } => {
                self.removed(state, *queue, seqs);
                self.retention.messages_ended(state, *queue);
                self.note_skipped(*queue, skipped);
            }
            Applied::Floored { queue, to, skipped, .. } => {
                self.floored(state, *queue, *to);
                self.note_skipped(*queue, skipped);
            }
            Applied::Sought(queue, group) => {
                let key = GroupKey { queue: *queue, group: *group };
                self.sought(state, key);
                self.retention.messages_ended(state, *queue);
                self.filter_changed(state, now, key);
            }
            Applied::FilterSet(queue, group, Reopened { seqs, groups }) => {
                for group in groups {
                    let key = GroupKey { queue: *queue, group: *group };
                    self.reopen(state, now, key, seqs);
                    // Newer messages may have taken their unique keys meanwhile.
                    if let Some(context) = Context::of(state, key, now) {
                        self.groups[&key].restore_copies(context);
                    }
                }
                let key = GroupKey { queue: *queue, group: *group };
                self.filter_replaced(state, now, key);
                self.recall_prefetched(key);
            }
            // A filter may have another meaning under the new contract version.
            Applied::Schema(queue) => {
                for key in self.groups.keys_of(*queue) {
                    self.filter_changed(state, now, key);
                }
            }
            Applied::SettledThrough(queue, group) => {
                let key = GroupKey { queue: *queue, group: *group };
                if let Some(context) = Context::of(state, key, now) {
                    self.floor_group(state, key, context.group.ack_floor());
                }
                self.retention.messages_ended(state, *queue);
            }
            Applied::Queue(queue) | Applied::Controlled(queue, None) => {
                self.queue_changed(state, *queue)
            }
            Applied::Controlled(queue, Some(group)) => {
                self.rules_changed(state, GroupKey { queue: *queue, group: *group })
            }
            Applied::Group(queue, group) => {
                let key = GroupKey { queue: *queue, group: *group };
                match Context::of(state, key, now) {
                    None => self.drop_group(key),
                    Some(context) if self.groups.get(&key).is_none() => {
                        self.add_group(context, InitialRates::default());
                        self.groups[&key].is_new = true;
                    }
                    Some(_) => {}
                }
                self.sweeps.restart(*queue);
                self.retention.messages_ended(state, *queue);
                self.end_handover(state, *queue);
            }
            Applied::Cancelled { .. }
            | Applied::Schedule(_)
            | Applied::Token
            | Applied::Nothing => {}
        }
    }

    /// Wakes the groups and readers of a queue that has new messages from position `first` on, and
    /// schedules expiry and retention.
    fn messages_arrived(&mut self, state: &State, id: QueueId, first: Seq, expiry: Option<Millis>) {
        let Some(queue) = state.queue(id) else { return };
        self.add_copies(queue, first..queue.next_seq());
        self.readers.wake(id);
        for group in queue.groups().keys() {
            self.make_runnable(GroupKey { queue: id, group: *group });
        }
        if let Some(at) = expiry {
            self.sweeps.schedule(id, at);
        }
        self.retention.grew(queue);
    }

    /// Removes moved messages from the groups of their source queue.
    fn messages_left(&mut self, state: &State, origin: &Origin) {
        if let Origin::Failed { queue, .. } = origin {
            self.retention.messages_ended(state, *queue);
        }
        match origin {
            Origin::Failed { queue, group: Some(group), seqs } => {
                self.settled(state, GroupKey { queue: *queue, group: *group }, seqs);
            }
            Origin::Failed { queue, group: None, seqs }
            | Origin::Redriven { from: queue, seqs, .. } => self.removed(state, *queue, seqs),
            Origin::Due { .. }
            | Origin::PartsFailed { .. }
            | Origin::Invalid { .. }
            | Origin::Scheduled(_)
            | Origin::Reported { .. } => {}
        }
    }

    /// Re-evaluates a group's limits, pauses and suspects after its options or controls have
    /// changed.
    fn rules_changed(&mut self, state: &State, key: GroupKey) {
        let (Some(queue), Some(live)) = (state.queue(key.queue), self.groups.get_mut(&key)) else {
            return;
        };
        live.review();
        let was_controlled = std::mem::replace(
            &mut live.is_controlled,
            is_controlled(queue, &queue.groups()[&key.group]),
        );
        if was_controlled && !live.is_controlled {
            self.open_windows(key);
        }
        self.recall_for_rules(state, key);
        self.retention.use_changed(key);
        self.make_runnable(key);
    }

    /// Applies new options of a queue, or drops all state of a deleted one.
    fn queue_changed(&mut self, state: &State, id: QueueId) {
        let queue = state.queue(id);
        for key in self.groups.keys_of(id) {
            if queue.is_some() {
                self.rules_changed(state, key);
            } else {
                self.drop_group(key);
            }
        }

        match queue {
            Some(queue) => self.retention.queue_changed(queue),
            None => {
                self.readers.drop_queue(id);
                self.retention.forget(id);
                self.sweeps.forget(id);
            }
        }

        match state.queue(id.records()) {
            Some(stream) => self.retention.queue_changed(stream),
            None => self.retention.forget(id.records()),
        }
    }

    /// Lets the acknowledged suspects among settled messages clear the others.
    #[inline]
    fn clear_suspects(&mut self, key: GroupKey, seqs: &[Seq]) {
        let Some(live) = self.groups.get_mut(&key).filter(|live| !live.histories.is_empty()) else {
            return;
        };
        for &seq in seqs {
            if live.leased.get(&seq).is_some_and(|counter| self.leases[*counter].is_acked()) {
                live.clear_suspects_like(seq);
            }
        }
    }

    /// Ends the leases of settled messages, releases their keys, and cancels their retries.
    fn settled(&mut self, state: &State, key: GroupKey, seqs: &[Seq]) {
        let Some(Context { group, .. }) = Context::of(state, key, 0) else { return };
        let Some(live) = self.groups.get_mut(&key) else { return };
        for &seq in seqs {
            if let Some(counter) = live.leased.remove(&seq) {
                let lease =
                    self.leases.end(live, &mut self.subscriptions, &mut self.closed, counter);
                if lease.is_measured() {
                    live.settled.note_finished();
                }
                self.leases.notify(counter, &lease, NoticeKind::Removed);
                self.retention.lease_ended(key, live);
            } else {
                live.lanes.may_hold_settled = true;
            }
            if let Some(at) = live.forget(seq, group) {
                self.retries.remove(&(at, key, seq));
            }
        }
        if let Some(filter) = &mut live.filter {
            filter.forget(seqs);
        }
        self.steps.watch_stale_keys(key, live);
        self.make_runnable(key);
    }

    /// Drops the leases, retries and key locks of messages that were removed for all groups.
    fn removed(&mut self, state: &State, queue: QueueId, seqs: &[Seq]) {
        self.sweeps.gone(queue, seqs);
        for key in self.groups.keys_of(queue) {
            self.settled(state, key, seqs);
            self.free_index_if_drained(state, key);
        }
        if let Some(queue) = state.queue(queue) {
            self.retention.queue_changed(queue);
        }
    }

    /// Ends the leases, retries and key locks below `to` after a purge or retention. Later acks for
    /// them are stale.
    fn floored(&mut self, state: &State, queue: QueueId, to: Seq) {
        self.sweeps.gone_below(queue, to);
        for key in self.groups.keys_of(queue) {
            self.floor_group(state, key, to);
        }
        if let Some(queue) = state.queue(queue) {
            self.retention.queue_changed(queue);
        }
    }

    /// Ends one group's leases, retries and key locks below its new floor.
    fn floor_group(&mut self, state: &State, key: GroupKey, to: Seq) {
        let Some(Context { group, .. }) = Context::of(state, key, 0) else { return };
        let Some(live) = self.groups.get(&key) else { return };
        let mut gone: Vec<_> =
            live.leased.iter().filter(|(seq, _)| **seq < to).map(|(_, counter)| *counter).collect();
        gone.sort_unstable();
        for counter in gone {
            let lease = self.free(counter);
            self.leases.notify(counter, &lease, NoticeKind::Removed);
        }

        let live = &mut self.groups[&key];
        for (seq, at) in live.forget_below(to, group) {
            self.retries.remove(&(at, key, seq));
        }
        self.steps.watch_stale_keys(key, live);
        self.make_runnable(key);
        self.free_index_if_drained(state, key);
    }

    /// Drops a group's leases, retries and key locks after a seek. Its consumers stay subscribed.
    fn sought(&mut self, state: &State, key: GroupKey) {
        let Some(live) = self.groups.get(&key) else { return };
        for (seq, at) in &live.backing_off {
            self.retries.remove(&(*at, key, *seq));
        }
        let mut gone: Vec<_> = live.leased.values().copied().collect();
        gone.sort_unstable();
        for counter in gone {
            let lease = self.free(counter);
            self.leases.notify(counter, &lease, NoticeKind::Sought);
        }

        self.unreserve(key);
        let context = Context::of(state, key, 0);
        let live = &mut self.groups[&key];
        self.steps.retire(live);
        live.restart(context.map_or(0, |context| context.group.ack_floor()));
        if let Some(context) = context {
            live.restore_copies(context);
        }
        live.sought_after = (self.leases.ids.epoch, self.leases.newest());
        self.sweeps.restart(key.queue);
        self.make_runnable(key);
    }

    /// Counts messages that retention removed, so that each group's next delivery reports them.
    fn note_skipped(&mut self, queue: QueueId, skipped: &[(GroupId, u64)]) {
        for (group, count) in skipped {
            if let Some(live) = self.groups.get_mut(&GroupKey { queue, group: *group }) {
                live.skipped += count;
                live.gaps.skipped += count;
                live.gaps.last_at = Some(self.leases.applied_at);
            }
        }
    }

    /// Drops all state of a deleted group, and ends its subscriptions.
    fn drop_group(&mut self, key: GroupKey) {
        let Some(mut live) = self.groups.remove(&key) else { return };
        self.steps.retire(&mut live);
        self.followers.remove(&key);
        self.steps.forget(key, &live);
        for (seq, at) in &live.backing_off {
            self.retries.remove(&(*at, key, *seq));
        }
        if let Some(Isolation::Reserved { until, .. }) = live.isolation {
            self.isolations.remove(&(until, key));
        }

        self.retention.forget_group(key);
        self.retention.leases_gone(key.queue);
        if live.consumers > 0 {
            let of_group =
                self.subscriptions.iter().filter(|(_, subscription)| subscription.group == key);
            for subscription in of_group.map(|(key, _)| *key).collect::<Vec<_>>() {
                self.forget_skip(subscription);
                self.batchers.remove(&(key, subscription));
                let removed = self.subscriptions.remove(&subscription).expect("just listed");
                self.leases.pools.leave(removed.serial);
                self.silent.remove(&subscription);
                self.ended.push(subscription);
            }
        }

        if !live.leased.is_empty() {
            self.closed.retain(|_, subscription| subscription.group != key);
        }
        #[expect(clippy::iter_over_hash_type, reason = "the order of removals has no effect")]
        for counter in live.leased.values() {
            self.leases.remove(*counter);
        }
    }
}
