//! Stores the leases of long jobs, and lets reconnected clients claim them. The core's
//! `dispatch/lease/claims.rs` has the rules.

use qwerq_core::dispatch::GroupKey;
use qwerq_core::{Body, LeaseId, Millis, SubscriptionKey};
use qwerq_proto::{CLAIM_REFUSED, FETCH_CLAIM, Opcode, wire};

use crate::session::Requester;
use crate::shard::Shard;

impl Shard {
    /// Adds the entries that store and release claimable leases to the batch.
    pub(in crate::shard) fn store_claimable(&mut self, now: Millis) {
        if self.leader.dispatch.claimable_due().is_none_or(|at| now < at) {
            return;
        }
        for entry in self.leader.dispatch.take_claimable(now) {
            self.log.push(now, Body::Claimable(entry));
        }
    }

    /// Claims leases of an earlier connection for a subscription, and then settles or extends them.
    pub(in crate::shard) fn claim(
        &mut self,
        requester: Requester,
        opcode: Opcode,
        subscription: u32,
        mut settle: wire::Settle,
    ) {
        let now = self.clock.now();
        let to = match subscription {
            FETCH_CLAIM => SubscriptionKey::pull(requester.session, 0),
            number => SubscriptionKey { session: requester.session, number: number.into() },
        };
        let Some(session) = self.sessions.get(to.session) else { return };
        let may_consume = |key: GroupKey| {
            let queue = self.state.queue(key.queue).expect("a leased message's queue exists");
            let source = match queue.handler() {
                Some(handler) => self.state.source_of(handler),
                None => Some((queue, &queue.groups()[&key.group])),
            };
            source.is_some_and(|(queue, group)| {
                session.caller.principal.may_consume(&queue.name, Some(&group.name))
            })
        };

        // Most repeated settlements were applied before, so they must not count as refusals.
        let mut refused = Vec::new();
        settle.lease_ids.retain(|bytes| match LeaseId::from_bytes(bytes) {
            Some(id) if self.leader.dispatch.claim(now, to, id, may_consume).is_err() => {
                refused.push(id);
                settle.confirm
            }
            _ => true,
        });

        if opcode == Opcode::ExtendVisibility {
            self.send_recall_frames(to.session, &refused, CLAIM_REFUSED, true);
        }
        if settle.confirm || !settle.lease_ids.is_empty() {
            self.settle(requester, opcode, &settle, None);
        }
    }
}
