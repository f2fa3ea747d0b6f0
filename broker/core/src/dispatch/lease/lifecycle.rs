//! Grants leases, and frees those that have ended.

use std::collections::BTreeMap;

use crate::dispatch::consumers::subscription::Subscription;
use crate::dispatch::context::Context;
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::select::choice::Picked;
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::table::Leases;
use crate::dispatch::table::record::{Claiming, Holder, Lease, Stage};
use crate::dispatch::{Delivery, Dispatch, GroupKey};
use crate::ids::{Millis, QueueId, Seq, SubscriptionKey};
use crate::options::OnFailure;

impl Leases {
    /// Leases a picked message to a subscription, charges its credit, and returns the delivery to
    /// send.
    pub(crate) fn grant(
        &mut self,
        context: Context<'_>,
        live: &mut GroupDispatch,
        to: SubscriptionKey,
        subscription: &mut Subscription,
        picked: &Picked,
    ) -> Delivery {
        let Picked { seq, bytes, attempt, at, lane, .. } = *picked;
        let now = context.now;
        live.take(context, picked, subscription.room_in_batch());
        let is_shared_try = subscription.is_batcher
            && attempt == context.rules().max_deliveries()
            && live.owes_shared_try(context, seq)
            && live.backoff_of_extra_try(context, seq, now).is_none();
        let attempt = if is_shared_try { attempt - 1 } else { attempt };

        let counter = self.next_number();
        let lease_id = self.ids.id(counter);
        let lease = Lease {
            secret: lease_id.secret,
            group: subscription.group,
            seq,
            lane,
            subscription: to,
            serial: subscription.serial,
            holder: subscription.pull.map_or(Holder::Connection, |pull| pull.holder),
            claiming: if subscription.claims { Claiming::Unstored } else { Claiming::Never },
            visibility_timeout_ms: subscription.visibility_timeout_ms,
            granted_at: now,
            deadline: now.saturating_add(subscription.visibility_timeout_ms),
            attempt,
            is_shared_try,
            bytes,
            stage: Stage::Running,
            priority: picked.priority,
            progress: subscription.begin(counter, now),
            follows_controls: subscription.follows_controls,
            is_recalled: false,
        };
        if subscription.follows_controls {
            live.lowest_leased = Some(
                live.lowest_leased.map_or(picked.priority, |lowest| lowest.min(picked.priority)),
            );
        }

        if subscription.claims {
            self.claims.granted(now, counter, lease.holder);
        }
        live.withdraw(to, subscription);
        self.attach(subscription, counter, lease);
        live.offer(to, subscription);
        live.leased.insert(seq, counter);
        if live.skipped > 0 {
            *live.reported_gaps.entry(seq).or_default() += live.skipped;
        }
        Delivery {
            subscription: to,
            lease_id,
            queue: subscription.group.queue,
            seq,
            attempt,
            is_last_attempt: attempt >= context.rules().max_deliveries()
                && context.queue.on_failure() != OnFailure::RetryForever
                && live.backoff_of_extra_try(context, seq, now).is_none(),
            skipped: std::mem::take(&mut live.skipped),
            lease_ms: subscription.visibility_timeout_ms,
            at,
            follows: None,
        }
    }

    /// Adds a lease to the table and to a subscription whose offer is withdrawn.
    #[inline]
    pub(super) fn attach(&mut self, subscription: &mut Subscription, counter: u64, lease: Lease) {
        subscription.lease(lease.bytes);
        subscription.last_lease = counter;
        subscription.awaits_slot =
            subscription.is_pooled && self.pools.occupy(subscription.serial, counter);
        self.insert(counter, lease, &mut subscription.leases);
    }

    /// Ends a lease and returns its credit. The caller makes its group runnable.
    pub(crate) fn end(
        &mut self,
        live: &mut GroupDispatch,
        open: &mut BTreeMap<SubscriptionKey, Subscription>,
        closed: &mut BTreeMap<(SubscriptionKey, u64), Subscription>,
        counter: u64,
    ) -> Lease {
        let lease = self.detach(live, open, closed, counter);
        live.lanes.lease_ended(lease.lane);
        live.unpark_next_copy(lease.seq);
        if !live.runs.is_empty()
            && let Some(key) = live.leave_run(lease.seq)
        {
            self.advanced_runs.insert((lease.group, key));
        }
        if lease.is_measured() {
            live.settled.note(lease.granted_at, self.applied_at, lease.is_acked());
        }
        lease
    }

