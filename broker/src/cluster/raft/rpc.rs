//! Transport-independent additions to Raft's RPCs: the leader lease, and the rule that a node which
//! has lost its log does not vote.

use std::sync::atomic::Ordering;

use openraft::AsyncRuntime;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::AppendError;
use tokio::task::coop::unconstrained;

use super::election_timeout::ElectionTimeout;
use super::lease::Lease;
use super::log::{Log, LogError, next};
use super::moment::Moment;
use super::record;
use super::types::{
    AppendRequest, AppendResponse, LogId, Raft, RaftHandle, Runtime, Vote, VoteRequest,
    VoteResponse, vote_for_nobody,
};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::healing;
use crate::cluster::membership::rejoin;
use crate::cluster::state::State;
use crate::files::Files;
use crate::limits::{ELECTION_MIN, LEADER_HEARTBEAT};
use crate::runtime::now;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RpcError {
    #[error(transparent)]
    Append(#[from] RaftError<Raft>),
    #[error(transparent)]
    Raft(#[from] Fatal<Raft>),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("the entries are not contiguous with the previous log entry")]
    Gap,
    #[error("not requesting votes, because this node has an active leader or has just started")]
    Following,
    #[error("this node began to vote while it handled the request")]
    Voted,
    /// The node is empty, and too few voters have reported their term.
    #[error(
        "this node has no data and cannot follow a leader until a majority of its peers respond; \
         no response from {silent:?}"
    )]
    TermUnknown { silent: Vec<u64> },
}

/// Whether a request's entries follow `prev_log_id` without a gap. A leader that cannot read its
/// log may send a gap, and a follower that accepted it would lose entries (openraft issue 1795).
pub(crate) fn is_contiguous(request: &AppendRequest) -> bool {
    let indexes = next(request.prev_log_id)..;
    request.entries.iter().zip(indexes).all(|(entry, index)| entry.log_id.index == index)
}

/// Extends the lease by a follower's answer to a request that was sent at `sent` in `term`.
pub(crate) fn appended(
    lease: &Lease,
    term: u64,
    follower: u64,
    sent: Moment,
    response: AppendResponse,
) {
    if !matches!(response, AppendResponse::HigherVote(_)) {
        lease.answered(term, follower, sent);
    }
}

/// A request that only renews the lease. See `network/heartbeat.rs`.
pub(crate) fn heartbeat(vote: Vote) -> AppendRequest {
    AppendRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }
}

/// Returns the vote that this node's heartbeats carry, or `None` if it does not lead, has resigned,
/// or has paused its heartbeats.
pub(crate) fn heartbeat_vote<F: Files>(log: &Log<F>, lease: &Lease) -> Option<Vote> {
    let hard_state = log.hard_state();
    let vote = hard_state.vote?;
    let is_elected = vote.committed && vote.leader_id.voted_for == Some(hard_state.node_id);
    let is_silent = lease.has_ended(vote.leader_id.term) || lease.is_renewal_paused();
    (is_elected && !is_silent).then_some(vote)
}

/// Whether a request is a [`heartbeat`].
pub(crate) fn is_heartbeat(request: &AppendRequest) -> bool {
    request.entries.is_empty() && request.prev_log_id.is_none() && request.leader_commit.is_none()
}

/// Handles AppendEntries from a leader that has announced `timeout`. The first poll passes the
/// request to openraft, so the caller may begin the next request without awaiting this one.
pub(crate) async fn append<F: Files>(
    raft: &RaftHandle,
    log: &Log<F>,
    flags: &NodeFlags,
    request: AppendRequest,
    timeout: ElectionTimeout,
) -> Result<AppendResponse, RpcError> {
    if !is_contiguous(&request) {
        return Err(RpcError::Gap);
    }
    let vote = request.vote;
    let commit = request.leader_commit;

    // openraft handles nothing during a purge, so a slow disk would let the lease expire.
    if is_heartbeat(&request) && flags.promise.renew(vote, timeout) {
        return Ok(AppendResponse::Success);
    }

    let append = flags.promise.begin_append();
    let response = match unconstrained(raft.append_entries(request)).await? {
        Ok(_) => AppendResponse::Success,
        Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
        Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
    };
    if !matches!(response, AppendResponse::HigherVote(_)) {
        if !append.accept(vote, timeout) {
            return Err(RpcError::Voted);
        }
        if let Some(commit) = commit {
            flags.announce(commit.index + 1);
            // A new leader knows the whole commit index only after it has committed an entry of its
            // own term.
            if commit.leader_id.term == vote.leader_id.term {
                flags
                    .readiness
                    .note_commit_index(commit.index + 1, flags.applied.load(Ordering::Acquire));
            }
        }
        // A deposed leader does not get here: its commit index may be too low.
        healing::note_commit_index(log, vote, commit).await?;
    }
    Ok(response)
}

