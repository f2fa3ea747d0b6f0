//! /api/v1/streams/{queue}/messages: reading a stream from a position, without a group and without
//! leases.

use axum::extract::State;
use axum::response::Response;
use qwerq_broker::token::Right;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Query, Session};
use crate::problem::Problem;

use super::message_page::{MessagePage, PageWriter};
use super::peek::{PeekFilter, Scan};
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
/// To continue, pass the response's `next` as `from=offset=N`. If retention has deleted
/// messages, the page and the message after each gap report their number in `skipped`.
#[utoipa::path(
    get, path = "/api/v1/streams/{queue}/messages", tag = "streams",
    params(("queue" = String, Path, description = "Name of the queue"), ReadQuery),
    responses((status = 200, description = "Messages, oldest first", body = MessagePage))
)]
pub(crate) async fn read(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<ReadQuery>,
) -> Result<Response, Problem> {
    let start_at = query.from.as_deref().map(start_at::parse).transpose()?;
    session.demand(Opcode::QueueInfo, Right::Look, &queue)?;
    let info = session.ask(op::QueueInfo, &wire::QueueName { name: queue.clone() }).await?;
    if info.options.and_then(|options| options.mode).as_deref() != Some("stream") {
        let text = format!(
            "`{queue}` is a queue, not a stream; browse it with /api/v1/queues/{queue}/messages"
        );
        return Err(Problem::new(ErrorCode::WrongMode, text).detail("queue", &queue));
    }

    let from = wire::Peek {
        queue: queue.clone(),
        start_at: Some(start_at.unwrap_or_default()),
        filter: searched::filter(query.filter)?,
        ..wire::Peek::default()
    };
    let scan = Scan::new(from, query.limit, PeekFilter::default())?;
    let stream_end = Some(info.next_seq);
    PageWriter { state, session, queue, scan, stream_end }.respond().await
}
