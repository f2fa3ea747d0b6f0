//! Point-in-time statistics of the broker. Each request reads them from the shard, so that they
//! cannot drift.

use std::cmp::Reverse;
use std::sync::Arc;

use qwerq_contracts::registry::{Misread, Route};
use qwerq_core::GroupId;
use qwerq_core::controls::Limits;
use qwerq_core::dispatch::Symptom;

/// The number of queues that [`Stats::largest_in_memory`] returns at most.
const LARGEST_MAX: usize = 3;

/// Selects whether statistics include each queue's groups, of which there can be many.
#[derive(Debug, Clone, Copy, Default)]
pub enum GroupsOf {
    /// No groups.
    #[default]
    None,
    /// All groups, if there are at most this many queues.
    AtMost(usize),
}

impl GroupsOf {
    /// Returns whether to include groups on a broker with `queues` queues.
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
    /// Whether groups have stopped indexing their backlogs.
    pub stops_indexes: bool,
}

/// A large step of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockStep {
    /// The wall-clock time right after the step.
    pub at_ms: u64,
    /// How far the clock has jumped. It is negative if the clock was set back.
    pub forward_ms: i64,
}

/// A queue that does not exist, and that consumers wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwaitedQueue {
    /// Its name.
    pub name: String,
    /// The client that has waited longest.
    pub client: String,
    /// When that client began to wait, in milliseconds since 1970.
    pub since_ms: u64,
}

/// The statistics of a shard.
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
    /// The sum of all groups' backlogs.
    pub lag: u64,
    /// The number of further messages that consumers have credit for.
    pub credit: u64,
    /// Bytes of frames that clients have not read yet.
    pub outbox_bytes: u64,
    /// Bytes of the last batches, kept in memory for deliveries.
    pub tail_bytes: u64,
    /// The disk usage of the journal.
    pub journal_bytes: u64,
    /// The used size of the store's memory map.
    pub store_bytes: u64,
    /// The size that the map can grow to.
    pub store_bytes_max: u64,
    /// The free space on the store's disk.
    pub disk_free_bytes: u64,
    /// When the last complete backup ended, in milliseconds since 1970. 0 if there was none.
    pub last_backup_ms: u64,
    /// Publishes are refused for lack of disk space.
    pub storage_full: bool,
    /// Dead letters that wait for disk space. More messages may have expired meanwhile.
    pub dead_letters_without_room: u64,
    /// Delayed messages are due, but wait for disk space.
    pub has_delayed_without_room: bool,
    /// Free space is below twice the threshold at which publishes are refused.
    pub storage_nearly_full: bool,
    /// The memory of the process.
    pub memory: MemoryStats,
    /// The last large step of a single broker's clock, if it is recent.
    pub clock_step: Option<ClockStep>,
    /// The missing queues that consumers wait for.
    pub awaited_queues: Vec<AwaitedQueue>,
    /// The shard's wall clock, in milliseconds since 1970.
    pub at_ms: u64,
    /// The total number of queues, including those that are not on this page.
    pub all_queues: usize,
    /// More queues follow after the last one on this page.
    pub is_partial: bool,
    /// Queues are left out that the caller may not see.
    pub are_some_hidden: bool,
}

impl Stats {
    /// Appends the next page of queues. Both pages have the same shard-wide values.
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
        self.in_flight = sum(|queue| queue.in_flight);
        self.consumers = sum(|queue| queue.consumers);
        self.groups = sum(|queue| queue.group_count);
        self.lag = sum(|queue| queue.lag);
        self.credit = 0;
        self.are_some_hidden = true;
    }
}

/// A group that fails most of the messages that it has tried recently, or has had only failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FailingGroup {
    /// The group.
    pub group: GroupId,
    /// When that began, on the broker's clock.
    pub since: u64,
    /// How long ago that was.
    pub age_ms: u64,
    /// Whether they are many, and have failed for longer than a short interruption.
    pub is_outage: bool,
    /// How many of them `on_failure = drop` has deleted.
    pub dropped: u64,
    /// How many of them were deleted at the end of their time to live.
    pub expired: u64,
    /// How many of them `max_age` or a size limit has deleted.
    pub evicted: u64,
}

/// A group in which many failed messages have a long wait for their next attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LongBackoff {
    /// The group.
    pub group: GroupId,
    /// The number of its failed messages that are in backoff.
    pub waiting: u64,
    /// Whether there are more messages than were counted.
    pub is_partial: bool,
}

/// A dead letter handler that fails or is behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HandlerBacklog {
    /// The group whose dead letters it handles.
    pub group: GroupId,
    /// The number of dead letters that it has not handled.
    pub waiting: u64,
    /// Whether it has failed for one of them.
    pub is_failing: bool,
}

