//! Keeps the process within `--memory-limit`.
//!
//! The shard measures the anonymous memory of the whole process, and everything else follows from
//! that one number: which publishes are refused (`admission.rs`), how early a checkpoint begins,
//! how far groups look ahead (`reclaim.rs`), and how long idempotency keys last (`old_keys.rs`).
//! `account.rs` has the rules, and docs/adr/broker/0087-memory-limit.md the reasons.

mod account;
mod admission;
mod old_keys;
mod reclaim;

use std::time::{Duration, Instant};

use qwerq_core::dispatch::{GroupKey, Indexes};
use qwerq_core::{Queue, QueueId};

use super::Shard;
use super::inspect::View;
use crate::limits::MESSAGE_BYTES_MAX;
use crate::metrics::MemoryStats;
use crate::runtime;
use crate::system::memory::{self, Retention};
use account::{Account, Level};
use admission::Refusal;
pub(super) use admission::adds_to_replaced;

/// How often a busy shard measures. A measurement takes a few microseconds.
const BUSY_INTERVAL: Duration = Duration::from_millis(2);

/// How often an idle shard measures.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);

/// How long after a refusal `status` still reports it.
const REFUSING_FOR: Duration = Duration::from_secs(60);

/// Free memory is returned to the system for this long after memory was tight, because a purge
/// frees it in steps.
const RELEASING_FOR: Duration = Duration::from_secs(2);

/// A checkpoint may use this many shares of the headroom to pack rows.
const PACKING_SHARES: u64 = 4;

/// Between two measurements, publishes may write this fraction of the ample memory to the journal.
const CREDIT_DIVISOR: u64 = 8;

/// The state of the memory limit.
pub(super) struct Memory {
    /// The configured limit, as last seen.
    limit: Option<u64>,
    /// `None` if there is no limit, or memory cannot be measured.
    account: Option<Account>,
    /// The journal bytes that publishes may still write without a closer check.
    credit: u64,
    /// The journal bytes that were admitted since memory last forced a commit.
    uncommitted: u64,
    /// The error for the new messages of the current publish, if they are refused.
    refusal: Option<Refusal>,
    refused_at: Option<Instant>,
    measured_at: Instant,
    /// When memory was last tight.
    tight_at: Option<Instant>,
    /// The groups whose indexes were freed last, and when, oldest first.
    freed_indexes: Vec<(GroupKey, Instant)>,
    stops_indexes: bool,
    /// The memory of the process when the running checkpoint began.
    before_checkpoint: Option<u64>,
    /// The estimated memory for saving removed messages: that of the last checkpoint, or that of
    /// the next one if it is higher.
    removal_bytes: u64,
    removal_checks: Throttle,
    retention: Option<Retention>,
    releases: Throttle,
    survey: Survey,
    surveys: Throttle,
    /// Whether memory is full and clients have unread deliveries.
    holds_deliveries: bool,
}

/// The result of a pass over all queues.
#[derive(Default)]
struct Survey {
    /// The queue that holds the most memory, and how much.
    largest_queue: Option<(QueueId, u64)>,
    largest_message_bytes: u64,
    /// The sum of [`Queue::later_memory_bytes`].
    later_bytes: u64,
    /// The sum of [`Queue::retry_row_bytes`].
    retry_row_bytes: u64,
    indexes: Indexes,
}

impl Memory {
    pub(super) fn new(limit: Option<u64>) -> Memory {
        let is_measurable = || {
            let is_measurable = memory::anonymous_bytes().is_some();
            if !is_measurable {
                tracing::warn!("--memory-limit has no effect without /proc/self/statm");
            }
            is_measurable
        };
        let account = limit.filter(|_| is_measurable()).map(Account::new);

        Memory {
            credit: if account.is_some() { 0 } else { u64::MAX },
            limit,
            account,
            uncommitted: 0,
            refusal: None,
            refused_at: None,
            measured_at: runtime::now(),
            tight_at: None,
            freed_indexes: Vec::new(),
            stops_indexes: false,
            before_checkpoint: None,
            removal_bytes: 0,
            removal_checks: Throttle::default(),
            retention: None,
            releases: Throttle::default(),
            survey: Survey::default(),
            holds_deliveries: false,
            surveys: Throttle::default(),
        }
    }

