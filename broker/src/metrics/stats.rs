//! Point-in-time statistics of the broker. Each request reads them from the shard, so that they
//! cannot drift.

use std::cmp::Reverse;
use std::sync::Arc;

use qwerq_core::GroupId;
use qwerq_core::controls::Limits;
use qwerq_core::dispatch::Symptom;

/// The number of queues that [`Stats::largest_in_memory`] returns at most.
const LARGEST_MAX: usize = 3;

/// Which queues' groups the figures include. There can be many groups.
#[derive(Debug, Clone, Copy, Default)]
pub enum GroupsOf {
    /// Nobody's.
    #[default]
    None,
    /// All, if there are no more than so many queues.
    AtMost(usize),
}

impl GroupsOf {
    /// Whether groups are wanted, where there are so many queues.
    #[must_use]
    pub fn wants(self, queues: usize) -> bool {
        match self {
            GroupsOf::None => false,
            GroupsOf::AtMost(most) => queues <= most,
        }
    }
}

/// The memory of the process, compared with its limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryStats {
    /// Anonymous memory and the reserve for large and delayed messages, in bytes. 0 if the system
    /// does not report it.
    pub used_bytes: u64,
    /// The limit, in bytes.
    pub limit_bytes: Option<u64>,
    /// Whether a publish was recently refused for lack of memory, and memory is still short.
    pub is_refusing: bool,
}

/// What a shard holds.
#[derive(Debug, Clone, Default)]
pub struct Stats {
    /// The format of the data directory.
    pub data_format: u8,
    /// The queues, by name.
    pub queues: Vec<QueueStats>,
    /// Leased messages.
    pub in_flight: u64,
    /// Open subscriptions and waiting fetches.
    pub consumers: u64,
    /// Consumer groups.
    pub groups: u64,
    /// Messages that they have not settled, each group by itself.
    pub lag: u64,
    /// Messages that consumers would take beside what they hold.
    pub credit: u64,
    /// Bytes of frames that clients have not read yet.
    pub outbox_bytes: u64,
    /// Bytes of the last batches, kept in memory for deliveries.
    pub tail_bytes: u64,
    /// What the journal takes on the disk.
    pub journal_bytes: u64,
    /// What the store takes in its map.
    pub store_bytes: u64,
    /// What its map can grow to.
    pub store_bytes_max: u64,
    /// What may still be written on the store's disk.
    pub disk_free_bytes: u64,
    /// When the last whole backup ended, in milliseconds since 1970; 0: there was none.
    pub last_backup_ms: u64,
    /// Publishes are refused, since room is short.
    pub storage_full: bool,
    /// Dead letters that wait for room. More messages may have expired meanwhile.
    pub dead_letters_without_room: u64,
    /// Delayed messages are due, and wait for room.
    pub has_delayed_without_room: bool,
    /// There is less than twice the room at which publishes are refused.
    pub storage_nearly_full: bool,
    /// The memory of the process.
    pub memory: MemoryStats,
    /// The shard's wall clock, in milliseconds since 1970.
    pub at_ms: u64,
    /// How many queues the shard has, also those that are not in this part.
    pub all_queues: usize,
    /// There are more queues behind the last one.
    pub is_partial: bool,
    /// Queues are left out that the caller may not see.
    pub are_some_hidden: bool,
}

impl Stats {
    /// Adds what `more` tells of further queues; about the shard as a whole both say the same.
    pub(crate) fn append(&mut self, more: Stats) {
        self.queues.reserve(more.all_queues.saturating_sub(self.queues.len()));
        self.queues.extend(more.queues);
        self.consumers += more.consumers;
        self.groups += more.groups;
        self.lag += more.lag;
        self.is_partial = more.is_partial;
    }

    /// Returns the few queues that hold the most memory, largest first.
    pub(crate) fn largest_in_memory(&self) -> Vec<&QueueStats> {
        let mut queues: Vec<_> = self.queues.iter().filter(|it| it.memory_bytes > 0).collect();
        queues.sort_by_key(|queue| Reverse(queue.memory_bytes));
        queues.truncate(LARGEST_MAX);
        queues
    }

