//! An operator looks at single messages, and retries, rejects or drops one.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const LONG_TIMEOUTS: &[&str] = &["--visibility-timeout", "1h", "--retry-backoff", "1h..1h"];

fn publish(broker: &Broker, keys: impl IntoIterator<Item = impl ToString>) {
    let item = |key: String| wire::PublishItem {
        payload: "paid".into(),
        ordering_key: key,
        ..wire::PublishItem::default()
    };
    let items = keys.into_iter().map(|key| item(key.to_string())).collect();
    Raw::hello(broker.address).publish(&wire::Publish {
        queue: "orders".to_owned(),
        items,
        ..wire::Publish::default()
    });
}

fn consumer(broker: &Broker, group: &str, prefetch: u32) -> Raw {
    let mut raw = Raw::hello(broker.address);
    raw.consume("orders", group, prefetch);
    raw
}

fn nack(raw: &mut Raw, delivered: &wire::Delivered, reason: &str) {
    let (settled, meanwhile) = raw.settle(
        Opcode::Nack,
        delivered,
        wire::Settle { reason: reason.to_owned(), ..wire::Settle::default() },
    );
    assert_eq!((settled.settled, meanwhile.len()), (1, 0));
}

fn json(broker: &Broker, line: &str) -> Vec<Value> {
    json_lines(broker, &words(&format!("{line} --json")))
}

/// Returns the values of the named fields for each object.
fn fields(objects: &[Value], names: &[&str]) -> Value {
    objects
        .iter()
        .map(|object| names.iter().map(|name| object[name].clone()).collect::<Value>())
        .collect()
}

#[test]
fn message_list_shows_the_consumer_the_lease_time_and_the_last_error() {
    let broker = Broker::start(LONG_TIMEOUTS);
    publish(&broker, ["ada", "bob", "ada"]);
    let mut worker = consumer(&broker, "billing", 10);
    let delivered = worker.take(2);
    nack(&mut worker, &delivered[0], "partner answered 502\n\u{1b}[2J");
    let names = ["seq", "ordering_key", "state", "attempt", "consumer", "last_error"];
    let retrying = json!([0, "ada", "retrying", 2, null, "partner answered 502\n\u{1b}[2J"]);
    let held = json!([1, "bob", "in-flight", 1, "test", null]);
    let all = json(&broker, "message list orders");
    assert_eq!(fields(&all, &names), json!([retrying, held]));
    assert!(
        all[0]["next_try"].as_str() > all[1]["held_since"].as_str()
            && all[1]["held_since"].is_string(),
        "{all:?}"
    );
    assert_eq!(
        fields(&json(&broker, "message list orders -g billing --state retrying"), &names),
        json!([retrying])
    );

    worker.settle(Opcode::ExtendVisibility, &delivered[1], wire::Settle::default());
    assert_eq!(json(&broker, "message list orders -g billing --state in-flight"), all[1..]);
    let table = run_ok(&broker, &words("message list orders -g billing"));
    contains_all(
        &table,
        &["HELD SINCE", "NEXT ATTEMPT", "ada", r"partner answered 502\n\u001b[2J"],
    );
    assert_eq!(table.lines().count(), 3);

    contains_all(
        &fails(&broker, 1, &words("message list orders -g biling")),
        &["group-not-found", "billing"],
    );
    run_ok(&broker, &words("queue purge orders --yes"));
    assert_eq!(json(&broker, "message list orders"), Vec::<Value>::new());
}

