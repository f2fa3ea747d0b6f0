//! The broker's metrics.
//!
//! Counters are relaxed atomics that the shard updates once per turn, so the message path neither
//! locks nor allocates. Point-in-time values, such as a queue's depth, are read from the shard at
//! each scrape ([`Stats`]), so that they cannot drift. `qwerq-http` exports the metrics. See
//! `instrument.rs`.

mod call_outcome;
mod deleted_copies;
mod denied;
mod error_counts;
mod instrument;
mod misreads;
mod queue_calls;
mod refusals;
mod stats;
mod warnings;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use qwerq_proto::{ErrorCode, wire};
use qwerq_storage::disk_health::DiskHealth;

use crate::headroom::Headroom;
use crate::system::past;

pub use call_outcome::CallOutcome;
use deleted_copies::DeletedCopies;
pub use denied::{Denials, Denied, is_denial};
pub use error_counts::DELETED_QUEUES;
use error_counts::{ErrorCounts, Violations};
pub use instrument::{Gauge, Histogram, Tally};
pub(crate) use misreads::RecentMisreads;
pub(crate) use queue_calls::{CallFaults, EndedCall, RECENT_MINUTES};
pub use queue_calls::{CallTotals, QueueCalls};
pub use qwerq_storage::Counter;
use refusals::Refusals;
pub(crate) use refusals::field_of;
pub use refusals::{Outcome, Refusal, Sender, Sent};
pub use stats::{
    Activity, AwaitedQueue, Baseline, ClockStep, FailingGroup, Failures, GroupGap, GroupStats,
    GroupsOf, HandlerBacklog, LongBackoff, MemoryStats, MisreadStats, Occurrences, QueueStats,
    Stats,
};
pub use warnings::Warnings;

/// The transport of a client connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// The broker port.
    Tcp,
    /// `/ws` on the HTTP port.
    WebSocket,
}

impl Transport {
    /// All transports.
    pub const ALL: [Transport; 2] = [Transport::Tcp, Transport::WebSocket];

    /// The value of the label `transport`.
    pub fn label(self) -> &'static str {
        match self {
            Transport::Tcp => "tcp",
            Transport::WebSocket => "websocket",
        }
    }
}

/// The broker's counters since startup.
#[derive(Debug)]
pub struct Metrics {
    /// Messages that were accepted and are durable, excluding duplicates.
    pub published: Counter,
    /// Publishes whose idempotency key was known.
    pub duplicates: Counter,
    /// Deliveries, including redeliveries.
    pub consumed: Counter,
    /// Leases that an ack settled.
    pub acked: Counter,
    /// Leases that a nack ended.
    pub nacked: Counter,
    /// Messages that became dead letters.
    pub dead_lettered: Counter,
    /// Dead letters that were redriven.
    pub redriven: Counter,
    /// Delayed messages that a publish with the same delay key has replaced.
    pub replaced: Counter,
    /// Delayed messages that were cancelled.
    pub cancelled: Counter,
    /// Failed messages that their queue dropped.
    pub dropped: Counter,
    /// Messages whose time to live passed, for each group that had not settled them.
    pub expired: Counter,
    /// Messages that did not match the filter of a group, for each such group.
    pub filtered: Counter,
    /// Messages that the filter of a group could not evaluate, for each such group.
    pub unevaluated: Counter,
    /// Steps of long requests, such as EXPLAIN.
    pub job_steps: Counter,
    /// Messages that the disk has damaged.
    pub damaged: Counter,
    /// Finished messages whose record could not be stored.
    pub records_missed: Counter,
    /// Records that were deleted early to free disk space.
    pub records_evicted: Counter,
    /// Accepted messages of clients whose contract the queue does not have.
    pub unknown_contracts: Warnings,
    /// Accepted messages that break a value rule.
    pub rule_warnings: Warnings,
    /// Consumers that have had to wait for a missing queue.
    early_consumers: Warnings,
    /// Calls that wait for their reply.
    pub calls_in_flight: Gauge,
    calls: [Counter; CallOutcome::ALL.len()],
    /// Completed calls by queue.
    pub queue_calls: QueueCalls,
    errors: ErrorCounts,
    violations: Violations,
    refusals: Refusals,
    pub(crate) deleted_copies: DeletedCopies,
    /// Refusals that have yet to be written to the audit trail.
    pub denials: Denials,
    open: [Gauge; Transport::ALL.len()],
    opened: [Counter; Transport::ALL.len()],
    /// Microseconds from a PUBLISH's arrival to its PUBLISH_ACK.
    pub publish_us: Histogram,
    /// Milliseconds from when a message became available to its first delivery.
    pub deliver_ms: Histogram,
    /// Spans that the collector has accepted.
    pub spans_exported: Counter,
    /// Spans that the collector has refused, or that did not fit into the queue.
    pub spans_dropped: Counter,
    /// Failed TLS handshakes.
    pub tls_handshakes_failed: Counter,
    /// New certificates that could not be used.
    pub tls_reloads_failed: Counter,
    /// When the client-facing and the node certificate expire, in seconds since 1970. 0 if there is
    /// no certificate.
    pub tls_valid_until: [Gauge; 2],
    /// When they became valid, likewise.
    pub tls_valid_from: [Gauge; 2],
    /// When they or one of their intermediates expire, whichever is first.
    pub tls_chain_valid_until: [Gauge; 2],
    /// Entries in each journal batch; its count is the number of batches.
    pub journal_batch_entries: Histogram,
    /// Bytes of each journal batch.
    pub journal_batch_bytes: Histogram,
    /// Microseconds that each sync of the journal took.
    pub journal_sync_us: Histogram,
    /// Commits that a slow disk delayed.
    pub journal_slow_commits: Arc<Counter>,
    /// The health of the data directory's disk.
    pub(crate) disk: Arc<DiskHealth>,
    /// The memory that is left below the limit.
    pub(crate) headroom: Arc<Headroom>,
    /// Microseconds that each checkpoint took.
    pub checkpoint_us: Histogram,
    /// Lines of the log that could not be written. The log's writer counts them.
    pub log_lines_dropped: Arc<AtomicU64>,
    started: Instant,
}

