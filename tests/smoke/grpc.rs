//! A job through the gRPC port, with Connect and JSON.

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::connect;
use crate::support::http::{Answer, ask};

fn call(broker: &Broker, method: &str, body: &Value) -> Answer {
    connect::call(broker.grpc.expect("the port is on"), "", "q_orders.c_active", method, body)
}

#[test]
fn a_valid_message_survives_a_crash_and_an_invalid_one_is_refused() {
    let mut broker = Broker::start(&["--grpc-port", "0"]);
    let file = "syntax = 'proto3'; package shop; message Order { string id = 1; }";
    let contract = json!({"files": {"shop.proto": file}, "message_type": "shop.Order"}).to_string();
    let headers = [("content-type", "application/json")];
    ask(broker.http, "POST", "/api/v1/schemas/orders", &headers, contract.as_bytes()).ok();

    assert_eq!(call(&broker, "Publish", &json!({"body": {"name": "Ada"}})).status, 400);
    call(&broker, "Publish", &json!({"body": {"id": "o-1"}})).ok();
    broker.kill();
    broker.restart();

    let jobs = call(&broker, "Take", &json!({"max": 10})).ok()["jobs"].take();
    let [job] = jobs.as_array().expect("a list").as_slice() else { panic!("{jobs}") };
    assert_eq!(job["body"], json!({"id": "o-1"}));
    let ack = json!({"leases": [job["delivery"]["lease"]]});
    assert_eq!(call(&broker, "Ack", &ack).ok(), json!({}));
}
