//! `contract infer`: the printed contract registers and accepts the samples, and the command
//! reports values that readers will see differently.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, with_stdin};

const ORDERS: &str = r#"{"id": "17", "total_cents": 1200, "paidAt": "2026-01-31T09:30:00Z", "lines": [{"share": 1, "gift": false}], "note": null}

{"id": "18", "total_cents": 0, "lines": [{"share": 0.5}], "note": "", "extra": 1, "tags": []}
{"id": "19", "lines": [], "extra": "one", "tags": ["a"]}
"#;

const PROTO: &str = r#"syntax = "proto3";

package shop.v1;

import "google/protobuf/struct.proto";

message Order {
  optional string id = 1;
  optional int32 total_cents = 2 [json_name = "total_cents"];
  optional string paid_at = 3;
  repeated Lines lines = 4;
  optional string note = 5;
  google.protobuf.Value extra = 6;
  repeated string tags = 7;
}

message Lines {
  optional double share = 1;
  optional bool gift = 2;
}
"#;

fn file(broker: &Broker, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = broker.data().with_file_name(name);
    fs::write(&path, content).expect("the folder takes files");
    path.display().to_string()
}

fn infer(broker: &Broker, args: &[&str]) -> Output {
    let output = broker.run(&[&["schema", "infer", "-m", "shop.v1.Order"], args].concat());
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
    output
}

/// Infers a contract, registers it on a new queue, and publishes the samples there. Returns the
/// `--json` output of `infer`, and the stored bodies.
fn infer_and_publish(broker: &Broker, queue: &str, samples: &str) -> (Value, Vec<Value>) {
    let inferred =
        json_lines(broker, &["schema", "infer", &file(broker, "samples.jsonl", samples), "--json"])
            .remove(0);
    let proto = file(broker, "inferred.proto", inferred["proto"].as_str().expect("a text"));
    run_ok(
        broker,
        &[
            "schema",
            "register",
            queue,
            "-p",
            &proto,
            "-m",
            inferred["message_type"].as_str().expect("a name"),
        ],
    );
    let published = with_stdin(broker, &["publish", queue], samples);
    assert!(published.status.success(), "{}", stderr(&published));

    (
        inferred,
        json_lines(broker, &["peek", queue, "-n", "1000"])
            .iter()
            .map(|message| message["body"].clone())
            .collect(),
    )
}

#[test]
fn a_contract_is_inferred_from_a_queue_without_consuming_it() {
    let broker = Broker::start(&[]);
    assert!(with_stdin(&broker, &["publish", "orders"], ORDERS).status.success());
    for queue in [&["-q", "orders"][..], &["orders"]] {
        let output = infer(&broker, queue);
        assert_eq!(stdout(&output), PROTO);
        let parts = [
            "accepts all 3 samples",
            "write int64 for a field",
            "null is left out: note\n",
            "left out: lines, tags\n",
        ];
        contains_all(&stderr(&output), &parts);
    }

    contains_all(&fails(&broker, 1, &["schema", "get", "orders"]), &["schema-not-found"]);
    assert!(!stdout(&infer(&broker, &["-q", "orders", "-n", "1"])).contains("extra"));
    let messages = json_lines(&broker, &["consume", "orders", "-n", "3"]);
    assert!(messages.iter().all(|message| message["attempt"] == 1), "{messages:?}");
    contains_all(
        &fails(&broker, 1, &["schema", "infer", "-q", "orders"]),
        &["orders has no samples"],
    );
}

