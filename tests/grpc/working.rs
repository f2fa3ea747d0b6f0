//! Take, and the methods that renew and end leases.

use prost::Message;
use qwerq_grpc::rpc::{self, Failure, PublishOptions, QueueMessage, TakeRequest};
use serde_json::{Value, json};

use crate::client::{Grpc, INVALID_ARGUMENT, delivery_of, lease_of, order};
use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::{FIELDS, Order, count, port, register, rest, start};

fn dead_letters(broker: &Broker, queue: &str) -> Value {
    rest(broker, "GET", &format!("queues/{queue}/dlq"), &Value::Null).ok()["letters"].take()
}

#[test]
fn a_job_is_retried_snoozed_and_rejected() {
    let (broker, client) = start(&[]);
    client.publish("a").unwrap();
    let failure = |job: &rpc::queue_taken::Job| Failure {
        lease: delivery_of(job).lease.clone(),
        error: "declined".into(),
        stack: "at bill".into(),
        ..Failure::default()
    };
    let mut attempts = Vec::new();
    for snooze in [true, false] {
        let job = client.take_one();
        attempts.push(delivery_of(&job).attempt);
        let retry = Failure { delay_ms: Some(0), snooze, ..failure(&job) };
        assert!(client.settle("Retry", &retry).is_empty());
        assert_eq!(client.settle("Retry", &retry), [retry.lease.as_str()]);
        assert_eq!(client.settle("Renew", &lease_of(&job)), [retry.lease]);
    }

    let job = client.take_one();
    assert_eq!((attempts, delivery_of(&job).attempt), (vec![1, 1], 2));
    let unclear = client.call::<rpc::Settled>("Reject", &Failure { snooze: true, ..failure(&job) });
    assert_eq!(unclear.unwrap_err().code, INVALID_ARGUMENT);
    assert!(client.settle("Reject", &failure(&job)).is_empty());
    let letter = dead_letters(&broker, "orders")[0].to_string();
    assert!(letter.contains("declined") && letter.contains("at bill"), "{letter}");
}

#[test]
fn a_lease_survives_a_restart_and_its_ack_carries_a_result() {
    let (mut broker, client) = start(&[]);
    rest(&broker, "PATCH", "queues/orders", &json!({"keep_finished_ms": 3_600_000})).ok();
    let id = client.publish("a").unwrap().id;
    let job = client.take_one();
    assert!(broker.terminate().success());
    broker.restart();

    let client = Grpc::connect(port(&broker), &client.service);
    assert_eq!(client.take(TakeRequest::default()).unwrap(), []);
    assert!(client.settle("Renew", &lease_of(&job)).is_empty());
    let ack =
        rpc::QueueAck { leases: lease_of(&job).leases, result: Some(b"\x0a\x02r7"[..].into()) };
    assert!(client.settle("Ack", &ack).is_empty());
    assert_eq!(client.settle("Ack", &ack), ack.leases);

    let status = rest(&broker, "GET", &format!("queues/orders/messages/{id}/status"), &Value::Null);
    assert!(status.text().contains(r#"{"number":"r7"}"#), "{}", status.text());
}

#[test]
fn a_worker_gets_no_message_that_it_would_misread() {
    let (broker, client) = start(&[]);
    register(&broker, "orders", "string id = 1; sint64 seconds = 2;");
    for id in ["a", "b"] {
        rest(
            &broker,
            "POST",
            "queues/orders/messages",
            &json!({"body": {"id": id, "seconds": 60}}),
        )
        .ok();
    }

    let only_ids = TakeRequest { reads: vec!["id".into()], ..TakeRequest::default() };
    assert_eq!(client.take(only_ids).unwrap().len(), 1);
    assert_eq!(client.take(TakeRequest::default()).unwrap(), []);
    assert_eq!(dead_letters(&broker, "orders")[0]["body"]["id"], "b");
}

#[test]
fn a_body_from_before_the_contract_does_not_fail_the_other_jobs() {
    let (broker, mut client) = start(&[]);
    let early = json!([{"payload_text": "not protobuf"}, {"payload_base64": "CgFh"}]);
    rest(&broker, "POST", "queues/early/messages", &early).ok();
    client.service = format!("q_early.c_{}", register(&broker, "early", FIELDS));

    let jobs = client.take(TakeRequest { max: 10, ..TakeRequest::default() }).unwrap();
    let ids: Vec<_> = jobs.into_iter().map(|job| Order::decode(job.body).unwrap().id).collect();
    assert_eq!(ids, ["a"]);
    assert_eq!(dead_letters(&broker, "early")[0]["payload_text"], "not protobuf");
}

#[test]
fn a_cancelled_take_uses_no_attempt_and_a_wait_ends_before_its_deadline() {
    let (broker, mut client) = start(&[]);
    let long = TakeRequest { wait_ms: Some(60_000), ..TakeRequest::default() };
    let waiting = client.start("Take", &long);
    until("the Take waits", || count(&broker, "consumers") == 1);
    drop(waiting);
    until("the Take has ended", || count(&broker, "consumers") == 0);

    // Without a window, the broker cannot send the response that it has built.
    let blocked = Grpc::connect_without_window(port(&broker), &client.service);
    client.publish("a").unwrap();
    let unsent = blocked.start("Take", &TakeRequest { lease_ms: 3_600_000, ..long.clone() });
    until("the message is leased", || count(&broker, "in_flight") == 1);
    drop(unsent);
    assert_eq!(delivery_of(&client.take_one()).attempt, 1);

    client.metadata.push(("grpc-timeout", "4S".to_owned()));
    assert_eq!(client.call::<rpc::QueueTaken>("Take", &long).unwrap().jobs, []);
}

#[test]
fn a_response_stays_below_the_limit_of_stubs_unless_one_message_is_larger() {
    let (broker, client) = start(&[]);
    rest(&broker, "PATCH", "queues/orders", &json!({"max_message_bytes": 8 << 20})).ok();
    for megabytes in [1, 1, 1, 1, 1, 5] {
        let message = order(&"x".repeat(megabytes * 1_000_000), PublishOptions::default());
        client
            .call::<rpc::Published>("Publish", &QueueMessage { options: None, ..message })
            .unwrap();
    }
    let take = || client.take(TakeRequest { max: 10, ..TakeRequest::default() }).unwrap().len();
    assert_eq!([take(), take(), take(), take()], [2, 2, 1, 1]);
}

#[test]
fn a_new_group_of_a_stream_starts_where_it_says() {
    let (broker, mut client) = start(&[]);
    rest(&broker, "PUT", "queues/events", &json!({"mode": "stream"})).ok();
    client.service = format!("q_events.c_{}", register(&broker, "events", FIELDS));
    for id in ["a", "b"] {
        client.publish(id).unwrap();
    }

    assert_eq!(client.take(TakeRequest::default()).unwrap_err().kind(), (9, "group-required"));
    let second = TakeRequest { group: "g".into(), from: "offset=1".into(), ..Default::default() };
    assert_eq!(delivery_of(&client.take(second).unwrap()[0]).seq, 1);
}
