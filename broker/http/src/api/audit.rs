//! /api/v1/audit: lists the audit trail of changes and refused requests.

use axum::Json;
use qwerq_json::AuditRecord;
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Query, Session, limit};
use crate::problem::Problem;

use super::peek::time;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(list))
}

/// Filters and pagination for the audit trail.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AuditQuery {
    /// Only records about this queue.
    queue: Option<String>,
    /// Only events at or after this time.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only records before this number.
    before: Option<u64>,
    /// The page size: 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// Records, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct AuditPage {
    records: Vec<AuditRecord>,
    /// If set, there may be more. Pass it as `before` to get the next page.
    next: Option<u64>,
}

/// List the audit trail of changes and refused requests
#[utoipa::path(
    get, path = "/api/v1/audit", tag = "operation", params(AuditQuery),
    responses((status = 200, description = "Records, the newest first", body = AuditPage))
)]
pub(crate) async fn list(
    Session(session): Session,
    Query(query): Query<AuditQuery>,
) -> Result<Json<AuditPage>, Problem> {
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
    Ok(Json(AuditPage {
        records: listed.records.into_iter().map(AuditRecord::from).collect(),
        next: listed.next,
    }))
}
