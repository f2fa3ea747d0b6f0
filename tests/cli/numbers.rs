//! Numbers in JSON input that a payload cannot hold exactly.

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, with_stdin};

const EVENT: &str = r#"syntax = "proto3";
import "google/protobuf/any.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/wrappers.proto";
message Event {
  int64 id = 1;
  google.protobuf.Struct meta = 2;
  double ratio = 3;
  string note = 4;
  map<string, google.protobuf.Value> tags = 5;
  repeated Event children = 6;
  google.protobuf.Any detail = 7;
  google.protobuf.Int64Value count = 8;
  map<string, uint64> totals = 9;
}"#;

const ID: &str = "1712238412889623553";

fn broker_with_events() -> Broker {
    let broker = Broker::start(&[]);
    let file = broker.data().with_file_name("event.proto");
    std::fs::write(&file, EVENT).expect("the directory is ours");
    let file = file.to_str().expect("an ASCII path");
    run_ok(&broker, &["contract", "register", "-q", "events", "-p", file, "-m", "Event"]);
    broker
}

#[test]
fn publish_refuses_only_a_number_that_loses_digits() {
    let broker = broker_with_events();
    for (json, path) in [
        (r#"{"id": ID, "count": ID, "totals": {"a": ID}}"#, None),
        (r#"{"note": "\" ID", "meta": {"ID": "ID", "ok": true}}"#, None),
        (r#"{"meta": {"a": [0.1, -0.0, 1e20, 9007199254740992, 0.10000000000000001]}}"#, None),
        (r#"{"id": ID.0, "ratio": ID}"#, None),
        (r#"{"ratio": 3.14159265358979323846}"#, None),
        (r#"{"detail": {"id": ID, "@type": "x/Event"}}"#, None),
        (r#"{"id": ID, "note": "\\", "meta": {"user": {"id": ID}}}"#, Some("meta.user.id")),
        (r#"{"meta": {"fields": [1, -9007199254740993]}}"#, Some("meta.fields[1]")),
        (r#"{"meta": {"shortened": 1712238412889623552}}"#, Some("meta.shortened")),
        (r#"{"meta": {"wide": 123456789012345678901234567890}}"#, Some("meta.wide")),
        (r#"{"meta": {"money": 12345678901234567.89}}"#, Some("meta.money")),
        (r#"{"children": [{"id": 1}, {"tags": {"a": ID}}]}"#, Some("children[1].tags[a]")),
        (r#"{"detail": {"@type": "x/google.protobuf.Value", "value": ID}}"#, Some("detail.value")),
        (r#"{"detail": {"meta": {"a": ID}, "@type": "x/Event"}}"#, Some("detail.meta.a")),
    ] {
        let output = broker.run(&["publish", "events", &json.replace("ID", ID)]);
        assert_eq!(output.status.success(), path.is_none(), "{json}: {}", stderr(&output));
        match path {
            Some(path) => contains_all(&stderr(&output), &[&format!(" {path}: the number")]),
            None => assert_eq!(stderr(&output), "", "{json}"),
        }
    }
    assert_eq!(json_lines(&broker, &["peek", "events"])[0]["body"]["id"], ID);
}

#[test]
fn each_command_fails_and_advises_quotes() {
    let broker = broker_with_events();
    let body = format!(r#"{{"meta": {{"id": {ID}}}}}"#);
    let lines = format!("{{}}\n{body}\n{body}\n");
    let schedule = ["schedule", "create", "s", "-q", "events", "--every", "1d", "--body", &body];
    for output in [
        with_stdin(&broker, &["publish", "events"], &lines),
        with_stdin(&broker, &["publish", "events", "--atomic"], &lines),
        broker.run(&["contract", "validate", "events", "--body", &body]),
        broker.run(&schedule),
    ] {
        let errors = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        contains_all(&errors, &["meta.id", "put it in quotes"]);
    }
}
