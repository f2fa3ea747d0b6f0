//! Settlements: ACK, NACK, REJECT, RELEASE and EXTEND_VISIBILITY.
//!
//! The core's dispatch checks each lease and proposes the entry. `results.rs` handles an ACK with a
//! result, and `claims.rs` the leases of an earlier connection.

use std::borrow::Cow;

use bytes::Bytes;
use prost::Message;
use qwerq_core::{LeaseId, Millis, Proposal, Rejection, SessionId};
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, Opcode, excerpt, wire};

use crate::dead_letter::{shortened_stack, truncated};
use crate::limits::{SNOOZE_MS_MAX, VISIBILITY_TIMEOUT_MS_MAX};
use crate::session::{Interface, Requester};
use crate::shard::Shard;
use crate::shard::connections::reply;
use crate::shard::dead_letters::postponed::not_written_yet;
use crate::shard::delivery::failed_attempts::FailureReport;
use crate::shard::records::SettleDetails;

/// For how long a worker can renew a lease over gRPC.
const GRPC_RENEWAL_MS_MAX: Millis = 12 * 60 * 60 * 1_000;

/// The values that all leases of one request share.
pub(super) struct Settlement<'a> {
    now: Millis,
    pub(super) session: SessionId,
    pub(super) opcode: Opcode,
    pub(super) request: &'a wire::Settle,
    /// The consumer's reason and stack trace, truncated because each dead letter gets a copy.
    pub(super) reason: &'a str,
    stack: Cow<'a, str>,
    is_snooze: bool,
    /// Whether the session's token is limited to groups, so that each lease needs a check.
    is_limited: bool,
    /// The queue to which the leases must belong, if the request names one.
    queue: Option<&'a str>,
}

impl<'a> Settlement<'a> {
    pub(super) fn new(
        now: Millis,
        session: SessionId,
        opcode: Opcode,
        request: &'a wire::Settle,
        is_limited: bool,
    ) -> Settlement<'a> {
        Settlement {
            now,
            session,
            opcode,
            request,
            reason: truncated(&request.reason),
            stack: shortened_stack(&request.stack),
            is_snooze: opcode == Opcode::Nack && request.snooze,
            is_limited,
            queue: None,
        }
    }

    #[inline]
    fn failure_report(&self) -> FailureReport<'_> {
        let is_unexpected = self.opcode == Opcode::Nack && self.request.delay_ms.is_none();
        FailureReport {
            how: "nack",
            error: self.reason,
            stack: &self.stack,
            is_unexpected,
            unmasked: None,
        }
    }
}

impl Shard {
    /// Settles or extends each lease of a request, and queues the confirmation if it asks for one.
    /// With `queue`, the leases of other queues are refused.
    pub(in crate::shard) fn settle(
        &mut self,
        requester: Requester,
        opcode: Opcode,
        request: &wire::Settle,
        queue: Option<&str>,
    ) {
        let now = self.clock.now();
        let session = requester.session;
        self.note_leases_received(now, session, &request.lease_ids);
        if let (Opcode::Ack, Some(result)) = (opcode, &request.result) {
            return self.ack_with_result(now, requester, request, result, queue);
        }

        let is_limited = self.group_scoped_principal(session).is_some();
        let settlement = Settlement::new(now, session, opcode, request, is_limited);
        let outcome = self.settle_leases(&Settlement { queue, ..settlement });
        if self.leader.dispatch.has_due_settlements() {
            self.settle_held(now);
        }
        if opcode == Opcode::ExtendVisibility && request.waiting {
            self.recall(now, session, &request.lease_ids);
        }

        if request.confirm {
            let opcode = match opcode {
                Opcode::ExtendVisibility => Opcode::ExtendVisibilityAck,
                _ => Opcode::Settled,
            };
            self.leader.replies.push(reply::frame(requester, opcode, &outcome));
        }
    }