    /// Returns the memory that stored messages will need later, which counts in addition to `used`.
    fn reserve(&self, used: u64) -> u64 {
        let Some(account) = &self.account else { return 0 };
        // A running checkpoint may have allocated its part of the reserve.
        let allocated = self.before_checkpoint.map_or(0, |before| used.saturating_sub(before));

        account.reserve_for(self.survey.largest_message_bytes)
            + self.survey.later_bytes
            + account.reserve_for_retries(self.survey.retry_row_bytes).saturating_sub(allocated)
    }

    pub(super) fn checkpoint_ended(&mut self) {
        self.before_checkpoint = None;
    }

    fn level(&self) -> Level {
        self.account.as_ref().map_or(Level::Ample, Account::level)
    }

    /// Returns the time until an idle shard must measure again.
    pub(super) fn until_due(&self) -> Option<Duration> {
        self.account.as_ref()?;
        let interval = if self.holds_deliveries { BUSY_INTERVAL } else { IDLE_INTERVAL };
        Some(interval.saturating_sub(runtime::since(self.measured_at)))
    }

    /// Whether deliveries must wait until clients have read the previous ones.
    pub(super) fn holds_deliveries(&self) -> bool {
        self.holds_deliveries
    }

    pub(super) fn stats(&self) -> MemoryStats {
        let is_recent = |at| runtime::since(at) < REFUSING_FOR;
        let is_short = self.level() > Level::Ample;
        let used = memory::anonymous_bytes().unwrap_or(0);

        MemoryStats {
            used_bytes: used + self.reserve(used),
            limit_bytes: self.account.as_ref().map(Account::limit),
            is_refusing: is_short && self.refused_at.is_some_and(is_recent),
            stops_indexes: self.stops_indexes,
        }
    }
}

impl Shard {
    pub(super) fn measure_memory_if_due(&mut self) {
        let limit = self.deps.config.memory_limit.get();
        if limit != self.memory.limit {
            self.change_memory_limit(limit);
        }
        if self.memory.account.is_some() && runtime::since(self.memory.measured_at) >= BUSY_INTERVAL
        {
            self.measure_memory();
            self.free_wanted_memory();
            self.check_removals_if_due();
        }
    }

    /// Measures the memory that decides which rows a checkpoint packs. Right after startup, there
    /// may be no measurement yet.
    pub(super) fn measure_before_checkpoint(&mut self) {
        if self.memory.account.is_some() {
            self.measure_memory();
            self.memory.before_checkpoint = memory::anonymous_bytes();
        }
    }

    /// Lifts all restrictions of the former limit, and applies those of the new one.
    #[cold]
    fn change_memory_limit(&mut self, limit: Option<u64>) {
        self.leader.frames.has_more |= self.memory.holds_deliveries;
        self.memory = Memory::new(limit);
        if self.memory.account.is_some() {
            self.measure_memory();
        } else {
            self.share_headroom(0, u64::MAX);
            memory::set_retention(Retention::Batches);
        }
    }

    /// Measures the memory, and passes the result on to everything that adapts to it.
    fn measure_memory(&mut self) {
        let Some(account) = &self.memory.account else { return };
        let tight_bytes = account.tight_bytes();
        let reserve_max = account.reserve_for(MESSAGE_BYTES_MAX.into());

        let mut used = memory::anonymous_bytes().unwrap_or(account.used());
        // Below half of the limit, only a very large message can need a reserve that matters.
        let may_matter = used >= account.limit() / 2 || used + reserve_max >= tight_bytes;
        if may_matter || used + self.memory.reserve(used) >= tight_bytes {
            self.survey_queues();
        } else {
            self.memory.survey = Survey::default();
        }

        if used + self.memory.reserve(used) >= tight_bytes {
            self.memory.tight_at = Some(runtime::now());
        }
        self.memory.tight_at.take_if(|at| runtime::since(*at) >= RELEASING_FOR);
        if self.memory.tight_at.is_some() && self.release_memory() {
            used = memory::anonymous_bytes().unwrap_or(used);
        }
        self.deps.metrics.headroom.set_container(used, self.deps.config.memory_limit.container());

        let reserve = self.memory.reserve(used);
        let Some(account) = &mut self.memory.account else { return };
        account.set_used(used + reserve);
        let level = account.level();
        let used = account.used();
        let limit = account.limit();

        self.memory.credit = tight_bytes.saturating_sub(used) / CREDIT_DIVISOR;
        self.memory.measured_at = runtime::now();
        self.share_headroom(used, limit);
        if level > Level::Ample {
            self.plan_history_eviction_for_memory(limit);
        }

        // All outboxes share one pool, so any of them knows whether it is full.
        let outbox = || self.sessions.iter().next().map(|(_, session)| &session.outbox);
        let holds = level == Level::Full && outbox().is_some_and(|outbox| outbox.is_memory_short());
        // Deliveries that were held need another turn, even if no command arrives.
        self.leader.frames.has_more |= self.memory.holds_deliveries && !holds;
        self.memory.holds_deliveries = holds;

        let retention = if level == Level::Ample { Retention::Batches } else { Retention::Minimal };
        if self.memory.retention.replace(retention) != Some(retention) {
            memory::set_retention(retention);
        }
    }

