//! Changes the set of voters, one node at a time. Only the leader calls these functions, and never
//! concurrently.
//!
//! A change takes two entries. After the first, the old and the new voters both count (Raft's joint
//! configuration). A leader that fails there leaves the change to the next one, which settles it
//! before it begins another.
//!
//! openraft would change a single voter with one entry. But a node that is being removed could then
//! hold the longest log and no vote, and block every election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{EntryPayload, Precondition};

use crate::cluster::raft::types::{Address, LogId, Membership, Raft, RaftHandle, StoredMembership};

/// Why the voters were not changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Raft(#[from] RaftError<Raft, ClientWriteError<Raft>>),
    #[error("node {0} is not a member")]
    NotMember(u64),
    #[error("too few of the nodes that would vote have answered this leader")]
    NoQuorum,
}

/// Returns the voters after this leader has completed an interrupted change, or `None` if no change
/// is pending.
///
/// Those are the new voters, unless the leader itself was being removed. Then the old voters stay,
/// so a leader always votes. That is safe even if another node holds the second entry: the two sets
/// differ by one node, so their majorities overlap.
pub(crate) fn unsettled(raft: &RaftHandle) -> Option<BTreeSet<u64>> {
    let (leader, membership) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.id, Arc::clone(&metrics.membership_config))
    };
    let [old, .., new] = &membership.membership().get_joint_config()[..] else { return None };
    Some(if new.contains(&leader) { new } else { old }.clone())
}

/// Returns the voters that the cluster's status shows. During a change these are the old voters: no
/// node can lead without a majority of them, so the cluster does not yet tolerate the failures that
/// the new voters would.
pub(crate) fn shown(membership: &Membership) -> BTreeSet<u64> {
    membership.get_joint_config().first().cloned().unwrap_or_default()
}

/// Whether `nodes` include a majority of the voters, of both configurations during a change.
pub(crate) fn is_quorum(membership: &Membership, nodes: &BTreeSet<u64>) -> bool {
    let mut configurations = membership.get_joint_config().iter();
    configurations.all(|voters| voters.intersection(nodes).count() > voters.len() / 2)
}

/// Settles an interrupted change, if there is one. A node that loses its vote stays a member until
/// its removal is repeated.
pub(crate) async fn settle(raft: &RaftHandle) -> Result<(), Error> {
    let Some(voters) = unsettled(raft) else { return Ok(()) };
    tracing::info!(?voters, "a membership change was interrupted; these nodes vote from now on");
    let current = current(raft);
    commit(raft, *current.log_id(), vec![voters], nodes(&current)).await.map(drop)
}

/// Promotes a member to a voter.
pub(crate) async fn add(raft: &RaftHandle, id: u64) -> Result<(), Error> {
    settle(raft).await?;
    let current = current(raft);
    let voters = current.voter_ids().chain([id]).collect();
    change(raft, &current, voters, nodes(&current)).await
}

/// Removes another member, whether it is a voter or a learner.
pub(crate) async fn remove(raft: &RaftHandle, id: u64) -> Result<(), Error> {
    settle(raft).await?;
    let current = current(raft);
    let voters = current.voter_ids().filter(|voter| *voter != id).collect();
    let mut members = nodes(&current);
    members.remove(&id);
    change(raft, &current, voters, members).await
}

fn current(raft: &RaftHandle) -> Arc<StoredMembership> {
    Arc::clone(&raft.metrics().borrow_watched().membership_config)
}

fn nodes(stored: &StoredMembership) -> BTreeMap<u64, Address> {
    stored.membership().nodes().map(|(id, address)| (*id, address.clone())).collect()
}

/// Replaces a settled membership, through a joint configuration if its voters change.
async fn change(
    raft: &RaftHandle,
    current: &StoredMembership,
    voters: BTreeSet<u64>,
    members: BTreeMap<u64, Address>,
) -> Result<(), Error> {
    let old: BTreeSet<u64> = current.voter_ids().collect();
    let mut previous = *current.log_id();
    if old != voters {
        previous = commit(raft, previous, vec![old, voters.clone()], nodes(current)).await?;
    }
    commit(raft, previous, vec![voters], members).await.map(drop)
}

/// Commits the membership that follows the one of the entry `previous`. Returns its entry.
async fn commit(
    raft: &RaftHandle,
    previous: Option<LogId>,
    voters: Vec<BTreeSet<u64>>,
    members: BTreeMap<u64, Address>,
) -> Result<Option<LogId>, Error> {
    let membership =
        Membership::new(voters, members).map_err(|missing| Error::NotMember(missing.node_id))?;
    // openraft would drop the shard's proposals until a quorum has answered, and then accept the
    // later ones, which leaves a gap.
    if !is_quorum(&membership, &answered(raft)) {
        return Err(Error::NoQuorum);
    }

    let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: previous };
    let committed = raft.append_membership(membership, EntryPayload::Blank, [unchanged]).await?;
    Ok(Some(committed.log_id))
}

/// Returns this leader, and the nodes that have answered it in its term.
fn answered(raft: &RaftHandle) -> BTreeSet<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let mut nodes = BTreeSet::from([metrics.id]);
    for (id, last_answer) in metrics.heartbeat.iter().flatten() {
        if last_answer.is_some() {
            nodes.insert(*id);
        }
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_shows_the_old_voters_during_a_change() {
        let two = BTreeSet::from([1, 2]);
        let three = BTreeSet::from([1, 2, 3]);
        let shown = |configurations: &[&BTreeSet<u64>]| {
            shown(&Membership::new_with_defaults(
                configurations.iter().copied().cloned().collect(),
                [],
            ))
        };
        assert_eq!(shown(&[&two, &three]), two, "nodes 2 and 3 cannot elect a leader yet");
        assert_eq!(shown(&[&three]), three);
        assert_eq!(shown(&[&three, &two]), three);
    }
}
