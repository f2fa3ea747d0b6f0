//! The history of metrics, over REST and the command line. `broker/src/shard/history/tests.rs`
//! tests spans of hours and weeks.

use std::fs;

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use super::refusals::named;
use super::{get, register_order, send};
use crate::rights::{self, ADMIN, CONTRACT, request, token};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok};
use crate::support::patience::until;

fn list<'a>(history: &'a Value, name: &str) -> &'a [Value] {
    history[name].as_array().expect("a list")
}

/// The published, acknowledged and failed messages of all steps.
fn counts(history: &Value) -> [u64; 3] {
    ["published", "acked", "failed"]
        .map(|figure| list(history, "steps").iter().filter_map(|step| step[figure].as_u64()).sum())
}

fn marks(history: &Value) -> Value {
    list(history, "marks").iter().map(|mark| json!([mark["kind"], mark["queue"]])).collect()
}

#[test]
fn history_survives_a_restart_and_is_deleted_with_its_queue() {
    let mut broker = Broker::start(&["--retry-backoff", "1h..1h"]);
    register_order(&broker, "orders");
    let mut billing = named(&broker, "billing-0\n");
    billing.publish_payloads("orders", &[&b""[..]; 5]);
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        max: 2,
        ..wire::Fetch::default()
    };
    let fetched: wire::Fetched = billing.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    billing.ack(&fetched.messages[0]);
    let nack = wire::Settle {
        lease_ids: vec![fetched.messages[1].lease_id.clone()],
        confirm: true,
        ..wire::Settle::default()
    };
    billing.ask::<wire::Settled>(Opcode::Nack, &nack, Opcode::Settled);
    billing.consume("orders", "billing", 1);
    billing.take_one();
    drop(billing);
    let history = |broker: &Broker| get(broker, "/api/v1/queues/orders/history").ok();
    until("the consumer is lost", || list(&history(&broker), "marks").len() == 3);
    assert_eq!(broker.terminate().code(), Some(0));

    broker.restart();
    until("the step has ended", || counts(&history(&broker)) == [5, 1, 2]);
    let of_queue = history(&broker);
    assert_eq!(
        marks(&of_queue),
        json!([
            ["start", null],
            ["contract", "orders"],
            ["consumer-lost", "orders"],
            ["start", null]
        ])
    );

    let last = list(&of_queue, "steps").last().expect("a step");
    assert!(last["backlog"] == 4 && last["oldest_wait_ms"].as_u64() > Some(0), "{last}");
    let printed = json_lines(&broker, &["queue", "history", "orders", "--json"]).remove(0);
    assert!(
        list(&printed, "steps").starts_with(list(&of_queue, "steps"))
            && printed["marks"] == of_queue["marks"],
        "{printed}"
    );

    let table = run_ok(&broker, &["queue", "history", "--last", "5m"]);
    contains_all(
        &table,
        &[
            "BACKLOG  OLDEST WAIT  IN/S",
            "orders: contract version 1 became active",
            r"lost its consumer billing-0",
        ],
    );
    contains_all(
        &fails(&broker, 1, &["queue", "history", "orders", "--last", "8d"]),
        &["goes back 7d, not 8d"],
    );
    assert_eq!(get(&broker, "/api/v1/history?span_ms=3600001").ok()["step_ms"], 600_000);

    assert_eq!(send(&broker, "DELETE", "/api/v1/queues/orders", &json!({})).status, 204);
    get(&broker, "/api/v1/queues/orders/history").problem(404, "queue-not-found");
    run_ok(&broker, &["queue", "create", "orders"]);
    assert_eq!(
        (counts(&history(&broker)), marks(&history(&broker))),
        ([0; 3], json!([["start", null], ["start", null]]))
    );
    assert_eq!(
        counts(&get(&broker, "/api/v1/history").ok()),
        [5, 1, 2],
        "the sums keep what has happened"
    );
}

#[test]
fn history_is_limited_to_the_queues_of_a_token() {
    let broker = rights::start();
    for (queue, messages) in [("orders", 1), ("orders.eu", 2), ("salaries", 4)] {
        request(
            &broker,
            ADMIN,
            "POST",
            &format!("/api/v1/schemas/{queue}"),
            &json!({"files": {"order.proto": CONTRACT}}),
        )
        .ok();
        request(
            &broker,
            ADMIN,
            "POST",
            &format!("/api/v1/queues/{queue}/messages"),
            &json!(vec![json!({"body": {}}); messages]),
        )
        .ok();
    }

    let own = token(&broker, "own", &[("look", "orders*")]);
    let blind = token(&broker, "blind", &[("publish", "*")]);
    let ask = |secret: &str, path: &str| request(&broker, secret, "GET", path, &Value::Null);
    until("the step has ended", || counts(&ask(ADMIN, "/api/v1/history").ok())[0] == 7);
    let seen = ask(&own, "/api/v1/history").ok();
    assert_eq!(
        (counts(&seen)[0], &list(&seen, "steps").last().expect("a step")["backlog"]),
        (3, &json!(3))
    );
    assert_eq!(
        marks(&seen),
        json!([["start", null], ["contract", "orders"], ["contract", "orders.eu"]])
    );
    ask(&own, "/api/v1/queues/salaries/history").problem(403, "forbidden");
    assert_eq!(ask(&blind, "/api/v1/history").ok()["steps"], json!([]));
}

#[test]
fn a_truncated_damaged_or_newer_history_file_is_ignored() {
    let mut broker = Broker::start(&[]);
    let file = broker.data().join("history");
    let spoil: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes.truncate(30), |bytes| bytes[12] ^= 1, |bytes| bytes[8] += 1];
    for spoil in spoil {
        assert_eq!(broker.terminate().code(), Some(0));
        let mut bytes = fs::read(&file).expect("the stop has written it");
        assert!(bytes.len() < 1_000, "an empty broker has {} bytes", bytes.len());
        spoil(&mut bytes);
        fs::write(&file, bytes).expect("it is writable");
        broker.restart();
        assert_eq!(marks(&get(&broker, "/api/v1/history").ok()), json!([["start", null]]));
    }
}