impl Default for Metrics {
    fn default() -> Metrics {
        const ENTRIES: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 4_096];
        const BYTES: &[u64] =
            &[256, 1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20];
        const SYNC_US: &[u64] = &[
            50, 100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 102_400, 1_000_000,
        ];
        const PUBLISH_US: &[u64] = &[
            50, 100, 200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 102_400, 204_800,
            1_000_000, 5_000_000,
        ];
        const DELIVER_MS: &[u64] =
            &[1, 2, 5, 10, 25, 50, 100, 250, 500, 1_000, 5_000, 10_000, 60_000, 600_000, 3_600_000];
        const CHECKPOINT_US: &[u64] = &[
            10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
            10_000_000,
        ];
        Metrics {
            published: Counter::default(),
            duplicates: Counter::default(),
            consumed: Counter::default(),
            acked: Counter::default(),
            nacked: Counter::default(),
            dead_lettered: Counter::default(),
            redriven: Counter::default(),
            replaced: Counter::default(),
            cancelled: Counter::default(),
            dropped: Counter::default(),
            expired: Counter::default(),
            filtered: Counter::default(),
            unevaluated: Counter::default(),
            job_steps: Counter::default(),
            damaged: Counter::default(),
            records_missed: Counter::default(),
            records_evicted: Counter::default(),
            unknown_contracts: Warnings::default(),
            rule_warnings: Warnings::default(),
            early_consumers: Warnings::default(),
            calls_in_flight: Gauge::default(),
            calls: Default::default(),
            queue_calls: QueueCalls::default(),
            refusals: Refusals::default(),
            deleted_copies: DeletedCopies::default(),
            violations: Violations::default(),
            errors: ErrorCounts::default(),
            open: Default::default(),
            opened: Default::default(),
            spans_exported: Counter::default(),
            spans_dropped: Counter::default(),
            tls_handshakes_failed: Counter::default(),
            tls_reloads_failed: Counter::default(),
            tls_valid_until: Default::default(),
            tls_valid_from: Default::default(),
            tls_chain_valid_until: Default::default(),
            denials: Denials::default(),
            publish_us: Histogram::new(PUBLISH_US),
            deliver_ms: Histogram::new(DELIVER_MS),
            journal_batch_entries: Histogram::new(ENTRIES),
            journal_batch_bytes: Histogram::new(BYTES),
            journal_sync_us: Histogram::new(SYNC_US),
            journal_slow_commits: Arc::default(),
            disk: Arc::default(),
            headroom: Arc::default(),
            checkpoint_us: Histogram::new(CHECKPOINT_US),
            log_lines_dropped: Arc::default(),
            started: Instant::now(),
        }
    }
}

impl Metrics {
    /// Creates zeroed metrics, and starts counting the uptime.
    #[must_use]
    pub fn new() -> Metrics {
        Metrics::default()
    }

    /// Like [`Metrics::new`], sharing the logger's counter of dropped lines.
    #[must_use]
    pub fn with_log_counter(log_lines_dropped: Arc<AtomicU64>) -> Metrics {
        Metrics { log_lines_dropped, ..Metrics::default() }
    }

