//! Plays the shard: runs the timers, sends deliveries and notices, and turns proposals into entries.

use qwerq_core::dispatch::{DeadLetter, GroupKey, HeldSettlement, Outcome, Reason, RunTurn};
use qwerq_core::entry::{AttemptEnded, Cause, Settle};
use qwerq_core::{Body, Dispatch, Entry, Proposal, State};

use super::{GROUPS, World};
use crate::harness::{Log, Record, Scenario, encode};

impl World {
    /// Runs the timers, and delivers all that the workers can take.
    pub(super) fn turn(&mut self) {
        self.write_postponed();
        let proposals = self.dispatch.tick(&self.state, self.now);
        self.blame_timeouts(&proposals);
        self.propose(proposals);
        self.settle_held();
        for entry in self.dispatch.take_claimable(self.now) {
            self.log.batch.push(encode(self.now, Body::Claimable(entry)));
        }

        while let Some(delivery) =
            self.dispatch.next_delivery(&self.state, self.now, &mut |_, _| true)
        {
            self.receive(delivery);
        }
        self.dispatch.take_blocked();
        for notice in self.dispatch.take_notices() {
            self.receive_notice(notice);
        }
        self.dispatch.check_invariants(&self.state);
    }

    /// Blames the messages whose leases a tick has ended. Each lease must have lasted long enough.
    fn blame_timeouts(&mut self, proposals: &[Proposal]) {
        for proposal in proposals {
            let (key, seq) = match proposal {
                Proposal::AttemptEnded { group, ended } => {
                    assert_ne!(ended.cause, Cause::Disconnected, "a timer blames a connection");
                    (*group, ended.seq)
                }
                Proposal::DeadLetter(dead_letter) => (group_of(dead_letter), dead_letter.seq),
                _ => continue,
            };
            let holding = self.dispatch.holding(key, seq).expect("only a lease times out");
            assert!(self.now >= holding.since + self.deployment.lease_ms, "{seq} times out early");
            self.ledger.blame(key, seq);
        }
    }

    /// Applies a worker's settlement, in the order of its key run. Returns whether it took effect.
    pub(super) fn settle(&mut self, settlement: HeldSettlement) -> bool {
        let HeldSettlement { session, lease_id: id, outcome, delay_ms, .. } = settlement;
        match self.dispatch.turn_in_run(&self.state, session, id, outcome) {
            RunTurn::Now => {}
            RunTurn::Early => {
                self.dispatch.hold_settlement(settlement);
                return false;
            }
            RunTurn::Released => return false,
        }

        let World { dispatch, state, now, .. } = self;
        let proposal = match outcome {
            Outcome::Ack => dispatch.ack(session, id),
            Outcome::Nack => dispatch.nack(state, *now, session, id, delay_ms, ""),
            Outcome::Snooze => dispatch.snooze(state, *now, session, id, delay_ms),
            Outcome::Reject => dispatch.reject(state, *now, session, id, "it is invalid"),
        };
        let is_applied = proposal.is_ok();
        self.propose(proposal);
        is_applied
    }

    pub(super) fn settle_held(&mut self) {
        while let Some(settlement) = self.dispatch.next_due_settlement() {
            self.settle(settlement);
        }
    }

    pub(super) fn propose(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        for proposal in proposals {
            let body = match proposal {
                Proposal::Settle { group: GroupKey { queue, group }, seq, .. } => {
                    Body::Settle(Settle { queue, group, seqs: vec![seq] })
                }
                Proposal::AttemptEnded { group: key @ GroupKey { queue, group }, ended } => {
                    self.ledger.check_attempts(key, ended.seq, ended.attempts);
                    Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] })
                }
                Proposal::DeadLetter(dead_letter) => {
                    self.check_dead_letter(&dead_letter);
                    if self.is_disk_full {
                        self.dispatch.postpone(&dead_letter, true);
                        self.postponed.push_back(*dead_letter);
                        continue;
                    }
                    settlement_of(&dead_letter)
                }
                Proposal::Remove { queue, seqs, .. } => Body::Removed { queue, seqs },
                Proposal::Floor { queue, to } => Body::Floor { queue, to },
                other => panic!("unexpected {other:?}"),
            };
            self.log.batch.push(encode(self.now, body));
        }
    }

    fn check_dead_letter(&mut self, dead_letter: &DeadLetter) {
        let DeadLetter { seq, attempts, reason, .. } = *dead_letter;
        let key = group_of(dead_letter);
        self.ledger.check_attempts(key, seq, attempts);
        if reason == Reason::MaxDeliveries {
            assert!(attempts >= self.queue(key).options.max_deliveries, "{seq} has attempts left");
            self.ledger.note("a message runs out of attempts", true);
        }
    }

    fn write_postponed(&mut self) {
        while let Some(dead_letter) = self.postponed.pop_front_if(|_| !self.is_disk_full) {
            if self.dispatch.is_postponed(&dead_letter) {
                self.log.batch.push(encode(self.now, settlement_of(&dead_letter)));
            }
        }
    }

    pub(super) fn commit_alone(&mut self, body: Body) {
        self.log.batch.push(encode(self.now, body));
        self.commit();
    }
}

fn group_of(dead_letter: &DeadLetter) -> GroupKey {
    GROUPS[dead_letter.queue.0 as usize]
}

/// Returns the entry that stands in for the move of a dead letter, which nobody reads here.
fn settlement_of(dead_letter: &DeadLetter) -> Body {
    let GroupKey { queue, group } = group_of(dead_letter);
    Body::Settle(Settle { queue, group, seqs: vec![dead_letter.seq] })
}

impl Scenario for World {
    type Written = Record;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Record>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, _: Record) {
        let applied = self.state.apply(entry);
        self.dispatch.applied(&self.state, self.now, &applied);
    }

    fn before_crash(&mut self) {
        let count = self.index_below(self.log.batch.len() + 1);
        let durable = self.log.batch.drain(..count).collect();
        self.apply_batch(durable);
    }

    fn check_recovered(&mut self) {
        for key in GROUPS {
            for (seq, attempt) in self.queue(key).groups()[&key.group].attempts() {
                self.ledger.check_attempts(key, *seq, attempt.ended);
            }
        }
    }

    /// Most workers survive the broker, and reconnect.
    fn restart(&mut self) {
        self.dispatch = Dispatch::new(&State::default(), 1);
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);
        self.postponed.clear();
        self.ledger.restart();

        for worker in 0..self.workers.len() {
            if self.dice.one_in(4) {
                self.workers[worker].forget_messages();
            }
            self.connect(worker);
        }
    }
}
