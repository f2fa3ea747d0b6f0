//! The cluster's interface to the rest of the broker: its status as plain values, and the
//! [`Cluster`] handle for querying and changing it.
//!
//! It exposes no Raft types. The other side of the handle is `node.rs`, or a test that calls
//! [`Cluster::new`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::disk_health::DiskReport;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::link::Announced;
use super::network::Hops;
use super::state::State;
use crate::limits::NODE_ALIVE;

/// The HELLO feature of clients that only ask about the cluster, which any node may answer.
pub(crate) const ANY_NODE: &str = "any-node";

/// When a client should retry while no leader is known.
const LEADER_UNKNOWN_RETRY_MS: u64 = 250;

/// When a client should retry during an election. It can be short, because the node holds the next
/// HELLO.
const ELECTION_RETRY_MS: u64 = 10;

/// What a node does in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It serves clients.
    Leader,
    /// It votes and keeps a copy.
    Follower,
    /// It asks for votes.
    Candidate,
    /// It keeps a copy without a vote.
    Learner,
}

impl Role {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
        }
    }
}

/// The cluster as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The id generated at bootstrap. It is empty on a node that has not been added yet.
    pub cluster_id: String,
    /// The node that answers.
    pub node_id: u64,
    /// Its role.
    pub role: Role,
    /// Raft's term.
    pub term: u64,
    /// The leader, if this node has had recent contact with one.
    pub leader: Option<u64>,
    /// The last entry of this node's log.
    pub last_log_index: u64,
    /// The term of that entry. Unlike the node's own term, it shows which of two logs is newer.
    pub last_log_term: u64,
    /// The last entry that it knows to be committed.
    pub committed_index: u64,
    /// The last entry that it has applied.
    pub applied_index: u64,
    /// The commit index that leaders have announced.
    pub(crate) announced: Announced,
    /// It has applied all that was committed a moment ago.
    pub is_current: bool,
    /// The format in which the cluster writes, as far as this node has applied its log.
    pub data_format: qwerq_core::Format,
    /// The last entry that its store includes.
    pub snapshot_index: u64,
    /// The last entry that was purged from its log.
    pub purged_index: u64,
    /// It has lost files and neither votes nor campaigns until it has caught up.
    pub healing: bool,
    /// A description of what the bootstrap is waiting for.
    pub waits: Option<String>,
    /// Its state, or `None` until Raft has started.
    pub state: Option<State>,
    /// All nodes, by id.
    pub members: Vec<Member>,
    pub(crate) details: Details,
}

/// The parts of a [`ClusterStatus`] that only the broker itself reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Details {
    /// The target of the leadership transfer in progress.
    pub(crate) successor: Option<u64>,
    /// A new leader is likely to serve within a moment.
    pub(crate) expects_leader: bool,
    /// The disk health of the other members. Only the leader knows it.
    pub(crate) disks: BTreeMap<u64, DiskReport>,
    /// How many milliseconds each member's wall clock is ahead of the median one. Only the leader
    /// knows all of them.
    pub(crate) clock_skews: BTreeMap<u64, i64>,
    /// The names of the members that have one.
    pub(crate) names: BTreeMap<u64, String>,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its id.
    pub id: u64,
    /// Its address for other nodes.
    pub raft_address: String,
    /// Its address for clients, or empty if unknown.
    pub client_address: String,
    /// Its HTTP address, or empty if unknown.
    pub http_address: String,
    /// Whether it is a voter. A promotion or removal shows only when it is complete.
    pub voter: bool,
    /// Its role, as far as the answering node knows.
    pub role: Option<Role>,
    /// The last entry that it is known to have on its disk; only the leader knows.
    pub matched_index: Option<u64>,
    /// How many entries it is behind the leader's log. Only the leader knows.
    pub lag: Option<u64>,
    /// The time since its last answer to the leader, or since the election if there was none. Only
    /// the leader knows.
    pub last_contact_ms: Option<u64>,
    /// The newest format of stored data that it reads, if the answering node knows it.
    pub format: Option<u8>,
    /// The bytes that its disk lacks to catch up, or 0. Only the node itself and the leader know.
    pub missing_bytes: u64,
}

impl Member {
    /// Whether it has answered the leader recently.
    pub fn answers(&self) -> bool {
        self.last_contact_ms.is_some_and(|ago| Duration::from_millis(ago) <= NODE_ALIVE)
    }
}

impl ClusterStatus {
    /// Describes the node's state, or what it is waiting for, for users.
    pub fn state_text(&self) -> Option<String> {
        let own = self
            .members
            .iter()
            .find(|member| member.id == self.node_id && member.missing_bytes > 0);
        let lacks = own.map(|own| {
            format!(
                "cannot catch up: its disk needs {} more space",
                crate::quantity::bytes(own.missing_bytes)
            )
        });
        lacks
            .or_else(|| self.waits.clone())
            .or_else(|| self.state.map(|state| state.name().to_owned()))
    }

