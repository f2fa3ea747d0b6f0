//! /api/v1/streams/{queue}/messages: reading a stream from a position, without a group and without
//! leases.

use axum::Json;
use axum::extract::State;
use qwerq_proto::{ErrorCode, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Query, Session};
use crate::problem::Problem;

use super::messages::MessagePage;
use super::peek::{PeekFilter, peek};
use super::{searched, start_at};

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(read))
}

/// The start position and filters of a read.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ReadQuery {
    /// `beginning` (the default), `end`, `offset=N` or `time=2026-12-01T11:48:03Z`.
    from: Option<String>,
    /// The page size: 20 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
    /// Only messages whose payload matches this CEL expression.
    #[serde(rename = "where")]
    #[param(rename = "where", example = "total_cents > 10000")]
    filter: Option<String>,
}

/// Read a stream
///
/// To continue, pass the response's `next` as `from=offset=N`. If retention has deleted that
/// offset, the first message reports the gap in `skipped`.
#[utoipa::path(
    get, path = "/api/v1/streams/{queue}/messages", tag = "streams",
    params(("queue" = String, Path, description = "Name of the queue"), ReadQuery),
    responses((status = 200, description = "Messages, oldest first", body = MessagePage))
)]
pub(crate) async fn read(
    State(state): State<HttpState>,
    Session(mut session): Session,
    Path(queue): Path<String>,
    Query(query): Query<ReadQuery>,
) -> Result<Json<MessagePage>, Problem> {
    let start_at = query.from.as_deref().map(start_at::parse).transpose()?;
    let info = session.ask(op::QueueInfo, &wire::QueueName { name: queue.clone() }).await?;
    if info.options.and_then(|options| options.mode).as_deref() != Some("stream") {
        let text = format!(
            "`{queue}` is a queue, not a stream; browse it with /api/v1/queues/{queue}/messages"
        );
        return Err(Problem::new(ErrorCode::WrongMode, text).detail("queue", &queue));
    }

    let from = wire::Peek {
        queue: queue.clone(),
        start_at,
        filter: searched::filter(query.filter)?,
        ..wire::Peek::default()
    };
    let mut found = peek(&mut session, from, query.limit, &PeekFilter::default()).await?;

    // A stream grows, so a reader at its end continues from the same position.
    let after_last = found.messages.last().map(|last| last.seq + 1);
    let reached =
        if found.searched.is_some() { after_last.max(Some(info.next_seq)) } else { after_last };
    found.next = found.next.or(reached).or(Some(info.next_seq));
    Ok(Json(MessagePage::of(&mut session, &state, &queue, &found).await))
}
