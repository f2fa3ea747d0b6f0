//! Decides when to take a checkpoint, and which commands wait for it. A generation is the part of
//! the journal between two checkpoints. It ends at 64 MiB or after a few seconds: later if it has
//! few messages, and earlier if it has many delayed ones, or if memory or disk space is short.
//!
//! One checkpoint runs at a time. If the next generation fills before it ends, publishes wait, but
//! acks do not. Connections that publish little are blocked much later than those that filled the
//! generation.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use qwerq_core::QueueId;
use qwerq_storage::journal::{Journal, Synced, Syncer};
use qwerq_storage::sizes::GENERATION_BYTES_MIN;
use qwerq_storage::store::{
    Applied, Capacity, Checkpoint, Checkpointed, Checkpointer, MessageKey, MessageRange, Shortage,
    SparseSegments, StoreError, Write,
};

use crate::config::Durability;
use crate::limits::{
    GENERATION_BYTES, GENERATION_BYTES_MAX, GENERATION_DELAYED, GENERATION_MESSAGES,
    LITTLE_BYTES_MAX,
};
use crate::replay::checkpoint::checkpoint_of;
use crate::replay::locations::Added;
use crate::runtime;
use crate::session::PublishPermit;
use crate::shard::command::Command;
use crate::shard::waiting::Reason;
use crate::shard::{Fault, Shard};

/// The age at which a generation ends although it is not full.
pub(in crate::shard) const GENERATION_AGE: Duration = Duration::from_secs(10);

/// A generation with few messages may take the disk size divided by this value.
const DISK_SHARE_DIVISOR: u64 = 32;

/// A generation may take this fraction of the space above the reserve. Two generations are in the
/// journal at a time, and publishes are refused unless their copies fit too.
const SLACK_DIVISOR: usize = 5;

/// The memory that locates a message in the journal, including the checkpoint's copy.
const LOCATION_BYTES: u64 = 48;

/// The number of queues whose rows one turn encodes for a checkpoint.
const STAGED_PER_TURN: usize = 1_000;

/// The mean size of a batch from which small messages may stay in the journal. The journal must then
/// allocate new segments instead of reusing its old ones. That slows down each sync, which limits the
/// rate of smaller batches.
const BULK_BATCH_BYTES: usize = 256 << 10;

pub(in crate::shard) struct Checkpoints {
    checkpointer: Checkpointer,
    /// The outcomes of this shard's checkpoints. They have a channel of their own, because a node
    /// that installs a snapshot starts a new shard on the old command channel, and that shard must
    /// not take the old one's last checkpoint for its own.
    outcomes: Receiver<Result<Checkpointed, StoreError>>,
    to_outcomes: Sender<Result<Checkpointed, StoreError>>,
    /// [`GENERATION_AGE`], or less in tests.
    age: Duration,
    /// The journal bytes of the current generation.
    bytes: usize,
    /// The batches of the current generation.
    batches: usize,
    /// The messages published in the current generation.
    messages: u64,
    /// The rows of delayed messages that changed in the current generation.
    delayed: usize,
    /// An estimate of the memory that the generation's changes hold until they are in the store.
    memory: u64,
    /// The value of `memory` that fills the generation.
    memory_max: u64,
    /// The size limit of a generation with few messages.
    bytes_max: usize,
    /// The size limit of any generation that follows from the free disk space.
    fitting_bytes: usize,
    /// Journal bytes that the running checkpoint covers.
    writing: usize,
    since: Instant,
    running: bool,
    /// The next queue whose rows are to be staged, while a checkpoint is being prepared.
    staging: Option<QueueId>,
    /// Whether a backup or the eviction of records waits for the next checkpoint, so that it should
    /// begin as soon as possible.
    pub(super) is_wanted: bool,
    /// The last entry that the last checkpoint since startup has included.
    last: Option<Applied>,
    /// The segments that it has left partly unused.
    pub(super) sparse: SparseSegments,
    /// Whether the next checkpoint should begin even with an empty generation, to copy some of them.
    reclaims: bool,
}

/// Returns the size limit of a generation with few messages on this disk.
pub(in crate::shard) fn generation_bytes_max(room: &Capacity) -> usize {
    let of_disk = usize::try_from(room.disk_bytes / DISK_SHARE_DIVISOR).unwrap_or(usize::MAX);
    of_disk.clamp(GENERATION_BYTES, GENERATION_BYTES_MAX)
}

