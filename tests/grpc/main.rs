//! The gRPC port, through gRPC over HTTP/2 and through Connect.

// Tokens, permissions, origins, TLS and the health check.
mod access;
// The bounds on sizes, streams and memory.
mod bounds;
// Followers forward to the leader.
mod cluster;
// Connect with JSON.
mod json;
// Publish and PublishBatch.
mod publishing;
// Reflection.
mod reflection;
// Take, and the methods that renew and end leases.
mod working;

mod client;

mod slow {
    // Starts the clients of `stubs`.
    mod drivers;
    // A round-robin proxy in front of a cluster.
    mod proxy;
    // grpc-java, grpc-go, grpcio, grpcurl and buf curl.
    mod stubs;
}

use qwerq_test_support as support;
use serde_json::{Value, json};

use client::Grpc;
use support::broker::Broker;
use support::http::{Answer, ask};

/// The message type of [`register`] with [`FIELDS`].
#[derive(Clone, PartialEq, prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int64, tag = "2")]
    seconds: i64,
}

const FIELDS: &str = "string id = 1; int64 seconds = 2;";

/// Starts a broker whose queue `orders` has a contract, and connects to the service of that version.
fn start(flags: &[&str]) -> (Broker, Grpc) {
    let broker = Broker::start(&[&["--grpc-port", "0"], flags].concat());
    let version = register(&broker, "orders", FIELDS);
    let client = Grpc::connect(port(&broker), &format!("q_orders.c_{version}"));
    (broker, client)
}

fn port(broker: &Broker) -> std::net::SocketAddr {
    broker.grpc.expect("the port is on")
}

/// Sends a REST request for a path below `/api/v1/`.
fn rest(broker: &Broker, method: &str, path: &str, body: &Value) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let headers = [("content-type", "application/json")];
    ask(broker.http, method, &format!("/api/v1/{path}"), &headers, body.as_bytes())
}

/// Returns the body of a request that registers `shop.Order` with these fields by force. Its result
/// type is `shop.Receipt`.
fn contract(fields: &str) -> Value {
    let file = format!(
        "syntax = 'proto3'; package shop; import 'google/protobuf/timestamp.proto';
         message Order {{ {fields} }} message Receipt {{ string number = 1; }}"
    );
    json!({
        "files": {"shop.proto": file}, "message_type": "shop.Order", "result_type": "shop.Receipt",
        "force": true,
    })
}

/// Registers a version, and returns its fingerprint.
fn register(broker: &Broker, queue: &str, fields: &str) -> String {
    let registered = rest(broker, "POST", &format!("schemas/{queue}"), &contract(fields)).ok();
    registered["fingerprint"].as_str().expect("a fingerprint").to_owned()
}

/// Returns a figure of the queue `orders`, such as `consumers`.
fn count(broker: &Broker, figure: &str) -> u64 {
    rest(broker, "GET", "queues/orders", &Value::Null).ok()[figure].as_u64().expect("a count")
}
