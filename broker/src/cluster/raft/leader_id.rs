//! The term and the candidate of a vote.
//!
//! openraft's own type always names a candidate. Ours may have none, because a node that has lost
//! its vote learns only the term (`membership/rejoin.rs`). The type is stored in `cluster.json` and
//! sent to other nodes as JSON, so the names of its fields must not change.

use std::cmp::Ordering;
use std::fmt;

use openraft::vote::RaftLeaderId;
use openraft::vote::leader_id_std::CommittedLeaderId;
use serde::{Deserialize, Serialize};

/// A term, and the node that was voted for in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaderId {
    pub(crate) term: u64,
    pub(crate) voted_for: Option<u64>,
}

/// A term has one leader at most, so two candidates of one term are not comparable: a vote for one
/// cannot replace a vote for the other.
impl PartialOrd for LeaderId {
    fn partial_cmp(&self, other: &LeaderId) -> Option<Ordering> {
        match (self.voted_for, other.voted_for) {
            _ if self.term != other.term => Some(self.term.cmp(&other.term)),
            (Some(one), Some(another)) if one != another => None,
            (one, another) => Some(one.cmp(&another)),
        }
    }
}

impl PartialEq<CommittedLeaderId<u64>> for LeaderId {
    fn eq(&self, _: &CommittedLeaderId<u64>) -> bool {
        false
    }
}

/// The elected leader of a term is greater than its candidates.
impl PartialOrd<CommittedLeaderId<u64>> for LeaderId {
    fn partial_cmp(&self, leader: &CommittedLeaderId<u64>) -> Option<Ordering> {
        Some(self.term.cmp(&leader.term).then(Ordering::Less))
    }
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.voted_for {
            Some(node) => write!(f, "term {} for node {node}", self.term),
            None => write!(f, "term {}", self.term),
        }
    }
}

impl RaftLeaderId for LeaderId {
    type Term = u64;
    type NodeId = u64;
    type Committed = CommittedLeaderId<u64>;

    fn new(term: u64, node_id: u64) -> LeaderId {
        LeaderId { term, voted_for: Some(node_id) }
    }

    fn term(&self) -> u64 {
        self.term
    }

    /// Returns the node that was voted for. openraft needs an id even if this node has not voted
    /// in its term, so the result is then 0, which no node has.
    fn node_id(&self) -> &u64 {
        self.voted_for.as_ref().unwrap_or(&0)
    }

    fn to_committed(&self) -> CommittedLeaderId<u64> {
        CommittedLeaderId::new(self.term)
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster::raft::types::{Vote, vote_for_nobody};

    #[test]
    fn vote_without_a_candidate_admits_every_candidate_of_its_term() {
        let nobody = vote_for_nobody(7);
        assert!(Vote::new_committed(6, 1) < nobody);
        assert!(nobody < Vote::new(7, 1) && nobody < Vote::new(7, 2));
        assert_eq!(Vote::new(7, 1).partial_cmp(&Vote::new(7, 2)), None);
        assert!(Vote::new(7, 1) < Vote::new_committed(7, 2));
    }

    #[test]
    fn votes_keep_their_stored_form() {
        for (vote, json) in [
            (vote_for_nobody(7), r#"{"leader_id":{"term":7,"voted_for":null},"committed":false}"#),
            (
                Vote::new_committed(7, 2),
                r#"{"leader_id":{"term":7,"voted_for":2},"committed":true}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&vote).unwrap(), json);
            assert_eq!(serde_json::from_str::<Vote>(json).unwrap(), vote);
        }
    }
}
