//! Calls the gRPC port with the Connect protocol, over HTTP/1.1.

use std::fmt::Display;
use std::net::SocketAddr;

use super::http::{Answer, ask};

/// Calls a method with JSON. `service` is its package below `qwerq`, such as `q_orders.c_active`.
pub fn call(
    address: SocketAddr,
    token: &str,
    service: &str,
    method: &str,
    body: &impl Display,
) -> Answer {
    let bearer = format!("Bearer {token}");
    let headers = [("content-type", "application/json"), ("authorization", &bearer)];
    let headers = &headers[..if token.is_empty() { 1 } else { 2 }];
    let path = format!("/qwerq.{service}.Queue/{method}");
    ask(address, "POST", &path, headers, body.to_string().as_bytes())
}
