//! Overlapped commits. While batches wait for the disk or for a quorum, the shard admits and
//! submits the next ones, delivers messages, and sends replies that do not depend on them. If
//! commits are fast and a batch is small, its turn waits for it, which is cheaper
//! (docs/adr/broker/0007).
//!
//! A batch is applied and answered once it and all earlier batches are committed, so nothing that a
//! client has seen can be lost. Until then, `Pending` counts the messages of all batches for
//! admission. Only new and due messages, cancels and settlements overlap; [`Shard::commit`] waits
//! for all batches. `replication/` has the code for clusters.

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_core::SessionId;
use qwerq_proto::Opcode;
use qwerq_storage::journal::{
    Appended, JournalError, PipelinedSyncDone, SYNC_THREADS, SyncOutcome, SyncThreads,
};

use crate::config::{Commits, Durability};
use crate::files::{DiskFiles, Files};
use crate::runtime;
use crate::traces::Span;

use super::log::{BatchEntry, Committed, PendingSync};
use crate::shard::command::Command;
use crate::shard::connections::reply::{ItemReply, Reply};
use crate::shard::replication::CommittedAt;
use crate::shard::waiting::Reason;
use crate::shard::{Fault, Shard};

/// The maximum number of batches in flight on a single broker.
const IN_FLIGHT_MAX: usize = SYNC_THREADS;

/// The maximum in a cluster, where a proposal occupies no thread. At [`SPACING_MAX`] it lasts for a
/// second, so that the shard keeps serving during slow commits.
const PROPOSALS_MAX: usize = 1_024;

/// The maximum for fast commits, where more would only mean smaller batches and more syncs.
const IN_FLIGHT_FAST_MAX: usize = 2;

/// The minimum number of messages and settlements for which the shard continues during a fast
/// commit. For fewer, the two thread switches take longer than the work that it could do meanwhile.
const WORK_MIN: u64 = 16;

/// The minimum in lockstep, when all clients wait for each commit and the shard would have nothing
/// to do meanwhile.
const WORK_MIN_IN_LOCKSTEP: u64 = 256;

/// The number of consecutive turns that must begin on an idle broker to indicate lockstep.
const LOCKSTEP_TURNS: u32 = 4;

/// The number of bytes in a batch that count as the work of one message.
const WORK_BYTES: usize = 4 << 10;

/// Batches are submitted at least the mean commit time divided by this value apart, so that the
/// next batch never waits for the oldest.
const SPACING_DIVISOR: u32 = 16;

/// The maximum spacing between batches.
const SPACING_MAX: Duration = Duration::from_millis(1);

/// The minimum number of new messages for which a batch is submitted although more have arrived.
const MESSAGES_MIN: u64 = 64;

/// The same limit for fast commits: half of a client's default window.
const HALF_WINDOW: u64 = 512;

/// An extra fast commit pays off once the turn has worked for the mean commit time divided by this
/// value.
const WORK_TIME_DIVISOR: u32 = 6;

/// All commits overlap when the mean commit time exceeds this.
const SLOW: Duration = Duration::from_micros(2_000);

/// Small commits stop overlapping when the mean commit time falls below this.
const FAST: Duration = Duration::from_micros(1_000);

/// Batches in flight.
pub(in crate::shard) struct Pipeline {
    /// Sorted from oldest to newest.
    in_flight: VecDeque<InFlight>,
    /// The number of committed batches, which is also the number of the oldest batch in flight.
    arrived: u64,
    /// The threads start with the first overlapped commit.
    syncers: Option<Syncers>,
    /// The moving average of the commit time.
    mean_commit: Duration,
    /// Whether commits count as slow, so that all of them overlap.
    is_slow: bool,
    /// The number of consecutive turns whose first request arrived while the shard was idle.
    idle_turns: u32,
    /// Lets a test force inline or overlapped commits.
    commits: Commits,
    /// Whether the last turn ended its batch while more commands may have been waiting.
    pub(in crate::shard) was_cut_short: bool,
}

