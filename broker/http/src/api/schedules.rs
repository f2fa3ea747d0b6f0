//! /api/v1/queues/{queue}/schedules: messages that the broker publishes at set times. `schedule.rs`
//! has the body of a request.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_json::Schedule;
use qwerq_proto::{Opcode, op, wire};
use qwerq_web::idempotency_key::IdempotencyKey;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, NoBody, Nothing, Path, Query, Session};
use crate::problem::Problem;

use super::new_message::no_payload;
use super::schedule::ScheduleSettings;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    let schedules = OpenApiRouter::new()
        .routes(routes!(list_all))
        .routes(routes!(list))
        .routes(routes!(info, create, update, delete));
    schedules.routes(routes!(pause)).routes(routes!(resume)).routes(routes!(run))
}

/// The queue and the name of a schedule.
type Names = Path<(String, String)>;

/// One page of schedules, without their messages.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Schedules {
    schedules: Vec<Schedule>,
    /// If set, there are more. Pass it as `after` to get the next page.
    next: Option<String>,
}

/// Pagination for a list of schedules.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SchedulesQuery {
    /// The `next` cursor of the previous page.
    after: Option<String>,
}

async fn listed(
    session: &LocalSession,
    queue: String,
    query: SchedulesQuery,
) -> Result<Json<Schedules>, Problem> {
    let list = wire::ScheduleList { queue, after: query.after.unwrap_or_default() };
    let page = session.ask(op::ScheduleList, &list).await?;
    let schedules = page.schedules.into_iter().map(|info| Schedule::new(info, None)).collect();
    Ok(Json(Schedules { schedules, next: Some(page.next).filter(|next| !next.is_empty()) }))
}

/// List the schedules of all queues
#[utoipa::path(
    get, path = "/api/v1/schedules", tag = "schedules", params(SchedulesQuery),
    responses((status = 200, description = "Schedules, by queue and name", body = Schedules))
)]
pub(crate) async fn list_all(
    Session(session): Session,
    Query(query): Query<SchedulesQuery>,
) -> Result<Json<Schedules>, Problem> {
    listed(&session, String::new(), query).await
}

/// List the schedules of a queue
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/schedules", tag = "schedules",
    params(("queue" = String, Path, description = "Name of the queue"), SchedulesQuery),
    responses((status = 200, description = "Schedules, by name", body = Schedules))
)]
pub(crate) async fn list(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<SchedulesQuery>,
) -> Result<Json<Schedules>, Problem> {
    listed(&session, queue, query).await
}

/// Get a schedule
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/schedules/{schedule}", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    responses((status = 200, description = "The schedule with its message", body = Schedule))
)]
pub(crate) async fn info(
    State(state): State<HttpState>,
    Session(session): Session,
    Path((queue, name)): Names,
) -> Result<Json<Schedule>, Problem> {
    let info = session
        .ask(op::ScheduleInfo, &wire::ScheduleName { queue, name, ..Default::default() })
        .await?;
    let typed = state
        .contracts
        .active(&session, Opcode::ScheduleInfo, &info.queue)
        .await
        .unwrap_or_default();
    Ok(Json(Schedule::new(info, typed.as_ref().map(|typed| &typed.types.message))))
}

/// Create a schedule
///
/// It needs `cron` or `every_ms`, and a payload. Creating the same schedule again changes nothing.
#[utoipa::path(
    put, path = "/api/v1/queues/{queue}/schedules/{schedule}", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    request_body = ScheduleSettings,
    responses((status = 200, description = "The schedule", body = Schedule))
)]
pub(crate) async fn create(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(names): Names,
    JsonBody(settings): JsonBody<ScheduleSettings>,
) -> Result<Json<Schedule>, Problem> {
    set(&state, &session, Opcode::ScheduleCreate, names, settings).await
}