    /// Returns the time since startup.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the number of open connections on all transports.
    #[must_use]
    pub fn connections(&self) -> u64 {
        self.open.iter().map(Gauge::get).sum()
    }

    /// Returns the number of open connections on a transport.
    pub fn open(&self, transport: Transport) -> u64 {
        self.open[transport as usize].get()
    }

    /// Returns the number of connections opened on a transport since startup.
    pub fn opened(&self, transport: Transport) -> u64 {
        self.opened[transport as usize].get()
    }

    /// Returns the number of calls with this outcome.
    pub fn calls(&self, outcome: CallOutcome) -> u64 {
        self.calls[outcome as usize].get()
    }

    /// Returns every error code, and how often it was sent to a client.
    pub fn refusals(&self) -> impl Iterator<Item = (ErrorCode, u64)> {
        self.errors.all()
    }

    /// Calls `each` with a queue, a code and how many of the queue's payloads a contract refused
    /// with it.
    pub fn violations(&self, each: impl FnMut(&str, &str, u64)) {
        self.violations.each(each);
    }

    /// Counts a call that ended.
    pub fn called(&self, outcome: CallOutcome) {
        self.calls[outcome as usize].add(1);
    }

    /// Counts a connection for as long as the result lives.
    #[must_use]
    pub fn connected(&self, transport: Transport) -> Connected<'_> {
        self.opened[transport as usize].add(1);
        let open = &self.open[transport as usize];
        open.inc();
        Connected(open)
    }

    /// Counts an error that is sent to a client.
    pub fn refused(&self, error: &wire::Error) {
        if let Some(code) = error.known_code() {
            self.errors.add(code);
        }
    }

    /// Counts a refused payload as a violation, if `error` is caused by the queue's contract.
    pub fn checked(&self, queue: &str, error: &wire::Error) {
        self.violations.add(queue, error);
    }
}

/// The last refusals of each queue.
impl Metrics {
    /// Records the messages of one request that were refused, became dead letters, or only got a
    /// warning. Their sender must have a permission for the queue. This takes a lock, so call it
    /// once per request, and only if there is something to record.
    pub fn note_refusals<'a>(
        &self,
        sent: Sent<'_>,
        refusals: impl IntoIterator<Item = Refusal<'a>>,
    ) {
        self.refusals.note(now_ms(), sent, refusals);
    }

    /// The last refusals of a queue, the newest first.
    #[must_use]
    pub fn refusals_of(&self, queue: &str) -> Vec<wire::Refusal> {
        self.refusals.of(queue)
    }

    /// Returns the refusals of all queues, limited to rows whose last message arrived at `since_ms`
    /// or later. Some names may not belong to an existing queue.
    #[must_use]
    pub fn refusals_since(&self, since_ms: u64) -> HashMap<String, Vec<wire::Refusal>> {
        self.refusals.since(since_ms)
    }

    /// How many messages each queue has refused in the last ten minutes. Queues that have refused
    /// none are left out.
    #[must_use]
    pub fn publishes_refused_lately(&self) -> HashMap<String, u64> {
        self.refusals.refused_lately(now_ms())
    }

    /// Forgets the refusals of a queue.
    pub(crate) fn forget_refusals(&self, queue: &str) {
        self.refusals.forget(queue);
    }

    /// Forgets the refusals and the metric series of a queue that was deleted.
    pub(crate) fn forget_queue(&self, queue: &str) {
        self.refusals.forget(queue);
        self.queue_calls.forget(queue);
        self.violations.forget(queue);
        self.unknown_contracts.forget(queue);
        self.rule_warnings.forget(queue);
    }

    /// Forgets the refusals of queues that another leader has deleted. `created_at` returns a
    /// queue's creation time, if it exists.
    pub(crate) fn forget_refusals_of_deleted(&self, created_at: impl Fn(&str) -> Option<u64>) {
        self.refusals.forget_deleted(created_at);
    }
}

/// Returns the shard's wall-clock time, in milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .saturating_sub(past::behind());
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the wall-clock time at which a message was `received`, for `now` in its value rules. It
/// is rounded up, so that it never precedes a time that the publisher has just read.
pub(crate) fn arrival_ms(received: Instant) -> u64 {
    let waited_ms = u64::try_from(received.elapsed().as_millis()).unwrap_or(u64::MAX);
    now_ms().saturating_sub(waited_ms) + 1
}

/// A guard that counts an open connection until it is dropped.
#[derive(Debug)]
pub struct Connected<'a>(&'a Gauge);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