/// Whether this node would vote for `candidate`, whose log ends with `last`.
pub(crate) fn pre_vote<F: Files>(
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    candidate: u64,
    last: Option<LogId>,
) -> bool {
    let is_free = State::of(log, flags, lease).capabilities().votes && !flags.promise.is_busy();
    let would_vote = is_free && last >= log.last();
    if would_vote && candidate < log.hard_state().node_id {
        flags.rivals.note_preferred();
    }
    would_vote
}

/// Handles RequestVote.
pub(crate) async fn vote<F: Files>(
    raft: &RaftHandle,
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    request: VoteRequest,
) -> Result<VoteResponse, RpcError> {
    if rejoin::is_term_query(&request) {
        // A node that is catching up may have forgotten a later term.
        let silent = Vec::new();
        return if log.is_healing() {
            Err(RpcError::TermUnknown { silent })
        } else {
            Ok(not_granted(log))
        };
    }

    let is_current = request.last_log_id >= log.last()
        && log.hard_state().vote.is_none_or(|own| request.vote >= own);
    if !is_current || !State::of(log, flags, lease).capabilities().votes {
        return Ok(not_granted(log));
    }

    // A leader counts itself toward its quorum, so late answers must not revive its lease.
    lease.end_through(request.vote.leader_id.term - 1);
    let _ballot = flags.promise.begin_ballot();
    adopt_vote(raft, log, request.vote).await?;
    Ok(raft.vote(VoteRequest::new(request.vote, request.last_log_id)).await?)
}

/// Makes openraft leave its leader and save `vote`, unless it has a higher or conflicting one. This
/// grants nothing: the answer is dropped, and the candidate's own request still compares the logs.
///
/// openraft refuses every candidate during its own leader lease, which never expires, unless the
/// request names the leader that has stepped down. With the greatest log id, a leader steps down
/// even if it has appended entries since its lease was ended.
pub(super) async fn adopt_vote<F: Files>(
    raft: &RaftHandle,
    log: &Log<F>,
    vote: Vote,
) -> Result<(), RpcError> {
    let request = VoteRequest {
        vote,
        last_log_id: Some(record::log_id(u64::MAX, u64::MAX)),
        leadership_transfer_from: log.hard_state().vote.map(|own| Vote { committed: true, ..own }),
    };
    unconstrained(raft.vote(request)).await?;
    Ok(())
}

/// Starts an election for a leadership transfer (TimeoutNow). The request may arrive late, when a
/// leader serves again. A candidate votes for itself, so the node first waits for that leader's
/// lease to end.
pub(crate) async fn elect(raft: &RaftHandle, flags: &NodeFlags) -> Result<(), RpcError> {
    // The leader's last heartbeat may have arrived late, too.
    let until = now() + ELECTION_MIN;
    while flags.promise.has_recent_leader() || flags.promise.is_starting() {
        if now() >= until {
            return Err(RpcError::Following);
        }
        Runtime::sleep(LEADER_HEARTBEAT / 3).await;
    }
    Ok(campaign(raft, flags).await?)
}

/// Starts an election. The caller has just checked that no promise binds this node.
pub(super) async fn campaign(raft: &RaftHandle, flags: &NodeFlags) -> Result<(), Fatal<Raft>> {
    let ballot = flags.promise.begin_ballot();
    unconstrained(raft.trigger().elect(false)).await?;
    // openraft runs this after it has saved the vote.
    raft.external_request(move |_| drop(ballot)).await
}

fn not_granted<F: Files>(log: &Log<F>) -> VoteResponse {
    VoteResponse::new(log.hard_state().vote.unwrap_or(vote_for_nobody(0)), log.last(), false)
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::cluster::raft::record::log_id;
    use crate::cluster::raft::types::Entry;

    #[test]
    fn request_with_a_gap_in_its_entries_is_detected() {
        let request = |prev: Option<u64>, indexes: &[u64]| AppendRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: prev.map(|index| log_id(2, index + 1)),
            entries: indexes
                .iter()
                .map(|index| Entry { log_id: log_id(3, index + 1), payload: EntryPayload::Blank })
                .collect(),
            leader_commit: None,
        };
        assert!(is_contiguous(&request(None, &[])));
        assert!(is_contiguous(&request(None, &[0, 1])));
        assert!(is_contiguous(&request(Some(6), &[7, 8, 9])));
        // The entries for a lagging node, sent as if they began the log.
        assert!(!is_contiguous(&request(None, &[7, 8, 9])));
        assert!(!is_contiguous(&request(Some(6), &[8, 9])));
        assert!(!is_contiguous(&request(Some(6), &[7, 9])));
        assert!(!is_contiguous(&request(Some(6), &[6, 7])));
    }
}