    /// Settles each lease. The outcome lists refusals only if the request wants a confirmation.
    #[inline]
    fn settle_leases(&mut self, settlement: &Settlement<'_>) -> wire::Settled {
        let mut outcome = wire::Settled::default();
        let mut applied = 0;
        let mut refused_bytes = 0;
        for (index, lease_id) in settlement.request.lease_ids.iter().enumerate() {
            let error = match self.settle_lease(settlement, lease_id) {
                Ok(is_applied) => {
                    outcome.settled += 1;
                    applied += u64::from(is_applied);
                    continue;
                }
                Err(error) => error,
            };

            self.deps.metrics.refused(&error);
            let index = u32::try_from(index).expect("a frame holds fewer leases");
            // A reply that is longer than a frame becomes an error, so it need not grow further.
            if settlement.request.confirm && refused_bytes <= MAX_FRAME_BYTES as usize {
                refused_bytes += error.encoded_len();
                outcome.refused.push(wire::RefusedLease { index, error: Some(error) });
            }
        }
        self.count_settled(settlement, applied);
        outcome
    }

    /// Adds settlements that have taken effect to the metrics.
    pub(super) fn count_settled(&self, settlement: &Settlement<'_>, count: u64) {
        match settlement.opcode {
            Opcode::Ack => self.deps.metrics.acked.add(count),
            Opcode::Nack if !settlement.is_snooze => self.deps.metrics.nacked.add(count),
            _ => {}
        }
    }

    /// Checks and settles one lease of a request. Returns whether the settlement has taken effect.
    #[inline]
    fn settle_lease(
        &mut self,
        settlement: &Settlement<'_>,
        lease_id: &Bytes,
    ) -> Result<bool, wire::Error> {
        let id = reply::lease_id(lease_id)?;
        self.check_lease_queue(settlement.queue, lease_id)?;
        if settlement.is_limited {
            self.check_lease(settlement.session, settlement.opcode, id)?;
        }
        if settlement.is_snooze {
            check_snooze(settlement.request.delay_ms)?;
        }
        self.apply_settlement(settlement, id)
    }

    /// Refuses a lease of another queue than the one that its request names.
    #[inline]
    pub(crate) fn check_lease_queue(
        &self,
        queue: Option<&str>,
        lease_id: &[u8],
    ) -> Result<(), wire::Error> {
        match queue {
            Some(queue) if self.leased_from(lease_id).is_some_and(|own| *own != *queue) => {
                let text = format!("the lease does not belong to queue `{}`", excerpt(queue));
                Err(ErrorCode::StaleLease.with(text))
            }
            _ => Ok(()),
        }
    }

    /// Settles a lease, and adds the resulting proposal to the batch. Returns `false` if the lease's
    /// key run has held or overridden the settlement.
    #[inline]
    pub(super) fn apply_settlement(
        &mut self,
        settlement: &Settlement<'_>,
        id: LeaseId,
    ) -> Result<bool, wire::Error> {
        if self.leader.dispatch.has_runs() && !self.is_turn_in_run(settlement, id)? {
            return Ok(false);
        }
        if settlement.is_snooze {
            return self.snooze(settlement, id).map(|()| true);
        }

        let proposal =
            self.update_lease(settlement, id).map_err(|rejection| reply::refusal(&rejection))?;
        let Some(mut proposal) = proposal else { return Ok(true) };
        if let Proposal::DeadLetter(dead_letter) = &mut proposal {
            settlement.stack.as_ref().clone_into(&mut dead_letter.stack);
        }

        let postponed = self.leader.postponed.len();
        self.note_failure(&proposal, settlement.failure_report());
        self.propose_with(settlement.now, proposal, SettleDetails::error(settlement.reason));
        if self.leader.postponed.len() > postponed { Err(not_written_yet()) } else { Ok(true) }
    }

