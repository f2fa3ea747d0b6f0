//! Followers that pass requests to the leader.

use std::io::Write;
use std::thread;

use serde_json::json;

use crate::client::{Sqs, bodies, result};
use crate::support::certificates::Certificates;
use crate::support::nodes::Nodes;
use crate::support::patience::{connect, until};

const PORT: [&str; 2] = ["--sqs-port", "0"];

#[test]
fn a_follower_answers_as_the_leader_and_a_handle_outlives_the_leader() {
    let mut nodes = Nodes::three_with(&PORT);
    let leader = nodes.leader();
    let [first, second] = [1, 2].map(|step| (leader + step - 1) % 3 + 1);
    let [sqs, other] = [first, second].map(|id| Sqs::at(nodes.node(id).sqs));
    // A client cannot pass itself off as a node.
    let forged = [("qwerq-hop", "guess 192.0.2.1:1")];
    assert_eq!(sqs.call_with("ListQueues", &forged, b"{}").status, 421, "a request makes one hop at most");
    result(&Sqs::at(nodes.node(leader).sqs).call_with("CreateQueue", &forged, br#"{"QueueName": "forged"}"#));
    assert!(!nodes.node(leader).get("/api/v1/audit").text().contains("192.0.2.1"));
    let mut client = connect(sqs.address);
    write!(client, "POST /?Action=CreateQueue&QueueName=audited HTTP/1.1\r\n\r\n").expect("it is sent");
    let from = format!("\"{}\"", client.local_addr().expect("an address"));
    until("the audit trail has the client's address", || nodes.node(leader).get("/api/v1/audit").text().contains(&from));

    let queue = sqs.queue("orders");
    assert_eq!(sqs.ok("CreateQueue", json!({"QueueName": "orders"}))["QueueUrl"], queue.url);
    assert_eq!(sqs.queue("missing").refused("ReceiveMessage", json!({})), "NonExistentQueue");
    let done = thread::scope(|scope| {
        let received = scope.spawn(|| queue.one());
        other.queue("orders").send("done");
        received.join().expect("it ends")
    });
    queue.send("again");
    nodes.node(leader).kill();
    until("the message is deleted", || {
        let answer = queue.try_delete(&done);
        assert!(matches!(answer.status, 200 | 503), "{}", answer.text());
        answer.status == 200
    });
    assert_eq!(bodies(&other.queue("orders").receive()), ["again"]);

    nodes.node(second).kill();
    until("no node leads", || nodes.node(first).get("/readyz").status == 503);
    let answer = queue.call("SendMessage", json!({"MessageBody": "x"}));
    assert_eq!((answer.status, answer.header("x-amzn-query-error")), (503, Some("ServiceUnavailable;Receiver")));
}

/// The nodes know neither the authority of the certificate for clients, nor a name in it.
#[test]
fn a_follower_reaches_a_leader_that_speaks_only_tls_and_has_tokens() {
    let (for_clients, for_nodes) = (Certificates::new(), Certificates::new());
    let flags = [for_clients.flags(), for_nodes.flags_of_node()].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).chain(PORT).chain(["--auth-token", "admin"]).collect();
    let nodes = Nodes::started(&flags);
    for node in &nodes.all {
        let stranger = Sqs { certificates: Some(&for_clients), ..Sqs::at(node.sqs) };
        let sqs = stranger.with_key("admin");
        let create = || sqs.call("CreateQueue", json!({"QueueName": "orders"}));
        until("the node answers", || create().status == 200);
        assert_eq!(result(&create())["QueueUrl"], sqs.queue("orders").url.replace("http:", "https:"));
        until("a wrong token is refused", || stranger.call("ListQueues", json!({})).status == 403);
    }
}

/// A leader of an older version tells no port either.
#[test]
fn a_follower_says_that_the_leader_lacks_the_port() {
    let mut nodes = Nodes::three();
    let follower = nodes.leader() % 3 + 1;
    let follower = nodes.node(follower);
    follower.kill();
    follower.flags.extend(PORT.map(str::to_owned));
    follower.start();
    until("the node names the flag", || {
        let answer = Sqs::at(follower.sqs).call("ListQueues", json!({}));
        answer.status == 503 && answer.text().contains("start all nodes with --sqs-port")
    });
}

#[test]
fn a_long_poll_ends_without_an_error_when_another_node_takes_over() {
    let mut nodes = Nodes::three_with(&PORT);
    let leader = nodes.leader();
    let next = leader % 3 + 1;
    let queue = Sqs::at(nodes.node(next).sqs).create("orders", json!({}));
    thread::scope(|scope| {
        let received = scope.spawn(|| queue.receive_with(json!({"WaitTimeSeconds": 20})));
        until("the receive waits", || nodes.node(leader).get("/api/v1/queues/orders").json()["groups"][0]["consumers"] == 1);
        assert!(nodes.run(&["cluster", "transfer", &next.to_string()]).status.success());
        assert_eq!(bodies(&received.join().expect("it ends")), [""; 0]);
    });
    queue.send("x");
}
