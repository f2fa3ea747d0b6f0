//! The keys of `[[queue]]`, `[[queue.group]]` and `[[queue.schedule]]`. A key is a flag of the
//! command line with `_` for `-`.
//!
//! The options come from the table of [`qwerq_proto::queue_option`], so a new row there is a new
//! key. `queue.rs` reads the keys, and `json_schema.rs` describes them.

use heck::ToSnakeCase;
use qwerq_proto::queue_option::{QueueOption, Scope};

/// The TOML type of a key's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Text,
    /// One of a fixed set of strings.
    Word(&'static [&'static str]),
    /// Text such as `30s`, or `0`.
    Duration,
    /// A string of approved breaks, or a list of such strings.
    Approvals,
    /// A priority.
    Priority,
    /// A table or text.
    Body,
    /// A table of texts.
    Headers,
    /// A table of texts, numbers and booleans.
    Attributes,
    /// A list of tables.
    Tables(Section),
}

/// A key that does not come from the queue option table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    pub(super) sentence: &'static str,
    /// Common wrong names, which are rejected with a suggestion to use this key.
    pub(super) wrong_names: &'static [&'static str],
}

const fn key(
    name: &'static str,
    shape: Shape,
    sentence: &'static str,
    wrong_names: &'static [&'static str],
) -> Key {
    Key { name, shape, sentence, wrong_names }
}

const QUEUE: &[Key] = &[
    key(
        "name",
        Shape::Text,
        "The queue name. For a service or a job router, the prefix of its queue names (the part \
         before the dot).",
        &[],
    ),
    key(
        "message",
        Shape::Text,
        "The fully qualified name of the contract's message type, such as shop.v1.Order.",
        &["type", "contract"],
    ),
    key(
        "reply",
        Shape::Text,
        "The fully qualified name of the reply type, for a request/reply \
        queue.",
        &[],
    ),
    key(
        "result",
        Shape::Text,
        "The full name of the message type that a handler returns when it has processed a message.",
        &["returns"],
    ),
    key(
        "service",
        Shape::Text,
        "The fully qualified name of a service. Each of its RPCs becomes \
        a queue.",
        &[],
    ),
    key(
        "jobs",
        Shape::Text,
        "The fully qualified name of a service to use as a job router. Each of its RPCs becomes a \
         queue of durable jobs, with the options and groups of this table.",
        &["router"],
    ),
    key(
        "proto",
        Shape::Text,
        "The file that defines the message or service, if several files do.",
        &[],
    ),
    key(
        "approve_break",
        Shape::Approvals,
        "The intended breaking changes, as `apply` and `contract breaking` print them. Other \
         changes are checked as usual.",
        &["force", "allow_break", "approved_break"],
    ),
    key(
        "sqs_attributes",
        Shape::Attributes,
        "SQS attributes that have no equivalent queue option, such as ContentBasedDeduplication.",
        &["attributes", "sqs"],
    ),
    key("sqs_tags", Shape::Attributes, "The queue's SQS tags.", &["tags"]),
    key("group", Shape::Tables(Section::Group), "The consumer groups of the queue.", &[]),
    key(
        "schedule",
        Shape::Tables(Section::Schedule),
        "The schedules of the queue.",
        &["schedules"],
    ),
];

const GROUP: &[Key] = &[
    key("name", Shape::Text, "The name of the group.", &[]),
    key(
        "from",
        Shape::Text,
        "The start position of a new group: beginning, end, offset=N or time=T. Has no effect on \
         an existing group.",
        &["start", "start_at"],
    ),
    key(
        "where",
        Shape::Text,
        "The group gets only messages whose payload matches this CEL expression; none removes the \
         filter.",
        &["filter"],
    ),
];