/// The statistics of one queue. Numbers count messages unless noted otherwise.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct QueueStats {
    /// The queue's name, which is always a valid name.
    pub name: Arc<str>,
    /// Another queue uses it as its dead letter queue.
    pub takes_dead_letters: bool,
    /// It is a stream.
    pub is_stream: bool,
    /// It is a job type of a router.
    pub is_job: bool,
    /// It was a job type until its rpc was removed from the router.
    pub is_former_job: bool,
    /// Stored and not settled by all groups, delayed ones included.
    pub depth: u64,
    /// Payloads and headers of those, in bytes.
    pub bytes: u64,
    /// An estimate of the memory that the queue holds, in bytes.
    pub memory_bytes: u64,
    /// The backlog: a queue's depth, or the unsettled messages of a stream's slowest group.
    pub backlog: u64,
    /// Could be delivered now.
    pub ready: u64,
    /// Not due yet.
    pub delayed: u64,
    /// In backoff before their next attempt.
    pub backing_off: u64,
    /// Leased.
    pub in_flight: u64,
    /// Ordering keys whose next message waits for the one before it.
    pub blocked_keys: u64,
    /// What is wrong with its groups.
    pub symptoms: Vec<(GroupId, Symptom)>,
    /// Its groups that fail most of their messages, and have many such messages.
    pub failing_groups: Vec<FailingGroup>,
    /// Its other groups with many failed messages in a long backoff.
    pub long_backoffs: Vec<LongBackoff>,
    /// Its dead letter handlers that fail or are behind.
    pub handler_backlogs: Vec<HandlerBacklog>,
    /// The sum of its groups' [`GroupStats::skipped`].
    pub skipped: u64,
    /// The groups of a stream that have recently missed messages.
    pub gaps: Vec<GroupGap>,
    /// For a dead letter queue, the messages that arrived in the last ten seconds.
    pub arrived_lately: u64,
    /// Its recent deliveries to consumers whose contract version misreads them.
    pub misreads: Vec<MisreadStats>,
    /// Its last responder left a moment ago, and may come back.
    pub awaits_responder: bool,
    /// It is the copy of another queue, so its responder is a replica that may be gone for good.
    pub is_copy: bool,
    /// It has had copies but no responder, so it may only be their template.
    pub is_template: bool,
    /// How late the most overdue schedule is.
    pub schedule_overdue_ms: u64,
    /// The largest amount by which the wall clock is behind a schedule's last run.
    pub schedule_ahead_ms: u64,
    /// Messages that wait for a set of parts which cannot complete.
    pub stuck_sets: u64,
    /// Deliveries that its groups have settled, failed ones included.
    pub settlements: u64,
    /// The sum of their times from delivery to settlement.
    pub settlement_ms: u64,
    /// Like `settlement_ms`, excluding the time in a consumer's prefetch buffer.
    pub handler_ms: u64,
    /// Messages of a queue that has no group, since nobody has ever consumed it. Delayed messages
    /// do not count.
    pub unclaimed: u64,
    /// The longest wait of a message for a group that has consumers.
    pub behind_ms: u64,
    /// The age of the oldest message that waits for delivery to a group, or for the queue's first
    /// group. `None` if no message waits.
    pub oldest_wait_ms: Option<u64>,
    /// An operator has paused the whole queue.
    pub is_paused: bool,
    /// Groups that receive nothing, because they or the queue are paused.
    pub paused_groups: u64,
    /// Groups that are at a limit.
    pub limited_groups: u64,
    /// Open subscriptions and waiting fetches.
    pub consumers: u64,
    /// It is a dead letter queue above its limits. Such a queue never refuses messages.
    pub over_limit: bool,
    /// Its usage of the closest limit, from 0 (empty) to 1 (full).
    pub fill: f64,
    /// It refuses publishes when it is full.
    pub refuses: bool,
    /// The contract's active version, or 0 without a contract.
    pub schema_version: u32,
    /// When that version was registered, or else the queue was created, in milliseconds since 1970.
    pub contract_since_ms: u64,
    /// Its counters since startup.
    pub activity: Activity,
    /// How many schedules it has.
    pub schedules: u64,
    /// The schedules that are due but cannot publish, or that wait for a clock that was set back.
    pub schedules_waiting: u64,
    /// Messages that were dropped because they matched no group. 0 if none was dropped in the last
    /// ten minutes.
    pub unmatched_lately: u64,
    /// Unmatched messages that have no room as dead letters. 0 while they are moving there.
    pub held_back: u64,
    /// Messages that its filters could not evaluate. 0 if there were none in the last ten minutes.
    pub unevaluated_lately: u64,
    /// The number of recently expired messages, if more expire than are acknowledged.
    pub mostly_expired: u64,
    /// The groups whose changed filter has matched nothing, with the number that it has rejected.
    pub starved_groups: Vec<(qwerq_core::GroupId, u64)>,
    /// One of its groups has a filter.
    pub has_filters: bool,
    /// Bytes of its records of finished messages. `bytes` does not count them.
    pub record_bytes: u64,
    /// Its evicted records, or 0 if the last eviction was more than ten minutes ago.
    pub records_evicted_lately: u64,
    /// The age of its oldest event, if it has lost history before its `max_age` in the last ten
    /// minutes.
    pub shortened_history_ms: Option<u64>,
    /// How many groups it has.
    pub group_count: u64,
    /// The sum of its groups' backlogs.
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

    /// Returns the name of the router that it has left.
    #[must_use]
    pub fn former_router(&self) -> Option<&str> {
        let (router, _) = self.is_former_job.then(|| qwerq_proto::router::split(&self.name))??;
        Some(router)
    }

    /// Whether it holds another queue's dead letters.
    #[must_use]
    pub fn is_dlq(&self) -> bool {
        self.name.ends_with(".dlq")
    }

    /// Returns whether its messages count as dead letters: it is a `.dlq`, or another queue uses it
    /// as its dead letter queue.
    #[must_use]
    pub fn holds_dead_letters(&self) -> bool {
        self.takes_dead_letters || self.is_dlq()
    }

    /// Returns whether the queue is not used for messages. If its contract has a reply type, it
    /// then exists for calls.
    #[must_use]
    pub fn has_no_messages(&self) -> bool {
        self.depth == 0 && self.activity.published == 0 && self.consumers == 0
    }
}

