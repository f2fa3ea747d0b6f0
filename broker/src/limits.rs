//! Interdependent limits, with compile-time checks of their relations.
//!
//! Limits that clients need are defined in `qwerq_proto`, and those that the core enforces in
//! `qwerq_core`. This module relates both to the broker's own. An independent limit is defined next
//! to the code that enforces it.

use std::ops::RangeInclusive;
use std::time::Duration;

use qwerq_core::dispatch::DELIVERY_OVERHEAD_BYTES;
use qwerq_core::entry::MESSAGES_PER_ENTRY_MAX;
use qwerq_definition::GROUP_FILTERS_BYTES_MAX;
pub(crate) use qwerq_proto::PUBLISH_ITEMS_MAX;
use qwerq_proto::name::NAME_BYTES_MAX;
use qwerq_proto::{FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES};

pub(crate) use qwerq_storage::sizes::{
    GENERATION_BYTES, GENERATION_BYTES_MAX, SEGMENT_BYTES, SNAPSHOT_CHUNK_BYTES,
};

const FRAME_BYTES_MAX: usize = MAX_FRAME_BYTES as usize;

#[expect(clippy::cast_possible_truncation, reason = "it is a few KiB")]
const DELIVERY_BYTES: usize = DELIVERY_OVERHEAD_BYTES as usize;

// Messages and their delivery frames.

pub(crate) use qwerq_core::wire_options::MESSAGE_BYTES_MAX;

/// The maximum number of headers of a message.
pub(crate) const HEADERS_MAX: usize = 64;

/// The maximum total size of a message's header names and values.
pub const HEADER_BYTES_MAX: usize = 32 << 10;

/// Longest idempotency or ordering key, in bytes.
pub(crate) const KEY_BYTES_MAX: usize = 1_024;

/// The maximum number of headers across all messages of one PUBLISH. Only headers below 16 bytes
/// reach it before the frame is full.
pub const PUBLISH_HEADERS_MAX: usize = 1 << 20;

/// The maximum number of entries of a list in a request, unless the list has its own limit.
pub const LIST_ENTRIES_MAX: usize = 65_536;

/// The number of headers that report the outcome of a fan-in's parts.
pub(crate) const PARTS_HEADERS: usize = 4;

/// The number of headers that describe a dead letter's failure. One more may name the queue of its
/// contract.
pub(crate) const DEAD_LETTER_HEADERS: usize = 9;

/// The number of headers that mark a redriven copy in a stream. They stay if it fails again.
const REDRIVE_HEADERS: usize = 2;

/// The length in bytes at which a dead letter's error text and stack trace are truncated. Consumers
/// may send any length.
pub(crate) const DEAD_LETTER_TEXT_BYTES_MAX: usize = 4 << 10;

/// The maximum total size of those headers. Besides the two texts, they hold two queue names, two
/// group names, and short times and numbers.
pub(crate) const DEAD_LETTER_OVERHEAD_BYTES: usize = 12 << 10;

/// The maximum size of an attachment: opaque bytes that a front end stores with a message.
pub const ATTACHMENT_BYTES_MAX: usize = 3 << 20;

/// The maximum size of the record that `apply` keeps for the file that declares a queue. The records
/// of all other files of that queue share the same amount.
pub(crate) const DECLARATION_BYTES_MAX: usize = 256 << 10;

/// The maximum number of labels of a queue.
pub(crate) const LABELS_MAX: usize = 128;

/// The maximum total size of a queue's label names and values. Labels stay in memory, and each
/// checkpoint writes those of the changed queues.
pub(crate) const LABEL_BYTES_MAX: usize = 128 << 10;

/// Tags and lengths of one header.
const HEADER_TAGS_BYTES: usize = 12;

/// Lease, id, times and numbers of a delivery, and the tags and lengths of its other fields.
const DELIVERY_FIELDS_BYTES: usize = 128;

