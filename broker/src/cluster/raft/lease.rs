//! The leader lease: the time in which no other node can have been elected.
//!
//! A follower refuses its vote for at least the leader's [`ElectionTimeout`] after each of its
//! requests, even across a restart. So the lease runs from the moment at which the leader sent a
//! request that a quorum has answered. The leader always counts toward that quorum. Its clock
//! includes the time in which its machine was suspended (`moment.rs`). `promise.rs` is the
//! follower's side.
//!
//! The answers also carry the state of each disk, because a quorum must have space for a publish.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use qwerq_storage::disk_health::DiskReport;
use qwerq_storage::store::{Shortage, Write};
use serde::{Deserialize, Serialize};

use super::election_timeout::ElectionTimeout;
use super::moment::Moment;
use super::types::Membership;
use crate::limits::{LEADER_LEASE, NODE_ALIVE};

/// How long a disk must not have been low before its node may take over from a leader with a low
/// disk.
const AMPLE_SPACE_AFTER: Duration = Duration::from_secs(30);

/// The last answers of the members, from which the lease follows.
#[derive(Debug)]
pub(crate) struct Lease {
    node_id: u64,
    election_timeout: ElectionTimeout,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// How long an answer counts, from the send time of its request.
    duration: Duration,
    /// The term of the answers.
    term: u64,
    /// This node never serves again in this or an earlier term.
    ended_through: u64,
    /// Whether this node has stopped renewing the lease, so that another node can be elected.
    is_renewal_paused: bool,
    /// The send time of the first answered request of this term.
    since: Option<Moment>,
    /// The send time of the last request that each member has answered.
    answered: BTreeMap<u64, Moment>,
    /// The voters, of both configurations while they change.
    voters: Vec<BTreeSet<u64>>,
    /// The Raft address of each member.
    members: BTreeMap<u64, String>,
    /// The last reported state of each member's disk.
    disks: BTreeMap<u64, Disk>,
}

/// A member's disk.
#[derive(Debug, Default)]
struct Disk {
    is_low: bool,
    /// The kinds of writes that have no space.
    shortage: Shortage,
    /// The bytes that it needs to catch up.
    missing_bytes: u64,
    /// When it was last low.
    was_low: Option<Moment>,
    /// Its last health report, and when that arrived.
    health: Option<(DiskReport, Moment)>,
}

/// A leader's view of its cluster. It is part of the handshake, so the names of the fields must not
/// change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaderInfo {
    /// The voters, of both configurations while they change.
    pub(crate) voters: Vec<BTreeSet<u64>>,
    /// All members, with their Raft addresses.
    pub(crate) members: BTreeMap<u64, String>,
    /// It has other voters, and holds the lease.
    pub(crate) has_majority: bool,
    /// How long ago it was elected, in milliseconds.
    #[serde(default)]
    pub(crate) for_ms: u64,
    /// Its election timeout.
    #[serde(default)]
    pub(crate) election_timeout_ms: Option<u64>,
}

impl LeaderInfo {
    /// Returns the timeout to promise this leader: the longest, unless it announces a valid one.
    pub(crate) fn election_timeout(&self) -> ElectionTimeout {
        self.election_timeout_ms.and_then(ElectionTimeout::from_millis).unwrap_or_default()
    }
}

impl Lease {
    pub(crate) fn new(node_id: u64, election_timeout: ElectionTimeout) -> Lease {
        let inner = Inner { duration: election_timeout.lease(), ..Inner::default() };
        Lease { node_id, election_timeout, inner: Mutex::new(inner) }
    }

    /// Returns the interval of the heartbeats that renew the lease.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        self.election_timeout.heartbeat()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Nothing that holds the lock can leave it half changed.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the members and the voters.
    pub(crate) fn set_members(&self, membership: &Membership) {
        let mut inner = self.lock();
        inner.voters.clone_from(membership.get_joint_config());
        inner.members =
            membership.nodes().map(|(id, address)| (*id, address.raft.clone())).collect();
    }

    /// Whether other nodes vote.
    pub(crate) fn has_others(&self) -> bool {
        self.lock().voters.iter().any(|voters| voters.iter().any(|id| *id != self.node_id))
    }

