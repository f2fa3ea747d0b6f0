//! Transport-independent additions to Raft's RPCs: a commit index that is limited to what is
//! synced, the leader lease, and the rule that a node which has lost its log does not vote.

use openraft::AsyncRuntime;
use openraft::error::{Fatal, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};

use super::lease::Lease;
use super::log::{Log, LogError, next};
use super::moment::Moment;
use super::types::Runtime;
use super::types::{LogId, Raft};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::healing;
use crate::cluster::membership::rejoin;
use crate::cluster::raft::election;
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
    /// The node is empty, and too few voters have told it their term.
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
pub(crate) fn is_whole(request: &AppendEntriesRequest<Raft>) -> bool {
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

/// Handles AppendEntries.
pub(crate) async fn append<F: Files>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    flags: &NodeFlags,
    request: AppendEntriesRequest<Raft>,
) -> Result<AppendEntriesResponse<u64>, RpcError> {
    if !is_whole(&request) {
        return Err(RpcError::Gap);
    }
    let (vote, commit) = (request.vote, request.leader_commit);
    let response = raft.append_entries(request).await?;
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        flags.hear();
        if let Some(commit) = commit {
            flags.announce(commit.index + 1);
            // A new leader knows the whole commit index only after it has committed an entry of its
            // own term.
            if commit.leader_id.term == vote.leader_id.term {
                flags.readiness.hear(
                    commit.index + 1,
                    flags.applied.load(std::sync::atomic::Ordering::Acquire),
                );
            }
        }
        // A deposed leader does not get here: its commit index may be too low.
        healing::heard(log, vote, commit).await?;
    }
    Ok(response)
}

/// Whether this node would vote for another one, whose log ends with `last`.
pub(crate) fn pre_vote<F: Files>(
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    last: Option<LogId>,
) -> bool {
    State::of(log, flags, lease).rights().votes && last >= log.last()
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
    // openraft counts a leader's lease from its election, and would let it vote for another node a
    // second later.
    if !State::of(log, flags, lease).rights().votes {
        return Ok(not_granted(raft, log));
    }
    Ok(raft.vote(request).await?)
}

/// Starts an election for a leadership transfer (TimeoutNow). The request may arrive late, when the
/// leader serves again. A candidate votes for itself, so the node first waits for that leader's
/// lease to end.
pub(crate) async fn elect(raft: &openraft::Raft<Raft>, flags: &NodeFlags) -> Result<(), RpcError> {
    // The leader's last heartbeat may have arrived late, too.
    let until = now() + ELECTION_MIN;
    while election::has_recent_leader(flags) || flags.is_starting() {
        if now() >= until {
            return Err(RpcError::Following);
        }
        Runtime::sleep(LEADER_HEARTBEAT / 3).await;
    }
    Ok(raft.trigger().elect().await?)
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
    fn a_request_whose_entries_do_not_follow_is_neither_sent_nor_taken() {
        let request = |prev: Option<u64>, indexes: &[u64]| AppendEntriesRequest::<Raft> {
            vote: Vote::new_committed(3, 1),
            prev_log_id: prev.map(|index| log_id(2, index + 1)),
            entries: indexes
                .iter()
                .map(|index| Entry { log_id: log_id(3, index + 1), payload: EntryPayload::Blank })
                .collect(),
            leader_commit: None,
        };
        assert!(is_whole(&request(None, &[])));
        assert!(is_whole(&request(None, &[0, 1])));
        assert!(is_whole(&request(Some(6), &[7, 8, 9])));
        // What was seen: the entries of a node that is far behind, as if there were none before
        // them.
        assert!(!is_whole(&request(None, &[7, 8, 9])));
        assert!(!is_whole(&request(Some(6), &[8, 9])));
        assert!(!is_whole(&request(Some(6), &[7, 9])));
        assert!(!is_whole(&request(Some(6), &[6, 7])));
    }
}