/// A batch that is not known to be committed.
struct InFlight {
    target: Target,
    batch: Batch,
}

/// The entries to apply and the replies to send once a batch is committed.
struct Batch {
    entries: Vec<BatchEntry>,
    /// The number of new messages.
    messages: u64,
    /// Whether it moves delayed messages that are due.
    moves_due: bool,
    /// The replies that wait for the batch, and later replies to the same connections.
    replies: Vec<Reply>,
    acks: Vec<Span>,
    started: Instant,
}

/// The destination of a batch in flight.
enum Target {
    /// Written to the journal. `synced` is set once its sync has finished.
    Disk { appended: Appended, synced: Option<PipelinedSyncDone> },
    /// Proposed to the cluster.
    Quorum { serial: u64, proposal: Bytes },
}

impl InFlight {
    /// Whether the batch's own sync has finished. Always `false` for a proposal.
    fn is_synced(&self) -> bool {
        matches!(self.target, Target::Disk { synced: Some(_), .. })
    }
}

/// The threads that sync batches, and their results.
struct Syncers {
    threads: SyncThreads<<DiskFiles as Files>::File>,
    outcomes: Receiver<SyncOutcome>,
}

impl Syncers {
    /// Starts the threads. Each finished sync wakes the shard.
    fn start(to_shard: &Sender<Command>) -> io::Result<Syncers> {
        let (done, outcomes) = channel();
        let to_shard = to_shard.clone();
        let threads = SyncThreads::start(move |outcome| {
            // Either fails only if the shard has stopped.
            let _ = done.send(outcome);
            let _ = to_shard.send(Command::Committed);
        })?;
        Ok(Syncers { threads, outcomes })
    }
}

impl Pipeline {
    /// Returns an empty pipeline.
    pub(in crate::shard) fn new(commits: Commits) -> Pipeline {
        let is_slow = commits == Commits::Overlapped;
        Pipeline {
            in_flight: VecDeque::new(),
            arrived: 0,
            syncers: None,
            mean_commit: Duration::ZERO,
            is_slow,
            idle_turns: 0,
            commits,
            was_cut_short: false,
        }
    }

    /// Whether a batch with `work` messages and settlements justifies a thread switch.
    fn justifies_overlap(&self, work: u64) -> bool {
        let least = if self.idle_turns >= LOCKSTEP_TURNS { WORK_MIN_IN_LOCKSTEP } else { WORK_MIN };
        self.commits == Commits::Automatic && (work >= least || !self.is_empty())
    }

    /// Records the first request of a turn, and whether the shard has waited for it.
    pub(in crate::shard) fn note_request(&mut self, has_waited: bool) {
        self.idle_turns =
            if has_waited && self.is_empty() { self.idle_turns.saturating_add(1) } else { 0 };
    }

    /// Whether the next batch must wait for the oldest one.
    fn is_full(&self) -> bool {
        let most = match self.in_flight.back() {
            _ if !self.is_slow => IN_FLIGHT_FAST_MAX,
            Some(InFlight { target: Target::Quorum { .. }, .. }) => PROPOSALS_MAX,
            _ => IN_FLIGHT_MAX,
        };
        self.in_flight.len() >= most
    }

    /// Whether a batch in flight moves due messages. The state lists them as delayed until it is
    /// applied.
    pub(in crate::shard) fn moves_due(&self) -> bool {
        self.in_flight.iter().any(|in_flight| in_flight.batch.moves_due)
    }

    /// Whether no batch is in flight.
    pub(in crate::shard) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Records the duration of a commit.
    pub(in crate::shard) fn record_commit_time(&mut self, took: Duration) {
        self.mean_commit = (self.mean_commit * 7 + took) / 8;
        if self.commits == Commits::Automatic {
            self.is_slow = self.mean_commit > if self.is_slow { FAST } else { SLOW };
        }
    }