    /// Leaves out the queues that the caller may not see, also from the sums.
    pub fn hide(&mut self, is_seen: impl Fn(&str) -> bool) {
        let all = self.queues.len();
        self.queues.retain(|queue| is_seen(&queue.name));
        if self.queues.len() == all {
            return;
        }
        let sum = |of: fn(&QueueStats) -> u64| self.queues.iter().map(of).sum();
        (self.in_flight, self.consumers) =
            (sum(|queue| queue.in_flight), sum(|queue| queue.consumers));
        (self.groups, self.lag) = (sum(|queue| queue.group_count), sum(|queue| queue.lag));
        (self.credit, self.are_some_hidden) = (0, true);
    }
}

/// What one queue holds at one moment, in messages unless named otherwise.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueueStats {
    /// The queue's name, which keeps the naming rule.
    pub name: Arc<str>,
    /// Another queue names it for its dead letters.
    pub takes_dead_letters: bool,
    /// It is a stream.
    pub is_stream: bool,
    /// It is a job type of a router.
    pub is_job: bool,
    /// Stored and not settled by all groups, delayed ones included.
    pub depth: u64,
    /// Payloads and headers of those, in bytes.
    pub bytes: u64,
    /// An estimate of the memory that the queue holds, in bytes.
    pub memory_bytes: u64,
    /// What waits for a group: of a queue its depth, of a stream what the group that is furthest
    /// behind has not settled.
    pub backlog: u64,
    /// Could be delivered now.
    pub ready: u64,
    /// Not due yet.
    pub delayed: u64,
    /// Wait for their next attempt.
    pub backing_off: u64,
    /// Leased.
    pub in_flight: u64,
    /// Ordering keys whose next message waits for the one before it.
    pub blocked_keys: u64,
    /// What is wrong with its groups.
    pub symptoms: Vec<(GroupId, Symptom)>,
    /// Of a dead letter queue: its messages that came in the last ten seconds.
    pub arrived_lately: u64,
    /// Its last responder left a moment ago, and may come back.
    pub awaits_responder: bool,
    /// For how long the schedule has waited that is most overdue.
    pub schedule_overdue_ms: u64,
    /// How far the wall clock is behind the last time of a schedule, at most.
    pub schedule_ahead_ms: u64,
    /// Messages that wait for a set of parts which cannot complete.
    pub stuck_sets: u64,
    /// Deliveries that its groups have settled, failed ones included.
    pub settlements: u64,
    /// The sum of their times from delivery to settlement.
    pub settlement_ms: u64,
    /// The same without the time that they waited in a consumer's prefetch.
    pub handler_ms: u64,
    /// Messages of a queue that has no group, since nobody has ever consumed it. Delayed messages
    /// do not count.
    pub unclaimed: u64,
    /// For how long the oldest message has waited for a group that has consumers; of several groups
    /// the longest.
    pub behind_ms: u64,
    /// How long the oldest message has waited that a group, or a first group, has not got. `None`:
    /// none waits.
    pub oldest_wait_ms: Option<u64>,
    /// An operator has paused the whole queue.
    pub is_paused: bool,
    /// Groups that get nothing, because they or the queue are paused.
    pub paused_groups: u64,
    /// Groups that are at a limit.
    pub limited_groups: u64,
    /// Open subscriptions and waiting fetches.
    pub consumers: u64,
    /// A dead letter queue that holds more than its limits; it refuses nothing.
    pub over_limit: bool,
    /// How near it is to the nearer of its limits: 0 empty, 1 full.
    pub fill: f64,
    /// When it is full it refuses.
    pub refuses: bool,
    /// The contract's active version; 0: none.
    pub schema_version: u32,
    /// When that version was registered, or else the queue was created, in milliseconds since 1970.
    pub contract_since_ms: u64,
    /// What has happened since the broker's start.
    pub activity: Activity,
    /// How many schedules it has.
    pub schedules: u64,
    /// Those of them that are due and cannot publish, or that wait for a clock that was set back.
    pub schedules_waiting: u64,
    /// Messages that it has dropped because they matched no group. 0: none in the last ten minutes.
    pub unmatched_lately: u64,
    /// Messages that its filters could not evaluate. 0: none in the last ten minutes.
    pub unevaluated_lately: u64,
    /// One of its groups has a filter.
    pub has_filters: bool,
    /// Bytes of its records of finished messages. `bytes` does not count them.
    pub record_bytes: u64,
    /// Its evicted records, or 0 if the last eviction was more than ten minutes ago.
    pub records_evicted_lately: u64,
    /// How many groups it has.
    pub group_count: u64,
    /// Messages that they have not settled, each group by itself.
    pub lag: u64,
    /// Its groups by name, if they were asked for.
    pub groups: Vec<GroupStats>,
}

