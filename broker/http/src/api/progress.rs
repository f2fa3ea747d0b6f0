//! /api/v1/queues/{queue}/progress: reports a handler's progress on a fetched message.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Sender, user_agent};
use crate::problem::Problem;

use super::leases::lease_id;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(report_progress))
}

/// A progress report.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProgressRequest {
    /// The `lease_id` of the fetched message.
    lease_id: String,
    /// The percentage completed, from 0 to 100. Higher values count as 100.
    #[schema(example = 40)]
    percent: u32,
    /// A description of the handler's current step. The broker keeps 256 bytes of it.
    #[serde(default)]
    text: String,
}

/// Report progress
///
/// The message's status shows the latest report until the lease ends. A report is not persisted,
/// and does not extend the lease.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/progress", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = ProgressRequest,
    responses((status = 204, description = "The broker has it"))
)]
pub(crate) async fn report_progress(
    State(state): State<HttpState>,
    sender: Sender,
    Path(queue): Path<String>,
    headers: HeaderMap,
    JsonBody(request): JsonBody<ProgressRequest>,
) -> Result<StatusCode, Problem> {
    let session = sender.session(&state, user_agent(&headers));
    session.demand_consume(Opcode::Progress, &queue)?;
    let lease_id = lease_id(&request.lease_id, "lease_id")?;
    session.broker().check_lease_queue(queue, lease_id.clone()).await?;

    let progress =
        wire::Progress { lease_id, confirm: true, percent: request.percent, text: request.text };
    match session.ask(op::Progress, &progress).await?.refused.pop() {
        Some(refused) => Err(refused
            .error
            .unwrap_or_else(|| ErrorCode::StaleLease.with("the lease is stale"))
            .into()),
        None => Ok(StatusCode::NO_CONTENT),
    }
}
