//! The scenarios `json` and `rest-reads`: the rate and the broker's CPU time of JSON publishes over
//! REST and SQS, and of REST reads. Both use a nested order of about 1 KiB of JSON.

use std::io;
use std::time::Instant;

use qwerq::{Client, NewSchema};
use qwerq_cli_support::failure::Failure;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::compare::Values;
use crate::http_client::{HttpClient, Request};
use crate::load::{Load, compile};
use crate::pairs::short;
use crate::process::{BrokerProcess, Launch};
use crate::target::Target;

const QUEUE: &str = "qwerq-bench-json";

/// Minimum number of connections. Each has one request in flight, so fewer would measure only the
/// disk.
const CONNECTIONS_MIN: usize = 32;

const PROTO: &str = r#"syntax = "proto3";

package qwerq.bench;

import "google/protobuf/timestamp.proto";

message Order {
  enum Status { STATUS_UNSPECIFIED = 0; STATUS_PAID = 1; }
  message Customer { string name = 1; string email = 2; string address = 3; }
  message Line { string sku = 1; string title = 2; uint32 quantity = 3; int64 price_cents = 4; }

  string id = 1;
  Customer customer = 2;
  repeated Line lines = 3;
  Status status = 4;
  double discount = 5;
  google.protobuf.Timestamp placed_at = 6;
  map<string, string> labels = 7;
}
"#;

/// One request that is repeated.
struct Case {
    name: &'static str,
    address: String,
    request: Request,
    /// How many messages or reads each request counts for.
    weight: u64,
    unit: &'static str,
}

/// Measures single and batched publishes over both APIs.
pub(crate) async fn publishes(launch: &Launch, load: &Load) -> Result<Values, Failure> {
    let broker = BrokerProcess::start_with(launch, vec!["--sqs-port=0".to_owned()])?;
    let order = order().to_string();
    let entries: Value =
        (0..10).map(|id| json!({"Id": id.to_string(), "MessageBody": order})).collect();
    let send = Request::sqs("SendMessage", QUEUE, json!({"MessageBody": order}));
    let send_batch = Request::sqs("SendMessageBatch", QUEUE, json!({"Entries": entries}));

    let mut values = Values::new();
    for (name, address, request, weight) in [
        ("json.rest", broker.http_address(), rest_publish(1), 1),
        ("json.rest_batch", broker.http_address(), rest_publish(100), 100),
        ("json.sqs", broker.sqs_address(), send, 1),
        ("json.sqs_batch", broker.sqs_address(), send_batch, 10),
    ] {
        let client = prepare(&broker).await?;
        let case = Case { name, address, request, weight, unit: "msg/s" };
        let sent = case.measure(&broker, load, &mut values).await?;

        // A batch has the status 200 even if some of its messages are refused.
        let stored = client.queue_info(QUEUE).await?.depth;
        if stored != sent {
            return Err(Failure::failed(format!("{name} stored {stored} of {sent} messages")));
        }
        client.close().await?;
    }
    Ok(values)
}

/// Measures reads of a queue, of the broker's statistics, and of a page of messages.
pub(crate) async fn reads(launch: &Launch, load: &Load) -> Result<Values, Failure> {
    let broker = BrokerProcess::start(launch)?;
    prepare(&broker).await?.close().await?;
    let address = broker.http_address();
    HttpClient::connect(&address)
        .and_then(|mut http| http.send(&rest_publish(20)))
        .map_err(request_failed)?;

    let mut values = Values::new();
    for (name, path) in [
        ("rest_reads.queue", format!("/api/v1/queues/{QUEUE}")),
        ("rest_reads.stats", "/api/v1/stats".to_owned()),
        ("rest_reads.messages", format!("/api/v1/queues/{QUEUE}/messages")),
    ] {
        let request = Request::get(&path);
        let case = Case { name, address: address.clone(), request, weight: 1, unit: "req/s" };
        case.measure(&broker, load, &mut values).await?;
    }
    Ok(values)
}

impl Case {
    /// Adds the rate and the CPU time to `values`. Returns the number of messages or reads.
    async fn measure(
        &self,
        broker: &BrokerProcess,
        load: &Load,
        values: &mut Values,
    ) -> Result<u64, Failure> {
        let load = Load { connections: load.connections.max(CONNECTIONS_MIN), ..short(load) };
        let cpu_before = broker.cpu_time()?;
        let began = Instant::now();
        let total = self.repeat(&load).await.map_err(request_failed)?;
        let seconds = began.elapsed().as_secs_f64();
        let cpu_us = broker.cpu_time()?.saturating_sub(cpu_before).as_secs_f64() * 1e6;

        values.push((format!("{}.per_s", self.name), total as f64 / seconds, self.unit));
        values.push((format!("{}.cpu_us", self.name), cpu_us / total as f64, "us"));
        Ok(total)
    }

    async fn repeat(&self, load: &Load) -> io::Result<u64> {
        let mut running = JoinSet::new();
        for _ in 0..load.connections {
            let mut http = HttpClient::connect(&self.address)?;
            let mut pace = load.pace();
            let request = self.request.clone();
            let weight = self.weight;
            running.spawn_blocking(move || {
                let mut total = 0;
                while pace.due_blocking(weight) > 0 {
                    if total < pace.sent {
                        http.send(&request)?;
                        total += weight;
                    }
                }
                Ok(total)
            });
        }
        running.join_all().await.into_iter().sum()
    }
}

/// Creates an empty queue with the contract, and returns the client that did so.
async fn prepare(broker: &BrokerProcess) -> Result<Client, Failure> {
    let schema = NewSchema {
        queue: QUEUE.to_owned(),
        descriptor_set: compile(PROTO)?.into(),
        message_type: "qwerq.bench.Order".to_owned(),
        ..NewSchema::default()
    };
    let target = Target::of(broker);
    let client = target.connect(1).await?;
    target.fresh_queue(&client, QUEUE).await?;
    client.register_schema(schema).await?;
    Ok(client)
}

fn order() -> Value {
    let line = |number: u32| {
        json!({
            "sku": format!("sku-{number:06}"),
            "title": "Stainless steel water bottle, 750 ml",
            "quantity": number,
            "priceCents": "1990",
        })
    };
    json!({
        "id": "o-0000004711",
        "customer": {"name": "Ada Lovelace", "email": "ada@example.com", "address": "12 Mill Road"},
        "lines": (1..=8).map(line).collect::<Value>(),
        "status": "STATUS_PAID",
        "discount": 0.15,
        "placedAt": "2026-01-31T09:30:00Z",
        "labels": {"channel": "web", "region": "eu"},
    })
}

fn rest_publish(count: usize) -> Request {
    let message = json!({"body": order()});
    let body = if count == 1 { message } else { vec![message; count].into() };
    Request::post(&format!("/api/v1/queues/{QUEUE}/messages"), &body.to_string())
}

fn request_failed(error: io::Error) -> Failure {
    Failure::failed(format!("an HTTP request failed: {error}"))
}
