//! /api/v1/consumers and /api/v1/connections: the connected clients, and the messages that they
//! hold.

use std::sync::Arc;

use axum::extract::State;
use axum::{Extension, Json};
use qwerq_broker::front_end::{Caller, ConsumerInfo, Role};
use qwerq_broker::timestamp;
use qwerq_broker::token::Right;
use qwerq_proto::{ErrorCode, wire};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::Query;
use crate::problem::Problem;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(consumers)).routes(routes!(connections))
}

/// A consumer, a reader of a stream, or a responder.
#[derive(Debug, Serialize, ToSchema)]
#[allow(missing_docs, reason = "a comment on a field becomes part of the OpenAPI document")]
pub struct Consumer {
    /// The id of its connection, as in `/api/v1/connections`.
    pub session: u64,
    /// The name of the client.
    pub client: String,
    /// Its subscription number on that connection. Null for a waiting fetch.
    pub subscription: Option<u32>,
    pub queue: String,
    /// Null for a reader without a group, and for a responder.
    pub group: Option<String>,
    /// `consume`, `fetch`, `read` or `serve`.
    #[schema(example = "consume")]
    pub role: &'static str,
    /// Maximum number of messages that it may hold. For a reader, its remaining credit.
    pub prefetch: u32,
    pub prefetch_bytes: u64,
    /// The number of messages that it handles concurrently. Null for readers and responders.
    pub concurrency: Option<u32>,
    /// Consumers of one connection with the same id share a concurrency limit, as the job types of
    /// a router's worker do. Null if it shares none.
    pub shared_limit_id: Option<u32>,
    /// The number of messages that those consumers handle concurrently in total.
    pub shared_limit: Option<u32>,
    /// Messages, or calls, that it holds.
    pub in_flight: u64,
    /// Whether one of its leases expired. If so, it gets no messages until its connection sends a
    /// frame.
    pub silent: bool,
    /// The mean time from delivery to settlement of its recent messages. Null before its first
    /// settlement.
    pub settlement_ms: Option<u64>,
    /// The estimated handler time per message: `settlement_ms` without the wait in the prefetch
    /// buffer.
    pub handler_ms: Option<u64>,
}

impl From<ConsumerInfo> for Consumer {
    fn from(info: ConsumerInfo) -> Consumer {
        let role = match (&info.group, info.subscription) {
            (None, _) => "read",
            (Some(_), None) => "fetch",
            (Some(_), Some(_)) => "consume",
        };
        Consumer {
            session: info.session.0,
            client: info.client,
            subscription: info.subscription,
            queue: info.queue,
            role,
            prefetch: info.prefetch,
            prefetch_bytes: info.prefetch_bytes,
            concurrency: info.group.is_some().then_some(info.concurrency),
            shared_limit_id: info.shared_limit.map(|limit| limit.id),
            shared_limit: info.shared_limit.map(|limit| limit.slots),
            in_flight: info.in_flight.into(),
            silent: info.silent,
            settlement_ms: info.settlement_ms,
            handler_ms: info.handler_ms,
            group: info.group,
        }
    }
}

/// All consumers, readers and responders.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Consumers {
    consumers: Vec<Consumer>,
}

/// Filters for the list of consumers.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ConsumersQuery {
    /// Only consumers of this queue.
    queue: Option<String>,
}

/// List consumers, readers and responders
#[utoipa::path(
    get, path = "/api/v1/consumers", tag = "operation", params(ConsumersQuery),
    responses((status = 200, description = "Consumers by connection, then responders", body = Consumers))
)]
pub(crate) async fn consumers(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
    Query(query): Query<ConsumersQuery>,
) -> Result<Json<Consumers>, Problem> {
    // Only the leader has consumers, so a follower's empty list would be misleading.
    if let Some(status) = state.broker.cluster_status().filter(|status| status.role != Role::Leader)
    {
        return Err(status.not_leader().into());
    }
    Ok(Json(Consumers { consumers: all(&state, &caller, query.queue.as_deref()).await? }))
}

