//! /api/v1/queues/{queue}/finished: the records of finished messages, and erasing them.

use axum::Json;
use axum::extract::State;
use prost_reflect::prost::Message as _;
use qwerq_json::{Purged, Records, Searched, TrackedMessage};
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{NoBody, Nothing, Path, Query, Session, limit};
use crate::problem::Problem;

use super::message::decode_tracked;
use super::peek::{STEPS_MAX, time};
use super::searched;

/// A page stops requesting more records once it holds this many bytes. One reply can be larger.
const PAGE_BYTES: usize = 64 << 10;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(list_finished)).routes(routes!(purge_finished))
}

/// Filters and pagination for finished messages.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FinishedQuery {
    /// Only those that ended in this group.
    group: Option<String>,
    /// `acknowledged`, `dead-lettered`, `dropped` or `expired`.
    #[param(pattern = "^(acknowledged|dead-lettered|dropped|expired)?$")]
    outcome: Option<String>,
    /// Only those whose payload matches this CEL expression.
    #[serde(rename = "where")]
    #[param(rename = "where", example = "total_cents > 10000")]
    filter: Option<String>,
    /// Only those that ended at or after this time.
    #[param(format = DateTime)]
    since: Option<String>,
    /// Only those that ended before this time.
    #[param(format = DateTime)]
    until: Option<String>,
    /// The `next` cursor of the previous page.
    before: Option<u64>,
    /// The page size: 20 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// Finished messages, the newest first.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FinishedPage {
    messages: Vec<TrackedMessage>,
    /// If set, there may be more, even if this page is short or empty. Pass it as `before` to get
    /// the next page.
    next: Option<u64>,
    /// A summary of all of the queue's records. Null if it keeps none; its option
    /// `keep_finished_ms` enables them.
    records: Option<Records>,
    /// Search statistics. Present only if the request has `where`.
    #[serde(skip_serializing_if = "Option::is_none")]
    searched: Option<Searched>,
}

/// List finished messages
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/finished", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue"), FinishedQuery),
    responses((status = 200, description = "One record for each message and group, the newest first", body = FinishedPage))
)]
pub(crate) async fn list_finished(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<FinishedQuery>,
) -> Result<Json<FinishedPage>, Problem> {
    let mut list = wire::RecordList {
        queue,
        group: query.group.unwrap_or_default(),
        outcome: query.outcome.unwrap_or_default(),
        filter: searched::filter(query.filter)?,
        since_ms: time("since", query.since)?,
        until_ms: time("until", query.until)?,
        before: query.before,
        max: u32::try_from(limit(query.limit, 20, 1_000)?).expect("1,000 at most"),
    };
    let mut page = FinishedPage { messages: Vec::new(), next: None, records: None, searched: None };

    // The broker reads records for only a few milliseconds per request, so that it can serve other
    // clients. Filling a page may therefore take several requests.
    let mut bytes = 0;
    for _ in 0..STEPS_MAX {
        let step = session.ask(op::RecordList, &list).await?;
        for record in &step.records {
            bytes += record.encoded_len();
            list.max -= 1;
            page.messages
                .push(decode_tracked(&session, &state.contracts, &list.queue, record).await);
        }
        Searched::add(&mut page.searched, step.searched);
        page.next = step.next;
        page.records = step.info.map(Records::from);
        list.before = step.next;
        if page.next.is_none() || list.max == 0 || bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(Json(page))
}

/// The end of a purge of records.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RecordsEnd {
    /// Keep the records from this number on: the queue's `records.next_record`.
    end_record: Option<u64>,
}

/// Erase the records of all finished messages
///
/// Their results are erased too. Other messages are unaffected, and the queue continues to keep new
/// records. To erase only some records, send `finished` to `/messages/purge`.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/finished/purge", tag = "messages",
    params(("queue" = String, Path, description = "Name of the queue"), RecordsEnd),
    request_body = Nothing,
    responses((status = 200, description = "The number purged", body = Purged))
)]
pub(crate) async fn purge_finished(
    Session(session): Session,
    Path(name): Path<String>,
    Query(RecordsEnd { end_record }): Query<RecordsEnd>,
    NoBody: NoBody,
) -> Result<Json<Purged>, Problem> {
    let purge = wire::QueuePurge { name, end_seq: end_record, end_delayed: None };
    let purged = session.ask(op::RecordsPurge, &purge).await?;
    Ok(Json(Purged { purged: purged.messages, kept: None, searched: None }))
}
