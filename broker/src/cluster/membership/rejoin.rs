//! How a node with an empty disk learns the current term, before it accepts entries from a leader.
//!
//! The node may have followed a later leader before it lost its disk. A partitioned leader does not
//! know that it was deposed. With the empty node it would have a majority again, and acknowledged
//! entries of the later leader would be lost. So the node first asks the other voters for their
//! term, and follows no leader of an earlier one. It needs answers from a majority of them, which
//! overlaps with the majority that has elected any such leader.
//!
//! The query is a RequestVote for term 0. No node grants it.

use std::collections::BTreeSet;

use crate::cluster::raft::fan_out::until_enough;
use crate::cluster::raft::lease::LeaderInfo;
use crate::cluster::raft::log::Log;
use crate::cluster::raft::rpc::RpcError;
use crate::cluster::raft::types::{LogId, RaftHandle, VoteRequest, VoteResponse, vote_for_nobody};
use crate::files::Files;
use crate::limits::ELECTION_MAX;

/// The query for a voter's term.
pub(crate) fn term_query() -> VoteRequest {
    VoteRequest::new(vote_for_nobody(0), None)
}

/// Whether a request is that query.
pub(crate) fn is_term_query(request: &VoteRequest) -> bool {
    request.vote.leader_id.term == 0
}

/// Learns the lowest term in which this node may follow a leader. `led` comes from the leader's
/// handshake. `asked` sends the query to a node, and returns `None`
/// if there is no answer.
///
/// # Errors
/// [`RpcError::TermUnknown`] while too few of the others answer.
pub(crate) async fn learn<F: Files, A>(
    raft: &RaftHandle,
    log: &Log<F>,
    led: Option<&LeaderInfo>,
    asked: impl Fn(u64, String) -> A,
) -> Result<(), RpcError>
where
    A: Future<Output = Option<VoteResponse>> + Send + 'static,
{
    let Some(led) = led.filter(|_| log.has_no_promises()) else { return Ok(()) };
    let own = log.hard_state().node_id;
    let others: BTreeSet<u64> =
        led.voters.iter().flatten().copied().filter(|id| *id != own).collect();
    let asked =
        others.iter().filter_map(|id| Some((*id, asked(*id, led.members.get(id)?.clone()))));
    let mut answered = BTreeSet::new();
    let mut term = 0;
    let mut last = None::<LogId>;
    let knows = until_enough(asked, ELECTION_MAX, |id, response: VoteResponse| {
        // A node that has never voted is empty too, and its answer does not count.
        if response.vote.leader_id.term > 0 {
            answered.insert(id);
            term = term.max(response.vote.leader_id.term);
            last = last.max(response.last_log_id);
        }
        led.voters.iter().all(|voters| is_majority_of_others(voters, own, &answered))
    });
    if !knows.await {
        return Err(RpcError::TermUnknown {
            silent: others.difference(&answered).copied().collect(),
        });
    }

    let promise = vote_for_nobody(term);
    let taken = raft.vote(VoteRequest::new(promise, log.last())).await?;
    if taken.vote < promise {
        return Err(RpcError::TermUnknown { silent: Vec::new() });
    }

    tracing::info!(term, "this node has no data; learned the minimum leader term from its peers");
    log.change_hard_state(move |hard_state| {
        if let Some(healing) = &mut hard_state.healing {
            healing.has_no_promises = false;
            healing.last = last;
        }
    })
    .await?;
    Ok(())
}

fn is_majority_of_others(voters: &BTreeSet<u64>, own: u64, answered: &BTreeSet<u64>) -> bool {
    let others = voters.iter().filter(|id| **id != own).count();
    voters.intersection(answered).count() > others / 2 || others == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_of_other_voters_overlaps_every_majority_with_this_node() {
        for size in 2..=7_u64 {
            let voters: BTreeSet<u64> = (1..=size).collect();
            for answered in 0..1_u64 << size {
                let answered: BTreeSet<u64> = voters
                    .iter()
                    .copied()
                    .filter(|id| *id != 1 && answered >> (id - 1) & 1 == 1)
                    .collect();
                // Node 1 and the silent nodes must not be a majority that could have elected a
                // leader.
                let rest = voters.len() - answered.len();
                assert_eq!(
                    is_majority_of_others(&voters, 1, &answered),
                    rest <= voters.len() / 2,
                    "{size} {answered:?}"
                );
            }
        }
    }
}