/// Change a schedule
///
/// Its next run is recomputed if its timing changes, or if the clock was set back.
#[utoipa::path(
    patch, path = "/api/v1/queues/{queue}/schedules/{schedule}", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    request_body = ScheduleSettings,
    responses((status = 200, description = "The schedule", body = Schedule))
)]
pub(crate) async fn update(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(names): Names,
    JsonBody(settings): JsonBody<ScheduleSettings>,
) -> Result<Json<Schedule>, Problem> {
    set(&state, &session, Opcode::ScheduleUpdate, names, settings).await
}

async fn set(
    state: &HttpState,
    session: &LocalSession,
    opcode: Opcode,
    (queue, name): (String, String),
    settings: ScheduleSettings,
) -> Result<Json<Schedule>, Problem> {
    // Report a missing permission before any error in the body.
    session.demand(opcode, Right::Manage, &queue)?;
    session.demand(opcode, Right::Publish, &queue)?;
    let typed = state.contracts.active(session, opcode, &queue).await?;
    let request = settings.into_wire(queue, name, typed.as_ref())?;
    let info = match opcode {
        Opcode::ScheduleCreate if request.payload.is_none() => return Err(no_payload()),
        Opcode::ScheduleCreate => session.ask(op::ScheduleCreate, &request).await?,
        _ => session.ask(op::ScheduleUpdate, &request).await?,
    };
    Ok(Json(Schedule::new(info, None)))
}

/// Delete a schedule
///
/// Messages that it has already published are kept.
#[utoipa::path(
    delete, path = "/api/v1/queues/{queue}/schedules/{schedule}", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    responses((status = 204, description = "Deleted"))
)]
pub(crate) async fn delete(
    Session(session): Session,
    Path((queue, name)): Names,
) -> Result<StatusCode, Problem> {
    session
        .ask(op::ScheduleDelete, &wire::ScheduleName { queue, name, ..Default::default() })
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Pause a schedule
///
/// Its runs are skipped until it is resumed.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/schedules/{schedule}/pause", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    request_body = Nothing,
    responses((status = 200, description = "The schedule", body = Schedule))
)]
pub(crate) async fn pause(
    Session(session): Session,
    Path((queue, name)): Names,
    NoBody: NoBody,
) -> Result<Json<Schedule>, Problem> {
    Ok(Json(Schedule::new(
        session
            .ask(op::SchedulePause, &wire::ScheduleName { queue, name, ..Default::default() })
            .await?,
        None,
    )))
}

/// Resume a schedule
///
/// It continues with its next scheduled run.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/schedules/{schedule}/resume", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    request_body = Nothing,
    responses((status = 200, description = "The schedule", body = Schedule))
)]
pub(crate) async fn resume(
    Session(session): Session,
    Path((queue, name)): Names,
    NoBody: NoBody,
) -> Result<Json<Schedule>, Problem> {
    Ok(Json(Schedule::new(
        session
            .ask(op::ScheduleResume, &wire::ScheduleName { queue, name, ..Default::default() })
            .await?,
        None,
    )))
}

/// Run a schedule now
///
/// It publishes its message once, even while it is paused. Its scheduled runs are unaffected. Each
/// request publishes again, so the header `Idempotency-Key` is refused.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/schedules/{schedule}/run", tag = "schedules",
    params(("queue" = String, Path, description = "The queue"), ("schedule" = String, Path, description = "Name of the schedule")),
    request_body = Nothing,
    responses((status = 200, description = "The schedule", body = Schedule))
)]
pub(crate) async fn run(
    Session(session): Session,
    Path((queue, name)): Names,
    headers: HeaderMap,
    NoBody: NoBody,
) -> Result<Json<Schedule>, Problem> {
    IdempotencyKey::refuse(&headers)?;
    Ok(Json(Schedule::new(
        session
            .ask(op::ScheduleRun, &wire::ScheduleName { queue, name, ..Default::default() })
            .await?,
        None,
    )))
}
