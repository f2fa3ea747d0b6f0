//! /api/v1/audit: who has changed what, and who was refused.

use axum::Json;
use qwerq_broker::timestamp::format_ms;
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::HttpState;
use crate::extract::{Query, Session, limit};
use crate::problem::Problem;

use super::peek::time;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(list))
}

/// Which records, and how many.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AuditQuery {
    /// Only of this queue.
    queue: Option<String>,
    /// Only of what happened at or after then.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only records before this number.
    before: Option<u64>,
    /// At most so many; 100 unless said, 1,000 at most.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// Records, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuditPage {
    records: Vec<Record>,
    /// There may be more: ask again with `before` set to this.
    next: Option<u64>,
}

/// Something that was changed, or refused.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditRecord)]
pub(crate) struct Record {
    /// Its place in the trail; null: refusals of this minute, which are still being summed up.
    number: Option<u64>,
    /// When it happened, or the first time of several.
    #[schema(format = DateTime)]
    at: String,
    /// Whose token was presented: `admin`, or `anybody` where the broker has none; `broker`: it did so by itself.
    #[schema(example = "admin")]
    who: String,
    /// Address of the other side.
    #[schema(example = "10.0.0.7:51312")]
    from: String,
    /// The way in: `protocol`, `websocket`, `http`, `sqs` or `setup`.
    #[schema(example = "protocol")]
    by: String,
    /// What the client calls itself.
    client: String,
    /// What was done, such as `queue.update`.
    #[schema(example = "queue.update")]
    action: String,
    /// The queue that it was done to.
    queue: Option<String>,
    /// The group, message type, version or node that it is about.
    subject: Option<String>,
    /// What has changed.
    changes: Vec<Changed>,
    /// `done`, or the name of the error.
    #[schema(example = "done")]
    outcome: String,
    /// Why it was refused.
    reason: Option<String>,
    /// How often, if it was refused: the same within a minute is one record.
    count: u64,
    /// The last time of several.
    #[schema(format = DateTime)]
    until: Option<String>,
}

/// A value that has changed.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = AuditChange)]
pub(crate) struct Changed {
    #[schema(example = "max_deliveries")]
    name: String,
    /// Null: it was not there.
    #[schema(example = "5")]
    before: Option<String>,
    /// Null: it is gone.
    #[schema(example = "10")]
    after: Option<String>,
}

fn told(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

impl From<wire::AuditRecord> for Record {
    fn from(record: wire::AuditRecord) -> Record {
        let changed = |value: wire::AuditValue| Changed { name: value.name, before: told(value.before), after: told(value.after) };
        Record {
            number: record.number,
            at: format_ms(record.at_ms),
            who: record.who,
            from: record.from,
            by: record.by,
            client: record.client,
            action: record.action,
            queue: told(record.queue),
            subject: told(record.subject),
            changes: record.values.into_iter().map(changed).collect(),
            outcome: record.outcome,
            reason: told(record.reason),
            count: record.count.max(1),
            until: (record.until_ms > 0).then(|| format_ms(record.until_ms)),
        }
    }
}

/// List who has changed what, and who was refused
#[utoipa::path(
    get, path = "/api/v1/audit", tag = "operation", params(AuditQuery),
    responses((status = 200, description = "Records, the newest first", body = AuditPage))
)]
pub(crate) async fn list(Session(mut session): Session, Query(query): Query<AuditQuery>) -> Result<Json<AuditPage>, Problem> {
    const LIMIT: usize = 100;
    const LIMIT_MAX: usize = 1_000;
    let limit = limit(query.limit, LIMIT, LIMIT_MAX)?;
    let audit = wire::Audit {
        since_ms: time("since", query.since)?,
        queue: query.queue.unwrap_or_default(),
        limit: u32::try_from(limit).expect("1,000 at most"),
        before: query.before,
    };
    let listed = session.ask(op::Audit, &audit).await?;
    Ok(Json(AuditPage { records: listed.records.into_iter().map(Record::from).collect(), next: listed.next }))
}