    /// Returns the name that a member was started with, or `None` if it only has a number.
    pub fn name_of(&self, id: u64) -> Option<&str> {
        self.details.names.get(&id).map(String::as_str)
    }

    /// The member that leads, if it is known.
    pub fn leading_member(&self) -> Option<&Member> {
        let leader = self.leader?;
        self.members.iter().find(|member| member.id == leader)
    }

    /// Refuses a change to `voters` if no majority of them answers. No node could lead afterwards,
    /// or undo the change. Call it on the leader.
    pub(crate) fn check_majority(&self, voters: &BTreeSet<u64>) -> Result<(), ClusterError> {
        let (answer, silent): (Vec<u64>, Vec<u64>) = voters.iter().copied().partition(|id| {
            *id == self.node_id
                || self.members.iter().any(|member| member.id == *id && member.answers())
        });
        if answer.len() > voters.len() / 2 {
            return Ok(());
        }

        let first = silent.first().expect("those that answer are no majority");
        let silent = match &silent[..] {
            [one] => format!("Node {one} does not answer: start it"),
            several => {
                let several: Vec<String> = several.iter().map(u64::to_string).collect();
                format!("Nodes {} do not answer: start them", several.join(" and "))
            }
        };
        Err(ClusterError::Refused(format!(
            "after that only {} of {} voting nodes would answer, which is not a majority, so no \
             node could lead. {silent}, or first remove a node that is lost: `qwer-q cluster \
             remove {first}`",
            answer.len(),
            voters.len()
        )))
    }

    /// Whether every member is running a version that reads `format`. Only the leader knows. A
    /// member that is down does not count, because it may come back with an older version.
    pub(crate) fn all_read(&self, format: qwerq_core::Format) -> bool {
        self.members.iter().all(|member| {
            let is_running = member.id == self.node_id || member.answers();
            is_running && member.format >= Some(format.0)
        })
    }

    /// The candidates for a leadership transfer: the voters that answer, by rising lag. Those with
    /// an unhealthy disk come last.
    pub(crate) fn successors(&self) -> Vec<u64> {
        let others = self.members.iter().filter(|member| member.voter && member.id != self.node_id);
        let mut able: Vec<(u64, u64)> = others
            .filter(|member| member.answers())
            .filter_map(|member| Some((member.lag?, member.id)))
            .collect();
        let is_unhealthy = |id| self.details.disks.get(&id).is_some_and(|disk| !disk.is_healthy());
        able.sort_unstable_by_key(|&(lag, id)| (is_unhealthy(id), lag, id));
        able.into_iter().map(|(_, id)| id).collect()
    }

    /// The successors whose disk is clearly better than the leader's. They must be a majority,
    /// because commits would otherwise still depend on a bad disk.
    pub(crate) fn successors_better_than(&self, own: &DiskReport) -> Vec<u64> {
        let mut better = self.successors();
        better.retain(|id| {
            self.details.disks.get(id).is_some_and(|disk| disk.is_clearly_better_than(own))
        });
        let voters = self.members.iter().filter(|member| member.voter).count();
        if better.len() > voters / 2 { better } else { Vec::new() }
    }

    /// The ERROR of a node that does not lead, with the leader's addresses as far as they are
    /// known.
    pub fn not_leader(&self) -> wire::Error {
        let successor = || self.members.iter().find(|it| Some(it.id) == self.details.successor);
        let leader = self
            .leading_member()
            .or_else(successor)
            .filter(|member| member.id != self.node_id && !member.client_address.is_empty());
        let Some(leader) = leader else {
            if let Some(waits) = &self.waits {
                let phase = match self.cluster_id.is_empty() {
                    true => "is not in a cluster yet",
                    false => "serves no clients yet",
                };
                let text = format!("node {} {phase}: {waits}", self.node_id);
                return ErrorCode::NotLeader.with(text).retry_after_ms(LEADER_UNKNOWN_RETRY_MS);
            }
            if self.cluster_id.is_empty() {
                let text = format!(
                    "node {} waits until it is added to a cluster: `qwer-q cluster add \
                     {}=HOST:PORT` at the leader, unless it is one of its --cluster-peers",
                    self.node_id, self.node_id
                );
                return ErrorCode::NotLeader.with(text).retry_after_ms(LEADER_UNKNOWN_RETRY_MS);
            }

            let text = "this node knows of no cluster leader at the moment; try again, or try \
                another node";
            let retry_after_ms = if self.details.expects_leader {
                ELECTION_RETRY_MS
            } else {
                LEADER_UNKNOWN_RETRY_MS
            };
            return ErrorCode::NotLeader.with(text).retry_after_ms(retry_after_ms);
        };

        let text = format!("node {} leads; connect to {}", leader.id, leader.client_address);
        let error = ErrorCode::NotLeader.with(text).detail("leader", &leader.client_address);
        if leader.http_address.is_empty() {
            error
        } else {
            error.detail("leader_http", &leader.http_address)
        }
    }
}

