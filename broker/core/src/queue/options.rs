//! A queue's options: one field each, with the names, defaults and limits that
//! docs/reference/queue-options.md lists.

use std::collections::BTreeMap;

pub use qwerq_proto::option_value::{
    Against, Compatibility, Direction, Groups, Level, Mode, OnExpiry, OnFailure, OnFull,
    OnIncompatible, OnInvalid, OnUnmatched, Rules, SchemaMode, UniqueUntil, UnknownWord,
};

use crate::queue::rate::Rate;

/// Key-value pairs that a front end stores with a queue. The core does not interpret them.
pub type Labels = BTreeMap<String, String>;

/// Whether applying a redrive for one group hides its copy from the other readers of a stream.
///
/// Users cannot set it. Stored journals have redrives under both values, so the leader sets `Group`
/// before a stream's first redrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedriveScope {
    /// The copy is an ordinary event for readers without a group, new groups and replays.
    Stream,
    /// Only the group reads the copy.
    Group,
}

/// How long a queue remembers an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DedupWindow {
    /// For [`DedupWindow::AUTO_MIN_MS`], and then as an *old key* until the leader evicts it or
    /// [`DedupWindow::AUTO_MAX_MS`] has passed. It needs [`Format::OLD_KEYS`](crate::Format).
    Auto,
    /// For this many milliseconds.
    Fixed(u64),
}

impl DedupWindow {
    /// The shortest life of a key under `Auto`. It is part of the data format.
    pub const AUTO_MIN_MS: u64 = 5 * 60_000;

    /// The longest life of a key under `Auto`, which outlasts the default retries. It is part of the
    /// data format.
    pub const AUTO_MAX_MS: u64 = 24 * 3_600_000;

    /// Returns how long a key lasts in any case.
    #[must_use]
    pub fn min_ms(self) -> u64 {
        match self {
            DedupWindow::Auto => DedupWindow::AUTO_MIN_MS,
            DedupWindow::Fixed(ms) => ms,
        }
    }

    /// Returns how long a key may last.
    #[must_use]
    pub fn max_ms(self) -> u64 {
        match self {
            DedupWindow::Auto => DedupWindow::AUTO_MAX_MS,
            DedupWindow::Fixed(ms) => ms,
        }
    }
}

/// All options of a queue. Durations are in milliseconds, and sizes in bytes.
///
/// There is no `Default`: a caller chooses between [`frozen`](QueueOptions::frozen) and
/// [`for_new_queues`](QueueOptions::for_new_queues).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueOptions {
    /// Queue or stream.
    pub mode: Mode,
    /// How long a lease lasts.
    pub visibility_timeout_ms: u64,
    /// The number of deliveries after which `on_failure` applies.
    pub max_deliveries: u32,
    /// What happens to a message that has used up its deliveries or was rejected.
    pub on_failure: OnFailure,
    /// The retry delay after the first nack, which doubles with each further one. 0 retries
    /// immediately.
    pub retry_backoff_first_ms: u64,
    /// The maximum retry delay.
    pub retry_backoff_max_ms: u64,
    /// Overrides the broker's schema mode.
    pub schema_mode: Option<SchemaMode>,
    /// What happens to a payload that violates the contract.
    pub on_invalid: OnInvalid,
    /// The compatibility rule for new contract versions.
    pub compatibility: Compatibility,
    /// The maximum number of stored messages, including delayed ones, or 0 for no limit.
    pub max_messages: u64,
    /// The maximum stored bytes of payloads and headers.
    pub max_bytes: u64,
    /// Whether `max_bytes` is `auto`, so that a stream may [keep more](QueueOptions::keeps_history).
    /// It needs the newest format.
    pub has_auto_size: bool,
    /// For a stream, the age at which messages are deleted, or 0 for no limit.
    pub max_age_ms: u64,
    /// What happens to a publish into a full queue.
    pub on_full: OnFull,
    /// How long an idempotency key is remembered.
    pub dedup_window: DedupWindow,
    /// The maximum number of remembered idempotency keys, not counting old ones.
    pub dedup_max_keys: u64,
    /// How long a message holds its unique key. `Finished` needs the newest format.
    pub unique_until: UniqueUntil,
    /// The default time to live of messages, or 0 for none.
    pub message_ttl_ms: u64,
    /// What happens to an expired message.
    pub on_expiry: OnExpiry,
    /// The default delay of messages, or 0 for none.
    pub delay_ms: u64,
    /// The maximum size of a message's payload and headers.
    pub max_message_bytes: u32,
    /// Groups without consumers for this long are deleted. 0 disables the expiry.
    pub group_expiry_ms: u64,
    /// The number of settled intervals above a group's floor at which it receives only the messages
    /// in the gaps. A group with a filter is exempt.
    pub max_unsettled: u64,
    /// The path of the contract field that determines a message's lane. If it is empty, the
    /// publisher chooses the lane.
    pub lane_by: String,
    /// The maximum number of stored messages per lane, including delayed ones, or 0 for no limit.
    pub lane_max_messages: u64,
    /// The maximum number of leases per group, or 0 for no limit.
    pub max_in_flight: u64,
    /// The delivery rate limit per group.
    pub rate: Option<Rate>,
    /// The maximum number of leases per lane and group, or 0 for no limit.
    pub lane_max_in_flight: u64,
    /// The delivery rate limit per lane and group.
    pub lane_rate: Option<Rate>,
    /// The number of deliveries allowed beyond a group's rate limit.
    pub burst: u32,
    /// The number of deliveries allowed beyond a lane's rate limit.
    pub lane_burst: u32,
    /// How the contract's value rules are applied. Options that an older version stored load as
    /// `Off`.
    pub rules: Rules,
    /// Whether a consumer may create its group.
    pub groups: Groups,
    /// The name of the dead letter queue. If it is empty, `<queue>.dlq` is used.
    pub dead_letter_queue: String,
    /// What happens to a new message that matches no group's filter.
    pub on_unmatched: OnUnmatched,
    /// What happens to a message that its consumer's contract version would misread.
    pub on_incompatible: OnIncompatible,
    /// Who reads the copy that a redrive for one group appends to a stream.
    pub redrive_scope: RedriveScope,
    /// How long the [record](crate::record) of a finished message is kept. 0 disables records.
    pub keep_finished_ms: u64,
    /// The maximum stored bytes of all records, or 0 for no limit.
    pub keep_finished_bytes: u64,
    /// The path of the contract field by which messages are found. If it is empty, they are found
    /// by their ordering key.
    pub find_by: String,
    /// The queue's labels.
    pub labels: Labels,
    /// The random key with which the shard signs [receipts](crate::dispatch::Receipt), or `None` if
    /// it has issued none yet. It is never sent to clients.
    pub receipt_key: Option<[u8; 16]>,
    /// The name of the queue that this one is a copy of, or empty. It needs the newest format.
    pub origin: String,
    /// Whether the queue has ever had a copy. It needs the newest format.
    pub is_copied: bool,
    /// Whether a file that only refers to the queue has created it, and nobody has given it a
    /// contract or an option since.
    pub is_placeholder: bool,
}

