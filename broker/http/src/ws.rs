//! `/ws`: the handshake that turns a request into a connection of the binary protocol. The broker's
//! `net/websocket/` then serves it.
//!
//! A browser cannot send an Authorization header here. So `access.rs` checks only Host and Origin,
//! and HELLO carries the token.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper_util::rt::TokioIo;
use qwerq_broker::front_end::{Phase, Stream};
use qwerq_proto::ErrorCode;
use qwerq_web::peer::Peer;
use tungstenite::handshake::derive_accept_key;

use super::HttpState;
use super::problem::Problem;

/// The WebSocket version that RFC 6455 defines.
const VERSION: &str = "13";

/// Upgrades a request to the protocol.
pub(crate) async fn protocol(State(state): State<HttpState>, mut request: Request) -> Response {
    let key = match key_of(&request) {
        Ok(key) => key,
        Err(text) => return refused(text),
    };
    if state.broker.phase() != Phase::Ready {
        return Problem::new(
            ErrorCode::Draining,
            "the broker is starting or shutting down; /readyz reports when it is ready",
        )
        .into_response();
    }

    let upgrade = hyper::upgrade::on(&mut request);
    let peer = request.extensions().get::<Peer>().cloned();
    let name = peer.as_ref().map_or_else(String::new, |peer| peer.address.to_string());
    let upgraded = async move {
        let upgraded =
            upgrade.await.inspect_err(|error| tracing::debug!(target: "qwerq_broker::http::ws", %error, "WebSocket upgrade failed"));
        upgraded.ok().map(|upgraded| Box::new(TokioIo::new(upgraded)) as Box<dyn Stream>)
    };
    state.broker.serve_websocket(
        name,
        peer.as_ref().map(Peer::descriptor),
        Box::pin(upgraded),
        Box::new(peer),
    );
    let accept = HeaderValue::from_str(&derive_accept_key(key.as_bytes())).expect("base64");
    let headers = [
        (header::CONNECTION, HeaderValue::from_static("upgrade")),
        (header::UPGRADE, HeaderValue::from_static("websocket")),
        (header::SEC_WEBSOCKET_ACCEPT, accept),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// Validates a handshake and returns its key.
fn key_of(request: &Request) -> Result<HeaderValue, &'static str> {
    const KEY_CHARS: usize = 24;
    let headers = request.headers();
    if request.method() != Method::GET
        || !has_token(headers, &header::CONNECTION, "upgrade")
        || !has_token(headers, &header::UPGRADE, "websocket")
    {
        return Err(
            "this endpoint requires WebSocket: connect to ws://HOST:PORT/ws and send HELLO in a \
             binary message",
        );
    }

    if headers.get(header::SEC_WEBSOCKET_VERSION).is_none_or(|version| version != VERSION) {
        return Err("only WebSocket version 13 is supported");
    }
    match headers.get(header::SEC_WEBSOCKET_KEY) {
        Some(key) if key.len() == KEY_CHARS => Ok(key.clone()),
        _ => Err("the WebSocket handshake needs a Sec-WebSocket-Key of 16 base64-encoded bytes"),
    }
}

/// Returns whether a comma-separated header contains `token`.
fn has_token(headers: &HeaderMap, name: &header::HeaderName, token: &str) -> bool {
    let lists = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|word| word.trim().eq_ignore_ascii_case(token))
}

fn refused(text: &str) -> Response {
    let mut response = Problem::new(ErrorCode::Unsupported, text)
        .with_status(StatusCode::UPGRADE_REQUIRED)
        .into_response();
    let headers = response.headers_mut();
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
    response
}
