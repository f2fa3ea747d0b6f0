//! The rules of leases, and the consequences of their end. A lease settles once, only while it
//! runs, and only for its connection. Any connection may settle a detached lease.

use std::ops::RangeInclusive;

use qwerq_core::dispatch::{DeadLetter, Ending, GroupKey, Reason};
use qwerq_core::entry::{Cause, Ended};
use qwerq_core::options::OnFailure;
use qwerq_core::{LeaseId, Millis, Proposal, Seq, SessionId};

use super::{Expected, Model};

#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) id: LeaseId,
    pub(crate) group: GroupKey,
    pub(crate) seq: Seq,
    pub(super) lane: u64,
    /// The connection that owns it, or `None` if anyone with the id may settle it.
    pub(crate) owner: Option<SessionId>,
    /// The connection that received it.
    pub(super) session: SessionId,
    pub(crate) serial: u64,
    pub(super) is_pulled: bool,
    pub(super) visibility_timeout_ms: u64,
    pub(super) granted_at: Millis,
    pub(super) deadline: Millis,
    pub(super) attempt: u32,
    pub(super) size: u32,
    /// Its end is proposed and not durable yet.
    pub(crate) settling: bool,
    /// It is a suspect's lease, so its consumer receives nothing else.
    pub(super) alone: bool,
    /// Whether it is settling by an ack.
    pub(super) acked: bool,
}

impl Model {
    fn in_force(&mut self, session: SessionId, id: LeaseId) -> Option<&mut Lease> {
        self.leases.iter_mut().find(|lease| {
            lease.id == id && lease.owner.is_none_or(|owner| owner == session) && !lease.settling
        })
    }

    pub(crate) fn is_leased(&self, key: GroupKey, seq: Seq) -> bool {
        self.leases.iter().any(|lease| lease.group == key && lease.seq == seq)
    }

    pub(crate) fn ack(&mut self, session: SessionId, id: LeaseId) -> Option<Expected> {
        let lease = self.in_force(session, id)?;
        lease.settling = true;
        lease.acked = true;
        Some(Expected::exactly(Proposal::Settle {
            group: lease.group,
            seq: lease.seq,
            ending: Ending::Acked,
        }))
    }

    pub(crate) fn nack(
        &mut self,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: Option<u64>,
        error: &str,
    ) -> Option<Expected> {
        let lease = self.in_force(session, id)?.clone();
        let not_before =
            delay_ms.map_or_else(|| self.backoff(now, &lease), |delay| now + delay..=now + delay);
        if self.subscriber(&lease).is_some_and(|holder| !holder.open) {
            self.interrupt_attempt(&lease);
        }
        Some(self.end_attempt(id, Cause::Nack, now, not_before, error))
    }

    /// The message is redelivered after the delay, and uses up no attempt.
    pub(crate) fn snooze(
        &mut self,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: u64,
    ) -> Option<Expected> {
        let lease = self.in_force(session, id)?;
        lease.settling = true;
        let ended = Ended {
            seq: lease.seq,
            attempts: lease.attempt - 1,
            cause: Cause::Nack,
            not_before: now + delay_ms,
            began_at: 0,
        };
        Some(Expected::retry(lease.group, ended, ended.not_before..=ended.not_before))
    }

    /// Runs failure handling at once. If the queue retries for ever, this is a nack.
    pub(crate) fn reject(
        &mut self,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Option<Expected> {
        let lease = self.in_force(session, id)?.clone();
        let not_before = self.backoff(now, &lease);
        Some(self.fail(id, Reason::Rejected, Cause::Nack, now, not_before, error))
    }

    /// The first delay, doubled with each attempt up to the maximum, less at most a quarter.
    fn backoff(&self, now: Millis, lease: &Lease) -> RangeInclusive<Millis> {
        let (first, max) =
            self.queues[&lease.group.queue].retry_backoff_ms(self.group(lease.group).unwrap());
        let full = (1..lease.attempt).fold(first, |delay, _| (delay * 2).min(max.max(first)));
        now + full - full / 4..=now + full
    }

    /// A timeout or a crash has ended a delivery. From the fourth in a row on, the retry waits.
    pub(super) fn lose_attempt(&mut self, now: Millis, lease: &Lease, cause: Cause) -> Expected {
        let is_at_once = self.group(lease.group).unwrap().lost_attempts(lease.seq) < 3;
        let not_before = if is_at_once { now..=now } else { self.backoff(now, lease) };
        self.end_attempt(lease.id, cause, now, not_before, "")
    }

    /// A delivery ended and counts: another try, or failure handling after `max_deliveries`.
    fn end_attempt(
        &mut self,
        id: LeaseId,
        cause: Cause,
        now: Millis,
        not_before: RangeInclusive<Millis>,
        error: &str,
    ) -> Expected {
        let lease = self.leases.iter_mut().find(|lease| lease.id == id).unwrap();
        let queue = &self.queues[&lease.group.queue];
        if lease.attempt >= queue.max_deliveries(&queue.groups[&lease.group.group]) {
            return self.fail(id, Reason::MaxDeliveries, cause, now, not_before, error);
        }

        lease.settling = true;
        Expected::retry(
            lease.group,
            Ended {
                seq: lease.seq,
                attempts: lease.attempt,
                cause,
                not_before: *not_before.start(),
                began_at: 0,
            },
            not_before,
        )
    }

    fn fail(
        &mut self,
        id: LeaseId,
        reason: Reason,
        cause: Cause,
        now: Millis,
        not_before: RangeInclusive<Millis>,
        error: &str,
    ) -> Expected {
        let lease = self.leases.iter_mut().find(|lease| lease.id == id).unwrap();
        lease.settling = true;
        let Lease { group: key, seq, attempt, .. } = *lease;
        let queue = &self.queues[&key.queue];
        match queue.on_failure() {
            OnFailure::RetryForever => Expected::retry(
                key,
                Ended {
                    seq,
                    attempts: attempt,
                    cause,
                    not_before: *not_before.start(),
                    began_at: 0,
                },
                not_before,
            ),
            OnFailure::Drop => {
                Expected::exactly(Proposal::Settle { group: key, seq, ending: Ending::Dropped })
            }
            OnFailure::Dlq => Expected::exactly(Proposal::DeadLetter(Box::new(DeadLetter {
                queue: key.queue,
                group: Some(key.group),
                seq,
                reason,
                error: error.to_owned(),
                stack: String::new(),
                attempts: attempt,
                first_at: queue.groups[&key.group]
                    .attempts
                    .get(&seq)
                    .filter(|attempt| attempt.ended > 0)
                    .map_or(now, |attempt| attempt.first_at),
            }))),
        }
    }

    pub(crate) fn release(&mut self, session: SessionId, id: LeaseId) -> bool {
        let Some(lease) = self.in_force(session, id).cloned() else { return false };
        self.note_release(&lease);
        self.leases.retain(|lease| lease.id != id);
        true
    }

    /// Renews a lease whose message is in transit. That never shortens it.
    pub(crate) fn renew(&mut self, now: Millis, counter: u64) -> bool {
        let lease =
            self.leases.iter_mut().find(|lease| lease.id.counter == counter && !lease.settling);
        lease
            .map(|lease| lease.deadline = lease.deadline.max(now + lease.visibility_timeout_ms))
            .is_some()
    }

    pub(crate) fn extend(
        &mut self,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        visibility_timeout_ms: u64,
    ) -> bool {
        let Some(lease) = self.in_force(session, id) else { return false };
        lease.deadline = now
            + if visibility_timeout_ms == 0 {
                lease.visibility_timeout_ms
            } else {
                visibility_timeout_ms
            };
        true
    }
}
