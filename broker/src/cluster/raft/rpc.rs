//! Transport-independent additions to Raft's RPCs: a commit index that is limited to what is
//! synced, the leader lease, and the rule that a node which has lost its log does not vote.

use std::sync::atomic::Ordering;

use openraft::AsyncRuntime;
use openraft::error::{Fatal, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};

use super::election_timeout::ElectionTimeout;
use super::lease::Lease;
use super::log::{Log, LogError, next};
use super::moment::Moment;
use super::record;
use super::types::Runtime;
use super::types::{LogId, Raft, Vote};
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
    Append(#[from] RaftError<u64>),
    #[error(transparent)]
    Raft(#[from] Fatal<u64>),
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

/// The commit index that a leader may announce: at most what it has synced itself. See `log.rs`.
pub(crate) fn committed<F: Files>(log: &Log<F>, commit: Option<LogId>) -> Option<LogId> {
    log.at_most_synced(commit)
}

/// Whether a request's entries follow `prev_log_id` without a gap. A leader that cannot read its
/// log may send a gap, and a follower that accepted it would lose entries (openraft issue 1795).
pub(crate) fn is_contiguous(request: &AppendEntriesRequest<Raft>) -> bool {
    let indexes = next(request.prev_log_id)..;
    request.entries.iter().zip(indexes).all(|(entry, index)| entry.log_id.index == index)
}

/// Extends the lease by a follower's answer to a request that was sent at `sent` in `term`.
pub(crate) fn appended(
    lease: &Lease,
    term: u64,
    follower: u64,
    sent: Moment,
    response: &AppendEntriesResponse<u64>,
) {
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        lease.answered(term, follower, sent);
    }
}

/// A request that only renews the lease. See `network/heartbeat.rs`.
pub(crate) fn heartbeat(vote: Vote) -> AppendEntriesRequest<Raft> {
    AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }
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
pub(crate) fn is_heartbeat(request: &AppendEntriesRequest<Raft>) -> bool {
    request.entries.is_empty() && request.prev_log_id.is_none() && request.leader_commit.is_none()
}

/// Handles AppendEntries from a leader that has announced `timeout`.
pub(crate) async fn append<F: Files>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    flags: &NodeFlags,
    request: AppendEntriesRequest<Raft>,
    timeout: ElectionTimeout,
) -> Result<AppendEntriesResponse<u64>, RpcError> {
    if !is_contiguous(&request) {
        return Err(RpcError::Gap);
    }
    let vote = request.vote;
    let commit = request.leader_commit;

    // openraft handles nothing during a sync, so a slow disk would let the lease expire.
    if is_heartbeat(&request) && flags.promise.renew(vote, timeout) {
        return Ok(AppendEntriesResponse::Success);
    }

    let append = flags.promise.begin_append();
    let response = raft.append_entries(request).await?;
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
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
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    request: VoteRequest<u64>,
) -> Result<VoteResponse<u64>, RpcError> {
    if rejoin::is_term_query(&request) {
        // A node that is catching up may have forgotten a later term.
        let silent = Vec::new();
        return if log.is_healing() {
            Err(RpcError::TermUnknown { silent })
        } else {
            Ok(not_granted(raft, log))
        };
    }

    let is_current = request.last_log_id >= log.last()
        && log.hard_state().vote.is_none_or(|own| request.vote >= own);
    if !is_current || !State::of(log, flags, lease).capabilities().votes {
        return Ok(not_granted(raft, log));
    }

    // A leader counts itself toward its quorum, so late answers must not revive its lease.
    lease.end_through(request.vote.leader_id.term - 1);
    let _ballot = flags.promise.begin_ballot();
    adopt_vote(raft, request.vote).await?;
    Ok(raft.vote(request).await?)
}

/// Makes openraft leave its leader and save `vote`, unless it has a higher or conflicting one. This
/// grants nothing: `Raft::vote` still compares the logs.
///
/// `Raft::vote` alone refuses every candidate during openraft's own leader lease, which cannot be
/// ended early. AppendEntries updates the vote without that check, and changes nothing else if its
/// previous entry lies beyond the end of the log.
pub(super) async fn adopt_vote(raft: &openraft::Raft<Raft>, vote: Vote) -> Result<(), RpcError> {
    let prev_log_id = Some(record::log_id(vote.leader_id.term, u64::MAX));
    raft.append_entries(AppendEntriesRequest { prev_log_id, ..heartbeat(vote) }).await?;
    Ok(())
}

/// Starts an election for a leadership transfer (TimeoutNow). The request may arrive late, when a
/// leader serves again. A candidate votes for itself, so the node first waits for that leader's
/// lease to end.
pub(crate) async fn elect(raft: &openraft::Raft<Raft>, flags: &NodeFlags) -> Result<(), RpcError> {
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
pub(super) async fn campaign(
    raft: &openraft::Raft<Raft>,
    flags: &NodeFlags,
) -> Result<(), Fatal<u64>> {
    let ballot = flags.promise.begin_ballot();
    raft.trigger().elect().await?;
    // openraft runs this after it has saved the vote.
    raft.external_request(move |_| drop(ballot));
    Ok(())
}

fn not_granted<F: Files>(raft: &openraft::Raft<Raft>, log: &Log<F>) -> VoteResponse<u64> {
    VoteResponse::new(raft.metrics().borrow().vote, log.last(), false)
}

#[cfg(test)]
mod tests {
    use openraft::{EntryPayload, Vote};

    use super::*;
    use crate::cluster::raft::record::log_id;
    use crate::cluster::raft::types::Entry;

    #[test]
    fn request_with_a_gap_in_its_entries_is_detected() {
        let request = |prev: Option<u64>, indexes: &[u64]| AppendEntriesRequest::<Raft> {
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
