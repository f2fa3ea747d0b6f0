//! Publish and PublishBatch.

use qwerq_grpc::rpc::published_batch::result::Outcome;
use qwerq_grpc::rpc::{self, PublishOptions, QueueBatch, QueueMessage, TakeRequest};
use serde_json::{Value, json};

use crate::client::{INVALID_ARGUMENT, NOT_FOUND, delivery_of, order};
use crate::{register, rest, start};

/// Returns an order whose `id` is not UTF-8.
fn broken() -> QueueMessage {
    QueueMessage { body: Some(b"\x0a\x01\xff"[..].into()), options: None }
}

#[test]
fn a_message_keeps_its_bytes_and_gets_the_options_that_rest_has() {
    let (broker, mut client) = start(&[]);
    let parent = "00-4e1c0a9b7d3f46a28c5b90e1f2a37d64-5d2e8f1a6b3c9047-01";
    client.metadata.push(("traceparent", parent.to_owned()));
    let options = PublishOptions {
        idempotency_key: "once".into(),
        ordering_key: "ada".into(),
        headers: [("source".into(), "web".into())].into(),
        lane: "acme".into(),
        priority: Some(0),
        unique_key: "only".into(),
        id: "01KBCS6XTW0000000000000001".into(),
        client: "shop/1.2".into(),
        ..PublishOptions::default()
    };
    // The fields are out of order, which encoding them again would change.
    let message =
        QueueMessage { body: Some(b"\x10\x01\x0a\x01a"[..].into()), ..order("", options) };
    let publish = || client.call::<rpc::Published>("Publish", &message).expect("it is valid");
    let (first, second) = (publish(), publish());
    assert_eq!((first.seq, first.duplicate, second.duplicate), (Some(0), false, true));

    let stored =
        rest(&broker, "GET", "queues/orders/messages", &Value::Null).ok()["messages"].take();
    let expected = json!({
        "id": "01KBCS6XTW0000000000000001", "ordering_key": "ada", "lane": "acme", "priority": 0,
        "unique_key": "only", "headers": {"source": "web", "traceparent": parent},
    });
    for (key, value) in expected.as_object().unwrap() {
        assert_eq!(&stored[0][key], value, "{key}");
    }
    assert_eq!(Some(client.take_one().body), message.body);

    let clients = rest(&broker, "GET", "schemas/orders/clients", &Value::Null).ok().to_string();
    assert!(
        clients.contains(r#""client":"shop""#) && clients.contains(r#""client_version":"1.2""#)
    );
}

#[test]
fn a_delayed_message_waits_for_its_parts() {
    let (_broker, client) = start(&[]);
    let publish = |id, options| client.call::<rpc::Published>("Publish", &order(id, options));
    let whole = PublishOptions {
        delay_key: "may".into(),
        deliver_at: Some(prost_types::Timestamp { seconds: 0, nanos: -1 }),
        parts: Some(rpc::Parts { count: 1, ..rpc::Parts::default() }),
        ..PublishOptions::default()
    };
    let refused = publish("whole", whole.clone()).unwrap_err();
    assert!(refused.code == INVALID_ARGUMENT && refused.message.contains("deliver_at"));

    let hour = PublishOptions { deliver_at: None, delay_ms: Some(3_600_000), ..whole };
    let whole = publish("whole", hour).unwrap();
    let part = rpc::Part { delay_key: "may".into(), id: whole.id.clone(), ..rpc::Part::default() };
    publish("part", PublishOptions { part: Some(part), ..PublishOptions::default() }).unwrap();
    client.settle("Ack", &crate::client::lease_of(&client.take_one()));
    assert_eq!((whole.seq, &delivery_of(&client.take_one()).id), (None, &whole.id));
}

#[test]
fn a_refusal_names_its_error_and_its_field() {
    let (_broker, client) = start(&[]);
    let refused = client.call::<rpc::Published>("Publish", &broken()).unwrap_err();
    assert_eq!(refused.kind(), (INVALID_ARGUMENT, "schema-violation"));
    assert!(refused.message.starts_with("schema-violation: ") && refused.message.contains("id"));

    let forgotten = client.call::<rpc::Published>("Publish", &QueueMessage::default()).unwrap_err();
    assert!(forgotten.code == INVALID_ARGUMENT && forgotten.message.contains("body"));
}

#[test]
fn a_batch_has_a_result_for_each_message_unless_it_is_atomic() {
    let (_broker, client) = start(&[]);
    let good = || order("a", PublishOptions::default());
    for bad in [broken(), QueueMessage::default()] {
        let batch = QueueBatch { messages: vec![good(), bad], atomic: true };
        let refused = client.call::<rpc::PublishedBatch>("PublishBatch", &batch).unwrap_err();
        assert!(refused.code == INVALID_ARGUMENT && refused.message.contains("messages[1]"));
    }

    let messages = vec![QueueMessage::default(), good(), broken(), good()];
    let batch = QueueBatch { messages, atomic: false };
    let results = client.call::<rpc::PublishedBatch>("PublishBatch", &batch).unwrap().results;
    let outcomes = results.into_iter().map(|result| match result.outcome.unwrap() {
        Outcome::Published(published) => published.seq.unwrap().to_string(),
        Outcome::Refused(refusal) => refusal.code,
    });
    assert_eq!(outcomes.collect::<Vec<_>>(), ["invalid-argument", "0", "schema-violation", "1"]);
}

#[test]
fn no_method_creates_a_queue() {
    let (broker, mut client) = start(&[]);
    for version in ["active".to_owned(), "ab".repeat(32)] {
        client.service = format!("q_ordres.c_{version}");
        assert_eq!(client.publish("a").unwrap_err().kind(), (NOT_FOUND, "queue-not-found"));
        let taken = client.take(TakeRequest::default());
        assert_eq!(taken.unwrap_err().kind(), (NOT_FOUND, "queue-not-found"));
    }
    rest(&broker, "GET", "queues/ordres", &Value::Null).problem(404, "queue-not-found");
}

#[test]
fn an_unregistered_version_is_validated_against_the_active_one() {
    let (broker, mut client) = start(&[]);
    register(&broker, "eu-west.big_orders", crate::FIELDS);
    client.service = format!("q_eu_1west_0big__orders.c_{}", "ab".repeat(32));
    client.publish("a").unwrap();
    let refused = client.call::<rpc::Published>("Publish", &broken()).unwrap_err();
    assert_eq!(refused.error, "schema-violation");
    assert_eq!(client.take(TakeRequest::default()).unwrap().len(), 1);
}
