//! The steps of every request: authenticate, read the body within the memory budget, and pass it to
//! `connectrpc`, which calls `methods.rs`.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Version, header};
use axum::response::Response;
use bytes::Bytes;
use connectrpc::{Limits, Protocol, RequestProtocol};
use hyper::body::Body as _;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use qwerq_broker::front_end::Task;
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::body::BYTES_MAX;
use qwerq_web::peer::Peer;
use qwerq_web::server::Handler;
use qwerq_web::upload::{self, Upload};
use tokio::time::timeout;

use crate::call::{Call, authenticate};
use crate::methods::Method;
use crate::{Endpoint, reflection, response, take};

/// The timeout of a whole request, including its body and the longest wait of a Take.
const TIMEOUT: Duration = Duration::from_millis(take::WAIT_MS_MAX + 30_000);

/// The length of the prefix of a gRPC message: a byte that says whether it is compressed, and its
/// length.
const PREFIX_BYTES: usize = 5;

impl Handler for Endpoint {
    fn handle(self: Arc<Self>, peer: Peer, request: Request) -> Task<Response> {
        let peer = self.forwarder.sender(peer, request.headers());
        Box::pin(async move {
            // Only the content type decides how an error is written.
            let content_type = request.headers().get(header::CONTENT_TYPE).cloned();
            let answered =
                timeout(TIMEOUT, answer(self, peer, request)).await.unwrap_or_else(|_| {
                    let text = "the request did not finish in time, but may still take effect";
                    Err(ErrorCode::Timeout.with(text))
                });
            answered.unwrap_or_else(|error| {
                let headers = content_type.map(|value| (header::CONTENT_TYPE, value));
                response::refusal(&headers.into_iter().collect(), error)
            })
        })
    }
}

async fn answer(
    endpoint: Arc<Endpoint>,
    peer: Peer,
    request: Request,
) -> Result<Response, wire::Error> {
    let (mut head, body) = request.into_parts();
    let protocol = Protocol::detect(&head.headers);
    if protocol.is_some_and(|it| it.protocol == Protocol::Grpc) && head.version != Version::HTTP_2 {
        let text = "gRPC needs HTTP/2, but this request has arrived over HTTP/1; let your proxy \
            use HTTP/2, or use the Connect protocol";
        return Err(ErrorCode::Unsupported.with(text));
    }

    let method = head.uri.path().strip_prefix('/').and_then(Method::of);
    let caller = match method {
        None | Some(Method::Health) => None,
        Some(_) => Some(authenticate(&endpoint, &peer, &head.headers).await?),
    };
    let is_stream = method == Some(Method::ReflectionStream);
    let (body, message_bytes) = match protocol.filter(|_| method.is_some()) {
        Some(_) if is_stream => (body, reflection::REQUEST_BYTES_MAX),
        Some(protocol) => {
            // A health check has no token, so it must not hold memory.
            let bytes_max = if caller.is_some() { BYTES_MAX } else { upload::UNRESERVED_BYTES };
            let (body, message_bytes) = read(&peer, &head, body, protocol, bytes_max).await?;
            (Body::from(body), message_bytes)
        }
        // The library refuses the request, and need not read its body for that.
        None => (Body::empty(), 0),
    };

    let limits = Limits::unlimited().with_max_message_size(message_bytes);
    let service = TowerToHyperService::new(endpoint.service.clone().with_limits(limits));
    let call = Arc::new(Call::new(endpoint, peer, caller));
    head.extensions.insert(Arc::clone(&call));
    let Ok(response) = service.call(Request::from_parts(head, body)).await;
    Ok(match is_stream {
        true => response.map(Body::new),
        false => response::buffered(response, call.take_unsent()),
    })
}

/// Reads the body of a unary request. Also returns the length of its message once that is
/// decompressed. Memory is reserved for both.
async fn read(
    peer: &Peer,
    head: &Parts,
    body: Body,
    protocol: RequestProtocol,
    bytes_max: usize,
) -> Result<(Bytes, usize), wire::Error> {
    let has_prefix = protocol.is_streaming;
    let prefix_bytes = if has_prefix { PREFIX_BYTES } else { 0 };
    let content_length = body.size_hint().exact().and_then(|length| usize::try_from(length).ok());
    let upload = Upload::begin(peer, body).await?;
    let (is_compressed, length) = match upload.start().first_chunk() {
        Some(&[flags, a, b, c, d]) if has_prefix => {
            (flags & 1 == 1, u32::from_be_bytes([a, b, c, d]) as usize)
        }
        _ => {
            let encoding = head.headers.get(header::CONTENT_ENCODING);
            (encoding.is_some_and(|it| it != "identity"), content_length.unwrap_or(bytes_max))
        }
    };
    let body = upload.finish(prefix_bytes + check_length(length, bytes_max)?).await?;

    // gzip ends with the original length. The library stops at that limit if it is false.
    let original = body.last_chunk().filter(|_| is_compressed);
    let original = original.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize);
    let is_gzip = body.get(prefix_bytes..).is_some_and(|data| data.starts_with(&[0x1f, 0x8b]));
    if !(is_compressed && is_gzip) {
        let length = body.len();
        return Ok((body, length));
    }
    upload::reserve(peer, check_length(original, bytes_max)? as u64, 0).await?;
    let message_bytes = original.max(body.len());
    Ok((body, message_bytes))
}

fn check_length(length: usize, bytes_max: usize) -> Result<usize, wire::Error> {
    if length <= bytes_max {
        return Ok(length);
    }
    let text = format!("the request has {length} bytes, at most {bytes_max} are allowed");
    Err(ErrorCode::MessageTooLarge.with(text).detail("limit", bytes_max))
}