impl Checkpoints {
    /// Creates the schedule. `bytes` of the journal are not in the store yet, and `bytes_max`
    /// limits a generation with few messages.
    pub(in crate::shard) fn new(
        checkpointer: Checkpointer,
        bytes: usize,
        bytes_max: usize,
    ) -> Checkpoints {
        let now = runtime::now();
        let (to_outcomes, outcomes) = mpsc::channel();
        Checkpoints {
            checkpointer,
            outcomes,
            to_outcomes,
            age: GENERATION_AGE,
            bytes,
            batches: 0,
            messages: 0,
            delayed: 0,
            memory: 0,
            memory_max: u64::MAX,
            bytes_max,
            fitting_bytes: usize::MAX,
            writing: 0,
            since: now,
            running: false,
            staging: None,
            is_wanted: false,
            last: None,
            sparse: SparseSegments::default(),
            reclaims: false,
        }
    }

    /// Sets the age at which a generation ends.
    #[cfg(test)]
    pub(in crate::shard) fn hurry(&mut self, age: Duration) {
        self.age = age;
    }

    /// Sets how much memory the changes of a generation may hold.
    pub(in crate::shard) fn limit_memory(&mut self, bytes: u64) {
        self.memory_max = bytes;
    }

    pub(in crate::shard) fn published(&mut self, messages: u64) {
        self.messages += messages;
    }

    /// Counts a batch of `bytes` that was appended to the journal.
    pub(in crate::shard) fn grew(&mut self, bytes: usize) {
        if self.bytes == 0 {
            self.since = runtime::now();
        }
        self.bytes += bytes;
        self.batches += 1;
    }

    /// How long until the next checkpoint should begin, if nothing more is written.
    pub(in crate::shard) fn until_due(&self) -> Option<Duration> {
        ((self.bytes > 0 || self.reclaims) && !self.running).then(|| self.until_old())
    }

    /// Lets the next checkpoint begin as soon as it can, if there is anything to write.
    pub(in crate::shard) fn request(&mut self) {
        self.is_wanted |= self.bytes > 0;
    }

    /// Whether a checkpoint has ended since startup, and the next one has not begun.
    pub(super) fn is_between_two(&self) -> bool {
        self.last.is_some() && !self.running
    }

    /// Whether a checkpoint is running or was requested.
    pub(in crate::shard) fn is_pending(&self) -> bool {
        self.running || self.is_wanted || self.reclaims
    }

    fn until_old(&self) -> Duration {
        if self.is_wanted || self.reclaims || self.staging.is_some() {
            Duration::ZERO
        } else {
            self.age.saturating_sub(runtime::since(self.since))
        }
    }

    /// Returns the journal bytes that have yet to be written to the store.
    pub(in crate::shard) fn unstored_bytes(&self) -> u64 {
        (self.bytes + self.writing) as u64
    }

    /// Returns the size at which the current generation is full.
    fn full_at(&self) -> usize {
        let bytes =
            if self.messages < GENERATION_MESSAGES { self.bytes_max } else { GENERATION_BYTES };
        bytes.min(self.fitting_bytes)
    }

    /// Shrinks the generations with the free space, so that publishes wait for a checkpoint instead
    /// of being refused.
    fn fit_into(&mut self, room: &Capacity) {
        let slack = usize::try_from(room.slack()).unwrap_or(usize::MAX);
        self.fitting_bytes = (slack / SLACK_DIVISOR).max(GENERATION_BYTES_MIN);
    }

    /// Whether the next checkpoint should begin.
    pub(in crate::shard) fn is_due(&self) -> bool {
        !self.running
            && (self.bytes > 0 || self.reclaims)
            && (self.bytes >= self.full_at()
                || self.delayed >= GENERATION_DELAYED
                || self.memory >= self.memory_max
                || self.until_old().is_zero())
    }