impl QueueStats {
    /// Returns the name of the router that it is a job type of.
    #[must_use]
    pub fn router(&self) -> Option<&str> {
        let (router, _) = self.is_job.then(|| qwerq_proto::router::split(&self.name))??;
        Some(router)
    }

    /// Whether it holds another queue's dead letters.
    #[must_use]
    pub fn is_dlq(&self) -> bool {
        self.name.ends_with(".dlq")
    }

    /// Whether its messages count as dead letters: it is a `.dlq`, or another queue names it.
    #[must_use]
    pub fn holds_dead_letters(&self) -> bool {
        self.takes_dead_letters || self.is_dlq()
    }

    /// Whether it is unused as a queue of messages. If its contract has a reply type, it is then
    /// there for calls.
    #[must_use]
    pub fn has_no_messages(&self) -> bool {
        self.depth == 0 && self.activity.published == 0 && self.consumers == 0
    }
}

/// Messages that came to a queue and left it since the broker's start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Activity {
    /// Accepted and durable; dead letters that arrive in a dead letter queue are not counted.
    pub published: u64,
    /// Handed out, repeats included.
    pub delivered: u64,
    /// Settled by an ack.
    pub acked: u64,
    /// Attempts that failed: by a nack, a reject, a timeout or a lost connection.
    pub failed: u64,
    /// Became dead letters.
    pub dead_lettered: u64,
    /// Ended without the record that it keeps, because the disk was full or the message was
    /// damaged.
    pub records_missed: u64,
    /// Their records were deleted early to free disk space.
    pub records_evicted: Occurrences,
    /// Published by its schedules.
    pub schedule_runs: u64,
    /// Times for which its schedules have published no message.
    pub schedule_missed: u64,
    /// Matched the filter of no group, and became dead letters.
    pub unmatched_kept: u64,
    /// Matched the filter of no group, and were dropped.
    pub unmatched_dropped: Occurrences,
    /// Went to a group because its filter could not evaluate them.
    pub unevaluated: Occurrences,
}

/// How often something has happened, and when. The times are those of the shard's logical clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Occurrences {
    /// Since the broker's start.
    pub count: u64,
    /// The first time.
    pub first_at: u64,
    /// The last time.
    pub last_at: u64,
}

impl Occurrences {
    /// It is a trouble for so long after the last time, in milliseconds.
    const RECENT_MS: u64 = 10 * 60_000;

    pub(crate) fn add(&mut self, count: u64, now: u64) {
        if count > 0 {
            *self = Occurrences {
                count: self.count + count,
                first_at: if self.count == 0 { now } else { self.first_at },
                last_at: now,
            };
        }
    }

    /// The count, or 0 if the last time is long ago.
    pub(crate) fn if_recent(self, now: u64) -> u64 {
        if now < self.last_at + Occurrences::RECENT_MS { self.count } else { 0 }
    }
}

/// What one group holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// The group's name, which keeps the naming rule.
    pub name: String,
    /// Everything before it is settled.
    pub ack_floor: u64,
    /// Messages that it has not settled.
    pub lag: u64,
    /// Leased.
    pub in_flight: u64,
    /// Wait for their next attempt.
    pub backing_off: u64,
    /// Ordering keys whose next message waits for the one before it.
    pub blocked_keys: u64,
    /// Open subscriptions and waiting fetches.
    pub consumers: u64,
    /// For how long the oldest message that no consumer has yet has waited.
    pub waiting_ms: u64,
    /// An operator has paused it or its queue.
    pub is_paused: bool,
    /// A limit or the pause of a lane keeps messages from its consumers.
    pub is_at_limit: bool,
    /// The limits of the whole group that are in force.
    pub limits: Limits,
    /// Deliveries that it has settled, failed ones included.
    pub settlements: u64,
    /// The sum of their times from delivery to settlement.
    pub settlement_ms: u64,
    /// The same without the time that they waited in a consumer's prefetch.
    pub handler_ms: u64,
    /// How many messages its filters have settled. `None`: it has no filter.
    pub filtered: Option<u64>,
}

impl GroupStats {
    /// How far consumers are behind. Without any the group is not behind, but unattended. A pause
    /// or a limit is not their fault. A consumer that fetches shows only by its leases while it
    /// works.
    #[must_use]
    pub fn behind_ms(&self) -> u64 {
        if self.consumers + self.in_flight == 0 || self.is_paused || self.is_at_limit {
            0
        } else {
            self.waiting_ms
        }
    }
}
