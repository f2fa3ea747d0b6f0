//! The options of a queue in one table: flags and help, REST and its schema, the dashboard, and the
//! tables in docs/reference/queue-options.md and docs/reference/protocol.md are made from it.
//!
//! To add an option, add a field to `QueueOptions` in wire.proto and a row here, then implement it
//! in the broker's core. This table defines its syntax and its description.

use crate::wire::QueueOptions;
use crate::{duration, size};

/// The limit that a size of `auto` sets.
pub const AUTO_SIZE_LIMIT: u64 = 1 << 30;

/// The number that stands for `auto` in a field of the kind [`ValueKind::SizeOrAuto`]. A program that
/// takes it for a size reads almost the limit that `auto` sets.
pub const AUTO_SIZE: u64 = AUTO_SIZE_LIMIT + 1;

/// The number that stands for `auto` in a field of the kind [`ValueKind::CountOrAuto`].
pub const AUTO_COUNT: u64 = 1_000_000;

/// The number that stands for `auto` in a field of the kind [`ValueKind::DurationOrAuto`]. A program
/// that takes it for a duration reads the time that `auto` guarantees.
pub const AUTO_DURATION_MS: u64 = 300_001;

/// One option of a queue.
#[derive(Debug, Clone, Copy)]
pub struct QueueOption {
    /// Number of its field in [`QueueOptions`].
    pub number: u32,
    /// The field name in protobuf, REST and `--json` output.
    pub name: &'static str,
    /// The CLI flag without leading dashes, or `None` if the previous row's flag sets both options.
    pub flag: Option<&'static str>,
    /// The type and syntax of an option's value.
    pub kind: ValueKind,
    /// The default value, as shown to users.
    pub default: &'static str,
    /// The help text. It refers to other options by their flags.
    pub sentence: &'static str,
    /// Its field in [`QueueOptions`].
    pub field: Field,
    /// The narrowest scope that can override this option.
    pub scope: Scope,
}

/// The level at which an option is set, from widest to narrowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// A queue or stream.
    Queue,
    /// A consumer group.
    Group,
    /// A lane.
    Lane,
}

impl Scope {
    /// Returns the options available in this scope, in table order.
    pub fn options(self) -> impl Iterator<Item = &'static QueueOption> {
        QUEUE_OPTIONS.iter().filter(move |option| option.scope >= self)
    }

    /// The row that describes `option` in this scope. A lane's `rate` replaces `lane_rate`, so that
    /// row describes it.
    #[must_use]
    pub fn describing(self, option: &'static QueueOption) -> &'static QueueOption {
        let of_lanes = QUEUE_OPTIONS
            .iter()
            .find(|other| other.name.strip_prefix("lane_") == Some(option.name));
        of_lanes.filter(|_| self == Scope::Lane).unwrap_or(option)
    }
}

/// The type and syntax of an option's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// One of the listed keywords, separated by `|`.
    Word(&'static str),
    /// A compatibility rule: `LEVEL[,DIRECTION[,AGAINST]]`.
    Compatibility,
    /// A positive integer.
    Count,
    /// A positive integer or `none`, which is stored as 0.
    CountOrNone,
    /// A positive integer or `auto`, which is stored as [`AUTO_COUNT`].
    CountOrAuto,
    /// A duration; the field has milliseconds.
    Duration,
    /// A nonzero duration, stored in milliseconds.
    DurationAboveZero,
    /// A duration, or `none`, which is 0 in the field.
    DurationOrNone,
    /// A duration, or `auto`, which is [`AUTO_DURATION_MS`] in the field.
    DurationOrAuto,
    /// The initial and maximum delay of an exponential backoff, as `FIRST[..MAX]`. The next row
    /// stores the maximum.
    Backoff,
    /// A size in bytes.
    Size,
    /// A size, or `auto`, which is [`AUTO_SIZE`] in the field.
    SizeOrAuto,
    /// The path of a field of the contract, or `none`.
    FieldPath,
    /// The name of a queue, or `none`.
    QueueName,
    /// A [rate](crate::rate), or `none`.
    Rate,
}

/// An accessor for an option's field in [`QueueOptions`].
#[derive(Debug, Clone, Copy)]
pub enum Field {
    /// A string.
    Text(fn(&mut QueueOptions) -> &mut Option<String>),
    /// A 32-bit integer.
    U32(fn(&mut QueueOptions) -> &mut Option<u32>),
    /// A 64-bit integer.
    U64(fn(&mut QueueOptions) -> &mut Option<u64>),
}

/// An option's raw value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A string.
    Text(String),
    /// A number, milliseconds or bytes.
    Number(u64),
}

