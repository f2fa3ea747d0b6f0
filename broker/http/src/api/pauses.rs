//! /api/v1/queues/{queue}/pause and /resume, and the same for a group. `lanes.rs` pauses lanes with
//! the same reply.

use axum::Json;
use qwerq_broker::front_end::LocalSession;
use qwerq_json::Pause;
use qwerq_proto::wire::control::Change;
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, NoBody, Nothing, Path, Session};
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    let of_queues = OpenApiRouter::new().routes(routes!(pause_queue)).routes(routes!(resume_queue));
    of_queues.routes(routes!(pause_group)).routes(routes!(resume_group))
}

/// How long a pause lasts.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PauseFor {
    /// The duration of the pause. If omitted, it lasts until it is resumed.
    #[schema(minimum = 1, example = 3_600_000)]
    for_ms: Option<u64>,
}

/// The state after a change of a queue, a group or a lane.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Controlled {
    /// The target's own pause, or null if it has none.
    pause: Option<Pause>,
    /// Human-readable notes. After a resume, they list other pauses that still block delivery.
    pub(super) notes: Vec<String>,
}

/// The queue, group or lane that a CONTROL request changes.
pub(super) struct Target {
    pub(super) queue: String,
    /// The group, or an empty string for all groups.
    pub(super) group: String,
    pub(super) lane: Option<String>,
}

impl Target {
    fn queue(queue: String) -> Target {
        Target { queue, group: String::new(), lane: None }
    }

    pub(super) fn group(queue: String, group: String) -> Result<Target, Problem> {
        Ok(Target { queue, group: one_group(group)?, lane: None })
    }
}

/// Sends a CONTROL.
pub(super) async fn control(
    session: &LocalSession,
    Target { queue, group, lane }: Target,
    change: Change,
) -> Result<Json<Controlled>, Problem> {
    let request =
        wire::Control { queue, group, lane, change: Some(change), ..wire::Control::default() };
    let reply = session.ask(op::Control, &request).await?;
    Ok(Json(Controlled { pause: reply.pause.map(Pause::from), notes: reply.notes }))
}

/// Refuses an empty group name, which means all groups in the protocol.
pub(super) fn one_group(name: String) -> Result<String, Problem> {
    match name.is_empty() {
        true => Err(Problem::new(
            qwerq_proto::ErrorCode::InvalidName,
            "the group name must not be empty",
        )),
        false => Ok(name),
    }
}

/// Pause a queue
///
/// Delivery to all groups stops. Publishes and existing leases are unaffected. This replaces any
/// earlier pause of the queue.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/pause", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = PauseFor,
    responses((status = 200, description = "The pause", body = Controlled))
)]
pub(crate) async fn pause_queue(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(PauseFor { for_ms }): JsonBody<PauseFor>,
) -> Result<Json<Controlled>, Problem> {
    control(&session, Target::queue(queue), Change::Pause(wire::PauseFor { for_ms })).await
}

/// Resume a queue
///
/// Groups and lanes keep their own pauses. Resuming a queue that is not paused succeeds.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/resume", tag = "queues", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = Nothing,
    responses((status = 200, description = "The pauses that remain, as notes", body = Controlled))
)]
pub(crate) async fn resume_queue(
    Session(session): Session,
    Path(queue): Path<String>,
    NoBody: NoBody,
) -> Result<Json<Controlled>, Problem> {
    control(&session, Target::queue(queue), Change::Resume(true)).await
}

/// Pause a group
///
/// Delivery to the group stops. Existing leases are unaffected. This replaces any earlier pause of
/// the group.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/pause", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group")),
    request_body = PauseFor,
    responses((status = 200, description = "The pause", body = Controlled))
)]
pub(crate) async fn pause_group(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    JsonBody(PauseFor { for_ms }): JsonBody<PauseFor>,
) -> Result<Json<Controlled>, Problem> {
    control(&session, Target::group(queue, group)?, Change::Pause(wire::PauseFor { for_ms })).await
}

/// Resume a group
///
/// Resuming a group that is not paused succeeds.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/resume", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group")),
    request_body = Nothing,
    responses((status = 200, description = "The pauses that remain, as notes", body = Controlled))
)]
pub(crate) async fn resume_group(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    NoBody: NoBody,
) -> Result<Json<Controlled>, Problem> {
    control(&session, Target::group(queue, group)?, Change::Resume(true)).await
}
