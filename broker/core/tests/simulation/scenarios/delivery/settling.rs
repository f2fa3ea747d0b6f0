//! Consumers use their leases, and the resulting proposals become entries.

use qwerq_core::entry::{AttemptEnded, MESSAGES_PER_ENTRY_MAX, Settle};
use qwerq_core::{Body, LeaseId, Proposal, Rejection, SessionId};

use super::World;
use super::model::Expected;

impl World {
    /// Acks, nacks, snoozes, rejects, releases or extends a lease. It is usually a running one, and
    /// sometimes a stale or forged one.
    pub(super) fn use_lease(&mut self) {
        let anybody = self.any_session();
        let running = self.model.leases.iter().filter(|lease| !lease.settling);
        let mut ids: Vec<_> =
            running.map(|lease| (lease.owner.unwrap_or(anybody), lease.id)).collect();
        if self.dice.one_in(5) {
            ids = self.granted.iter().rev().take(60).copied().collect();
        }

        let Some(&(mut session, mut id)) = self.dice.pick(&ids) else { return };
        match self.dice.below(30) {
            0 => session = self.any_session(),
            1 => id.counter += 1,
            2 => id.secret ^= 1 << self.dice.below(64),
            3 => id.epoch += 1,
            _ => {}
        }

        match self.dice.below(24) {
            0..9 if self.large => {
                let mine: Vec<_> = ids.into_iter().filter(|(owner, _)| *owner == session).collect();
                let spare = self.dice.within(2, 9);
                for (_, id) in mine {
                    if !self.dice.one_in(spare) {
                        self.ack(session, id);
                    }
                }
            }
            0..9 => self.ack(session, id),
            9..14 => self.nack(session, id),
            23 => self.snooze(session, id),
            14..16 => self.reject(session, id),
            16..18 => self.release(session, id),
            18..20 => self.extend(session, id),
            20 => self.renew_in_transit(id.counter),
            _ => self.report_waiting(session, id),
        }
    }

    pub(super) fn ack(&mut self, session: SessionId, id: LeaseId) {
        let given = self.dispatch.ack(session, id);
        trace!(self, "{session:?} acks {id:?}: {given:?}");
        let expected = self.model.ack(session, id);
        self.covered.acked += u64::from(expected.is_some());
        self.covered.settled_by_anybody += u64::from(
            self.model.leases.iter().any(|lease| lease.id == id && lease.owner.is_none()),
        );
        self.stale_or(given.map(Some), expected.map(Some));
    }

