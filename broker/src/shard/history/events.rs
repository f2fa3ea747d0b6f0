//! Adds history marks for new contract versions and lost consumers.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{QueueId, SessionId, SubscriptionKey};

use crate::shard::Shard;

use super::marks::{Kind, Mark};

/// The maximum number of marks for one lost connection, which may have thousands of subscriptions.
const SUBSCRIPTIONS_MAX: usize = 16;

impl Shard {
    /// Adds a mark for a contract version that has become active.
    pub(in crate::shard) fn mark_contract(&mut self, queue: QueueId, version: u32) {
        let text = format!("contract version {version} became active");
        self.history.history.marks.add(Mark::new(
            self.clock.now(),
            Kind::Contract,
            Some(queue),
            "",
            &text,
        ));
    }

    /// Adds marks for a connection that closed without unsubscribing. Call it before dispatch
    /// closes its subscriptions.
    pub(in crate::shard) fn mark_lost_consumers(&mut self, session: SessionId) {
        let groups: Vec<GroupKey> =
            self.leader.dispatch.groups_of(session).take(SUBSCRIPTIONS_MAX).collect();
        for group in groups {
            self.mark_consumer(session, group, "lost its consumer");
        }
    }

    /// Adds a mark if a consumer that unsubscribes is the last of its group. Call it before
    /// dispatch closes the subscription.
    pub(in crate::shard) fn mark_leaving_consumer(&mut self, key: SubscriptionKey) {
        if let Some(group) = self
            .leader
            .dispatch
            .group_of_subscription(key)
            .filter(|group| self.leader.dispatch.group_stats(*group).consumers == 1)
        {
            self.mark_consumer(key.session, group, "was left by its last consumer");
        }
    }

    fn mark_consumer(&mut self, session: SessionId, key: GroupKey, what: &str) {
        let queue = self.state.queue(key.queue).filter(|queue| queue.handler().is_none());
        let Some(group) = queue.and_then(|queue| queue.groups().get(&key.group)) else {
            return;
        };
        let client = self.sessions.get(session).map_or("", |session| &*session.client);
        let text = format!("group {} {what} {client}", group.name);
        self.history.history.marks.add(Mark::new(
            self.clock.now(),
            Kind::ConsumerLost,
            Some(key.queue),
            client,
            text.trim_end(),
        ));
    }
}