    /// Returns the minimum time between two batches.
    fn spacing(&self) -> Duration {
        (self.mean_commit / SPACING_DIVISOR).min(SPACING_MAX)
    }

    /// Whether the turn should end its batch now and leave the other commands to the next turn.
    /// Smaller batches are acknowledged one by one, so clients can send more while later batches
    /// are in flight. With one large batch, clients and the shard would wait for each other.
    pub(in crate::shard) fn ends_batch(
        &self,
        worked: Duration,
        messages: u64,
        batch_interval: Duration,
    ) -> bool {
        if self.is_slow {
            return messages >= MESSAGES_MIN && worked >= self.spacing();
        }
        // If the turn waits for each commit, it splits the commands into two batches at most.
        let is_worth_a_sync = if self.is_empty() {
            !self.was_cut_short && worked >= self.mean_commit / WORK_TIME_DIVISOR
        } else {
            !self.is_full()
        };
        Pipeline::has_half_window(messages, batch_interval) && is_worth_a_sync
    }

    /// Whether a batch is large enough that a client can prepare the other half of its window
    /// during the commit. A batch interval asks for few syncs, so it keeps the batch whole.
    fn has_half_window(messages: u64, batch_interval: Duration) -> bool {
        batch_interval.is_zero() && messages >= HALF_WINDOW
    }

    /// Returns how much longer the next batch should collect commands. Otherwise many small batches
    /// would fill the pipeline, and the next one would have to wait.
    pub(in crate::shard) fn until_next(&self) -> Duration {
        if !self.is_slow {
            // The next finished commit wakes the shard earlier.
            return if self.is_full() { SLOW } else { Duration::ZERO };
        }
        self.in_flight.back().map_or(Duration::ZERO, |last| {
            self.spacing().saturating_sub(runtime::since(last.batch.started))
        })
    }

    /// Returns the replies that wait for each batch in flight.
    pub(in crate::shard) fn replies(&mut self) -> impl Iterator<Item = &mut Vec<Reply>> {
        self.in_flight.iter_mut().map(|in_flight| &mut in_flight.batch.replies)
    }

    /// Returns the serial number and start time of the oldest proposal in flight.
    pub(in crate::shard) fn oldest_proposal(&self) -> Option<(u64, Instant)> {
        self.in_flight.front().and_then(|oldest| match oldest.target {
            Target::Quorum { serial, .. } => Some((serial, oldest.batch.started)),
            Target::Disk { .. } => None,
        })
    }

    /// Records the outcome of a sync. Syncs finish in any order.
    fn note(&mut self, (number, outcome): SyncOutcome) -> Result<(), JournalError> {
        let at = usize::try_from(number - self.arrived).expect("few are in flight");
        if let Target::Disk { synced, .. } = &mut self.in_flight[at].target {
            *synced = Some(outcome?);
        }
        Ok(())
    }

    /// Takes the outcomes of finished syncs. With `wait` it waits until the oldest batch is synced.
    fn poll_syncs(&mut self, wait: bool) -> Result<(), JournalError> {
        loop {
            let is_waiting =
                wait && self.in_flight.front().is_some_and(|oldest| !oldest.is_synced());
            let Some(syncers) = &self.syncers else { return Ok(()) };
            let outcome = if is_waiting {
                syncers.outcomes.recv().ok()
            } else {
                syncers.outcomes.try_recv().ok()
            };
            match outcome {
                Some(outcome) => self.note(outcome)?,
                None => return Ok(()),
            }
        }
    }
}

impl Reply {
    /// Returns the recipient.
    fn session(&self) -> SessionId {
        match self {
            Reply::Publish(reply) => reply.requester.session,
            Reply::Fetch(fetch) => fetch.session(),
            Reply::End(session) | Reply::Frames { session, .. } => *session,
        }
    }

