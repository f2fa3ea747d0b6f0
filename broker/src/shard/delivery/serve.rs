//! Subscriptions of the role SERVE. Calls never pass through the shard. It only checks the
//! subscription's number, because all roles of a connection share the numbers.

use qwerq_core::SubscriptionKey;
use qwerq_core::dispatch::Bounds;
use qwerq_proto::wire;

use crate::session::Requester;

use super::consume::check_filter_role;
use crate::shard::clients::seen::DeclaredContract;
use crate::shard::connections::reply;
use crate::shard::{Fault, Shard};

impl Shard {
    /// Handles a CONSUME with the role SERVE, which registers a responder.
    pub(super) fn serve_calls(
        &mut self,
        requester: Requester,
        consume: &wire::Consume,
    ) -> Result<(), Fault> {
        let key =
            SubscriptionKey { session: requester.session, number: consume.subscription.into() };
        let granted = if self.has_subscription(key) {
            Err(reply::refusal(&qwerq_core::Rejection::SubscriptionExists { number: key.number }))
        } else {
            check_filter_role(consume).and_then(|()| self.deps.calls.check_serve(consume))
        };
        if let Err(error) = granted {
            let error = wire::Error { subscription: Some(consume.subscription), ..error };
            self.leader.replies.push(reply::error(requester, &error));
            return Ok(());
        }

        let bounds = self.join_worker(key, consume);
        let ack =
            wire::ConsumeAck { subscription: consume.subscription, ..wire::ConsumeAck::default() };
        self.ack_consume(requester, consume, ack);

        self.store_responder(key.session, consume);

        // Calls must find the responder once it has its CONSUME_ACK, but none may overtake that
        // frame. So it opens without credit.
        self.deps.calls.serve(key, Bounds { messages: 0, ..bounds }, consume);
        let declared =
            DeclaredContract { contract: &consume.contract, reads: consume.reads.as_ref() };
        if let Some(fields) = declared.fields() {
            self.deps.calls.reads_subset(key, fields);
        }
        self.commit_and_flush()?;
        self.deps.calls.credit(key, bounds);
        Ok(())
    }

    /// Whether the connection has a subscription of that number, in any role.
    pub(super) fn has_subscription(&self, key: SubscriptionKey) -> bool {
        self.leader.dispatch.has_subscription(key)
            || self.deps.calls.has_responder(key)
            || self.leader.early.has_subscription(key.session, key.number)
    }
}
