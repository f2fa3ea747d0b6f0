//! Fetching and settling messages. The lease of a fetched message does not depend on the
//! connection. It lasts until its timeout, and any client that has its id can settle it.

use axum::Json;
use axum::extract::{FromRequest, FromRequestParts, Request, State};
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_json::{Message, ProblemBody};
use qwerq_proto::op::Operation;
use qwerq_proto::{ErrorCode, Opcode, excerpt, op, wire};
use qwerq_web::peer::Peer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{JsonBody, QueueName, Sender, user_agent};
use crate::problem::Problem;

use super::declared;
use super::message::{self, ResponseFormat, decode_as};
use super::result::NewResult;
use super::start_at;

/// Maximum wait time of a fetch.
const WAIT_MS_MAX: u64 = 60_000;

pub(super) fn routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new()
        .routes(routes!(ack))
        .routes(routes!(nack))
        .routes(routes!(reject))
        .routes(routes!(release))
        .routes(routes!(extend))
}

/// The routes that may wait for a message.
pub(super) fn long_poll_routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(fetch))
}

/// The parameters of a fetch.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct FetchRequest {
    /// The consumer group, which defaults to `default` on a queue. It is created if it does not
    /// exist, unless the queue's option `groups` is `declared`.
    group: String,
    /// Maximum number of messages to return. Default: 1.
    #[schema(minimum = 1, maximum = 1000)]
    max: Option<u32>,
    /// How long to wait for the first message: 0 by default, and at most 60 s.
    #[schema(maximum = 60000)]
    wait_ms: u64,
    /// How long the leases last. Default: the queue's visibility timeout.
    visibility_timeout_ms: u64,
    /// The start position of a new group: `beginning`, `end`, `offset=N` or
    /// `time=2026-12-01T11:48:03Z`. Ignored if the group exists.
    #[schema(example = "beginning")]
    from: Option<String>,
    /// The fingerprint of the contract version that the worker was written for. The broker then
    /// withholds messages that this version would misread, and a `body` has its field names.
    contract: Option<String>,
    /// The fields that the worker reads, such as `lines.article`. Default: all.
    reads: Option<Vec<String>>,
    /// The name of the worker's service. Default: the User-Agent.
    client: String,
    /// The version of that service.
    client_version: String,
}

/// Deliveries.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct FetchAnswer {
    /// Empty if none arrived within the wait.
    messages: Vec<Message>,
}

/// Fetch messages
///
/// Each message has a lease, which `ack`, `nack`, `reject` or `release` settles, and `extend`
/// renews. With Accept application/x-protobuf or application/octet-stream, the response is one raw
/// payload, with the other fields in the header `qwerq-message`.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/fetch", tag = "messages",
    params(("queue" = String, Path, description = "The queue, which is created if it does not exist, unless the request has a `contract`")), request_body = FetchRequest,
    responses(
        (status = 200, description = "Deliveries", content(
            (FetchAnswer = "application/json"), (Vec<u8> = "application/x-protobuf"), (Vec<u8> = "application/octet-stream"),
        ), headers(("qwerq-message" = String, description = "With a raw payload: the other fields of the message, in JSON"))),
        (status = 204, description = "A raw payload was requested, and there is no message"),
    )
)]
pub(crate) async fn fetch(
    State(state): State<HttpState>,
    sender: Sender,
    QueueName(queue): QueueName,
    headers: HeaderMap,
    JsonBody(request): JsonBody<FetchRequest>,
) -> Result<Response, Problem> {
    const MAX: u32 = 1_000;
    let format = ResponseFormat::of(&headers);
    if request.wait_ms > WAIT_MS_MAX {
        return Err(Problem::new(
            ErrorCode::InvalidArgument,
            format!("wait_ms is {}, but the maximum is {WAIT_MS_MAX}", request.wait_ms),
        ));
    }

    let max = request.max.unwrap_or(1);
    if max == 0 || max > MAX || (format == ResponseFormat::Raw && max > 1) {
        let text = format!("max is {max}, but must be 1 to {MAX} for JSON, or 1 for a raw payload");
        return Err(Problem::new(ErrorCode::InvalidArgument, text));
    }

    let client = declared::client(&request.client, &request.client_version, &headers);
    let session = sender.session(&state, client);
    let fetch = wire::Fetch {
        queue: queue.clone(),
        group: request.group,
        max,
        wait_ms: request.wait_ms,
        visibility_timeout_ms: request.visibility_timeout_ms,
        detached: true,
        start_at: request.from.as_deref().map(start_at::parse).transpose()?,
        contract: declared::fingerprint(request.contract.as_deref())?,
        reads: request.reads.map(|fields| wire::Reads { fields }),
        ..wire::Fetch::default()
    };
    let reader = match format {
        ResponseFormat::Json => {
            state.contracts.declared(&session, Opcode::Fetch, &queue, &fetch.contract).await?
        }
        ResponseFormat::Raw => None,
    };
    let fetched: wire::Fetched =
        Peer::while_there(Some(&sender.peer), session.ask(op::Fetch, &fetch)).await??;
    let messages = match format {
        ResponseFormat::Json => {
            decode_as(&session, &state.contracts, &queue, &fetched.messages, reader.as_ref()).await
        }
        ResponseFormat::Raw => Vec::new(),
    };
    message::answer(format, &queue, &fetched.messages, FetchAnswer { messages })
}

