//! Dead letters, their kinds, and the outcome of a redrive, a purge or a search.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Message, NestedError, ProblemBody, non_empty};

/// A dead letter: the message, and the failure details from its headers.
#[derive(Debug, Serialize, ToSchema)]
pub struct Letter {
    /// `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched`,
    /// `unevaluated`, `incompatible` or `parts-failed`.
    pub reason: Option<String>,
    /// The error text. For a contract violation, it includes the field path, offset and version.
    pub error: Option<String>,
    /// The source queue.
    pub source_queue: Option<String>,
    /// The message's position in the source queue.
    pub source_seq: Option<u64>,
    /// The group in which it failed.
    pub group: Option<String>,
    /// The number of deliveries.
    pub attempts: Option<u64>,
    /// When its first attempt failed.
    pub first_failed_at: Option<String>,
    /// When it became a dead letter.
    pub failed_at: Option<String>,
    /// The handler's stack trace, if its client reported one.
    pub stack: Option<String>,
    /// The message.
    #[serde(flatten)]
    pub message: Message,
}

impl From<Message> for Letter {
    fn from(message: Message) -> Letter {
        let header = |name: &str| message.headers.get(name).cloned().and_then(non_empty);
        let number = |name| header(name).and_then(|value| value.parse().ok());
        Letter {
            reason: header("qwerq-reason"),
            error: header("qwerq-error"),
            source_queue: header("qwerq-source-queue"),
            source_seq: number("qwerq-source-seq"),
            group: header("qwerq-group"),
            attempts: number("qwerq-attempts"),
            first_failed_at: header("qwerq-first-failed-at"),
            failed_at: header("qwerq-failed-at"),
            stack: header("qwerq-stack"),
            message,
        }
    }
}

/// Dead letters with the same reason, whose errors differ only in numbers and ids. `reason` and
/// `error` select them in the other routes.
#[derive(Debug, Serialize, ToSchema)]
pub struct LetterKind {
    /// Why they became dead letters.
    #[schema(example = "max-deliveries")]
    pub reason: String,
    /// Their error, with `<*>` for each value that differs among them.
    #[schema(example = "order <*>: partner answered 502")]
    pub error: String,
    /// The full error of the newest dead letter.
    pub example: String,
    /// The number of dead letters of this kind.
    pub count: u64,
    /// When the first one became a dead letter.
    #[schema(format = DateTime)]
    pub first_at: String,
    /// When the last one became a dead letter.
    #[schema(format = DateTime)]
    pub last_at: String,
}

impl From<wire::DeadLetterKind> for LetterKind {
    fn from(
        wire::DeadLetterKind { reason, error, example, count, first_ms, last_ms }: wire::DeadLetterKind,
    ) -> LetterKind {
        LetterKind {
            reason,
            error,
            example,
            count,
            first_at: format_ms(first_ms),
            last_at: format_ms(last_ms),
        }
    }
}

/// The outcome of a redrive.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Redriven {
    /// The number of dead letters that were redriven.
    pub redriven: u64,
    /// The number of dead letters that remain because the target queue refused them.
    pub refused: u64,
    /// Why the target refused the first of them.
    #[schema(value_type = Option<ProblemBody>)]
    pub refusal: Option<NestedError>,
    /// Warnings, each with its remedy. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Present if a rate-limited redrive has not finished. Repeat the request with `after` set to
    /// this value, and with `max` reduced by the number of dead letters already processed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// With `next`: how long to wait before the next request, to stay within the rate limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub searched: Option<Searched>,
}

/// The outcome of a purge.
#[derive(Debug, Serialize, ToSchema)]
pub struct Purged {
    /// The number of messages removed.
    pub purged: u64,
    /// Dead letters that remain in `QUEUE.dlq` after a purge of the queue's named dead letter
    /// queue. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<u64>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub searched: Option<Searched>,
}

/// Statistics of the `where` search behind this response.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct Searched {
    /// The number of messages that the broker read.
    pub read: u64,
    /// The number of those on which the filter could not be evaluated. They count as not matching.
    pub unevaluated: u64,
    /// The first evaluation error.
    pub reason: Option<String>,
    /// An upper bound on the number of messages not yet searched.
    pub left: u64,
}

impl Searched {
    /// Adds the statistics of one search step to `sum`. `step` is `None` for a request without a
    /// filter.
    pub fn add(sum: &mut Option<Searched>, step: Option<wire::Searched>) {
        let Some(wire::Searched { read, unevaluated, reason, left }) = step else { return };
        let sum = sum.get_or_insert_default();
        sum.reason = sum.reason.take().or((unevaluated > 0).then_some(reason));
        sum.read += read;
        sum.unevaluated += unevaluated;
        sum.left = left;
    }
}