    /// Returns the Raft address of each member.
    pub(crate) fn members(&self) -> BTreeMap<u64, String> {
        self.lock().members.clone()
    }

    /// What this node reports about its cluster as a leader.
    pub(crate) fn led(&self, now: Moment) -> LeaderInfo {
        let inner = self.lock();
        let needs_others =
            inner.voters.iter().any(|voters| voters.iter().any(|id| *id != self.node_id));
        let has_majority = needs_others && inner.holds(self.node_id, inner.term, now);
        let led_for = inner.since.map_or(Duration::ZERO, |since| now.since(since));
        let for_ms = u64::try_from(led_for.as_millis()).unwrap_or(u64::MAX);
        LeaderInfo {
            voters: inner.voters.clone(),
            members: inner.members.clone(),
            has_majority,
            for_ms,
            election_timeout_ms: Some(self.election_timeout.as_millis()),
        }
    }

    /// Records the answer to a request of this term that was sent at `sent`.
    pub(crate) fn answered(&self, term: u64, node: u64, sent: Moment) {
        let mut inner = self.lock();
        if term < inner.term {
            return;
        }
        if term > inner.term {
            inner.term = term;
            inner.since = Some(sent);
            inner.answered.clear();
        }
        let last = inner.answered.entry(node).or_insert(sent);
        *last = sent.max(*last);
    }

    /// Ends the lease of `term` and of all earlier terms. No answer can renew it.
    pub(crate) fn end_through(&self, term: u64) {
        let mut inner = self.lock();
        inner.ended_through = inner.ended_through.max(term);
    }

    /// Whether the lease of `term` has ended permanently.
    pub(crate) fn has_ended(&self, term: u64) -> bool {
        term <= self.lock().ended_through
    }

    /// Pauses or resumes the requests that renew the lease. These include log entries as well as
    /// heartbeats, because a follower refuses its vote after either.
    pub(crate) fn pause_renewal(&self, is_paused: bool) {
        self.lock().is_renewal_paused = is_paused;
    }

    /// Whether this node must send neither heartbeats nor log entries.
    pub(crate) fn is_renewal_paused(&self) -> bool {
        self.lock().is_renewal_paused
    }

    /// Records the health of a member's disk.
    pub(crate) fn note_health(&self, node: u64, report: DiskReport, now: Moment) {
        self.lock().disks.entry(node).or_default().health = Some((report, now));
    }

    /// The disk health of the members that have reported it recently.
    pub(crate) fn disk_reports(&self, now: Moment) -> BTreeMap<u64, DiskReport> {
        let recent = |(node, disk): (&u64, &Disk)| {
            let (report, at) = disk.health.as_ref()?;
            (now.since(*at) < NODE_ALIVE).then(|| (*node, report.clone()))
        };
        self.lock().disks.iter().filter_map(recent).collect()
    }

    /// Records whether a member's disk is low, from its answer to a request sent at `sent`. Returns
    /// whether that has changed.
    pub(crate) fn note_low_disk(&self, node: u64, is_low: bool, sent: Moment) -> bool {
        let mut inner = self.lock();
        let disk = inner.disks.entry(node).or_default();
        if is_low {
            disk.was_low = Some(sent);
        }
        std::mem::replace(&mut disk.is_low, is_low) != is_low
    }

    /// Records what a member's disk has no space for.
    pub(crate) fn note_shortage(&self, node: u64, shortage: Shortage, missing_bytes: u64) {
        let mut inner = self.lock();
        let disk = inner.disks.entry(node).or_default();
        disk.shortage = shortage;
        disk.missing_bytes = missing_bytes;
    }

    /// The bytes that a member's disk needs to catch up, or 0.
    pub(crate) fn missing_bytes(&self, node: u64) -> u64 {
        self.lock().disks.get(&node).map_or(0, |disk| disk.missing_bytes)
    }

    /// Whether a member's disk is low.
    pub(crate) fn is_low(&self, node: u64) -> bool {
        self.lock().is_low(node)
    }