    /// Whether the next generation is full while the last one is still being written.
    /// `for_light_publisher` raises the limits for a connection that publishes little.
    pub(in crate::shard) fn is_behind(&self, for_light_publisher: bool) -> bool {
        let has_many_rows = self.delayed >= GENERATION_DELAYED && !for_light_publisher;
        let memory = if for_light_publisher { self.memory / 2 } else { self.memory };
        let allowance = if for_light_publisher { LITTLE_BYTES_MAX } else { 0 };
        self.running
            && (has_many_rows
                || memory >= self.memory_max
                || self.bytes >= self.full_at().min(self.room_beside_running()) + allowance)
    }

    /// Returns the journal bytes that fit on the disk beside those of the running checkpoint.
    /// Together they may take half of the space above the reserve, which leaves the rest for their
    /// copies. This matters after a crash, when the first checkpoint may cover two generations.
    fn room_beside_running(&self) -> usize {
        let slack = self.fitting_bytes.saturating_mul(SLACK_DIVISOR);
        // A checkpoint is throttled until new publishes have added at least half of the smallest
        // generation. Blocking them before that would keep it slow, and prolong their wait.
        (slack / 2).saturating_sub(self.writing).max(GENERATION_BYTES_MIN / 2)
    }
}

/// How long the lease of a fetch with receipts waits for a commit to sync it. A power loss in this
/// time ends the lease.
const DEFERRED_SYNC: Duration = Duration::from_millis(50);

/// Background syncs of the journal.
pub(in crate::shard) struct Syncs {
    last: Instant,
    /// Whether the timer's sync is running.
    runs: bool,
    /// When the oldest unsynced lease was written.
    pub(in crate::shard) deferred_at: Option<Instant>,
}

impl Syncs {
    pub(in crate::shard) fn new() -> Syncs {
        Syncs { last: runtime::now(), runs: false, deferred_at: None }
    }

    /// Returns the time until the next sync.
    pub(in crate::shard) fn until_due(&self, durability: Durability) -> Option<Duration> {
        match durability {
            Durability::Interval(interval) if !self.runs => {
                Some(interval.saturating_sub(runtime::since(self.last)))
            }
            Durability::Fsync => {
                self.deferred_at.map(|at| DEFERRED_SYNC.saturating_sub(runtime::since(at)))
            }
            _ => None,
        }
    }
}

impl Shard {
    /// Whether a command is a publish that must wait for the running checkpoint. On a full disk it
    /// is refused instead.
    #[inline]
    pub(in crate::shard) fn needs_checkpoint(&self, command: &Command) -> bool {
        let Command::Publish(publish) = command else { return false };
        let is_in_allowance = publish.permit.as_ref().is_some_and(PublishPermit::is_in_allowance);
        self.checkpoints.is_behind(is_in_allowance)
            && !self.space.is_low()
            && self.sessions.get(publish.requester.session).is_some()
    }

    /// Whether the changes since the last checkpoint hold as much memory as they may.
    pub(in crate::shard) fn has_filled_generation_memory(&self) -> bool {
        self.generation_memory() >= self.checkpoints.memory_max
    }

    /// Whether further changes should wait until the running checkpoint has freed memory. On a full
    /// disk it may never end.
    pub(in crate::shard) fn awaits_checkpoint_for_memory(&self) -> bool {
        self.checkpoints.running && self.has_filled_generation_memory() && !self.space.is_low()
    }

    /// Estimates the memory of the changes since the last checkpoint. Payloads stay in the journal,
    /// and the rest of an entry, such as a key, becomes a row in a buffer that grows by doubling.
    fn generation_memory(&self) -> u64 {
        let Added { messages, payload_bytes } = self.payloads.locations.added();
        2 * (self.checkpoints.bytes as u64).saturating_sub(payload_bytes)
            + messages * LOCATION_BYTES
    }

    /// Preallocates the journal's next segment on another thread, unless there is a spare one.
    pub(in crate::shard) fn prepare_spare_segment(&mut self) -> Result<(), Fault> {
        if !self.space.is_low()
            && !self.space.is_short()
            && !self.leader.eviction.is_active()
            && let Some(job) = self.log.journal().and_then(Journal::wants_spare)
        {
            let to_shard = self.deps.to_shard.clone();
            self.spawn("spare segment", move || drop(to_shard.send(Command::Spare(job.run()))))?;
        }
        Ok(())
    }

