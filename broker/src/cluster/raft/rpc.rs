//! What a node adds to Raft's requests on either side, whatever they travel on: what is committed only where it is synced, the lease, and
//! no votes of a node that has lost its log.

use openraft::AsyncRuntime;
use openraft::error::{Fatal, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};

use super::lease::Lease;
use super::log::{Log, LogError, next};
use super::moment::Moment;
use super::types::Runtime;
use super::types::{LogId, Raft};
use crate::cluster::link::Standing;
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
    #[error("the entries do not follow the one before them")]
    Gap,
    #[error("this node hears a leader or has just started, so it does not ask for votes")]
    Following,
    /// Its disk is empty, and too few others say which leaders it may follow.
    #[error("this node has an empty disk, and follows no leader before a majority of the others has answered; these do not: {silent:?}")]
    Unknowing { silent: Vec<u64> },
}

/// What a leader may tell others to be committed: what it has not synced is not, whatever Raft thinks. See `log.rs`.
pub(crate) fn committed<F: Files>(log: &Log<F>, commit: Option<LogId>) -> Option<LogId> {
    log.at_most_synced(commit)
}

/// Whether a request's entries follow the one before them without a gap. Raft promises it; but a leader that could not read its log has been
/// seen to send others, and whoever took them would lose what it had (openraft issue 1795).
pub(crate) fn is_whole(request: &AppendEntriesRequest<Raft>) -> bool {
    let indexes = next(request.prev_log_id)..;
    request.entries.iter().zip(indexes).all(|(entry, index)| entry.log_id.index == index)
}

/// A follower has answered a request that was sent at `sent` in `term`.
pub(crate) fn appended(lease: &Lease, term: u64, follower: u64, sent: Moment, response: &AppendEntriesResponse<u64>) {
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        lease.answered(term, follower, sent);
    }
}

/// A leader's request is here.
pub(crate) async fn append<F: Files>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    standing: &Standing,
    request: AppendEntriesRequest<Raft>,
) -> Result<AppendEntriesResponse<u64>, RpcError> {
    if !is_whole(&request) {
        return Err(RpcError::Gap);
    }
    let (vote, commit) = (request.vote, request.leader_commit);
    let response = raft.append_entries(request).await?;
    if !matches!(response, AppendEntriesResponse::HigherVote(_)) {
        standing.hear();
        if let Some(commit) = commit {
            standing.announce(commit.index + 1);
            // A new leader knows all that is committed only when an entry of its own term is.
            if commit.leader_id.term == vote.leader_id.term {
                standing.currency.hear(commit.index + 1, standing.applied.load(std::sync::atomic::Ordering::Acquire));
            }
        }
        // Not of one that was deposed: what it knows to be committed is not all that is.
        healing::heard(log, vote, commit).await?;
    }
    Ok(response)
}

/// Whether this node would vote for another one, whose log ends with `last`.
pub(crate) fn pre_vote<F: Files>(log: &Log<F>, standing: &Standing, lease: &Lease, last: Option<LogId>) -> bool {
    State::of(log, standing, lease).rights().votes && last >= log.last()
}

/// A candidate's request is here.
pub(crate) async fn vote<F: Files>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    standing: &Standing,
    lease: &Lease,
    request: VoteRequest<u64>,
) -> Result<VoteResponse<u64>, RpcError> {
    if rejoin::is_question(&request) {
        // One that heals does not know all that it should.
        let silent = Vec::new();
        return if log.is_healing() { Err(RpcError::Unknowing { silent }) } else { Ok(not_granted(raft, log)) };
    }
    // Raft itself would have a leader vote for somebody else from a second after its election on, since it counts from there.
    if !State::of(log, standing, lease).rights().votes {
        return Ok(not_granted(raft, log));
    }
    Ok(raft.vote(request).await?)
}

/// A leader that hands over tells this node to ask for votes. The request may be late, and a leader may serve again. A candidate votes for
/// itself, so this node keeps its promise to that leader as it does against any other candidate.
pub(crate) async fn elect(raft: &openraft::Raft<Raft>, standing: &Standing) -> Result<(), RpcError> {
    // The last request of the leader that hands over may have been late, too.
    let until = now() + ELECTION_MIN;
    while election::hears(standing) || standing.is_starting() {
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
            entries: indexes.iter().map(|index| Entry { log_id: log_id(3, index + 1), payload: EntryPayload::Blank }).collect(),
            leader_commit: None,
        };
        assert!(is_whole(&request(None, &[])));
        assert!(is_whole(&request(None, &[0, 1])));
        assert!(is_whole(&request(Some(6), &[7, 8, 9])));
        // What was seen: the entries of a node that is far behind, as if there were none before them.
        assert!(!is_whole(&request(None, &[7, 8, 9])));
        assert!(!is_whole(&request(Some(6), &[8, 9])));
        assert!(!is_whole(&request(Some(6), &[7, 9])));
        assert!(!is_whole(&request(Some(6), &[6, 7])));
    }
}