    /// Removes a lease from the table and from its subscription. Its group still counts it.
    #[inline]
    pub(super) fn detach(
        &mut self,
        live: &mut GroupDispatch,
        open: &mut BTreeMap<SubscriptionKey, Subscription>,
        closed: &mut BTreeMap<(SubscriptionKey, u64), Subscription>,
        counter: u64,
    ) -> Lease {
        let (lease, link) = self.remove(counter).expect("a group names leases in force");
        let was_alone = live.end_isolation(counter);
        if !live.returns.pending.is_empty() {
            live.returns.pending.remove(&lease.seq);
        }
        let key = lease.subscription;
        let serial = lease.serial;
        if let Some(subscription) = open.get_mut(&key).filter(|open| open.serial == serial) {
            live.withdraw(key, subscription);
            subscription.reserved &= !was_alone;
            subscription.is_stalled &= !lease.is_settling();
            if lease.is_settling() {
                let at_once = subscription.in_flight.min(subscription.concurrency);
                live.settled.worked_ms +=
                    subscription.throughput.note(lease.granted_at, self.applied_at, at_once);
            }
            if let Some(window) = &mut subscription.window {
                window.open(lease.is_settling().then_some(self.applied_at));
            }
            subscription.free(&lease);
            self.leave(&mut subscription.leases, link);
            self.move_up(&mut subscription.starts, counter, &lease, link);
            live.offer(key, subscription);
        } else if let Some(subscription) = closed.get_mut(&(key, serial)) {
            if lease.is_settling() {
                live.settled.worked_ms += self.applied_at.saturating_sub(lease.granted_at);
            }
            subscription.free(&lease);
            self.leave(&mut subscription.leases, link);
            self.move_up(&mut subscription.starts, counter, &lease, link);
            if subscription.leases.is_empty() {
                closed.remove(&(key, serial));
            }
        } else if lease.is_measured() {
            // A detached lease, as from REST or SQS, has no subscription.
            live.settled.worked_ms += self.applied_at.saturating_sub(lease.granted_at);
        }
        lease
    }
}

impl Dispatch {
    /// Returns the queue of a leased message, or `None` if the lease is stale.
    #[must_use]
    pub fn queue_of(&self, id: LeaseId) -> Option<QueueId> {
        self.lease(id).map(|lease| lease.group.queue)
    }

    /// Returns the group of a detached lease, or `None` if the lease is stale or belongs to a
    /// connection.
    #[must_use]
    pub fn group_of_detached(&self, id: LeaseId) -> Option<GroupKey> {
        self.lease(id).filter(|lease| lease.is_detached()).map(|lease| lease.group)
    }

    /// Returns when a lease began, or `None` if it is stale.
    #[must_use]
    pub fn granted_at(&self, id: LeaseId) -> Option<Millis> {
        self.lease(id).map(|lease| lease.granted_at)
    }

    /// Whether this leader has granted the lease, which is still active. Only then is the counter
    /// in its id the number of the lease.
    #[must_use]
    pub fn has_granted(&self, id: LeaseId) -> bool {
        id.epoch == self.leases.ids.epoch && self.lease(id).is_some()
    }

    /// Looks up a lease. An id with the right number but another secret is stale or guessed.
    fn lease(&self, id: LeaseId) -> Option<&Lease> {
        self.leases.get(self.leases.number_of(id)?).filter(|lease| lease.secret == id.secret)
    }

    /// Ends an active lease, and removes it from its group.
    pub(crate) fn free(&mut self, counter: u64) -> Lease {
        let Lease { group, seq, lane, .. } = self.leases[counter];
        let live = &mut self.groups[&group];
        live.pin_lane(seq, lane);
        let lease = self.leases.end(live, &mut self.subscriptions, &mut self.closed, counter);
        live.leased.remove(&lease.seq);
        if let Some(filter) = &mut live.filter {
            filter.lease_ended(seq);
        }
        self.retention.lease_ended(group, live);
        lease
    }

    /// Whether a consumer of the group holds the message.
    pub(crate) fn has_lease(&self, key: GroupKey, seq: Seq) -> bool {
        self.groups.get(&key).is_some_and(|live| live.leased.contains_key(&seq))
    }
}
