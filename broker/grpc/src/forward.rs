//! Forwards a follower's calls to the leader. Whatever protocol the client speaks, the follower uses
//! Connect over HTTP/1.1, so that it shares `qwerq_web::forward` with the other ports.

use axum::body::to_bytes;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use bytes::Bytes;
use connectrpc::{CodecFormat, ConnectError, RequestContext};
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::forward::Failure;

use crate::call::Call;
use crate::methods::Method;
use crate::status::{self, ERROR_TRAILER};
use crate::take::too_many_waits;

/// The header with the time that is left of a Connect call.
const TIMEOUT: &str = "connect-timeout-ms";

/// Returns the leader's reply to a request, or `None` if this node leads.
pub(crate) async fn forward(
    call: &Call,
    context: &RequestContext,
    path: &str,
    request: &Bytes,
    format: CodecFormat,
) -> Result<Option<Bytes>, ConnectError> {
    let forwarder = &call.endpoint.forwarder;
    let is_take = Method::of(path) == Some(Method::Take);
    let wait = is_take.then(|| call.peer.may_wait().ok_or_else(too_many_waits));
    let _wait = wait.transpose().map_err(status::of)?;

    let head = as_connect(context, path, format);
    let forwarded = tokio::select! {
        biased;
        forwarded = forwarder.forward(&call.peer, &head, request) => forwarded.map_err(not_forwarded),
        () = forwarder.ends_long_polls(), if is_take => {
            Err(ErrorCode::Draining.with("this node is shutting down; try another one"))
        }
    };
    match forwarded.map_err(status::of)? {
        Some(response) => reply_in(response).await.map(Some),
        None => Ok(None),
    }
}

/// Builds the head of an uncompressed Connect request.
fn as_connect(context: &RequestContext, path: &str, format: CodecFormat) -> Parts {
    let request = Request::post(format!("/{path}")).body(()).expect("the path came from a request");
    let (mut head, ()) = request.into_parts();
    head.headers.clone_from(context.headers());

    let content_type = match format {
        CodecFormat::Json => "application/json",
        _ => "application/proto",
    };
    head.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    head.headers.remove(header::CONTENT_ENCODING);
    if let Some(left) = context.time_remaining() {
        let left_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        head.headers.insert(TIMEOUT, left_ms.max(1).into());
    }
    head
}

/// Returns the reply in a Connect response, or its error.
async fn reply_in(response: Response) -> Result<Bytes, ConnectError> {
    let (head, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.expect("the forwarder has read the body");
    if head.status.is_success() {
        return Ok(body);
    }

    // The response to a request that was forwarded to this node has no body. Its status tells the
    // other follower to try again.
    let mut error = serde_json::from_slice(&body).unwrap_or_else(|_| {
        status::of(ErrorCode::NotLeader.with("this node does not lead"))
            .with_http_status(head.status)
    });
    if let Some(name) = head.headers.get(format!("trailer-{ERROR_TRAILER}")) {
        error.trailers_mut().insert(ERROR_TRAILER, name.clone());
    }
    Err(error)
}

fn not_forwarded(failure: Failure) -> wire::Error {
    let (code, leader, why) = match failure {
        Failure::NoLeader(error) | Failure::ClientGone(error) => return error,
        Failure::NotReached { leader, why } => {
            (ErrorCode::NotLeader, leader, format!("its gRPC port cannot be reached: {why}"))
        }
        Failure::Unsupported { leader, why } => {
            let remedy = "start all nodes with --grpc-port and the same TLS settings";
            (ErrorCode::NotLeader, leader, format!("{why}; {remedy}"))
        }
        Failure::Lost { leader } => {
            let why = "it has not answered; the request may have taken effect";
            (ErrorCode::Timeout, leader, why.to_owned())
        }
    };
    code.with(format!("node {leader} leads the cluster, and {why}"))
}
