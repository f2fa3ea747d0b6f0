//! The shard's interface to the cluster: it proposes turns, receives committed entries, and checks
//! whether it may serve clients.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_core::Format;
use qwerq_storage::journal::Position;
use qwerq_storage::store::{RowChange, Shortage, Write};
use tokio::sync::oneshot;

use super::raft::applied_state::AppliedState;
use super::raft::apply_queue::{ApplyQueue, Committed, Content};
use super::raft::election::Rivals;
use super::raft::hard_state::HardState;
use super::raft::lease::Lease;
use super::raft::log::Log;
use super::raft::moment::Moment;
use super::raft::promise::Promise;
use super::raft::record;
use super::raft::transfer::LastNotice;
use super::raft::types::{RaftHandle, Turn};
use super::time::ClusterTime;
use crate::files::{DiskFiles, Files};
use crate::limits::QUORUM_TIMEOUT;
use crate::runtime::{now, sleep};
use crate::session::{Fence, Outbox};

/// The state of a node that its threads share.
#[derive(Debug, Default)]
pub(crate) struct NodeFlags {
    /// The term in which Raft reports this node as the leader, or 0.
    pub(crate) led: AtomicU64,
    /// That term once a quorum has answered in it, or 0. Until then openraft drops proposals.
    pub(crate) confirmed: AtomicU64,
    /// The term in which its shard serves, or 0.
    pub(crate) serving: AtomicU64,
    /// The index after the last entry that the shard has applied.
    pub(crate) applied: AtomicU64,
    /// The format in which the shard writes.
    pub(crate) format: AtomicU8,
    /// It is about to transfer the leadership, and waits for its shard to drain.
    pub(crate) draining: AtomicBool,
    /// It is transferring the leadership, and must not serve.
    pub(crate) yielding: AtomicBool,
    /// Its disk is low.
    pub(crate) low: AtomicBool,
    /// Its disk is short of space, so it keeps little of its log.
    pub(crate) short: AtomicBool,
    /// The [`Shortage`] of its disk, as a number.
    pub(crate) shortage: AtomicU8,
    /// The bytes that its disk needs for the leader's entries or snapshot, or 0.
    pub(crate) missing_bytes: AtomicU64,
    /// Raft has stopped. The cause has been logged.
    pub(crate) failed: AtomicBool,
    /// Its files are obsolete: a snapshot is ready to replace them, or its cluster was superseded.
    pub(crate) replaced: AtomicBool,
    /// The commit index that leaders have announced.
    announced: Mutex<Announced>,
    /// Whether the node keeps up with that commit index.
    pub(crate) readiness: super::readiness::Readiness,
    /// Its promise not to vote while its leader's lease holds.
    pub(crate) promise: Promise,
    /// The leadership transfer in progress.
    pub(crate) transfer: LastNotice,
    /// The other nodes that may be about to campaign.
    pub(crate) rivals: Rivals,
    /// The connections that had unsent replies when the last leadership ended.
    closing: Mutex<Vec<Weak<Outbox>>>,
}

/// The commit index that leaders have announced to a node since its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Announced {
    /// The number of announcements.
    pub(crate) times: u64,
    /// The last committed entry.
    pub(crate) committed_index: u64,
}

impl NodeFlags {
    /// The flags of a node that starts now.
    pub(crate) fn new(hard_state: &HardState) -> NodeFlags {
        NodeFlags { promise: Promise::at_startup(hard_state), ..NodeFlags::default() }
    }

    /// Returns the term in which this node leads, unless it is transferring the leadership.
    pub(crate) fn leads(&self) -> Option<u64> {
        let term = self.led.load(Ordering::Acquire);
        let has_drained =
            self.draining.load(Ordering::Acquire) && self.serving.load(Ordering::Acquire) == 0;
        (term > 0 && !has_drained && !self.yielding.load(Ordering::Acquire)).then_some(term)
    }

    /// Whether a connection of the last leadership still has replies to write.
    pub(crate) fn has_unsent_replies(&self) -> bool {
        let closing = self.closing.lock().unwrap_or_else(PoisonError::into_inner);
        closing.iter().filter_map(Weak::upgrade).any(|outbox| outbox.has_unsent_replies())
    }

