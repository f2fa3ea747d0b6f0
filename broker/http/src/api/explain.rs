//! /api/v1/queues/{queue}/explain: why messages are not delivered.

use axum::Json;
use qwerq_json::Explanation;
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Query, Session};
use crate::problem::Problem;

use super::message::parse_id;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(explain))
}

/// The subject to explain: a message, by id or position, an ordering key or a unique key. Without
/// one, the response explains what each group is waiting for.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ExplainQuery {
    /// Only for this group.
    group: Option<String>,
    /// The message with this id.
    id: Option<String>,
    /// The message at this position.
    seq: Option<u64>,
    /// The next message with this ordering key.
    key: Option<String>,
    /// The message that holds this unique key.
    unique_key: Option<String>,
}

/// Explanations, one for each group, or one for the queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Explanations {
    explanations: Vec<Explanation>,
}

/// Explain why messages are waiting
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/explain", tag = "queues",
    params(("queue" = String, Path, description = "Name of the queue"), ExplainQuery),
    responses((status = 200, description = "Explanations", body = Explanations))
)]
pub(crate) async fn explain(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<ExplainQuery>,
) -> Result<Json<Explanations>, Problem> {
    let request = wire::Explain {
        queue,
        group: query.group.unwrap_or_default(),
        id: query.id.as_deref().map(parse_id).transpose()?.unwrap_or_default(),
        seq: query.seq,
        ordering_key: query.key.unwrap_or_default(),
        unique_key: query.unique_key.unwrap_or_default(),
    };
    let explained = session.ask(op::Explain, &request).await?;
    Ok(Json(Explanations {
        explanations: explained.explanations.into_iter().map(Explanation::from).collect(),
    }))
}
