//! The options of a queue in one table: flags and help, REST and its schema, the dashboard, and the
//! tables in docs/queues.md and docs/protocol.md are made from it.
//!
//! A new option is a field of `QueueOptions` in wire.proto, a row here, and what the broker's core
//! does with it. The table knows how a value is written, not what it does.

use crate::wire::QueueOptions;
use crate::{duration, size};

/// One option of a queue.
#[derive(Debug, Clone, Copy)]
pub struct QueueOption {
    /// Number of its field in [`QueueOptions`].
    pub number: u32,
    /// Name of its field there, in REST and in `--json`.
    pub name: &'static str,
    /// The flag that sets it, without dashes. `None`: the flag of the row before sets both.
    pub flag: Option<&'static str>,
    /// What values it has.
    pub kind: ValueKind,
    /// The value in force when nobody sets it, as users write it.
    pub default: &'static str,
    /// What it decides. Other options are named by their flags.
    pub sentence: &'static str,
    /// Its field in [`QueueOptions`].
    pub field: Field,
    /// The narrowest scope that can have a value of its own.
    pub scope: Scope,
}

/// What an option can be set for, from the widest to the narrowest.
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
    /// The options that it can have, in the order of the table.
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

/// What values an option has, and how users write them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    /// One of some words, which stand here with `|` in between.
    Word(&'static str),
    /// `LEVEL[,DIRECTION[,AGAINST]]`.
    Compatibility,
    /// A whole number from 1.
    Count,
    /// The same, or `none`, which is 0 in the field.
    CountOrNone,
    /// A duration; the field has milliseconds.
    Duration,
    /// The same, but longer than 0.
    DurationAboveZero,
    /// A duration, or `none`, which is 0 in the field.
    DurationOrNone,
    /// `FIRST[..MAX]`, two durations that double from one to the other; the row after this one has
    /// the longest.
    Backoff,
    /// A size in bytes.
    Size,
    /// The path of a field of the contract, or `none`.
    FieldPath,
    /// The name of a queue, or `none`.
    QueueName,
    /// A [rate](crate::rate), or `none`.
    Rate,
}

/// Where an option's value is.
#[derive(Debug, Clone, Copy)]
pub enum Field {
    /// A word.
    Text(fn(&mut QueueOptions) -> &mut Option<String>),
    /// A number of 32 bits.
    U32(fn(&mut QueueOptions) -> &mut Option<u32>),
    /// A number of 64 bits.
    U64(fn(&mut QueueOptions) -> &mut Option<u64>),
}