/// A change of the cluster that an operator asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a node as a learner, and promotes it when it has caught up.
    Add {
        /// The id that it was started with.
        id: u64,
        /// Where it listens for other nodes.
        raft_address: String,
    },
    /// Removes a node, which may be dead.
    Remove {
        /// The id of the node to remove.
        id: u64,
    },
    /// Transfers the leadership.
    Transfer {
        /// The id of the successor.
        id: u64,
    },
}

/// Why the cluster was not changed.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub(crate) enum ClusterError {
    /// Another node leads, or none.
    #[error("{}", .0.message)]
    NotLeader(Box<wire::Error>),
    /// The change is not possible now. The text has the reason and the next step.
    #[error("{0}")]
    Refused(String),
    /// The change began but did not finish in time. The text has its progress and the next step.
    #[error("{0}")]
    Unfinished(String),
}

/// The channel to the node's task, which runs and answers each change.
pub(crate) type Changes =
    mpsc::UnboundedSender<(Change, oneshot::Sender<Result<(), ClusterError>>)>;

/// A handle for querying and changing the cluster. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Cluster {
    status: Arc<dyn Fn() -> ClusterStatus + Send + Sync>,
    /// Whether the node serves clients. `None` on a simulated node.
    is_serving: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
    changes: Changes,
    /// Held by the client that polls in [`Cluster::await_leader`].
    pub(super) leader_poll: Arc<Mutex<()>>,
    /// `None` on a simulated node, which has no ports.
    pub(crate) hops: Option<Arc<Hops>>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

impl Cluster {
    /// A handle. `status` is called on any thread and does not block.
    pub(crate) fn new(
        status: impl Fn() -> ClusterStatus + Send + Sync + 'static,
        changes: Changes,
    ) -> Cluster {
        Cluster {
            status: Arc::new(status),
            is_serving: None,
            changes,
            leader_poll: Arc::default(),
            hops: None,
        }
    }

