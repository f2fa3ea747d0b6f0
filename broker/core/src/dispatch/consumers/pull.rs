//! Pulls: one-shot subscriptions for FETCH. A pull takes what is ready, is answered once, and
//! closes. Its leases stay.
//!
//! A waiting pull counts among the consumers of its group. The shard has its timeout and encodes
//! its reply.

use crate::dispatch::consumers::subscription::{Subscribe, Subscription};
use crate::dispatch::context::Context;
use crate::dispatch::lease::record::Holder;
use crate::dispatch::{Delivery, Dispatch};
use crate::ids::{Millis, SubscriptionKey};
use crate::state::State;

impl Dispatch {
    /// Opens a pull on an existing group, under a key that was never used. Its bounds are those of
    /// the answer: messages at most, and bytes with all that a frame needs beside payloads and
    /// headers; only a first message may exceed them. `detached`: its leases belong to no
    /// connection, and whoever has the id may settle them.
    pub fn open_pull(&mut self, key: SubscriptionKey, subscribe: &Subscribe, detached: bool) {
        debug_assert!(
            key.is_pull() && !self.subscriptions.contains_key(&key),
            "the shell counts pulls"
        );
        self.open(
            key,
            Subscription::pull(
                subscribe,
                if detached { Holder::Anybody } else { Holder::Connection },
                false,
            ),
        );
    }

    /// Opens a pull whose detached leases have [receipts](crate::dispatch::Receipt). It takes
    /// suspects as it takes other messages. With `takes_batches` it also takes messages that wait
    /// for an ordering key behind one that it has got. The queue must have a receipt key.
    pub fn open_pull_with_receipts(
        &mut self,
        key: SubscriptionKey,
        subscribe: &Subscribe,
        takes_batches: bool,
    ) {
        debug_assert!(
            key.is_pull() && !self.subscriptions.contains_key(&key),
            "the shell counts pulls"
        );
        self.open(key, Subscription::pull(subscribe, Holder::Receipt, takes_batches));
    }

    /// The next message that a pull can have now, whoever else is waiting. A suspect it gets alone.
    /// `None` says that there is none only if its group [is not sorting](Dispatch::is_sorting).
    pub fn pull(&mut self, state: &State, now: Millis, key: SubscriptionKey) -> Option<Delivery> {
        let subscription =
            self.subscriptions.get(&key).filter(|subscription| subscription.has_credit())?;
        // A lease with a receipt is stored, so it outlasts a drain.
        if self.is_draining && !subscription.has_receipts() {
            return None;
        }

        let group = subscription.group;
        let may_isolate = subscription.in_flight == 0 && !subscription.has_receipts();
        let context = Context::of(state, group, now)?;
        self.prepare(group, context)?;
        // A pull is answered now, so it cannot wait for a payload.
        let is_ready = &mut |_, _| true;
        if !may_isolate {
            return self.deliver_to(context, group, key, is_ready);
        }
        self.isolate_to(context, group, key)
            .or_else(|| self.deliver_to(context, group, key, is_ready))
    }

    /// Closes a pull, whose leases stay. Returns whether it was open.
    pub fn close_pull(&mut self, key: SubscriptionKey) -> bool {
        if self.subscriptions.get(&key).is_some_and(Subscription::is_detached) {
            return self.close(key).is_some();
        }
        self.unsubscribe(key, true)
    }
}
