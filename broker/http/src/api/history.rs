//! /api/v1/history and /api/v1/queues/{queue}/history: the statistics of the last hour or week.

use axum::Json;
use qwerq_broker::front_end::LocalSession;
use qwerq_json::History;
use qwerq_proto::{ErrorCode, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Query, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(history)).routes(routes!(queue_history))
}

/// The time span of a history.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    /// The time range: one hour by default, and at most a week. Steps are 10 seconds long for
    /// ranges up to an hour, and 10 minutes otherwise.
    #[param(maximum = 604800000)]
    span_ms: Option<u64>,
}

/// Get the history of the broker
///
/// Returns totals over all queues that the token may view, excluding dead letter queues.
#[utoipa::path(
    get, path = "/api/v1/history", tag = "operation", params(HistoryQuery),
    responses((status = 200, description = "Steps and marks", body = History))
)]
pub(crate) async fn history(
    Session(session): Session,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<History>, Problem> {
    ask(&session, String::new(), &query).await
}

/// Get the history of a queue
///
/// The broker keeps a history for up to 500 queues, preferring those with problems and the busiest.
/// Other queues have no steps.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/history", tag = "queues", params(("queue" = String, Path, description = "Name of the queue"), HistoryQuery),
    responses((status = 200, description = "Steps and marks", body = History))
)]
pub(crate) async fn queue_history(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<History>, Problem> {
    if queue.is_empty() {
        return Err(Problem::new(
            ErrorCode::InvalidName,
            "the queue name is empty; use /api/v1/history for totals across all queues",
        ));
    }
    ask(&session, queue, &query).await
}

async fn ask(
    session: &LocalSession,
    queue: String,
    query: &HistoryQuery,
) -> Result<Json<History>, Problem> {
    let found = session
        .ask(op::History, &wire::History { queue, span_ms: query.span_ms.unwrap_or(0) })
        .await?;
    Ok(Json(found.into()))
}
