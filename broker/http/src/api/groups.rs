//! /api/v1/queues/{queue}/groups: consumer groups, their progress and how to move them.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_json::{Group, GroupEffect, Harm};
use qwerq_proto::wire::control::Change;
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, Path, Query, Session};
use crate::problem::Problem;

use super::own_options::GroupOptions;
use super::pauses::one_group;
use super::queues::ForceQuery;
use super::{searched, start_at};

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    let groups =
        OpenApiRouter::new().routes(routes!(list)).routes(routes!(info, create, update, delete));
    groups.routes(routes!(seek)).routes(routes!(preview)).routes(routes!(commit))
}

/// The groups of a queue.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Groups {
    groups: Vec<Group>,
}

/// The new position of a group.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SeekTo {
    /// `beginning`, `end`, `offset=N` or `time=2026-12-01T11:48:03Z`.
    #[schema(example = "beginning")]
    from: String,
}

/// The settings of a new group.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewGroup {
    /// The start position: `beginning` (the default), `end`, `offset=N` or
    /// `time=2026-12-01T11:48:03Z`.
    #[schema(example = "beginning")]
    from: Option<String>,
    /// The group's option overrides, which apply from its first delivery.
    options: Option<GroupOptions>,
    /// A CEL expression. The group receives only messages whose payload matches it, and the others
    /// are settled for it.
    #[serde(rename = "where")]
    #[schema(example = "customer.region == \"EU\"")]
    filter: Option<String>,
}

/// The offset that a group commits.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Commit {
    /// Settle all messages up to and including this offset.
    offset: u64,
}

async fn groups_of(session: &LocalSession, name: String) -> Result<Vec<Group>, Problem> {
    let request = wire::QueueName { name };
    let queue = session.ask(op::QueueInfo, &request).await?;
    Ok(Group::all(&queue, &session.ask(op::ControlsGet, &request).await?))
}

async fn group_of(
    session: &LocalSession,
    queue: String,
    group: &str,
) -> Result<Json<Group>, Problem> {
    let found =
        groups_of(session, queue.clone()).await?.into_iter().find(|known| known.name == group);
    found.map(Json).ok_or_else(|| {
        Problem::from(
            ErrorCode::GroupNotFound.with(format!("queue `{queue}` has no group `{group}`")),
        )
        .detail("queue", &queue)
        .detail("group", group)
    })
}

/// List the groups of a queue
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups", tag = "groups", params(("queue" = String, Path, description = "Name of the queue")),
    responses((status = 200, description = "Groups, by name", body = Groups))
)]
pub(crate) async fn list(
    Session(session): Session,
    Path(queue): Path<String>,
) -> Result<Json<Groups>, Problem> {
    let groups = groups_of(&session, queue).await?;
    Ok(Json(Groups { groups }))
}

/// Get a group
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups/{group}", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group")),
    responses((status = 200, description = "The group", body = Group))
)]
pub(crate) async fn info(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
) -> Result<Json<Group>, Problem> {
    group_of(&session, queue, &group).await
}

/// Create a group
///
/// A group is also created by its first consumer. Creating it in advance ensures that it misses no
/// messages.
#[utoipa::path(
    put, path = "/api/v1/queues/{queue}/groups/{group}", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group"), ForceQuery),
    request_body = NewGroup,
    responses((status = 200, description = "The group", body = Group))
)]
pub(crate) async fn create(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    Query(ForceQuery { force }): Query<ForceQuery>,
    JsonBody(new): JsonBody<NewGroup>,
) -> Result<Json<Group>, Problem> {
    let start_at = new.from.as_deref().map(start_at::parse).transpose()?;
    let mut changes = new.options.map(|options| options.0);
    if new.filter.is_some()
        && changes.get_or_insert_default().filter.replace(searched::filter(new.filter)?).is_some()
    {
        return Err(Problem::new(
            ErrorCode::InvalidArgument,
            "`where` is set twice; remove it from `options`",
        ));
    }

    let mut notes = Vec::new();
    if let Some(changes) = changes {
        let change = Some(Change::Update(changes));
        let create_at = Some(start_at.unwrap_or_default());
        let request = wire::Control {
            queue: queue.clone(),
            group: group.clone(),
            change,
            create_at,
            refuses_harm: !force,
            ..wire::Control::default()
        };
        let reply = session.ask(op::Control, &request).await?;
        notes = reply.notes;
    } else {
        let request = wire::GroupRequest { queue: queue.clone(), group: group.clone(), start_at };
        session.ask(op::GroupCreate, &request).await?;
    }
    group_of(&session, queue, &group).await.map(|Json(group)| Json(Group { notes, ..group }))
}

