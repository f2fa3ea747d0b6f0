//! /api/v1/queues/{queue}/refusals: lists refused messages with their senders and reasons.

use axum::Json;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::metrics::{self, Outcome};
use qwerq_broker::token::Right;
use qwerq_json::Refusal;
use qwerq_proto::{op, wire};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(refusals))
}

/// The recent refusals of a queue, newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Refusals {
    refusals: Vec<Refusal>,
}

/// List recent refusals
///
/// They are grouped by client, code and field. The broker keeps up to 20 per queue, in memory.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/refusals", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    responses((status = 200, description = "The refusals, the newest first", body = Refusals))
)]
pub(crate) async fn refusals(
    Session(session): Session,
    Path(name): Path<String>,
) -> Result<Json<Refusals>, Problem> {
    let found = session.ask(op::RefusalsGet, &wire::QueueName { name }).await?;
    Ok(Json(Refusals { refusals: found.refusals.into_iter().map(Refusal::from).collect() }))
}

/// Records messages that REST refused before they reached the broker, each with the JSON that the
/// client sent.
pub(super) fn record_refusals<'a>(
    session: &LocalSession,
    right: Right,
    queue: &str,
    refused: impl IntoIterator<Item = (&'a Problem, &'a [u8])>,
) {
    let refused: Vec<_> =
        refused.into_iter().map(|(problem, sent)| (problem.to_wire(), sent)).collect();
    session.note_refusals(
        right,
        queue,
        refused.iter().map(|(error, sent)| metrics::Refusal::of(Outcome::Refused, error, sent)),
    );
}