    /// Syncs the journal in the durability mode `interval`, and deferred writes in the mode
    /// `fsync`.
    pub(in crate::shard) fn sync_if_due(&mut self) -> Result<(), Fault> {
        if self.syncs.until_due(self.deps.config.durability) == Some(Duration::ZERO) {
            self.syncs.last = runtime::now();
            if self.deps.config.durability == Durability::Fsync {
                self.sync_deferred()?
            } else {
                self.sync_then(None)?
            }
        }
        Ok(())
    }

    pub(in crate::shard) fn checkpoint_if_due(&mut self) -> Result<(), Fault> {
        self.checkpoints.delayed = self.state.unsaved_delayed();
        self.checkpoints.memory = self.generation_memory();
        // A checkpoint must include all that is written. If batches are in flight, the next turn
        // waits for them.
        if self.checkpoints.is_due() && self.leader.pipeline.is_empty() {
            if self.checkpoints.staging.is_none() {
                self.free_memory_for_checkpoint();
            }
            let from = self.checkpoints.staging.unwrap_or(QueueId(0));
            self.checkpoints.staging = self.state.stage_rows(from, STAGED_PER_TURN);
            // Under heavy load the generation must not outgrow its limit meanwhile.
            let is_overdue =
                self.checkpoints.bytes >= self.checkpoints.full_at() + LITTLE_BYTES_MAX;
            if self.checkpoints.staging.is_none() || is_overdue {
                self.begin_checkpoint()?;
            }
        }
        Ok(())
    }

    /// Returns the time until the next free space check, if anything waits for space. Blocked
    /// publishes wait for a checkpoint, which may need space. Dead letters, held-back and delayed
    /// messages, and the other nodes of a cluster wait for it too.
    pub(in crate::shard) fn until_space_check(&self) -> Option<Duration> {
        let is_awaited = self.leader.waiting.has(Reason::Checkpoint)
            || self.leader.eviction.is_active()
            || self.space.is_short();
        (is_awaited || !self.has_room_for(Write::Publish)).then(|| self.space.until_check())
    }

    pub(in crate::shard) fn check_space_if_due(&mut self) -> Result<(), Fault> {
        if self.space.begins_check(self.checkpoints.unstored_bytes()) {
            // Release spare segments before anything is copied or evicted.
            let mut room = self.store.room()?;
            if (self.leader.eviction.is_active() || room.missing_room() > 0)
                && let Some(journal) = self.log.journal()
            {
                journal.delete_spares();
                room = self.store.room()?;
            }

            let is_stuck = self.checkpoints.checkpointer.waits_for_room();
            let own = if is_stuck {
                Shortage::of(Write::Move)
            } else {
                room.shortage(self.checkpoints.unstored_bytes())
            };

            // In a cluster, the other nodes need disk space too.
            let shortage =
                self.in_cluster.as_ref().map_or(own, |in_cluster| in_cluster.link.shortage(own));
            let low = shortage.stops(Write::Publish);
            if low && let Some(journal) = self.log.journal() {
                journal.delete_spares();
            }

            self.space.note(room, shortage);
            self.leader.dispatch.set_disk_nearly_full(self.space.is_nearly_low());
            self.follow_room();
            self.plan_history_eviction();
            self.plan_eviction();
            if low {
                // The checkpoint will not end soon, so the held publishes are refused and clients
                // can retry.
                self.resume(Reason::Checkpoint)?;
            }
        }
        Ok(())
    }

    /// Adapts the checkpoints to a new measurement of the free space.
    fn follow_room(&mut self) {
        self.checkpoints.fit_into(&self.space.room);
        if let Some(in_cluster) = &self.in_cluster {
            in_cluster.link.set_short(self.space.is_short());
        }

        // A running checkpoint has its own plan, and another check follows its end.
        self.checkpoints.reclaims = !self.checkpoints.running && self.can_reclaim();
        if self.space.is_short() && self.checkpoints.last.is_none() && !self.checkpoints.running {
            // Only a checkpoint finds out which segments are sparse.
            self.checkpoints.request();
        }
    }