/// Change a group's option overrides or filter
///
/// Omitted options are unchanged. `inherit` resets an option to the queue's value.
#[utoipa::path(
    patch, path = "/api/v1/queues/{queue}/groups/{group}", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group"), ForceQuery),
    request_body = GroupOptions,
    responses((status = 200, description = "The group", body = Group))
)]
pub(crate) async fn update(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    Query(ForceQuery { force }): Query<ForceQuery>,
    JsonBody(options): JsonBody<GroupOptions>,
) -> Result<Json<Group>, Problem> {
    let request = wire::Control {
        queue: queue.clone(),
        group: one_group(group.clone())?,
        change: Some(Change::Update(options.0)),
        refuses_harm: !force,
        ..wire::Control::default()
    };
    let reply = session.ask(op::Control, &request).await?;
    group_of(&session, queue, &group)
        .await
        .map(|Json(group)| Json(Group { notes: reply.notes, ..group }))
}

/// Delete a group
#[utoipa::path(
    delete, path = "/api/v1/queues/{queue}/groups/{group}", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group")),
    responses((status = 204, description = "Deleted", headers(
        ("qwerq-dropped" = u64, description = "Messages that the group had not settled"),
        ("qwerq-removed" = u64, description = "Messages that have left the queue, because no \
            group waits for them any more"),
    )))
)]
pub(crate) async fn delete(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let request = wire::GroupRequest { queue, group, start_at: None };
    let done = session.ask(op::GroupDelete, &request).await?;
    Ok((
        StatusCode::NO_CONTENT,
        [("qwerq-dropped", done.dropped()), ("qwerq-removed", done.removed())],
    )
        .into_response())
}

/// The change to preview.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct PreviewQuery {
    /// A seek to `beginning`, `end`, `offset=N` or `time=2026-12-01T11:48:03Z`. Without it or
    /// `where`, the deletion of the group is previewed.
    #[param(example = "end")]
    from: Option<String>,
    /// A new filter, instead of a seek. `dropped` counts the group's messages that it does not
    /// match, and `removed` those that would become dead letters.
    #[serde(rename = "where")]
    filter: Option<String>,
}

/// Preview a seek, a new filter or the deletion of a group
///
/// Returns the numbers of affected messages, without changing anything.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups/{group}/preview", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group"), PreviewQuery),
    responses((status = 200, description = "The counts", body = GroupEffect))
)]
pub(crate) async fn preview(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    Query(query): Query<PreviewQuery>,
) -> Result<Json<GroupEffect>, Problem> {
    let start_at = query.from.as_deref().map(start_at::parse).transpose()?;
    if query.filter.is_some() {
        if start_at.is_some() {
            return Err(Problem::new(
                ErrorCode::InvalidArgument,
                "`from` and `where` are separate changes; preview one at a time",
            ));
        }

        let update = Some(wire::OptionChanges {
            filter: Some(searched::filter(query.filter)?),
            ..wire::OptionChanges::default()
        });
        let groups = vec![wire::GroupUpdate { group, update, create_at: None }];
        let request = wire::ChangePreview { queue, groups, options: None };
        let effect = session.ask(op::ChangePreview, &request).await?;
        return Ok(Json(GroupEffect {
            dropped: effect.losses.iter().map(|loss| loss.filtered).sum(),
            removed: effect.unmatched,
            repeated: 0,
            harms: effect.harms.into_iter().map(|it| Harm::new(it, &request.queue)).collect(),
            notes: Vec::new(),
        }));
    }

    let done =
        session.ask(op::GroupPreview, &wire::GroupRequest { queue, group, start_at }).await?;
    Ok(Json(done.into()))
}

/// Seek: move a group to another position
///
/// Its leases end, and its attempts and blocked ordering keys are reset.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/seek", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "Name of the group")),
    request_body = SeekTo,
    responses((status = 200, description = "The group", body = Group))
)]
pub(crate) async fn seek(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    JsonBody(to): JsonBody<SeekTo>,
) -> Result<Json<Group>, Problem> {
    let start_at = Some(start_at::parse(&to.from)?);
    let request = wire::GroupRequest { queue: queue.clone(), group: group.clone(), start_at };
    let mut effect = GroupEffect::from(session.ask(op::Seek, &request).await?);
    let notes = std::mem::take(&mut effect.notes);
    let Json(group) = group_of(&session, queue, &group).await?;
    Ok(Json(Group { effect: Some(effect), notes, ..group }))
}

/// Settle everything up to an offset
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/commit", tag = "groups",
    params(("queue" = String, Path, description = "The stream"), ("group" = String, Path, description = "Name of the group")),
    request_body = Commit,
    responses((status = 200, description = "The group", body = Group))
)]
pub(crate) async fn commit(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    JsonBody(commit): JsonBody<Commit>,
) -> Result<Json<Group>, Problem> {
    // The response includes the group, so check the `look` permission before changing anything.
    session.demand(Opcode::CommitOffset, Right::Look, &queue)?;
    let request =
        wire::CommitOffset { queue: queue.clone(), group: group.clone(), offset: commit.offset };
    session.ask(op::CommitOffset, &request).await?;
    group_of(&session, queue, &group).await
}
