//! The rules of subscriptions: how many messages each takes, and what happens to its leases when it
//! closes.

use std::collections::BTreeSet;

use qwerq_core::dispatch::{Bounds, GroupKey, Subscribe};
use qwerq_core::entry::Cause;
use qwerq_core::{Millis, Rejection, SessionId, SubscriptionKey};

use super::group::Idle;
use super::{Expected, Lease, Model};

pub(crate) struct Subscription {
    pub(crate) key: SubscriptionKey,
    /// Distinguishes it from a later subscription with the same number.
    pub(crate) serial: u64,
    pub(crate) group: GroupKey,
    pub(crate) bounds: Bounds,
    pub(super) concurrency: u32,
    pub(crate) visibility_timeout_ms: u64,
    pub(crate) open: bool,
    /// Set for a pull, which is answered once, in one frame.
    pub(crate) pull: Option<Pull>,
    /// A lease has expired, so it receives nothing until its connection shows activity.
    pub(crate) silent: bool,
    /// Messages were recalled from it, and it has settled none since.
    pub(super) stalled: bool,
    /// Until then it gets nothing while it is stalled.
    pub(super) skipped_until: Option<Millis>,
    /// When it settled each message, or `None` if its prefetch is not adaptive.
    pub(super) settled_at: Option<Vec<Millis>>,
    /// The counter of its newest lease.
    pub(super) last_lease: u64,
}

/// The settings of a subscription that is a pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pull {
    /// Its leases belong to no connection.
    pub(crate) detached: bool,
}

impl Subscription {
    pub(super) fn is_detached(&self) -> bool {
        self.pull.is_some_and(|pull| pull.detached)
    }

    /// A pull may be full before its bounds say so: when something did not fit.
    fn may_be_full(&self) -> bool {
        self.pull.is_some() && self.bounds.bytes != u64::MAX
    }
}

impl Model {
    pub(crate) fn open(&self, key: SubscriptionKey) -> Option<&Subscription> {
        self.subscriptions.iter().find(|subscription| subscription.key == key && subscription.open)
    }

    pub(super) fn open_mut(&mut self, key: SubscriptionKey) -> Option<&mut Subscription> {
        self.subscriptions
            .iter_mut()
            .find(|subscription| subscription.key == key && subscription.open)
    }

    pub(crate) fn consumers(&self, key: GroupKey) -> usize {
        self.subscriptions
            .iter()
            .filter(|subscription| subscription.open && subscription.group == key)
            .count()
    }

    fn use_changed(&mut self, key: GroupKey) {
        self.queues.get_mut(&key.queue).unwrap().groups.get_mut(&key.group).unwrap().idle =
            Idle::Unknown;
    }

    pub(crate) fn subscribe(
        &mut self,
        key: SubscriptionKey,
        subscribe: &Subscribe,
    ) -> Result<(), Rejection> {
        if self.open(key).is_some() || self.is_reader(key) {
            return Err(Rejection::SubscriptionExists { number: key.number });
        }
        self.open_as(key, subscribe, None);
        Ok(())
    }

    pub(crate) fn open_as(
        &mut self,
        key: SubscriptionKey,
        subscribe: &Subscribe,
        pull: Option<Pull>,
    ) {
        let serial = self.next_serial;
        self.next_serial += 1;
        let Subscribe { group, bounds, concurrency, visibility_timeout_ms } = *subscribe;
        let open = true;
        let silent = false;
        let stalled = false;
        let skipped_until = None;
        self.subscriptions.push(Subscription {
            key,
            serial,
            group,
            bounds,
            concurrency,
            visibility_timeout_ms,
            open,
            pull,
            silent,
            stalled,
            skipped_until,
            settled_at: None,
            last_lease: 0,
        });
        self.use_changed(group);
    }

    pub(crate) fn adapt(&mut self, key: SubscriptionKey) {
        self.open_mut(key).unwrap().settled_at = Some(Vec::new());
    }

    pub(crate) fn credit(&mut self, key: SubscriptionKey, bounds: Bounds) -> bool {
        self.open_mut(key).map(|subscription| subscription.bounds = bounds).is_some()
            || self.grant(key, bounds)
    }