    fn begin_checkpoint(&mut self) -> Result<(), Fault> {
        let unchanged = self.checkpoints.last.filter(|_| self.checkpoints.bytes == 0);
        let applied = match &self.in_cluster {
            // The log may no longer have that entry.
            Some(_) if let Some(last) = unchanged => last,
            Some(in_cluster) => self.payloads.applied(in_cluster.link.applied())?,
            None => self.log.journal().expect("a single broker has its journal").last(),
        };
        self.measure_before_checkpoint();
        let mut checkpoint = checkpoint_of(&mut self.state, &mut self.payloads.locations, applied);
        checkpoint.rows.extend(self.in_cluster.as_ref().map(|in_cluster| in_cluster.link.row()));
        let in_cluster = self.in_cluster.as_ref().map(|in_cluster| in_cluster.link.open_segment());
        checkpoint.open_segment =
            in_cluster.or_else(|| self.log.journal().map(|journal| journal.segment()));
        checkpoint.bulk_queues = self.bulk_queues(&checkpoint.messages);
        self.plan_reclaim(&mut checkpoint);
        self.checkpoints.writing = std::mem::take(&mut self.checkpoints.bytes);
        self.checkpoints.batches = 0;
        self.checkpoints.messages = 0;
        self.checkpoints.delayed = 0;
        self.checkpoints.memory = 0;
        self.checkpoints.running = true;
        self.checkpoints.staging = None;
        self.checkpoints.is_wanted = false;
        self.checkpoints.reclaims = false;
        self.backup_checkpoint_begins();
        self.leader.history_eviction.checkpoint_begins();

        // The store must never be ahead of what is synced in the journal.
        self.sync_deferred()?;
        self.sync_then(Some(Box::new(checkpoint)))
    }

    /// Returns the queues whose small messages may stay in the journal. Messages with a lane, a
    /// priority or an ordering key may not, because they are delivered out of order.
    fn bulk_queues(&self, ranges: &[MessageRange]) -> BTreeSet<u32> {
        if self.checkpoints.bytes < self.checkpoints.batches * BULK_BATCH_BYTES {
            return BTreeSet::new();
        }
        let is_in_order = |first: &MessageKey| {
            let queue = self.state.queue(QueueId(first.queue));
            first.space == MessageKey::LIVE
                && queue.is_some_and(|queue| !queue.messages().may_be_reordered_from(first.number))
        };
        ranges
            .iter()
            .map(|range| range.first)
            .filter(is_in_order)
            .map(|first| first.queue)
            .collect()
    }

    fn sync_deferred(&mut self) -> Result<(), Fault> {
        self.syncs.deferred_at = None;
        Ok(self.log.journal().map_or(Ok(()), Journal::sync_deferred)?)
    }

    /// Syncs the journal on another thread if necessary, and then submits the checkpoint, if any.
    fn sync_then(&mut self, checkpoint: Option<Box<Checkpoint>>) -> Result<(), Fault> {
        let syncer = if checkpoint.is_some() { Syncer::Checkpoint } else { Syncer::Timer };
        // A cluster's committed entries are already synced.
        let Some(job) = self.log.journal().and_then(|journal| journal.sync_job(syncer)) else {
            if let Some(checkpoint) = checkpoint {
                self.submit(*checkpoint);
            }
            return Ok(());
        };
        self.syncs.runs |= syncer == Syncer::Timer;
        let to_shard = self.deps.to_shard.clone();
        self.spawn("journal sync", move || {
            drop(to_shard.send(Command::Synced(job.run(), checkpoint)))
        })
    }

    pub(in crate::shard) fn synced(&mut self, synced: Synced, checkpoint: Option<Box<Checkpoint>>) {
        self.syncs.runs &= checkpoint.is_some();
        if let Some(journal) = self.log.journal() {
            journal.note_synced(synced);
        }
        if let Some(checkpoint) = checkpoint {
            self.submit(*checkpoint);
        }
    }

    fn submit(&mut self, checkpoint: Checkpoint) {
        let to_shard = self.deps.to_shard.clone();
        let to_outcomes = self.checkpoints.to_outcomes.clone();
        let done = Box::new(move |outcome| {
            drop(to_outcomes.send(outcome));
            drop(to_shard.send(Command::Checkpointed));
        });
        if self.checkpoints.checkpointer.submit(checkpoint, done).is_err() {
            unreachable!("one checkpoint runs at a time");
        }
    }