    /// Passes the request for one lease to dispatch. A release or an extension has no proposal.
    #[inline]
    fn update_lease(
        &mut self,
        settlement: &Settlement<'_>,
        id: LeaseId,
    ) -> Result<Option<Proposal>, Rejection> {
        let Settlement { now, session, request, reason, .. } = *settlement;
        let is_overdue = settlement.opcode == Opcode::ExtendVisibility
            && self.is_past_renewals(now, session, id);
        let dispatch = &mut self.leader.dispatch;
        match settlement.opcode {
            Opcode::Ack => dispatch.ack(session, id).map(Some).inspect(|_| self.traces.acking(id)),
            Opcode::Nack => {
                dispatch.nack(&self.state, now, session, id, request.delay_ms, reason).map(Some)
            }
            Opcode::Reject => dispatch.reject(&self.state, now, session, id, reason).map(Some),
            Opcode::Release => dispatch.release(session, id).map(|()| None),
            _ if is_overdue => Err(Rejection::StaleLease { why: "has been renewed for 12 hours" }),
            _ => {
                let timeout_ms = request.visibility_timeout_ms.min(VISIBILITY_TIMEOUT_MS_MAX);
                dispatch.note_progress(now, session, id, request.waiting);
                dispatch.extend(now, session, id, timeout_ms).map(|()| None)
            }
        }
    }

    /// Whether a lease must no longer be renewed. The client libraries stop by themselves, but a
    /// worker on plain gRPC stubs would renew the lease of a hung job for ever.
    fn is_past_renewals(&self, now: Millis, session: SessionId, id: LeaseId) -> bool {
        let is_old = |granted_at: Millis| now.saturating_sub(granted_at) > GRPC_RENEWAL_MS_MAX;
        self.uses_grpc(session) && self.leader.dispatch.granted_at(id).is_some_and(is_old)
    }

    /// Whether a session belongs to the gRPC port.
    pub(super) fn uses_grpc(&self, session: SessionId) -> bool {
        self.sessions.get(session).is_some_and(|it| it.caller.interface == Interface::Grpc)
    }

    /// Ends a lease for a later retry that does not count as a failed attempt.
    fn snooze(&mut self, settlement: &Settlement<'_>, id: LeaseId) -> Result<(), wire::Error> {
        let Settlement { now, session, request, .. } = *settlement;
        let snoozed = self.leader.dispatch.snooze(&self.state, now, session, id, request.delay_ms);
        let proposal = snoozed.map_err(|rejection| reply::refusal(&rejection))?;

        // Bypass `Shard::propose`, which would count it as a failure.
        self.log.propose(now, proposal);
        Ok(())
    }
}

/// Refuses a snooze that is too long.
fn check_snooze(delay_ms: Option<u64>) -> Result<(), wire::Error> {
    delay_ms.filter(|delay_ms| *delay_ms > SNOOZE_MS_MAX).map_or(Ok(()), |delay_ms| {
        Err(ErrorCode::InvalidArgument.with(format!(
            "the delay of the snooze is {delay_ms} ms, at most 365 days are \
                possible; use a shorter one"
        )))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::session::Caller;
    use crate::shard::Command;
    use crate::shard::tests::{CLIENT, Stepped};

    #[tokio::test]
    async fn only_the_grpc_port_stops_renewing_a_lease_after_12_hours() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(1, "q", wire::PublishItem::default());
        let fetch = wire::Fetch {
            queue: "q".to_owned(),
            visibility_timeout_ms: GRPC_RENEWAL_MS_MAX,
            detached: true,
            ..wire::Fetch::default()
        };
        stepped.send(Command::Fetch(CLIENT, Box::new(fetch)));
        while stepped.turn() {}
        let fetched = stepped.frames().await.pop().expect("a FETCHED").payload;
        let lease_id = wire::Fetched::decode(fetched).unwrap().messages.remove(0).lease_id;
        let renewal =
            wire::Settle { lease_ids: vec![lease_id], confirm: true, ..Default::default() };

        for (hours, interface, renewed) in
            [(11, Interface::Grpc, 1), (2, Interface::Grpc, 0), (0, Interface::Http, 1)]
        {
            let session = stepped.shard.sessions.get_mut(CLIENT.session).expect("it is open");
            session.caller = Arc::new(Caller { interface, ..Caller::clone(&session.caller) });
            stepped.shard.clock.skip(hours * 3_600_000);
            stepped.send(Command::Settle(CLIENT, Opcode::ExtendVisibility, renewal.clone()));
            while stepped.turn() {}
            let reply = stepped.frames().await.pop().expect("a confirmation").payload;
            assert_eq!(wire::Settled::decode(reply).unwrap().settled, renewed, "{interface}");
        }
    }
}
