//! A queue or stream.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{CallStats, Group, Pause, QueueOptions, Records, SchemaVersion, non_empty};

/// The current state of a queue or stream.
#[derive(Debug, Serialize, ToSchema)]
pub struct Queue {
    /// Its name.
    #[schema(example = "orders")]
    pub name: String,
    /// The `owner` of the qwerq.toml that declares it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Its backlog: the messages that not all groups have settled, delayed ones included. For a
    /// stream, it is the number of stored messages, and each group's `lag` is its backlog.
    pub depth: u64,
    /// The total size of the messages in `depth`.
    pub bytes: u64,
    /// Messages that could be delivered now.
    pub ready: u64,
    /// Messages that are not due yet.
    pub delayed: u64,
    /// Messages in backoff, waiting for their next attempt.
    pub backing_off: u64,
    /// Messages leased to consumers.
    pub in_flight: u64,
    /// The number of consumers across all groups.
    pub consumers: u64,
    /// How long the oldest message has waited for a consumer, or null if none is waiting.
    pub oldest_wait_ms: Option<u64>,
    /// Messages that matched no group's filter since the broker started.
    pub unmatched: u64,
    /// Unmatched messages that were dropped. The others became dead letters.
    pub unmatched_dropped: u64,
    /// A summary of the records of finished messages, or null if the queue keeps none.
    pub records: Option<Records>,
    /// Its calls, if it has a responder or has been called. Absent in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calls: Option<CallStats>,
    /// Position of the oldest stored message.
    pub first_seq: u64,
    /// Position that the next message will get.
    pub next_seq: u64,
    /// The number that the next delayed message will get.
    pub next_delayed: u64,
    /// The age up to which it remembers idempotency keys now. Absent unless its `dedup_window` is
    /// `auto`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_last_ms: Option<u64>,
    /// When it was created.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// The active version of its contract, if it has one.
    pub contract: Option<SchemaVersion>,
    /// Its consumer groups, sorted by name.
    pub groups: Vec<Group>,
    /// Whether delivery to all groups is paused.
    pub paused: bool,
    /// The pause of the queue, if it has one.
    pub pauses: Vec<Pause>,
    /// The effective value of every option.
    pub options: QueueOptions,
    /// Notes on how changed options affect already stored messages. Present only after an update.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
}

impl Queue {
    /// Converts a queue. `controls` supplies its pauses, and the options and filters of its groups.
    #[must_use]
    pub fn new(queue: wire::QueueInfo, controls: wire::Controls) -> Queue {
        Queue {
            groups: Group::all(&queue, &controls),
            consumers: queue.groups.iter().map(|group| u64::from(group.consumers)).sum(),
            oldest_wait_ms: queue.oldest_wait_ms,
            unmatched: queue.unmatched,
            unmatched_dropped: queue.unmatched_dropped,
            records: queue.records.map(Records::from),
            calls: controls.calls.map(CallStats::from),
            paused: controls.pause.is_some(),
            pauses: controls.pause.into_iter().map(Pause::from).collect(),
            name: queue.name,
            owner: non_empty(queue.owner),
            depth: queue.depth,
            bytes: queue.bytes,
            ready: queue.ready,
            delayed: queue.delayed,
            backing_off: queue.backing_off,
            in_flight: queue.in_flight,
            first_seq: queue.first_seq,
            next_seq: queue.next_seq,
            next_delayed: queue.next_delayed,
            keys_last_ms: queue.keys_last_ms,
            created_at: format_ms(queue.created_at_ms),
            contract: queue.contract.map(SchemaVersion::from),
            options: queue.options.unwrap_or_default().into(),
            notes: Vec::new(),
        }
    }
}