    /// Takes the outcome of the running checkpoint, if it has ended.
    pub(in crate::shard) fn checkpointed(&mut self) -> Result<(), Fault> {
        let Ok(outcome) = self.checkpoints.outcomes.try_recv() else { return Ok(()) };
        let mut done = outcome?;
        self.deps.metrics.checkpoint_us.observe_duration(done.duration);
        tracing::debug!(messages = done.messages, bytes = done.bytes, commits = done.commits, ?done.duration, "checkpoint");
        self.checkpoints.running = false;
        self.checkpoints.writing = 0;
        self.checkpoints.last = Some(done.applied);
        self.checkpoints.sparse = std::mem::take(&mut done.sparse);
        self.memory.checkpoint_ended();
        self.leader.history_eviction.checkpoint_ended(self.in_cluster.is_some());
        self.payloads.locations.thaw();
        self.leader.id_cache.prune(&self.state);
        self.backup_checkpoint_ended(&done.kept);
        done.kept.extend(self.leader.backups.kept());
        match (self.log.journal(), &self.in_cluster) {
            (Some(journal), _) => journal.recycle_through(done.applied.index, &done.kept),
            (None, Some(in_cluster)) => in_cluster.link.checkpointed(done.applied.index, done.kept),
            (None, None) => unreachable!("a single broker has its journal"),
        }
        if self.space.is_short() {
            // The waiting publishes and the next checkpoint depend on what this one has freed.
            self.space.expire();
            self.check_space_if_due()?;
        }
        self.resume(Reason::Checkpoint)
    }

    fn spawn(&self, name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), Fault> {
        let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
        spawned
            .map(drop)
            .map_err(|source| Fault::Io { action: format!("starting the thread `{name}`"), source })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use qwerq_proto::{Opcode, wire};

    use super::*;
    use crate::session::Operation;
    use crate::shard::command::PublishCommand;
    use crate::shard::tests::{CLIENT, Stepped};

    fn message() -> wire::PublishItem {
        wire::PublishItem { payload: "x".into(), ..wire::PublishItem::default() }
    }

    #[test]
    fn bulk_messages_stay_in_the_journal_only_if_they_are_delivered_in_order() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let keyed = wire::PublishItem { ordering_key: "a".to_owned(), ..message() };
        let in_lane = wire::PublishItem { lane: "a".to_owned(), ..message() };
        let queues =
            [("plain", message(), true), ("keyed", keyed, false), ("lanes", in_lane, false)];
        for (number, (name, item, stays)) in (1..).zip(queues) {
            stepped.publish(number, name, item);
            while stepped.turn() {}

            let shard = &mut stepped.shard;
            shard.checkpoints.bytes = shard.checkpoints.batches * BULK_BATCH_BYTES;
            let queue = shard.state.queue_named(name).expect("the publish has created it").id.0;
            let first = MessageKey { queue, space: MessageKey::LIVE, number: 0 };
            let ranges = [MessageRange { first, locations: Vec::new() }];
            assert_eq!(shard.bulk_queues(&ranges).contains(&queue), stays, "{name}");
        }
    }

    #[tokio::test]
    async fn full_disk_refuses_waiting_publishes_and_unblocks_later_commands() {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(1, "orders", message());
        stepped.send(Command::Consume(
            CLIENT,
            Box::new(wire::Consume { queue: "orders".to_owned(), ..wire::Consume::default() }),
        ));
        stepped.turn();
        let delivered = stepped
            .frames()
            .await
            .into_iter()
            .find(|frame| frame.opcode == Opcode::Message as u8)
            .expect("a delivery");
        let delivered = wire::Deliver::decode(delivered.payload).expect("a MESSAGE");

        // The next generation is full before the last one is written.
        stepped.shard.checkpoints.running = true;
        stepped.shard.checkpoints.bytes = stepped.shard.checkpoints.full_at();
        stepped.shard.space.checked_at = runtime::now();
        stepped.publish(2, "orders", message());
        let settle = wire::Settle {
            lease_ids: vec![delivered.messages[0].lease_id.clone()],
            confirm: true,
            ..wire::Settle::default()
        };
        stepped.send(Command::Settle(CLIENT, Opcode::Ack, settle));
        stepped.turn();
        assert!(
            stepped.shard.leader.waiting.has(Reason::Checkpoint) && stepped.is_silent(),
            "both wait for the checkpoint"
        );

        // Pretend that more data is on its way to the store than any disk can hold.
        stepped.shard.checkpoints.writing = usize::MAX / 2;
        stepped.shard.space.checked_at = runtime::now()
            .checked_sub(crate::shard::storage::free_space::INTERVAL)
            .expect("the machine has run for a second");
        stepped.turn();
        assert!(!stepped.shard.leader.replies.is_empty(), "the next turn comes at once");

        stepped.turn();
        let answers = stepped.frames().await;
        let [refused, settled] = &answers[..] else { panic!("two answers, not {answers:?}") };
        assert_eq!(settled.opcode, Opcode::Settled as u8);
        let refused = wire::PublishAck::decode(refused.payload.clone()).expect("a PUBLISH_ACK");
        assert_eq!(
            refused.results[0].error.as_ref().map(|error| error.name.as_str()),
            Some("storage-full")
        );
        let queue = stepped.shard.state.queue_named("orders").expect("it was made");
        assert_eq!(queue.messages().count(), 0, "the message is acked");
    }

