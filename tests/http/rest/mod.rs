//! The REST API as curl, browsers and tools use it: its resources, access control, and API
//! documents.

mod access;
mod calls;
mod clients;
mod connections;
mod controls;
mod dead_letters;
mod declared;
mod delayed;
mod documents;
mod filters;
mod group_messages;
mod groups;
mod history;
mod leases;
mod message_options;
mod messages;
mod parts;
mod queues;
mod records;
mod refusals;
mod schedules;
mod schemas;
mod trace_context;
mod unknown_parameters;

mod slow {
    mod generated;
}

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::http::{Answer, ask};

const JSON: (&str, &str) = ("content-type", "application/json");

/// Sends a request with a JSON body.
fn send(broker: &Broker, method: &str, path: &str, body: &Value) -> Answer {
    ask(broker.http, method, path, &[JSON], body.to_string().as_bytes())
}

fn post(broker: &Broker, path: &str, body: &Value) -> Answer {
    send(broker, "POST", path, body)
}

fn get(broker: &Broker, path: &str) -> Answer {
    ask(broker.http, "GET", path, &[], b"")
}

/// `shop.v1.Order` covers a string, a 64-bit integer, an enum, a timestamp and bytes.
const ORDER: &str = r#"syntax = "proto3";
package shop.v1;
import "google/protobuf/timestamp.proto";
enum State { STATE_UNSPECIFIED = 0; STATE_PAID = 1; }
message Order {
  string id = 1;
  uint64 quantity = 2;
  State state = 3;
  google.protobuf.Timestamp placed_at = 4;
  bytes signature = 5;
}
message Receipt { string order_id = 1; }
"#;

/// Registers `shop.v1.Order` as the contract of a queue.
fn register_order(broker: &Broker, queue: &str) {
    let body = serde_json::json!({"files": {"order.proto": ORDER}, "message_type": "shop.v1.Order", "reply_type": "shop.v1.Receipt"});
    post(broker, &format!("/api/v1/schemas/{queue}"), &body).ok();
}
