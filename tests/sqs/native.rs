//! Queues that SQS clients share with typed clients, with REST and with other groups.

use std::time::{SystemTime, UNIX_EPOCH};

use qwerq_broker::timestamp::parse_ms;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{run_ok, stdout};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::sqs::{Sqs, bodies, code, start, text};

/// `Order { id: "o-1", total_cents: 990 }`
const ORDER: &[u8] = b"\n\x03o-1\x10\xde\x07";

fn rest(broker: &Broker, path: &str, body: &Value) -> Value {
    ask(
        broker.http,
        "POST",
        &format!("/api/v1/{path}"),
        &[("Content-Type", "application/json")],
        body.to_string().as_bytes(),
    )
    .ok()
}

fn register(broker: &Broker, queue: &str) {
    let order = "syntax = \"proto3\"; message Order { string id = 1; int64 total_cents = 2; }";
    rest(broker, &format!("schemas/{queue}"), &json!({"files": {"order.proto": order}}));
}

#[test]
fn an_sqs_publisher_and_a_typed_consumer_share_a_queue() {
    let (broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    register(&broker, "orders");
    let mut typed = Raw::hello(broker.address);
    typed.consume("orders", "billing", 1);
    assert_eq!(bodies(&queue.receive()), [""; 0]);
    for (wrong, says) in [
        (r#"{"total_cents": "many"}"#, "total_cents"),
        (r#"{"totl": 1}"#, "totl"),
        ("no JSON", "JSON"),
    ] {
        let answer = queue.call("SendMessage", json!({"MessageBody": wrong}));
        assert!(
            code(&answer) == "InvalidMessageContents" && answer.text().contains(says),
            "{}",
            answer.text()
        );
    }

    assert!(run_ok(&broker, &["queue", "refusals", "orders"]).contains("total_cents"));
    let body = r#"{ "total_cents":990, "id": "o-1" }"#;
    let sent =
        queue.send_with(body, json!({"MessageAttributes": {"source": text("String", "shop")}}));
    let delivered = typed.take_one();
    assert_eq!(
        (&delivered.payload[..], delivered.headers.len(), &*delivered.headers[0].value),
        (ORDER, 1, "shop")
    );

    let id = hex::encode(&delivered.id);
    assert_eq!(sent["MessageId"].as_str().expect("an id").replace('-', ""), id);
    assert_eq!(bodies(&queue.receive()), [body]);
}

#[test]
fn a_typed_publisher_and_an_sqs_consumer_share_a_queue_and_its_dead_letters() {
    let (broker, sqs) = start(&[]);
    let dead = sqs.create("dead", json!({}));
    let queue = sqs.create("orders", dead.as_target(1));
    register(&broker, "orders");
    Raw::hello(broker.address).publish_payloads("orders", &[ORDER]);
    for at in [queue, dead] {
        let got = at.one();
        assert_eq!(
            (&got["Body"], &got["MessageAttributes"]),
            (&json!(r#"{"id":"o-1","totalCents":"990"}"#), &Value::Null)
        );
        at.hide(&got, 0);
    }
}

#[test]
fn a_dead_letter_is_decoded_despite_a_different_version_number() {
    let (broker, sqs) = start(&[]);
    let [dead, queue] = ["dead", "orders"].map(|name| sqs.create(name, json!({})));
    rest(
        &broker,
        "schemas/orders",
        &json!({"files": {"order.proto": "syntax = \"proto3\"; message Order { string id = 1; }"}}),
    );
    register(&broker, "orders");
    register(&broker, "dead");
    queue.set(dead.as_target(1));
    Raw::hello(broker.address).publish_payloads("orders", &[ORDER]);
    queue.hide(&queue.one(), 0);
    assert_eq!(dead.one()["Body"], r#"{"id":"o-1","totalCents":"990"}"#);
}

#[test]
fn a_payload_with_invalid_sqs_characters_is_base64_encoded() {
    let (broker, sqs) = start(&[]);
    let headers = json!({"source": "web", "empty": "", "bell": "\u{7}"});
    for payload in ["dGV4dA==", "/wA=", "GyA="] {
        rest(
            &broker,
            "queues/shop.orders/messages",
            &json!({"payload_base64": payload, "headers": headers}),
        );
    }
    let got = sqs.create("shop.orders", json!({})).receive();
    assert_eq!(bodies(&got), ["text", "/wA=", "GyA="]);
    assert_eq!(got[0]["MessageAttributes"], json!({"source": text("String", "web")}));
    assert_eq!(got[1]["MessageAttributes"]["Content-Transfer-Encoding"], text("String", "base64"));
}

#[test]
fn a_native_queue_keeps_its_options_and_its_dead_letter_queue() {
    let (broker, sqs) = start(&[]);
    run_ok(&broker, &["queue", "create", "orders", "--max-deliveries", "1"]);
    let queue = sqs.create("orders", json!({}));
    let dead = sqs.queue("orders.dlq");
    assert_eq!(queue.attributes()["RedrivePolicy"], dead.as_target(1)["RedrivePolicy"]);

    queue.set(dead.as_target(1));
    queue.send("poison");
    queue.hide(&queue.one(), 0);
    until("it is a dead letter", || {
        dead.call("GetQueueAttributes", json!({})).status == 200 && dead.counts() == [1, 0, 0]
    });
    assert_eq!(dead.ok("ListDeadLetterSourceQueues", json!({})), json!({"queueUrls": [queue.url]}));
    assert_eq!(dead.attributes()["RedrivePolicy"], Value::Null);
    assert_eq!(dead.refused("SendMessage", json!({"MessageBody": "x"})), "UnsupportedOperation");

    sqs.ok("StartMessageMoveTask", json!({"SourceArn": dead.arn}));
    assert_eq!(queue.one()["Body"], "poison");
    run_ok(&broker, &["queue", "create", "drops", "--on-failure", "drop", "--max-deliveries", "3"]);
    assert_eq!(sqs.queue("drops").attributes()["RedrivePolicy"], r#"{"maxReceiveCount":3}"#);
}

#[test]
fn each_group_has_its_own_url_and_gets_every_message() {
    let (broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let [billing, shipping] = ["orders~billing", "orders%7Eshipping"].map(|name| sqs.queue(name));
    assert_eq!(
        sqs.ok("GetQueueUrl", json!({"QueueName": "orders~billing"}))["QueueUrl"],
        billing.url
    );
    assert_eq!((billing.receive(), shipping.receive()), (vec![], vec![]));

    queue.send("a");
    let got = billing.one();
    assert_eq!(code(&shipping.try_delete(&got)), "ReceiptHandleIsInvalid");
    billing.delete(&got);
    assert_eq!((billing.counts(), shipping.counts()), ([0, 0, 0], [1, 0, 0]));

    shipping.delete(&shipping.one());
    assert_eq!(
        queue.counts(),
        [0, 0, 0],
        "nothing is kept for the group `default`, which nobody has used"
    );

    queue.send("b");
    assert_eq!(
        billing.refused("SetQueueAttributes", json!({"Attributes": {"DelaySeconds": "1"}})),
        "UnsupportedOperation"
    );

    billing.ok("PurgeQueue", json!({}));
    assert_eq!(billing.counts(), [0, 0, 0]);
    billing.ok("DeleteQueue", json!({}));
    assert_eq!(shipping.one()["Body"], "b");
    run_ok(&broker, &["queue", "update", "orders", "--groups", "declared"]);
    assert_eq!(billing.refused("ReceiveMessage", json!({})), "NonExistentQueue");
}

#[test]
fn a_typed_message_stays_json_through_a_chain_and_a_move_that_skips_leased_ones() {
    let (broker, sqs) = start(&[]);
    let last = sqs.create("last", json!({}));
    let other = sqs.create("other", json!({}));
    let dead = sqs.create("dead", last.as_target(1));
    let queue = sqs.create("orders", dead.as_target(1));
    register(&broker, "orders");
    Raw::hello(broker.address).publish_payloads("orders", &[ORDER, ORDER]);
    for at in [&queue, &queue, &dead, &dead] {
        at.hide(&at.one(), 0);
    }

    let held = last.one();
    sqs.ok("StartMessageMoveTask", json!({"SourceArn": last.arn, "DestinationArn": other.arn}));
    for message in [&held, &other.one()] {
        assert_eq!(
            serde_json::from_str::<Value>(message["Body"].as_str().expect("a body")).expect("JSON")
                ["id"],
            "o-1"
        );
    }
    assert_eq!((last.counts(), other.counts()), ([0, 1, 0], [0, 1, 0]));
}

#[test]
fn create_queue_with_the_name_of_a_group_creates_the_group() {
    let (_broker, sqs) = start(&[]);
    let [queue, billing, _] =
        ["orders", "orders~billing", "orders~billing"].map(|name| sqs.create(name, json!({})));
    queue.send("paid");
    queue.delete(&queue.one());
    assert_eq!(bodies(&billing.receive()), ["paid"]);
}

#[test]
fn a_message_without_a_key_in_a_fifo_queue_is_a_group_of_its_own() {
    let (broker, sqs) = start(&[]);
    let queue = sqs.create_fifo("a.fifo", json!({}));
    rest(&broker, "queues/a.fifo/messages", &json!({"payload_text": "x"}));
    let got = queue.one();
    assert_eq!(
        [&got["Attributes"]["MessageGroupId"], &got["Attributes"]["MessageDeduplicationId"]],
        [&got["MessageId"]; 2]
    );
}

#[test]
fn on_invalid_dlq_keeps_json_that_breaks_the_contract() {
    let (broker, sqs) = start(&["--on-invalid", "dlq"]);
    let queue = sqs.create("orders", json!({}));
    register(&broker, "orders");
    // The second one is valid protobuf: an id of 32 bytes.
    let wrong = [r#"{"id": 5}"#.to_owned(), format!("\n {}", "x".repeat(32))];
    for body in &wrong {
        queue.send(body);
    }
    let one = rest(&broker, "queues/orders/messages", &json!({"body": {"totl": 1}}));
    assert!(one["dead_lettered"].to_string().contains("totl"), "{one}");

    let many = rest(
        &broker,
        "queues/orders/messages",
        &json!([{}, {"body": {"id": "o-1"}}, {"body": {"id": 6}}]),
    );
    assert_eq!(
        [1, 2].map(|at| many["results"][at]["dead_lettered"].is_object()),
        [false, true],
        "{many}"
    );
    assert_eq!(bodies(&queue.receive()), [r#"{"id":"o-1"}"#]);
    assert_eq!(
        bodies(&sqs.queue("orders.dlq").receive()),
        [&wrong[0], &wrong[1], r#"{"totl":1}"#, r#"{"id":6}"#]
    );
}

#[test]
fn a_longer_retention_period_reaches_waiting_and_delayed_messages_and_dead_letters() {
    let (mut broker, sqs) = start(&[]);
    let dead = sqs.create("dead", json!({"MessageRetentionPeriod": "3600"}));
    let queue = sqs.create("orders", dead.as_target(1));
    queue.send("failed");
    queue.hide(&queue.one(), 0);
    queue.send("waits");
    queue.send_with("delayed", json!({"DelaySeconds": 900}));
    for seconds in ["1209600", "60"] {
        for queue in [&queue, &dead] {
            queue.set(json!({"MessageRetentionPeriod": seconds}));
        }
    }

    broker.kill();
    broker.restart();
    assert_eq!(Sqs::of(&broker).queue("orders").counts(), [1, 0, 1]);
    for (name, count) in [("orders", 2), ("dead", 1)] {
        let dump = stdout(&broker.run(&["queue", "dump", name]));
        let expiry =
            |line| parse_ms(serde_json::from_str::<Value>(line).ok()?["expires_at"].as_str()?).ok();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
        let days_left: Vec<_> = dump
            .lines()
            .filter_map(expiry)
            .map(|at| (at / 1_000 - now.as_secs() + 43_200) / 86_400)
            .collect();
        assert_eq!(days_left, vec![14; count], "{dump}");
    }
}

#[test]
fn only_a_queue_of_the_sqs_port_deletes_a_failed_message_when_it_expires() {
    let (broker, sqs) = start(&[]);
    run_ok(&broker, &["queue", "create", "native"]);
    let dead = sqs.create("dead", json!({}));
    let mut raw = Raw::hello(broker.address);

    for (name, queue) in
        [("native", sqs.queue("native")), ("ported", sqs.create("ported", dead.as_target(5)))]
    {
        run_ok(&broker, &["publish", name, "job", "--ttl", "6s"]);
        queue.hide(&queue.one(), 0);
    }
    for name in ["native", "ported"] {
        until("the message has expired", || raw.info(name).depth == 0);
    }

    assert_eq!(bodies(&sqs.queue("native.dlq").receive()), ["job"]);
    assert_eq!(dead.counts(), [0, 0, 0]);
}

#[test]
fn an_sqs_delete_acknowledges_a_fan_in_part() {
    let (broker, sqs) = start(&[]);
    let queue = sqs.create("pages", json!({}));
    run_ok(
        &broker,
        &["publish", "reports", "may", "--delay", "1d", "--delay-key", "may", "--parts", "1"],
    );
    run_ok(&broker, &["publish", "pages", "page", "--part-of", "reports/may", "--part", "0"]);
    queue.delete(&queue.one());
    assert!(
        run_ok(&broker, &["consume", "reports", "-n", "1"])
            .contains(r#""qwerq-parts-acknowledged":"1""#)
    );
}
