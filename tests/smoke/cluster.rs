//! A failover in a cluster of three real processes.

use crate::support::cli::{contains_all, stdout};
use crate::support::nodes::Nodes;

/// Retries until a leader accepts the message, because a busy machine can cause further elections.
/// The key prevents duplicates.
fn publish(nodes: &Nodes, body: &str) {
    let command = ["publish", "orders", body, "--idempotency-key", body];
    nodes.until("a leader accepts the message", |nodes| {
        nodes.run_anywhere(&command).status.success()
    });
}

#[test]
fn another_node_takes_over_with_the_messages_of_a_killed_leader() {
    let mut nodes = Nodes::formed(3);
    publish(&nodes, "before-failover");

    let leader = nodes.leader();
    nodes.kill(leader);
    publish(&nodes, "after-failover");

    nodes.until("the new leader lists the messages", |nodes| {
        let peeked = nodes.run_anywhere(&["peek", "orders", "--count", "10"]);
        if peeked.status.success() {
            let messages = stdout(&peeked);
            contains_all(&messages, &["before-failover", "after-failover"]);
            assert_eq!(messages.lines().count(), 2, "{messages}");
        }
        peeked.status.success()
    });
}
