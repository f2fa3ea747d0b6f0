//! Dead letters, their kinds, and the outcome of a redrive, a purge or a search.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::{Message, NestedError, ProblemBody, non_empty};

/// A dead letter: the message, and why it failed, from its headers.
#[derive(Debug, Serialize, ToSchema)]
pub struct Letter {
    /// `max-deliveries`, `rejected`, `invalid`, `expired`, `damaged`, `unmatched` or
    /// `parts-failed`.
    pub reason: Option<String>,
    /// In words; for a payload that breaks the contract with its field path, offset and version.
    pub error: Option<String>,
    /// The queue that it comes from.
    pub source_queue: Option<String>,
    /// Its position there.
    pub source_seq: Option<u64>,
    /// The group in which it failed.
    pub group: Option<String>,
    /// How often it was delivered.
    pub attempts: Option<u64>,
    /// When its first attempt failed.
    pub first_failed_at: Option<String>,
    /// When it became a dead letter.
    pub failed_at: Option<String>,
    /// Where the handler failed, if its client has said so.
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
    /// The whole error of the newest one.
    pub example: String,
    /// How many there are.
    pub count: u64,
    /// When the first one became a dead letter.
    #[schema(format = DateTime)]
    pub first_at: String,
    /// When the last one did.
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
    /// Dead letters that were sent.
    pub redriven: u64,
    /// Dead letters that stay, because the target refused them.
    pub refused: u64,
    /// Why it refused the first of them.
    #[schema(value_type = Option<ProblemBody>)]
    pub refusal: Option<NestedError>,
    /// A redrive with a rate has not ended. Send the request again with `after` set to this, and
    /// with `max` less those that are done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// With `next`: how long to wait before that request, to keep the rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// Only with `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub searched: Option<Searched>,
}

/// The outcome of a purge.
#[derive(Debug, Serialize, ToSchema)]
pub struct Purged {
    /// Messages that were removed.
    pub purged: u64,
    /// Dead letters that remain in `QUEUE.dlq` after a purge of the queue's named dead letter
    /// queue. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<u64>,
    /// Only with `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub searched: Option<Searched>,
}

/// What a search with `where` has read for this response.
#[derive(Debug, Clone, Default, Serialize, ToSchema)]
pub struct Searched {
    /// Messages that the broker has read.
    pub read: u64,
    /// Those of them that it could not evaluate. They do not match.
    pub unevaluated: u64,
    /// Why it could not evaluate the first of these.
    pub reason: Option<String>,
    /// How many messages come after them, at most.
    pub left: u64,
}

impl Searched {
    /// Adds a step to the sum of those before. A request without a filter has no steps.
    pub fn add(sum: &mut Option<Searched>, step: Option<wire::Searched>) {
        let Some(wire::Searched { read, unevaluated, reason, left }) = step else { return };
        let sum = sum.get_or_insert_default();
        sum.reason = sum.reason.take().or((unevaluated > 0).then_some(reason));
        (sum.read, sum.unevaluated, sum.left) =
            (sum.read + read, sum.unevaluated + unevaluated, left);
    }
}
