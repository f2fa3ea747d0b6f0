//! Buffers the response of a unary call, so that the server can count its memory, and a Take can
//! tell whether its messages were sent.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use connectrpc::ConnectRpcBody;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use qwerq_proto::wire;

use crate::status;
use crate::take::Unsent;

/// Builds the response to a request that fails before it reaches a method.
pub(crate) fn refusal(headers: &HeaderMap, error: wire::Error) -> Response {
    buffered(status::of(error).into_http_response(headers), None)
}

/// Converts a response whose body is complete.
pub(crate) fn buffered(response: Response<ConnectRpcBody>, unsent: Option<Unsent>) -> Response {
    let (mut head, mut body) = response.into_parts();
    let mut buffered = Buffered { parts: VecDeque::new(), trailers: None, unsent };
    while let Some(Some(Ok(frame))) = body.frame().now_or_never() {
        match frame.into_data() {
            Ok(part) => buffered.parts.push_back(part),
            Err(frame) => buffered.trailers = frame.into_trailers().ok(),
        }
    }

    // Stubs and proxies retry a failed call only if its trailers are its whole response.
    if let Some(trailers) = buffered.trailers.take_if(|_| buffered.parts.is_empty()) {
        head.headers.extend(trailers);
    }
    Response::from_parts(head, Body::new(buffered))
}

struct Buffered {
    parts: VecDeque<Bytes>,
    trailers: Option<HeaderMap>,
    unsent: Option<Unsent>,
}

impl hyper::body::Body for Buffered {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let data = self.parts.pop_front().map(Frame::data);
        let frame = data.or_else(|| self.trailers.take().map(Frame::trailers));
        // The server takes the first frame even if it cannot send yet, and a caller can use nothing
        // before the last one.
        if self.is_end_stream()
            && let Some(unsent) = self.unsent.take()
        {
            unsent.mark_sent();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.parts.is_empty() && self.trailers.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let bytes = self.parts.iter().map(|part| part.len() as u64).sum();
        let mut hint = SizeHint::new();
        hint.set_lower(bytes);
        // An exact size would add a Content-Length, which gRPC does not have.
        if self.trailers.is_none() {
            hint.set_upper(bytes);
        }
        hint
    }
}
