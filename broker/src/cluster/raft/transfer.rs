//! Leadership transfer without waiting for the leader lease to expire.
//!
//! The leader stops serving, waits until its successor has the whole log, and resigns: it ends its
//! lease for the rest of the term. Only then does it release the voters from their promise
//! (`promise.rs`) and tell the successor to campaign. If any later step fails, an ordinary election
//! follows. If too few voters can be released, the leader waits until their promises have expired.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use serde::{Deserialize, Serialize};

use super::apply_queue::ApplyQueue;
use super::fan_out::until_enough;
use super::lease::Lease;
use super::log::Log;
use super::moment::Moment;
use super::rpc;
use super::types::{RaftHandle, Runtime, Vote};
use crate::cluster::link::NodeFlags;
use crate::cluster::membership::voters::is_quorum;
use crate::cluster::status::ClusterError;
use crate::files::Files;
use crate::limits::{ELECTION_MAX, ELECTION_MIN, LEADER_HEARTBEAT, NODE_ALIVE, VOTE_TIMEOUT};
use crate::runtime::{now, since};

/// How long the shard may take to store its leases and stop by itself.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(2_500);

/// How long connections may take to write the last replies, which need the lease.
const REPLY_TIMEOUT: Duration = Duration::from_millis(50);

/// How long the successor may take to sync the end of the log.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a node may take to answer a [`Notice`].
const NOTICE_TIMEOUT: Duration = ELECTION_MIN;

/// The time after a resignation by which all promises have expired.
const PROMISE_EXPIRY: Duration = ELECTION_MAX.saturating_add(LEADER_HEARTBEAT);

/// How long after a resignation only the successor may campaign.
const HEAD_START: Duration = ELECTION_MAX.saturating_add(ELECTION_MIN);

const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Announces a transfer to another node. The field names are part of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notice {
    /// The term of the outgoing leader.
    pub(crate) term: u64,
    pub(crate) successor: u64,
    /// The leader will not serve again in this term. If false, it is still draining.
    pub(crate) has_resigned: bool,
}

/// The last [`Notice`] that a node has sent or received.
#[derive(Debug, Default)]
pub(crate) struct LastNotice(Mutex<Option<(Notice, Instant)>>);

impl LastNotice {
    fn set(&self, notice: Option<Notice>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = notice.map(|it| (it, now()));
    }

    /// Returns the notice, unless its transfer should have moved on by now.
    pub(crate) fn recent(&self) -> Option<Notice> {
        let (notice, at) = (*self.0.lock().unwrap_or_else(PoisonError::into_inner))?;
        let lifetime = if notice.has_resigned { HEAD_START } else { DRAIN_TIMEOUT };
        (since(at) < lifetime).then_some(notice)
    }
}

/// Handles a [`Notice`]. Returns whether this node can take part in the election.
pub(crate) fn receive<F: Files>(log: &Log<F>, flags: &NodeFlags, notice: Notice) -> bool {
    if notice.has_resigned {
        flags.promise.release(notice.term);
    }
    flags.transfer.set(Some(notice));
    !log.is_healing()
}

/// Sends the requests of a transfer, over the real or the simulated network.
pub(crate) trait Transport: Clone + Send + Sync + 'static {
    /// Returns the node's result of [`receive`], or `None` if it is unreachable.
    fn notify(self, to: u64, notice: Notice)
    -> impl Future<Output = Option<bool>> + Send + 'static;

    /// Makes the node call [`rpc::elect`].
    fn tell_to_elect(self, to: u64) -> impl Future<Output = io::Result<()>> + Send;
}

/// One transfer, run by the leader of `term`.
pub(crate) struct Transfer<'a, F: Files, T> {
    pub(crate) raft: &'a RaftHandle,
    pub(crate) log: &'a Log<F>,
    pub(crate) lease: &'a Lease,
    pub(crate) flags: &'a Arc<NodeFlags>,
    pub(crate) queue: &'a ApplyQueue,
    pub(crate) transport: T,
    pub(crate) term: u64,
    pub(crate) successor: u64,
}