/// A queue's message counters since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Activity {
    /// Accepted and durable; dead letters that arrive in a dead letter queue are not counted.
    pub published: u64,
    /// Delivered, including redeliveries.
    pub delivered: u64,
    /// Of those, delivered to readers without a group, which acknowledge nothing.
    pub read: u64,
    /// Settled by an ack.
    pub acked: u64,
    /// Attempts that failed: by a nack, a reject, a timeout or a lost connection.
    pub failed: u64,
    /// Became dead letters.
    pub dead_lettered: u64,
    /// Finished without a record, because the disk was full or the message was damaged.
    pub records_missed: u64,
    /// Their records were deleted early to free disk space.
    pub records_evicted: Occurrences,
    /// Settled events that were deleted before their `max_age`, to free disk space or memory.
    pub history_evicted: Occurrences,
    /// Published by its schedules.
    pub schedule_runs: u64,
    /// Runs that its schedules have missed.
    pub schedule_missed: u64,
    /// Matched the filter of no group, and became dead letters.
    pub unmatched_kept: u64,
    /// Matched the filter of no group, and were dropped.
    pub unmatched_dropped: Occurrences,
    /// Were kept from a group because its filter could not evaluate them.
    pub unevaluated: Occurrences,
    /// Expired in the current period, which `Activity::add_expired` begins.
    pub expired: Occurrences,
    /// The value of `acked` when that period began.
    pub acked_before_expiry: u64,
}

impl Activity {
    /// Fewer expired messages than this are no problem.
    const EXPIRED_MIN: u64 = 10;

    /// Counts messages whose time to live has ended. A period lasts for ten minutes, and then for as
    /// long as most messages expire.
    pub(crate) fn add_expired(&mut self, count: u64, now: u64) {
        let is_over = now >= self.expired.first_at + Occurrences::RECENT_MS;
        if self.expired.count == 0 || is_over && self.mostly_expired(now) == 0 {
            self.expired = Occurrences::default();
            self.acked_before_expiry = self.acked;
        }
        self.expired.add(count, now);
    }

    /// Returns the number of recently expired messages if it exceeds that of the acks, or else 0.
    pub(crate) fn mostly_expired(&self, now: u64) -> u64 {
        let expired = self.expired.if_recent(now);
        let is_most =
            expired >= Activity::EXPIRED_MIN && expired > self.acked - self.acked_before_expiry;
        if is_most { expired } else { 0 }
    }
}

/// The counters of a moment in the recent past, from which a single new sample yields rates.
#[derive(Debug, Clone, Default)]
pub struct Baseline {
    /// How long ago the counters had these values.
    pub age_ms: u64,
    /// Each queue's counters that have a live rate. Newer queues are absent.
    pub queues: Vec<(Arc<str>, Activity)>,
}

