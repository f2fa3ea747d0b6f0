//! Group filters in a cluster: a node receives them by snapshot or log, and applies them when it
//! leads.

use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::nodes::Nodes;
use crate::support::raw::Raw;
use crate::support::regions::{EU, drain, publish, register};

#[test]
fn the_next_leader_has_the_filters() {
    let mut nodes = Nodes::new(2, 2);
    // The first node's existing data predates the Raft log, so the second node needs a snapshot.
    let mut alone = Broker::start_via(Vec::new(), nodes.data(1));
    register(alone.address, "orders");
    run_ok(&alone, &["group", "create", "all", "-q", "orders"]);
    run_ok(&alone, &["group", "create", "eu", "-q", "orders", "--where", EU]);
    run_ok(&alone, &["group", "create", "large", "-q", "orders"]);
    publish(&mut Raw::hello(alone.address), "orders", 0..4);
    alone.kill();
    nodes.form();
    nodes.until("the snapshot is in its place", |nodes| {
        nodes.log(2).contains("has replaced this node's files")
    });
    let update =
        ["group", "update", "large", "-q", "orders", "--where", "total_cents > 200", "--yes"];
    nodes.until("a leader changes the filter", |nodes| {
        nodes.run(nodes.leader(), &update).status.success()
    });
    nodes.until("node 2 leads", |nodes| {
        nodes.run(nodes.leader(), &["cluster", "transfer", "2"]).status.success()
            && nodes.leader() == 2
    });
    let mut raw = Raw::hello(nodes.client(2));
    publish(&mut raw, "orders", 4..6);
    assert_eq!(
        (drain(&mut raw, "orders", "eu"), drain(&mut raw, "orders", "large")),
        (vec![0, 2, 4], vec![3, 4, 5])
    );
}
