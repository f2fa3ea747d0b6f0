//! /api/v1/queues/{queue}/refusals: who has sent messages that the queue did not take, and why.

use axum::Json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::metrics::{self, Outcome, text_of_payload};
use qwerq_broker::timestamp;
use qwerq_broker::token::Right;
use qwerq_proto::{op, wire};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::HttpState;
use crate::extract::{Path, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(refusals))
}

/// The last refusals of a queue, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Refusals {
    refusals: Vec<Refusal>,
}

/// Messages of one client that had the same error at the same field.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Refusal {
    /// The name that the client gives itself. Over HTTP it is the User-Agent.
    client: String,
    /// Its last address. A schedule has none.
    from: Option<String>,
    /// `refused`, `dead-lettered`, or `accepted` where the broker only warns.
    #[schema(example = "refused")]
    outcome: String,
    #[schema(example = "schema-violation")]
    code: String,
    /// The path of the field, without indexes and map keys.
    field: Option<String>,
    /// The id of the value rule.
    rule: Option<String>,
    /// The text of the last error.
    message: String,
    count: u64,
    #[schema(format = DateTime)]
    first_at: String,
    #[schema(format = DateTime)]
    last_at: String,
    /// The first 256 bytes of one payload, if they are text.
    payload_text: Option<String>,
    /// The same bytes in base64.
    payload_base64: String,
    /// The whole size of that payload.
    payload_bytes: u64,
}

impl From<wire::Refusal> for Refusal {
    fn from(refusal: wire::Refusal) -> Refusal {
        let some = |text: String| Some(text).filter(|text| !text.is_empty());
        Refusal {
            payload_text: text_of_payload(&refusal).map(str::to_owned),
            payload_base64: BASE64.encode(&refusal.payload),
            payload_bytes: refusal.payload_bytes,
            client: refusal.client,
            from: some(refusal.from),
            outcome: refusal.outcome,
            code: refusal.code,
            field: some(refusal.field),
            rule: some(refusal.rule),
            message: refusal.message,
            count: refusal.count,
            first_at: timestamp::format_ms(refusal.first_ms),
            last_at: timestamp::format_ms(refusal.last_ms),
        }
    }
}

/// The last refusals
///
/// They are folded by client, code and field. The broker keeps them in memory, at most 20 for a queue.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/refusals", tag = "queues", params(("queue" = String, Path, description = "Its name")),
    responses((status = 200, description = "The refusals, the newest first", body = Refusals))
)]
pub(crate) async fn refusals(Session(mut session): Session, Path(name): Path<String>) -> Result<Json<Refusals>, Problem> {
    let found = session.ask(op::RefusalsGet, &wire::QueueName { name }).await?;
    Ok(Json(Refusals { refusals: found.refusals.into_iter().map(Refusal::from).collect() }))
}

/// Notes messages that REST has refused by itself, each with the JSON that the client has sent for it.
pub(super) fn note<'a>(session: &LocalSession, right: Right, queue: &str, refused: impl IntoIterator<Item = (&'a Problem, &'a [u8])>) {
    let refused: Vec<_> = refused.into_iter().map(|(problem, sent)| (problem.to_wire(), sent)).collect();
    session.note_refusals(right, queue, refused.iter().map(|(error, sent)| metrics::Refusal::of(Outcome::Refused, error, sent)));
}
