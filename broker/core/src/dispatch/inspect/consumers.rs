//! Lists the consumers for operators: every open subscription, waiting pull and reader.

use crate::dispatch::consumers::subscription::Bounds;
use crate::dispatch::consumers::throughput::Settlements;
use crate::dispatch::{Dispatch, GroupKey};
use crate::ids::{GroupId, QueueId, SessionId, SubscriptionKey};

/// A consumer of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Consumer {
    /// The connection and its number there.
    pub subscription: SubscriptionKey,
    /// From which queue.
    pub queue: QueueId,
    /// For which group; `None`: it reads without one.
    pub group: Option<GroupId>,
    /// What it may hold; of a reader, what is left of its last grant.
    pub bounds: Bounds,
    /// Messages that it works on at once; of a reader 0.
    pub concurrency: u32,
    /// Messages that it holds and has not acknowledged.
    pub in_flight: u32,
    /// It is throttled until a frame arrives from its connection.
    pub silent: bool,
    /// What it has settled lately.
    pub settled: Settlements,
}

impl Dispatch {
    /// The queue that an open subscription of a group consumes.
    #[must_use]
    pub fn queue_of_subscription(&self, key: SubscriptionKey) -> Option<QueueId> {
        self.subscriptions.get(&key).map(|subscription| subscription.group.queue)
    }

    /// The group that an open subscription consumes for.
    #[must_use]
    pub fn group_of_subscription(&self, key: SubscriptionKey) -> Option<GroupKey> {
        self.subscriptions.get(&key).map(|subscription| subscription.group)
    }

    /// The group of each open subscription of a connection. A waiting pull is no subscription.
    pub fn groups_of(&self, session: SessionId) -> impl Iterator<Item = GroupKey> {
        let all =
            SubscriptionKey { session, number: 0 }..=SubscriptionKey { session, number: u64::MAX };
        self.subscriptions
            .range(all)
            .filter(|(key, _)| !key.is_pull())
            .map(|(_, subscription)| subscription.group)
    }

    /// Every consumer, by connection.
    pub fn consumers(&self) -> impl Iterator<Item = Consumer> {
        let subscriptions = self.subscriptions.iter().map(|(key, subscription)| Consumer {
            subscription: *key,
            queue: subscription.group.queue,
            group: Some(subscription.group.group),
            bounds: subscription.bounds,
            concurrency: subscription.concurrency,
            in_flight: subscription.unacked(),
            silent: subscription.silent,
            settled: subscription.throughput.recent(),
        });
        subscriptions.chain(self.readers.all())
    }
}
