//! /api/v1/status: current problems, with their start times, causes and remedies.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use qwerq_broker::front_end::Caller;
use qwerq_json::Status;
use qwerq_proto::wire;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::Query;
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(list_troubles))
}

/// Filters for the list of problems.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StatusQuery {
    /// Only problems of this queue or router.
    queue: Option<String>,
    /// How many problems to return, most severe first: 20 by default, and at most 1,000.
    limit: Option<u32>,
}

/// List current problems, with their causes and remedies
#[utoipa::path(
    get, path = "/api/v1/status", tag = "operation", params(StatusQuery),
    responses((status = 200, description = "The problems, most severe first", body = Status))
)]
pub(crate) async fn list_troubles(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    Query(query): Query<StatusQuery>,
) -> Result<Json<Status>, Problem> {
    let request = wire::Status {
        queue: query.queue.unwrap_or_default(),
        limit: query.limit.unwrap_or(0),
        merge: false,
    };
    let status = state.broker.status(&caller, &request).await?;
    Ok(Json(status.into()))
}
