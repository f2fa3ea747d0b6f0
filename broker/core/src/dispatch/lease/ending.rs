//! Ends a lease without an ack: collects the facts, and carries out the [`Verdict`].

use std::num::NonZeroU64;

use crate::dispatch::context::Context;
use crate::dispatch::proposal::{DeadLetter, Ending, Proposal};
use crate::dispatch::select::group_dispatch::GroupDispatch;
use crate::dispatch::table::record::{Claiming, Holder, Lease, Stage};
use crate::dispatch::verdict::{
    CRASHES_ALONE_MAX, ConsumerState, Cost, End, Facts, Isolate, Next, Recipient, Verdict, decide,
};
use crate::dispatch::{Dispatch, GroupKey};
use crate::entry::{AttemptEnded, Cause, Ended};
use crate::ids::Millis;
use crate::options::OnFailure;
use crate::state::State;

/// The error of a dead letter that has reached [`CRASHES_ALONE_MAX`].
const POISON: &str = "it keeps crashing its consumers, also when it is delivered alone";

impl Dispatch {
    /// Ends a running lease, and returns the proposal to write, if any. `error` is the consumer's
    /// error text, which may be empty.
    pub(crate) fn end_lease(
        &mut self,
        state: &State,
        now: Millis,
        counter: u64,
        end: End,
        error: &str,
    ) -> Option<Proposal> {
        let lease = &self.leases[counter];
        let context = Context::of(state, lease.group, now).expect("a lease's group exists");
        let is_crash = matches!(end, End::Disconnect(..));
        let live = &self.groups[&lease.group];
        let lost_alone = live.after_loss(counter, lease.seq, is_crash);
        let backoff_until = live.backoff_of_extra_try(context, lease.seq, lease.granted_at);
        let facts = Facts {
            is_extra_try: backoff_until.is_some(),
            is_last_crash: lost_alone.is_some_and(|lost| lost.crashes >= CRASHES_ALONE_MAX),
            is_last_attempt: lease.attempt >= context.rules().max_deliveries(),
            on_failure: context.queue.on_failure(),
            ..self.facts(lease, end)
        };

        let verdict = decide(end, facts);
        let is_poison = facts.is_last_crash && is_crash && verdict.is_lost;
        let error = if is_poison { POISON } else { error };
        let proposal = proposal(context, lease, verdict, error, backoff_until);
        if let Some(lost) = lost_alone.filter(|_| verdict.is_lost) {
            self.groups[&lease.group].histories.lost_alone.insert(lease.seq, lost);
        }
        self.carry_out(now, counter, verdict);
        proposal
    }

    /// Ends a running lease in a way to which the queue's retry options do not apply, such as a
    /// release. Unlike [`Dispatch::end_lease`], it builds no proposal.
    pub(crate) fn revoke_lease(&mut self, counter: u64, end: End) -> Verdict {
        let verdict = decide(end, self.facts(&self.leases[counter], end));
        self.carry_out(self.leases.applied_at, counter, verdict);
        verdict
    }

    /// Returns the facts about a lease, as if its attempts were unlimited.
    fn facts(&self, lease: &Lease, end: End) -> Facts {
        let consumer = if lease.subscription.is_pull() {
            ConsumerState::Fetch
        } else if self.closed.contains_key(&(lease.subscription, lease.serial)) {
            ConsumerState::Stopping
        } else {
            ConsumerState::Subscribed
        };
        let GroupDispatch { returns, histories, .. } = &self.groups[&lease.group];
        Facts {
            consumer,
            is_recalled: lease.is_recalled,
            is_shared_try: lease.is_shared_try,
            is_extra_try: false,
            has_zero_length: lease.visibility_timeout_ms == 0,
            has_receipt: lease.holder == Holder::Receipt,
            lost_attempts: histories.get(lease.seq).lost_attempts.into(),
            releases: match end {
                End::Release => returns.after_release(lease.seq).1,
                _ => returns.releases(),
            },
            is_last_crash: false,
            is_last_attempt: false,
            on_failure: OnFailure::RetryForever,
        }
    }

    /// Applies a verdict. If it needs a proposal, the lease is settling until that is applied.
    fn carry_out(&mut self, now: Millis, counter: u64, verdict: Verdict) {
        let Lease { group, seq, subscription, serial, claiming, .. } = self.leases[counter];
        self.break_run(counter, verdict);

        let live = &mut self.groups[&group];
        match verdict.cost {
            Cost::Release => live.returns.count_release(seq),
            Cost::SharedTry => _ = live.histories.update(seq, |it| it.has_used_shared_try = true),
            Cost::Nothing | Cost::Attempt => {}
        }
        if verdict.is_retry() {
            live.histories.update(seq, |it| it.count_retry(verdict.is_lost));
            if !verdict.is_lost {
                live.histories.lost_alone.remove(&seq);
            }
        }
        if verdict.recipient == Recipient::Successor {
            live.histories.update(seq, |it| it.cut_off_by = NonZeroU64::new(serial));
        }
        if verdict.recipient != Recipient::Any && verdict.is_retry() {
            live.histories.avoided.insert(seq, subscription.session);
        }
        if verdict.is_interrupted {
            live.report_gap_again(seq);
        }

        // A retry takes its place when it is committed, in `attempt_ended`.
        if !verdict.is_retry() {
            live.set_place(seq, verdict.place);
        } else if verdict.is_interrupted {
            live.returns.pending.insert(seq);
        }

        match verdict.next {
            Next::Requeue if claiming == Claiming::Stored => self.release_stored(counter),
            Next::Requeue => self.make_ready(counter),
            Next::AwaitClaim { holds_back } => self.await_claim(now, counter, holds_back),
            Next::Retry { .. } | Next::DeadLetter(_) | Next::Drop(_) => {
                self.leases.mark_settling(counter, Stage::Ending(verdict.place));
            }
        }
    }