    impl Stepped {
        /// Runs turns until a checkpoint has covered the whole journal.
        pub(in crate::shard) fn checkpoint(&mut self) {
            self.shard.checkpoints.hurry(Duration::ZERO);
            while self.shard.checkpoints.bytes > 0 || self.shard.checkpoints.running {
                self.turn();
                std::thread::yield_now();
            }
            self.shard.checkpoints.hurry(GENERATION_AGE);
        }
    }

    #[tokio::test]
    async fn large_messages_stay_in_the_journal_until_they_are_removed() {
        const COUNT: u8 = 60;
        let data = tempfile::tempdir().expect("a folder");
        let payload = |number: u8| vec![number; 512 << 10];
        let find = |shard: &mut Shard| {
            let id = shard.state.queue_named("orders").expect("it was made").id;
            for number in 0..COUNT {
                let read =
                    |stored: &[u8]| wire::Delivered::decode(stored).expect("a message").payload;
                let found = shard
                    .payloads
                    .with(id, number.into(), read)
                    .expect("no fault")
                    .expect("no damage");
                assert!(found == payload(number), "message {number}");
            }
        };
        let mut stepped = Stepped::start(data.path());
        for number in 0..COUNT {
            let item = wire::PublishItem {
                payload: payload(number).into(),
                ..wire::PublishItem::default()
            };
            stepped.publish(number.into(), "orders", item);
            stepped.turn();
        }

        stepped.checkpoint();
        assert_eq!(stepped.shard.store.pinned_segments().expect("a store").len(), 2);
        find(&mut stepped.shard);
        drop(stepped);

        let mut stepped = Stepped::start(data.path());
        find(&mut stepped.shard);
        stepped.send(Command::operation(
            CLIENT,
            Operation::QueuePurge(wire::QueuePurge {
                name: "orders".to_owned(),
                ..wire::QueuePurge::default()
            }),
        ));
        stepped.turn();
        stepped.checkpoint();
        assert!(stepped.shard.store.pinned_segments().expect("a store").is_empty());
    }

    /// Returns 900 bytes that repeat a message's number.
    fn small_payload(number: u64) -> Vec<u8> {
        format!("{number:08} ").repeat(100).into_bytes()
    }

    /// Publishes 12,000 small messages, `at_once` in each batch, and takes a checkpoint.
    fn store_small_messages(stepped: &mut Stepped, at_once: u64, lane: &str) {
        for batch in 0..12_000 / at_once {
            let item = |number| wire::PublishItem {
                payload: small_payload(number).into(),
                lane: lane.to_owned(),
                ..wire::PublishItem::default()
            };
            let items = (batch * at_once..(batch + 1) * at_once).map(item).collect();
            let publish = wire::Publish { queue: "orders".to_owned(), items, ..Default::default() };
            stepped.send(Command::Publish(PublishCommand::new(
                CLIENT,
                publish,
                None,
                runtime::now(),
            )));
            while stepped.turn() {}
            stepped.shard.commit().expect("no fault");
        }
        stepped.checkpoint();
    }

