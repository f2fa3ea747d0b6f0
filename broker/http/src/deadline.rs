//! Times out slow requests, with a status that indicates whether they may have had an effect.
//!
//! 408 means that the request did not arrive completely, so clients and proxies send it again (RFC
//! 9110, 15.5.9). A request that did arrive may have been carried out, and gets 504. `router` sets
//! the timeout of each route group.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use qwerq_web::deadline::{Overdue, within};

use super::problem::Problem;

/// Middleware that applies a timeout to a request, including reading its body.
pub(crate) async fn with_timeout(
    State(limit): State<Duration>,
    request: Request,
    next: Next,
) -> Response {
    run(limit, Box::new(request), async |request| Ok(next.run(*request).await)).await
}

/// Runs `handle`, and responds with a timeout error if it takes longer than `limit`.
pub(crate) async fn run<F: Future<Output = Result<Response, Problem>>>(
    limit: Duration,
    request: Box<Request>,
    handle: impl FnOnce(Box<Request>) -> F,
) -> Response {
    match within(limit, request, handle).await {
        Ok(response) => response.unwrap_or_else(Problem::into_response),
        Err(Overdue::Unread(error)) => (
            [(header::CONNECTION, "close")],
            Problem::from(error).with_status(StatusCode::REQUEST_TIMEOUT),
        )
            .into_response(),
        Err(Overdue::Unfinished(error)) => Problem::from(error).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::middleware::from_fn_with_state;
    use axum::routing::post;
    use bytes::Bytes;
    use hyper::server::conn::http1;
    use hyper_util::rt::TokioIo;
    use hyper_util::service::TowerToHyperService;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timeout_is_408_for_an_incomplete_body_and_504_otherwise() {
        let reads = post(|_: Bytes| std::future::pending::<()>());
        let router = Router::new()
            .route("/reads", reads)
            .route("/ignores", post(std::future::pending::<()>));
        let router = router.route_layer(from_fn_with_state(Duration::from_secs(60), with_timeout));
        for (path, rest, status) in [
            ("/reads", "Content-Length: 4\r\n\r\nbo", 408),
            ("/reads", "Transfer-Encoding: chunked\r\n\r\n2\r\nbo\r\n", 408),
            ("/reads", "Content-Length: 4\r\n\r\nbody", 504),
            ("/reads", "Transfer-Encoding: chunked\r\n\r\n2\r\nbo\r\n0\r\n\r\n", 504),
            ("/reads", "\r\n", 504),
            ("/ignores", "Content-Length: 4\r\n\r\nbody", 504),
        ] {
            let (mut client, server) = tokio::io::duplex(4_096);
            tokio::spawn(
                http1::Builder::new().serve_connection(
                    TokioIo::new(server),
                    TowerToHyperService::new(router.clone()),
                ),
            );
            client
                .write_all(
                    format!("POST {path} HTTP/1.1\r\nConnection: close\r\n{rest}").as_bytes(),
                )
                .await
                .unwrap();
            let mut answer = String::new();
            client.read_to_string(&mut answer).await.unwrap();
            assert!(
                answer.starts_with(&format!("HTTP/1.1 {status} ")),
                "{path} {rest:?}: {answer}"
            );
        }
    }
}
