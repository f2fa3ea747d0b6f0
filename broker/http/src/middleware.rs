//! Middleware that combines several steps in one layer.
//!
//! For each request, every axum layer clones all the layers beneath it, so the cost grows with the
//! square of their number. Add a step to one of these functions instead of adding a layer.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use qwerq_broker::front_end::{Broker, Phase};
use qwerq_proto::ErrorCode;
use qwerq_web::server::Peer;

use crate::problem::Problem;
use crate::{access, deadline, denials, reveal};

/// Middleware for all routes. It adds the security headers, and audits refused requests.
pub(crate) async fn all(State(broker): State<Broker>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.address);
    let mut response = next.run(request).await;

    access::add_security_headers(response.headers_mut());
    denials::record(&broker, peer, &response);
    response
}

/// Middleware for REST routes. It checks readiness, reads `reveal`, and sets a timeout.
pub(crate) async fn rest(
    State((broker, timeout)): State<(Broker, Duration)>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    check_ready(&broker)?;
    reveal::take(&mut request)?;
    Ok(deadline::run(timeout, request, |request| next.run(request)).await)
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