    /// Whether a member's disk has not been low recently.
    pub(crate) fn has_ample_space(&self, node: u64, now: Moment) -> bool {
        let was_low = self.lock().disks.get(&node).and_then(|disk| disk.was_low);
        was_low.is_none_or(|at| now.since(at) >= AMPLE_SPACE_AFTER)
    }

    /// Whether full disks leave no quorum for this write. `own_is_low` is the state of this node's
    /// disk.
    pub(crate) fn lacks_space(&self, write: Write, own_is_low: bool, now: Moment) -> bool {
        let inner = self.lock();
        let lacks =
            |disk: &Disk| disk.shortage.stops(write) || disk.is_low && write == Write::Publish;
        let is_low = |node: u64| {
            if node == self.node_id {
                own_is_low
            } else {
                inner.disks.get(&node).is_some_and(lacks)
            }
        };
        let answers =
            |node: u64| inner.answered.get(&node).is_some_and(|sent| now.since(*sent) < NODE_ALIVE);
        inner.voters.iter().any(|voters| {
            let able = voters
                .iter()
                .filter(|node| !is_low(**node) && (**node == self.node_id || answers(**node)))
                .count();
            able <= voters.len() / 2 && voters.iter().any(|node| is_low(*node))
        })
    }

    /// When a member last answered. If it never did: when the first member answered in this term.
    pub(crate) fn last_contact(&self, node: u64) -> Option<Moment> {
        let inner = self.lock();
        inner.answered.get(&node).copied().or(inner.since)
    }

    /// Whether the leader of `term` may serve at `now`.
    pub(crate) fn holds(&self, term: u64, now: Moment) -> bool {
        self.lock().holds(self.node_id, term, now)
    }

    /// Whether a quorum has answered within the longest lease. This is no permission to serve. It
    /// keeps a brief lapse of a short lease from ending the wait for a slow commit.
    pub(crate) fn is_followed(&self, term: u64, now: Moment) -> bool {
        self.lock().has_quorum_within(LEADER_LEASE, self.node_id, term, now)
    }
}

impl Inner {
    fn is_low(&self, node: u64) -> bool {
        self.disks.get(&node).is_some_and(|disk| disk.is_low)
    }

    fn holds(&self, own: u64, term: u64, now: Moment) -> bool {
        self.has_quorum_within(self.duration, own, term, now)
    }

