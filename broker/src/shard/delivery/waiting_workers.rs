//! Keeps messages and calls from a worker that waits for one of its queues (`early.rs`). It runs no
//! handler until all of them exist, so it would only hold what other workers could handle.

use std::collections::BTreeMap;

use qwerq_core::dispatch::Bounds;
use qwerq_core::{SessionId, SubscriptionKey};
use qwerq_proto::wire;

use super::consume::bounds;
use crate::shard::Shard;

/// An open subscription that belongs to a worker.
struct Member {
    worker: u32,
    /// The credit that its client has given.
    bounds: Bounds,
    is_waiting: bool,
}

impl Member {
    fn credit(&self) -> Bounds {
        if self.is_waiting { Bounds { messages: 0, ..self.bounds } } else { self.bounds }
    }
}

/// The consumers and responders of all workers.
#[derive(Default)]
pub(in crate::shard) struct Workers(BTreeMap<SubscriptionKey, Member>);

impl Workers {
    /// Records the credit that a client has given, and returns the credit that applies now.
    pub(super) fn credit(&mut self, key: SubscriptionKey, bounds: Bounds) -> Bounds {
        let Some(member) = self.0.get_mut(&key) else { return bounds };
        member.bounds = bounds;
        member.credit()
    }

    pub(super) fn ended(&mut self, key: SubscriptionKey) {
        self.0.remove(&key);
    }

    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        self.0.extract_if(SubscriptionKey::all_of(session), |_, _| true).for_each(drop);
    }
}

impl Shard {
    /// Adds a new consumer or responder to its worker, and returns the credit that applies now.
    pub(super) fn join_worker(&mut self, key: SubscriptionKey, consume: &wire::Consume) -> Bounds {
        let worker = consume.worker;
        if worker == 0 {
            return bounds(consume);
        }
        let is_waiting = self.leader.early.waiting_workers(key.session).any(|it| it == worker);
        let member = Member { worker, bounds: bounds(consume), is_waiting };
        let credit = member.credit();
        self.leader.workers.0.insert(key, member);
        credit
    }

    /// Stops or resumes the subscriptions of a connection, after its held requests have changed.
    pub(super) fn follow_waiting_workers(&mut self, session: SessionId) {
        let waiting: Vec<_> = self.leader.early.waiting_workers(session).collect();
        for (&key, member) in self.leader.workers.0.range_mut(SubscriptionKey::all_of(session)) {
            let is_waiting = waiting.contains(&member.worker);
            if member.is_waiting == is_waiting {
                continue;
            }
            member.is_waiting = is_waiting;
            if !self.leader.dispatch.credit(key, member.credit()) {
                self.deps.calls.credit(key, member.credit());
            } else if is_waiting {
                self.leader.dispatch.recall_prefetched_of(key);
            }
        }
    }
}
