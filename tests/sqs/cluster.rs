//! Followers that pass requests to the leader.

use std::io::Write;
use std::thread;

use serde_json::json;

use crate::support::certificates::Certificates;
use crate::support::nodes::Nodes;
use crate::support::patience::{connect, until};
use crate::support::sqs::{Sqs, bodies, result};

const PORT: [&str; 2] = ["--sqs-port", "0"];

fn three_with_the_port() -> Nodes {
    let mut nodes = Nodes::new(3, 3);
    nodes.set(&PORT.map(str::to_owned));
    nodes.form();
    nodes
}

#[test]
fn a_follower_forwards_requests_and_receipt_handles_survive_a_failover() {
    let mut nodes = three_with_the_port();
    let leader = nodes.leader();
    let [first, second] = [1, 2].map(|step| (leader + step - 1) % 3 + 1);
    let [sqs, other] = [first, second].map(|id| Sqs::at(nodes.sqs(id)));
    // A client cannot pass itself off as a node.
    let forged = [("qwerq-hop", "guess 192.0.2.1:1")];
    assert_eq!(
        sqs.call_with("ListQueues", &forged, b"{}").status,
        421,
        "a request makes one hop at most"
    );

    result(&Sqs::at(nodes.sqs(leader)).call_with(
        "CreateQueue",
        &forged,
        br#"{"QueueName": "forged"}"#,
    ));
    assert!(!nodes.get(leader, "/api/v1/audit").text().contains("192.0.2.1"));

    let mut client = connect(sqs.address);
    write!(client, "POST /?Action=CreateQueue&QueueName=audited HTTP/1.1\r\n\r\n")
        .expect("it is sent");
    let from = format!("\"{}\"", client.local_addr().expect("an address"));
    until("the audit trail has the client's address", || {
        nodes.get(leader, "/api/v1/audit").text().contains(&from)
    });

    let queue = sqs.queue("orders");
    let idle = sqs.create("idle", json!({}));
    assert_eq!(sqs.ok("CreateQueue", json!({"QueueName": "orders"}))["QueueUrl"], queue.url);
    assert_eq!(sqs.queue("missing").refused("ReceiveMessage", json!({})), "NonExistentQueue");
    let done = thread::scope(|scope| {
        let received = scope.spawn(|| queue.one());
        other.queue("orders").send("done");
        received.join().expect("it ends")
    });
    queue.send("hidden");
    queue.hide(&done, 3_600);
    let hidden = queue.one_with(json!({"VisibilityTimeout": 3_600}));
    queue.send("again");
    thread::scope(|scope| {
        let received = scope.spawn(|| idle.receive_with(json!({"WaitTimeSeconds": 20})));
        until("the receive waits", || {
            nodes.get(leader, "/api/v1/queues/idle").json()["groups"][0]["consumers"] == 1
        });
        nodes.kill(leader);
        assert_eq!(bodies(&received.join().expect("it gets no error")), [""; 0]);
    });
    until("the message is deleted", || {
        let answer = queue.try_delete(&done);
        assert!(matches!(answer.status, 200 | 503), "{}", answer.text());
        answer.status == 200
    });
    assert_eq!(other.queue("orders").one()["Body"], "again");
    queue.hide(&hidden, 0);
    assert_eq!(queue.one()["Body"], "hidden");

    nodes.kill(second);
    until("no node leads", || nodes.get(first, "/readyz").status == 503);
    let answer = queue.call("SendMessage", json!({"MessageBody": "x"}));
    assert_eq!(
        (answer.status, answer.header("x-amzn-query-error")),
        (503, Some("ServiceUnavailable;Receiver"))
    );
    assert_eq!(bodies(&queue.receive()), [""; 0]);
}

/// The nodes know neither the CA of the client-facing certificate, nor any name in it.
#[test]
fn a_follower_reaches_a_leader_that_speaks_only_tls_and_has_tokens() {
    let for_clients = Certificates::new();
    let for_nodes = Certificates::new();
    let others = PORT.into_iter().chain(["--auth-token", "admin"]).map(str::to_owned).collect();
    let mut nodes = Nodes::new(3, 3);
    nodes.set(&[for_clients.flags(), for_nodes.cluster_only_flags(), others].concat());
    nodes.start_members();
    for id in 1..=3 {
        let stranger = Sqs { certificates: Some(&for_clients), ..Sqs::at(nodes.sqs(id)) };
        let sqs = stranger.with_key("admin");
        let create = || sqs.call("CreateQueue", json!({"QueueName": "orders"}));
        until("the node answers", || create().status == 200);
        assert_eq!(
            result(&create())["QueueUrl"],
            sqs.queue("orders").url.replace("http:", "https:")
        );
        until("a wrong token is refused", || stranger.call("ListQueues", json!({})).status == 403);
    }
}

/// A leader of an older version reports no SQS port either.
#[test]
fn a_follower_reports_a_leader_without_an_sqs_port() {
    let mut nodes = Nodes::formed(3);
    let follower = nodes.leader() % 3 + 1;
    nodes.kill(follower);
    nodes.start_with(follower, &PORT);
    until("the node names the flag", || {
        let answer = Sqs::at(nodes.sqs(follower)).call("ListQueues", json!({}));
        answer.status == 503 && answer.text().contains("start all nodes with --sqs-port")
    });
}

#[test]
fn a_long_poll_returns_empty_on_a_leader_change_or_a_follower_shutdown() {
    let mut nodes = three_with_the_port();
    let leader = nodes.leader();
    let next = leader % 3 + 1;
    let queue = Sqs::at(nodes.sqs(next)).create("orders", json!({}));
    thread::scope(|scope| {
        let received = scope.spawn(|| queue.receive_with(json!({"WaitTimeSeconds": 20})));
        until("the receive waits", || {
            nodes.get(leader, "/api/v1/queues/orders").json()["groups"][0]["consumers"] == 1
        });
        assert!(nodes.run_anywhere(&["cluster", "transfer", &next.to_string()]).status.success());
        assert_eq!(bodies(&received.join().expect("it ends")), [""; 0]);
    });
    queue.send("x");

    let follower = next % 3 + 1;
    Sqs::at(nodes.sqs(next)).create("idle", json!({}));
    let idle = Sqs::at(nodes.sqs(follower)).queue("idle");
    until("the follower knows the leader", || {
        idle.call("GetQueueAttributes", json!({})).status == 200
    });
    thread::scope(|scope| {
        let received = scope.spawn(|| idle.receive_with(json!({"WaitTimeSeconds": 20})));
        until("the receive waits", || {
            nodes.get(next, "/api/v1/queues/idle").json()["groups"][0]["consumers"] == 1
        });
        nodes.stop(follower);
        assert_eq!(bodies(&received.join().expect("it gets an answer")), [""; 0]);
    });
}
