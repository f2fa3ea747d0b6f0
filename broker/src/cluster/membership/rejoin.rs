//! What a node with an empty disk must learn before it takes anything from a leader.
//!
//! It may have been a member before, and may have followed a later leader than the one that speaks to it now: one that was cut off does not
//! know that it was deposed. With the empty node it would have a majority again, and both would go on without what the later leader has
//! acknowledged. So the node first asks the other voters for their term, and follows no leader of an earlier one. It needs a majority of
//! them: every leader that it may have followed was elected by a majority, and at least one of those nodes is among them.
//!
//! The question is a request for a vote in term 0, which nobody grants; versions that do not know it answer the same.

use std::collections::BTreeSet;

use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{LeaderId, RaftTypeConfig};

use crate::cluster::network::Led;
use crate::cluster::raft::fan_out::until_enough;
use crate::cluster::raft::log::Log;
use crate::cluster::raft::rpc::RpcError;
use crate::cluster::raft::types::{LogId, Raft, Vote};
use crate::files::Files;
use crate::limits::ELECTION_MAX;

/// What a node asks that does not know what it has promised.
pub(crate) fn question() -> VoteRequest<<Raft as RaftTypeConfig>::NodeId> {
    VoteRequest::new(Vote::default(), None)
}

/// Whether a request is that question.
pub(crate) fn is_question(request: &VoteRequest<u64>) -> bool {
    request.vote.leader_id.term == 0
}

/// Makes sure that this node knows from which term on it may follow a leader; `led` is the cluster of the one that speaks to it, which
/// leaders of older versions do not tell. `asked` puts the question to a node; `None`: it does not answer.
///
/// # Errors
/// [`RpcError::Unknowing`] while too few of the others answer.
pub(crate) async fn learn<F: Files, A>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    led: Option<&Led>,
    asked: impl Fn(u64, String) -> A,
) -> Result<(), RpcError>
where
    A: Future<Output = Option<VoteResponse<u64>>> + Send + 'static,
{
    let Some(led) = led.filter(|_| log.has_no_promises()) else { return Ok(()) };
    let own = log.hard_state().node_id;
    let others: BTreeSet<u64> = led.voters.iter().flatten().copied().filter(|id| *id != own).collect();
    let asked = others.iter().filter_map(|id| Some((*id, asked(*id, led.members.get(id)?.clone()))));
    let (mut answered, mut term, mut last) = (BTreeSet::new(), 0, None::<LogId>);
    let knows = until_enough(asked, ELECTION_MAX, |id, response: VoteResponse<u64>| {
        // A member has voted; one that has not is as empty as this one.
        if response.vote.leader_id.term > 0 {
            answered.insert(id);
            term = term.max(response.vote.leader_id.term);
            last = last.max(response.last_log_id);
        }
        led.voters.iter().all(|voters| is_majority_of_others(voters, own, &answered))
    });
    if !knows.await {
        return Err(RpcError::Unknowing { silent: others.difference(&answered).copied().collect() });
    }
    let promise = Vote { leader_id: LeaderId { term, voted_for: None }, committed: false };
    let taken = raft.vote(VoteRequest::new(promise, log.last())).await?;
    if taken.vote < promise {
        return Err(RpcError::Unknowing { silent: Vec::new() });
    }
    tracing::info!(term, "this node is empty; the others have told it from which term on it may follow a leader");
    log.change_hard_state(move |hard_state| {
        if let Some(healing) = &mut hard_state.healing {
            (healing.has_no_promises, healing.last) = (false, last);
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
    fn a_majority_of_the_others_meets_every_majority_that_the_node_was_in() {
        for size in 2..=7_u64 {
            let voters: BTreeSet<u64> = (1..=size).collect();
            for answered in 0..1_u64 << size {
                let answered: BTreeSet<u64> = voters.iter().copied().filter(|id| *id != 1 && answered >> (id - 1) & 1 == 1).collect();
                // Nodes that had elected a leader together with node 1, if those that have answered were not among them.
                let rest = voters.len() - answered.len();
                assert_eq!(is_majority_of_others(&voters, 1, &answered), rest <= voters.len() / 2, "{size} {answered:?}");
            }
        }
    }
}
