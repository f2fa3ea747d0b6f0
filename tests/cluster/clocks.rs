//! A node whose wall clock is two hours ahead. The cluster simulation tries more combinations.

use std::fs;
use std::process::Command;

use crate::support::child::Finish;
use crate::support::cli::{contains_all, stdout};
use crate::support::nodes::Nodes;
use crate::support::patience::until;
use crate::support::raw::Raw;

const FAST_NODE: u64 = 2;

const PAYMENT: [&str; 7] =
    ["publish", "payments", "pay", "--ttl", "1h", "--idempotency-key", "invoice-17"];

/// Makes the fast node the leader, and checks that no idempotency key, time to live or delay has
/// expired.
fn check_under_fast_leader(nodes: &Nodes) {
    until("the fast node leads", || {
        nodes.run_anywhere(&["cluster", "transfer", &FAST_NODE.to_string()]);
        nodes.leader() == FAST_NODE
    });
    nodes.succeed(FAST_NODE, &PAYMENT);

    let mut raw = Raw::hello(nodes.client(FAST_NODE));
    let payments = raw.stored("payments");
    assert_eq!(payments.iter().map(|payment| payment.seq).collect::<Vec<_>>(), [0]);
    assert_eq!(raw.info("reminders").delayed, 1);
}

#[test]
fn a_leader_with_a_fast_clock_expires_nothing_early_and_is_reported() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let library = folder.path().join("fast_clock.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/fast_clock.c");
    let compiled =
        Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(&library).finish();
    assert!(compiled.status.success(), "{compiled:?}");

    let mut nodes = Nodes::new(3, 3);
    nodes.preload(FAST_NODE, library);
    nodes.form();

    let leader = nodes.make_first_node_leader();
    nodes.succeed(leader, &["queue", "create", "payments", "--dedup-window", "1h"]);
    nodes.succeed(leader, &PAYMENT);
    nodes.succeed(leader, &["publish", "reminders", "later", "--delay", "1h30m"]);
    check_under_fast_leader(&nodes);

    let status = || stdout(&nodes.run_anywhere(&["status"]));
    until("`status` blames the fast node", || status().contains("The clock of node 2"));
    contains_all(&status(), &["ahead"]);

    // By the leader's own clock, this time has passed.
    let in_an_hour = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(1);
    let due = in_an_hour.strftime("%FT%R:30Z").to_string();
    nodes.succeed(FAST_NODE, &["publish", "sales", "open", "--deliver-at", &due]);
    let due_minute = in_an_hour.strftime("\"due_at\":\"%FT%R").to_string();
    contains_all(&stdout(&nodes.run_anywhere(&["queue", "dump", "sales"])), &[&due_minute]);
    nodes.make_first_node_leader();
    contains_all(&stdout(&nodes.run_anywhere(&["queue", "dump", "sales"])), &[&due_minute]);

    // After a restart of all nodes, the cluster's time depends only on their saved offsets.
    until("every node has saved its offset", || {
        let hard_state = |id| fs::read_to_string(nodes.data(id).join("cluster.json"));
        (1..=3).all(|id| hard_state(id).is_ok_and(|text| text.contains("wall_offset")))
    });
    (1..=3).for_each(|id| nodes.kill(id));
    (1..=3).for_each(|id| nodes.start(id));
    check_under_fast_leader(&nodes);
}