    /// Sizes buffers and caches by the memory that is left.
    fn share_headroom(&mut self, used: u64, limit: u64) {
        self.deps.metrics.headroom.set(used, limit);
        let share = self.deps.metrics.headroom.share();
        let cache_bytes = usize::try_from(share).unwrap_or(usize::MAX);

        self.limit_caches_and_indexes();
        self.state.limit_packing(PACKING_SHARES * share);
        self.checkpoints.limit_memory(share);
        self.payloads.limit_tail(cache_bytes);
        if let Some(in_cluster) = &self.in_cluster {
            in_cluster.link.log.limit_cache(cache_bytes);
        }
    }

    /// Frees memory that is no longer needed, so that it causes no refusal. Returns `false` if that
    /// was done too recently.
    fn release_memory(&mut self) -> bool {
        let Some(began) = self.memory.releases.begin() else { return false };
        if !self.is_follower() {
            // A refused publish writes no entry, so nothing else may evict the expired keys.
            self.state.evict_keys(self.clock.now());
        }
        self.log.free_spare();
        memory::trim();
        self.memory.releases.end(began);
        true
    }

    fn survey_queues(&mut self) {
        let Some(began) = self.memory.surveys.begin() else { return };
        let view = self.view();
        let sizes = self.state.queues().map(|queue| (queue.id, view.needed_memory_of(queue)));
        let messages = self
            .state
            .stored_queues()
            .filter(|queue| !queue.id.is_records())
            .map(Queue::largest_message_bytes);

        self.memory.survey = Survey {
            largest_queue: sizes.max_by_key(|(_, bytes)| *bytes),
            largest_message_bytes: messages.max().unwrap_or(0),
            later_bytes: self.state.queues().map(Queue::later_memory_bytes).sum(),
            retry_row_bytes: self.state.queues().map(Queue::retry_row_bytes).sum(),
            indexes: self.survey_indexes(),
        };
        self.memory.surveys.end(began);
    }
}

impl View<'_> {
    /// Returns the estimated memory of a queue, its records and its handlers' reports, in bytes.
    pub(super) fn memory_of(&self, queue: &Queue) -> u64 {
        let reports = self.state.handlers_of(queue.id).map(|(_, reports)| self.memory_of(reports));
        queue.memory_bytes()
            + reports.sum::<u64>()
            + self.state.records(queue).map_or(0, Queue::memory_bytes)
            + self.dispatch.memory_bytes(queue)
    }

    /// Like [`View::memory_of`], without the old idempotency keys, which give way.
    fn needed_memory_of(&self, queue: &Queue) -> u64 {
        self.memory_of(queue) - queue.old_key_bytes()
    }
}

/// Limits a task to a small share of the shard's time, however long it takes.
#[derive(Default)]
struct Throttle {
    not_before: Option<Instant>,
}

impl Throttle {
    const PAUSE_MIN: Duration = Duration::from_millis(20);

    /// The pause after a run is this many times as long as the run.
    const PAUSE_FACTOR: u32 = 20;

    /// Returns the current time if the task may run now.
    fn begin(&self) -> Option<Instant> {
        Some(runtime::now()).filter(|now| self.not_before.is_none_or(|at| *now >= at))
    }

    fn end(&mut self, began: Instant) {
        let pause = runtime::since(began) * Throttle::PAUSE_FACTOR;
        self.not_before = Some(began + pause.max(Throttle::PAUSE_MIN));
    }
}
