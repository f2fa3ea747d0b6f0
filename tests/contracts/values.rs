//! A value arrives as it was sent, or its sender gets an error, on each route that takes JSON or bytes.

use std::fs;

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, with_stdin, words};
use crate::support::http::{Answer, ask};
use crate::support::sqs;

const PROTO: &str = r#"syntax = "proto3";
import "google/protobuf/duration.proto";
import "google/protobuf/field_mask.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
message Event {
  google.protobuf.Timestamp at = 1; map<string, google.protobuf.Duration> took = 2;
  google.protobuf.Struct data = 3; int64 user = 4; double amount = 5; bytes key = 6;
  google.protobuf.FieldMask mask = 7;
}"#;

/// An event whose `at` has 1,800,000,000,000 seconds, which are milliseconds by mistake.
const FAR_FUTURE: &str = "0a070880a0f1c2b134";

fn register(broker: &Broker, flags: &[&str]) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("event.proto");
    fs::write(&path, PROTO).expect("the file can be written");
    let path = path.to_str().expect("a path in UTF-8");
    run_ok(
        broker,
        &[&words("contract register -q events -m Event -p"), &[path][..], flags].concat(),
    );
}

fn post(broker: &Broker, route: &str, request: &str) -> Answer {
    let headers = [("content-type", "application/json")];
    let path = format!("/api/v1/queues/events/{route}");
    ask(broker.http, "POST", &path, &headers, request.as_bytes())
}

#[test]
fn json_that_would_change_is_refused_on_every_route() {
    let (broker, sqs) = sqs::start(&[]);
    register(&broker, &[]);
    for (body, reason) in [
        (r#"{"data": {"ids": [1, 1234567890123456789]}}"#, "put it in quotes"),
        (r#"{"data": {"id": -9007199254740993.0}}"#, "put it in quotes"),
        (r#"{"user": 1.0000000000000000001}"#, "expected an integer"),
        (r#"{"key": "secret"}"#, "base64"),
        (r#"{"mask": "a, b"}"#, "has a space"),
    ] {
        for command in [
            "publish events",
            "contract validate events",
            "schedule create daily -q events --every 1d --body",
        ] {
            contains_all(&fails(&broker, 1, &[words(command), vec![body]].concat()), &[reason]);
        }
        let answer = post(&broker, "messages", &format!(r#"{{"body": {body}}}"#));
        contains_all(&answer.problem(422, "schema-violation").to_string(), &[reason]);
        let answer = sqs.queue("events").call("SendMessage", json!({"MessageBody": body}));
        contains_all(answer.text(), &[reason]);
    }
    assert_eq!(json_lines(&broker, &words("peek events")), [] as [Value; 0]);
}

#[test]
fn integers_keep_their_digits_and_only_a_double_is_rounded() {
    let broker = Broker::start(&[]);
    register(&broker, &[]);
    let body = r#"{"data": {"count": 120, "big": 1e18, "share": 0.25},
        "user": 9007199254740993.0, "amount": 9007199254740993}"#;
    run_ok(&broker, &["publish", "events", body]);
    assert!(post(&broker, "messages", &format!(r#"{{"body": {body}}}"#)).status < 300);

    let expected = json!({
        "data": {"count": 120, "big": 1_000_000_000_000_000_000_u64, "share": 0.25},
        "user": "9007199254740993",
        "amount": 9_007_199_254_740_992.0,
    });
    let stored = json_lines(&broker, &words("consume events -n 2 --json"));
    assert_eq!([&stored[0]["body"], &stored[1]["body"]], [&expected; 2]);
}

#[test]
fn a_time_that_is_out_of_range_is_refused_with_its_path() {
    let broker = Broker::start(&[]);
    register(&broker, &[]);
    for (payload, parts) in [
        (FAR_FUTURE, ["`at`", "years 1 to 9999"]),
        ("0a0b10ffffffffffffffffff01", ["`at`", "`nanos`"]),
        ("120c0a016b12070880a0f1c2b134", ["`took[k]`", "10,000 years"]),
        ("12120a016b120d080110ffffffffffffffffff01", ["`took[k]`", "different signs"]),
    ] {
        contains_all(&fails(&broker, 1, &["publish", "events", "--hex", payload]), &parts);
    }
    run_ok(
        &broker,
        &["publish", "events", r#"{"at": "0001-01-01T00:00:00Z", "took": {"k": "-1.5s"}}"#],
    );
}

#[test]
fn a_stored_time_that_is_out_of_range_is_redriven_but_cannot_be_an_edit() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "events", "--hex", FAR_FUTURE]);
    run_ok(&broker, &words("consume events -n 1 --reject later"));
    register(&broker, &["--force"]);

    let id = json_lines(&broker, &words("dlq list events --json")).remove(0)["id"].clone();
    let edit = json!({"ids": [id], "payload_base64": "CgcIgKDxwrE0"}).to_string();
    contains_all(post(&broker, "dlq/redrive", &edit).text(), &["time-range"]);

    assert!(broker.run(&words("dlq redrive events")).status.success());
    let delivered = json_lines(&broker, &words("consume events -n 1 --json")).remove(0);
    assert_eq!(delivered["payload_base64"], "CgcIgKDxwrE0");
}

#[test]
fn a_dump_with_a_time_that_is_out_of_range_loads_whole() {
    let source = Broker::start(&[]);
    run_ok(&source, &["publish", "events", "--hex", FAR_FUTURE]);
    register(&source, &["--force"]);

    for command in ["queue dump events", "queue dump events --bodies"] {
        let dump = String::from_utf8(source.run(&words(command)).stdout).unwrap();
        let target = Broker::start(&[]);
        register(&target, &[]);
        let loaded = with_stdin(&target, &words("queue load events"), &dump);
        assert!(loaded.status.success(), "{command}: {loaded:?}");
        let delivered = json_lines(&target, &words("consume events -n 1 --json")).remove(0);
        assert_eq!(delivered["payload_base64"], "CgcIgKDxwrE0");
    }
}
