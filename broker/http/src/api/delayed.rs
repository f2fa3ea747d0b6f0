//! /api/v1/queues/{queue}/delayed: the messages that are not due yet, and cancelling, running or
//! releasing one.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use qwerq_json::{Cancelled, DelayedMessage, Released, non_empty};
use qwerq_proto::{op, wire};
use qwerq_web::stored_types::StoredTypes;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Query, Session, limit};
use crate::problem::Problem;

use super::message::parse_id;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list_delayed))
        .routes(routes!(cancel_delayed))
        .routes(routes!(run_delayed))
        .routes(routes!(release_set))
}

/// Filters and pagination for delayed messages.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DelayedQuery {
    /// The `next` cursor of the previous page.
    after: Option<String>,
    /// Only the message with this delay key.
    delay_key: Option<String>,
    /// The page size: 20 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// Delayed messages, ordered by due time.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct DelayedPage {
    messages: Vec<DelayedMessage>,
    /// If set, there are more. Pass it as `after` to get the next page.
    next: Option<String>,
}

/// List delayed messages
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/delayed", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue"), DelayedQuery),
    responses((status = 200, description = "Delayed messages, by due time", body = DelayedPage))
)]
pub(crate) async fn list_delayed(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<DelayedQuery>,
) -> Result<Json<DelayedPage>, Problem> {
    let max = u32::try_from(limit(query.limit, 20, 1_000)?).expect("1,000 at most");
    let after = query.after.unwrap_or_default();
    let delay_key = query.delay_key.unwrap_or_default();
    let page = session
        .ask(op::PeekDelayed, &wire::PeekDelayed { queue: queue.clone(), after, max, delay_key })
        .await?;
    let mut messages = Vec::with_capacity(page.messages.len());
    let mut types = StoredTypes::default();
    for stored in page.messages {
        let mut descriptor = None;
        if let Some(message) = &stored.message {
            let typed = types.of_message(&state.contracts, &session, &queue, message).await;
            descriptor = typed.and_then(|typed| typed.descriptor);
        }
        let mut message = DelayedMessage::new(&queue, stored, descriptor.as_ref());
        super::message::compact(&mut message.payload.body);
        messages.push(message);
    }
    Ok(Json(DelayedPage { messages, next: non_empty(page.next) }))
}

/// A delayed message. Set either `delay_key` or `id`.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Cancel {
    #[schema(example = "order-17")]
    delay_key: Option<String>,
    /// The message id. The broker has to scan for it, so a delay key is faster.
    id: Option<String>,
}

impl Cancel {
    fn into_wire(self, queue: String) -> Result<wire::CancelDelayed, Problem> {
        let id = self.id.as_deref().map(parse_id).transpose()?.unwrap_or_default();
        Ok(wire::CancelDelayed { queue, delay_key: self.delay_key.unwrap_or_default(), id })
    }
}

/// Cancel a delayed message
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/delayed/cancel", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue")),
    request_body = Cancel,
    responses((status = 200, description = "Whether there was such a message", body = Cancelled))
)]
pub(crate) async fn cancel_delayed(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(cancel): JsonBody<Cancel>,
) -> Result<Json<Cancelled>, Problem> {
    let cancelled = session.ask(op::CancelDelayed, &cancel.into_wire(queue)?).await?;
    Ok(Json(Cancelled { removed: cancelled.removed }))
}

/// Run a delayed message now
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/delayed/run", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue")),
    request_body = Cancel,
    responses((status = 204, description = "The message is due for all groups"))
)]
pub(crate) async fn run_delayed(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(name): JsonBody<Cancel>,
) -> Result<StatusCode, Problem> {
    session.ask(op::DelayedRun, &name.into_wire(queue)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The set to release.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetRelease {
    /// The delay key of the message that waits for the parts.
    #[schema(example = "report-may")]
    delay_key: String,
}

/// Stop waiting for the missing parts of a set
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/delayed/release", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue")),
    request_body = SetRelease,
    responses((status = 200, description = "The message is due or a dead letter, as at its deadline", body = Released))
)]
pub(crate) async fn release_set(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(release): JsonBody<SetRelease>,
) -> Result<Json<Released>, Problem> {
    let parts = session
        .ask(op::SetRelease, &wire::SetRelease { queue, delay_key: release.delay_key })
        .await?;
    Ok(Json(Released::from(&parts)))
}
