//! /api/v1/find: finds messages by id or value across all queues and states. Also reports the
//! status of a single message.

use axum::extract::State;
use axum::{Extension, Json};
use qwerq_broker::token::Right;
use qwerq_json::{Findings, MessageStatus, TrackedMessage, non_empty};
use qwerq_proto::{ErrorCode, FIND_VALUE_BYTES_MAX, op, wire};
use qwerq_web::peer::Peer;
use qwerq_web::stored_types::StoredTypes;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{Path, Query, Session, limit};
use crate::problem::Problem;

use super::message::{decode_tracked, parse_id};

/// Maximum number of queues that one request searches.
const QUEUES_MAX: u32 = 1_000;

/// A request searches no further queues once it has found this many messages, or this many bytes of
/// payloads and results.
const FOUND_MAX: usize = 1_000;
const FOUND_BYTES_MAX: usize = 8 << 20;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(find_messages)).routes(routes!(message_status))
}

/// The search parameters.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(crate) struct FindQuery {
    /// A message id, the exact value of a queue's `find_by` field, or else an ordering key.
    #[param(example = "4711", min_length = 1, max_length = 1024)]
    value: String,
    /// Search only this queue. Defaults to all queues that the token may view.
    queue: Option<String>,
    /// The `next` cursor of the previous page.
    after: Option<String>,
    /// Maximum number of messages per queue, keeping the newest: 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// The results of a search.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FoundMessages {
    /// One entry per message and group, oldest first.
    messages: Vec<TrackedMessage>,
    /// Human-readable notes. If nothing was found, they explain how far back the records reach, or
    /// how to enable them.
    notes: Vec<String>,
    /// If set, there are more queues. Pass it as `after` to get the next page.
    next: Option<String>,
}

/// Find messages in all queues and every state
#[utoipa::path(
    get, path = "/api/v1/find", tag = "messages", params(FindQuery),
    responses((status = 200, description = "The messages, also dead letters and finished ones", body = FoundMessages))
)]
pub(crate) async fn find_messages(
    State(state): State<HttpState>,
    Session(session): Session,
    peer: Option<Extension<Peer>>,
    Query(query): Query<FindQuery>,
) -> Result<Json<FoundMessages>, Problem> {
    let max = u32::try_from(limit(query.limit, 100, 1_000)?).expect("1,000 at most");
    if !(1..=FIND_VALUE_BYTES_MAX).contains(&query.value.len()) {
        let text =
            format!("value must have 1 to {FIND_VALUE_BYTES_MAX} bytes, got {}", query.value.len());
        return Err(Problem::new(ErrorCode::InvalidArgument, text));
    }

    let after = query.after.unwrap_or_default();
    let (queues, mut next) = if let Some(name) = query.queue {
        (vec![session.ask(op::QueueInfo, &wire::QueueName { name }).await?], None)
    } else {
        let list = wire::QueueList {
            after: after.clone(),
            limit: QUEUES_MAX,
            ..wire::QueueList::default()
        };
        let mut listed = session.ask(op::QueueList, &list).await?;
        listed.queues.retain(|queue| session.caller().principal.may(Right::Look, &queue.name));
        (listed.queues, non_empty(listed.next))
    };
    let mut findings = Findings::default();
    let mut bytes = 0;
    for (at, queue) in queues.iter().enumerate() {
        // A queue sorts before its dead letter queue, so it may have been on an earlier page.
        if !Findings::searches(&queue.name, |source| {
            *source <= *after || queues.iter().any(|listed| listed.name == source)
        }) {
            continue;
        }

        if findings.count() >= FOUND_MAX || bytes >= FOUND_BYTES_MAX {
            next = Some(queues[at - 1].name.clone());
            break;
        }
        let find = wire::Find { queue: queue.name.clone(), value: query.value.clone(), max };
        match Peer::while_there(peer.as_deref(), session.ask(op::Find, &find)).await? {
            Ok(found) => {
                bytes += found.messages.iter().map(size).sum::<usize>();
                findings.add(queue, found);
            }
            // The queue was deleted in the meantime.
            Err(error) if error.known_code() == Some(ErrorCode::QueueNotFound) => {}
            Err(error) => return Err(error.into()),
        }
    }

    let (found, notes) = findings.end();
    let mut messages = Vec::with_capacity(found.len());
    for (queue, tracked) in &found {
        messages.push(decode_tracked(&session, &state.contracts, queue, tracked).await);
    }
    Ok(Json(FoundMessages { messages, notes, next }))
}

fn size(tracked: &wire::Tracked) -> usize {
    tracked.message.as_ref().map_or(0, |message| message.payload.len()) + tracked.result().len()
}

/// The group whose view of the message is returned.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct MessageStatusQuery {
    /// The consumer group. Default: `default` if the queue has that group, or else its oldest
    /// group.
    group: Option<String>,
}

/// Get the status of a message
///
/// Returns its state, attempt and progress, and its result or error. If several messages have the
/// id, it describes the newest. A token with only the `publish` permission gets no result and no
/// error.
#[utoipa::path(
    get, path = "/api/v1/queues/{queue}/messages/{message}/status", tag = "messages",
    params(
        ("queue" = String, Path, description = "Name of the queue"),
        ("message" = String, Path, description = "The id of the message", example = "01KBCS6XTW0000000000000001"),
        MessageStatusQuery,
    ),
    responses((status = 200, description = "The status; its state may be `unknown`", body = MessageStatus))
)]
pub(crate) async fn message_status(
    State(state): State<HttpState>,
    Session(session): Session,
    peer: Option<Extension<Peer>>,
    Path((queue, id)): Path<(String, String)>,
    Query(query): Query<MessageStatusQuery>,
) -> Result<Json<MessageStatus>, Problem> {
    let request = wire::MessageStatus {
        queue,
        id: parse_id(&id)?,
        group: query.group.unwrap_or_default(),
        ..wire::MessageStatus::default()
    };
    let status =
        Peer::while_there(peer.as_deref(), session.ask(op::MessageStatus, &request)).await??;
    let version = status.result_version;
    let result_type = StoredTypes::default()
        .of_answer(&state.contracts, &session, &request.queue, version, status.result())
        .await;
    Ok(Json(MessageStatus::new(status, result_type.as_ref())))
}