/// A value as the field has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// A word.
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
        sentence: "A queue, where acknowledged messages go, or a stream, where they stay.",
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
        default: "warn",
        sentence: "Whether a payload that breaks a value rule of the contract is accepted, is \
            accepted and reported, or breaks the contract.",
        field: Field::Text(|options| &mut options.rules),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 9,
        name: "compatibility",
        flag: Some("compatibility"),
        kind: ValueKind::Compatibility,
        default: "wire-json,full,last",
        sentence: "What a new contract version must keep: none, wire, wire-json or source; \
            backward, forward or full; against last or all.",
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
        default: "5",
        sentence: "How often a message is delivered before --on-failure decides.",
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
        default: "1s..60s",
        sentence: "Wait before a nacked message is delivered again. It doubles from the first to \
            the longest; 0s or none: no wait.",
        field: Field::U64(|options| &mut options.retry_backoff_first_ms),
        scope: Scope::Group,
    },
    QueueOption {
        number: 6,
        name: "retry_backoff_max_ms",
        flag: None,
        kind: ValueKind::Duration,
        default: "60s",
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
        sentence: "Most messages in the queue, or none for no limit.",
        field: Field::U64(|options| &mut options.max_messages),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 11,
        name: "max_bytes",
        flag: Some("max-bytes"),
        kind: ValueKind::Size,
        default: "1GiB",
        sentence: "Most bytes in the queue.",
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
        kind: ValueKind::Word("reject|drop-oldest"),
        default: "reject, drop-oldest for a stream",
        sentence: "What happens to a publish at --max-messages or --max-bytes.",
        field: Field::Text(|options| &mut options.on_full),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 14,
        name: "dedup_window_ms",
        flag: Some("dedup-window"),
        kind: ValueKind::Duration,
        default: "5m",
        sentence: "How long an idempotency key is remembered.",
        field: Field::U64(|options| &mut options.dedup_window_ms),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 15,
        name: "dedup_max_keys",
        flag: Some("dedup-max-keys"),
        kind: ValueKind::Count,
        default: "1000000",
        sentence: "Most idempotency keys that are remembered. Then further publishes with a key \
            are refused.",
        field: Field::U64(|options| &mut options.dedup_max_keys),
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
        sentence: "What happens to an expired message.",
        field: Field::Text(|options| &mut options.on_expiry),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 31,
        name: "on_unmatched",
        flag: Some("on-unmatched"),
        kind: ValueKind::Word("drop|dlq"),
        default: "drop",
        sentence: "What happens to a new message that matches the filter of no group.",
        field: Field::Text(|options| &mut options.on_unmatched),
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
        sentence: "Largest message, with its headers.",
        field: Field::U64(|options| &mut options.max_message_bytes),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 29,
        name: "groups",
        flag: Some("groups"),
        kind: ValueKind::Word("auto|declared"),
        default: "auto",
        sentence: "Whether the first consumer of a group creates it, or the group must be created \
            before.",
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
        sentence: "Most ranges of messages that a group may settle out of order. Then its \
            deliveries pause.",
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
        sentence: "Most messages in one lane. Then further publishes to that lane are refused.",
        field: Field::U64(|options| &mut options.lane_max_messages),
        scope: Scope::Queue,
    },
    QueueOption {
        number: 24,
        name: "max_in_flight",
        flag: Some("max-in-flight"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Most messages that the consumers of one group hold at once.",
        field: Field::U64(|options| &mut options.max_in_flight),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 25,
        name: "rate",
        flag: Some("rate"),
        kind: ValueKind::Rate,
        default: "none",
        sentence: "Most deliveries to one group in a time, such as 100/s.",
        field: Field::Text(|options| &mut options.rate),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 35,
        name: "burst",
        flag: Some("burst"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Deliveries that a group may get at once beyond its rate, after it has left \
            that many unused.",
        field: Field::U32(|options| &mut options.burst),
        scope: Scope::Lane,
    },
    QueueOption {
        number: 26,
        name: "lane_max_in_flight",
        flag: Some("lane-max-in-flight"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Most messages of one lane that the consumers of one group hold at once.",
        field: Field::U64(|options| &mut options.lane_max_in_flight),
        scope: Scope::Group,
    },
    QueueOption {
        number: 27,
        name: "lane_rate",
        flag: Some("lane-rate"),
        kind: ValueKind::Rate,
        default: "none",
        sentence: "Most deliveries of one lane to one group in a time, such as 10/s.",
        field: Field::Text(|options| &mut options.lane_rate),
        scope: Scope::Group,
    },
    QueueOption {
        number: 36,
        name: "lane_burst",
        flag: Some("lane-burst"),
        kind: ValueKind::CountOrNone,
        default: "none",
        sentence: "Deliveries that one lane may get at once beyond its rate, after it has left \
            that many unused.",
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
        sentence: "Most bytes in the records of finished messages. Then the oldest ones go.",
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
    /// What stands for a value in the help: `queue|stream`, `DURATION`.
    #[must_use]
    pub fn placeholder(self) -> &'static str {
        match self {
            ValueKind::Word(words) => words,
            ValueKind::Compatibility => "LEVEL[,DIRECTION[,AGAINST]]",
            ValueKind::Count | ValueKind::CountOrNone => "N",
            ValueKind::Duration | ValueKind::DurationAboveZero | ValueKind::DurationOrNone => {
                "DURATION"
            }
            ValueKind::Backoff => "FIRST[..MAX]",
            ValueKind::Size => "SIZE",
            ValueKind::FieldPath => "FIELD",
            ValueKind::QueueName => "QUEUE",
            ValueKind::Rate => "RATE",
        }
    }

    /// The words to choose from; none where there is more to say than one of them.
    pub fn words(self) -> impl Iterator<Item = &'static str> {
        let words = if let ValueKind::Word(words) = self { words } else { "" };
        words.split('|').filter(|word| !word.is_empty())
    }

    /// A value of this kind as users write it.
    #[must_use]
    pub fn written(self, value: &Value) -> String {
        match (self, value) {
            (_, Value::Text(word)) => word.clone(),
            (ValueKind::CountOrNone | ValueKind::DurationOrNone, Value::Number(0)) => {
                "none".to_owned()
            }
            (
                ValueKind::Duration
                | ValueKind::DurationAboveZero
                | ValueKind::DurationOrNone
                | ValueKind::Backoff,
                Value::Number(ms),
            ) => duration::format_ms(*ms),
            (ValueKind::Size, Value::Number(bytes)) => size::format(*bytes),
            (_, Value::Number(number)) => number.to_string(),
        }
    }
}

impl QueueOption {
    /// The sentence with other options named in another way than by their flags.
    #[must_use]
    pub fn sentence_naming(&self, name: impl Fn(&QueueOption) -> String) -> String {
        let flags =
            QUEUE_OPTIONS.iter().filter_map(|option| Some((option, format!("--{}", option.flag?))));
        flags.fold(self.sentence.to_owned(), |text, (option, flag)| {
            text.replace(&flag, &name(option))
        })
    }

    /// What the field takes and decides, for those who write it themselves.
    #[must_use]
    pub fn field_description(&self) -> String {
        let sentence = self.sentence_naming(|option| format!("`{}`", option.name));
        let form = match self.kind {
            ValueKind::Word(words) => {
                words.replacen('|', "`, `", words.matches('|').count() - 1).replace('|', "` or `")
            }
            ValueKind::Compatibility => self.kind.placeholder().to_owned(),
            ValueKind::CountOrNone | ValueKind::DurationOrNone => {
                return format!("{}; 0: none.", sentence.trim_end_matches('.'));
            }
            _ => return sentence,
        };
        format!("`{form}`: {}", lower_first(&sentence))
    }

    /// Moves its value from one set of options to another, if it has one. Says whether it had.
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

/// The queue that these options name for dead letters, if they name one.
#[must_use]
pub fn dead_letter_queue(options: &QueueOptions) -> Option<&str> {
    options.dead_letter_queue.as_deref().filter(|name| !matches!(*name, "" | "none"))
}

/// The options that have a value, each with it, in the order of the table.
#[must_use]
pub fn given(options: &QueueOptions) -> Vec<(&'static QueueOption, Value)> {
    let mut left = options.clone();
    QUEUE_OPTIONS.iter().filter_map(|option| Some((option, option.take(&mut left)?))).collect()
}

fn lower_first(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map(|first| first.to_lowercase().chain(chars).collect()).unwrap_or_default()
}