    fn any_error_text(&mut self) -> &'static str {
        if self.dice.one_in(2) { "" } else { "out of stock" }
    }

    fn nack(&mut self, session: SessionId, id: LeaseId) {
        let delay_ms = match self.dice.below(4) {
            0 => Some(0),
            1 => Some(self.dice.below(3_000)),
            _ => None,
        };
        let error = self.any_error_text();
        let given = self.dispatch.nack(&self.state, self.now, session, id, delay_ms, error);
        trace!(self, "{session:?} nacks {id:?} with {delay_ms:?}: {given:?}");
        let expected = self.model.nack(self.now, session, id, delay_ms, error);
        self.covered.nacked += u64::from(expected.is_some());
        self.covered.dropped += u64::from(matches!(given, Ok(Proposal::Settle { .. })));
        self.stale_or(given.map(Some), expected.map(Some));
    }

    fn snooze(&mut self, session: SessionId, id: LeaseId) {
        let delay_ms = if self.dice.one_in(4) { 0 } else { self.dice.below(3_000) };
        let given = self.dispatch.snooze(&self.state, self.now, session, id, Some(delay_ms));
        trace!(self, "{session:?} snoozes {id:?} for {delay_ms}: {given:?}");
        let expected = self.model.snooze(self.now, session, id, delay_ms);
        self.covered.snoozed += u64::from(expected.is_some());
        self.stale_or(given.map(Some), expected.map(Some));
    }

    fn reject(&mut self, session: SessionId, id: LeaseId) {
        let error = self.any_error_text();
        let given = self.dispatch.reject(&self.state, self.now, session, id, error);
        trace!(self, "{session:?} rejects {id:?}: {given:?}");
        let expected = self.model.reject(self.now, session, id, error);
        self.covered.rejected += u64::from(expected.is_some());
        self.covered.dropped += u64::from(matches!(given, Ok(Proposal::Settle { .. })));
        self.covered.retried_for_ever +=
            u64::from(matches!(given, Ok(Proposal::AttemptEnded { .. })));
        self.stale_or(given.map(Some), expected.map(Some));
    }

    fn release(&mut self, session: SessionId, id: LeaseId) {
        let given = self.dispatch.release(session, id);
        trace!(self, "{session:?} releases {id:?}: {given:?}");
        let expected = self.model.release(session, id);
        self.stale_or(given.map(|()| None), expected.then_some(None));
        self.covered.released += u64::from(expected);
    }

    fn extend(&mut self, session: SessionId, id: LeaseId) {
        let length = if self.dice.one_in(2) { 0 } else { self.dice.within(1, 5_000) };
        let given = self.dispatch.extend(self.now, session, id, length);
        trace!(self, "{session:?} extends {id:?} by {length}: {given:?}");
        let expected = self.model.extend(self.now, session, id, length);
        self.stale_or(given.map(|()| None), expected.then_some(None));
        self.covered.extended += u64::from(expected);
    }

    fn renew_in_transit(&mut self, counter: u64) {
        trace!(self, "lease {counter} is in transit");
        let is_running = self.model.renew(self.now, counter);
        assert_eq!(self.dispatch.is_running(counter), is_running, "whether lease {counter} runs");
        self.dispatch.renew(self.now, counter);
        self.covered.renewed_in_transit += u64::from(is_running);
    }

    /// A client reports this message and the later ones of its subscription as not started. It
    /// releases most of the recalled messages.
    fn report_waiting(&mut self, session: SessionId, id: LeaseId) {
        let serial =
            self.model.leases.iter().find(|lease| lease.id == id).map(|lease| lease.serial);
        let later = self
            .model
            .leases
            .iter()
            .filter(|lease| Some(lease.serial) == serial && lease.id.counter > id.counter);
        let waiting: Vec<_> = [id].into_iter().chain(later.map(|lease| lease.id)).collect();
        let holder = self
            .model
            .subscriptions
            .iter()
            .find(|holder| Some(holder.serial) == serial && holder.key.session == session);
        let expected = holder
            .map_or(Some(Vec::new()), |holder| self.model.must_recall(self.now, holder, &waiting));
        let given = self.dispatch.recall(self.now, session, &waiting);
        trace!(self, "in {session:?} wait {waiting:?}: {given:?} are recalled");
        assert!(
            expected.as_ref().is_none_or(|expected| *expected == given),
            "the rules recall {expected:?}"
        );

        self.model.recalled(self.now, session, &given);
        for id in given {
            self.covered.recalled += 1;
            if !self.dice.one_in(5) {
                self.release(session, id);
            }
        }
    }

    /// Checks that dispatch accepts a lease exactly if the model does, and makes the same proposal.
    fn stale_or(
        &mut self,
        given: Result<Option<Proposal>, Rejection>,
        expected: Option<Option<Expected>>,
    ) {
        match (given, expected) {
            (Ok(Some(given)), Some(Some(expected))) => self.propose_all(vec![given], &[expected]),
            (Ok(None), Some(None)) => {}
            (Err(Rejection::StaleLease { .. }), None) => self.covered.stale += 1,
            (given, expected) => panic!("the lease gives {given:?}, and the rules {expected:?}"),
        }
    }

    /// Checks that dispatch has made each expected proposal exactly once, and writes the entries.
    pub(super) fn propose_all(&mut self, given: Vec<Proposal>, expected: &[Expected]) {
        let mut left: Vec<_> = given.iter().collect();
        for expected in expected {
            let at = left.iter().position(|given| expected.accepts(given));
            let at =
                at.unwrap_or_else(|| panic!("the rules ask for {expected:?}, proposed: {given:?}"));
            left.swap_remove(at);
        }

        assert!(left.is_empty(), "nobody asked for {left:?}; by the rules: {expected:?}");
        let mut dead_letters = Vec::new();
        for proposal in given {
            match proposal {
                Proposal::DeadLetter(dead_letter) => dead_letters.push(*dead_letter),
                other => self.propose(other),
            }
        }
        self.dead_letter(dead_letters);
    }

    /// Makes an entry of a proposal, or adds it to the last one of the batch.
    pub(super) fn propose(&mut self, proposal: Proposal) {
        match (proposal, self.log.batch.last_mut().map(|waiting| &mut waiting.body)) {
            (Proposal::Settle { group, seq, .. }, Some(Body::Settle(settle)))
                if (settle.queue, settle.group) == (group.queue, group.group)
                    && settle.seqs.len() < MESSAGES_PER_ENTRY_MAX =>
            {
                settle.seqs.push(seq);
            }
            (Proposal::AttemptEnded { group, ended }, Some(Body::AttemptEnded(attempt)))
                if (attempt.queue, attempt.group) == (group.queue, group.group) =>
            {
                attempt.ended.push(ended);
            }
            (Proposal::Settle { group, seq, .. }, _) => {
                self.enter(Body::Settle(Settle {
                    queue: group.queue,
                    group: group.group,
                    seqs: vec![seq],
                }));
            }
            (Proposal::AttemptEnded { group, ended }, _) => {
                self.enter(Body::AttemptEnded(AttemptEnded {
                    queue: group.queue,
                    group: group.group,
                    ended: vec![ended],
                }));
            }
            (Proposal::Remove { queue, seqs, .. }, _) => self.enter(Body::Removed { queue, seqs }),
            (Proposal::FilterOut { .. } | Proposal::Reroute(_), _) => {
                unreachable!("`rules/filters.rs` simulates filters")
            }
            (Proposal::Leased(_), _) => unreachable!("`receipts/` simulates receipts"),
            (Proposal::Floor { queue, to }, _) => self.enter(Body::Floor { queue, to }),
            (Proposal::DeleteGroup { group }, _) => {
                self.enter(Body::GroupDeleted { queue: group.queue, group: group.group })
            }
            (Proposal::DeadLetter(dead_letter), _) => self.dead_letter(vec![*dead_letter]),
        }
    }
}
