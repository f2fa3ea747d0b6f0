//! The follower's side of the leader lease (`lease.rs`).
//!
//! By answering a leader, a node promises not to vote or campaign for [`ELECTION_MAX`]. Only that
//! leader can end the promise early, by resigning (`transfer.rs`).
//!
//! A request can wait inside openraft while the node decides to vote. Its answer would be a promise
//! that is already broken, so [`Append::accept`] withholds it. This relies on openraft handling
//! calls in order, and on all callers sharing one thread: do not await between checking the
//! promise, beginning a [`Ballot`] and calling openraft.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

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
    /// The highest term of a leader that this node has answered, and the time of the last answer.
    heard: Option<(u64, Instant)>,
    /// The node's term and the time at startup, if it may have followed a leader until then.
    restarted: Option<(u64, Instant)>,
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

impl Inner {
    fn binds(&self, promised: Option<(u64, Instant)>) -> bool {
        promised.is_some_and(|(term, at)| term > self.released_through && since(at) < ELECTION_MAX)
    }

    fn renew(&mut self, leader: Vote) {
        let known = self.heard.map_or(0, |(term, _)| term);
        self.heard = Some((leader.leader_id.term.max(known), now()));
    }
}

impl Promise {
    /// Returns the promise of a node that starts now.
    pub(crate) fn at_startup(hard_state: &HardState) -> Promise {
        let followed =
            hard_state.vote.filter(|vote| vote.leader_id.voted_for != Some(hard_state.node_id));
        let restarted = followed.map(|vote| (vote.leader_id.term, now()));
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
        self.lock().heard.map(|(_, at)| since(at))
    }

    /// Returns whether this node has answered a leader of a term after `term`.
    pub(crate) fn has_followed_after(&self, term: u64) -> bool {
        self.lock().heard.is_some_and(|(heard, _)| heard > term)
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
    pub(crate) fn renew(&self, leader: Vote) -> bool {
        let mut inner = self.lock();
        let follows = inner.leader == Some(leader);
        if follows {
            inner.renew(leader);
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
    pub(crate) fn accept(self, leader: Vote) -> bool {
        let mut inner = self.promise.lock();
        let is_valid = inner.ballots == self.ballots;
        if is_valid {
            inner.leader = Some(leader);
            inner.renew(leader);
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
    fn a_node_that_has_begun_to_vote_does_not_answer_its_old_leader() {
        let promise = Promise::default();
        let leader = Vote::new_committed(3, 1);
        assert!(!promise.renew(leader), "openraft must accept a leader first");
        assert!(promise.begin_append().accept(leader));
        assert!(promise.renew(leader));

        let waiting = promise.begin_append();
        drop(promise.begin_ballot());
        assert!(!waiting.accept(leader));
        assert!(!promise.renew(leader));
    }
}
