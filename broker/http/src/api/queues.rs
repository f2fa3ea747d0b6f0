//! /api/v1/queues: lists, creates, shows, updates, purges and deletes queues.

use axum::Json;
use axum::http::StatusCode;
use qwerq_broker::front_end::LocalSession;
use qwerq_json::{Purged, Queue, QueueOptions};
use qwerq_proto::controls::paired;
use qwerq_proto::{ErrorCode, op, queue_update, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, NoBody, Nothing, Path, Query, Session, limit};
use crate::problem::Problem;

use super::searched;

/// The default number of queues on a page.
const PAGE: usize = 100;

/// Maximum number of queues on a page.
const PAGE_MAX: usize = 1_000;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(info, create, update, delete))
        .routes(routes!(purge))
        .routes(routes!(purge_messages))
}

/// Fetches a queue's controls, and builds its JSON object.
async fn with_controls(session: &LocalSession, queue: wire::QueueInfo) -> Result<Queue, Problem> {
    let controls =
        session.ask(op::ControlsGet, &wire::QueueName { name: queue.name.clone() }).await?;
    Ok(Queue::new(queue, controls))
}

/// A page of queues, sorted by name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct QueuePage {
    queues: Vec<Queue>,
    /// If set, there are more. Pass it as `after` to get the next page.
    next: Option<String>,
}

/// Filters and pagination for the list of queues.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct ListQuery {
    /// Only queues whose names contain this.
    search: Option<String>,
    /// Only queues whose names sort after this one.
    after: Option<String>,
    /// The page size: 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// List queues
#[utoipa::path(
    get, path = "/api/v1/queues", tag = "queues", params(ListQuery),
    responses((status = 200, description = "Queues and streams by name, dead letter queues among them", body = QueuePage))
)]
pub(crate) async fn list(
    Session(session): Session,
    Query(query): Query<ListQuery>,
) -> Result<Json<QueuePage>, Problem> {
    let limit = limit(query.limit, PAGE, PAGE_MAX)?;
    let list = wire::QueueList {
        search: query.search.unwrap_or_default(),
        after: query.after.unwrap_or_default(),
        limit: u32::try_from(limit).expect("a page's size is small"),
        ..wire::QueueList::default()
    };
    let listed = session.ask(op::QueueList, &list).await?;
    let next = Some(listed.next).filter(|next| !next.is_empty());
    Ok(Json(QueuePage {
        queues: paired(listed.queues, listed.controls)
            .map(|(queue, controls)| Queue::new(queue, controls))
            .collect(),
        next,
    }))
}

/// Get a queue
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    responses((status = 200, description = "The queue", body = Queue))
)]
pub(crate) async fn info(
    Session(session): Session,
    Path(name): Path<String>,
) -> Result<Json<Queue>, Problem> {
    let queue = session.ask(op::QueueInfo, &wire::QueueName { name }).await?;
    with_controls(&session, queue).await.map(Json)
}

/// Create a queue
///
/// It also succeeds if the queue already exists with the same options. An empty object uses the
/// broker's defaults.
#[utoipa::path(
    put, path = "/api/v1/queues/{queue}", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = QueueOptions,
    responses((status = 200, description = "The queue", body = Queue))
)]
pub(crate) async fn create(
    Session(session): Session,
    Path(name): Path<String>,
    JsonBody(options): JsonBody<QueueOptions>,
) -> Result<Json<Queue>, Problem> {
    let create = wire::QueueCreate { name, options: Some(options.into()), sets_up: false };
    let queue = session.ask(op::QueueCreate, &create).await?;
    with_controls(&session, queue).await.map(Json)
}

/// Whether a change of options or filters may do harm.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ForceQuery {
    /// Make the change even if it deletes or strands stored data. Otherwise that fails with
    /// `harmful-change`.
    #[serde(default)]
    pub(super) force: bool,
}

/// Change the options of a queue
///
/// Omitted options are unchanged.
#[utoipa::path(
    patch, path = "/api/v1/queues/{queue}", tag = "queues", params(("queue" = String, Path, description = "Name of the queue"), ForceQuery),
    request_body = QueueOptions,
    responses((status = 200, description = "The queue", body = Queue))
)]
pub(crate) async fn update(
    Session(session): Session,
    Path(name): Path<String>,
    Query(ForceQuery { force }): Query<ForceQuery>,
    JsonBody(options): JsonBody<QueueOptions>,
) -> Result<Json<Queue>, Problem> {
    let changes = wire::QueueOptions::from(options);
    let update = wire::QueueUpdate {
        name,
        options: Some(changes.clone()),
        refuses_harm: !force,
        ..wire::QueueUpdate::default()
    };
    let queue = session.ask(op::QueueUpdate, &update).await?;
    let mut notes = queue_update::notes(&changes, &queue);
    let controls =
        session.ask(op::ControlsGet, &wire::QueueName { name: queue.name.clone() }).await?;
    notes.extend(queue_update::expiry_warning(&changes, &queue, &controls));
    Ok(Json(Queue { notes, ..Queue::new(queue, controls) }))
}

