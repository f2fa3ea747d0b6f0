//! The follower's side of the leader lease (`lease.rs`).
//!
//! By answering a leader, a node promises not to vote or campaign for the [`ElectionTimeout`] that
//! the leader has announced. The announcement is not stored, so a node that restarts assumes
//! [`ELECTION_MAX`]. A later answer never shortens a promise. Only the leader can end it early, by
//! resigning (`transfer.rs`).
//!
//! A request can wait inside openraft while the node decides to vote. Its answer would be a promise
//! that is already broken, so [`Append::accept`] withholds it. This relies on openraft handling
//! calls in order, and on all callers sharing one thread: do not await between checking the
//! promise, beginning a [`Ballot`] and calling openraft. tokio may yield before such a call is
//! queued, unless the call is `unconstrained`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::election_timeout::ElectionTimeout;
use super::hard_state::HardState;
use super::types::Vote;
use crate::limits::{ELECTION_MAX, LEADER_HEARTBEAT};
use crate::runtime::{now, since};

/// How long a node waits for the result of an election after it has saved its vote.
const RESULT_WAIT: Duration = LEADER_HEARTBEAT.saturating_mul(2);

/// The most that a slow disk adds to that wait.
const SYNC_WAIT_MAX: Duration = ELECTION_MAX.saturating_mul(3);

/// A node's promise to its leader. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(crate) struct Promise(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// The promise that covers all answers since startup.
    heard: Option<Promised>,
    /// The promise that covers earlier answers, if the node may have followed a leader until then.
    restarted: Option<Promised>,
    /// When this node last answered a leader.
    answered_at: Option<Instant>,
    /// The timeout that this leader has announced.
    leader_timeout: ElectionTimeout,
    /// The leader that openraft has accepted, unless a ballot has begun since.
    leader: Option<Vote>,
    /// No leader of this or an earlier term will serve again.
    released_through: u64,
    /// The number of ballots that have begun.
    ballots: u64,
    /// Until when the node waits for the result of its last ballot.
    result_due: Option<Instant>,
    /// The number of unfinished ballots and appends.
    unfinished: usize,
}

/// The extent of a promise.
#[derive(Debug, Clone, Copy)]
struct Promised {
    /// The highest term of a leader that may rely on it.
    term: u64,
    until: Instant,
}

impl Inner {
    fn binds(&self, promised: Option<Promised>) -> bool {
        promised.is_some_and(|it| it.term > self.released_through && now() < it.until)
    }

    fn renew(&mut self, leader: Vote, timeout: ElectionTimeout) {
        let now = now();
        let mut term = leader.leader_id.term;
        let mut until = now + timeout.duration();
        if let Some(earlier) = self.heard {
            term = term.max(earlier.term);
            until = until.max(earlier.until);
        }

        self.heard = Some(Promised { term, until });
        self.answered_at = Some(now);
        self.leader_timeout = timeout;
    }
}