impl<F: Files, T: Transport> Transfer<'_, F, T> {
    /// Returns when the successor has been elected.
    ///
    /// # Errors
    /// `Refused` if clients were not interrupted, and `Unfinished` otherwise.
    pub(crate) async fn run(self) -> Result<(), ClusterError> {
        let successor = self.successor;
        self.announce().await?;

        let is_ready = self.stop_serving().await;
        if is_ready {
            self.resign();
        }
        self.flags.draining.store(false, Ordering::Release);
        self.flags.yielding.store(false, Ordering::Release);
        self.queue.nudge();
        if !is_ready {
            self.flags.transfer.set(None);
            return Err(ClusterError::Unfinished(format!(
                "the leadership transfer failed before node {successor} had the whole log; try \
                 again"
            )));
        }

        let resigned = now();
        if !self.release_voters().await {
            Runtime::sleep(PROMISE_EXPIRY.saturating_sub(since(resigned))).await;
        }
        self.transport.clone().tell_to_elect(successor).await.map_err(|error| {
            ClusterError::Unfinished(format!(
                "node {successor} does not answer: {error}; the other nodes will elect a leader"
            ))
        })?;
        self.await_election().await
    }

    fn notice(&self, has_resigned: bool) -> Notice {
        Notice { term: self.term, successor: self.successor, has_resigned }
    }

    /// Prepares the successor for the clients that this node is about to redirect to it.
    async fn announce(&self) -> Result<(), ClusterError> {
        let notice = self.notice(false);
        let answer = self.transport.clone().notify(self.successor, notice);
        match Runtime::timeout(NOTICE_TIMEOUT, answer).await {
            Ok(Some(true)) => self.flags.transfer.set(Some(notice)),
            Ok(Some(false)) => {
                return Err(ClusterError::Refused(format!(
                    "node {} is still copying data; try again when it has caught up",
                    self.successor
                )));
            }
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }

    /// Drains the shard. Returns whether this node still leads, and the successor has its log.
    async fn stop_serving(&self) -> bool {
        let flags = self.flags;
        let is_deposed = || flags.led.load(Ordering::Acquire) != self.term;
        let has_stopped = || flags.serving.load(Ordering::Acquire) == 0;
        flags.draining.store(true, Ordering::Release);
        poll(DRAIN_TIMEOUT, || {
            self.queue.nudge();
            has_stopped()
        })
        .await;

        flags.yielding.store(true, Ordering::Release);
        self.queue.nudge();
        let is_ready = poll(CATCH_UP_TIMEOUT, || {
            is_deposed() || has_stopped() && self.successor_has_caught_up()
        })
        .await;

        poll(REPLY_TIMEOUT, || !flags.has_unsent_replies()).await;
        is_ready && !is_deposed()
    }

    fn successor_has_caught_up(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&self.successor));
        matched.is_some_and(|matched| *matched >= self.log.last())
    }

    /// Ends the lease, and makes this node a follower that has voted for the successor.
    fn resign(&self) {
        self.lease.end_through(self.term);
        receive(self.log, self.flags, self.notice(true));

        // Saving the vote must not delay the transfer, whose cause may be this node's slow disk.
        let raft = self.raft.clone();
        let log = self.log.clone();
        let ballot = self.flags.promise.begin_ballot();
        let vote = Vote::new(self.term + 1, self.successor);
        Runtime::spawn(async move {
            // A Raft that has stopped reports that in its metrics.
            let _ = rpc::adopt_vote(&raft, &log, vote).await;
            drop(ballot);
        });
    }

    /// Announces the resignation. Returns whether the successor can be elected at once.
    async fn release_voters(&self) -> bool {
        let own = self.log.hard_state().node_id;
        let stored = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        let can_elect = |released: &BTreeSet<u64>| {
            released.contains(&self.successor) && is_quorum(stored.membership(), released)
        };
        let is_alive =
            |id| self.lease.last_contact(id).is_some_and(|at| Moment::now().since(at) < NODE_ALIVE);
        let notices: Vec<_> = stored
            .voter_ids()
            .filter(|id| *id != own && is_alive(*id))
            .map(|id| (id, self.transport.clone().notify(id, self.notice(true))))
            .collect();

        // A quorum without this node is better, because it does not depend on this node's disk.
        let mut released = BTreeSet::new();
        until_enough(notices, NOTICE_TIMEOUT, |id, can_vote| {
            if can_vote {
                released.insert(id);
            }
            can_elect(&released)
        })
        .await;
        released.insert(own);
        can_elect(&released)
    }

    async fn await_election(&self) -> Result<(), ClusterError> {
        let next_leader = || {
            let vote = self.raft.metrics().borrow_watched().vote;
            vote.leader_id.voted_for.filter(|_| vote.committed && vote.leader_id.term > self.term)
        };
        poll(VOTE_TIMEOUT, || next_leader().is_some()).await;
        if next_leader() == Some(self.successor) {
            return Ok(());
        }
        Err(ClusterError::Unfinished(format!(
            "node {} was not elected; see `qwer-q cluster status`",
            self.successor
        )))
    }
}

/// Returns whether `is_reached` became true in time. The pauses grow with the time spent.
async fn poll(time_limit: Duration, is_reached: impl Fn() -> bool) -> bool {
    let began = now();
    while !is_reached() {
        if since(began) >= time_limit {
            return false;
        }
        Runtime::sleep(POLL_INTERVAL.max(since(began) / 100)).await;
    }
    true
}