    /// Adds the connections to the leader's front ends, for a node that has ports. `is_serving`
    /// answers [`Cluster::may_follow`] for each of their requests, so it must be cheap.
    pub(crate) fn with_hops(
        self,
        hops: Hops,
        is_serving: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Cluster {
        Cluster { hops: Some(Arc::new(hops)), is_serving: Some(Arc::new(is_serving)), ..self }
    }

    /// Whether this node has ports, and does not serve clients as the leader.
    pub(crate) fn may_follow(&self) -> bool {
        self.is_serving.as_ref().is_some_and(|is_serving| !is_serving())
    }

    /// Returns the current status, as this node sees it.
    pub(crate) fn status(&self) -> ClusterStatus {
        (self.status)()
    }

    /// Adds a node as a learner, and promotes it once it has caught up. The node reports its client
    /// addresses itself.
    ///
    /// # Errors
    /// [`ClusterError`]. If a node was only partly added, a second call continues.
    pub(crate) async fn add(&self, id: u64, raft_address: String) -> Result<(), ClusterError> {
        self.change(Change::Add { id, raft_address }).await
    }

    /// Removes a node, which may be dead.
    ///
    /// # Errors
    /// [`ClusterError`]
    pub(crate) async fn remove(&self, id: u64) -> Result<(), ClusterError> {
        self.change(Change::Remove { id }).await
    }

    /// Transfers the leadership to a node, and returns once that node is elected.
    ///
    /// # Errors
    /// [`ClusterError`]
    pub(crate) async fn transfer(&self, id: u64) -> Result<(), ClusterError> {
        self.change(Change::Transfer { id }).await
    }

    /// Transfers the leadership before a stop, if possible. Otherwise the followers would wait for
    /// an election timeout.
    pub(crate) async fn hand_over(&self) {
        let status = self.status();
        if status.role != Role::Leader {
            return;
        }
        for successor in status.successors() {
            match self.transfer(successor).await {
                Ok(()) => return,
                // Clients have not been interrupted yet, so the next successor can be tried.
                Err(ClusterError::Refused(reason)) => {
                    tracing::info!(node = successor, reason, "a node cannot become the leader")
                }
                Err(error) => {
                    return tracing::warn!(%error, "shutting down without transferring leadership");
                }
            }
        }
    }

    async fn change(&self, change: Change) -> Result<(), ClusterError> {
        let (answer, answered) = oneshot::channel();
        let stopping =
            || ClusterError::Unfinished("the node is stopping; try another node".to_owned());
        self.changes.send((change, answer)).map_err(|_| stopping())?;
        answered.await.map_err(|_| stopping())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(leader: Option<u64>, http_address: &str) -> ClusterStatus {
        let member = |id| Member {
            missing_bytes: 0,
            id,
            raft_address: format!("node{id}:9878"),
            client_address: format!("node{id}:9876"),
            http_address: http_address.to_owned(),
            voter: true,
            role: None,
            matched_index: None,
            lag: None,
            last_contact_ms: None,
            format: Some(1),
        };
        ClusterStatus {
            cluster_id: "c".to_owned(),
            node_id: 1,
            role: Role::Follower,
            term: 1,
            leader,
            last_log_index: 0,
            last_log_term: 0,
            committed_index: 0,
            applied_index: 0,
            announced: Announced::default(),
            is_current: false,
            data_format: qwerq_core::Format::FIRST,
            snapshot_index: 0,
            purged_index: 0,
            healing: false,
            waits: None,
            state: Some(State::Following),
            members: vec![member(1), member(2)],
            details: Details::default(),
        }
    }

    #[test]
    fn a_node_that_does_not_lead_names_the_leader() {
        let error = status(Some(2), "node2:9877").not_leader();
        assert_eq!(error.known_code(), Some(ErrorCode::NotLeader));
        assert_eq!(error.details["leader"], "node2:9876");
        assert_eq!(error.details["leader_http"], "node2:9877");
        assert!(!status(Some(2), "").not_leader().details.contains_key("leader_http"));
    }

    #[test]
    fn successors_are_the_live_voters_ordered_by_lag() {
        let mut status = status(Some(1), "");
        let third = Member { id: 3, ..status.members[1].clone() };
        status.members.push(third);
        assert!(status.successors().is_empty(), "nobody is known to be alive");
        for (member, lag, contact) in [(1, 7, 20), (2, 3, 90)] {
            status.members[member].lag = Some(lag);
            status.members[member].last_contact_ms = Some(contact);
        }
        assert_eq!(status.successors(), [3, 2]);
        status.members[2].last_contact_ms = Some(1_001);
        assert_eq!(status.successors(), [2]);
        status.members[1].voter = false;
        assert!(status.successors().is_empty());
    }

    #[test]
    fn a_change_that_leaves_no_majority_is_refused_and_names_the_node_to_remove() {
        let mut status = status(Some(1), "");
        let third = Member { id: 3, last_contact_ms: Some(20), ..status.members[1].clone() };
        status.members.push(third);
        let refused = |status: &ClusterStatus, voters: &[u64]| {
            status.check_majority(&voters.iter().copied().collect()).err()
        };
        assert_eq!(refused(&status, &[1, 3]), None);
        assert_eq!(refused(&status, &[1, 2, 3]), None);
        let error = refused(&status, &[1, 2]).expect("node 2 does not answer").to_string();
        assert!(error.contains("1 of 2") && error.contains("`qwer-q cluster remove 2`"), "{error}");
        status.members[1].last_contact_ms = Some(20);
        assert_eq!(refused(&status, &[1, 2]), None);
    }

    #[test]
    fn all_members_read_a_format_only_if_each_is_running_and_has_announced_it() {
        let mut status = status(Some(1), "");
        status.node_id = status.members[0].id;
        status.members[0].format = Some(14);
        for (format, last_contact_ms, expected) in [
            (Some(14), Some(20), true),
            (Some(13), Some(20), false),
            (None, Some(20), false),
            (Some(14), Some(60_000), false),
        ] {
            for member in &mut status.members[1..] {
                member.format = format;
                member.last_contact_ms = last_contact_ms;
            }
            assert_eq!(status.all_read(qwerq_core::Format(14)), expected, "{format:?}");
        }
    }

    #[test]
    fn not_leader_error_has_a_retry_delay_if_no_leader_is_known() {
        let alone =
            ClusterStatus { cluster_id: String::new(), members: Vec::new(), ..status(None, "") };
        assert!(alone.not_leader().message.contains("`qwer-q cluster add 1=HOST:PORT`"));
        for leader in [None, Some(1), Some(9)] {
            let error = status(leader, "").not_leader();
            assert!(error.details.is_empty(), "{leader:?}");
            assert_ne!(error.retry_after_ms, 0, "{leader:?}");
        }
    }
}
