//! Records HTTP requests in the audit trail that were refused because of their token or their
//! origin.
//!
//! It does not record a missing permission: the broker does that where it checks the permission,
//! because it knows the action there.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use qwerq_broker::front_end::Way;
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::server::Peer;

use super::HttpState;

/// Middleware of all routes.
pub(crate) async fn record(
    State(state): State<HttpState>,
    request: Request,
    next: Next,
) -> Response {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.address.to_string());
    let response = next.run(request).await;
    // The login page stands in for the problem, and does not have its error.
    let of_page = (response.status() == StatusCode::UNAUTHORIZED)
        .then(|| ErrorCode::Unauthorized.with(ErrorCode::Unauthorized.summary()));
    if let Some(error) = response.extensions().get::<wire::Error>().or(of_page.as_ref()) {
        state.broker.turned_away(&peer.unwrap_or_default(), Way::Http, error);
    }
    response
}