const _: () = assert!(HEADER_BYTES_MAX < MESSAGE_BYTES_MAX as usize);
const _: () = assert!(
    2 * DEAD_LETTER_TEXT_BYTES_MAX + 4 * NAME_BYTES_MAX + 512 <= DEAD_LETTER_OVERHEAD_BYTES
);
const _: () = assert!(
    KEY_BYTES_MAX
        + qwerq_proto::LANE_BYTES_MAX
        + qwerq_proto::DELAY_KEY_BYTES_MAX
        + (HEADERS_MAX + PARTS_HEADERS + DEAD_LETTER_HEADERS + 1 + REDRIVE_HEADERS)
            * HEADER_TAGS_BYTES
        + DELIVERY_FIELDS_BYTES
        <= DELIVERY_BYTES
);
const _: () = assert!(
    DELIVERY_BYTES + DEAD_LETTER_OVERHEAD_BYTES + qwerq_proto::UNIQUE_KEY_BYTES_MAX
        <= FRAME_OVERHEAD_BYTES as usize
);

// Frames that carry lists. The first entry may fill the frame, but no further entry is added that
// would overflow it.

/// The size at which a MESSAGE frame is sent and a new one is started.
pub(crate) const DELIVER_BYTES: usize = 256 << 10;

/// The maximum number of messages in a reply to PEEK or DEAD_LETTERS.
pub(crate) const LISTED_MAX: usize = 1_000;

/// The maximum payload and header bytes of such a reply, unless it holds a single message. One step
/// of a redrive moves the same amount.
pub(crate) const LISTED_BYTES_MAX: usize = 8 << 20;

/// The maximum size of a queue list for clients that do not request pages. They would not fetch a
/// second page.
pub(crate) const LISTED_WHOLE_BYTES_MAX: usize = FRAME_BYTES_MAX - (64 << 10);

/// The maximum number of groups in the description of a queue.
pub(crate) const GROUPS_LISTED_MAX: usize = 20_000;

/// The size of a group's numbers, tags and lengths in that description.
const GROUP_FACTS_BYTES: usize = 80;

/// The size of a group's pause and its own options, excluding its name, which appears twice.
const GROUP_CONTROLS_BYTES: usize = 200;

/// The maximum number of groups in a reply with a queue's controls.
pub(crate) const GROUP_CONTROLS_LISTED_MAX: usize = 10_000;

/// The size of a group filter's counters and its compile error.
const GROUP_FILTER_FACTS_BYTES: usize = 300;

/// The longest lease that a consumer can request, in milliseconds: 12 hours. Longer jobs renew
/// their leases. A queue's own setting may be longer.
pub(crate) const VISIBILITY_TIMEOUT_MS_MAX: u64 = 12 * 60 * 60 * 1_000;

/// Longest delay of a snooze.
pub(crate) const SNOOZE_MS_MAX: u64 = 365 * 24 * 60 * 60 * 1_000;

/// The size of a PUBLISH_ACK beyond which further errors are abbreviated.
pub(crate) const PUBLISH_ACK_LONG_BYTES: usize = 6 << 20;

/// The maximum size of a result with an abbreviated error.
pub(crate) const SHORT_RESULT_BYTES_MAX: usize = 128;

// Automatic retries are deduplicated by number, and one publish must not evict its own numbers.
const _: () = assert!(qwerq_core::RETRY_NUMBERS_MAX == qwerq_proto::RETRY_NUMBERS_MAX);
const _: () = assert!(PUBLISH_ITEMS_MAX as u64 <= qwerq_core::RETRY_NUMBERS_MAX);
const _: () = assert!(DELIVER_BYTES < FRAME_BYTES_MAX);
const _: () = assert!(LISTED_BYTES_MAX + LISTED_MAX * DELIVERY_BYTES <= FRAME_BYTES_MAX);
// One step of DEAD_LETTERS_BY_ERROR must have space for every error kind that it finds.
const _: () = assert!(LISTED_MAX <= qwerq_proto::error_kind::KINDS_MAX);
const _: () = assert!(GROUPS_LISTED_MAX * (NAME_BYTES_MAX + GROUP_FACTS_BYTES) <= LISTED_BYTES_MAX);
const _: () = assert!(
    GROUP_CONTROLS_LISTED_MAX * (2 * NAME_BYTES_MAX + GROUP_CONTROLS_BYTES) <= LISTED_BYTES_MAX
);
// The last unabbreviated error may contain a long path.
const _: () = assert!(
    PUBLISH_ACK_LONG_BYTES + (1 << 20) + PUBLISH_ITEMS_MAX * SHORT_RESULT_BYTES_MAX
        <= FRAME_BYTES_MAX
);
const _: () = assert!(
    LISTED_BYTES_MAX
        + GROUP_FILTERS_BYTES_MAX
        + GROUP_CONTROLS_LISTED_MAX * GROUP_FILTER_FACTS_BYTES
        <= FRAME_BYTES_MAX
);