    /// The commit index that leaders have announced.
    pub(crate) fn announced(&self) -> Announced {
        *self.announced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a leader's announcement that the entries below this index are committed.
    pub(crate) fn announce(&self, committed_index: u64) {
        let mut announced = self.announced.lock().unwrap_or_else(PoisonError::into_inner);
        *announced = Announced {
            times: announced.times + 1,
            committed_index: committed_index.max(announced.committed_index),
        };
    }
}

/// The lease of one term, for the writers of connections. During a transfer it stays open until
/// the leader resigns, so that the last replies are sent.
#[derive(Debug)]
pub(crate) struct TermFence {
    term: u64,
    lease: Arc<Lease>,
    flags: Arc<NodeFlags>,
}

impl Fence for TermFence {
    fn is_open(&self) -> bool {
        self.flags.led.load(Ordering::Acquire) == self.term
            && self.lease.holds(self.term, Moment::now())
    }
}

/// A committed entry, for the shard.
#[derive(Debug)]
pub(crate) struct CommittedEntry {
    /// Its index in the journal.
    pub(crate) index: u64,
    /// The term in which it was proposed.
    pub(crate) term: u64,
    /// The turn's bytes and their position in the journal, or `None` for a membership or no-op
    /// entry.
    pub(crate) turn: Option<(Bytes, Position)>,
}

/// The link between a shard and its cluster. Dropping it stops Raft and closes the journal, and
/// waits for both.
pub(crate) struct Link<F: Files = DiskFiles> {
    pub(crate) raft: RaftHandle,
    pub(crate) log: Log<F>,
    pub(crate) queue: Arc<ApplyQueue>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) flags: Arc<NodeFlags>,
    pub(crate) time: Arc<ClusterTime>,
    /// The last entry and the membership that the shard has applied.
    pub(crate) applied_state: AppliedState,
    /// The journal segment with the last applied turn, or 0 if there was none since startup.
    pub(crate) segment: u32,
    pub(crate) stop: Option<oneshot::Sender<()>>,
    pub(crate) thread: Option<JoinHandle<()>>,
}

/// Why the shard must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interruption {
    /// Raft has stopped.
    Failed,
    /// The files are about to be replaced.
    Replaced,
}

impl<F: Files> Link<F> {
    /// Returns the term in which this node leads, unless it is transferring the leadership.
    pub(crate) fn leads(&self) -> Option<u64> {
        self.flags.leads()
    }

    /// Returns the term in which Raft reports this node as the leader, even during a transfer.
    pub(crate) fn raft_term(&self) -> Option<u64> {
        Some(self.flags.led.load(Ordering::Acquire)).filter(|term| *term > 0)
    }