/// Consumers and responders of the queues that `caller` may see, or of one of them.
pub async fn all(
    state: &HttpState,
    caller: &Caller,
    queue: Option<&str>,
) -> Result<Vec<Consumer>, Problem> {
    let found = state.broker.consumers(caller, queue).await;
    let found =
        found.ok_or_else(|| Problem::new(ErrorCode::Draining, "the broker is shutting down"))?;
    let connections = state.broker.connections();
    let client = |session| {
        connections
            .iter()
            .find(|known| known.session == session)
            .map_or_else(String::new, |known| known.client.clone())
    };
    let responders = state.broker.responders().into_iter().filter(|(_, of, ..)| {
        caller.principal.may(Right::Check, of) && queue.is_none_or(|queue| queue == of)
    });
    let responder = |(key, queue, bounds, calls): (
        qwerq_core::SubscriptionKey,
        String,
        qwerq_core::dispatch::Bounds,
        usize,
    )| Consumer {
        session: key.session.0,
        client: client(key.session),
        subscription: u32::try_from(key.number).ok(),
        queue,
        group: None,
        role: "serve",
        prefetch: bounds.messages,
        prefetch_bytes: bounds.bytes,
        concurrency: None,
        shared_limit_id: None,
        shared_limit: None,
        in_flight: calls as u64,
        silent: false,
        settlement_ms: None,
        handler_ms: None,
    };
    Ok(found.into_iter().map(Consumer::from).chain(responders.map(responder)).collect())
}

/// A client's connection.
#[derive(Debug, Serialize, ToSchema)]
#[allow(missing_docs, reason = "a comment on a field becomes part of the OpenAPI document")]
pub struct Connection {
    /// The connection's id, which is unique within this broker process.
    pub session: u64,
    /// The address and port of the client.
    #[schema(example = "127.0.0.1:53412")]
    pub peer: String,
    /// The name of the client.
    pub client: String,
    #[schema(format = DateTime)]
    pub connected_at: String,
    /// The number of its subscriptions, fetches and responders.
    pub consumers: usize,
    /// Messages and calls that it holds.
    pub in_flight: u64,
}

/// Every client's connection.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Connections {
    connections: Vec<Connection>,
}

/// List connections
///
/// HTTP connections are not listed. Requires the `admin` permission.
#[utoipa::path(
    get, path = "/api/v1/connections", tag = "operation",
    responses((status = 200, description = "Connections, oldest first", body = Connections))
)]
pub(crate) async fn connections(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
) -> Result<Json<Connections>, Problem> {
    let consumers = all(&state, &caller, None).await?;
    Ok(Json(Connections { connections: connected(&state, &caller, &consumers)? }))
}

/// Returns the connections, oldest first. `consumers` must cover all queues.
///
/// # Errors
/// Returns `forbidden` unless the caller is an admin, because the list shows the clients of all
/// queues.
pub fn connected(
    state: &HttpState,
    caller: &Caller,
    consumers: &[Consumer],
) -> Result<Vec<Connection>, wire::Error> {
    state.broker.demand(caller, "connection.list", Right::Admin, "")?;
    let mut of_session = std::collections::BTreeMap::<u64, (usize, u64)>::new();
    for consumer in consumers {
        let (count, in_flight) = of_session.entry(consumer.session).or_default();
        *count += 1;
        *in_flight += consumer.in_flight;
    }

    let connection = |info: qwerq_broker::front_end::ConnectionInfo| {
        let (consumers, in_flight) = of_session.get(&info.session.0).copied().unwrap_or_default();
        let since = info.since.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Connection {
            session: info.session.0,
            peer: info.peer,
            client: info.client,
            connected_at: timestamp::format_ms(
                u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            ),
            consumers,
            in_flight,
        }
    };
    Ok(state.broker.connections().into_iter().map(connection).collect())
}