// Batches and the journal.

/// The space that a batch leaves for the segment, batch and record headers.
pub(crate) const BATCH_SLACK_BYTES: usize = 64 << 10;

/// The batch size at which a turn stops taking commands.
pub(crate) const BATCH_BYTES_SOFT_MAX: usize = 4 << 20;

/// The maximum size of a message in a batch, excluding its payload, headers and keys.
pub(crate) const BATCH_ITEM_BYTES: usize = 128;

/// The payload bytes at which an entry of moved messages ends. Messages move when they become due
/// or become dead letters.
pub(crate) const MOVED_BYTES: usize = 2 << 20;

/// The message count below which a generation may grow beyond [`GENERATION_BYTES`]. Each message
/// adds a location in memory, and adds to the startup time.
pub(crate) const GENERATION_MESSAGES: u64 = 64 << 10;

/// Rows of delayed messages that fill a generation. A checkpoint has all of its rows in memory, and
/// each takes about 200 bytes.
pub(crate) const GENERATION_DELAYED: usize = 128 << 10;

/// The bytes that low-volume publishers may still add while other publishers wait for a checkpoint.
pub(crate) const LITTLE_BYTES_MAX: usize = 16 << 20;

const BATCH_BYTES_MAX: usize = SEGMENT_BYTES as usize - 2 * BATCH_SLACK_BYTES;
const _: () = assert!(SEGMENT_BYTES.is_multiple_of(8));
const _: () = assert!(BATCH_BYTES_SOFT_MAX < BATCH_BYTES_MAX);
// A PUBLISH is split where an entry ends.
const _: () =
    assert!(FRAME_BYTES_MAX + MESSAGES_PER_ENTRY_MAX * BATCH_ITEM_BYTES <= BATCH_BYTES_MAX);
const _: () = assert!(
    MOVED_BYTES
        + FRAME_BYTES_MAX
        + DEAD_LETTER_OVERHEAD_BYTES
        + MESSAGES_PER_ENTRY_MAX * BATCH_ITEM_BYTES
        <= BATCH_BYTES_MAX
);
// The last dead letter of an entry may add a record, which is far below 1 MiB: headers, a short
// payload, and errors or a result.
const _: () = assert!(MOVED_BYTES + FRAME_BYTES_MAX + (1 << 20) <= BATCH_BYTES_MAX);
const _: () =
    assert!(SEGMENT_BYTES as usize <= GENERATION_BYTES && GENERATION_BYTES <= GENERATION_BYTES_MAX);

// Schedules. docs/guides/schedules.md documents these limits.

/// The maximum number of schedules of a broker or cluster.
pub const SCHEDULES_MAX: usize = 20_000;

/// The maximum size of the payload and headers of a schedule's message.
pub(crate) const SCHEDULE_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// The maximum total size of the messages of all schedules. They stay in memory, and a checkpoint
/// may have to write them all.
pub const SCHEDULES_BYTES_MAX: usize = 32 << 20;

/// The maximum size of a schedule's run in a batch.
pub(crate) const SCHEDULED_BYTES_MAX: usize =
    SCHEDULE_MESSAGE_BYTES_MAX + DELIVERY_BYTES + NAME_BYTES_MAX + 2 * BATCH_ITEM_BYTES;

const _: () =
    assert!(SCHEDULED_BYTES_MAX <= MOVED_BYTES && SCHEDULES_BYTES_MAX <= GENERATION_BYTES);

// Connections.

/// Largest publish window, in requests.
pub const PUBLISH_WINDOW_REQUESTS: u32 = 1_024;

/// Largest publish window, in bytes.
pub const PUBLISH_WINDOW_BYTES: u32 = 32 << 20;

/// The maximum prefetch of a consumer, and the maximum number of concurrent calls of a responder.
pub(crate) const PREFETCH_MAX: u32 = 65_536;

/// The default limit for the bytes that a consumer holds.
pub(crate) const PREFETCH_BYTES_DEFAULT: u64 = 16 << 20;

/// The maximum unsent bytes for a client that does not read. Beyond it, the connection is closed
/// and its leased messages are redelivered.
pub(crate) const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// The interval of heartbeats in both directions.
pub const HEARTBEAT: Duration = Duration::from_secs(10);