impl Promise {
    /// Returns the promise of a node that starts now.
    pub(crate) fn at_startup(hard_state: &HardState) -> Promise {
        let followed =
            hard_state.vote.filter(|vote| vote.leader_id.voted_for != Some(hard_state.node_id));
        let until = now() + ELECTION_MAX;
        let restarted = followed.map(|vote| Promised { term: vote.leader_id.term, until });
        Promise(Arc::new(Mutex::new(Inner { restarted, ..Inner::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a leader's lease may depend on a recent answer of this node.
    pub(crate) fn has_recent_leader(&self) -> bool {
        let inner = self.lock();
        inner.binds(inner.heard)
    }

    /// Returns whether a leader's lease may depend on an answer from before this node's restart.
    pub(crate) fn is_starting(&self) -> bool {
        let inner = self.lock();
        inner.binds(inner.restarted)
    }

    /// Returns the time since this node last answered a leader.
    pub(crate) fn silence(&self) -> Option<Duration> {
        self.lock().answered_at.map(since)
    }

    /// Returns the time until all promises have expired, or `None` if they already have.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        let inner = self.lock();
        let until = inner.heard.iter().chain(&inner.restarted).map(|it| it.until).max()?;
        until.checked_duration_since(now())
    }

    /// Returns the election timeout of the last leader that this node has answered.
    pub(crate) fn leader_timeout(&self) -> ElectionTimeout {
        self.lock().leader_timeout
    }

    /// Returns whether this node has answered a leader of a term after `term`.
    pub(crate) fn has_followed_after(&self, term: u64) -> bool {
        self.lock().heard.is_some_and(|heard| heard.term > term)
    }

    /// Returns whether the node is saving a vote or a leader's entries, or has just voted. Another
    /// election would only disrupt the current one, however long the disk takes.
    pub(crate) fn is_busy(&self) -> bool {
        let inner = self.lock();
        inner.unfinished > 0 || inner.result_due.is_some_and(|due| now() < due)
    }

    /// Ends the promise to the leader of `term`, which has resigned. Later leaders keep theirs.
    pub(crate) fn release(&self, term: u64) {
        let mut inner = self.lock();
        inner.released_through = inner.released_through.max(term);
    }

    /// Renews the promise if this node already follows `leader`, and returns whether it does.
    pub(crate) fn renew(&self, leader: Vote, timeout: ElectionTimeout) -> bool {
        let mut inner = self.lock();
        let follows = inner.leader == Some(leader);
        if follows {
            inner.renew(leader, timeout);
        }
        follows
    }

    /// Call it right before passing a leader's request to openraft.
    pub(crate) fn begin_append(&self) -> Append<'_> {
        let mut inner = self.lock();
        inner.unfinished += 1;
        Append { promise: self, ballots: inner.ballots }
    }

    /// Call it right before telling openraft to vote or campaign.
    pub(crate) fn begin_ballot(&self) -> Ballot {
        let mut inner = self.lock();
        inner.unfinished += 1;
        inner.ballots += 1;
        inner.leader = None;
        Ballot { promise: self.clone(), began: now() }
    }
}

/// A leader's request that openraft is handling.
pub(crate) struct Append<'a> {
    promise: &'a Promise,
    ballots: u64,
}

impl Append<'_> {
    /// Makes the promise to a leader that openraft has accepted. Returns false if a ballot has
    /// begun meanwhile, in which case the leader must get no answer.
    #[must_use]
    pub(crate) fn accept(self, leader: Vote, timeout: ElectionTimeout) -> bool {
        let mut inner = self.promise.lock();
        let is_valid = inner.ballots == self.ballots;
        if is_valid {
            inner.leader = Some(leader);
            inner.renew(leader, timeout);
        }
        is_valid
    }
}

impl Drop for Append<'_> {
    fn drop(&mut self) {
        self.promise.lock().unfinished -= 1;
    }
}

/// A vote that is being saved, for this node or for another one.
pub(crate) struct Ballot {
    promise: Promise,
    began: Instant,
}

impl Drop for Ballot {
    fn drop(&mut self) {
        // The result also depends on the disks of other nodes, which may be as slow as ours.
        let sync_wait = (2 * since(self.began)).min(SYNC_WAIT_MAX);
        let due = now() + RESULT_WAIT + sync_wait;
        let mut inner = self.promise.lock();
        inner.unfinished -= 1;
        inner.result_due = Some(due);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_with_a_shorter_timeout_does_not_shorten_a_promise() {
        let mut inner = Inner::default();
        inner.renew(Vote::new_committed(3, 1), ElectionTimeout::MAX);
        let first = inner.heard.unwrap();

        inner.renew(Vote::new_committed(4, 2), ElectionTimeout::MIN);
        assert!(inner.heard.unwrap().until >= first.until);
    }

    #[test]
    fn a_node_that_has_begun_to_vote_does_not_answer_its_old_leader() {
        let promise = Promise::default();
        let leader = Vote::new_committed(3, 1);
        let timeout = ElectionTimeout::MAX;
        assert!(!promise.renew(leader, timeout), "openraft must accept a leader first");
        assert!(promise.begin_append().accept(leader, timeout));
        assert!(promise.renew(leader, timeout));

        let waiting = promise.begin_append();
        drop(promise.begin_ballot());
        assert!(!waiting.accept(leader, timeout));
        assert!(!promise.renew(leader, timeout));
    }
}
