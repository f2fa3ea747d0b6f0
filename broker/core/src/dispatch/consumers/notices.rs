//! Notifies subscriptions that follow controls when a lease ends or its message is recalled.
//!
//! Dispatch recalls prefetched messages at a pause, under a new limit or filter, and when a more
//! urgent message finds no credit. Only the client knows which handlers have started, so the client
//! releases the messages. Unlike the recalls of `recall.rs`, these do not stall the consumer. The
//! shard sends the notices before any further delivery.

use std::hash::{DefaultHasher, Hasher};

use crate::dispatch::context::Context;
use crate::dispatch::select::limits::all_limits;
use crate::dispatch::table::notices::{Notice, NoticeKind};
use crate::dispatch::table::record::Lease;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, SubscriptionKey};
use crate::state::State;

/// Returns a hash of the rate limits of a group and its lanes, or `None` if there are none.
fn rates_of(Context { queue, group, .. }: Context<'_>) -> Option<u64> {
    let mut hasher = None;
    for (at, rate) in
        all_limits(queue, group).enumerate().filter_map(|(at, limits)| Some((at, limits.rate?)))
    {
        let hasher = hasher.get_or_insert_with(DefaultHasher::new);
        hasher.write_usize(at);
        hasher.write_u32(rate.count);
        hasher.write_u64(rate.span_ms);
    }
    hasher.map(|hasher| hasher.finish())
}

impl Dispatch {
    /// Enables notices for a newly opened subscription.
    pub fn follow_controls(&mut self, state: &State, now: Millis, key: SubscriptionKey) {
        let Some(subscription) = self.subscriptions.get_mut(&key) else { return };
        let rates = Context::of(state, subscription.group, now).and_then(rates_of);
        subscription.follows_controls = true;
        subscription.starts.are_reported = rates.is_some();
        self.followers.entry(subscription.group).or_default().insert(key, rates);
    }

    /// Takes the notices since the last call, oldest first.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.leases.notices)
    }

    /// Unregisters a closed subscription that followed controls.
    pub(crate) fn forget_follower(&mut self, group: GroupKey, key: SubscriptionKey) {
        let Some(followers) = self.followers.get_mut(&group) else { return };
        followers.remove(&key);
        if followers.is_empty() {
            self.followers.remove(&group);
        }
    }

    /// Returns the subscriptions of a group that follow controls.
    pub(crate) fn followers_of(&self, group: GroupKey) -> Vec<SubscriptionKey> {
        self.followers
            .get(&group)
            .into_iter()
            .flat_map(|followers| followers.keys().copied())
            .collect()
    }

    /// Returns the leases of a subscription whose handlers may not have started, except those
    /// already recalled.
    pub(crate) fn recallable(&self, key: SubscriptionKey) -> Vec<(u64, Lease)> {
        let held = self
            .leases
            .of(self.subscriptions[&key].leases)
            .filter_map(|counter| Some((counter, *self.leases.get(counter)?)));
        held.filter(|(_, lease)| {
            !lease.is_settling() && !lease.is_recalled && !lease.progress.is_certain()
        })
        .collect()
    }

    /// Marks a lease as recalled, and queues the notice for its client.
    pub(crate) fn request_recall(&mut self, counter: u64, lease: &Lease) {
        self.leases.get_mut_and_next(counter).expect("the caller has found it").0.is_recalled =
            true;
        self.leases.notify(counter, lease, NoticeKind::Wanted);
    }

    /// Recalls the prefetched messages that a group's current pauses and limits would not allow to
    /// be delivered.
    pub(crate) fn recall_for_rules(&mut self, state: &State, group: GroupKey) {
        let Some(context) = Context::of(state, group, self.leases.applied_at)
            .filter(|_| self.followers.contains_key(&group))
        else {
            return;
        };

        let rules = context.rules();
        let rates = rates_of(context);
        let is_over =
            |max_in_flight: u64, in_flight: u64| max_in_flight != 0 && in_flight > max_in_flight;
        for key in self.followers_of(group) {
            let has_other_rates =
                self.followers.entry(group).or_default().insert(key, rates) != Some(rates);
            let subscription = self.subscriptions.get_mut(&key).expect("followers are open");
            subscription.starts.are_reported = rates.is_some();
            subscription.starts.window.open(None);
            self.groups[&group].offer(key, subscription);
            for (counter, lease) in self.recallable(key) {
                let lane =
                    context.queue.messages().get(lease.seq).map_or(0, |meta| meta.properties.lane);
                let live = &self.groups[&group];
                let of_group = rules.limits();
                let of_lane = rules.lane_limits(lane);
                if rules.pause().max(rules.lane_pause(lane)).holds(context.now)
                    || is_over(of_group.max_in_flight, live.leased.len() as u64)
                    || is_over(of_lane.max_in_flight, live.lanes.get(lease.lane).in_flight.into())
                    || (has_other_rates && of_group.rate.or(of_lane.rate).is_some())
                {
                    self.request_recall(counter, &lease);
                }
            }
        }
    }

    /// Recalls all prefetched messages of a group, for a new filter or a drain.
    pub(crate) fn recall_prefetched(&mut self, group: GroupKey) {
        for key in self.followers_of(group) {
            self.recall_prefetched_of(key);
        }
    }

    /// Recalls all prefetched messages of a subscription, if it follows controls.
    pub fn recall_prefetched_of(&mut self, key: SubscriptionKey) {
        if self.subscriptions.get(&key).is_some_and(|open| open.follows_controls) {
            for (counter, lease) in self.recallable(key) {
                self.request_recall(counter, &lease);
            }
        }
    }
}
