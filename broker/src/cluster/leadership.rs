//! Decides when a shard starts and stops serving as the leader. `shard/replication/` applies these
//! rules.

use std::time::{Duration, Instant};

use crate::limits::{PROPOSAL_TIMEOUT, QUORUM_TIMEOUT};

/// The state of a shard's leadership.
#[derive(Debug)]
pub(crate) struct Leadership {
    /// The term in which the shard serves.
    serving: Option<u64>,
    /// The serial number of the last proposal. It begins at random, so that proposals from before a
    /// restart do not match.
    serial: u64,
    /// The proposed Epoch entry that will begin a leadership.
    asked: Option<Asked>,
}

#[derive(Debug, Clone, Copy)]
struct Asked {
    term: u64,
    serial: u64,
    at: Instant,
    /// When to propose again. It doubles each time, so that a slow commit finishes in the end.
    timeout: Duration,
}

/// The effect of an applied entry that the shard's current turn has not proposed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeadershipChange {
    /// The leadership does not change.
    None,
    /// The leadership of this term begins.
    Begins(u64),
    /// The leadership ends, because another leader has written.
    Ends,
}

impl Leadership {
    pub(crate) fn new(serial: u64) -> Leadership {
        Leadership { serving: None, serial, asked: None }
    }

    /// The term in which the shard serves.
    pub(crate) fn serving(&self) -> Option<u64> {
        self.serving
    }

    /// Returns the serial number for the next proposal.
    pub(crate) fn number(&mut self) -> u64 {
        self.serial = self.serial.wrapping_add(1);
        self.serial
    }

    /// The term and serial number for the Epoch entry that begins a leadership, if one is to be
    /// proposed now. `term` is the term in which this node leads and holds the lease.
    pub(crate) fn seeks(&mut self, term: Option<u64>, now: Instant) -> Option<(u64, u64)> {
        let term = term.filter(|_| self.serving.is_none())?;
        let earlier = self.asked.filter(|asked| asked.term == term);
        if earlier.is_some_and(|asked| now.saturating_duration_since(asked.at) < asked.timeout) {
            return None;
        }
        let serial = self.number();
        let timeout =
            earlier.map_or(QUORUM_TIMEOUT, |asked| PROPOSAL_TIMEOUT.min(2 * asked.timeout));
        self.asked = Some(Asked { term, serial, at: now, timeout });
        Some((term, serial))
    }

    /// Whether a turn that was admitted in the term `admitted` is valid as an entry of `term`. Raft
    /// may append it in a later term of the same node, when the state has changed.
    pub(crate) fn counts(admitted: u64, term: u64) -> bool {
        admitted == term
    }

    /// Returns the effect of an applied turn. `leads` is the term in which this node leads, if any.
    pub(crate) fn applied(&self, serial: u64, leads: Option<u64>) -> LeadershipChange {
        match self.asked {
            _ if self.serving.is_some() => LeadershipChange::Ends,
            Some(asked) if asked.serial == serial && leads == Some(asked.term) => {
                LeadershipChange::Begins(asked.term)
            }
            _ => LeadershipChange::None,
        }
    }

    /// The leadership of `term` begins.
    pub(crate) fn begin(&mut self, term: u64) {
        self.asked = None;
        self.serving = Some(term);
    }

    /// The leadership ends.
    pub(crate) fn end(&mut self) {
        self.asked = None;
        self.serving = None;
    }

    /// Whether a leader keeps waiting for a proposal that it made at `since`. It waits longer while
    /// a quorum follows it, because a large proposal may be on a slow link.
    pub(crate) fn waits(
        &self,
        since: Instant,
        now: Instant,
        raft_term: Option<u64>,
        is_followed: bool,
    ) -> bool {
        let timeout = if is_followed { PROPOSAL_TIMEOUT } else { QUORUM_TIMEOUT };
        raft_term == self.serving && now.saturating_duration_since(since) < timeout
    }
}

/// How often an elected node that does not serve yet checks its lease.
pub(crate) const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_counts_only_in_the_term_that_it_was_admitted_in() {
        assert!(Leadership::counts(3, 3));
        assert!(!Leadership::counts(3, 5));
    }

    #[test]
    fn leadership_begins_with_own_epoch_and_ends_with_another_leaders_turn() {
        let mut leadership = Leadership::new(u64::MAX);
        let now = Instant::now();
        let (term, serial) = leadership.seeks(Some(4), now).expect("it leads and does not serve");
        assert_eq!(term, 4);
        assert_eq!(
            leadership.applied(serial.wrapping_add(1), Some(4)),
            LeadershipChange::None,
            "somebody else's"
        );
        assert_eq!(
            leadership.applied(serial, Some(6)),
            LeadershipChange::None,
            "won again in the meantime"
        );
        assert_eq!(
            leadership.applied(serial, None),
            LeadershipChange::None,
            "lost in the meantime"
        );
        assert_eq!(leadership.applied(serial, Some(4)), LeadershipChange::Begins(4));

        leadership.begin(4);
        assert_eq!(leadership.serving(), Some(4));
        assert_eq!(leadership.applied(serial, Some(4)), LeadershipChange::Ends);
        leadership.end();
        assert_eq!(leadership.serving(), None);
    }

    #[test]
    fn epoch_is_proposed_again_only_after_a_timeout_or_in_a_new_term() {
        let mut leadership = Leadership::new(0);
        let now = Instant::now();
        assert_eq!(leadership.seeks(None, now), None);
        assert!(leadership.seeks(Some(1), now).is_some());
        assert_eq!(leadership.seeks(Some(1), now), None);
        assert!(leadership.seeks(Some(1), now + QUORUM_TIMEOUT).is_some());
        assert!(leadership.seeks(Some(2), now + QUORUM_TIMEOUT).is_some());
        leadership.begin(2);
        assert_eq!(leadership.seeks(Some(2), now + 2 * QUORUM_TIMEOUT), None);
    }

    #[test]
    fn a_leader_waits_for_its_proposal_only_while_raft_leads_in_its_term() {
        let mut leadership = Leadership::new(0);
        leadership.begin(2);
        let now = Instant::now();
        assert!(leadership.waits(now, now, Some(2), false));
        assert!(!leadership.waits(now, now + QUORUM_TIMEOUT, Some(2), false));
        assert!(leadership.waits(now, now + QUORUM_TIMEOUT, Some(2), true));
        assert!(!leadership.waits(now, now + PROPOSAL_TIMEOUT, Some(2), true));
        assert!(!leadership.waits(now, now, Some(3), true));
        assert!(!leadership.waits(now, now, None, true));
    }
}