    /// Whether the reply confirms something that may be in the batch, and so must wait for its
    /// commit.
    fn confirms_write(&self) -> bool {
        match self {
            Reply::Publish(reply) => !reply
                .items
                .iter()
                .all(|item| matches!(item, ItemReply::Refused(_) | ItemReply::Duplicate { .. })),
            // The end of a subscription confirms the settlements before it. A FETCHED with receipts
            // confirms its leases.
            Reply::Frames { bytes, .. } => [
                Opcode::Settled,
                Opcode::SubscriptionEnded,
                Opcode::DelayedCancelled,
                Opcode::Fetched,
            ]
            .iter()
            .any(|it| bytes.starts_with(&[*it as u8])),
            Reply::Fetch(_) | Reply::End(_) => false,
        }
    }
}

impl Shard {
    /// Ends a turn's batch: commits it, submits it without waiting, or [holds](super::held_acks)
    /// it.
    pub(in crate::shard) fn end_batch(&mut self) -> Result<(), Fault> {
        self.write_endings()?;
        if self.holds_acks() {
            return Ok(());
        }
        if !self.may_overlap() {
            return self.commit();
        }

        self.send_independent_replies()?;
        if self.log.is_empty() {
            if let Some(last) = self.leader.pipeline.in_flight.back_mut() {
                last.batch.replies.append(&mut self.leader.replies);
            }
            return Ok(());
        }

        if self.leader.pipeline.is_full() {
            self.await_oldest()?;
        }
        self.submit_batch()
    }

    /// Whether the next batch may be admitted before this one is applied.
    fn may_overlap(&self) -> bool {
        let work = self.leader.pending.messages
            + self.log.settlements()
            + (self.log.bytes() / WORK_BYTES) as u64;
        (self.leader.pipeline.is_slow || self.leader.pipeline.justifies_overlap(work))
            && (self.in_cluster.is_some() || self.deps.config.durability == Durability::Fsync)
            && !(self.log.is_empty() && self.leader.pipeline.is_empty())
            && !self.stopping
            && self.leader.first_seqs.is_empty()
            && !self.leader.waiting.has(Reason::Creation)
            && self.payloads.damages.is_empty()
            // A checkpoint must include everything that has been written.
            && !self.checkpoints.is_due()
            && self.log.may_overlap()
    }

    /// Sends the replies that depend on no batch. The others keep their order.
    fn send_independent_replies(&mut self) -> Result<(), Fault> {
        let mut waiting = Vec::with_capacity(self.leader.replies.len());
        let mut free = Vec::new();
        for reply in self.leader.replies.drain(..) {
            let session = self.sessions.get_mut(reply.session());
            if reply.confirms_write() || session.as_ref().is_some_and(|session| session.awaited > 0)
            {
                if let Some(session) = session {
                    session.awaited += 1;
                }
                waiting.push(reply);
            } else {
                free.push(reply);
            }
        }

        self.leader.replies = free;
        self.send_replies()?;
        self.leader.replies = waiting;
        Ok(())
    }

    /// Writes or proposes the batch without waiting for its commit.
    fn submit_batch(&mut self) -> Result<(), Fault> {
        let started = runtime::now();
        let (target, entries) = if self.in_cluster.is_some() {
            let (serial, proposal, entries) =
                self.propose_batch()?.expect("the batch is not empty");
            (Target::Quorum { serial, proposal }, entries)
        } else {
            let (Committed { appended, entries }, sync) = self.log.write_ahead(self.clock.now())?;
            self.sync_in_background(sync)?;
            (Target::Disk { appended, synced: None }, entries)
        };
        let messages = self.leader.pending.seal_batch();
        let replies = std::mem::take(&mut self.leader.replies);
        let acks = self.traces.take_acks();
        let moves_due = entries.iter().any(BatchEntry::moves_due);
        self.leader.pipeline.in_flight.push_back(InFlight {
            target,
            batch: Batch { entries, messages, moves_due, replies, acks, started },
        });
        Ok(())
    }