#[test]
fn message_show_lists_each_failure_until_the_message_is_settled() {
    let broker = Broker::start(LONG_TIMEOUTS);
    run_ok(&broker, &words("queue create orders"));
    run_ok(&broker, &words("group create audit -q orders"));
    publish(&broker, ["ada"]);
    let mut worker = consumer(&broker, "billing", 1);
    let first = worker.take_one();
    nack(&mut worker, &first, &"no such customer ".repeat(1_000));
    for attempt in [2, 3] {
        run_ok(&broker, &words("message retry orders -g billing --seq 0"));
        assert_eq!(worker.take_one().attempt, attempt);
    }

    drop(worker);
    let state = |line: &str| json(&broker, line)[0]["groups"][0].clone();
    until("the attempt has ended", || {
        state("message show orders -g billing --seq 0")["state"] == "retrying"
    });
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        max: 1,
        ..wire::Fetch::default()
    };
    let fetch = wire::Fetch { visibility_timeout_ms: 1, detached: true, ..fetch };
    assert_eq!(
        Raw::hello(broker.address)
            .ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched)
            .messages
            .len(),
        1
    );

    until("the lease has run out", || {
        state("message show orders -g billing --seq 0")["attempt"] == 5
    });

    let shown = json(&broker, "message show orders --seq 0").remove(0);
    assert_eq!(shown["payload_text"], "paid");
    assert_eq!(
        fields(shown["groups"].as_array().expect("groups"), &["group", "state"]),
        json!([["audit", "waiting"], ["billing", "retrying"]])
    );

    let failures = shown["groups"][1]["failures"].as_array().expect("failures");
    let expected = json!([
        [1, "nack", "test"],
        [2, "operator", "test"],
        [3, "disconnect", "test"],
        [4, "timeout", "test"]
    ]);
    assert_eq!(fields(failures, &["attempt", "how", "consumer"]), expected);
    assert!(
        failures[0]["error"]
            .as_str()
            .is_some_and(|error| error.starts_with("no such customer") && error.len() <= 512)
    );

    let id = shown["id"].as_str().expect("an id");
    contains_all(
        &run_ok(&broker, &words(&format!("message show orders --id {id}"))),
        &["paid", "group audit: waiting", "attempt 5 is due", "timeout"],
    );
    contains_all(
        &run_ok(&broker, &words("message retry orders -g billing --seq 0")),
        &["is due now", "no consumer"],
    );

    run_ok(&broker, &words(&format!("message drop orders -g billing --id {id} --yes")));
    assert_eq!(
        fields(&[state("message show orders -g billing --seq 0")], &["state", "failures"]),
        json!([["settled", []]])
    );
}

#[test]
fn drop_reject_and_retry_end_a_lease_durably_and_affect_only_their_group() {
    let mut broker = Broker::start(LONG_TIMEOUTS);
    run_ok(&broker, &words("queue create orders --max-in-flight 1 --on-failure retry-forever"));
    run_ok(&broker, &words("group create audit -q orders"));
    publish(&broker, ["ada"; 4]);
    let mut worker = consumer(&broker, "billing", 1);
    let hanging = worker.take_one();
    assert_eq!(
        json(&broker, "message drop orders -g billing --seq 0 --yes"),
        [json!({"action": "drop", "seq": 0, "notes": []})]
    );

    let next = worker.take_one();
    let (late, _) = worker.settle(Opcode::Ack, &hanging, wire::Settle::default());
    assert_eq!((next.seq, late.settled, late.refused.len()), (1, 0, 1));
    nack(&mut worker, &next, "no such customer");
    run_ok(&broker, &words("message reject orders -g billing --seq 1"));
    assert_eq!(worker.take_one().seq, 2);
    run_ok(&broker, &words("message reject orders -g billing --seq 3 --reason duplicate"));
    run_ok(&broker, &words("message retry orders -g billing --seq 2"));

    broker.kill();
    broker.restart();
    let again = consumer(&broker, "billing", 1).take_one();
    assert_eq!((again.seq, again.attempt), (2, 2));
    assert_eq!(json(&broker, "group info audit -q orders")[0]["lag"], 4);

    let letters = Raw::hello(broker.address).dead_letters("orders");
    let told: Vec<_> = letters
        .iter()
        .map(|letter| {
            ["qwerq-group", "qwerq-attempts", "qwerq-error"]
                .map(|name| header(letter, name).unwrap())
        })
        .collect();
    assert_eq!(
        told,
        [
            ["billing", "1", "rejected by an operator after: no such customer"],
            ["billing", "0", "duplicate"]
        ]
    );

    let audit = run_ok(&broker, &words("audit"));
    contains_all(
        &audit,
        &["message.drop", "message.reject", "message.retry", "billing", "in-flight", "duplicate"],
    );
}