/// A request body that settles leases.
pub(crate) trait Settlement {
    /// Returns the lease ids, and the settlement for all of them.
    fn into_parts(self) -> (Vec<String>, wire::Settle);
}

/// Leases to acknowledge or to release.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AckRequest {
    /// The `lease_id` of each fetched message.
    lease_ids: Vec<String>,
    /// A result to store in the message's record. Allowed only in an ack of exactly one lease.
    result: Option<NewResult>,
}

impl Settlement for (Vec<String>, wire::Settle) {
    fn into_parts(self) -> (Vec<String>, wire::Settle) {
        self
    }
}

/// Leases whose messages have failed, and are to be retried.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NackRequest {
    /// The `lease_id` of each fetched message.
    lease_ids: Vec<String>,
    /// The delay before redelivery, overriding the queue's retry_backoff. 0 redelivers immediately.
    delay_ms: Option<u64>,
    /// The error text. It is stored if the message becomes a dead letter.
    #[serde(default)]
    reason: String,
    /// The handler's stack trace. A dead letter keeps at most 4 KiB in the header `qwerq-stack`.
    #[serde(default)]
    stack: String,
    /// Postpone the message without counting a failed attempt. `delay_ms` can then be at most 365
    /// days.
    #[serde(default)]
    snooze: bool,
}

impl Settlement for NackRequest {
    fn into_parts(self) -> (Vec<String>, wire::Settle) {
        let NackRequest { lease_ids, delay_ms, reason, stack, snooze } = self;
        (lease_ids, wire::Settle { delay_ms, reason, stack, snooze, ..wire::Settle::default() })
    }
}

/// Leases whose messages are to be rejected.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RejectRequest {
    /// The `lease_id` of each fetched message.
    lease_ids: Vec<String>,
    /// The error text to store in the dead letter.
    #[serde(default)]
    reason: String,
    /// The handler's stack trace. The dead letter keeps at most 4 KiB in the header
    /// `qwerq-stack`.
    #[serde(default)]
    stack: String,
}

impl Settlement for RejectRequest {
    fn into_parts(self) -> (Vec<String>, wire::Settle) {
        (
            self.lease_ids,
            wire::Settle { reason: self.reason, stack: self.stack, ..wire::Settle::default() },
        )
    }
}

/// Leases to extend.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ExtendRequest {
    /// The `lease_id` of each fetched message.
    lease_ids: Vec<String>,
    /// The new lease duration, counted from now. Defaults to the original duration.
    #[serde(default)]
    visibility_timeout_ms: u64,
}

impl Settlement for ExtendRequest {
    fn into_parts(self) -> (Vec<String>, wire::Settle) {
        (
            self.lease_ids,
            wire::Settle {
                visibility_timeout_ms: self.visibility_timeout_ms,
                ..wire::Settle::default()
            },
        )
    }
}

/// The result of a settlement.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct SettleAnswer {
    settled: u32,
    /// The leases that were stale.
    refused: Vec<RefusedLease>,
}

/// A lease that was not settled.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct RefusedLease {
    lease_id: String,
    error: ProblemBody,
}

/// Acknowledge messages
///
/// The settlement is durable when the response arrives. If all leases are refused, the response is
/// the first one's error. A result that breaks the contract or is too large makes the message a
/// dead letter, because a retry would repeat the work.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/ack", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = AckRequest,
    responses((status = 200, description = "How many were settled, and the refused leases", body = SettleAnswer))
)]
pub(crate) async fn ack(
    State(state): State<HttpState>,
    leases: Leases<AckRequest>,
) -> Result<Json<SettleAnswer>, Problem> {
    let Leases { session, queue, request: AckRequest { lease_ids, result } } = leases;
    let mut settle = wire::Settle::default();
    if let Some(result) = result {
        session.demand_consume(Opcode::Ack, &queue)?;
        if lease_ids.len() != 1 {
            return Err(Problem::new(
                ErrorCode::InvalidArgument,
                "a result applies to one message; lease_ids must contain exactly one id",
            ));
        }

        let typed = state.contracts.active(&session, Opcode::Ack, &queue).await?;
        match result.into_bytes(typed.as_ref()) {
            Ok(bytes) => {
                settle.result = Some(bytes);
                settle.contract = typed.map(|typed| typed.fingerprint()).unwrap_or_default();
            }
            // The broker never sees this JSON. Setting a reason makes it treat the result like
            // invalid bytes.
            Err(problem) if problem.code() == ErrorCode::SchemaViolation.name() => {
                settle.result = Some(Bytes::new());
                settle.reason = problem.to_wire().message;
            }
            Err(problem) => return Err(problem),
        }
    }
    Leases { session, queue, request: (lease_ids, settle) }.settle(op::Ack).await
}

