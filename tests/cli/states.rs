//! `message list` lists every state, and `message show` finds a message in each of them.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, with_stdin, words};
use crate::support::raw::Raw;

fn json(broker: &Broker, line: &str) -> Vec<Value> {
    json_lines(broker, &words(&format!("{line} --json")))
}

/// The group and the key of each listed message.
fn listed(broker: &Broker, flags: &str) -> Value {
    json(broker, &format!("message list orders {flags}"))
        .iter()
        .map(|found| json!([found["group"], found["ordering_key"]]))
        .collect()
}

/// A broker in which the group `billing` has one message in each state. Its key is the name of the
/// state.
fn one_in_each_state() -> (Broker, Raw) {
    let broker = Broker::start(&["--visibility-timeout", "1h", "--retry-backoff", "1h..1h"]);
    run_ok(&broker, &words("queue create orders"));
    run_ok(&broker, &words("group create orders -g billing"));
    for key in ["dead", "retrying", "in-flight"] {
        run_ok(&broker, &["publish", "orders", key, "--key", key]);
    }

    run_ok(&broker, &words("message reject orders --seq 0 --reason hopeless"));
    let mut worker = Raw::hello(broker.address);
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        max: 2,
        ..wire::Fetch::default()
    };
    let fetched: wire::Fetched = worker.ask(Opcode::Fetch, &fetch, Opcode::Fetched);
    worker.settle(Opcode::Nack, &fetched.messages[0], wire::Settle::default());
    run_ok(&broker, &words("publish orders waiting --key waiting"));
    run_ok(&broker, &words("publish orders delayed --key delayed --delay 1h --delay-key soon"));
    (broker, worker)
}

#[test]
fn each_state_lists_its_own_messages_and_each_of_them_can_be_shown() {
    let (broker, _worker) = one_in_each_state();
    for state in ["delayed", "waiting", "in-flight", "retrying", "dead"] {
        let found = json(&broker, &format!("message list orders --state {state}"));
        assert_eq!(
            found.iter().map(|found| [&found["state"], &found["ordering_key"]]).collect::<Vec<_>>(),
            [[state, state]]
        );
        assert_eq!(
            run_ok(&broker, &words(&format!("message list orders -g billing --state {state}")))
                .lines()
                .count(),
            2,
            "{state}"
        );

        let show = format!("message show orders --id {}", found[0]["id"].as_str().expect("an id"));
        assert_eq!(json(&broker, &show)[0]["payload_text"], state);
        assert!(
            run_ok(&broker, &words(&show)).lines().skip(1).any(|line| line.contains(state)),
            "{state}"
        );
    }

    assert_eq!(
        listed(&broker, "-g billing"),
        json!([["billing", "retrying"], ["billing", "in-flight"]])
    );
    contains_all(
        &run_ok(&broker, &words("message show orders --seq 0")),
        &["group billing: dead since ", "(rejected): hopeless"],
    );
    assert!(json(&broker, "message show orders --delay-key soon")[0]["due_at"].is_string());

    contains_all(
        &fails(&broker, 1, &words("message show orders --delay-key never")),
        &["message-not-found", "`never`"],
    );
    contains_all(
        &fails(&broker, 1, &words("message list orders -g biling --state waiting")),
        &["group-not-found", "billing"],
    );
    contains_all(
        &fails(&broker, 2, &words("message list orders --state stuck")),
        &["delayed", "dead"],
    );
}

#[test]
fn a_message_that_is_dead_in_one_group_and_waits_in_another_is_shown_with_both() {
    let (broker, _worker) = one_in_each_state();
    run_ok(&broker, &words("group create orders -g audit"));
    run_ok(&broker, &words("message reject orders -g billing --seq 3 --reason twice"));
    assert_eq!(
        listed(&broker, "--state waiting -n 2"),
        json!([["audit", "retrying"], ["audit", "in-flight"]])
    );
    assert_eq!(listed(&broker, "--state waiting -g billing"), json!([]));
    assert_eq!(listed(&broker, "--state dead -g audit"), json!([]));
    let shown = run_ok(&broker, &words("message show orders --seq 3"));
    contains_all(&shown, &["group audit: waiting", "group billing: dead", "twice"]);
    assert!(!shown.contains("settled"), "{shown}");
}

#[test]
fn message_list_pages_through_waiting_messages_of_a_queue_without_groups() {
    let broker = Broker::start(&[]);
    assert!(with_stdin(&broker, &["publish", "orders"], &"x\n".repeat(70)).status.success());
    let positions: Vec<Value> = json(&broker, "message list orders --state waiting")
        .iter()
        .map(|found| found["seq"].clone())
        .collect();
    assert_eq!(positions, (0..70).map(Value::from).collect::<Vec<_>>());
}
