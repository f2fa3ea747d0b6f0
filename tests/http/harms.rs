//! The commands, REST and the Rust client refuse the same harmful changes, name their rules alike,
//! and can accept them.

use qwerq::{Client, ErrorCode, QueueOptions, StartAt};
use qwerq_proto::wire;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stdout, words};
use crate::support::http::{Answer, ask};
use crate::support::regions::{publish, register, registration};

const REFUNDS: &str = "syntax = 'proto3'; package shop; \
    message Order { oneof kind { int64 sale = 1; int64 refund = 2; } }";
const SALES: &str = "syntax = 'proto3'; package shop; \
    message Order { oneof kind { int64 sale = 1; } reserved 2; reserved 'refund'; }";

fn send(broker: &Broker, method: &str, path: &str, body: &Value) -> Answer {
    let headers = [("content-type", "application/json")];
    ask(broker.http, method, &format!("/api/v1/{path}"), &headers, body.to_string().as_bytes())
}

fn get(broker: &Broker, path: &str) -> Value {
    ask(broker.http, "GET", &format!("/api/v1/{path}"), &[], b"").ok()
}

/// Starts a broker whose queue `q` has ten messages after the commands of `setup`.
fn with_backlog(setup: &[&str]) -> Broker {
    let broker = Broker::start(&[]);
    for line in setup {
        run_ok(&broker, &words(line));
    }
    publish(&mut register(broker.address, "q"), "q", 0..10);
    broker
}

/// Returns the options of `q`, and the filters of its groups.
fn definition(broker: &Broker) -> (Value, Vec<Value>) {
    let queue = get(broker, "queues/q");
    let groups = queue["groups"].as_array().expect("a list");
    (queue["options"].clone(), groups.iter().map(|group| group["where"].clone()).collect())
}

/// Checks that each route refuses one change for `rule`, and makes it once the harm is accepted.
async fn check(
    rule: &str,
    setup: &[&str],
    line: &str,
    (method, path, body): (&str, &str, Value),
    change: impl AsyncFn(&Client) -> Result<(), qwerq::Error>,
) {
    let brokers = [(); 3].map(|()| with_backlog(setup));
    let [for_command, for_rest, for_client] = &brokers;
    let before = definition(for_command);
    let tag = format!("[{rule}]");

    contains_all(&fails(for_command, 2, &words(line)), &[&tag, "instead", "add --yes"]);
    let problem = send(for_rest, method, path, &body).problem(409, "harmful-change");
    assert_eq!(problem["details"], json!({"queue": "q", "rules": rule}));
    let client = Client::connect(for_client.broker()).await.expect("the broker runs");
    let error = change(&client).await.expect_err("it does harm");
    assert_eq!(error.code(), Some(ErrorCode::HarmfulChange));
    assert_eq!(error.refusal().and_then(|refusal| refusal.detail("rules")), Some(rule));
    for broker in &brokers {
        assert_eq!(definition(broker), before, "{line}");
    }

    let accepted = for_command.run(&words(&format!("{line} --yes")));
    assert!(accepted.status.success(), "{accepted:?}");
    contains_all(&format!("{accepted:?}"), &[&tag]);
    send(for_rest, method, &format!("{path}?force=true"), &body).ok();
    change(&client.accepting_harm()).await.expect("the harm is accepted");
    let after = definition(for_command);
    assert_ne!(after, before, "{line}");
    assert_eq!([definition(for_rest), definition(for_client)], [after.clone(), after], "{line}");
}

#[tokio::test]
async fn a_limit_that_deletes_events_must_be_accepted() {
    let options = QueueOptions { max_messages: Some(3), ..QueueOptions::default() };
    check(
        "limit-deletes",
        &["queue create q --mode stream --on-full drop-oldest"],
        "queue update q --max-messages 3",
        ("PATCH", "queues/q", json!({"max_messages": 3})),
        async |client| client.update_queue("q", options.clone()).await.map(drop),
    )
    .await;
}

#[tokio::test]
async fn a_filter_that_skips_waiting_events_must_be_accepted() {
    check(
        "filter-skips",
        &["queue create q --mode stream", "group create q -g a"],
        "group update q -g a --where number>6u",
        ("PATCH", "queues/q/groups/a", json!({"where": "number>6u"})),
        async |client| client.set_group_filter("q", "a", Some("number>6u")).await.map(drop),
    )
    .await;
}

