//! Pre-vote and election backoff. A node campaigns only if a majority of the voters would vote for
//! it. A voter agrees if it has no recent leader, and its log is not ahead of the candidate's.
//!
//! Without the first condition, a partitioned node would keep raising its term, and depose a
//! healthy leader when it returns. Without the second, a node with a stale log would keep voting
//! for itself just before the better candidate asks it. openraft rejects a stale candidate without
//! adopting its term, so the two could repeat this for ever. Pre-vote does not affect safety, and
//! does not delay an election.
//!
//! A candidate that loses backs off for a random time that grows. openraft 0.9 draws a node's
//! election timeout only once, so two nodes with the same timeout would split every vote. It also
//! waits two more seconds after it has seen a longer log, so the backoff must grow beyond that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use openraft::{AsyncRuntime, ServerState};

use super::fan_out::until_enough;
use super::lease::Lease;
use super::log::{Log, chain};
use super::types::Runtime;
use super::types::{Address, LogId, Raft};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::healing;
use crate::cluster::state::State;
use crate::files::Files;
use crate::limits::{ELECTION_MAX, LEADER_HEARTBEAT};
use crate::runtime::{now, part_of};

/// How long others may take to say whether they would vote for this node.
const PRE_VOTE_TIMEOUT: Duration = ELECTION_MAX;

/// The longest backoff for each lost campaign. It must exceed an election timeout to separate two
/// candidates.
const BACKOFF_MAX: Duration = ELECTION_MAX.saturating_mul(2);

/// Lost campaigns that lengthen the backoff. Then it can exceed openraft's longest wait, which is
/// three times [`ELECTION_MAX`].
const LOST_MAX: u32 = 3;

/// How long a node whose disk is low lets others ask for votes before it does.
const LOW_WAITS: Duration = ELECTION_MAX.saturating_mul(2);

/// How long a leader's disk may hang before it lets others lead.
const DISK_HANG_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a leader has contacted this node within an election timeout.
pub(crate) fn has_recent_leader(flags: &NodeFlags) -> bool {
    flags.heard().is_some_and(|heard| now().saturating_duration_since(heard) < ELECTION_MAX)
}

/// Enables and disables elections for as long as it is polled. `asked` sends a pre-vote with this
/// node's last log id. `None`: no answer.
pub(crate) async fn watch<F: Files, A>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    asked: impl Fn(u64, Address, Option<LogId>) -> A,
) where
    A: Future<Output = Option<bool>> + Send + 'static,
{
    let mut leaderless_since: Option<Instant> = None;
    let mut backoff = Backoff::default();
    let mut disk = DiskWatchdog::default();
    let mut hung = false;
    loop {
        if let Err(error) = healing::look(log).await {
            tracing::warn!(error = %chain(&error), "cannot record that this node has caught up");
        }
        // A leader whose disk hangs stops its heartbeats, so that the others elect a new one.
        let hangs = disk.hangs(log);
        if hangs != hung {
            if hangs {
                tracing::warn!(
                    "this node's disk hangs: nothing was synced for {DISK_HANG_TIMEOUT:?}; the \
                     node does not lead until the disk works again"
                );
            } else {
                tracing::info!("this node's disk works again");
            }
            // Only on a change, because a leadership transfer uses the same switch.
            flags.pause_heartbeats(raft, hangs);
            hung = hangs;
        }
        let state = State::of(log, flags, lease);
        if matches!(state, State::Leading | State::Following) {
            leaderless_since = None;
            backoff = Backoff::default();
        }
        let allowed = !hangs && state.rights().campaigns && {
            if leaderless_since.is_none() && raft.metrics().borrow().state == ServerState::Follower
            {
                leaderless_since = Some(now());
                tracing::info!("no contact with a leader; starting a pre-vote");
            }
            // Nothing can be published while a node with a low disk leads.
            let goes_last = flags.low.load(Ordering::Acquire)
                && leaderless_since
                    .is_some_and(|since| now().saturating_duration_since(since) < LOW_WAITS);
            !goes_last && backoff.is_over(raft) && wins_pre_vote(raft, log, &asked).await
        };
        raft.runtime_config().elect(allowed);
        Runtime::sleep(LEADER_HEARTBEAT).await;
    }
}

/// Detects a disk that hangs.
#[derive(Default)]
struct DiskWatchdog {
    synced: Option<LogId>,
    /// Since when entries have waited for a sync without progress.
    waits_since: Option<Instant>,
}

impl DiskWatchdog {
    fn hangs<F: Files>(&mut self, log: &Log<F>) -> bool {
        let last = log.last();
        let synced = log.at_most_synced(last);
        if synced == last || synced != self.synced {
            *self = DiskWatchdog { synced, waits_since: None };
        }
        synced != last
            && now().saturating_duration_since(*self.waits_since.get_or_insert_with(now))
                > DISK_HANG_TIMEOUT
    }
}

/// The time between two campaigns.
#[derive(Default)]
struct Backoff {
    /// The term of the last campaign that was seen.
    term: u64,
    /// Campaigns since a leader was heard.
    campaigns: u32,
    until: Option<Instant>,
}

impl Backoff {
    fn is_over(&mut self, raft: &openraft::Raft<Raft>) -> bool {
        let (state, term) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow();
            (metrics.state, metrics.current_term)
        };
        if state == ServerState::Candidate && term > self.term {
            let campaigns = self.campaigns.saturating_add(1);
            *self = Backoff {
                term,
                campaigns,
                until: Some(now() + part_of(BACKOFF_MAX * campaigns.min(LOST_MAX))),
            };
        }
        self.until.is_none_or(|until| now() >= until)
    }
}

/// Whether a majority would vote for this node.
async fn wins_pre_vote<F: Files, A>(
    raft: &openraft::Raft<Raft>,
    log: &Log<F>,
    asked: &impl Fn(u64, Address, Option<LogId>) -> A,
) -> bool
where
    A: Future<Output = Option<bool>> + Send + 'static,
{
    let membership = Arc::clone(&raft.metrics().borrow().membership_config);
    let membership = membership.membership();
    let (own, last) = (log.hard_state().node_id, log.last());
    let others = membership.nodes().filter(|(id, _)| {
        **id != own && membership.get_joint_config().iter().any(|voters| voters.contains(id))
    });
    let mut willing = BTreeSet::from([own]);
    let is_quorum = |willing: &BTreeSet<u64>| {
        let mut configurations = membership.get_joint_config().iter();
        configurations.all(|voters| voters.intersection(willing).count() > voters.len() / 2)
    };
    // A lone voter has nobody to ask.
    if is_quorum(&willing) {
        return true;
    }
    // It does not wait for the remaining voters once it has a majority.
    until_enough(
        others.map(|(id, address)| (*id, asked(*id, address.clone(), last))),
        PRE_VOTE_TIMEOUT,
        |id, would_vote| {
            if would_vote {
                willing.insert(id);
            }
            is_quorum(&willing)
        },
    )
    .await
}
