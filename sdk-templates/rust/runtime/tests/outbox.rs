//! The rows of an outbox. A real driver is in `tests/clients/outbox` of the repository.

use std::time::{Duration, SystemTime};

use qwerq::{Bytes, Contract, ErrorCode, MessageId, PublishOptions, QueueOutbox};
use serde_json::{Value, json};

struct Notes;

impl Contract for Notes {
    const QUEUE: &'static str = "notes";
    const MESSAGE_TYPE: &'static str = "google.protobuf.StringValue";
    const FINGERPRINT: [u8; 32] = [0xab; 32];
    const VERSION: u32 = 1;
    type Message = String;
}

const OUTBOX: QueueOutbox<Notes> = QueueOutbox::new();

#[test]
fn a_row_has_the_queue_the_contract_the_id_the_payload_and_the_options() {
    let (id, note) = (MessageId([15; 16]), "\"\\\n\u{1}é");
    let row = OUTBOX
        .row_with(
            &"a".to_owned(),
            PublishOptions::new().id(id).header(note, note).lane("").priority(0),
        )
        .expect("it is valid");
    let options = json!({ "headers": { note: note }, "priority": 0 });
    let expected = json!([{ "queue": "notes", "contract": "ab".repeat(32), "id": "0f".repeat(16), "payload": "CgFh", "options": options }]);
    assert_eq!(serde_json::from_str::<Value>(row.parameter()).expect("JSON"), expected);
    assert_eq!(row.ids(), [id]);
}

#[test]
fn a_row_that_the_broker_or_postgresql_would_refuse_fails_before_the_insert() {
    let (options, second) = (PublishOptions::new, Duration::from_secs(1));
    let cases = [
        (options().attachment(Bytes::from_static(b"a")), "no attachment"),
        (options().priority(10), "priority is 10"),
        (options().ordering_key("é".repeat(513)), "1026 bytes"),
        (options().idempotency_key("a\0"), "U+0000"),
        (options().idempotency_key(""), "key is empty"),
        (options().header("qwerq-x", ""), "the broker's"),
        (options().header("a", "").header("a", ""), "given twice"),
        (options().header("a", "\0"), "U+0000"),
        (options().header("a", "x".repeat(32_768)), "32769 bytes"),
        ((0..65).fold(options(), |options, at| options.header(at.to_string(), "")), "65 headers"),
        (options().delay(second).deliver_at(SystemTime::now()), "give one of them"),
        (options().max_delay(second), "give a delay_key"),
        (options().unique_key("u").delay_key("d"), "unique_key and a delay_key"),
    ];
    for (options, expected) in cases {
        let refused = OUTBOX.row_with(&String::new(), options).expect_err(expected).to_string();
        assert!(refused.contains(expected), "{refused}");
    }
    assert_eq!(
        OUTBOX.row(&"x".repeat(16 << 20)).expect_err("no queue takes it").code(),
        Some(ErrorCode::MessageTooLarge)
    );
}

#[test]
fn forwarded_redrive_marks_are_dropped() {
    let options = PublishOptions::new()
        .header("a", "b")
        .header("qwerq-redrive-group", "mail")
        .header("qwerq-redrive-offset", "0");
    let row = OUTBOX.row_with(&String::new(), options).expect("it is valid");
    let rows: Value = serde_json::from_str(row.parameter()).expect("JSON");
    assert_eq!(rows[0]["options"]["headers"], json!({ "a": "b" }));
}