    /// Closes a subscription, and releases its leases unless `keep_leases` is set.
    pub(crate) fn unsubscribe(&mut self, key: SubscriptionKey, keep_leases: bool) -> bool {
        let Some(subscription) = self.open_mut(key) else { return self.close_reader(key) };
        subscription.open = false;
        let serial = subscription.serial;
        let group = subscription.group;
        if subscription.pull.is_none() {
            self.subscriber_left(group);
        }
        self.use_changed(group);
        if !keep_leases {
            let held = self.leases.iter().filter(|lease| lease.serial == serial && !lease.settling);
            for lease in held.cloned().collect::<Vec<_>>() {
                self.interrupt_lease(&lease);
            }
        }
        true
    }

    /// Ends all leases of the connection except detached ones. Unless the close was graceful, the
    /// oldest `concurrency` leases of each subscription count an attempt.
    pub(crate) fn disconnect(
        &mut self,
        now: Millis,
        session: SessionId,
        graceful: bool,
    ) -> Vec<Expected> {
        if !graceful {
            self.displace_messages_of(session);
        }
        let open = self.subscriptions.iter().filter(|it| it.open && it.key.session == session);
        for key in open.map(|it| it.key).collect::<BTreeSet<_>>() {
            self.unsubscribe(key, true);
        }

        let mut expected = Vec::new();
        let gone =
            self.subscriptions.iter().filter(|subscription| subscription.key.session == session);
        let gone: Vec<_> = gone.map(|s| (s.serial, s.concurrency, s.is_detached())).collect();
        self.readers.retain(|reader| reader.key.session != session);
        for (serial, concurrency, is_detached) in gone {
            let ends = |lease: &&Lease| lease.serial == serial && !lease.settling && !is_detached;
            let held: Vec<_> = self.leases.iter().filter(ends).cloned().collect();
            for (nth, lease) in (0_u32..).zip(held) {
                if nth < concurrency && !graceful {
                    self.interrupt_attempt(&lease);
                    expected.push(self.lose_attempt(now, &lease, Cause::Disconnected));
                } else {
                    self.interrupt_lease(&lease);
                }
            }
        }
        self.subscriptions.retain(|subscription| subscription.key.session != session);
        expected
    }

    pub(crate) fn heard(&mut self, session: SessionId) {
        for subscription in
            self.subscriptions.iter_mut().filter(|subscription| subscription.key.session == session)
        {
            subscription.silent = false;
        }
    }

    /// Messages and bytes that a subscription holds.
    pub(super) fn held(&self, subscription: &Subscription) -> (u32, u64) {
        let held = || self.leases.iter().filter(|lease| lease.serial == subscription.serial);
        (u32::try_from(held().count()).unwrap(), held().map(|lease| u64::from(lease.size)).sum())
    }

    /// Returns the consumers of the group that would certainly take a message now.
    pub(super) fn willing(
        &self,
        key: GroupKey,
        now: Millis,
    ) -> impl Iterator<Item = &Subscription> {
        let takes = move |other: &Subscription| {
            self.may_take(other)
                && !other.may_be_full()
                && !self.has_enough(other, now)
                && !self.awaits_returns(other)
        };
        self.subscriptions.iter().filter(move |other| other.group == key && takes(other))
    }

    /// Where lanes, priorities or limits are in use, an adaptive consumer holds as many as it
    /// handles at once, or as it settled in 100 ms.
    pub(super) fn has_enough(&self, subscription: &Subscription, now: Millis) -> bool {
        let Some(settled_at) = &subscription.settled_at else { return false };
        let queue = &self.queues[&subscription.group.queue];
        let group = self.group(subscription.group).unwrap();
        let settled =
            u32::try_from(settled_at.iter().filter(|at| now - **at < 100).count()).unwrap();
        (queue.has_used_lanes || queue.has_limits(group))
            && self.held(subscription).0 >= subscription.concurrency.max(settled)
    }

    /// Whether a subscription may take a message. Acknowledged messages use no credit, except in a
    /// pull.
    pub(super) fn may_take(&self, subscription: &Subscription) -> bool {
        let (mut messages, mut bytes) = self.held(subscription);
        for lease in self.leases.iter().filter(|lease| {
            lease.serial == subscription.serial && lease.acked && subscription.pull.is_none()
        }) {
            messages -= 1;
            bytes -= u64::from(lease.size);
        }
        let is_skipped = subscription.stalled && subscription.skipped_until.is_some();
        subscription.open
            && !subscription.silent
            && !is_skipped
            && !self.leases.iter().any(|lease| lease.serial == subscription.serial && lease.alone)
            && messages < subscription.bounds.messages
            && bytes < subscription.bounds.bytes
    }
}
