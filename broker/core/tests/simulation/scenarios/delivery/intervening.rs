//! An operator retries, rejects or drops one message: a leased one, one that has failed, or any
//! position.

use qwerq_core::dispatch::{Inapplicable, Intervention};

use super::World;
use crate::harness::Scenario;

impl World {
    pub(super) fn intervene(&mut self) {
        if !self.dice.one_in(25) {
            return;
        }
        // The shard commits before and after an intervention. Only a settling lease is also tried
        // without that, and must be refused.
        let settling: Vec<_> = self
            .model
            .leases
            .iter()
            .filter(|lease| lease.settling)
            .map(|lease| (lease.group, lease.seq))
            .collect();
        if let Some(&(key, seq)) = self.dice.pick(&settling) {
            assert_eq!(
                self.dispatch.intervene(&self.state, self.now, key, seq, Intervention::Drop),
                Err(Inapplicable::Settling)
            );
        }

        self.commit();
        let Some(key) = self.any_group() else { return };
        self.model.check_holdings(&self.dispatch, key);
        let seqs: Vec<_> = match self.dice.below(3) {
            0 => self
                .model
                .leases
                .iter()
                .filter(|lease| lease.group == key)
                .map(|lease| lease.seq)
                .collect(),
            1 => self.model.group(key).expect("just picked").attempts.keys().copied().collect(),
            _ => Vec::new(),
        };
        let any = self.dice.within(0, self.model.queues[&key.queue].next_seq);
        let seq = self.dice.pick(&seqs).copied().unwrap_or(any);
        let asked = *self
            .dice
            .pick(&[
                Intervention::Retry,
                Intervention::Reject("wrong customer"),
                Intervention::Drop,
            ])
            .expect("three");
        let is_leased = self.model.is_leased(key, seq);
        let given = self.dispatch.intervene(&self.state, self.now, key, seq, asked);
        trace!(self, "an operator asks {asked:?} of {seq} of {key:?}: {given:?}");
        match (given, self.model.intervene(self.now, key, seq, asked)) {
            (Ok(given), Ok(expected)) => {
                self.covered.holders_passed_over +=
                    u64::from(self.model.pass_over_holder(&self.dispatch, self.now, key, seq));
                *match asked {
                    Intervention::Retry if is_leased => &mut self.covered.retried_in_flight,
                    Intervention::Retry => &mut self.covered.retried_early,
                    Intervention::Reject(_) => &mut self.covered.rejected_by_operator,
                    Intervention::Drop => &mut self.covered.dropped_by_operator,
                } += 1;
                self.propose_all(vec![given], &[expected]);
                if self.dice.one_in(10) { self.crash() } else { self.commit() }
            }
            (given, expected) => {
                assert_eq!(given.err(), expected.err(), "why {asked:?} does not apply")
            }
        }
    }
}