/// A connection is closed after this long without data.
pub(crate) const SILENCE: Duration = HEARTBEAT.saturating_mul(2);

/// How long a new connection may take to send HELLO.
pub(crate) const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(PUBLISH_WINDOW_BYTES >= MAX_FRAME_BYTES);
const _: () = assert!(HELLO_TIMEOUT.as_millis() < SILENCE.as_millis());

// The memory budget. docs/operations/memory.md documents it.

/// The range of the default memory budget for requests and replies in progress.
pub const BUDGET_BYTES: RangeInclusive<u64> = 32 << 20..=256 << 20;

/// The bytes that each connection may use outside the budget, once for requests and once for
/// replies.
pub const ALLOWANCE_BYTES: u64 = 64 << 10;

/// Memory of an item of a PUBLISH besides its bytes.
pub(crate) const ITEM_MEMORY_BYTES: u64 = 344;

/// Memory of a header, or of an entry of another list, besides its bytes.
pub const ENTRY_MEMORY_BYTES: u64 = 112;

/// The unread bytes that a client may have when its next large reply is built. The largest reply
/// fits.
pub(crate) const ANSWER_BYTES_MAX: u64 = FRAME_BYTES_MAX as u64 + ALLOWANCE_BYTES;

/// Unread bytes beyond which a client gets no further deliveries.
pub(crate) const DELIVERED_BYTES_MAX: u64 = 8 << 20;

/// Unread bytes beyond which the broker does not read further requests.
pub(crate) const BACKLOG_BYTES_MAX: u64 = 32 << 20;

/// The maximum bytes of publishes queued at the shard: the batch being written, the batch being
/// collected, and the next one.
pub(crate) const AT_SHARD_BYTES: u64 = 3 * BATCH_BYTES_SOFT_MAX as u64;

/// How long a client may keep memory that others wait for, without reading or sending
/// `PROGRESS_BYTES`.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes that count as progress.
pub const PROGRESS_BYTES: u64 = 64 << 10;

const _: () = assert!(*BUDGET_BYTES.start() / 2 >= FRAME_BYTES_MAX as u64);
// One delivery beyond the limit, followed by another reply, must not stop the reading of requests.
const _: () = assert!(DELIVERED_BYTES_MAX + FRAME_BYTES_MAX as u64 <= BACKLOG_BYTES_MAX);
// Replies to requests that were already read must fit too.
const _: () = assert!(BACKLOG_BYTES_MAX + FRAME_BYTES_MAX as u64 <= OUTBOX_BYTES_MAX as u64);
const _: () = assert!(STALL_TIMEOUT.as_millis() < SILENCE.as_millis());

// The memory limit. docs/operations/memory.md documents it.

/// The smallest memory limit that can be set.
pub const MEMORY_LIMIT_MIN: u64 = 32 << 20;

/// From this percentage of the limit on, the broker trades speed for memory.
pub(crate) const MEMORY_TIGHT_PERCENT: u64 = 70;

/// From this percentage on, `status` warns.
pub(crate) const MEMORY_WARNING_PERCENT: u64 = 80;

/// From this percentage on, the largest queues stop growing.
pub(crate) const MEMORY_LOW_PERCENT: u64 = 85;

/// From this percentage on, only small queues grow.
pub(crate) const MEMORY_SHORT_PERCENT: u64 = 88;

/// From this percentage on, only small queues that are being consumed grow.
pub(crate) const MEMORY_FULL_PERCENT: u64 = 92;

/// No publish may take the broker above this percentage. The rest is left for deliveries.
pub(crate) const MEMORY_CEILING_PERCENT: u64 = 95;

/// The share of the memory limit for the idempotency keys that have outlasted their window.
pub(crate) const OLD_KEYS_PERCENT: u64 = 5;

/// The memory for those keys if there is no limit.
pub(crate) const OLD_KEYS_BYTES: u64 = 64 << 20;

const _: () = assert!(MEMORY_TIGHT_PERCENT < MEMORY_WARNING_PERCENT);
const _: () = assert!(MEMORY_WARNING_PERCENT < MEMORY_LOW_PERCENT);
const _: () = assert!(MEMORY_LOW_PERCENT < MEMORY_SHORT_PERCENT);
const _: () = assert!(MEMORY_SHORT_PERCENT < MEMORY_FULL_PERCENT);
const _: () = assert!(MEMORY_FULL_PERCENT < MEMORY_CEILING_PERCENT);

