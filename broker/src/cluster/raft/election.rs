//! Pre-vote and election backoff. A node campaigns only if a majority of the voters would vote for
//! it. A voter agrees if it has no recent leader, and its log is not ahead of the candidate's.
//!
//! Without the first condition, a partitioned node would keep raising its term, and depose a
//! healthy leader when it returns. Without the second, a node with a stale log would keep voting
//! for itself just before the better candidate asks it. openraft rejects a stale candidate without
//! adopting its term, so the two could repeat this for ever. Pre-vote does not affect safety, and
//! does not delay an election.
//!
//! A node campaigns as soon as it wins the pre-vote. All followers lose their leader at the same
//! moment, so they start in the order of their ids to avoid a split vote. A candidate that loses
//! backs off for a random time that grows.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;

use super::fan_out::until_enough;
use super::lease::Lease;
use super::log::{Log, WriteProgress, chain};
use super::rpc;
use super::types::Runtime;
use super::types::{Address, LogId, RaftHandle};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::healing;
use crate::cluster::membership::voters::is_quorum;
use crate::cluster::state::State;
use crate::files::Files;
use crate::limits::{ELECTION_MAX, ELECTION_MIN, LEADER_HEARTBEAT};
use crate::runtime::{now, random_duration, since};

/// The timeout of a pre-vote.
const PRE_VOTE_TIMEOUT: Duration = ELECTION_MAX;

/// For this long after losing its leader, a node repeats its pre-vote quickly, because the other
/// voters' promises are about to expire too.
const EAGER_PHASE: Duration = ELECTION_MAX;

/// The timeout of a pre-vote in that phase, in which the old leader may never answer.
const EAGER_PRE_VOTE_TIMEOUT: Duration = LEADER_HEARTBEAT.saturating_mul(2);

/// The pause between pre-votes in that phase, and between the starts of consecutive voters.
const STAGGER: Duration = Duration::from_millis(25);

/// The longest backoff for each lost campaign.
const BACKOFF_MAX: Duration = ELECTION_MAX;

/// The number of lost campaigns after which the backoff stops growing.
const LOST_MAX: u32 = 5;

/// How long a node with a low disk lets other nodes campaign first.
const LOW_DISK_DELAY: Duration = ELECTION_MAX.saturating_mul(2);

/// How long a leader's disk may hang before it lets others lead.
const DISK_HANG_TIMEOUT: Duration = Duration::from_secs(3);

/// Signs that another node is about to campaign.
#[derive(Debug, Default)]
pub(crate) struct Rivals {
    /// When this node last granted a pre-vote to a node with a lower id.
    preferred: Mutex<Option<Instant>>,
}

impl Rivals {
    pub(super) fn note_preferred(&self) {
        *self.preferred.lock().unwrap_or_else(PoisonError::into_inner) = Some(now());
    }

    /// Whether a node that has had no leader for `waited` should let another one go first.
    fn go_first(&self, waited: Duration) -> bool {
        let preferred = *self.preferred.lock().unwrap_or_else(PoisonError::into_inner);
        waited < EAGER_PHASE && preferred.is_some_and(|at| since(at) < ELECTION_MIN)
    }
}

/// Starts elections when they are needed, for as long as it is polled. `asked` sends a pre-vote
/// with this node's last log id, and returns `None` if there is no answer.
pub(crate) async fn watch<F: Files, A>(
    raft: &RaftHandle,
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
        if let Err(error) = healing::finish_if_caught_up(log).await {
            tracing::warn!(error = %chain(&error), "cannot record that this node has caught up");
        }
        // A leader whose disk hangs lets its lease expire, so that the others elect a new one.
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
            raft.runtime_config().heartbeat(!hangs);
            lease.pause_renewal(hangs);
            hung = hangs;
        }

        let state = State::of(log, flags, lease);
        if matches!(state, State::Leading | State::Following) {
            leaderless_since = None;
            backoff = Backoff::default();
        }

        let Some(rank) = rank(raft).filter(|_| !hangs && state.capabilities().campaigns) else {
            let pause = flags.promise.remaining().unwrap_or(LEADER_HEARTBEAT);
            Runtime::sleep(pause.clamp(Duration::from_millis(1), LEADER_HEARTBEAT)).await;
            continue;
        };

        let waited = since(*leaderless_since.get_or_insert_with(|| {
            tracing::info!("no contact with a leader; starting a pre-vote");
            now()
        }));
        let (timeout, pause) = match waited < EAGER_PHASE {
            true => (EAGER_PRE_VOTE_TIMEOUT, STAGGER),
            false => (PRE_VOTE_TIMEOUT, LEADER_HEARTBEAT / 2 + random_duration(LEADER_HEARTBEAT)),
        };
        let is_due = waited >= STAGGER * rank && backoff.is_over();
        let is_free = || may_campaign(log, flags, lease, waited);

        // A leader or a rival may appear during the pre-vote, so the check is repeated.
        if is_due && is_free() && wins_pre_vote(raft, log, timeout, &asked).await && is_free() {
            backoff.extend();
            // A Raft that has stopped reports that in its metrics.
            let _ = rpc::campaign(raft, flags).await;
        }
        Runtime::sleep(pause).await;
    }
}

