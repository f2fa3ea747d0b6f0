//! Changes the set of voters, one node at a time. Only the leader calls these functions, and never
//! concurrently.
//!
//! A change takes two entries. After the first, the old and the new voters both count (Raft's joint
//! configuration). A leader that fails there leaves the change to the next one, which settles it
//! before it begins another.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::ChangeMembers;
use openraft::error::{ClientWriteError, RaftError};

use crate::cluster::raft::types::{Address, Membership, Raft};

/// The error of a failed membership change.
type Error = RaftError<u64, ClientWriteError<u64, Address>>;

/// Returns the voters after this leader has completed an interrupted change, or `None` if no change
/// is pending.
///
/// Those are the new voters, unless the leader itself was being removed. Then the old voters stay,
/// so a leader always votes. That is safe even if another node holds the second entry: the two sets
/// differ by one node, so their majorities overlap.
pub(crate) fn unsettled(raft: &openraft::Raft<Raft>) -> Option<BTreeSet<u64>> {
    let (leader, membership) = {
        let metrics = raft.metrics();
        let metrics = metrics.borrow();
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
pub(crate) async fn settle(raft: &openraft::Raft<Raft>) -> Result<(), Error> {
    let Some(voters) = unsettled(raft) else { return Ok(()) };
    tracing::info!(?voters, "a membership change was interrupted; these nodes vote from now on");
    raft.change_membership(voters, true).await.map(drop)
}

/// Promotes a member to a voter.
pub(crate) async fn add(raft: &openraft::Raft<Raft>, id: u64) -> Result<(), Error> {
    settle(raft).await?;
    raft.change_membership(ChangeMembers::AddVoterIds([id].into()), true).await.map(drop)
}

/// Removes another member, whether it is a voter or a learner.
pub(crate) async fn remove(raft: &openraft::Raft<Raft>, id: u64) -> Result<(), Error> {
    settle(raft).await?;
    let votes = raft.metrics().borrow().membership_config.voter_ids().any(|voter| voter == id);
    let change = if votes {
        ChangeMembers::RemoveVoters([id].into())
    } else {
        ChangeMembers::RemoveNodes([id].into())
    };
    raft.change_membership(change, false).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_shows_the_old_voters_during_a_change() {
        let two = BTreeSet::from([1, 2]);
        let three = BTreeSet::from([1, 2, 3]);
        let shown = |configurations: &[&BTreeSet<u64>]| {
            shown(&Membership::new(configurations.iter().copied().cloned().collect(), ()))
        };
        assert_eq!(shown(&[&two, &three]), two, "nodes 2 and 3 cannot elect a leader yet");
        assert_eq!(shown(&[&three]), three);
        assert_eq!(shown(&[&three, &two]), three);
    }
}
