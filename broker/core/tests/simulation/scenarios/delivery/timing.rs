//! Advances time to just before a deadline, exactly to it, or beyond it.

use qwerq_core::Proposal;
use qwerq_core::dispatch::Ending;

use super::{World, count};

impl World {
    pub(super) fn pass_time(&mut self) {
        let next = self.next_deadline();
        self.now = match self.dice.below(4) {
            0 => next.map_or(self.now, |at| at.max(self.now)),
            1 => next.map_or(self.now, |at| at.saturating_sub(1).max(self.now)),
            2 => self.now + self.dice.below(100),
            _ => self.now + self.dice.below(4_000),
        };
        if !self.dice.one_in(5) {
            self.tick();
        }
    }

    pub(super) fn tick(&mut self) {
        let mut given = self.dispatch.tick(&self.state, self.now);
        // A tick examines a bounded number of messages, and may propose nothing for them. The rest
        // follows at once.
        for _ in 0..if self.large || given.len() >= 1_000 { 1_000 } else { 0 } {
            if self.dispatch.next_deadline().is_none_or(|at| at > self.now) {
                break;
            }
            given.extend(self.dispatch.tick(&self.state, self.now));
        }

        trace!(self, "tick: {given:?}");
        let expected = self.model.tick(self.now);
        let is_retention = |proposal: &Proposal| {
            matches!(
                proposal,
                Proposal::Floor { .. } | Proposal::Remove { ending: Ending::MadeRoom, .. }
            )
        };
        let (retention, rest): (Vec<_>, Vec<_>) = given.into_iter().partition(is_retention);
        self.model.retain(self.now, &retention.iter().collect::<Vec<_>>());
        for proposal in &rest {
            match proposal {
                Proposal::AttemptEnded { .. } => self.covered.leases_expired += 1,
                Proposal::Settle { ending: Ending::Expired, .. } => self.covered.expired += 1,
                Proposal::Settle { .. } => self.covered.dropped += 1,
                Proposal::Remove { seqs, .. } => {
                    self.covered.expired_without_group += count(seqs.len())
                }
                Proposal::DeleteGroup { .. } => self.covered.groups_expired += 1,
                Proposal::DeadLetter(_)
                | Proposal::Leased(_)
                | Proposal::Floor { .. }
                | Proposal::FilterOut { .. }
                | Proposal::Reroute(_) => {}
            }
        }

        for proposal in &retention {
            match proposal {
                Proposal::Remove { seqs, .. } => {
                    self.covered.room_made_between += count(seqs.len())
                }
                _ => self.covered.room_made_below += 1,
            }
        }

        self.propose_all(rest, &expected);
        for proposal in retention {
            self.propose(proposal);
        }
        self.fall_due();
    }
}