#[test]
fn any_encoding_or_layout_of_the_samples_infers_the_same_contract() {
    let broker = Broker::start(&[]);
    let lines = || ORDERS.lines().filter(|line| !line.is_empty());
    let forms = [
        ORDERS.into(),
        format!("\u{feff}{}", ORDERS.replace('\n', "\r\n").trim_end()).into_bytes(),
        format!("\u{feff}{ORDERS}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ORDERS.replace(", ", ",\n  ").into_bytes(),
        ORDERS.replace('\n', "").into_bytes(),
        format!("[\n{}\n]", lines().collect::<Vec<_>>().join(",\n")).into_bytes(),
    ];
    for (at, form) in forms.into_iter().enumerate() {
        assert_eq!(
            stdout(&infer(&broker, &[&file(&broker, "orders.jsonl", &form)])),
            PROTO,
            "{}",
            String::from_utf8_lossy(&form)
        );
        // `publish` reads the same forms.
        if let Ok(form) = String::from_utf8(form) {
            let ids: Vec<_> = infer_and_publish(&broker, &format!("q{at}"), &form)
                .1
                .iter()
                .map(|body| body["id"].clone())
                .collect();
            assert_eq!(ids, ["17", "18", "19"], "{form}");
        }
    }

    assert_eq!(
        stdout(&with_stdin(&broker, &["schema", "infer", "-m", "shop.v1.Order"], ORDERS)),
        PROTO
    );
}

#[test]
fn any_json_key_and_shape_round_trips_through_the_inferred_contract() {
    let broker = Broker::start(&[]);
    let keys = [
        "userId",
        "user_id",
        "UserID",
        "user-id",
        "user_id_2",
        "message",
        "1st",
        "$",
        "_",
        "名前",
        "a\"\\\n\u{1b}\u{202e}",
        "google",
    ];
    let odd: serde_json::Map<_, _> =
        keys.iter().map(|key| ((*key).to_owned(), json!({*key: key}))).collect();
    let by_id = |count: usize| {
        (0..count)
            .map(|id| (format!("u-{id}"), json!({"on": true})))
            .collect::<serde_json::Map<_, _>>()
    };
    let deep = (0..90).fold(json!("end"), |inner, _| json!({"in": inner}));
    let cases = [
        (json!(odd), "[json_name = \"名前\"]"),
        (json!({"a": {"": "x"}, "b": {"[ext]": "x"}, "c": {"\0": "x"}}), "map<string, string> c"),
        (
            json!({"by": {"": "x"}, "by_entry": {"a": "x"}, "samples": {"a": "x"}}),
            "ByEntryData by_entry",
        ),
        (
            json!({"grid": [[0.5], []], "holes": ["a", null], "mixed": [true, "a"], "none": null, "bare": {}}),
            "repeated google.protobuf.ListValue grid",
        ),
        (
            json!({"few": by_id(12), "many": by_id(3000)}),
            "map<string, Few> few = 1;\n  map<string, Many> many = 2;",
        ),
        (
            json!({"count": 7, "debt": -2_147_483_648_i64, "at": 1_767_225_600, "sizes": [0, 1]}),
            "optional uint32 at",
        ),
        (deep, "In in = 1;"),
        (json!(by_id(3000)), "Use the type google.protobuf.Struct"),
        (json!(["a", ["b"]]), "Use the type google.protobuf.ListValue"),
        (json!("alone"), "Use the type google.protobuf.Value"),
    ];
    for (at, (sample, part)) in cases.into_iter().enumerate() {
        let (inferred, bodies) =
            infer_and_publish(&broker, &format!("q{at}"), &format!("{sample}\n"));
        let proto = inferred["proto"].as_str().expect("a text");
        assert!(proto.contains(part) && !proto.contains(['\u{1b}', '\u{202e}']), "{proto}");
        assert_eq!((bodies, &inferred["differences"]), (vec![sample], &json!([])), "{proto}");
    }
}

#[test]
fn large_numbers_keep_their_digits_or_are_named_as_rounded() {
    let broker = Broker::start(&[]);
    let samples = r#"{"id": 9007199254740993, "hash": 18446744073709551615, "huge": 18446744073709551617, "mixed": 9007199254740993, "wide": -1}
{"id": -1, "hash": 1, "mixed": 0.5, "wide": 18446744073709551615}
"#;
    let (inferred, bodies) = infer_and_publish(&broker, "numbers", samples);
    assert_eq!(
        (&bodies[0]["id"], &bodies[0]["hash"]),
        (&json!("9007199254740993"), &json!("18446744073709551615"))
    );

    let found: Vec<_> = inferred["differences"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|of| json!([of["kind"], of["fields"]]))
        .collect();
    assert_eq!(
        found,
        [json!(["number-as-text", ["hash", "id"]]), json!(["rounded", ["huge", "mixed", "wide"]])]
    );
}

#[test]
fn an_invalid_sample_is_reported_and_can_be_skipped() {
    let broker = Broker::start(&[]);
    let deep = format!("{}1{}", "{\"a\":".repeat(150), "}".repeat(150));
    let endless = "[".repeat(100_000);
    for (bad, why) in [
        ("{\"id\": ", "not JSON"),
        ("id=1", "not JSON"),
        ("{\"a\": 1, \"a\": 2}", "`a` twice"),
        (&deep, "100"),
        (&endless, "202"),
    ] {
        let path =
            file(&broker, "bad.jsonl", format!("{{\"id\": \"a\"}}\n\n{bad}\n{{\"last\": true}}\n"));
        contains_all(
            &fails(&broker, 1, &["schema", "infer", &path]),
            &["line 3 of", why, "--skip-invalid"],
        );
        let output = infer(&broker, &[&path, "--skip-invalid"]);
        contains_all(
            &(stdout(&output) + &stderr(&output)),
            &["optional bool last", "1 of 3", "accepts all 2 samples"],
        );
    }

    run_ok(&broker, &["publish", "bytes", "--hex", "0aff"]);
    contains_all(
        &fails(&broker, 1, &["schema", "infer", "-q", "bytes", "--skip-invalid"]),
        &["position 0 of bytes: not JSON"],
    );
    infer_and_publish(&broker, "typed", "{\"id\": \"a\"}\n");
    contains_all(
        &fails(&broker, 1, &["schema", "infer", "-q", "typed"]),
        &["is protobuf", "qwer-q contract get typed"],
    );
    contains_all(
        &fails(&broker, 1, &["schema", "infer", "absent.jsonl"]),
        &["cannot read absent.jsonl"],
    );
}
