//! Batchers: subscriptions whose client collects messages into batches.
//!
//! A client waits for a partial batch to fill. That is pointless while the backlog waits for the
//! settlement of that same batch, so dispatch reports the batcher as *blocked*. A batcher may also
//! take [key runs](crate::dispatch::select::runs).

use crate::dispatch::context::Context;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::select::lanes::Slot;
use crate::dispatch::select::limits;
use crate::dispatch::table::record::Lease;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, SessionId, SubscriptionKey};
use crate::state::State;

/// How a subscription's client forms batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batching {
    /// The maximum number of messages in a batch.
    pub size: u32,
    /// Whether a batch may have several messages of one ordering key.
    pub key_runs: bool,
}

#[derive(Debug)]
pub(crate) struct Batcher {
    pub(crate) batching: Batching,
    /// The number of its deliveries, if it takes runs.
    pub(crate) deliveries: u64,
    /// The counter of its newest lease when it was last reported as blocked.
    pub(crate) reported: u64,
    /// Whether the backlog has been enough for a full batch since it was last empty.
    is_behind: bool,
}

impl Dispatch {
    /// Makes a new subscription a batcher. Call it before any delivery.
    pub fn collect_batches(&mut self, key: SubscriptionKey, batching: Batching) {
        let Some(subscription) = self.subscriptions.get_mut(&key) else { return };
        subscription.is_batcher = batching.size > 1;

        let batcher = Batcher { batching, deliveries: 0, reported: 0, is_behind: false };
        self.batchers.insert((subscription.group, key), batcher);
        self.has_runs |= batching.key_runs;
    }

    /// Takes the batchers that should start a batch with the messages delivered so far.
    pub fn take_blocked(&mut self) -> Vec<SubscriptionKey> {
        std::mem::take(&mut self.blocked)
    }

    /// Whether a subscription runs several jobs or batches at once.
    pub(crate) fn is_concurrent(&self, key: SubscriptionKey) -> bool {
        let subscription = &self.subscriptions[&key];
        // TypeScript counts each message of a batch in its concurrency.
        let batcher = self.batchers.get(&(subscription.group, key));
        let runs_one_batch = batcher.is_some_and(|it| it.batching.size == subscription.concurrency);
        subscription.pull.is_none() && !subscription.is_sequential() && !runs_one_batch
    }

    /// Finds the blocked batchers of a group that cannot deliver anything more.
    pub(crate) fn find_blocked(&mut self, state: &State, now: Millis, group: GroupKey) {
        let Some(context) = Context::of(state, group, now) else { return };
        let first = SubscriptionKey { session: SessionId(0), number: 0 };
        let last = SubscriptionKey { session: SessionId(u64::MAX), number: u64::MAX };
        let of_group = (group, first)..=(group, last);

        for ((_, key), batcher) in self.batchers.range_mut(of_group.clone()) {
            let leased = self.groups[&group].leased.len() as u64;
            let backlog = context.group.lag(context.queue.next_seq()).saturating_sub(leased);
            let held = u64::from(self.subscriptions[key].unacked());
            let fills_batch = backlog + held >= u64::from(batcher.batching.size);
            batcher.is_behind = backlog > 0 && (batcher.is_behind || fills_batch);
        }

        let blocked: Vec<_> = self
            .batchers
            .range(of_group)
            .filter(|((_, key), batcher)| self.is_blocked(state, context, *key, batcher))
            .map(|((_, key), _)| *key)
            .collect();

        for key in blocked {
            let batcher = self.batchers.get_mut(&(group, key)).expect("just listed");
            batcher.reported = self.subscriptions[&key].last_lease;
            self.blocked.push(key);
        }
    }

    /// Whether a backlog waits for the settlement of messages that a batcher may still be
    /// collecting. Those are its newest ones.
    fn is_blocked(
        &self,
        state: &State,
        context: Context<'_>,
        key: SubscriptionKey,
        batcher: &Batcher,
    ) -> bool {
        let subscription = &self.subscriptions[&key];
        let size = batcher.batching.size;
        if subscription.last_lease == batcher.reported || subscription.unacked() == 0 {
            return false;
        }

        // A prefetch that is large enough has a full batch, whose acks will make room.
        let is_at_prefetch = subscription.unacked() >= subscription.bounds.messages;
        if is_at_prefetch && subscription.bounds.messages >= size {
            return false;
        }

        // Nothing joins an isolated part of a crashed batch, and the other parts wait for it.
        let live = &self.groups[&subscription.group];
        if subscription.reserved && live.is_delivering_part() {
            return true;
        }

        // A batch of retries keeps its wait. It would otherwise use up its attempts sooner while
        // the handler's database is down.
        let collected = || {
            let newest = self.leases.newest_of(subscription.leases).take(size as usize);
            newest
                .take_while(|(counter, _)| *counter > batcher.reported)
                .map(|(_, lease)| lease)
                .filter(|lease| !lease.is_settling())
        };
        if collected().all(|lease| lease.attempt > 1) {
            return false;
        }

        // A reserved consumer receives nothing more until it is idle.
        if subscription.reserved {
            return true;
        }

        let max_in_flight = context.rules().limits().max_in_flight;
        if is_at_prefetch
            || !subscription.has_byte_credit()
            || !limits::has_room(max_in_flight, live.leased.len() as u64)
        {
            return self.has_unleased(state, subscription.group);
        }

        // Other keys and lanes can still join, and the handler may rely on few, large batches.
        let is_lane_full = live.lanes.get(Slot::UNNAMED).is_full();
        if !batcher.is_behind && !batcher.batching.key_runs && !is_lane_full {
            return false;
        }

        let has_waiters = live.keys.waiting() > 0 || live.lanes.waiting() > 0 || is_lane_full;
        let will_deliver = live.runs.awaits_disk
            || live.lanes.first_awaited.is_some()
            || live.opens_at(context) > context.now;
        if !has_waiters || will_deliver {
            return false;
        }
        collected().any(|lease| live.holds_up_others(context, lease))
    }
}

impl GroupDispatch {
    /// Whether an undelivered message waits for a lease, because of its key or its lane's limit.
    fn holds_up_others(&self, context: Context<'_>, lease: &Lease) -> bool {
        let lane = self.lanes.get(lease.lane);
        // The messages of the unnamed lane wait beyond the cursor while it is full.
        let has_unsorted = || {
            lease.lane == Slot::UNNAMED && self.fresh(context.queue, context.group).next().is_some()
        };
        if lane.is_full() && (lane.waiting() > 0 || has_unsorted()) {
            return true;
        }
        let Some(key) = self.runs.key_of(lease.seq) else { return self.keys.is_awaited(lease.seq) };
        self.runs.get(key).is_some_and(|run| run.last == lease.seq)
            && self.keys.after(key, lease.seq).next().is_some()
    }
}