    /// Frees the leases whose [retry](Next::Retry) is committed, and requeues their messages or
    /// starts their backoff. An operator or a receipt may also retry a message that has no lease.
    pub(crate) fn attempt_ended(&mut self, state: &State, now: Millis, attempt: &AttemptEnded) {
        let key = GroupKey { queue: attempt.queue, group: attempt.group };
        let Some(Context { group, .. }) = Context::of(state, key, now) else { return };

        for &Ended { seq, not_before, .. } in &attempt.ended {
            let Some(live) = self.groups.get_mut(&key) else { return };
            let counter = live.leased.get(&seq).copied();
            if counter.is_some() && !live.returns.pending.contains(&seq) {
                // It has failed in a consumer that continues.
                live.forget_return(seq);
                live.reported_gaps.remove(&seq);
            }
            let stage = counter.map(|counter| self.free(counter).stage);
            // A purge in the same batch may have removed the message.
            if group.is_settled(seq) {
                continue;
            }

            let live = &mut self.groups[&key];
            if let Some(Stage::Ending(place)) = stage {
                live.set_place(seq, place);
                live.renew_suspicion(seq);
            }
            live.histories.update(seq, |history| {
                history.bounces = 0;
                history.is_tried_early = false;
            });
            live.returns.forget_releases(seq);
            if let Some(at) = live.backing_off.remove(&seq) {
                self.retries.remove(&(at, key, seq));
            }

            if live.suspects.contains_key(&seq) {
                continue;
            }
            if not_before <= now {
                live.requeue(seq);
            } else {
                // A part that waits would keep the group from cutting other batches.
                live.failed.part_ends.remove(&seq);
                live.backing_off.insert(seq, not_before);
                self.retries.insert((not_before, key, seq));
            }
            self.sweeps.returned(key, seq);
        }
        self.make_runnable(key);
    }

    /// Ends a lease and makes its message ready.
    pub(super) fn make_ready(&mut self, counter: u64) {
        let lease = self.free(counter);
        self.groups[&lease.group].requeue(lease.seq);
        self.sweeps.returned(lease.group, lease.seq);
        self.make_runnable(lease.group);
    }
}

/// Returns the proposal that makes a verdict durable, if it needs one. After an extra try,
/// `backoff_until` is the end of the backoff that continues.
fn proposal(
    context: Context<'_>,
    lease: &Lease,
    verdict: Verdict,
    error: &str,
    backoff_until: Option<Millis>,
) -> Option<Proposal> {
    let Lease { group, seq, .. } = *lease;
    let attempts = lease.attempts_after(verdict.cost);
    let cause = match verdict.isolate {
        Isolate::LastAttempt(cause) => cause,
        Isolate::No | Isolate::RunInParts | Isolate::RunSingly => Cause::Nack,
    };

    match verdict.next {
        Next::Requeue | Next::AwaitClaim { .. } => None,
        Next::Retry { delay_ms } => {
            let backoff_ms = || context.rules().backoff_ms(lease.attempt, jitter(lease));
            let not_before = match (delay_ms, backoff_until) {
                (None, Some(until)) => until,
                _ => context.now.saturating_add(delay_ms.unwrap_or_else(backoff_ms)),
            };
            let began_at = lease.first_receipt_at().filter(|_| verdict.cost != Cost::Nothing);
            let ended = Ended { seq, attempts, cause, not_before, began_at: began_at.unwrap_or(0) };
            Some(Proposal::AttemptEnded { group, ended })
        }
        Next::Drop(_) => Some(Proposal::Settle { group, seq, ending: Ending::Dropped }),
        Next::DeadLetter(reason) => {
            let earlier = context.group.attempts().get(&seq).filter(|earlier| earlier.ended > 0);
            let first_at = earlier.map(|earlier| earlier.first_at).or(lease.first_receipt_at());
            Some(Proposal::DeadLetter(Box::new(DeadLetter {
                queue: group.queue,
                group: Some(group.group),
                seq,
                reason,
                error: if error.is_empty() { describe(cause) } else { error }.to_owned(),
                stack: String::new(),
                attempts,
                first_at: first_at.unwrap_or(context.now),
            })))
        }
    }
}

/// Returns the error text for a failure that has none from its consumer.
fn describe(cause: Cause) -> &'static str {
    match cause {
        Cause::Nack => "the consumer gave no reason",
        Cause::Expired => "the lease ran out",
        Cause::Disconnected => "the consumer's connection ended",
    }
}

/// Returns the jitter of a retry. It is a hash, so that a replay has the same result.
fn jitter(lease: &Lease) -> u64 {
    let mixed = u64::from(lease.group.queue.0)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15)
        .wrapping_add(lease.seq)
        .wrapping_mul(0xbf58_476d_1ce4_e5b9)
        .wrapping_add(u64::from(lease.attempt))
        .wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 29)
}