/// How often something has happened, and when. The times are those of the shard's logical clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Occurrences {
    /// The count since startup.
    pub count: u64,
    /// The first time.
    pub first_at: u64,
    /// The last time.
    pub last_at: u64,
}

impl Occurrences {
    /// How long after the last occurrence it still counts as a problem, in milliseconds.
    pub(crate) const RECENT_MS: u64 = 10 * 60_000;

    pub(crate) fn add(&mut self, count: u64, now: u64) {
        if count > 0 {
            *self = Occurrences {
                count: self.count + count,
                first_at: if self.count == 0 { now } else { self.first_at },
                last_at: now,
            };
        }
    }

    /// Returns the count, or 0 if the last occurrence is not recent.
    pub(crate) fn if_recent(self, now: u64) -> u64 {
        if now < self.last_at + Occurrences::RECENT_MS { self.count } else { 0 }
    }
}

/// The deliveries of one contract version to a group whose consumers misread it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MisreadStats {
    /// Whether these were messages, requests or replies.
    pub route: Route,
    /// The group's name. It is empty for readers without a group, and for dead letter handlers.
    pub group: String,
    /// The name of the last such consumer.
    pub client: String,
    /// The version of the messages.
    pub written: u32,
    /// The version of the consumers.
    pub read: u32,
    /// The full name of a field that is misread.
    pub field: String,
    /// The number of deliveries.
    pub deliveries: u64,
    /// The time of the last one, in milliseconds since 1970.
    pub last_ms: u64,
    /// Whether that was in the last ten minutes.
    pub is_recent: bool,
}

impl MisreadStats {
    /// Counts one payload at the time `now_ms`, without a group or a client.
    pub(crate) fn new(misread: Misread, now_ms: u64) -> MisreadStats {
        MisreadStats {
            route: misread.route,
            group: String::new(),
            client: String::new(),
            written: misread.written,
            read: misread.read,
            field: misread.difference.path,
            deliveries: 1,
            last_ms: now_ms,
            is_recent: true,
        }
    }
}

/// Messages that a stream deleted before one of its groups had settled them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupGap {
    /// The group.
    pub id: GroupId,
    /// The group's name.
    pub group: String,
    /// The number of messages.
    pub skipped: u64,
    /// When the last one was deleted, in milliseconds since 1970, or `None` if that was before
    /// startup.
    pub last_ms: Option<u64>,
    /// Whether one was deleted in the last ten minutes, other than by `drop-oldest`.
    pub is_recent_loss: bool,
}

/// The ways in which the failed messages of a group are a problem, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failures {
    /// See [`QueueStats::failing_groups`].
    Outage,
    /// See [`QueueStats::long_backoffs`].
    LongBackoff,
}

/// The statistics of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStats {
    /// The group's name, which is always a valid name.
    pub name: String,
    /// Everything before it is settled.
    pub ack_floor: u64,
    /// Messages that it has not settled.
    pub lag: u64,
    /// Leased.
    pub in_flight: u64,
    /// In backoff before their next attempt.
    pub backing_off: u64,
    /// Ordering keys whose next message waits for the one before it.
    pub blocked_keys: u64,
    /// Open subscriptions and waiting fetches.
    pub consumers: u64,
    /// The age of the oldest message that has not been delivered yet.
    pub waiting_ms: u64,
    /// An operator has paused it or its queue.
    pub is_paused: bool,
    /// A limit or the pause of a lane keeps messages from its consumers.
    pub is_at_limit: bool,
    /// The problem that its failed messages are, if any.
    pub failures: Option<Failures>,
    /// See [`GroupGap::is_recent_loss`].
    pub has_recent_loss: bool,
    /// The limits of the whole group that are in force.
    pub limits: Limits,
    /// Deliveries that it has settled, failed ones included.
    pub settlements: u64,
    /// The sum of their times from delivery to settlement.
    pub settlement_ms: u64,
    /// Like `settlement_ms`, excluding the time in a consumer's prefetch buffer.
    pub handler_ms: u64,
    /// The number of messages that its filters have settled, or `None` if it has no filter.
    pub filtered: Option<u64>,
    /// The messages that were deleted before it had settled them, since startup. `None` unless its
    /// queue is a stream.
    pub skipped: Option<u64>,
}

impl GroupStats {
    /// Returns how far the consumers are behind. It is 0 for a group without consumers, which is a
    /// different problem, and for a group held back by a pause or a limit. A fetching consumer is
    /// visible only through its leases while it works.
    #[must_use]
    pub fn behind_ms(&self) -> u64 {
        if self.consumers + self.in_flight == 0 || self.is_paused || self.is_at_limit {
            0
        } else {
            self.waiting_ms
        }
    }
}
