//! Audits HTTP requests that were refused because of their token or their origin.
//!
//! Missing permissions are not recorded here. The broker records those where it checks them,
//! because it knows the action there.

use std::net::SocketAddr;

use axum::http::StatusCode;
use axum::response::Response;
use qwerq_broker::front_end::{Broker, Interface};
use qwerq_proto::{ErrorCode, wire};
use qwerq_web::forward::FromLeader;

/// Records the request from `peer` if `response` denies it access.
pub(crate) fn record(broker: &Broker, peer: Option<SocketAddr>, response: &Response) {
    // The leader has recorded its own refusal.
    if response.extensions().get::<FromLeader>().is_some() {
        return;
    }

    // The sign-in page replaces the problem response, and does not carry its error.
    let of_page = (response.status() == StatusCode::UNAUTHORIZED)
        .then(|| ErrorCode::Unauthorized.with(ErrorCode::Unauthorized.summary()));
    if let Some(error) = response.extensions().get::<wire::Error>().or(of_page.as_ref()) {
        let peer = peer.map(|address| address.to_string()).unwrap_or_default();
        broker.record_refused_login(&peer, Interface::Http, error);
    }
}
