//! /api/v1/queues/{queue}/groups/{group}/messages: the messages that are in flight or retrying, and
//! retrying, rejecting or dropping them.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use qwerq_json::{Message, MessageState, Retried, RetryingKinds, non_empty};
use qwerq_proto::{ErrorCode, op, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{NoBody, Nothing, Path, Query, RawBody, Session, limit, parse};
use crate::problem::Problem;

use super::message::decode_all;
use super::pauses::one_group;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    let reading = OpenApiRouter::new().routes(routes!(list_messages)).routes(routes!(show_message));
    reading
        .routes(routes!(retrying_by_error))
        .routes(routes!(retry_all_messages))
        .routes(routes!(retry_message))
        .routes(routes!(reject_message))
        .routes(routes!(drop_message))
}

/// Filters and pagination for a group's messages.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct StatesQuery {
    /// `in-flight`, `retrying` or `snoozed`. Default: all three.
    #[param(pattern = "^(in-flight|retrying|snoozed)?$")]
    state: Option<String>,
    /// The `next` cursor of the previous page.
    after: Option<String>,
    /// The page size: 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// One message of one group.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct MessagePath {
    /// The queue.
    queue: String,
    /// The group.
    group: String,
    /// The position of the message.
    seq: u64,
}

impl MessagePath {
    fn into_wire(self) -> Result<wire::MessageName, Problem> {
        Ok(wire::MessageName {
            queue: self.queue,
            group: one_group(self.group)?,
            seq: Some(self.seq),
            ..wire::MessageName::default()
        })
    }
}

/// Messages of a group, ordered by position.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MessageStates {
    messages: Vec<MessageState>,
    /// If set, there are more. Pass it as `after` to get the next page.
    next: Option<String>,
}

/// List the messages that are in flight or retrying
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups/{group}/messages", tag = "groups",
    params(("queue" = String, Path, description = "The queue"), ("group" = String, Path, description = "The group"), StatesQuery),
    responses((status = 200, description = "Messages that the group has received and not settled", body = MessageStates))
)]
pub(crate) async fn list_messages(
    Session(session): Session,
    Path((queue, group)): Path<(String, String)>,
    Query(query): Query<StatesQuery>,
) -> Result<Json<MessageStates>, Problem> {
    let max = u32::try_from(limit(query.limit, 100, 1_000)?).expect("1,000 at most");
    let state = query.state.unwrap_or_default();
    let after = query.after.unwrap_or_default();
    let list = wire::MessageList { queue, group: one_group(group)?, state, after, max };
    let page = session.ask(op::MessageList, &list).await?;
    Ok(Json(MessageStates {
        messages: page.states.into_iter().map(MessageState::from).collect(),
        next: non_empty(page.next),
    }))
}

/// A message with its payload, and its state in a group.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct MessageInGroup {
    #[serde(flatten)]
    state: MessageState,
    message: Message,
}

/// Show a message with its failed attempts
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups/{group}/messages/{seq}", tag = "groups", params(MessagePath),
    responses((status = 200, description = "The message, and its state in the group", body = MessageInGroup))
)]
pub(crate) async fn show_message(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(path): Path<MessagePath>,
) -> Result<Json<MessageInGroup>, Problem> {
    let name = path.into_wire()?;
    let mut info = session.ask(op::MessageGet, &name).await?;
    let message =
        decode_all(&session, &state.contracts, &name.queue, info.message.as_slice()).await.pop();
    let stack = info.stacks.remove(&name.group);
    let state = info.states.pop().map(|state| MessageState { stack, ..state.into() });
    let found = message.zip(state).map(|(message, state)| Json(MessageInGroup { state, message }));
    found.ok_or_else(|| {
        Problem::new(ErrorCode::Internal, "the broker's reply does not contain the message")
    })
}

/// One group of a queue.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct GroupPath {
    /// The queue.
    queue: String,
    /// The group.
    group: String,
}

impl GroupPath {
    fn into_wire(self) -> Result<wire::RetryingMessages, Problem> {
        Ok(wire::RetryingMessages { queue: self.queue, group: one_group(self.group)? })
    }
}

/// Count the retrying messages by error
///
/// A message counts with its last error, also while its next attempt runs. Snoozed messages are
/// left out.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/groups/{group}/messages/by-error", tag = "groups", params(GroupPath),
    responses((status = 200, description = "Their kinds, the most frequent first", body = RetryingKinds))
)]
pub(crate) async fn retrying_by_error(
    Session(session): Session,
    Path(path): Path<GroupPath>,
) -> Result<Json<RetryingKinds>, Problem> {
    Ok(Json(session.ask(op::RetryingByError, &path.into_wire()?).await?.into()))
}

/// Retry all messages that are in backoff
///
/// Each of them becomes due once. Snoozed messages and running attempts are not affected, and
/// ordering keys, pauses and limits still apply.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/messages/retry", tag = "groups", params(GroupPath),
    request_body = Nothing, responses((status = 200, description = "Their next attempts are due", body = Retried))
)]
pub(crate) async fn retry_all_messages(
    Session(session): Session,
    Path(path): Path<GroupPath>,
    NoBody: NoBody,
) -> Result<Json<Retried>, Problem> {
    let wire::MessagesRetried { retried } =
        session.ask(op::MessagesRetry, &path.into_wire()?).await?;
    Ok(Json(Retried { retried }))
}

/// Retry a message now
///
/// A running attempt is ended and counts as an attempt. The message stays first in line for its
/// ordering key.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/messages/{seq}/retry", tag = "groups", params(MessagePath),
    request_body = Nothing, responses((status = 204, description = "Its next attempt is due"))
)]
pub(crate) async fn retry_message(
    Session(session): Session,
    Path(path): Path<MessagePath>,
    NoBody: NoBody,
) -> Result<StatusCode, Problem> {
    session.ask(op::MessageRetry, &path.into_wire()?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Why an operator rejects a message.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RejectReason {
    /// The error text to store in the dead letter.
    #[schema(example = "the customer was deleted")]
    reason: Option<String>,
}

/// Reject a message: make it a dead letter
///
/// It affects only this group, and applies regardless of the queue's `on_failure`. The body may be
/// empty.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/messages/{seq}/reject", tag = "groups", params(MessagePath),
    request_body = RejectReason, responses((status = 204, description = "The message is a dead letter"))
)]
pub(crate) async fn reject_message(
    Session(session): Session,
    Path(path): Path<MessagePath>,
    RawBody(body): RawBody,
) -> Result<StatusCode, Problem> {
    let RejectReason { reason } =
        if body.is_empty() { RejectReason::default() } else { parse(&body)? };
    session
        .ask(
            op::MessageReject,
            &wire::MessageName { reason: reason.unwrap_or_default(), ..path.into_wire()? },
        )
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Drop a message: settle it without handling it
///
/// It affects only this group. Once all groups of a queue have settled a message, it cannot be
/// recovered.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/groups/{group}/messages/{seq}/drop", tag = "groups", params(MessagePath),
    request_body = Nothing, responses((status = 204, description = "The message is settled"))
)]
pub(crate) async fn drop_message(
    Session(session): Session,
    Path(path): Path<MessagePath>,
    NoBody: NoBody,
) -> Result<StatusCode, Problem> {
    session.ask(op::MessageDrop, &path.into_wire()?).await?;
    Ok(StatusCode::NO_CONTENT)
}
