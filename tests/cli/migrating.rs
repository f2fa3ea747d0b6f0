//! `queue dump --bodies`, and `queue load` into a queue with another contract.

use std::fs;

use serde_json::{Value, json};

use crate::moving::{expect_exit, load, messages, run, words};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout, with_stdin};

const FIRST: &str =
    "optional string payer = 1; optional string payee = 2; optional int64 cents = 3;";
const SWAPPED: &str =
    "optional string payee = 1; optional string payer = 2; optional sint64 cents = 3;";
const PAYMENT: &str = r#"{"payer":"Zoë","payee":"Bob","cents":"991"}"#;

/// Forces a version of the message `Payment` with these fields.
fn register(broker: &Broker, queue: &str, fields: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let text = format!(
        "syntax = 'proto2'; import 'google/protobuf/any.proto'; message Payment {{ {fields} }}"
    );
    fs::write(folder.path().join("pay.proto"), text).expect("a file");
    let line = format!("contract register -q {queue} -p pay.proto -m Payment --force");
    expect_exit(&broker.command(&words(&line)).current_dir(&folder).finish(), 0);
}

/// Returns the dump of a queue's bodies, and its warnings.
fn dump(broker: &Broker, queue: &str) -> (String, String) {
    let output = broker.command(&["queue", "dump", queue, "--bodies"]).finish();
    expect_exit(&output, 0);
    (stdout(&output), stderr(&output))
}

fn bodies(dump: &str) -> Vec<Value> {
    messages(dump).iter().map(|message| message["body"].clone()).collect()
}

fn payment() -> Value {
    serde_json::from_str(PAYMENT).expect("JSON")
}

#[test]
fn bodies_of_every_version_keep_their_values_and_properties() {
    let broker = Broker::start(&[]);
    register(&broker, "old", FIRST);
    run(&broker, &format!("publish old {PAYMENT} -H a=b --key k --priority 9"));
    register(&broker, "old", SWAPPED);
    run(&broker, &format!("publish old {PAYMENT} --deliver-at 2999-01-01T00:00:00Z --delay-key d"));

    let (dumped, warnings) = dump(&broker, "old");
    assert_eq!((bodies(&dumped), warnings.as_str()), (vec![payment(); 2], ""));
    assert!(dumped.is_ascii() && !dumped.contains("base64"), "{dumped}");

    contains_all(&expect_exit(&load(&broker, "new", &dumped), 1), &["new has no contract"]);
    register(&broker, "new", SWAPPED);
    for (from, to, cause) in [
        ("\"cents\"", "\"euros\"", "euros"),
        ("\"body\"", "\"payload_base64\":\"\",\"body\"", "either"),
    ] {
        let (before, after) = dumped.rsplit_once(from).expect("the last message has it");
        let refused = expect_exit(&load(&broker, "new", format!("{before}{to}{after}")), 1);
        contains_all(&refused, &["line 3", cause, "nothing was loaded"]);
    }

    let windows = format!("\u{feff}{}", dumped.replace('\n', "\r\n"));
    let loaded = expect_exit(&load(&broker, "new", windows), 0);
    assert_eq!(loaded, "loaded 2 messages into queue new\n");
    let relabelled = dumped.replace("\"schema_version\":2", "\"schema_version\":1");
    assert_eq!(messages(&dump(&broker, "new").0), messages(&relabelled));
}

#[test]
fn a_body_with_a_field_that_the_target_reserves_is_refused() {
    let broker = Broker::start(&[]);
    register(&broker, "old", FIRST);
    run(&broker, &format!("publish old {PAYMENT}"));
    let reserved = FIRST.replace("optional int64 cents = 3;", "reserved 3; reserved 'cents';");
    register(&broker, "new", &reserved);

    let refused = expect_exit(&load(&broker, "new", dump(&broker, "old").0), 1);
    contains_all(&refused, &["cents", "no such field", "nothing was loaded"]);
}

#[test]
fn dead_letters_are_decoded_only_with_the_version_that_accepted_them() {
    let broker = Broker::start(&[]);
    run(&broker, "queue create failed");
    run(&broker, "queue create named --dead-letter-queue failed");
    for (queue, letters) in [("plain", "plain.dlq"), ("named", "failed")] {
        register(&broker, queue, FIRST);
        run(&broker, &format!("publish {queue} {PAYMENT}"));
        run(&broker, &format!("consume {queue} -n 1 --reject timeout"));
        register(&broker, queue, SWAPPED);
        assert_eq!(bodies(&dump(&broker, letters).0), [payment()]);
    }

    run(&broker, "queue delete named --yes");
    register(&broker, "named", SWAPPED);
    let (dumped, warnings) = dump(&broker, "failed");
    assert_eq!(bodies(&dumped), [Value::Null]);
    contains_all(&warnings, &["no available contract"]);
}

#[test]
fn data_without_a_json_form_is_reported() {
    let broker = Broker::start(&[]);
    run(&broker, "publish q untyped");
    let fields = "repeated Payment parts = 1; optional Kind kind = 2; enum Kind { CARD = 1; } \
        optional google.protobuf.Any extra = 3;";
    register(&broker, "q", fields);
    let payment_in_any = "1a0f0a09782f5061796d656e7412024001";
    for payload in ["0a023801", "0a023801", "1005", payment_in_any, "1a050a03782f59"] {
        run(&broker, &format!("publish q --hex {payload}"));
    }

    let (dumped, warnings) = dump(&broker, "q");
    assert_eq!(bodies(&dumped)[1], json!({"parts": [{}]}));
    assert_eq!(dumped.matches("payload_base64").count(), 2);
    assert_eq!(warnings.lines().count(), 5, "{warnings}");
    contains_all(
        &warnings,
        &["in 2 messages", "field 7 of Payment", "value 5 of Payment.Kind", "field 8 of", "extra"],
    );
}

#[test]
fn loading_bytes_warns_once_unless_the_type_is_known_to_be_compatible() {
    let broker = Broker::start(&[]);
    // No dumped message has the first version.
    register(&broker, "old", SWAPPED);
    register(&broker, "old", FIRST);
    run(&broker, &format!("publish old {PAYMENT}"));
    let dumped = run(&broker, "queue dump old");

    register(&broker, "same", FIRST);
    register(&broker, "wider", &format!("{FIRST} optional string note = 4;"));
    register(&broker, "swapped", SWAPPED);
    register(&broker, "renamed", &FIRST.replace("payee", "recipient"));
    contains_all(&expect_exit(&load(&broker, "swapped", &dumped), 1), &["`Payment.pay"]);
    for (queue, warnings) in [("untyped", 0), ("same", 0), ("wider", 0), ("renamed", 1)] {
        let piped = with_stdin(&broker, &["queue", "load", queue], &dumped);
        for output in [piped, load(&broker, queue, &dumped)] {
            let said = expect_exit(&output, 0);
            assert_eq!(said.matches("warning").count(), warnings, "{said}");
        }
    }

    let untyped = run(&broker, "queue dump untyped");
    contains_all(&expect_exit(&load(&broker, "same", untyped), 0), &["an unknown type"]);
}
