//! A queue or stream.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Group, Pause, QueueOptions, Records, SchemaVersion, non_empty};

/// A queue or stream, as it is now.
#[derive(Debug, Serialize, ToSchema)]
pub struct Queue {
    /// Its name.
    #[schema(example = "orders")]
    pub name: String,
    /// The `owner` of the qwerq.toml that declares it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Its backlog: the messages that not all groups have settled, delayed ones included.
    pub depth: u64,
    /// The size of these messages.
    pub bytes: u64,
    /// Messages that could be delivered now.
    pub ready: u64,
    /// Messages that are not due yet.
    pub delayed: u64,
    /// Messages that are retrying: they wait for their next attempt.
    pub backing_off: u64,
    /// Messages that consumers hold.
    pub in_flight: u64,
    /// The consumers of all its groups.
    pub consumers: u64,
    /// How long the oldest message has waited for a consumer. Null: none waits.
    pub oldest_wait_ms: Option<u64>,
    /// Messages that have matched the filter of no group, since the broker's start.
    pub unmatched: u64,
    /// Those of them that it has dropped. The others became dead letters.
    pub unmatched_dropped: u64,
    /// The records of its finished messages. Null: it keeps none.
    pub records: Option<Records>,
    /// Position of the oldest message that is still there.
    pub first_seq: u64,
    /// Position that the next message gets.
    pub next_seq: u64,
    /// When it was created.
    #[schema(format = DateTime)]
    pub created_at: String,
    /// The active version of its contract, if it has one.
    pub contract: Option<SchemaVersion>,
    /// Its consumer groups, by name.
    pub groups: Vec<Group>,
    /// No group gets messages.
    pub paused: bool,
    /// The pause of the queue, if it has one.
    pub pauses: Vec<Pause>,
    /// Every option, as in force.
    pub options: QueueOptions,
    /// Only after a change of options: what it means for the messages that are stored already.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub notes: Vec<String>,
}

impl Queue {
    /// `controls` has its pauses, and the options and filters of its groups.
    #[must_use]
    pub fn new(queue: wire::QueueInfo, controls: wire::Controls) -> Queue {
        Queue {
            groups: Group::all(&queue, &controls),
            consumers: queue.groups.iter().map(|group| u64::from(group.consumers)).sum(),
            oldest_wait_ms: queue.oldest_wait_ms,
            unmatched: queue.unmatched,
            unmatched_dropped: queue.unmatched_dropped,
            records: queue.records.map(Records::from),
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
            created_at: format_ms(queue.created_at_ms),
            contract: queue.contract.map(SchemaVersion::from),
            options: queue.options.unwrap_or_default().into(),
            notes: Vec::new(),
        }
    }
}