    #[tokio::test]
    async fn small_messages_stay_in_the_journal_if_they_come_in_large_batches_and_leave_in_order() {
        for (at_once, lane, pinned) in [(2_000, "", 1), (200, "", 0), (2_000, "tenant", 0)] {
            let data = tempfile::tempdir().expect("a folder");
            let mut stepped = Stepped::start(data.path());
            stepped.shard.checkpoints.hurry(Duration::from_hours(1));
            store_small_messages(&mut stepped, at_once, lane);
            let segments = stepped.shard.store.pinned_segments().expect("a store");
            assert_eq!(segments.len(), pinned, "{at_once} at once in the lane {lane:?}");
            drop(stepped);

            let mut shard = Stepped::start(data.path()).shard;
            let id = shard.state.queue_named("orders").expect("it was made").id;
            let read = |stored: &[u8]| wire::Delivered::decode(stored).expect("a message").payload;
            for number in (0..12_000).chain((0..12_000).rev().step_by(101)) {
                let found = shard.payloads.with(id, number, read).expect("no fault");
                assert!(found.expect("no damage") == small_payload(number), "message {number}");
            }
        }
    }

    #[tokio::test]
    async fn publishes_wait_before_the_copies_of_a_large_checkpoint_would_get_them_refused() {
        const MIB: u64 = 1 << 20;
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        let checkpoints = &mut stepped.shard.checkpoints;
        checkpoints.running = true;

        // The disk has 100 MiB free above its reserve, and a generation may take a fifth of that. A
        // checkpoint normally copies one generation, but after a crash it may copy two.
        for writing in [20 * MIB, 40 * MIB] {
            let (map_bytes, disk_bytes) = (u64::MAX, 512 * MIB);
            let mut room = Capacity { map_used: 0, map_bytes, disk_free: 228 * MIB, disk_bytes };
            checkpoints.writing = usize::try_from(writing).expect("it is small");
            checkpoints.bytes = 0;
            checkpoints.fit_into(&room);
            while !checkpoints.is_behind(false) {
                checkpoints.bytes += 1 << 20;
                room.disk_free -= MIB;
                checkpoints.fit_into(&room);
            }
            assert!(checkpoints.bytes > 0);
            room.disk_free -= writing;
            assert!(!room.is_low(checkpoints.unstored_bytes()), "while {writing} bytes are copied");
        }
    }

    #[tokio::test]
    async fn publishes_of_a_connection_keep_their_order_whether_they_wait_for_a_queue_or_for_a_checkpoint()
     {
        let data = tempfile::tempdir().expect("a folder");
        let mut stepped = Stepped::start(data.path());
        stepped.publish(0, "orders", message());
        stepped.turn();
        stepped.frames().await;

        // The batch with the new queues fills the generation, so that their publishes wait once
        // more.
        stepped.shard.checkpoints.running = true;
        stepped.shard.checkpoints.bytes = stepped.shard.checkpoints.full_at() - 1;
        let queues = ["orders", "new", "orders", "newer", "new", "orders", "newest", "orders"];
        (1..).zip(queues).for_each(|(number, queue)| stepped.publish(number, queue, message()));
        stepped.turn();
        assert!(
            stepped.shard.leader.waiting.has(Reason::Checkpoint),
            "some wait for the checkpoint"
        );

        // The checkpoint of a shard that a snapshot has replaced does not count.
        stepped.send(Command::Checkpointed);
        stepped.turn();
        assert!(stepped.shard.leader.waiting.has(Reason::Checkpoint), "they still wait");

        stepped.shard.checkpoints.to_outcomes.send(Ok(Checkpointed::default())).unwrap();
        stepped.send(Command::Checkpointed);
        while stepped.turn() {}
        let answers = stepped.frames().await;
        assert!(
            answers.iter().map(|answer| answer.request_id).eq((1..=8).map(Some)),
            "{answers:?}"
        );

        let seqs = answers.into_iter().zip(queues).filter(|(_, queue)| *queue == "orders");
        let seqs = seqs.map(|(answer, _)| {
            wire::PublishAck::decode(answer.payload).expect("a PUBLISH_ACK").results[0].seq
        });
        assert_eq!(seqs.collect::<Vec<_>>(), [1, 2, 3, 4].map(Some));
    }
}
