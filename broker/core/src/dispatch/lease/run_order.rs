//! Applies the settlements of a [key run](crate::dispatch::select::runs) in the order of its
//! messages, in whatever order they arrive.
//!
//! A settlement is *held* until the earlier messages of its run have an outcome. If one of those
//! will be redelivered, the later ones are released instead. So they neither overtake it nor spend
//! an attempt. It also follows that only the first unsettled message of a key has stored attempts,
//! which is how a restart finds the holder.

use crate::dispatch::Dispatch;
use crate::dispatch::lease_id::LeaseId;
use crate::dispatch::proposal::Reason;
use crate::dispatch::select::failed_batches::{PARTS, parts};
use crate::dispatch::select::runs::{HeldSettlement, Outcome, Run};
use crate::dispatch::table::Leases;
use crate::dispatch::table::record::Lease;
use crate::dispatch::verdict::{End, Isolate, Next, Verdict};
use crate::ids::{Seq, SessionId};
use crate::options::OnFailure;
use crate::state::State;

/// A number of parts with which each message is a part of its own.
const SINGLES: usize = usize::MAX;

/// Whether a settlement may take effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunTurn {
    /// It may. This is also the answer for a lease that is stale or in no run.
    Now,
    /// An earlier message of its run has no outcome yet. See [`Dispatch::hold_settlement`].
    Early,
    /// An earlier message of its run has failed, so the lease was released instead.
    Released,
}

impl Run {
    /// Returns its first lease that has no outcome, with its counter.
    fn first_undecided<'a>(&mut self, leases: &'a Leases) -> Option<(u64, &'a Lease)> {
        while let Some(&counter) = self.undecided.front() {
            if let Some(lease) = leases.get(counter).filter(|lease| !lease.is_settling()) {
                return Some((counter, lease));
            }
            self.undecided.pop_front();
        }
        None
    }
}

impl Dispatch {
    /// Whether any subscription has asked for key runs. Until then every settlement may take effect
    /// at once.
    #[must_use]
    #[inline]
    pub fn has_runs(&self) -> bool {
        self.has_runs
    }

    /// Decides whether a settlement may take effect. Call it before the method that applies the
    /// outcome, and take the [due settlements](Dispatch::next_due_settlement) afterwards.
    pub fn turn_in_run(
        &mut self,
        state: &State,
        session: SessionId,
        id: LeaseId,
        outcome: Outcome,
    ) -> RunTurn {
        let Ok(counter) = self.leases.check(session, id) else { return RunTurn::Now };
        let turn = self.turn_of(counter, self.effect_of(state, id, outcome));
        if turn == RunTurn::Released {
            self.revoke_lease(counter, End::BehindFailure { is_nack: outcome == Outcome::Nack });
        }
        turn
    }

    /// Returns what an outcome amounts to for the message of a lease. In a queue that retries
    /// forever a reject is a nack, so it must not take effect before the earlier messages of its run.
    #[must_use]
    pub fn effect_of(&self, state: &State, id: LeaseId, outcome: Outcome) -> Outcome {
        let retries_forever = || {
            let queue = self.queue_of(id).and_then(|queue| state.queue(queue));
            queue.is_some_and(|queue| queue.on_failure() == OnFailure::RetryForever)
        };
        if outcome == Outcome::Reject && retries_forever() { Outcome::Nack } else { outcome }
    }

    /// Keeps an [early](RunTurn::Early) settlement until it is due, or its lease ends.
    pub fn hold_settlement(&mut self, settlement: HeldSettlement) {
        if let Ok((_, &Lease { group, seq, .. })) = self.leases.running(settlement.lease_id)
            && let Some((_, run)) = self.groups[&group].runs.containing(seq)
        {
            run.held.insert(seq, settlement);
        }
    }

    /// Whether [`Dispatch::next_due_settlement`] may return a settlement.
    #[must_use]
    #[inline]
    pub fn has_due_settlements(&self) -> bool {
        !self.leases.advanced_runs.is_empty()
    }

    /// Returns a held settlement whose turn has come. The caller must handle it like a new one
    /// before it asks again.
    pub fn next_due_settlement(&mut self) -> Option<HeldSettlement> {
        while let Some(&(group, key)) = self.leases.advanced_runs.first() {
            if let Some(run) = self.groups.get_mut(&group).and_then(|live| live.runs.get_mut(key))
                && let Some((_, lease)) = run.first_undecided(&self.leases)
                && let Some(settlement) = run.held.remove(&lease.seq)
            {
                return Some(settlement);
            }
            self.leases.advanced_runs.pop_first();
        }
        None
    }

