//! `serve --apply`: the queues of a file exist when the broker is ready.

use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::support::broker::{Broker, binary};
use crate::support::certificates::Certificates;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::sqs::{Sqs, bodies, code, start};

const ORDERS: &str = "[[queue]]\nname = \"orders\"\nvisibility_timeout = \"77s\"\n";

/// Writes the qwerq.toml of a folder, and returns its path.
fn write(folder: &TempDir, text: &str) -> String {
    let path = folder.path().join("qwerq.toml");
    std::fs::write(&path, text).expect("it is written");
    path.display().to_string()
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

#[test]
fn a_broker_with_tokens_and_tls_has_the_queues_and_contracts_when_it_is_ready() {
    let folder = folder();
    let certificates = Certificates::new();
    std::fs::write(
        folder.path().join("order.proto"),
        "syntax = \"proto3\"; message Order { string id = 1; }",
    )
    .expect("it is written");
    let file =
        write(&folder, &format!("\u{feff}{ORDERS}message = \"Order\"\n").replace('\n', "\r\n"));
    let tls = certificates.flags();
    let flags: Vec<&str> = tls
        .iter()
        .map(String::as_str)
        .chain(["--sqs-port", "0", "--auth-token", "admin"])
        .collect();
    let broker = Broker::start_with(&flags, &[("QWERQ_APPLY", &file)]);
    let queue = Sqs { certificates: Some(&certificates), ..Sqs::of(&broker) }
        .with_key("admin")
        .queue("orders");
    assert_eq!(queue.attributes()["VisibilityTimeout"], "77");
    assert_eq!(
        code(&queue.call("SendMessage", json!({"MessageBody": "no JSON"}))),
        "InvalidMessageContents"
    );
}

#[test]
fn startup_applies_the_file_unless_it_is_invalid_or_would_remove_messages() {
    let folder = folder();
    let file = write(&folder, ORDERS);
    let (mut broker, sqs) = start(&["--apply", &file]);
    sqs.queue("orders").send("a");
    sqs.queue("orders").send("b");

    // Applying at startup needs no token, even if the broker has only stored tokens.
    let secret = stdout(&broker.run(&["token", "create", "ops", "--admin"]));
    broker.kill();
    for (keys, says) in [
        ("max_messages = 1\non_full = \"drop-oldest\"\n", "remove 1 stored message"),
        ("mode = \"stream\"\n", "cannot become a stream"),
    ] {
        write(&folder, &format!("{ORDERS}{keys}"));
        broker.restart();
        let status = broker.run(&["status", "--json", "--auth-token", secret.trim()]);
        contains_all(&stdout(&status), &[says, "apply-skipped"]);
        broker.kill();
    }

    for (text, exit, says) in [
        (format!("{ORDERS}schedule = [{{ name = 's', cron = '0 25 * * *' }}]\n"), 1, "25"),
        (format!("{ORDERS}visibilty = 1\n"), 2, "visibilty"),
    ] {
        write(&folder, &text);
        let mut serve = Command::new(binary());
        let output = serve
            .args(["serve", "--port", "0", "--metrics-port", "0", "--apply", &file, "--data-dir"])
            .arg(broker.data())
            .finish();
        assert_eq!(
            (output.status.code(), stdout(&output).as_str()),
            (Some(exit), ""),
            "{output:?}"
        );
        contains_all(&stderr(&output), &[says, "--apply"]);
    }

    write(&folder, &ORDERS.replace("77s", "88s"));
    broker.restart();
    let queue = Sqs::of(&broker).with_key(&secret).queue("orders");
    assert_eq!(queue.attributes()["VisibilityTimeout"], "88");
    assert_eq!(bodies(&queue.receive()), ["a", "b"]);
}

#[test]
fn a_node_of_a_cluster_applies_its_file_through_the_leader() {
    let folder = folder();
    let mut nodes = Nodes::new(3, 3);
    nodes.set(&["--sqs-port", "0", "--apply", &write(&folder, ORDERS)].map(str::to_owned));
    nodes.form();
    for id in 1..=3 {
        until("the node is ready", || nodes.get(id, "/readyz").status == 200);
        Sqs::at(nodes.sqs(id)).ok("GetQueueUrl", json!({"QueueName": "orders"}));
    }
    write(&folder, &format!("{ORDERS}[[queue]]\nname = \"mails\"\n"));
    let follower = nodes.leader() % 3 + 1;
    nodes.kill(follower);
    nodes.start(follower);
    until("the node is ready", || nodes.get(follower, "/readyz").status == 200);
    Sqs::at(nodes.sqs(follower)).ok("GetQueueUrl", json!({"QueueName": "mails"}));
}
