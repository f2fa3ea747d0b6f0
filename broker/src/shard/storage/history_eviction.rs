//! Deletes the settled history of streams before its `max_age` when the disk or the memory runs
//! short, so that it never keeps new messages out. `State::largest_history` chooses the events.
//!
//! Deleted bytes return to the disk only with a checkpoint, so they count as free until then.

use std::time::{Duration, Instant};

use qwerq_core::{Queue, QueueId};
use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::store::Write;

use crate::runtime;
use crate::shard::records::eviction::{FOLLOWER_ROUND, LEADER_ROUND, ROUND_BYTES_FOR_FOLLOWERS};
use crate::shard::{Fault, Shard};

/// The maximum number of events that one turn deletes. It exceeds what a batch usually adds.
const EVENTS_PER_TURN_MAX: usize = 65_536;

/// While memory is tight, histories may keep this fraction of its limit.
const MEMORY_DIVISOR: u64 = 10;

/// One round for lack of memory deletes this fraction of the history that takes the most.
const MEMORY_ROUND_DIVISOR: u64 = 8;

/// The time in which the memory of deleted events shows in a measurement.
const MEMORY_ROUND: Duration = Duration::from_millis(100);

/// The progress of eviction.
#[derive(Default)]
pub(in crate::shard) struct HistoryEviction {
    /// The bytes that have yet to be deleted.
    bytes_left: u64,
    /// The stream that loses them, or `None` for the largest ones.
    stream: Option<QueueId>,
    /// The deleted bytes that the next checkpoint frees.
    unsaved_bytes: u64,
    /// The deleted bytes that the running checkpoint frees.
    saving_bytes: u64,
    /// The bytes of recent checkpoints that a cluster's log may still hold, and when each ended.
    saved: Vec<(u64, Instant)>,
    /// When the next round for other nodes or for memory may begin. Neither says how much it lacks.
    next_round: Option<Instant>,
}

impl HistoryEviction {
    pub(in crate::shard) fn has_work(&self) -> bool {
        self.bytes_left > 0
    }

    /// Returns the bytes that are deleted or about to be, and are not free yet.
    pub(super) fn coming_bytes(&self) -> u64 {
        let saved = self.saved.iter().filter(|(_, at)| runtime::since(*at) < LEADER_ROUND);
        let saved: u64 = saved.map(|(bytes, _)| bytes).sum();
        self.bytes_left + self.unsaved_bytes + self.saving_bytes + saved
    }

    pub(super) fn checkpoint_begins(&mut self) {
        self.saving_bytes = std::mem::take(&mut self.unsaved_bytes);
    }

    pub(super) fn checkpoint_ended(&mut self, is_in_cluster: bool) {
        let bytes = std::mem::take(&mut self.saving_bytes);
        self.saved.retain(|(_, at)| runtime::since(*at) < LEADER_ROUND);
        self.saved.extend((is_in_cluster && bytes > 0).then(|| (bytes, runtime::now())));
    }

    fn is_round_due(&self) -> bool {
        !self.has_work() && self.next_round.is_none_or(|at| at <= runtime::now())
    }
}

impl Shard {
    /// Returns whether the disk is nearly full, and would stay so without the history of all streams.
    pub(in crate::shard) fn is_nearly_full_without_history(&self) -> bool {
        let replayed = |stream: &Queue| stream.replayed_history().map_or(0, |(_, bytes)| bytes);
        self.is_nearly_full_without(|stream| stream.evictable_bytes() + replayed(stream))
    }

    /// Returns whether the disk is nearly full, and would stay so if each queue freed these bytes.
    fn is_nearly_full_without(&self, bytes: impl Fn(&Queue) -> u64) -> bool {
        self.space.room.is_nearly_low()
            && self.state.queues().map(bytes).sum::<u64>() < self.expected_room().excess()
    }

