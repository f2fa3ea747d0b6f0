//! Records HTTP requests in the audit trail that were refused because of their token or their origin.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use qwerq_broker::front_end::Way;
use qwerq_proto::ErrorCode;

use super::HttpState;
use super::server::Peer;

/// Middleware of all routes.
pub(crate) async fn note(State(state): State<HttpState>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<Peer>().map(|peer| peer.address.to_string());
    let response = next.run(request).await;
    let error = match response.status() {
        StatusCode::UNAUTHORIZED => ErrorCode::Unauthorized,
        StatusCode::FORBIDDEN => ErrorCode::OriginRefused,
        _ => return response,
    };
    state.broker.turned_away(&peer.unwrap_or_default(), Way::Http, &error.with(error.summary()));
    response
}
