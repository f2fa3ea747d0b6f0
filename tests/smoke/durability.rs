//! Recovery after `kill -9`.

use crate::support::broker::Broker;
use crate::support::cli::{json_lines, payload, run_ok};

#[test]
fn a_killed_broker_redelivers_exactly_the_unacknowledged_messages() {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "orders", "first"]);
    run_ok(&broker, &["publish", "orders", "second"]);
    run_ok(&broker, &["consume", "orders", "-n", "1"]);
    run_ok(&broker, &["publish", "orders", "third"]);

    broker.kill();
    broker.restart();

    let delivered = json_lines(&broker, &["consume", "orders", "-n", "2"]);
    let payloads: Vec<Vec<u8>> = delivered.iter().map(payload).collect();
    assert_eq!(payloads, [&b"second"[..], b"third"]);
}