    /// Refuses a publish to `stream` if the disk is nearly full because a group is reading the
    /// stream's old events again.
    ///
    /// Normally those events would be deleted to make room, but the group would then miss them. So
    /// this stream stops growing, and the remaining space is left to the other queues.
    pub(in crate::shard) fn check_replay_for_publish(
        &self,
        stream: &Queue,
    ) -> Result<(), wire::Error> {
        if self.space.room.is_nearly_low()
            && let Some((group, bytes)) = stream.replayed_history()
            && bytes >= self.expected_room().excess()
            && self.is_nearly_full_without(Queue::evictable_bytes)
        {
            let (group, queue) = (&group.name, &stream.name);
            let text = format!(
                "the disk is nearly full, and the history of `{queue}` cannot give way while group \
                 `{group}` replays it; let that group catch up, delete it, or free some space"
            );
            return Err(ErrorCode::StorageFull.with(text).retry_after_ms(1_000));
        }
        Ok(())
    }

    /// Decides how much history to delete for disk space. It is called after each measurement.
    pub(super) fn plan_history_eviction(&mut self) {
        let is_short = self.space.is_short() || self.space.is_low();
        // A backup pins the space of deleted events.
        if !is_short || self.is_follower() || self.leader.backups.is_running() {
            return;
        }
        // Only a checkpoint finds out what can be freed without a loss. While one runs, its
        // messages take their space twice.
        if !self.checkpoints.is_between_two() || self.state.largest_history().is_none() {
            return;
        }

        let missing = self.expected_room().missing_room();
        let followers_are_full = self.space.is_low()
            && self.space.room.takes(Write::Publish, self.checkpoints.unstored_bytes());
        let eviction = &mut self.leader.history_eviction;
        if missing > 0 {
            eviction.bytes_left += missing;
            eviction.stream = None;
        } else if followers_are_full && self.in_cluster.is_some() && eviction.is_round_due() {
            eviction.bytes_left = ROUND_BYTES_FOR_FOLLOWERS;
            eviction.stream = None;
            eviction.next_round = Some(runtime::now() + FOLLOWER_ROUND);
        }
    }

    /// Decides how much history to delete while memory is tight, with this limit.
    pub(in crate::shard) fn plan_history_eviction_for_memory(&mut self, limit: u64) {
        if self.is_follower() || !self.leader.history_eviction.is_round_due() {
            return;
        }
        let eviction = &mut self.leader.history_eviction;
        eviction.next_round = Some(runtime::now() + MEMORY_ROUND);

        let streams = || self.state.queues().filter(|queue| queue.evictable_bytes() > 0);
        let memory: u64 = streams().map(Queue::message_memory_bytes).sum();
        if memory > limit / MEMORY_DIVISOR
            && let Some(largest) = streams().max_by_key(|stream| stream.message_memory_bytes())
        {
            eviction.bytes_left = largest.evictable_bytes().div_ceil(MEMORY_ROUND_DIVISOR);
            eviction.stream = Some(largest.id);
        }
    }

    /// Deletes the next events that are to go.
    pub(in crate::shard) fn evict_history(&mut self) -> Result<(), Fault> {
        let HistoryEviction { bytes_left, stream, .. } = self.leader.history_eviction;
        if bytes_left == 0 {
            return Ok(());
        }
        // An entry of the batch may make a group wait for settled events again.
        self.commit()?;

        let chosen = match stream {
            Some(id) => self.state.queue(id).map(|stream| (stream, bytes_left)),
            None => self.state.largest_history(),
        };
        let events = chosen.map(|(stream, bytes)| {
            (stream.id, stream.oldest_events(bytes.min(bytes_left), EVENTS_PER_TURN_MAX))
        });
        let eviction = &mut self.leader.history_eviction;
        let Some((id, events)) = events.filter(|(_, events)| events.count > 0) else {
            eviction.bytes_left = 0;
            return Ok(());
        };
        eviction.bytes_left = bytes_left.saturating_sub(events.bytes);
        eviction.unsaved_bytes += events.bytes;

        let now = self.clock.now();
        let evicted = &mut self.activities.of(id).history_evicted;
        let is_news = evicted.if_recent(now) == 0;
        evicted.add(events.count, now);
        if is_news {
            tracing::warn!(
                stream = self.state.queue(id).map(|stream| &*stream.name),
                "disk space or memory is short, so the broker deletes the oldest settled events \
                 before their max_age; enlarge it, or lower max_age"
            );
        }
        for proposal in events.proposals {
            self.log.propose(now, proposal);
        }
        self.commit()?;
        if self.space.is_low() {
            self.checkpoints.request();
        }
        Ok(())
    }
}