/// Returns this node's position among the voters other than its last leader, or `None` if it is not
/// a voter.
fn rank(raft: &RaftHandle) -> Option<u32> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let candidates = metrics
        .membership_config
        .voter_ids()
        .filter(|id| *id == metrics.id || Some(*id) != metrics.current_leader);
    candidates.zip(0..).find_map(|(id, rank)| (id == metrics.id).then_some(rank))
}

/// Whether a node that has had no leader for `waited` may start an election at this moment.
fn may_campaign<F: Files>(
    log: &Log<F>,
    flags: &NodeFlags,
    lease: &Lease,
    waited: Duration,
) -> bool {
    // Nothing can be published while a node with a low disk leads.
    let goes_last = flags.low.load(Ordering::Acquire) && waited < LOW_DISK_DELAY;
    // During a leadership transfer, the other nodes let the chosen successor campaign first. They
    // stop waiting once they have heard from a new leader, so they can replace it without delay.
    let awaits_successor = flags.transfer.recent().is_some_and(|notice| {
        notice.has_resigned && !flags.promise.has_followed_after(notice.term)
    });
    State::of(log, flags, lease).capabilities().campaigns
        && !flags.promise.is_busy()
        && !flags.rivals.go_first(waited)
        && !goes_last
        && !awaits_successor
}

/// Detects a disk that hangs.
#[derive(Default)]
struct DiskWatchdog {
    /// The log's progress while a write is waiting, and since when it has not changed.
    waiting: Option<(WriteProgress, Instant)>,
}

impl DiskWatchdog {
    fn hangs<F: Files>(&mut self, log: &Log<F>) -> bool {
        let progress = log.progress_while_writing();
        if progress != self.waiting.map(|(progress, _)| progress) {
            self.waiting = progress.map(|progress| (progress, now()));
        }
        self.waiting.is_some_and(|(_, began)| since(began) > DISK_HANG_TIMEOUT)
    }
}

/// The time between two campaigns.
#[derive(Default)]
struct Backoff {
    /// The number of campaigns since the last contact with a leader.
    campaigns: u32,
    until: Option<Instant>,
}

impl Backoff {
    fn extend(&mut self) {
        self.campaigns = LOST_MAX.min(self.campaigns + 1);
        self.until = Some(now() + ELECTION_MIN + random_duration(BACKOFF_MAX * self.campaigns));
    }

    fn is_over(&self) -> bool {
        self.until.is_none_or(|until| now() >= until)
    }
}

/// Whether a majority would vote for this node.
async fn wins_pre_vote<F: Files, A>(
    raft: &RaftHandle,
    log: &Log<F>,
    timeout: Duration,
    asked: &impl Fn(u64, Address, Option<LogId>) -> A,
) -> bool
where
    A: Future<Output = Option<bool>> + Send + 'static,
{
    let membership = Arc::clone(&raft.metrics().borrow_watched().membership_config);
    let membership = membership.membership();
    let own = log.hard_state().node_id;
    let last = log.last();
    let others = membership.nodes().filter(|(id, _)| {
        **id != own && membership.get_joint_config().iter().any(|voters| voters.contains(id))
    });
    let mut willing = BTreeSet::from([own]);

    // A lone voter has nobody to ask.
    if is_quorum(membership, &willing) {
        return true;
    }
    // It does not wait for the remaining voters once it has a majority.
    until_enough(
        others.map(|(id, address)| (*id, asked(*id, address.clone(), last))),
        timeout,
        |id, would_vote| {
            if would_vote {
                willing.insert(id);
            }
            is_quorum(membership, &willing)
        },
    )
    .await
}