// Clusters.

/// Largest frame between nodes.
pub(crate) const NODE_FRAME_BYTES_MAX: u32 = 64 << 20;

/// Bytes of entries that one request to a follower carries, unless it is one entry.
pub(crate) const REPLICATED_BYTES: usize = 2 << 20;

/// A leader sends a follower no further request while this many bytes are unanswered.
pub(crate) const UNANSWERED_BYTES_MAX: usize = 4 * REPLICATED_BYTES;

/// The most requests of one connection that a follower works on at once.
pub(crate) const APPENDS_MAX: usize = 256;

/// The timeout for sending each part of an APPEND, and then for its answer. After it, the connection
/// counts as lost.
pub(crate) const APPEND_TIMEOUT: Duration = Duration::from_secs(4);

/// The longest backoff for an unreachable node.
pub(crate) const NODE_BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Bytes of entries that stay in memory although they are applied, for followers that are a little
/// behind.
pub(crate) const LOG_CACHE_BYTES_MAX: usize = 24 << 20;

/// Bytes that may be committed and wait for the shard.
pub(crate) const COMMITTED_BYTES_MAX: usize = 64 << 20;

/// How long the sending or the receiving node may take for one snapshot chunk.
pub(crate) const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval of a leader's heartbeats at the longest election timeout. It is also the timeout of
/// a request to another node, whatever the election timeout is.
pub(crate) const LEADER_HEARTBEAT: Duration = Duration::from_millis(150);

/// How long a follower waits to learn that it has all committed entries, before it sends a client
/// to the leader instead.
pub(crate) const CATCH_UP_TIMEOUT: Duration = LEADER_HEARTBEAT.saturating_mul(10);

/// How long a candidate waits for votes. A voter needs two syncs, possibly on a slow disk.
pub(crate) const VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that a node leaves to another candidate before it campaigns itself.
pub(crate) const ELECTION_MIN: Duration = Duration::from_millis(500);

/// The shortest election timeout that can be set.
pub(crate) const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(200);

/// The default and longest election timeout. It must not change: a restarted node refuses to vote
/// for this long, and leaders of all versions rely on that.
pub(crate) const ELECTION_MAX: Duration = Duration::from_millis(1_000);

/// The longest leader lease. It is shorter than [`ELECTION_MAX`] by a margin for clock drift.
pub(crate) const LEADER_LEASE: Duration = Duration::from_millis(800);

/// How long a leader waits for a quorum before it stops serving.
pub(crate) const QUORUM_TIMEOUT: Duration = ELECTION_MAX.saturating_mul(2);

/// How long a leader with a quorum waits for a proposal to commit. The largest turn takes this long
/// to reach two followers at 20 Mbit/s.
pub(crate) const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(20);

/// A node counts as alive if it has answered the leader within this time.
pub(crate) const NODE_ALIVE: Duration = Duration::from_secs(1);

// One turn of the shard is one entry of the log.
const _: () = assert!(REPLICATED_BYTES + SEGMENT_BYTES as usize <= NODE_FRAME_BYTES_MAX as usize);
const _: () = assert!(SNAPSHOT_CHUNK_BYTES + FRAME_BYTES_MAX <= NODE_FRAME_BYTES_MAX as usize);
const _: () = assert!(
    SEGMENT_BYTES as usize <= LOG_CACHE_BYTES_MAX && LOG_CACHE_BYTES_MAX <= COMMITTED_BYTES_MAX
);
// A follower checks its promise at this interval, and must not sleep through the shortest one.
const _: () = assert!(LEADER_HEARTBEAT.as_millis() < ELECTION_TIMEOUT_MIN.as_millis());
const _: () = assert!(3 * LEADER_HEARTBEAT.as_millis() < ELECTION_MIN.as_millis());
const _: () = assert!(3 * LEADER_HEARTBEAT.as_millis() < NODE_ALIVE.as_millis());
const _: () = assert!(
    ELECTION_MIN.as_millis() < LEADER_LEASE.as_millis()
        && LEADER_LEASE.as_millis() < ELECTION_MAX.as_millis()
);

// Graceful shutdown. Its steps run in sequence, and each ends early when there is nothing to wait
// for.

/// How long container engines wait between SIGTERM and SIGKILL.
const ENGINES_WAIT: Duration = Duration::from_secs(10);