const SCHEDULE: &[Key] = &[
    key("name", Shape::Text, "The name of the schedule.", &[]),
    key(
        "cron",
        Shape::Text,
        "A cron expression (minute, hour, day of month, month, day of week), or a shorthand such \
         as @daily.",
        &[],
    ),
    key("every", Shape::Duration, "The interval between runs. Must be at least 1s.", &["interval"]),
    key(
        "tz",
        Shape::Text,
        "The time zone, such as Europe/Berlin. Default: UTC.",
        &["timezone", "time_zone", "zone"],
    ),
    key(
        "missed",
        Shape::Word(&["last", "all"]),
        "How to catch up on missed runs: last publishes only the most recent run, all publishes \
         every run.",
        &[],
    ),
    key(
        "jitter",
        Shape::Duration,
        "Delays every run by a fixed offset that is less than this duration and derived from the \
         schedule name. Default: 0.",
        &["spread"],
    ),
    key(
        "body",
        Shape::Body,
        "The payload, as a table or a string. A string is parsed as JSON if the queue has a \
         contract.",
        &["payload", "message"],
    ),
    key("hex", Shape::Text, "The payload, as hex-encoded bytes.", &[]),
    key("raw", Shape::Text, "The path of a file that contains the raw payload.", &["file"]),
    key("headers", Shape::Headers, "The headers of the message.", &[]),
    key(
        "key",
        Shape::Text,
        "The message's ordering key. An empty key allows runs to overlap. Default: the schedule \
         name.",
        &["ordering_key"],
    ),
    key("lane", Shape::Text, "The lane of the message, such as a tenant.", &[]),
    key(
        "priority",
        Shape::Priority,
        "The message priority, from 0 to 9. Higher priorities are delivered first. Default: 4.",
        &[],
    ),
    key(
        "ttl",
        Shape::Duration,
        "How long after its scheduled time the message expires; 0 disables expiry. Default: the \
         queue's message_ttl.",
        &[],
    ),
];

/// Options, each with the names that other queue systems have for it.
const OPTION_WRONG_NAMES: &[(&str, &[&str])] = &[
    (
        "max_deliveries",
        &[
            "retries",
            "retry",
            "max_retries",
            "max_retry",
            "retry_limit",
            "retry_count",
            "attempts",
            "max_attempts",
            "tries",
            "max_tries",
            "delivery_limit",
            "max_receive_count",
        ],
    ),
    ("retry_backoff", &["backoff", "retry_delay", "retry_interval", "redelivery_delay"]),
    (
        "visibility_timeout",
        &["timeout", "visibility", "lease", "ack_wait", "ack_timeout", "ack_deadline"],
    ),
    ("dead_letter_queue", &["dlq", "dead_letter", "dead_letters", "redrive_policy"]),
    ("message_ttl", &["ttl", "time_to_live", "expiry", "expires", "expiration"]),
    ("max_age", &["retention", "retention_period"]),
    ("max_messages", &["max_length", "max_len", "max_msgs", "capacity"]),
    ("max_bytes", &["max_size"]),
    ("max_message_bytes", &["max_message_size", "max_msg_size"]),
    ("max_in_flight", &["concurrency", "max_concurrency", "max_ack_pending"]),
    ("rate", &["rate_limit", "throttle", "limiter"]),
    ("dedup_window", &["dedup", "deduplication", "duplicate_window"]),
    ("unique_until", &["unique", "unique_for", "lock"]),
    ("mode", &["stream", "kind"]),
];

/// A kind of table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    Queue,
    Group,
    Schedule,
}

impl Section {
    pub(super) const ALL: [Section; 3] = [Section::Queue, Section::Group, Section::Schedule];

    pub(super) fn header(self) -> &'static str {
        match self {
            Section::Queue => "[[queue]]",
            Section::Group => "[[queue.group]]",
            Section::Schedule => "[[queue.schedule]]",
        }
    }

    pub(super) fn keys(self) -> &'static [Key] {
        match self {
            Section::Queue => QUEUE,
            Section::Group => GROUP,
            Section::Schedule => SCHEDULE,
        }
    }

    /// The options that it takes, each with its key.
    pub(super) fn options(self) -> impl Iterator<Item = (String, &'static QueueOption)> {
        let scope = match self {
            Section::Queue => Some(Scope::Queue),
            Section::Group => Some(Scope::Group),
            Section::Schedule => None,
        };
        scope
            .into_iter()
            .flat_map(Scope::options)
            .filter_map(|option| Some((option.flag?.replace('-', "_"), option)))
    }

    /// Returns its key that `word` spells in any case, or is a common wrong name of.
    pub(super) fn key_for(self, word: &str) -> Option<String> {
        let word = word.to_snake_case();
        let own = self.keys().iter().map(|key| (key.name, key.wrong_names));
        let mut wrong_names = own.chain(OPTION_WRONG_NAMES.iter().copied());
        let meant =
            wrong_names.find(|(_, wrong)| wrong.contains(&word.as_str())).map(|(name, _)| name);
        self.names().into_iter().find(|name| *name == word || Some(name.as_str()) == meant)
    }

    /// All of its keys.
    pub(super) fn names(self) -> Vec<String> {
        self.keys()
            .iter()
            .map(|key| key.name.to_owned())
            .chain(self.options().map(|(key, _)| key))
            .collect()
    }
}