    /// Makes a transfer wait briefly until these connections have written their replies.
    pub(crate) fn set_closing<'a>(&self, outboxes: impl Iterator<Item = &'a Arc<Outbox>>) {
        let unsent = outboxes.filter(|outbox| outbox.has_unsent_replies()).map(Arc::downgrade);
        *self.flags.closing.lock().unwrap_or_else(PoisonError::into_inner) = unsent.collect();
    }

    /// Whether a quorum still follows the leader of `term`; see [`Lease::is_followed`].
    pub(crate) fn is_followed(&self, term: u64) -> bool {
        self.leads() == Some(term) && self.lease.is_followed(term, Moment::now())
    }

    /// Whether the cluster has other voters.
    pub(crate) fn has_replicas(&self) -> bool {
        self.lease.has_others()
    }

    /// Whether the shard should drain and then end its leadership.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.flags.draining.load(Ordering::Acquire)
    }

    /// Whether the leader of `term` may serve right now.
    pub(crate) fn may_serve(&self, term: u64) -> bool {
        self.leads() == Some(term) && self.lease.holds(term, Moment::now())
    }

    /// Whether the leader of `term` may propose the entry that begins its leadership.
    pub(crate) fn may_begin(&self, term: u64) -> bool {
        self.may_serve(term) && self.flags.confirmed.load(Ordering::Acquire) == term
    }

    /// The fence of a connection that is served in `term`.
    pub(crate) fn fence(&self, term: u64) -> TermFence {
        TermFence { term, lease: Arc::clone(&self.lease), flags: Arc::clone(&self.flags) }
    }

    /// Waits until the leader of `term` may serve. Returns false if it loses the leadership or the
    /// wait times out.
    pub(crate) fn await_lease(&self, term: u64) -> bool {
        const POLL_INTERVAL: Duration = Duration::from_millis(5);
        let until = now() + QUORUM_TIMEOUT;
        while !self.may_serve(term) {
            if self.leads() != Some(term) || now() >= until {
                return false;
            }
            sleep(POLL_INTERVAL);
        }
        true
    }

    pub(crate) fn interruption(&self) -> Option<Interruption> {
        if self.flags.failed.load(Ordering::Acquire) {
            Some(Interruption::Failed)
        } else if self.flags.replaced.load(Ordering::Acquire) {
            Some(Interruption::Replaced)
        } else {
            None
        }
    }

    /// Publishes this node's disk shortage to its peers. Returns the kinds of writes for which the
    /// cluster has no space.
    pub(crate) fn shortage(&self, own: Shortage) -> Shortage {
        let is_low = own.stops(Write::Publish);
        self.flags.shortage.store(own.0, Ordering::Release);
        if self.flags.low.swap(is_low, Ordering::AcqRel) != is_low {
            self.tell_log_of_space();
        }
        Shortage::find(|write| {
            own.stops(write) || self.lease.lacks_space(write, false, Moment::now())
        })
    }

    /// Records whether this node's disk is short of space.
    pub(crate) fn set_short(&self, is_short: bool) {
        if self.flags.short.swap(is_short, Ordering::AcqRel) != is_short {
            self.tell_log_of_space();
        }
    }

    /// Call it only after a change, because it adds a job that later appends wait for.
    fn tell_log_of_space(&self) {
        let NodeFlags { low, short, .. } = &*self.flags;
        self.log.set_low(low.load(Ordering::Acquire) || short.load(Ordering::Acquire));
    }

    /// Records the term in which the shard serves.
    pub(crate) fn set_serving(&self, term: Option<u64>) {
        self.flags.serving.store(term.unwrap_or(0), Ordering::Release);
    }

    /// Returns the format that a new node must read.
    pub(crate) fn format(&self) -> Format {
        Format(self.flags.format.load(Ordering::Acquire))
    }

    /// Records the format that a new node must read.
    pub(crate) fn set_format(&self, format: Format) {
        self.flags.format.store(format.0, Ordering::Release);
    }

    /// Proposes a turn. If it is committed, [`Link::take`] returns it.
    pub(crate) fn propose(&mut self, turn: Bytes) {
        self.queue.attend();
        let proposed = pin!(self.raft.client_write_ff(Turn::new(turn), None));
        // This only queues the proposal, and the queue holds far more than the shard and the peers
        // have in flight. A stopped Raft shows as an interruption.
        let _ = proposed.poll(&mut Context::from_waker(Waker::noop()));
    }

    /// Takes the next committed entry. If there is none, the next one to arrive will wake the
    /// shard.
    pub(crate) fn take(&mut self) -> Option<CommittedEntry> {
        self.queue.take().map(|committed| self.applicable(committed))
    }

    /// Whether the shard may wait for something else, see [`ApplyQueue::may_leave`].
    pub(crate) fn may_leave(&self) -> bool {
        self.queue.may_leave()
    }

    /// Waits for the next committed entry. Returns `None` if the node's state changes or the
    /// deadline passes first.
    pub(crate) fn wait(&mut self, until: Instant) -> Option<CommittedEntry> {
        self.queue.wait(until).map(|committed| self.applicable(committed))
    }

    fn applicable(&mut self, committed: Committed) -> CommittedEntry {
        let Committed { log_id, content } = committed;
        self.applied_state.last = Some(log_id);
        let turn = match content {
            Content::Turn(bytes, position) => {
                self.segment = position.segment;
                Some((bytes, position))
            }
            Content::Membership(membership) => {
                self.applied_state.membership = membership;
                None
            }
            Content::Blank => None,
        };
        self.flags.applied.store(log_id.index + 1, Ordering::Release);
        CommittedEntry {
            index: record::journal_index(log_id.index),
            term: log_id.leader_id.term,
            turn,
        }
    }

    /// The journal's index of the last entry that was taken.
    pub(crate) fn applied(&self) -> u64 {
        self.applied_state.last.map_or(0, |last| record::journal_index(last.index))
    }

    /// The segment of the journal before which no further entries will be taken.
    pub(crate) fn open_segment(&self) -> u32 {
        self.segment
    }

    /// Returns the cluster's row for a checkpoint of the entries taken so far.
    pub(crate) fn row(&self) -> RowChange {
        self.applied_state.row()
    }

    /// Returns the size of the journal on disk, in bytes.
    pub(crate) fn journal_bytes(&self) -> u64 {
        self.log.disk_bytes()
    }

    /// A checkpoint through the journal's record `index` is durable. The segments `kept` have
    /// messages that are still needed.
    pub(crate) fn checkpointed(&self, index: u64, kept: BTreeSet<u32>) {
        self.log.checkpointed(index, kept);
        let trigger = self.raft.trigger();
        let told = pin!(trigger.snapshot());
        // As in `propose`.
        let _ = told.poll(&mut Context::from_waker(Waker::noop()));
    }
}

impl<F: Files> Drop for Link<F> {
    fn drop(&mut self) {
        self.set_serving(None);
        drop(self.stop.take());
        // A panic of the thread has been logged.
        let _ = self.thread.take().map(JoinHandle::join);
        self.log.stop();
    }
}