/// Options of a deletion.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct DeleteQuery {
    /// Also delete its dead letter queue, `QUEUE.dlq`.
    #[serde(default)]
    with_dead_letters: bool,
}

/// Delete a queue with its messages, records, groups and contract
///
/// Its dead letters remain in the queue `QUEUE.dlq`, unless `with_dead_letters` is set.
#[utoipa::path(
    delete, path = "/api/v1/queues/{queue}", tag = "queues",
    params(("queue" = String, Path, description = "Name of the queue"), DeleteQuery),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    Session(session): Session,
    Path(name): Path<String>,
    Query(query): Query<DeleteQuery>,
) -> Result<StatusCode, Problem> {
    let dead_letters = wire::QueueName { name: format!("{name}.dlq") };
    let is_missing = |error: &wire::Error| error.known_code() == Some(ErrorCode::QueueNotFound);
    let queue = wire::QueueName { name };
    let mut gone = session.ask(op::QueueDelete, &queue).await;
    // The broker keeps a contract with masks for as long as its dead letters need it.
    let blocker = gone.as_ref().err().and_then(|error| error.details.get("dead_letter_queue"));
    if query.with_dead_letters && blocker == Some(&dead_letters.name) {
        let name = dead_letters.name.clone();
        session.ask(op::QueuePurge, &wire::QueuePurge { name, ..Default::default() }).await?;
        gone = session.ask(op::QueueDelete, &queue).await;
    }
    if query.with_dead_letters && gone.as_ref().err().is_none_or(is_missing) {
        match session.ask(op::QueueDelete, &dead_letters).await {
            Err(error) if is_missing(&error) => {}
            // The queue itself may have been deleted earlier.
            outcome => return Ok(outcome.map(|_| StatusCode::NO_CONTENT)?),
        }
    }
    gone?;
    Ok(StatusCode::NO_CONTENT)
}

/// The end of a purge. Take both values from one response with the queue, to keep the messages that
/// have arrived or become due since then.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct PurgeEnd {
    /// Keep the messages from this position on: the queue's `next_seq`.
    end_seq: Option<u64>,
    /// Keep the delayed messages from this number on: the queue's `next_delayed`.
    end_delayed: Option<u64>,
}

/// Remove all messages of a queue
///
/// This includes delayed and leased messages. Groups, options and the contract are kept.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/purge", tag = "queues",
    params(("queue" = String, Path, description = "Name of the queue"), PurgeEnd),
    request_body = Nothing,
    responses((status = 200, description = "The number purged", body = Purged))
)]
pub(crate) async fn purge(
    Session(session): Session,
    Path(name): Path<String>,
    Query(PurgeEnd { end_seq, end_delayed }): Query<PurgeEnd>,
    NoBody: NoBody,
) -> Result<Json<Purged>, Problem> {
    let purge = wire::QueuePurge { name, end_seq, end_delayed };
    let purged = session.ask(op::QueuePurge, &purge).await?;
    Ok(Json(Purged { purged: purged.messages, kept: None, searched: None }))
}

/// The messages to purge. Set `lane`, `where` or both.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PurgeChoice {
    /// Only the messages of this lane. An empty string selects the unnamed lane.
    lane: Option<String>,
    /// Only the messages whose payload matches this CEL expression.
    #[serde(rename = "where")]
    filter: Option<String>,
    /// Count the messages that `lane` or `where` selects, and remove none.
    dry_run: Option<bool>,
    /// Erase the selected records of finished messages, and leave the messages in the queue.
    #[serde(default)]
    finished: bool,
}

/// Remove some messages of a queue
///
/// This includes delayed and leased messages. The body must have `lane` or `where`.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/messages/purge", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = PurgeChoice,
    responses((status = 200, description = "The number purged", body = Purged))
)]
pub(crate) async fn purge_messages(
    Session(session): Session,
    Path(name): Path<String>,
    JsonBody(PurgeChoice { lane, filter, dry_run, finished }): JsonBody<PurgeChoice>,
) -> Result<Json<Purged>, Problem> {
    let dry_run = dry_run.unwrap_or(false);
    let mut purge = wire::MessagesPurge {
        queue: name,
        lane,
        filter: searched::filter(filter)?,
        dry_run,
        cursor: None,
        finished,
    };
    let mut sum = Purged { purged: 0, kept: None, searched: None };
    loop {
        let step = session.ask(op::MessagesPurge, &purge).await?;
        sum.purged += step.messages;
        qwerq_json::Searched::add(&mut sum.searched, step.searched);
        purge.cursor = step.next;
        if step.next.is_none() {
            return Ok(Json(sum));
        }
    }
}
