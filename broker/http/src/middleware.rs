//! Middleware that combines several steps in one layer.
//!
//! For each request, every axum layer clones all the layers beneath it, so the cost grows with the
//! square of their number. Add a step to one of these functions instead of adding a layer.
//! `entrance.rs` calls `all` and `rest` without the router. They take the request in a box, because
//! each of their futures would otherwise hold a copy of it while the handler waits.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use qwerq_broker::front_end::{Broker, Phase};
use qwerq_proto::ErrorCode;
use qwerq_web::peer::Peer;

use crate::forwarding::{self, Place};
use crate::problem::Problem;
use crate::{HttpState, access, deadline, denials, reveal};

/// Middleware for all routes. It adds the security headers, and audits refused requests.
pub(crate) async fn all<F: Future<Output = Response>>(
    broker: &Broker,
    request: Box<Request>,
    next: impl FnOnce(Box<Request>) -> F,
) -> Response {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.address);
    let mut response = next(request).await;

    access::add_security_headers(response.headers_mut());
    denials::record(broker, peer, &response);
    response
}

/// Middleware for REST routes. It checks readiness, sets a timeout, forwards a follower's request,
/// and reads `reveal`.
pub(crate) async fn rest<F: Future<Output = Response>>(
    state: &HttpState,
    timeout: Duration,
    request: Box<Request>,
    next: impl FnOnce(Box<Request>) -> F,
) -> Response {
    let steps = async |mut request: Box<Request>| {
        check_ready(&state.broker)?;
        if state.broker.may_follow() {
            // Boxed, so that the future of every other request stays small.
            match Box::pin(forwarding::forward(state, *request)).await? {
                Place::Leader(response) => return Ok(response),
                Place::Here(returned) => request = Box::new(returned),
            }
        }
        reveal::take(&mut request)?;
        Ok(next(request).await)
    };
    deadline::run(timeout, request, steps).await
}

/// Middleware for other routes that need the shard.
pub(crate) async fn when_ready(
    State(broker): State<Broker>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    check_ready(&broker)?;
    Ok(next.run(request).await)
}

/// Refuses requests while the broker is starting.
fn check_ready(broker: &Broker) -> Result<(), Problem> {
    match broker.phase() {
        Phase::Starting => Err(ErrorCode::Starting
            .with("the broker is starting; /readyz reports when it is ready")
            .retry_after_ms(1_000)
            .into()),
        Phase::Ready | Phase::Draining => Ok(()),
    }
}