/// The default of `dedup_max_keys`, which users write as `auto`. Unlike other values,
/// [`crate::KeyMemory`] may raise it.
pub(crate) const DEDUP_MAX_KEYS: u64 = 1_000_000;

/// The default of `keep_finished_bytes`.
pub(super) const KEEP_FINISHED_BYTES: u64 = 1 << 30;

impl QueueOptions {
    /// Returns the options from which stored data is rebuilt. The decoder takes from them each
    /// field that an older format lacks, and applying an entry gives them to the queues that no
    /// entry describes, such as `.dlq` queues.
    ///
    /// These values are part of the data format, and must never change: stored queues would change
    /// with them, and replicas would differ. The defaults that users get are
    /// [`for_new_queues`](QueueOptions::for_new_queues).
    #[must_use]
    pub fn frozen() -> QueueOptions {
        QueueOptions {
            mode: Mode::Queue,
            visibility_timeout_ms: 30_000,
            max_deliveries: 5,
            on_failure: OnFailure::Dlq,
            retry_backoff_first_ms: 1_000,
            retry_backoff_max_ms: 60_000,
            schema_mode: None,
            on_invalid: OnInvalid::Reject,
            compatibility: Compatibility {
                level: Level::WireJson,
                direction: Direction::Full,
                against: Against::Last,
            },
            max_messages: 1_000_000,
            max_bytes: 1 << 30,
            has_auto_size: false,
            max_age_ms: 0,
            on_full: OnFull::Reject,
            dedup_window: DedupWindow::Fixed(5 * 60_000),
            dedup_max_keys: DEDUP_MAX_KEYS,
            unique_until: UniqueUntil::Started,
            message_ttl_ms: 0,
            on_expiry: OnExpiry::Drop,
            delay_ms: 0,
            max_message_bytes: 1 << 20,
            group_expiry_ms: 0,
            max_unsettled: 1_000_000,
            lane_by: String::new(),
            lane_max_messages: 0,
            max_in_flight: 0,
            rate: None,
            lane_max_in_flight: 0,
            lane_rate: None,
            burst: 0,
            lane_burst: 0,
            rules: Rules::Warn,
            groups: Groups::Auto,
            dead_letter_queue: String::new(),
            on_unmatched: OnUnmatched::Drop,
            on_incompatible: OnIncompatible::Deliver,
            redrive_scope: RedriveScope::Stream,
            keep_finished_ms: 0,
            keep_finished_bytes: KEEP_FINISHED_BYTES,
            find_by: String::new(),
            labels: Labels::new(),
            receipt_key: None,
            origin: String::new(),
            is_copied: false,
            is_placeholder: false,
        }
    }

    /// Returns the defaults of a new queue. They may change, because the entry that creates a queue
    /// holds all of its options.
    #[must_use]
    pub fn for_new_queues() -> QueueOptions {
        QueueOptions {
            // With this backoff, the retries outlast an outage of 12 hours.
            max_deliveries: 30,
            retry_backoff_max_ms: 3_600_000,
            dedup_window: DedupWindow::Auto,
            rules: Rules::Enforce,
            on_unmatched: OnUnmatched::Dlq,
            on_incompatible: OnIncompatible::Dlq,
            ..QueueOptions::frozen()
        }
    }

    /// Returns the options of a dead letter queue: nothing expires, is dead-lettered again, or is
    /// refused. Its limits only trigger a metric. No entry holds these values, so they are as
    /// [frozen](QueueOptions::frozen) as their base.
    #[must_use]
    pub fn for_dead_letters() -> QueueOptions {
        QueueOptions {
            on_failure: OnFailure::RetryForever,
            rules: Rules::Off,
            ..QueueOptions::frozen()
        }
    }
}