/// Every option, in the order in which help and REST show them.
pub const QUEUE_OPTIONS: &[QueueOption] = &[
    QueueOption {
        number: 1,
        name: "mode",
        flag: Some("mode"),
        kind: ValueKind::Word("queue|stream"),
        default: "queue",
        sentence: "A queue deletes acknowledged messages. A stream keeps them for replay.",
        field: Field::Text(|options| &mut options.mode),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 7,
        name: "schema_mode",
        flag: Some("schema-mode"),
        kind: ValueKind::Word("permissive|strict"),
        default: "the broker's",
        sentence: "Whether a payload needs a contract and may carry unknown fields.",
        field: Field::Text(|options| &mut options.schema_mode),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 8,
        name: "on_invalid",
        flag: Some("on-invalid"),
        kind: ValueKind::Word("reject|dlq"),
        default: "reject",
        sentence: "What happens to a payload that breaks the contract.",
        field: Field::Text(|options| &mut options.on_invalid),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 28,
        name: "rules",
        flag: Some("rules"),
        kind: ValueKind::Word("off|warn|enforce"),
        default: "enforce",
        sentence: "Whether value rule violations are ignored, accepted and reported, or treated \
            as contract violations.",
        field: Field::Text(|options| &mut options.rules),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 9,
        name: "compatibility",
        flag: Some("compatibility"),
        kind: ValueKind::Compatibility,
        default: "wire-json,full,last",
        sentence: "Compatibility required of a new contract version: none, wire, wire-json or \
            source; backward, forward or full; against last or all.",
        field: Field::Text(|options| &mut options.compatibility),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 2,
        name: "visibility_timeout_ms",
        flag: Some("visibility-timeout"),
        kind: ValueKind::DurationAboveZero,
        default: "30s",
        sentence: "How long a delivered message is held for its consumer before it is delivered \
            again.",
        field: Field::U64(|options| &mut options.visibility_timeout_ms),
        scope: Scope::Group,
    },
    QueueOption {
        number: 3,
        name: "max_deliveries",
        flag: Some("max-deliveries"),
        kind: ValueKind::Count,
        default: "30",
        sentence: "Maximum number of delivery attempts before --on-failure applies.",
        field: Field::U32(|options| &mut options.max_deliveries),
        scope: Scope::Group,
    },
    QueueOption {
        number: 4,
        name: "on_failure",
        flag: Some("on-failure"),
        kind: ValueKind::Word("dlq|drop|retry-forever"),
        default: "dlq",
        sentence: "What happens after --max-deliveries.",
        field: Field::Text(|options| &mut options.on_failure),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 30,
        name: "dead_letter_queue",
        flag: Some("dead-letter-queue"),
        kind: ValueKind::QueueName,
        default: "none",
        sentence: "Another queue that takes the dead letters, or none for the queue's own \
            QUEUE.dlq.",
        field: Field::Text(|options| &mut options.dead_letter_queue),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 5,
        name: "retry_backoff_first_ms",
        flag: Some("retry-backoff"),
        kind: ValueKind::Backoff,
        default: "1s..1h",
        sentence: "Delay before a nacked message is redelivered. It doubles from the first value \
            to the maximum. Use 0s or none for no delay.",
        field: Field::U64(|options| &mut options.retry_backoff_first_ms),
        scope: Scope::Group,
    },
    QueueOption {
        number: 6,
        name: "retry_backoff_max_ms",
        flag: None,
        kind: ValueKind::Duration,
        default: "1h",
        sentence: "The longest wait before a nacked message is delivered again.",
        field: Field::U64(|options| &mut options.retry_backoff_max_ms),
        scope: Scope::Group,
    },
    QueueOption {
        number: 10,
        name: "max_messages",
        flag: Some("max-messages"),
        kind: ValueKind::CountOrNone,
        default: "1000000, none for a stream",
        sentence: "Maximum number of messages in the queue, or none for no limit.",
        field: Field::U64(|options| &mut options.max_messages),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 11,
        name: "max_bytes",
        flag: Some("max-bytes"),
        kind: ValueKind::SizeOrAuto,
        default: "1GiB, auto for a stream",
        sentence: "Maximum total size of the messages in the queue, or 0 for no limit. auto is \
            1GiB, but a stream with --max-age also keeps settled messages while the disk has room.",
        field: Field::U64(|options| &mut options.max_bytes),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 12,
        name: "max_age_ms",
        flag: Some("max-age"),
        kind: ValueKind::DurationOrNone,
        default: "none",
        sentence: "How long a stream keeps its messages.",
        field: Field::U64(|options| &mut options.max_age_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 13,
        name: "on_full",
        flag: Some("on-full"),
        kind: ValueKind::Word("reject|drop-settled|drop-oldest"),
        default: "reject, drop-settled for a stream",
        sentence: "What happens to a publish at --max-messages or --max-bytes. drop-settled \
            deletes a stream's messages that all groups have settled, and otherwise rejects.",
        field: Field::Text(|options| &mut options.on_full),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 14,
        name: "dedup_window_ms",
        flag: Some("dedup-window"),
        kind: ValueKind::DurationOrAuto,
        default: "auto, from 5m to 1d as memory allows",
        sentence: "How long an idempotency key is remembered.",
        field: Field::U64(|options| &mut options.dedup_window_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 15,
        name: "dedup_max_keys",
        flag: Some("dedup-max-keys"),
        kind: ValueKind::CountOrAuto,
        default: "auto, as many as memory allows",
        sentence: "Maximum number of idempotency keys to remember. At the limit, further \
            publishes with a key are refused.",
        field: Field::U64(|options| &mut options.dedup_max_keys),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 39,
        name: "unique_until",
        flag: Some("unique-until"),
        kind: ValueKind::Word("started|finished"),
        default: "started",
        sentence: "How long a message holds its unique key: until a consumer has received it, or \
            also while it runs and is retried.",
        field: Field::Text(|options| &mut options.unique_until),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 16,
        name: "message_ttl_ms",
        flag: Some("message-ttl"),
        kind: ValueKind::DurationOrNone,
        default: "none",
        sentence: "How long a message waits before it expires.",
        field: Field::U64(|options| &mut options.message_ttl_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 17,
        name: "on_expiry",
        flag: Some("on-expiry"),
        kind: ValueKind::Word("drop|dlq"),
        default: "drop",
        sentence: "What happens to an expired message. With --on-failure dlq, one that has failed \
            becomes a dead letter in any case.",
        field: Field::Text(|options| &mut options.on_expiry),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 31,
        name: "on_unmatched",
        flag: Some("on-unmatched"),
        kind: ValueKind::Word("drop|dlq"),
        default: "dlq",
        sentence: "What happens to a new message that matches no group's filter.",
        field: Field::Text(|options| &mut options.on_unmatched),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 38,
        name: "on_incompatible",
        flag: Some("on-incompatible"),
        kind: ValueKind::Word("deliver|dlq"),
        default: "dlq",
        sentence: "What happens to a message that its consumer's contract version would misread.",
        field: Field::Text(|options| &mut options.on_incompatible),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 18,
        name: "delay_ms",
        flag: Some("delay"),
        kind: ValueKind::DurationOrNone,
        default: "none",
        sentence: "How long a message waits before it can be delivered.",
        field: Field::U64(|options| &mut options.delay_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 19,
        name: "max_message_bytes",
        flag: Some("max-message-bytes"),
        kind: ValueKind::Size,
        default: "1MiB",
        sentence: "Maximum message size, including headers.",
        field: Field::U64(|options| &mut options.max_message_bytes),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 29,
        name: "groups",
        flag: Some("groups"),
        kind: ValueKind::Word("auto|declared"),
        default: "auto, declared for a queue from qwerq.toml",
        sentence: "Whether the first consumer of a group creates it, or the group must be created \
            in advance.",
        field: Field::Text(|options| &mut options.groups),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 20,
        name: "group_expiry_ms",
        flag: Some("group-expiry"),
        kind: ValueKind::DurationOrNone,
        default: "none",
        sentence: "Time after which a consumer group without consumers and leases is removed.",
        field: Field::U64(|options| &mut options.group_expiry_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 21,
        name: "max_unsettled",
        flag: Some("max-unsettled"),
        kind: ValueKind::Count,
        default: "1000000",
        sentence: "Maximum number of message ranges that a group may settle out of order. At the \
            limit, an unfiltered group receives only the messages in the gaps.",
        field: Field::U64(|options| &mut options.max_unsettled),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 22,
        name: "lane_by",
        flag: Some("lane-by"),
        kind: ValueKind::FieldPath,
        default: "none",
        sentence: "The field of the contract that gives a message its lane, such as customer.id.",
        field: Field::Text(|options| &mut options.lane_by),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 23,
        name: "lane_max_messages",
        flag: Some("lane-max-messages"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Maximum number of messages in one lane. At the limit, publishes to that lane \
            are refused.",
        field: Field::U64(|options| &mut options.lane_max_messages),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 24,
        name: "max_in_flight",
        flag: Some("max-in-flight"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Maximum number of messages that the consumers of one group hold at once.",
        field: Field::U64(|options| &mut options.max_in_flight),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 25,
        name: "rate",
        flag: Some("rate"),
        kind: ValueKind::Rate,
        default: "none",
        sentence: "Rate limit for deliveries to each group, such as 100/s.",
        field: Field::Text(|options| &mut options.rate),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 35,
        name: "burst",
        flag: Some("burst"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Deliveries that a group may receive in a burst above its rate limit. Credit \
            builds up while it stays below the limit.",
        field: Field::U32(|options| &mut options.burst),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 26,
        name: "lane_max_in_flight",
        flag: Some("lane-max-in-flight"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Maximum number of messages of one lane that the consumers of one group hold at \
            once.",
        field: Field::U64(|options| &mut options.lane_max_in_flight),
        scope: Scope::Group,
    },
    QueueOption {
        number: 27,
        name: "lane_rate",
        flag: Some("lane-rate"),
        kind: ValueKind::Rate,
        default: "none",
        sentence: "Rate limit for deliveries from each lane to each group, such as 10/s.",
        field: Field::Text(|options| &mut options.lane_rate),
        scope: Scope::Group,
    },
    QueueOption {
        number: 36,
        name: "lane_burst",
        flag: Some("lane-burst"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Deliveries that one lane may receive in a burst above its rate limit. Credit \
            builds up while it stays below the limit.",
        field: Field::U32(|options| &mut options.lane_burst),
        scope: Scope::Group,
    },
    QueueOption {
        number: 32,
        name: "keep_finished_ms",
        flag: Some("keep-finished"),
        kind: ValueKind::DurationOrNone,
        default: "none",
        sentence: "How long the queue keeps a record of each finished message, with its result.",
        field: Field::U64(|options| &mut options.keep_finished_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 33,
        name: "keep_finished_bytes",
        flag: Some("keep-finished-bytes"),
        kind: ValueKind::Size,
        default: "1GiB",
        sentence: "Maximum total size of the records of finished messages. At the limit, the \
            oldest are deleted.",
        field: Field::U64(|options| &mut options.keep_finished_bytes),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 34,
        name: "find_by",
        flag: Some("find-by"),
        kind: ValueKind::FieldPath,
        default: "none",
        sentence: "The field of the contract by which a message is found, such as order_id, or \
            none for its ordering key.",
        field: Field::Text(|options| &mut options.find_by),
        scope: Scope::Queue,
    },
];

impl ValueKind {
    /// Returns the placeholder for help text, such as `queue|stream` or `DURATION`.
    #[must_use]
    pub fn placeholder(self) -> &'static str {
        match self {
            ValueKind::Word(words) => words,
            ValueKind::Compatibility => "LEVEL[,DIRECTION[,AGAINST]]",
            ValueKind::Count | ValueKind::CountOrNone => "N",
            ValueKind::CountOrAuto => "auto|N",
            ValueKind::Duration | ValueKind::DurationAboveZero | ValueKind::DurationOrNone => {
                "DURATION"
            }
            ValueKind::DurationOrAuto => "auto|DURATION",
            ValueKind::Backoff => "FIRST[..MAX]",
            ValueKind::Size => "SIZE",
            ValueKind::SizeOrAuto => "auto|SIZE",
            ValueKind::FieldPath => "FIELD",
            ValueKind::QueueName => "QUEUE",
            ValueKind::Rate => "RATE",
        }
    }

    /// Returns the allowed keywords. Empty unless this is [`ValueKind::Word`].
    pub fn words(self) -> impl Iterator<Item = &'static str> {
        let words = if let ValueKind::Word(words) = self { words } else { "" };
        words.split('|').filter(|word| !word.is_empty())
    }

    /// Formats a value in the syntax that users type.
    #[must_use]
    pub fn written(self, value: &Value) -> String {
        match (self, value) {
            (_, Value::Text(word)) => word.clone(),
            (ValueKind::CountOrNone | ValueKind::DurationOrNone, Value::Number(0)) => {
                "none".to_owned()
            }
            (ValueKind::DurationOrAuto, Value::Number(AUTO_DURATION_MS)) => "auto".to_owned(),
            (
                ValueKind::Duration
                | ValueKind::DurationOrAuto
                | ValueKind::DurationAboveZero
                | ValueKind::DurationOrNone
                | ValueKind::Backoff,
                Value::Number(ms),
            ) => duration::format_ms(*ms),
            (ValueKind::CountOrAuto, Value::Number(AUTO_COUNT)) => "auto".to_owned(),
            (ValueKind::SizeOrAuto, Value::Number(AUTO_SIZE)) => "auto".to_owned(),
            (ValueKind::Size | ValueKind::SizeOrAuto, Value::Number(bytes)) => size::format(*bytes),
            (_, Value::Number(number)) => number.to_string(),
        }
    }
}

impl QueueOption {
    /// Returns the help text with each flag replaced by the result of `name`.
    #[must_use]
    pub fn sentence_naming(&self, name: impl Fn(&QueueOption) -> String) -> String {
        let flags =
            QUEUE_OPTIONS.iter().filter_map(|option| Some((option, format!("--{}", option.flag?))));
        flags.fold(self.sentence.to_owned(), |text, (option, flag)| {
            text.replace(&flag, &name(option))
        })
    }

    /// Returns the description of the raw field for API references.
    #[must_use]
    pub fn field_description(&self) -> String {
        let sentence = self.sentence_naming(|option| format!("`{}`", option.name));
        let form = match self.kind {
            ValueKind::Word(words) => {
                words.replacen('|', "`, `", words.matches('|').count() - 1).replace('|', "` or `")
            }
            ValueKind::Compatibility => self.kind.placeholder().to_owned(),
            ValueKind::SizeOrAuto => return format!("{sentence} {AUTO_SIZE} means `auto`."),
            ValueKind::CountOrNone | ValueKind::DurationOrNone => {
                return format!("{}; 0: none.", sentence.trim_end_matches('.'));
            }
            ValueKind::CountOrAuto => {
                return format!("{sentence} {AUTO_COUNT} means `auto`: as many as memory allows.");
            }
            ValueKind::DurationOrAuto => {
                return format!(
                    "{sentence} {AUTO_DURATION_MS} means `auto`: from 5 minutes to a day, as memory \
                     allows."
                );
            }
            _ => return sentence,
        };
        format!("`{form}`: {}", lower_first(&sentence))
    }

    /// Moves this option's value from `from` to `to`. Returns whether it was set.
    pub fn transfer(&self, from: &mut QueueOptions, to: &mut QueueOptions) -> bool {
        fn moved<T>(from: &mut Option<T>, to: &mut Option<T>) -> bool {
            from.take().map(|value| *to = Some(value)).is_some()
        }
        match self.field {
            Field::Text(field) => moved(field(from), field(to)),
            Field::U32(field) => moved(field(from), field(to)),
            Field::U64(field) => moved(field(from), field(to)),
        }
    }

    /// Takes the value out of `options`.
    fn take(&self, options: &mut QueueOptions) -> Option<Value> {
        match self.field {
            Field::Text(field) => field(options).take().map(Value::Text),
            Field::U32(field) => field(options).take().map(|number| Value::Number(number.into())),
            Field::U64(field) => field(options).take().map(Value::Number),
        }
    }
}

/// Returns the queue that these options name for dead letters, if they name one.
#[must_use]
pub fn dead_letter_queue(options: &QueueOptions) -> Option<&str> {
    options.dead_letter_queue.as_deref().filter(|name| !matches!(*name, "" | "none"))
}

/// Returns the most bytes that a queue with these options stores, or 0 if only the disk limits them.
#[must_use]
pub fn stored_bytes_max(options: &QueueOptions) -> u64 {
    let keeps_history = options.mode() == "stream"
        && options.on_full() == "drop-settled"
        && options.max_age_ms() != 0;
    match options.max_bytes() {
        AUTO_SIZE if keeps_history => 0,
        AUTO_SIZE => AUTO_SIZE_LIMIT,
        bytes => bytes,
    }
}

/// Returns the options that are set and their values, in table order.
#[must_use]
pub fn given(options: &QueueOptions) -> Vec<(&'static QueueOption, Value)> {
    let mut left = options.clone();
    QUEUE_OPTIONS.iter().filter_map(|option| Some((option, option.take(&mut left)?))).collect()
}

fn lower_first(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map(|first| first.to_lowercase().chain(chars).collect()).unwrap_or_default()
}

/// The key of the removed option that chose who reads a redriven copy.
pub const REDRIVE_SCOPE: &str = "redrive_scope";

/// Checks a value of [`REDRIVE_SCOPE`], which must not be ignored if it asks for another behaviour.
///
/// # Errors
/// Returns the reason and the remedy, unless the value is `group`.
pub fn check_redrive_scope(value: &str) -> Result<(), &'static str> {
    if value == "group" {
        return Ok(());
    }
    Err("remove the option redrive_scope: only the group that failed reads a redriven copy, and \
         `qwer-q dlq redrive --all-groups` appends one for every reader")
}