    fn has_quorum_within(&self, window: Duration, own: u64, term: u64, now: Moment) -> bool {
        if self.voters.is_empty() || term <= self.ended_through {
            return false;
        }
        self.voters.iter().all(|voters| {
            let others_needed =
                (voters.len() / 2 + 1).saturating_sub(usize::from(voters.contains(&own)));
            let fresh = |node: &&u64| {
                **node != own
                    && self.term == term
                    && self.answered.get(node).is_some_and(|sent| now.since(*sent) < window)
            };
            voters.iter().filter(fresh).count() >= others_needed
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(voters: &[&[u64]]) -> Lease {
        let lease = Lease::new(1, ElectionTimeout::MAX);
        let voters = voters.iter().map(|set| set.iter().copied().collect()).collect();
        lease.set_members(&Membership::new_with_defaults(voters, []));
        lease
    }

    #[test]
    fn lease_holds_while_a_quorum_has_answered_recently() {
        let lease = lease(&[&[1, 2, 3, 4, 5]]);
        let start = Moment::now();
        assert!(!lease.holds(7, start));
        lease.answered(7, 2, start);
        assert!(!lease.holds(7, start));
        lease.answered(7, 3, start);
        assert!(lease.holds(7, start));
        assert!(lease.holds(7, start + LEADER_LEASE.saturating_sub(Duration::from_millis(1))));
        assert!(!lease.holds(7, start + LEADER_LEASE));
        // An answer to an older request does not shorten the lease.
        lease.answered(7, 2, start + LEADER_LEASE);
        lease.answered(7, 2, start);
        lease.answered(7, 4, start + LEADER_LEASE);
        assert!(lease.holds(7, start + LEADER_LEASE));
    }

    #[test]
    fn leader_counts_as_followed_after_a_short_lease_has_lapsed() {
        let lease = Lease::new(1, ElectionTimeout::MIN);
        lease.set_members(&Membership::new_with_defaults(vec![BTreeSet::from([1, 2, 3])], []));
        let start = Moment::now();
        lease.answered(7, 2, start);

        let lapsed = start + ElectionTimeout::MIN.lease();
        assert!(!lease.holds(7, lapsed));
        assert!(lease.is_followed(7, lapsed));
        assert!(!lease.is_followed(7, start + LEADER_LEASE));
    }

    #[test]
    fn missing_or_invalid_announcement_means_the_longest_timeout() {
        for (field, expected) in [
            ("", ElectionTimeout::MAX),
            (r#","election_timeout_ms":0"#, ElectionTimeout::MAX),
            (r#","election_timeout_ms":200"#, ElectionTimeout::MIN),
        ] {
            let json = format!(r#"{{"voters":[],"members":{{}},"has_majority":true{field}}}"#);
            let leader: LeaderInfo = serde_json::from_str(&json).unwrap();
            assert_eq!(leader.election_timeout(), expected, "{json}");
        }
    }

    #[test]
    fn answers_to_another_term_do_not_count() {
        let lease = lease(&[&[1, 2, 3]]);
        let start = Moment::now();
        lease.answered(7, 2, start);
        assert!(!lease.holds(8, start));
        lease.answered(8, 3, start);
        assert!(lease.holds(8, start));
        lease.answered(7, 2, start + LEADER_LEASE);
        assert!(!lease.holds(8, start + LEADER_LEASE));
    }

    #[test]
    fn last_contact_of_a_silent_member_is_the_first_answer_of_the_term() {
        let lease = lease(&[&[1, 2, 3]]);
        let start = Moment::now();
        assert_eq!(lease.last_contact(3), None);
        lease.answered(7, 2, start);
        lease.answered(7, 2, start + LEADER_LEASE);
        assert_eq!(
            (lease.last_contact(2), lease.last_contact(3)),
            (Some(start + LEADER_LEASE), Some(start))
        );
        lease.answered(8, 3, start + LEADER_LEASE);
        assert_eq!(lease.last_contact(2), Some(start + LEADER_LEASE));
    }

    #[test]
    fn publish_needs_disk_space_on_a_responsive_majority() {
        let lease = lease(&[&[1, 2, 3]]);
        let start = Moment::now();
        assert!(
            !lease.lacks_space(Write::Publish, false, start),
            "that they are silent does not mean that they are low"
        );

        lease.answered(7, 2, start);
        lease.answered(7, 3, start);
        assert!(!lease.lacks_space(Write::Publish, true, start), "the others are a quorum");
        assert!(
            lease.note_low_disk(2, true, start) && !lease.note_low_disk(2, true, start),
            "it has changed once"
        );
        assert!(!lease.lacks_space(Write::Publish, false, start));
        assert!(lease.lacks_space(Write::Publish, true, start));
        assert!(
            lease.lacks_space(Write::Publish, false, start + NODE_ALIVE),
            "node 3 is silent, so node 2 is needed"
        );

        lease.note_low_disk(3, true, start);
        assert!(lease.lacks_space(Write::Publish, false, start));
        lease.note_low_disk(3, false, start);
        assert!(!lease.lacks_space(Write::Publish, false, start));
        assert!(
            !lease.has_ample_space(3, start) && lease.has_ample_space(3, start + AMPLE_SPACE_AFTER)
        );
    }

    #[test]
    fn while_members_change_both_quorums_count() {
        let lease = lease(&[&[1, 2, 3], &[3, 4, 5]]);
        let start = Moment::now();
        lease.answered(1, 2, start);
        lease.answered(1, 4, start);
        assert!(!lease.holds(1, start));
        lease.answered(1, 3, start);
        assert!(lease.holds(1, start));
    }

    #[test]
    fn lone_voter_holds_the_lease_and_a_node_without_voters_does_not() {
        assert!(lease(&[&[1]]).holds(3, Moment::now()));
        assert!(!lease(&[]).holds(3, Moment::now()));
    }
}
