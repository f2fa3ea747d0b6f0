//! The retrying messages of a queue by error, and the outcome of retrying them all.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// The failed messages that will be retried, counted by their last error.
#[derive(Debug, Serialize, ToSchema)]
pub struct RetryingKinds {
    /// Up to 100 kinds of errors, most frequent first.
    pub kinds: Vec<RetryingKind>,
    /// The number of messages with rarer errors.
    pub others: u64,
    /// The number of messages whose errors were lost to a restart or to the memory limit.
    pub unknown: u64,
}

/// Retrying messages whose last attempts ended in the same way, with errors that differ only in
/// numbers and ids.
#[derive(Debug, Serialize, ToSchema)]
pub struct RetryingKind {
    /// `nack`, `timeout` or `disconnect`.
    #[schema(example = "nack")]
    pub how: String,
    /// Their error, with `<*>` for each value that differs among them.
    #[schema(example = "order <*>: partner answered 502")]
    pub error: String,
    /// The number of messages of this kind.
    pub count: u64,
    /// When the first of them began to fail.
    #[schema(format = DateTime)]
    pub first_at: String,
    /// When the last of them failed.
    #[schema(format = DateTime)]
    pub last_at: String,
    /// The error of the message that failed last.
    pub example: String,
    /// The group of that message.
    pub group: String,
    /// The position of that message.
    pub seq: u64,
    /// The stack trace of that message, if the broker has it.
    pub stack: Option<String>,
}

impl RetryingKinds {
    /// Stands in for the error of the messages in [`unknown`](Self::unknown).
    pub const UNKNOWN_ERROR: &str = "error lost to a restart of the broker, or to its memory limit";
}

impl From<wire::RetryingKinds> for RetryingKinds {
    fn from(wire::RetryingKinds { kinds, others, unknown }: wire::RetryingKinds) -> RetryingKinds {
        RetryingKinds {
            kinds: kinds.into_iter().map(RetryingKind::from).collect(),
            others,
            unknown,
        }
    }
}

impl RetryingKind {
    /// Returns the error pattern of a kind, or else how its attempts have ended.
    #[must_use]
    pub fn describe(kind: &wire::RetryingKind) -> &str {
        match (kind.error.as_str(), kind.how.as_str()) {
            ("", "timeout") => "the lease expired",
            ("", "disconnect") => "the consumer's connection ended",
            ("", _) => "no error text",
            (error, _) => error,
        }
    }
}

impl From<wire::RetryingKind> for RetryingKind {
    fn from(kind: wire::RetryingKind) -> RetryingKind {
        RetryingKind {
            how: kind.how,
            error: kind.error,
            count: kind.count,
            first_at: format_ms(kind.first_ms),
            last_at: format_ms(kind.last_ms),
            example: kind.example,
            group: kind.group,
            seq: kind.seq,
            stack: non_empty(kind.stack),
        }
    }
}

/// The outcome of retrying all messages.
#[derive(Debug, Serialize, ToSchema)]
pub struct Retried {
    /// The number of messages that were in backoff, and are due now.
    pub retried: u64,
}