/// Nack messages, so that they are retried
///
/// They are redelivered after the queue's retry_backoff. The attempt counts as failed unless
/// `snooze` is set.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/nack", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = NackRequest,
    responses((status = 200, description = "How many were settled, and the refused leases", body = SettleAnswer))
)]
pub(crate) async fn nack(leases: Leases<NackRequest>) -> Result<Json<SettleAnswer>, Problem> {
    leases.settle(op::Nack).await
}

/// Reject messages
///
/// They are not retried, and become dead letters if the queue keeps those.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/reject", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = RejectRequest,
    responses((status = 200, description = "How many were settled, and the refused leases", body = SettleAnswer))
)]
pub(crate) async fn reject(leases: Leases<RejectRequest>) -> Result<Json<SettleAnswer>, Problem> {
    leases.settle(op::Reject).await
}

/// Release messages, as if they had not been fetched
///
/// The delivery does not count as an attempt.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/release", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = AckRequest,
    responses((status = 200, description = "How many were settled, and the refused leases", body = SettleAnswer))
)]
pub(crate) async fn release(leases: Leases<AckRequest>) -> Result<Json<SettleAnswer>, Problem> {
    let Leases { session, queue, request: AckRequest { lease_ids, result } } = leases;
    if result.is_some() {
        return Err(Problem::new(
            ErrorCode::InvalidArgument,
            "a release cannot include a result; acknowledge the message to store a result",
        ));
    }
    Leases { session, queue, request: (lease_ids, wire::Settle::default()) }
        .settle(op::Release)
        .await
}

/// Extend leases
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/extend", tag = "messages", params(("queue" = String, Path, description = "Name of the queue")),
    request_body = ExtendRequest,
    responses((status = 200, description = "How many were settled, and the refused leases", body = SettleAnswer))
)]
pub(crate) async fn extend(leases: Leases<ExtendRequest>) -> Result<Json<SettleAnswer>, Problem> {
    leases.settle(op::ExtendVisibility).await
}

/// A request about leases, and the session that passes it to the broker.
pub(crate) struct Leases<R> {
    session: LocalSession,
    queue: String,
    request: R,
}

impl<R: DeserializeOwned> FromRequest<HttpState> for Leases<R> {
    type Rejection = Problem;

    async fn from_request(request: Request, state: &HttpState) -> Result<Leases<R>, Problem> {
        let (mut parts, body) = request.into_parts();
        let sender = Sender::from_request_parts(&mut parts, state).await?;
        let session = sender.session(state, user_agent(&parts.headers));
        let QueueName(queue) = QueueName::from_request_parts(&mut parts, state).await?;
        let JsonBody(request) =
            JsonBody::from_request(Request::from_parts(parts, body), state).await?;
        Ok(Leases { session, queue, request })
    }
}

impl<R: Settlement> Leases<R> {
    async fn settle<O: Operation<Request = wire::Settle, Reply = wire::Settled>>(
        self,
        _: O,
    ) -> Result<Json<SettleAnswer>, Problem> {
        let Leases { session, queue, request } = self;
        session.demand_consume(O::OPCODE, &queue)?;
        // Report a missing queue only to callers with the `look` permission.
        if session.caller().principal.may(Right::Look, &queue)
            && session.broker().queue(&queue).await.is_none()
        {
            session.ask(op::QueueInfo, &wire::QueueName { name: queue.clone() }).await?;
        }

        let (leases, settle) = request.into_parts();
        let lease_ids = leases
            .iter()
            .map(|lease| lease_id(lease, "lease_ids"))
            .collect::<Result<Vec<_>, _>>()?;
        let settled =
            session.settle(O::OPCODE, queue, wire::Settle { lease_ids, ..settle }).await?;
        let mut refused = settled.refused.into_iter().map(|refused| {
            let lease = &leases[usize::try_from(refused.index).expect("32 bits fit")];
            let error =
                refused.error.unwrap_or_else(|| ErrorCode::StaleLease.with("the lease is stale"));
            (lease.clone(), Problem::from(error))
        });
        if settled.settled == 0
            && let Some((lease_id, problem)) = refused.next()
        {
            return Err(problem.detail("lease_id", lease_id));
        }

        let refused = refused
            .map(|(lease_id, problem)| RefusedLease { lease_id, error: problem.into_body() })
            .collect();
        Ok(Json(SettleAnswer { settled: settled.settled, refused }))
    }
}

/// Parses a lease id. `field` names the body field for the error.
pub(super) fn lease_id(text: &str, field: &str) -> Result<Bytes, Problem> {
    hex::decode(text).map(Bytes::from).map_err(|_| {
        let text = &*excerpt(text);
        Problem::new(
            ErrorCode::InvalidArgument,
            format!("{text:?} is not a lease id; use the hexadecimal id returned by fetch"),
        )
        .detail("field", field)
    })
}
