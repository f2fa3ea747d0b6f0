//! Handles a failed delivery: the message is retried, dead-lettered or dropped.

use crate::admit::rejection::Rejection;
use crate::dispatch::lease::record::{Holder, Lease, LeaseId};
use crate::dispatch::{Dispatch, Ending, GroupKey, Proposal};
use crate::entry::{Cause, Ended};
use crate::ids::{GroupId, Millis, QueueId, Seq, SessionId};
use crate::options::OnFailure;
use crate::state::State;

/// Why a message became a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// It used up its deliveries.
    MaxDeliveries,
    /// A consumer rejected it.
    Rejected,
    /// It breaks the contract.
    Invalid,
    /// Its time to live passed.
    Expired,
    /// The disk has damaged it.
    Damaged,
    /// It matches the filter of no group.
    Unmatched,
    /// It required all of its parts to succeed, and some did not.
    PartsFailed,
}

impl Reason {
    /// The word in the header `qwerq-reason`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Reason::MaxDeliveries => "max-deliveries",
            Reason::Rejected => "rejected",
            Reason::Invalid => "invalid",
            Reason::Expired => "expired",
            Reason::Damaged => "damaged",
            Reason::Unmatched => "unmatched",
            Reason::PartsFailed => "parts-failed",
        }
    }
}

/// A message that is to become a dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// From which queue.
    pub queue: QueueId,
    /// The group that a redrive returns it to. `None`: the queue has no group, or no group takes
    /// the message.
    pub group: Option<GroupId>,
    /// Which message.
    pub seq: Seq,
    /// Why.
    pub reason: Reason,
    /// The error text, from the consumer or the broker.
    pub error: String,
    /// Where the handler failed. The shard adds it.
    pub stack: String,
    /// Deliveries that ended.
    pub attempts: u32,
    /// When the first of them ended.
    pub first_at: Millis,
}

impl DeadLetter {
    /// The group for which the move settles the message. `None`: the message leaves all groups, as
    /// an unmatched one always does.
    #[must_use]
    pub fn settling_group(&self) -> Option<GroupId> {
        self.group.filter(|_| self.reason != Reason::Unmatched)
    }
}

/// How a delivery ended that was not acknowledged.
pub(crate) struct Failure<'a> {
    pub(crate) cause: Cause,
    pub(crate) now: Millis,
    /// Earliest next delivery, if there is one.
    pub(crate) not_before: Millis,
    /// The consumer's error text. It may be empty.
    pub(crate) error: &'a str,
}

impl Failure<'_> {
    fn text(&self) -> String {
        let broker = match self.cause {
            Cause::Nack => "the consumer gave no reason",
            Cause::Expired => "the lease ran out",
            Cause::Disconnected => "the consumer's connection ended",
        };
        if self.error.is_empty() { broker.to_owned() } else { self.error.to_owned() }
    }
}

