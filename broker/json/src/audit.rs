//! A record of the audit trail.

use qwerq_proto::wire;
use qwerq_text::timestamp::format_ms;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// A change, or a refused request.
#[derive(Debug, Serialize, ToSchema)]
pub struct AuditRecord {
    /// The record's number in the audit trail. Null for refusals of the current minute, which the
    /// broker is still counting.
    pub number: Option<u64>,
    /// When it happened. For a repeated event, the first occurrence.
    #[schema(format = DateTime)]
    pub at: String,
    /// The name of the token. It is `anybody` if the broker has no tokens, and `broker` if the
    /// broker made the change itself.
    #[schema(example = "admin")]
    pub who: String,
    /// The address of the client.
    #[schema(example = "10.0.0.7:51312")]
    pub from: String,
    /// The transport: `protocol`, `websocket`, `http`, `sqs`, `grpc` or `setup`.
    #[schema(example = "protocol")]
    pub by: String,
    /// The name of the client.
    pub client: String,
    /// What was done, such as `queue.update`.
    #[schema(example = "queue.update")]
    pub action: String,
    /// The affected queue.
    pub queue: Option<String>,
    /// The affected group, message type, version or node.
    pub subject: Option<String>,
    /// The values that changed.
    pub changes: Vec<AuditChange>,
    /// `done`, or the name of the error.
    #[schema(example = "done")]
    pub outcome: String,
    /// Why the request was refused.
    pub reason: Option<String>,
    /// The number of occurrences. Identical refusals within a minute share one record.
    pub count: u64,
    /// For a repeated event, the last occurrence.
    #[schema(format = DateTime)]
    pub until: Option<String>,
}

/// A value that has changed.
#[derive(Debug, Serialize, ToSchema)]
pub struct AuditChange {
    /// The name of the option or value.
    #[schema(example = "max_deliveries")]
    pub name: String,
    /// The old value, or null if there was none.
    #[schema(example = "5")]
    pub before: Option<String>,
    /// The new value, or null if it was removed.
    #[schema(example = "10")]
    pub after: Option<String>,
}

impl From<wire::AuditRecord> for AuditRecord {
    fn from(record: wire::AuditRecord) -> AuditRecord {
        let changed = |value: wire::AuditValue| AuditChange {
            name: value.name,
            before: non_empty(value.before),
            after: non_empty(value.after),
        };
        AuditRecord {
            number: record.number,
            at: format_ms(record.at_ms),
            who: record.who,
            from: record.from,
            by: record.by,
            client: record.client,
            action: record.action,
            queue: non_empty(record.queue),
            subject: non_empty(record.subject),
            changes: record.values.into_iter().map(changed).collect(),
            outcome: record.outcome,
            reason: non_empty(record.reason),
            count: record.count.max(1),
            until: (record.until_ms > 0).then(|| format_ms(record.until_ms)),
        }
    }
}
