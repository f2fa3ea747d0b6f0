//! Notifies subscriptions that follow controls when a lease ends or its message is recalled.
//!
//! Dispatch recalls prefetched messages at a pause, under a new limit or filter, and when a more
//! urgent message finds no credit. Only the client knows what has begun, so the client releases
//! them. Unlike the recalls of `recall.rs`, these do not stall the consumer. The shard sends the
//! notices before any further delivery.

use std::hash::{DefaultHasher, Hasher};

use crate::dispatch::context::Context;
use crate::dispatch::lease::record::{Lease, LeaseId};
use crate::dispatch::lease::table::Leases;
use crate::dispatch::select::limits::all_limits;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{Millis, SessionId, SubscriptionKey};
use crate::state::State;

/// For this long an urgent message must find no room before others are recalled. A fast consumer
/// has room sooner, and loses nothing.
const URGENT_WAIT_MS: Millis = 10;

/// What has become of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NoticeKind {
    /// It is recalled. The client releases it if its message has not begun.
    Wanted,
    /// An operator has ended it to retry its message.
    Retried,
    /// An operator has made its message a dead letter.
    Rejected,
    /// An operator has dropped its message.
    Dropped,
    /// Its message has left the group, as by a purge.
    Removed,
    /// Its group has moved to another position.
    Sought,
}

/// A notice about one lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Notice {
    /// The connection that has the lease.
    pub session: SessionId,
    /// What has become of it.
    pub kind: NoticeKind,
    /// Which lease.
    pub lease_id: LeaseId,
}

impl Leases {
    /// Queues a notice, if the client follows controls and the lease is not settling.
    #[inline]
    pub(crate) fn notify(&mut self, counter: u64, lease: &Lease, kind: NoticeKind) {
        if lease.follows_controls && !lease.settling {
            let lease_id = self.id_of(counter, lease);
            self.notices.push(Notice { session: lease.subscription.session, kind, lease_id });
        }
    }
}

/// A hash of the rates of a group and its lanes. `None`: they have no rate.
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
    /// Lets a subscription that has just been opened get notices.
    pub fn follow_controls(&mut self, state: &State, now: Millis, key: SubscriptionKey) {
        let Some(subscription) = self.subscriptions.get_mut(&key) else { return };
        let rates = Context::of(state, subscription.group, now).and_then(rates_of);
        (subscription.follows_controls, subscription.starts.are_reported) = (true, rates.is_some());
        self.followers.entry(subscription.group).or_default().insert(key, rates);
    }

    /// The notices since the last call, the oldest first.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.leases.notices)
    }

    /// A subscription that followed controls has closed.
    pub(crate) fn forget_follower(&mut self, group: GroupKey, key: SubscriptionKey) {
        let Some(followers) = self.followers.get_mut(&group) else { return };
        followers.remove(&key);
        if followers.is_empty() {
            self.followers.remove(&group);
        }
    }

    pub(super) fn followers_of(&self, group: GroupKey) -> Vec<SubscriptionKey> {
        self.followers
            .get(&group)
            .into_iter()
            .flat_map(|followers| followers.keys().copied())
            .collect()
    }

    /// The leases of a subscription that may not have begun, and were not recalled before.
    pub(super) fn recallable(&self, key: SubscriptionKey) -> Vec<(u64, Lease)> {
        let held = self
            .leases
            .of(self.subscriptions[&key].leases)
            .filter_map(|counter| Some((counter, *self.leases.get(counter)?)));
        held.filter(|(_, lease)| {
            !lease.settling && !lease.is_wanted && !lease.progress.is_certain()
        })
        .collect()
    }

    pub(super) fn want(&mut self, counter: u64, lease: &Lease) {
        self.leases.get_mut_and_next(counter).expect("the caller has found it").0.is_wanted = true;
        self.leases.notify(counter, lease, NoticeKind::Wanted);
    }

    /// The rules of a group may have changed. Recalls what a pause or a limit would not let go now.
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
            self.groups
                .get_mut(&group)
                .expect("a subscription's group exists")
                .offer(key, subscription);
            for (counter, lease) in self.recallable(key) {
                let lane = context
                    .queue
                    .messages()
                    .get(lease.seq)
                    .map_or(0, |facts| facts.properties.lane);
                let live = &self.groups[&group];
                let of_group = rules.limits();
                let of_lane = rules.lane_limits(lane);
                if rules.pause().max(rules.lane_pause(lane)).holds(context.now)
                    || is_over(of_group.max_in_flight, live.leased.len() as u64)
                    || is_over(of_lane.max_in_flight, live.lanes.get(lease.lane).in_flight.into())
                    || (has_other_rates && of_group.rate.or(of_lane.rate).is_some())
                {
                    self.want(counter, &lease);
                }
            }
        }
    }

    /// Recalls all that waits in the consumers of a group, for a new filter or a drain.
    pub(crate) fn recall_prefetched(&mut self, group: GroupKey) {
        for key in self.followers_of(group) {
            self.recallable(key).iter().for_each(|(counter, lease)| self.want(*counter, lease));
        }
    }

    /// A group can deliver nothing more. If its next message lacks only a consumer with room,
    /// recalls those of a lower priority.
    pub(crate) fn recall_for_urgent(
        &mut self,
        state: &State,
        now: Millis,
        group: GroupKey,
    ) -> Option<()> {
        let lowest =
            self.groups.get(&group).filter(|live| live.least_loaded().is_none())?.lowest_leased?;
        let context = Context::of(state, group, now)
            .filter(|context| context.queue.messages().plain_from() > 0)?;
        self.prepare(group, context)?;
        let live = self.groups.get_mut(&group)?;
        let next = live
            .pick(context, &mut |_, _| true)
            .inspect_err(|_| self.steps.interrupt(group, live, context))
            .ok()?;
        let urgent = next.filter(|next| next.priority > lowest)?;
        let since =
            live.urgent.filter(|(seq, _)| *seq == urgent.seq).map_or(now, |(_, since)| since);
        live.urgent = Some((urgent.seq, since));
        if now < since + URGENT_WAIT_MS {
            self.steps.wake(group, live, since + URGENT_WAIT_MS);
            return None;
        }

        // All that stays recallable has at least this priority.
        live.lowest_leased = Some(urgent.priority);
        for key in self.followers_of(group) {
            // Nothing waits in a consumer that has a handler for each of its messages.
            if self.subscriptions[&key].unacked() > self.subscriptions[&key].concurrency {
                let lower = self
                    .recallable(key)
                    .into_iter()
                    .filter(|(_, lease)| lease.priority < urgent.priority);
                lower.for_each(|(counter, lease)| self.want(counter, &lease));
            }
        }
        Some(())
    }
}
