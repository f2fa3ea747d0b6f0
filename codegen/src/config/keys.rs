//! The keys of `[[queue]]`, `[[queue.group]]` and `[[queue.schedule]]`. A key is a flag of the
//! command line with `_` for `-`.
//!
//! The options come from the table of [`qwerq_proto::queue_option`], so a new row there is a new
//! key. `queue.rs` reads the keys, and `json_schema.rs` describes them.

use qwerq_proto::queue_option::{QueueOption, Scope};

/// What a key's value is in TOML.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Text,
    /// One of some words.
    Word(&'static [&'static str]),
    /// Text such as `30s`, or `0`.
    Duration,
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

/// A key that is no option of the table.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key {
    pub(super) name: &'static str,
    pub(super) shape: Shape,
    pub(super) sentence: &'static str,
    /// What users may call it instead. These names are not accepted, but lead to this key.
    pub(super) mistaken: &'static [&'static str],
}

const fn key(
    name: &'static str,
    shape: Shape,
    sentence: &'static str,
    mistaken: &'static [&'static str],
) -> Key {
    Key { name, shape, sentence, mistaken }
}

const QUEUE: &[Key] = &[
    key(
        "name",
        Shape::Text,
        "The name of the queue. For a service: what the names of its queues have before the dot.",
        &[],
    ),
    key(
        "message",
        Shape::Text,
        "The full name of the message type of the contract, such as shop.v1.Order.",
        &["type", "contract"],
    ),
    key("reply", Shape::Text, "The full name of the message type of replies to calls.", &[]),
    key(
        "result",
        Shape::Text,
        "The full name of the message type that a handler returns when it has processed a message.",
        &["returns"],
    ),
    key("service", Shape::Text, "The full name of a service. Each of its rpcs is a queue.", &[]),
    key(
        "proto",
        Shape::Text,
        "The file that defines the message or service, if several files do.",
        &[],
    ),
    key(
        "sqs_attributes",
        Shape::Attributes,
        "The attributes of SQS that are no options, such as ContentBasedDeduplication.",
        &["attributes", "sqs"],
    ),
    key("sqs_tags", Shape::Attributes, "The tags of the queue in SQS.", &["tags"]),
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
        "Where a new group begins: beginning, end, offset=N or time=T. It never moves a group.",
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
        "When it runs: minute, hour, day of the month, month and day of the week; or a name such \
         as @daily.",
        &[],
    ),
    key("every", Shape::Duration, "It runs at this interval, which is at least 1s.", &["interval"]),
    key(
        "tz",
        Shape::Text,
        "The time zone, such as Europe/Berlin. Default: UTC.",
        &["timezone", "time_zone", "zone"],
    ),
    key(
        "missed",
        Shape::Word(&["last", "all"]),
        "If several times have waited: last publishes the newest, all publishes each.",
        &[],
    ),
    key(
        "jitter",
        Shape::Duration,
        "It publishes later by a fixed delay below this one, which comes from its name. Default: \
         0.",
        &["spread"],
    ),
    key(
        "body",
        Shape::Body,
        "The message: a table, or text. Text is JSON if the queue has a contract.",
        &["payload", "message"],
    ),
    key("hex", Shape::Text, "The message: bytes in hexadecimal.", &[]),
    key("raw", Shape::Text, "The message: the bytes of this file.", &["file"]),
    key("headers", Shape::Headers, "The headers of the message.", &[]),
    key(
        "key",
        Shape::Text,
        "The ordering key of the message; empty lets runs overlap. Default: the name of the \
         schedule.",
        &["ordering_key"],
    ),
    key("lane", Shape::Text, "The lane of the message, such as a tenant.", &[]),
    key(
        "priority",
        Shape::Priority,
        "The priority of the message, from 0 to 9; a higher one goes first. Default: 4.",
        &[],
    ),
    key(
        "ttl",
        Shape::Duration,
        "The message expires this long after its scheduled time; 0: never. Default: the queue's \
         message_ttl.",
        &[],
    ),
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

    /// All of its keys.
    pub(super) fn names(self) -> Vec<String> {
        self.keys()
            .iter()
            .map(|key| key.name.to_owned())
            .chain(self.options().map(|(key, _)| key))
            .collect()
    }
}
