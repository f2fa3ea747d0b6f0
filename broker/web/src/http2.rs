//! Serves an HTTP/2 connection within fixed bounds. `streams.rs` counts its requests.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use qwerq_broker::front_end::{PROGRESS_BYTES, STALL_TIMEOUT, Task};
use qwerq_proto::ErrorCode;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, ResponseBody};
use crate::peer::Peer;
use crate::server::{SHUTDOWN_TIMEOUT, Site};
use crate::streams::{STREAMS_MAX, Streams};

/// How much of a request's body a client may send before it is read. The memory budget does not
/// count these bytes, so the windows are small.
const STREAM_WINDOW_BYTES: u32 = 64 << 10;
const CONNECTION_WINDOW_BYTES: u32 = 512 << 10;

/// The maximum size of a request's headers.
const HEADER_BYTES_MAX: u32 = 16 << 10;

/// A client is disconnected if it has cancelled more streams than this before the server saw them.
const EARLY_RESETS_MAX: usize = STREAMS_MAX as usize;

/// A silent client is pinged after this time, and disconnected after as long again. Otherwise the
/// waiting requests of a lost machine would go on taking messages.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Serves HTTP/2 on a stream of bytes.
pub(crate) async fn serve<S>(peer: Peer, io: S, site: Site, mut stopped: watch::Receiver<bool>)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let link = Arc::clone(&peer.link);
    let streams = Arc::new(Streams::new(Arc::clone(&link.state), Arc::clone(&link.pools)));
    let service = service_fn(|request: Request<Incoming>| {
        respond(&site, &peer, &streams, request.map(Body::new))
    });
    let connection = Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_header_list_size(HEADER_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_INTERVAL)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(io), service);

    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = async { drop(stopped.wait_for(|stopped| *stopped).await) } => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
        never = link.sessions.expire() => match never {},
        () = stalled(&link.state, &streams) => Ok(()),
        () = link.state.close.notified() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::debug!(target: "qwerq_broker::http::server", %error, "an HTTP/2 connection failed");
    }
}

fn respond(
    site: &Site,
    peer: &Peer,
    streams: &Arc<Streams>,
    request: Request,
) -> impl Future<Output = Result<Response<ResponseBody>, Infallible>> + use<> {
    let stream = streams.open();
    let is_admitted = stream.is_some();
    let state = Arc::new(peer.link.state.for_stream(stream));
    let response: Task<Response> = if is_admitted {
        Arc::clone(&site.handler).handle(peer.on_stream(Arc::clone(&state)), request)
    } else {
        let text = "the broker has too many requests in progress; try again, or raise its \
            --http-connections";
        let error = ErrorCode::Overloaded.with(text).retry_after_ms(1_000);
        Box::pin(std::future::ready((site.refuse)(request.headers(), error)))
    };
    async move { Ok(response.await.map(|body| state.answer(body))) }
}

/// Completes when the client has stopped reading its responses, and others need their memory. Its
/// socket does not show that, because flow control stops a response before it is written.
async fn stalled(connection: &Connection, streams: &Streams) {
    loop {
        let had_answers = streams.has_answers();
        let written = connection.written_bytes();
        sleep(STALL_TIMEOUT).await;
        let is_stalled = had_answers && connection.written_bytes() - written < PROGRESS_BYTES;
        if is_stalled && streams.has_answers() && connection.budget.has_too_many_answers() {
            return Connection::log_stall();
        }
    }
}
