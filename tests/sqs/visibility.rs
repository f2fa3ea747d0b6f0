//! Receipt handles, visibility timeouts and long polls.

use std::io::Write;
use std::thread;

use serde_json::{Value, json};

use crate::client::{Sqs, bodies, code, start};
use crate::support::broker::Broker;
use crate::support::http::ask;
use crate::support::patience::{connect, until};

/// The receives that wait for a message of `orders`.
fn waiting(broker: &Broker) -> Value {
    ask(broker.http, "GET", "/api/v1/queues/orders", &[], b"").ok()["groups"][0]["consumers"].clone()
}

#[test]
fn every_receive_counts_and_there_is_no_limit_and_no_backoff() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"VisibilityTimeout": "0"}));
    queue.send("again");
    let first = queue.one()["Attributes"].take();
    for count in 2..=12 {
        until("the message is visible", || queue.counts() == [1, 0, 0]);
        let [got] = &queue.receive_with(json!({"VisibilityTimeout": count % 2 * 60}))[..] else {
            panic!("receive {count} gets one message")
        };
        assert_eq!(got["Attributes"]["ApproximateReceiveCount"], count.to_string());
        assert_eq!(got["Attributes"]["ApproximateFirstReceiveTimestamp"], first["ApproximateFirstReceiveTimestamp"]);
        queue.hide(got, 0);
    }
}

#[test]
fn a_handle_deletes_unless_a_later_receive_exists() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    queue.send("a");
    let (older, newer) = (queue.one_with(json!({"VisibilityTimeout": 0})), queue.one_with(json!({"VisibilityTimeout": 1})));
    queue.delete(&older);
    until("the timeout has passed", || queue.counts() == [1, 0, 0]);
    queue.hide(&newer, 60);
    assert_eq!((queue.receive(), queue.counts()), (vec![], [0, 1, 0]));
    queue.hide(&newer, 0);
    queue.delete(&newer);
    assert_eq!(queue.counts(), [0, 0, 0]);
    queue.send("b");
    queue.delete(&newer);
    assert_eq!(code(&queue.try_hide(&newer, 5)), "InvalidParameterValue");
    assert_eq!(bodies(&queue.receive()), ["b"]);
}

#[test]
fn a_changed_handle_or_that_of_another_queue_is_invalid() {
    let (_broker, sqs) = start(&[]);
    let [queue, other] = ["orders", "other"].map(|name| sqs.create(name, json!({})));
    queue.send("a");
    other.send("a");
    let got = queue.one();
    other.one();
    assert_eq!(code(&other.try_delete(&got)), "ReceiptHandleIsInvalid");
    let handle = got["ReceiptHandle"].as_str().expect("a handle");
    for at in (0..handle.len()).step_by(7) {
        let changed = format!("{}{}{}", &handle[..at], if &handle[at..=at] == "A" { 'B' } else { 'A' }, &handle[at + 1..]);
        assert_eq!(code(&queue.try_delete(&json!({"ReceiptHandle": changed}))), "ReceiptHandleIsInvalid");
    }
    assert_eq!(code(&queue.try_hide(&got, 43_201)), "InvalidParameterValue");
    assert_eq!((queue.counts(), other.counts()), ([0, 1, 0], [0, 1, 0]));
}

#[test]
fn a_restart_delivers_again_at_once_and_old_handles_still_delete() {
    let (mut broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"VisibilityTimeout": "600"}));
    queue.send("done");
    queue.send("again");
    let done = queue.receive().remove(0);
    broker.kill();
    broker.restart();
    let queue = Sqs::of(&broker).queue("orders");
    queue.delete(&done);
    assert_eq!(bodies(&queue.receive()), ["again"]);
}

#[test]
fn a_long_poll_ends_with_the_first_message_with_its_client_or_with_the_broker() {
    let (mut broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"ReceiveMessageWaitTimeSeconds": "20"}));
    let body = json!({"QueueUrl": "orders"}).to_string();
    let mut leaves = connect(sqs.address);
    write!(leaves, "POST / HTTP/1.1\r\nX-Amz-Target: AmazonSQS.ReceiveMessage\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .expect("it is sent");
    until("the receive waits", || waiting(&broker) == 1);
    drop(leaves);
    until("the receive has ended", || waiting(&broker) == 0);
    thread::scope(|scope| {
        let received = scope.spawn(|| queue.receive());
        until("the receive waits", || waiting(&broker) == 1);
        queue.send("now");
        let got = received.join().expect("it ends");
        assert_eq!((bodies(&got), &got[0]["Attributes"]["ApproximateReceiveCount"]), (vec!["now"], &json!("1")));
        let received = scope.spawn(|| queue.receive());
        until("the receive waits", || waiting(&broker) == 1);
        assert!(broker.terminate().success());
        assert_eq!(received.join().expect("it ends"), Vec::<Value>::new());
    });
}
