//! /api/v1/history and /api/v1/queues/{queue}/history: the figures of the last hour or week.

use axum::Json;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::timestamp;
use qwerq_proto::{ErrorCode, op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::HttpState;
use crate::extract::{Path, Query, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(history)).routes(routes!(queue_history))
}

/// How far back.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct HistoryQuery {
    /// At most a week; the default is an hour. Up to an hour a step has 10 seconds, and otherwise 10 minutes.
    #[param(maximum = 604800000)]
    span_ms: Option<u64>,
}

/// What this node has recorded while it led.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct History {
    /// The length of a step.
    step_ms: u64,
    /// The oldest first. A step in which the node did not lead, or kept no history of the queue, is missing.
    steps: Vec<HistoryStep>,
    /// The oldest first.
    marks: Vec<HistoryMark>,
}

/// The figures of one step.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HistoryStep {
    /// When it ended.
    #[schema(format = DateTime)]
    at: String,
    /// The most messages that were due and not settled.
    backlog: u64,
    /// The longest wait of a message for a consumer.
    oldest_wait_ms: u64,
    /// Messages that were published in it.
    published: u64,
    /// Messages that were acknowledged in it.
    acked: u64,
    /// Attempts that failed in it.
    failed: u64,
}

/// An event that may explain a curve.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct HistoryMark {
    #[schema(format = DateTime)]
    at: String,
    /// `contract`, `consumer-lost` or `start`.
    #[schema(example = "contract")]
    kind: String,
    /// Null: it is about the broker.
    queue: Option<String>,
    text: String,
}

/// The history of the broker
///
/// The sums of all queues that the token may look at, without dead letter queues.
#[utoipa::path(
    get, path = "/api/v1/history", tag = "operation", params(HistoryQuery),
    responses((status = 200, description = "Steps and marks", body = History))
)]
pub(crate) async fn history(Session(mut session): Session, Query(query): Query<HistoryQuery>) -> Result<Json<History>, Problem> {
    ask(&mut session, String::new(), &query).await
}

/// The history of a queue
///
/// The broker keeps one for up to 500 queues, the troubled and the busiest first. For other queues there are no steps.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/history", tag = "queues", params(("queue" = String, Path, description = "Its name"), HistoryQuery),
    responses((status = 200, description = "Steps and marks", body = History))
)]
pub(crate) async fn queue_history(
    Session(mut session): Session,
    Path(queue): Path<String>,
    Query(query): Query<HistoryQuery>,
) -> Result<Json<History>, Problem> {
    if queue.is_empty() {
        return Err(Problem::new(ErrorCode::InvalidName, "the name of the queue is empty; /api/v1/history has the sums of all queues"));
    }
    ask(&mut session, queue, &query).await
}

async fn ask(session: &mut LocalSession, queue: String, query: &HistoryQuery) -> Result<Json<History>, Problem> {
    let found = session.ask(op::History, &wire::History { queue, span_ms: query.span_ms.unwrap_or(0) }).await?;
    let step = |wire::HistoryStep { at_ms, backlog, oldest_wait_ms, published, acked, failed }| HistoryStep {
        at: timestamp::format_ms(at_ms),
        backlog,
        oldest_wait_ms,
        published,
        acked,
        failed,
    };
    let mark = |wire::HistoryMark { at_ms, kind, queue, text }| HistoryMark {
        at: timestamp::format_ms(at_ms),
        kind,
        queue: Some(queue).filter(|queue| !queue.is_empty()),
        text,
    };
    let (steps, marks) = (found.steps.into_iter().map(step).collect(), found.marks.into_iter().map(mark).collect());
    Ok(Json(History { step_ms: found.step_ms, steps, marks }))
}