#[tokio::test]
async fn a_first_group_that_leaves_messages_unmatched_must_be_accepted() {
    check(
        "filter-skips",
        &["queue create q"],
        "group create q -g a --where number>6u",
        ("PUT", "queues/q/groups/a", json!({"where": "number>6u"})),
        async |client| {
            let options = QueueOptions::default();
            client
                .create_group_where("q", "a", "number>6u", StartAt::Beginning, options)
                .await
                .map(drop)
        },
    )
    .await;
}

#[test]
fn a_dry_run_of_a_filter_returns_its_harm() {
    let broker = with_backlog(&["queue create q --mode stream", "group create q -g a"]);
    let preview = get(&broker, "queues/q/groups/a/preview?where=number%3E6u");
    let harm = &preview["harms"][0];
    assert_eq!((&preview["dropped"], &harm["rule"]), (&json!(7), &json!("filter-skips")));

    let line = format!("harm: q: {} [filter-skips]", harm["message"].as_str().expect("a text"));
    contains_all(
        &run_ok(&broker, &words("group update q -g a --where number>6u --dry-run")),
        &["would be updated with --yes", &line],
    );
    assert_eq!(get(&broker, "queues/q/groups/a")["where"], Value::Null);
}

#[tokio::test]
async fn a_contract_that_strands_a_waiting_message_must_be_forced() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("order.proto").display().to_string();
    std::fs::write(&file, SALES).expect("writable");
    let candidate = |text: &str| json!({"files": {"order.proto": text}});
    send(&broker, "POST", "schemas/q", &candidate(REFUNDS)).ok();
    run_ok(&broker, &["publish", "q", r#"{"refund": 7}"#]);

    let verdict = send(&broker, "POST", "schemas/q/check", &candidate(SALES)).ok();
    let harm = &verdict["harms"][0];
    assert_eq!((&verdict["allowed"], &verdict["breaks"]), (&json!(false), &json!([])));
    assert_eq!(harm["messages"], json!([{"version": 1, "waiting": 1, "delayed": 0, "dead": 0}]));
    let tag = format!("[{}]", harm["rule"].as_str().expect("a rule"));

    let problem =
        send(&broker, "POST", "schemas/q", &candidate(SALES)).problem(409, "schema-incompatible");
    contains_all(&problem["detail"].to_string(), &[&tag]);
    let checked = broker.run(&["contract", "check", "q", "-p", &file, "-m", "Order"]);
    assert_eq!(checked.status.code(), Some(1));
    contains_all(&stdout(&checked), &["harm: ", &tag, "messages: 1 waiting in q"]);
    let register = ["contract", "register", "q", "-p", &file, "-m", "Order"];
    contains_all(&fails(&broker, 1, &register), &[&tag]);
    let forced = json_lines(&broker, &[&register[..], &["--force", "--json"]].concat());
    assert_eq!((&forced[0]["version"], &forced[0]["harms"]), (&json!(2), &verdict["harms"]));

    // An activation is judged like a registration.
    let client = Client::connect(broker.broker()).await.expect("the broker runs");
    client.activate_schema("q", 1, true).await.expect("it is forced");
    let error = client.activate_schema("q", 2, false).await.expect_err("the refund still waits");
    assert_eq!(error.code(), Some(ErrorCode::SchemaIncompatible));
    let rollback = "contract rollback q --version 2";
    contains_all(&fails(&broker, 1, &words(rollback)), &[&tag]);
    contains_all(&run_ok(&broker, &words(&format!("{rollback} --force"))), &["harm: ", &tag]);

    // A program that registers its own contract is checked only against the rule.
    client.activate_schema("q", 1, true).await.expect("it is forced");
    let wire::SchemaRegister { queue, descriptor_set, message_type, .. } = registration("q", SALES);
    let own = qwerq::NewSchema { queue, descriptor_set, message_type, ..Default::default() };
    assert_eq!(client.register_schema(own).await.expect("the rule allows it").harms, []);
}
