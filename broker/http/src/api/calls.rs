//! /api/v1/queues/{queue}/call: sends a request to a responder and returns its reply.

use std::collections::BTreeMap;

use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use qwerq_broker::front_end::LocalSession;
use qwerq_broker::token::Right;
use qwerq_json::{CallAnswer, Payload, headers};
use qwerq_proto::{ErrorCode, Opcode, op, wire};
use qwerq_web::peer::{Peer, request_trace};
use qwerq_web::stored_types::StoredTypes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;

use crate::HttpState;
use crate::extract::{BodyKind, Path, RawBody, Session, parse};
use crate::problem::Problem;

use super::message::{MESSAGE_HEADER, ResponseFormat, content_type, message_header};
use super::new_headers::NewHeaders;
use super::new_message::payload;
use super::refusals::record_refusals;

/// Maximum timeout of a call over HTTP.
pub(crate) const TIMEOUT_MS_MAX: u64 = 300_000;

/// Default timeout of a call.
const TIMEOUT_MS: u64 = 30_000;

/// The call route, which waits for a reply.
pub(super) fn long_poll_routes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(call))
}

/// A call's request. The payload is one of `body`, `payload_text` and `payload_base64`, or empty if
/// none is set.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct CallRequest {
    /// The request as protobuf JSON, encoded with the queue's contract.
    #[schema(value_type = Option<Value>)]
    body: Option<Box<RawValue>>,
    /// The payload, as text.
    payload_text: Option<String>,
    /// The payload, in base64.
    payload_base64: Option<String>,
    #[schema(value_type = BTreeMap<String, String>)]
    headers: NewHeaders,
    /// How long to wait for the reply: 30 s by default, and at most 5 minutes.
    #[schema(minimum = 1, maximum = 300000, example = 5000)]
    timeout_ms: Option<u64>,
}

/// The fields in the header `qwerq-message` of a raw reply.
#[derive(Debug, Serialize)]
struct ReplyHead {
    headers: BTreeMap<String, String>,
    schema_version: Option<u32>,
}

/// Call a responder
///
/// Sends the request to exactly one responder, and returns its reply. With Content-Type
/// application/x-protobuf or application/octet-stream, the body is the raw payload, and the header
/// `qwerq-message` may hold the other fields as JSON. With such an Accept header, the response body
/// is the reply's raw payload.
#[utoipa::path(
    post, path = "/api/v1/queues/{queue}/call", tag = "calls",
    params(
        ("queue" = String, Path, description = "Name of the queue"),
        ("qwerq-message" = Option<String>, Header, description = "With a raw payload: the other fields of the request, in JSON"),
    ),
    request_body(content(
        (CallRequest = "application/json"),
        (Vec<u8> = "application/x-protobuf"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses((status = 200, description = "The reply", content(
        (CallAnswer = "application/json"), (Vec<u8> = "application/x-protobuf"), (Vec<u8> = "application/octet-stream"),
    ), headers(("qwerq-message" = String, description = "With a raw payload: the other fields of the reply, in JSON"))))
)]
pub(crate) async fn call(
    State(state): State<HttpState>,
    Session(session): Session,
    Path(queue): Path<String>,
    peer: Option<Extension<Peer>>,
    request_headers: HeaderMap,
    body: Result<RawBody, Problem>,
) -> Result<Response, Problem> {
    // A request that is refused here never reaches the broker, so record the refusal here.
    let refused = |session: &LocalSession, problem: &Problem, sent: &[u8]| {
        record_refusals(session, Right::Call, &queue, [(problem, sent)])
    };
    let RawBody(body) = body.inspect_err(|problem| refused(&session, problem, &[]))?;
    session.demand(Opcode::Call, Right::Call, &queue)?;
    let is_raw = BodyKind::of(&request_headers) == Some(BodyKind::Raw);
    let request = match request_headers.get(MESSAGE_HEADER) {
        _ if !is_raw => parse(&body),
        Some(value) => parse(value.as_bytes()),
        None => Ok(CallRequest::default()),
    };
    let request = request.inspect_err(|problem| refused(&session, problem, &body))?;
    let timeout_ms = request.timeout_ms.unwrap_or(TIMEOUT_MS);
    if timeout_ms == 0 || timeout_ms > TIMEOUT_MS_MAX {
        return Err(Problem::new(
            ErrorCode::InvalidArgument,
            format!("timeout_ms must be 1 to {TIMEOUT_MS_MAX}, got {timeout_ms}"),
        ));
    }

    let typed = state.contracts.active(&session, Opcode::Call, &queue).await?;
    let (payload, contract) = match is_raw {
        true => (body, Bytes::new()),
        false => {
            let text = request.payload_text.as_deref();
            let base64 = request.payload_base64.as_deref();
            let payload = payload(request.body.as_deref(), text, base64, typed.as_ref());
            let payload = payload.inspect_err(|problem| refused(&session, problem, &body))?;
            (
                payload.unwrap_or_default(),
                typed.as_ref().map(|typed| typed.fingerprint()).unwrap_or_default(),
            )
        }
    };
    let headers_of_request = request.headers.into_wire();
    let mut call = wire::Call {
        queue: queue.clone(),
        payload,
        headers: headers_of_request,
        timeout_ms,
        contract,
        ..wire::Call::default()
    };
    request_trace(&request_headers).add_to_call(&state.broker, &mut call);
    if let Some(peer) = &peer {
        peer.waits(call.payload.len());
    }

    let reply: wire::CallResponse =
        Peer::while_there(peer.as_deref(), session.ask(op::Call, &call)).await??;
    if let Some(error) = reply.error {
        return Err(failed(&queue, error));
    }

    let schema_version = Some(reply.schema_version).filter(|version| *version > 0);
    if ResponseFormat::of(&request_headers) == ResponseFormat::Raw {
        let head = message_header(&ReplyHead { headers: headers(&reply.headers), schema_version })?;
        let names = [
            (header::HeaderName::from_static(MESSAGE_HEADER), head),
            (header::CONTENT_TYPE, content_type(reply.schema_version)),
        ];
        return Ok((names, reply.payload).into_response());
    }

    let reply_type = StoredTypes::default()
        .of_answer(&state.contracts, &session, &queue, reply.schema_version, &reply.payload)
        .await;
    let payload = Payload::new(&reply.payload, reply_type.as_ref());
    Ok(Json(CallAnswer { payload, headers: headers(&reply.headers), schema_version })
        .into_response())
}

/// Converts an error that the responder returned as the result of the call.
fn failed(queue: &str, error: wire::Error) -> Problem {
    let problem = Problem::from(error).detail("queue", queue).detail("side", "responder");
    problem.with_status(axum::http::StatusCode::FAILED_DEPENDENCY)
}
