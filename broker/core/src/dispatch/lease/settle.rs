//! The ways in which a consumer settles or extends a lease. `verdict.rs` has the consequences of
//! all but the ack.

use crate::admit::rejection::Rejection;
use crate::dispatch::Dispatch;
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::proposal::{Ending, Proposal};
use crate::dispatch::table::record::{Lease, Stage};
use crate::dispatch::verdict::End;
use crate::ids::{Millis, SessionId};
use crate::state::State;

const HAS_PROPOSAL: &str = "a failure or a snooze is always written";

impl Dispatch {
    /// Acknowledges a delivery: marks its lease as settling, and returns the proposal that settles
    /// the message.
    ///
    /// The consumer gets its credit back at once, so it need not wait for the disk. Ordering keys
    /// and limits are released only when the proposal is applied.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn ack(&mut self, session: SessionId, id: LeaseId) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        let lease = self.leases.mark_settling(counter, Stage::Acked { has_returned_credit: false });
        let Lease { group, seq, subscription: key, serial, bytes, .. } = *lease;
        if let Some(subscription) = self
            .subscriptions
            .get_mut(&key)
            .filter(|open| open.serial == serial && open.pull.is_none())
        {
            let had_credit = subscription.has_credit();
            lease.stage = Stage::Acked { has_returned_credit: true };
            subscription.acknowledge(bytes);
            if !had_credit {
                self.groups[&group].offer(key, subscription);
                self.make_runnable(group);
            }
        }
        Ok(Proposal::Settle { group, seq, ending: Ending::Acked })
    }

    /// Fails a delivery. A retry follows after `delay_ms`, or by default after the group's backoff.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn nack(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: Option<u64>,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        Ok(self.end_lease(state, now, counter, End::Nack { delay_ms }, error).expect(HAS_PROPOSAL))
    }

    /// Ends a delivery without counting an attempt. The message keeps its ordering key, and is
    /// redelivered as after a [nack](Dispatch::nack).
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn snooze(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: Option<u64>,
    ) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        Ok(self.end_lease(state, now, counter, End::Snooze { delay_ms }, "").expect(HAS_PROPOSAL))
    }

    /// Applies `on_failure` to a message immediately, whatever attempts remain.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn reject(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        Ok(self.end_lease(state, now, counter, End::Reject, error).expect(HAS_PROPOSAL))
    }

    /// Dead-letters a message whose ack has an invalid result. The queue must not be a dead letter
    /// queue.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn reject_result(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        Ok(self.end_lease(state, now, counter, End::InvalidResult, error).expect(HAS_PROPOSAL))
    }

    /// Dead-letters a leased message that was not sent, because its consumer would misread it. The
    /// queue must not be a dead letter queue.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn withhold(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.leases.check(session, id)?;
        Ok(self.end_lease(state, now, counter, End::Incompatible, error).expect(HAS_PROPOSAL))
    }

    /// Requeues a message without counting an attempt.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn release(&mut self, session: SessionId, id: LeaseId) -> Result<(), Rejection> {
        let counter = self.leases.check(session, id)?;
        self.revoke_lease(counter, End::Release);
        Ok(())
    }

    /// Extends a lease to `visibility_timeout_ms` from now. A value of 0 uses its original
    /// duration.
    ///
    /// # Errors
    /// Returns [`Rejection::StaleLease`] unless `session` may settle the lease.
    pub fn extend(
        &mut self,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        visibility_timeout_ms: u64,
    ) -> Result<(), Rejection> {
        let counter = self.leases.check(session, id)?;
        let at_delivery = self.leases[counter].visibility_timeout_ms;
        let length_ms =
            if visibility_timeout_ms == 0 { at_delivery } else { visibility_timeout_ms };
        self.note_extension(counter, length_ms);
        self.leases.restart(now, counter, length_ms);
        Ok(())
    }
}