    /// Returns the turn of a running lease that is about to end, and stops its run from growing.
    fn turn_of(&mut self, counter: u64, outcome: Outcome) -> RunTurn {
        let Lease { group, seq, .. } = self.leases[counter];
        let live = &mut self.groups[&group];
        let Some((key, run)) = live.runs.containing(seq) else { return RunTurn::Now };
        run.is_open = false;

        // Nothing can overtake a dead letter, so only the failures behind it are released. But a
        // restart undoes a postponed one, so no later message may store an attempt.
        let is_unwritten = |earlier: &Seq| *earlier < seq && live.leaving.contains(earlier);
        let is_behind_dead_letter = match outcome {
            Outcome::Nack if run.first_exhausted < seq => true,
            Outcome::Nack | Outcome::Snooze => run.postponed.iter().any(is_unwritten),
            Outcome::Ack | Outcome::Reject => false,
        };
        if run.first_returned < seq || is_behind_dead_letter {
            return RunTurn::Released;
        }
        if run.first_undecided(&self.leases).is_some_and(|(first, _)| first != counter) {
            return RunTurn::Early;
        }
        if !run.held.is_empty() {
            self.leases.advanced_runs.insert((group, key));
        }
        RunTurn::Now
    }

    /// Whether a lease that is about to end by a timeout or a crash follows others in its run.
    pub(super) fn is_behind_in_run(&mut self, counter: u64) -> bool {
        self.has_runs && self.turn_of(counter, Outcome::Nack) != RunTurn::Now
    }

    /// Applies the verdict on a running lease to the later messages of its run, if it is in one.
    pub(super) fn break_run(&mut self, counter: u64, verdict: Verdict) {
        if !self.has_runs {
            return;
        }
        match verdict.isolate {
            Isolate::RunInParts => self.split_run(counter, PARTS),
            Isolate::RunSingly => self.split_run(counter, SINGLES),
            Isolate::No | Isolate::LastAttempt(_) => {}
        }

        let Lease { group, seq, .. } = self.leases[counter];
        let Some((_, run)) = self.groups[&group].runs.containing(seq) else { return };
        let first = match verdict.next {
            Next::Requeue | Next::Retry { .. } => &mut run.first_returned,
            Next::DeadLetter(Reason::MaxDeliveries) | Next::Drop(Reason::MaxDeliveries) => {
                &mut run.first_exhausted
            }
            Next::DeadLetter(_) | Next::Drop(_) | Next::AwaitClaim { .. } => return,
        };
        *first = seq.min(*first);
        run.is_open = false;
    }

    /// Cuts the run of a lease into `count` parts, because any of its messages may have caused its
    /// failure. The first message is a part of its own. A run is cut only once.
    fn split_run(&mut self, counter: u64, count: usize) {
        let Lease { group, seq, .. } = self.leases[counter];
        let live = &mut self.groups[&group];
        let Some((key, run)) = live.runs.containing(seq) else { return };
        if std::mem::replace(&mut run.is_cut, true) {
            return;
        }

        // Each part that fails stalls its key for a backoff, so a part is not cut into parts again.
        let is_part = live.batches.run_ends.contains(&run.last);
        let part_count = if run.has_spare_attempts && !is_part { count } else { SINGLES };

        let first = live.keys.holder(key);
        let mut others = Vec::new();
        for lease in run.undecided.iter().filter_map(|counter| self.leases.get(*counter)) {
            if !lease.is_settling() && Some(lease.seq) != first {
                others.push(lease.seq);
            }
        }
        live.batches.run_ends.extend(first);
        live.batches.run_ends.extend(parts(&others, part_count).filter_map(<[_]>::last));
    }

    /// Whether the settlement of a lease is held. Its client no longer renews it.
    pub(crate) fn is_settlement_held(&mut self, counter: u64) -> bool {
        let Lease { group, seq, .. } = self.leases[counter];
        let run = self.groups[&group].runs.containing(seq);
        run.is_some_and(|(_, run)| run.held.contains_key(&seq))
    }
}
