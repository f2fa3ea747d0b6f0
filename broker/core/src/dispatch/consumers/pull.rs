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
    /// Opens a pull on an existing group, under a key that was never used.
    ///
    /// Its bounds limit the reply: the number of messages, and the bytes including frame overhead.
    /// Only the first message may exceed the byte limit. If `detached` is set, its leases belong to
    /// no connection, and anyone with the lease id may settle them.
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

    /// Opens a pull whose detached leases have [receipts](crate::dispatch::Receipt). It does not
    /// isolate suspects. With `takes_batches` it may receive several consecutive messages of one
    /// ordering key. The queue must have a receipt key.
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

    /// Leases the next message to a pull, ahead of other waiting consumers. A suspect is delivered
    /// alone.
    ///
    /// `None` means that no message is available only if the group [is not
    /// sorting](Dispatch::is_sorting).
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
        // A pull is answered immediately, so it cannot wait for a payload.
        let is_ready = &mut |_, _| true;
        if !may_isolate {
            return self.deliver_to(context, group, key, is_ready);
        }
        self.isolate_to(context, group, key)
            .or_else(|| self.deliver_to(context, group, key, is_ready))
    }

    /// Closes a pull and keeps its leases. Returns whether it was open.
    pub fn close_pull(&mut self, key: SubscriptionKey) -> bool {
        if self.subscriptions.get(&key).is_some_and(Subscription::is_detached) {
            return self.close(key).is_some();
        }
        self.unsubscribe(key, true)
    }
}