#[test]
fn an_intervention_in_the_wrong_state_is_explained_and_changes_nothing() {
    let broker = Broker::start(LONG_TIMEOUTS);
    run_ok(&broker, &words("queue create orders"));
    run_ok(&broker, &words("group create billing -q orders"));
    publish(&broker, ["", ""]);
    run_ok(&broker, &words("message reject orders --seq 0"));
    run_ok(&broker, &words("group create audit -q orders"));
    contains_all(
        &fails(&broker, 1, &words("message drop orders.dlq --seq 0 --yes")),
        &["group-required", "no group", "group create"],
    );
    run_ok(&broker, &words("group create repair -q orders.dlq"));
    for (line, said) in [
        (
            "message reject orders -g billing --seq 0",
            ["wrong-message-state", "settled already", "qwer-q explain orders -g billing --seq 0"],
        ),
        (
            "message retry orders -g billing --seq 0",
            ["wrong-message-state", "settled already", "dead letter"],
        ),
        (
            "message retry orders -g billing --seq 1",
            ["wrong-message-state", "no attempt", "state: waiting"],
        ),
        (
            "message drop orders -g billing --seq 2 --yes",
            ["message-not-found", "position 2", "qwer-q explain orders --seq 2"],
        ),
        (
            "message show orders --seq 2",
            ["message-not-found", "position 2", "qwer-q message list orders"],
        ),
        ("message drop orders --seq 1 --yes", ["group-required", "2 groups", "group list"]),
        (
            "message reject orders.dlq -g repair --seq 0",
            ["wrong-message-state", "dead letter already", "message drop"],
        ),
    ] {
        contains_all(&fails(&broker, 1, &words(line)), &said);
    }

    fails(&broker, 2, &words("message drop orders -g billing"));
    let mut raw = Raw::hello(broker.address);
    let other = wire::MessageName {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        seq: Some(1),
        ..wire::MessageName::default()
    };
    raw.send(Opcode::MessageDrop, None, &wire::MessageName { id: vec![7; 16].into(), ..other });
    raw.expect_error("message-not-found");
    assert_eq!(
        (
            json(&broker, "group info billing -q orders")[0]["lag"].clone(),
            raw.dead_letters("orders").len()
        ),
        (json!(1), 1)
    );
    run_ok(&broker, &words("message drop orders.dlq --seq 0 --yes"));
    assert_eq!(raw.dead_letters("orders").len(), 0);
}

#[test]
fn a_reject_after_an_uncommitted_ack_is_refused() {
    let broker = Broker::start(LONG_TIMEOUTS);
    publish(&broker, [""]);
    let mut worker = consumer(&broker, "billing", 1);
    let ack =
        wire::Settle { lease_ids: vec![worker.take_one().lease_id], ..wire::Settle::default() };
    let name = wire::MessageName {
        queue: "orders".to_owned(),
        seq: Some(0),
        ..wire::MessageName::default()
    };
    let mut frames = Vec::new();
    qwerq_proto::encode_frame(&mut frames, Opcode::Ack, None, &ack);
    qwerq_proto::encode_frame(&mut frames, Opcode::MessageReject, None, &name);
    assert!(worker.write(&frames));
    assert_eq!(worker.expect_error("wrong-message-state").details["state"], "settled");
    assert_eq!(worker.dead_letters("orders").len(), 0);
}

#[test]
fn message_list_and_show_continue_across_pages_and_groups() {
    let broker = Broker::start(LONG_TIMEOUTS);
    run_ok(&broker, &words("queue create orders"));
    run_ok(&broker, &words("group create mail -q orders"));
    publish(&broker, [""; 2_100]);
    let mut workers = [consumer(&broker, "billing", 1_500), consumer(&broker, "mail", 700)];
    let held = workers[0].take(1_500);
    workers[1].take(700);
    let lease_ids = held.iter().step_by(3).map(|delivered| delivered.lease_id.clone()).collect();
    workers[0].send(Opcode::Nack, None, &wire::Settle { lease_ids, ..wire::Settle::default() });
    workers[0].take(500);
    let expected: Value = (0..2_000)
        .map(|seq| json!(["billing", seq]))
        .chain((0..700).map(|seq| json!(["mail", seq])))
        .collect();
    assert_eq!(fields(&json(&broker, "message list orders"), &["group", "seq"]), expected);
    assert_eq!(
        fields(&json(&broker, "message list orders --state retrying -n 2"), &["seq"]),
        json!([[0], [3]])
    );

    let last = json(&broker, "message show orders --seq 2099").remove(0);
    assert_eq!(
        json(&broker, &format!("message show orders --id {}", last["id"].as_str().expect("an id"))),
        [last]
    );
}

#[test]
fn a_detached_lease_keeps_the_name_of_its_client_while_others_come_and_go() {
    let broker = Broker::start(LONG_TIMEOUTS);
    publish(&broker, [""]);
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        max: 1,
        detached: true,
        ..wire::Fetch::default()
    };
    for _ in 0..1_100 {
        Raw::hello(broker.address).ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched);
    }
    assert_eq!(fields(&json(&broker, "message list orders"), &["consumer"]), json!([["test"]]));
}