    /// Runs the next batch's sync on another thread.
    fn sync_in_background(&mut self, sync: PendingSync) -> Result<(), Fault> {
        let syncers = match &mut self.leader.pipeline.syncers {
            Some(syncers) => syncers,
            none => {
                let started = Syncers::start(&self.deps.to_shard);
                none.insert(started.map_err(|source| Fault::Io {
                    action: "starting the threads `journal sync`".to_owned(),
                    source,
                })?)
            }
        };
        let number = self.leader.pipeline.arrived + self.leader.pipeline.in_flight.len() as u64;
        syncers.threads.run(number, sync);
        Ok(())
    }

    /// Applies the batches that have been synced, and sends their replies.
    pub(in crate::shard) fn take_synced(&mut self) -> Result<(), Fault> {
        if self.leader.pipeline.is_empty() || self.in_cluster.is_some() {
            return Ok(());
        }
        self.leader.pipeline.poll_syncs(false)?;
        while self.leader.pipeline.in_flight.front().is_some_and(InFlight::is_synced) {
            self.complete_synced_batch()?;
            // The batch's clients can prepare their next messages while the turn continues.
            self.sessions.flush();
        }
        Ok(())
    }

    /// Waits until all batches are committed.
    pub(in crate::shard) fn await_all(&mut self) -> Result<(), Fault> {
        while !self.leader.pipeline.is_empty() {
            self.await_oldest()?;
        }
        Ok(())
    }

    /// Waits until the oldest batch is committed, and completes it.
    fn await_oldest(&mut self) -> Result<(), Fault> {
        if let Some((serial, since)) = self.leader.pipeline.oldest_proposal() {
            let place = self.await_proposal(serial, since)?;
            return self.complete_replicated_batch(place);
        }
        self.leader.pipeline.poll_syncs(true)?;
        self.complete_synced_batch()
    }

    /// Completes the oldest batch, which must be synced.
    fn complete_synced_batch(&mut self) -> Result<(), Fault> {
        let InFlight { target, batch } =
            self.leader.pipeline.in_flight.pop_front().expect("one has arrived");
        let Target::Disk { appended, synced: Some(arrived) } = target else {
            unreachable!("its sync has ended")
        };
        self.log.journal().expect("a single broker has its journal").complete_sync(arrived);
        self.complete_batch(appended, batch)
    }

    /// Completes the oldest proposal, which the cluster has committed.
    pub(in crate::shard) fn complete_replicated_batch(
        &mut self,
        place: CommittedAt,
    ) -> Result<(), Fault> {
        let InFlight { target, batch } =
            self.leader.pipeline.in_flight.pop_front().expect("one has come back");
        let Target::Quorum { proposal, .. } = target else { unreachable!("it was proposed") };
        self.complete_batch(place.of(proposal), batch)
    }

    /// Applies a committed batch, and sends the replies that waited for it.
    fn complete_batch(&mut self, appended: Appended, batch: Batch) -> Result<(), Fault> {
        assert!(
            self.leader.first_seqs.is_empty(),
            "what is applied and not answered is of no later batch"
        );
        let Batch { entries, messages, replies, acks, started, moves_due: _ } = batch;
        self.leader.pipeline.arrived += 1;
        self.leader.pipeline.record_commit_time(runtime::since(started));
        self.traces.arrived(started, acks);
        self.leader.pending.batch_applied();
        self.apply_committed(started, Committed { appended, entries }, messages);
        for reply in &replies {
            if let Some(session) = self.sessions.get_mut(reply.session()) {
                session.awaited -= 1;
            }
        }

        let later = std::mem::replace(&mut self.leader.replies, replies);
        self.send_replies()?;
        self.leader.replies = later;
        self.leader.first_seqs.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests;