/// How long a node that leads may take to hand over.
pub(crate) const HAND_OVER: Duration = Duration::from_secs(3);

/// How long a stopping broker waits, before GOAWAY, for jobs whose leases cannot be claimed.
pub(crate) const FINISH_JOBS: Duration = Duration::from_secs(4);

/// Like [`FINISH_JOBS`], for a leader before it hands over.
pub(crate) const FINISH_JOBS_IN_CLUSTER: Duration = Duration::from_secs(2);

/// How long a broker serves as usual while the calls finish that were open when it was asked to stop
/// or to hand over.
pub(crate) const FINISH_CALLS: Duration = Duration::from_secs(2);

/// How long a running call may delay a stop or a handover while new calls are paused. The manual
/// promises a reply to a handler that takes 1 s.
pub(crate) const CALL_GRACE: Duration = Duration::from_millis(1_200);

/// How long calls stay paused for running jobs. Jobs whose leases can be claimed need less.
pub(crate) const PAUSE_FOR_JOBS: Duration = Duration::from_millis(500);

/// The time from the stop signal until a leader begins its handover, whatever is still running.
pub(crate) const FINISH_WORK_IN_CLUSTER: Duration = Duration::from_millis(4_500);

/// Like [`FINISH_WORK_IN_CLUSTER`], until a single broker sends GOAWAY.
pub(crate) const FINISH_WORK: Duration = Duration::from_secs(7);

/// The time from the stop signal until a leader gives up its handover.
pub(crate) const LEAVE_CLUSTER: Duration = FINISH_JOBS_IN_CLUSTER.saturating_add(HAND_OVER);

const _: () = assert!(
    FINISH_CALLS.as_millis() + 2 * CALL_GRACE.as_millis() < FINISH_WORK_IN_CLUSTER.as_millis()
);
const _: () = assert!(
    FINISH_CALLS.as_millis() + FINISH_JOBS_IN_CLUSTER.as_millis()
        < FINISH_WORK_IN_CLUSTER.as_millis()
);
const _: () = assert!(FINISH_CALLS.as_millis() + FINISH_JOBS.as_millis() < FINISH_WORK.as_millis());
const _: () = assert!(FINISH_WORK_IN_CLUSTER.as_millis() < LEAVE_CLUSTER.as_millis());

/// The time until the remaining connections are closed. It counts from the stop signal in a cluster,
/// and from the end of the wait for calls on a single broker.
pub(crate) const DRAIN: Duration = Duration::from_secs(5);

/// The minimum time between GOAWAY or a handover and closing the connections.
pub(crate) const DRAIN_MIN: Duration = Duration::from_millis(750);

const _: () = assert!(FINISH_JOBS.as_millis() + DRAIN_MIN.as_millis() <= DRAIN.as_millis());

/// How long clients that do not read may then delay the last commit.
pub(crate) const LAST_FRAMES: Duration = Duration::from_secs(1);

/// How long front ends may keep serving requests after the stop signal.
pub(crate) const FRONT_END_DRAIN: Duration = Duration::from_secs(2);

/// The time allowed after the shard has stopped for the last replies of front ends, the last trace
/// spans, and the history file.
pub(crate) const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// The longest shutdown of a single broker, excluding the disk time of the last commit.
const STOP_MAX: Duration =
    FINISH_WORK.saturating_add(DRAIN_MIN).saturating_add(LAST_FRAMES).saturating_add(LAST_ANSWERS);

/// Like [`STOP_MAX`], in a cluster, where that commit waits for a quorum.
const STOP_MAX_IN_CLUSTER: Duration = longer(DRAIN, LEAVE_CLUSTER.saturating_add(DRAIN_MIN))
    .saturating_add(LAST_FRAMES)
    .saturating_add(QUORUM_TIMEOUT)
    .saturating_add(LAST_ANSWERS);

const _: () = assert!(longer(STOP_MAX, STOP_MAX_IN_CLUSTER).as_millis() < ENGINES_WAIT.as_millis());
const _: () = assert!(FRONT_END_DRAIN.as_millis() <= DRAIN.as_millis());
// The followers' part of the lease ends before another node can be elected.
const _: () =
    assert!(2 * ELECTION_MAX.as_millis() + LEADER_HEARTBEAT.as_millis() < HAND_OVER.as_millis());

const fn longer(a: Duration, b: Duration) -> Duration {
    if a.as_millis() > b.as_millis() { a } else { b }
}