impl Dispatch {
    /// Ends a delivery as failed; the message comes back after its group's backoff, or after
    /// `delay_ms`.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn nack(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: Option<u64>,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.check(session, id)?;
        let not_before = self.retry_at(state, now, counter, delay_ms);
        Ok(self.end_attempt(
            state,
            counter,
            &Failure { cause: Cause::Nack, now, not_before, error },
        ))
    }

    /// Ends a delivery without counting it. The message keeps its ordering key, and comes back as
    /// after a [nack](Dispatch::nack).
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn snooze(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        delay_ms: Option<u64>,
    ) -> Result<Proposal, Rejection> {
        let counter = self.check(session, id)?;
        let not_before = self.retry_at(state, now, counter, delay_ms);
        let Lease { group, seq, attempt, .. } = *self.hold(counter);
        Ok(Proposal::AttemptEnded {
            group,
            ended: Ended {
                seq,
                attempts: attempt - 1,
                cause: Cause::Nack,
                not_before,
                began_at: 0,
            },
        })
    }

    /// Sends a message to failure handling at once.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn reject(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.check(session, id)?;
        let not_before = self.retry_at(state, now, counter, None);
        let lease = self.hold(counter);
        Ok(fail(
            state,
            lease,
            Reason::Rejected,
            &Failure { cause: Cause::Nack, now, not_before, error },
        ))
    }

    /// Ends a lease whose ack has a wrong result. The message becomes a dead letter whatever
    /// `on_failure` says: a retry would do the work again, and a drop would hide the fault. Its
    /// queue must be no dead letter queue.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`].
    pub fn reject_result(
        &mut self,
        state: &State,
        now: Millis,
        session: SessionId,
        id: LeaseId,
        error: &str,
    ) -> Result<Proposal, Rejection> {
        let counter = self.check(session, id)?;
        let failure = Failure { cause: Cause::Nack, now, not_before: now, error };
        Ok(fail_by(OnFailure::Dlq, state, self.hold(counter), Reason::Rejected, &failure))
    }

    fn retry_at(&self, state: &State, now: Millis, counter: u64, delay_ms: Option<u64>) -> Millis {
        let lease = self.leases.get(counter).expect("the caller has checked it");
        let queue = state.queue(lease.group.queue).expect("a leased message's queue exists");
        let rules = queue.rules(&queue.groups()[&lease.group.group]);
        now.saturating_add(
            delay_ms.unwrap_or_else(|| rules.backoff_ms(lease.attempt, jitter(lease))),
        )
    }

    /// Marks a failed lease as settling, counts the attempt, and returns the proposal for its
    /// message.
    pub(crate) fn end_attempt(
        &mut self,
        state: &State,
        counter: u64,
        failure: &Failure<'_>,
    ) -> Proposal {
        let lease = self.hold(counter);
        let queue = state.queue(lease.group.queue).expect("a leased message's queue exists");
        let max_deliveries = queue.rules(&queue.groups()[&lease.group.group]).max_deliveries();
        if lease.attempt >= max_deliveries {
            fail(state, lease, Reason::MaxDeliveries, failure)
        } else {
            retry(lease, failure)
        }
    }
}

/// When a delivery began, if it is the first one and has a receipt. Later deliveries with receipts
/// tell that time.
pub(super) fn first_receipt_at(lease: &Lease) -> Option<Millis> {
    (lease.holder == Holder::Receipt && lease.attempt == 1).then_some(lease.granted_at)
}

fn retry(lease: &Lease, failure: &Failure<'_>) -> Proposal {
    let began_at = first_receipt_at(lease).unwrap_or(0);
    let ended = Ended {
        seq: lease.seq,
        attempts: lease.attempt,
        cause: failure.cause,
        not_before: failure.not_before,
        began_at,
    };
    Proposal::AttemptEnded { group: lease.group, ended }
}

fn fail(state: &State, lease: &Lease, reason: Reason, failure: &Failure<'_>) -> Proposal {
    let source = state.queue(lease.group.queue).expect("a leased message's queue exists");
    fail_by(source.on_failure(), state, lease, reason, failure)
}

fn fail_by(
    rule: OnFailure,
    state: &State,
    lease: &Lease,
    reason: Reason,
    failure: &Failure<'_>,
) -> Proposal {
    let GroupKey { queue, group } = lease.group;
    let source = state.queue(queue).expect("a leased message's queue exists");
    let first_at = first_receipt_at(lease).unwrap_or(failure.now);
    match rule {
        OnFailure::RetryForever => retry(lease, failure),
        OnFailure::Drop => {
            Proposal::Settle { group: lease.group, seq: lease.seq, ending: Ending::Dropped }
        }
        OnFailure::Dlq => Proposal::DeadLetter(Box::new(DeadLetter {
            queue,
            group: Some(group),
            seq: lease.seq,
            reason,
            error: failure.text(),
            stack: String::new(),
            attempts: lease.attempt,
            first_at: source.groups()[&group]
                .attempts()
                .get(&lease.seq)
                .filter(|attempt| attempt.ended > 0)
                .map_or(first_at, |attempt| attempt.first_at),
        })),
    }
}

/// The jitter of a retry. It is a hash, so that a replay gives the same result.
fn jitter(lease: &Lease) -> u64 {
    let mixed = u64::from(lease.group.queue.0)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(lease.seq)
        .wrapping_mul(0xbf58_476d_1ce4_e5b9)
        .wrapping_add(u64::from(lease.attempt))
        .wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 29)
}
