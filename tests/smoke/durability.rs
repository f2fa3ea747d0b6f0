//! Recovery after `kill -9`.

use crate::support::broker::Broker;
use crate::support::cli::{done, json_lines, payload};

#[test]
fn a_killed_broker_redelivers_exactly_the_unacknowledged_messages() {
    let mut broker = Broker::start(&[]);
    done(&broker, &["publish", "orders", "first"]);
    done(&broker, &["publish", "orders", "second"]);
    done(&broker, &["consume", "orders", "-n", "1"]);
    done(&broker, &["publish", "orders", "third"]);

    broker.kill();
    broker.restart();

    let delivered = json_lines(&broker, &["consume", "orders", "-n", "2"]);
    let payloads: Vec<Vec<u8>> = delivered.iter().map(payload).collect();
    assert_eq!(payloads, [&b"second"[..], b"third"]);
}
