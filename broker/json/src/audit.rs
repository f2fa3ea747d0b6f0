//! A record of the audit trail.

use qwerq_broker::timestamp::format_ms;
use qwerq_proto::wire;
use serde::Serialize;
use utoipa::ToSchema;

use crate::non_empty;

/// A change, or a refused request.
#[derive(Debug, Serialize, ToSchema)]
pub struct AuditRecord {
    /// Its number in the trail. Null: refusals of this minute, which the broker is still counting.
    pub number: Option<u64>,
    /// When it happened, or the first time of several.
    #[schema(format = DateTime)]
    pub at: String,
    /// The name of the token. `anybody`: the broker has no tokens. `broker`: the broker made the
    /// change itself.
    #[schema(example = "admin")]
    pub who: String,
    /// The address of the client.
    #[schema(example = "10.0.0.7:51312")]
    pub from: String,
    /// The transport: `protocol`, `websocket`, `http`, `sqs` or `setup`.
    #[schema(example = "protocol")]
    pub by: String,
    /// The name of the client.
    pub client: String,
    /// What was done, such as `queue.update`.
    #[schema(example = "queue.update")]
    pub action: String,
    /// The queue that it was done to.
    pub queue: Option<String>,
    /// The group, message type, version or node that it is about.
    pub subject: Option<String>,
    /// What has changed.
    pub changes: Vec<AuditChange>,
    /// `done`, or the name of the error.
    #[schema(example = "done")]
    pub outcome: String,
    /// Why it was refused.
    pub reason: Option<String>,
    /// How often it happened. Equal refusals within a minute are one record.
    pub count: u64,
    /// The last time of several.
    #[schema(format = DateTime)]
    pub until: Option<String>,
}

/// A value that has changed.
#[derive(Debug, Serialize, ToSchema)]
pub struct AuditChange {
    /// The option or value.
    #[schema(example = "max_deliveries")]
    pub name: String,
    /// Null: it was not there.
    #[schema(example = "5")]
    pub before: Option<String>,
    /// Null: it is gone.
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
