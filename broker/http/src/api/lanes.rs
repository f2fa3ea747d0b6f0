//! /api/v1/queues/{queue}/lanes: lists the largest lanes, and sets per-lane overrides and pauses.
//!
//! The lane name is passed in the body, because a path segment cannot be empty or `..`.

use axum::Json;
use qwerq_json::{Lane, non_empty};
use qwerq_proto::wire::control::Change;
use qwerq_proto::{op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Query, Session, limit};
use crate::problem::Problem;

use super::own_options::LaneOptions;
use super::pauses::{Controlled, Target, control, one_group};

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(list, update))
        .routes(routes!(pause))
        .routes(routes!(resume))
}

/// The largest lanes, and all with an exception or a pause.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Lanes {
    lanes: Vec<Lane>,
    /// How many lanes have messages, an exception or a pause.
    total: u64,
    /// The group that the counts apply to: the requested one, or the queue's only group. Null for
    /// all groups.
    group: Option<String>,
    /// Human-readable notes about settings that the list does not show.
    notes: Vec<String>,
}

/// Filters for the list of lanes.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct LaneQuery {
    /// Count only this group's messages. Defaults to all groups.
    group: Option<String>,
    /// How many of the largest lanes to return: 20 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// List the largest lanes of a queue
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/lanes", tag = "lanes", params(("queue" = String, Path, description = "The queue"), LaneQuery),
    responses((status = 200, description = "Lanes, the largest first", body = Lanes))
)]
pub(crate) async fn list(
    Session(session): Session,
    Path(queue): Path<String>,
    Query(query): Query<LaneQuery>,
) -> Result<Json<Lanes>, Problem> {
    let limit = u32::try_from(limit(query.limit, 20, 1_000)?).expect("the limit is small");
    let request = wire::LaneList { queue, group: query.group.unwrap_or_default(), limit };
    let wire::Lanes { lanes, total, group, notes } = session.ask(op::LaneList, &request).await?;
    Ok(Json(Lanes {
        lanes: lanes.into_iter().map(Lane::from).collect(),
        total,
        group: non_empty(group),
        notes,
    }))
}

/// The limits of one lane.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LaneUpdate {
    /// The name of the lane, or an empty string for the unnamed lane.
    #[schema(example = "acme")]
    lane: String,
    /// Apply only to this group. Defaults to all groups.
    group: Option<String>,
    options: LaneOptions,
}

/// The pause of one lane.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LanePause {
    /// The name of the lane, or an empty string for the unnamed lane.
    #[schema(example = "acme")]
    lane: String,
    /// Apply only to this group. Defaults to all groups.
    group: Option<String>,
    /// The duration of the pause. If omitted, it lasts until it is resumed.
    #[schema(minimum = 1, example = 3_600_000)]
    for_ms: Option<u64>,
}

/// The lane to resume.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LaneResume {
    /// The name of the lane, or an empty string for the unnamed lane.
    #[schema(example = "acme")]
    lane: String,
    /// The group that the pause was set for.
    group: Option<String>,
}

fn target(queue: String, group: Option<String>, lane: String) -> Result<Target, Problem> {
    Ok(Target {
        queue,
        group: group.map(one_group).transpose()?.unwrap_or_default(),
        lane: Some(lane),
    })
}

/// Override the limits of one lane
#[utoipa::path(
    patch, path = "/api/v1/queues/{queue}/lanes", tag = "lanes", params(("queue" = String, Path, description = "The queue")),
    request_body = LaneUpdate,
    responses((status = 200, description = "Updated", body = Controlled))
)]
pub(crate) async fn update(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(LaneUpdate { lane, group, options }): JsonBody<LaneUpdate>,
) -> Result<Json<Controlled>, Problem> {
    control(&session, target(queue, group, lane)?, Change::Update(options.0)).await
}

/// Pause a lane
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/lanes/pause", tag = "lanes", params(("queue" = String, Path, description = "The queue")),
    request_body = LanePause,
    responses((status = 200, description = "The pause", body = Controlled))
)]
pub(crate) async fn pause(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(LanePause { lane, group, for_ms }): JsonBody<LanePause>,
) -> Result<Json<Controlled>, Problem> {
    control(&session, target(queue, group, lane)?, Change::Pause(wire::PauseFor { for_ms })).await
}

/// Resume a lane
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/lanes/resume", tag = "lanes", params(("queue" = String, Path, description = "The queue")),
    request_body = LaneResume,
    responses((status = 200, description = "The pauses that remain, as notes", body = Controlled))
)]
pub(crate) async fn resume(
    Session(session): Session,
    Path(queue): Path<String>,
    JsonBody(LaneResume { lane, group }): JsonBody<LaneResume>,
) -> Result<Json<Controlled>, Problem> {
    control(&session, target(queue, group, lane)?, Change::Resume(true)).await
}
