//! Bodies, attributes and batches.

use serde_json::{Map, Value, json};

use crate::support::raw::Raw;
use crate::support::records::{message, record_options, records};
use crate::support::sqs::{Sqs, bodies, outcome, result, start, text};

const MIB: usize = 1 << 20;

const TRACE: &str = "Root=1-6b36ec80-0123456789abcdef01234567;Parent=89abcdef01234567;Sampled=1";

/// The expected digests were computed with Python's `hashlib`, over the attributes sorted by name:
/// name, data type, the byte 1 and value, each text prefixed with its 32-bit big-endian length.
#[test]
fn a_message_has_its_uuid_and_the_md5s_that_sdks_check() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"VisibilityTimeout": "0"}));
    let attributes = json!({"currency": text("String", "EUR"), "shipper": text("String", "post"), "shipping.zone": text("String", "eu")});
    let mut sent = queue.send_with(
        "order o-1",
        json!({"MessageAttributes": attributes, "MessageSystemAttributes": {"AWSTraceHeader": text("String", TRACE)}}),
    );
    let id = sent["MessageId"].take();
    let expected = json!({
        "MessageId": null, "MD5OfMessageBody": "6112357d3f72a0c848851e4df1d6aebe",
        "MD5OfMessageAttributes": "41b42ec7f47d0f7c8338e207b4ec2040", "MD5OfMessageSystemAttributes": "682f936ad548cf7b322d7b9171222aa2",
    });
    assert_eq!(sent, expected);
    assert_eq!(
        id.as_str().expect("an id").split('-').map(str::len).collect::<Vec<_>>(),
        [8, 4, 4, 4, 12]
    );
    for (names, md5) in [
        (json!([".*"]), json!("41b42ec7f47d0f7c8338e207b4ec2040")),
        (json!(["ship.*"]), json!("71a275a5576391bb1e2d297c07b48830")),
        (json!(["shipper", "absent"]), json!("ea9fbff79f37d304ab0d457dc2194a67")),
        (json!([]), Value::Null),
    ] {
        let got = queue
            .one_with(json!({"MessageAttributeNames": names, "MessageSystemAttributeNames": [], "AttributeNames": ["AWSTraceHeader"]}));
        assert_eq!(
            (&got["MessageId"], &got["MD5OfBody"], &got["MD5OfMessageAttributes"]),
            (&id, &expected["MD5OfMessageBody"], &md5)
        );
        assert_eq!(got["Attributes"], json!({"AWSTraceHeader": TRACE}));
    }
}

#[test]
fn bodies_and_typed_attributes_survive_a_crash_byte_for_byte() {
    let (mut broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let body = " a\tb\r\n<&\"\\é\u{1f600}\u{fffd} ";
    let attributes = json!({"price": text("Number.euro", "9.50"), "größe": text("String.x", "v"), "raw": {"DataType": "Binary", "BinaryValue": "AP8="}});
    let sent =
        queue.send_with(body, json!({"MessageAttributes": attributes, "MessageGroupId": "tenant"}));
    broker.kill();
    broker.restart();
    let got = Sqs::of(&broker).queue("orders").one();
    assert_eq!((&got["Body"], &got["MessageAttributes"]), (&json!(body), &attributes));
    assert_eq!(
        (&got["MD5OfMessageAttributes"], &got["Attributes"]["MessageGroupId"]),
        (&sent["MD5OfMessageAttributes"], &json!("tenant"))
    );
}

#[test]
fn message_size_is_counted_as_in_amazon_sqs() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create_fifo("a.fifo", json!({}));
    let id = "g".repeat(128);
    let raw = json!({"k": {"DataType": "Binary", "BinaryValue": "AP8="}});
    for (room, attributes) in [(MIB, json!({})), (MIB - "kBinary".len() - 2, raw)] {
        let message = |bytes| json!({"MessageBody": "m".repeat(bytes), "MessageGroupId": id, "MessageAttributes": attributes});
        assert_eq!(queue.refused("SendMessage", message(room + 1)), "InvalidParameterValue");
        queue.ok("SendMessage", message(room));
    }
    assert_eq!(
        bodies(&queue.receive()).iter().map(|body| body.len()).collect::<Vec<_>>(),
        [MIB, MIB - 9]
    );
}

#[test]
fn an_invalid_message_is_refused() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    for (body, code) in [
        ("", "MissingParameter"),
        ("a\0", "InvalidMessageContents"),
        ("\u{ffff}", "InvalidMessageContents"),
    ] {
        assert_eq!(queue.refused("SendMessage", json!({"MessageBody": body})), code);
    }

    let eleven: Map<String, Value> =
        (0..11).map(|at| (format!("a{at}"), text("String", "v"))).collect();
    let of = |name: &str, attribute: Value| ("MessageAttributes", json!({name: attribute}));
    for (parameter, value) in [
        of("a", text("String", "")),
        of("a", text("Text", "v")),
        of("a", text("Number", "NaN")),
        of("a", text("Number", "1e127")),
        of("a", text("Binary", "v")),
        of("a", text("String", "\u{1b}")),
        of("aWs.a", text("String", "v")),
        of("a..b", text("String", "v")),
        of("qwerq-reason", text("String", "v")),
        ("MessageAttributes", eleven.into()),
        ("MessageSystemAttributes", json!({"SenderId": text("String", "v")})),
        ("DelaySeconds", json!(901)),
        ("DelaySeconds", json!("soon")),
        ("MessageGroupId", json!("a b")),
        ("MessageDeduplicationId", json!("d")),
    ] {
        assert_eq!(
            queue.refused("SendMessage", json!({"MessageBody": "x", parameter: value})),
            "InvalidParameterValue",
            "{value:.100}"
        );
    }
    assert_eq!(queue.counts(), [0, 0, 0]);
}

#[test]
fn an_entry_of_a_batch_fails_alone() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"MaximumMessageSize": "1024"}));
    let entries = [("a", "first"), ("b", "HALF"), ("c", &"m".repeat(1_025)), ("d", "last")]
        .map(|(id, body)| json!({"Id": id, "MessageBody": body}));
    // JavaScript sends a lone surrogate for a string that is cut inside an emoji.
    let request =
        json!({"QueueUrl": queue.url, "Entries": entries}).to_string().replace("HALF", "\\ud83d");
    assert_eq!(
        outcome(&result(&sqs.call_with("SendMessageBatch", &[], request.as_bytes()))),
        "a d b:InvalidMessageContents c:InvalidParameterValue"
    );

    let got = queue.receive();
    assert_eq!(bodies(&got), ["first", "last"]);
    let entry = |id, handle: &Value, seconds| json!({"Id": id, "ReceiptHandle": handle, "VisibilityTimeout": seconds});
    let entries = [
        entry("a", &json!("nonsense"), 0),
        entry("b", &got[0]["ReceiptHandle"], 0),
        entry("c", &got[1]["ReceiptHandle"], 60),
    ];
    assert_eq!(
        outcome(&queue.ok("ChangeMessageVisibilityBatch", json!({"Entries": entries}))),
        "b c a:ReceiptHandleIsInvalid"
    );
    assert_eq!(queue.counts(), [1, 1, 0]);
    assert_eq!(
        outcome(&queue.ok("DeleteMessageBatch", json!({"Entries": entries}))),
        "b c a:ReceiptHandleIsInvalid"
    );
    assert_eq!(queue.counts(), [0, 0, 0]);
}

#[test]
fn a_delete_leaves_one_record_however_often_it_is_sent() {
    let (broker, sqs) = start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("orders", record_options());
    let queue = sqs.create("orders", json!({}));
    queue.send("order 4711");
    let received = queue.one();
    (0..2).for_each(|_| queue.delete(&received));
    let [record] = &records(&mut raw, "orders")[..] else { panic!("one message has ended") };
    assert_eq!(
        (&*record.outcome, record.attempt, &message(record).payload[..]),
        ("acknowledged", 1, &b"order 4711"[..])
    );
}

#[test]
fn an_invalid_batch_fails_as_a_whole() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let batch = |ids: &str, body: &str| json!({"Entries": ids.chars().map(|id| json!({"Id": id, "MessageBody": body})).collect::<Vec<_>>()});
    for action in ["SendMessageBatch", "DeleteMessageBatch", "ChangeMessageVisibilityBatch"] {
        for (ids, code) in [
            ("", "EmptyBatchRequest"),
            ("abcdefghijk", "TooManyEntriesInBatchRequest"),
            ("aa", "BatchEntryIdsNotDistinct"),
            ("a.", "InvalidBatchEntryId"),
        ] {
            assert_eq!(queue.refused(action, batch(ids, "x")), code, "{action}");
        }
    }

    assert_eq!(
        queue.refused("SendMessageBatch", batch("ab", &"m".repeat(MIB / 2 + 1))),
        "BatchRequestTooLong"
    );
    assert_eq!(queue.counts(), [0, 0, 0]);
}

#[test]
fn a_message_group_on_a_standard_queue_is_a_lane_without_ordering() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    for (body, group) in [("a1", "a"), ("a2", "a"), ("a3", "a"), ("b1", "b")] {
        queue.send_with(body, json!({"MessageGroupId": group}));
    }
    assert_eq!(bodies(&queue.receive()), ["a1", "b1", "a2", "a3"]);
}

#[test]
fn a_message_delay_overrides_the_queue_delay() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({"DelaySeconds": "900"}));
    queue.send("later");
    queue.send_with("now", json!({"DelaySeconds": 0}));
    assert_eq!((bodies(&queue.receive()), queue.counts()), (vec!["now"], [0, 1, 1]));
}

#[test]
fn text_attributes_may_be_larger_than_headers_and_an_id_is_a_valid_uuid() {
    let (_broker, sqs) = start(&[]);
    let queue = sqs.create("orders", json!({}));
    let [large, medium] = [900_000, 20_000].map(|bytes| text("String.trace", &"x".repeat(bytes)));
    let attributes = json!({"a": large, "b": medium, "c": medium, "d": text("Number", "1")});
    let sent = queue.send_with("x", json!({"MessageAttributes": attributes}));
    let got = queue.one();
    assert!(
        got["MessageAttributes"] == attributes
            && got["MD5OfMessageAttributes"] == sent["MD5OfMessageAttributes"]
    );
    let id = got["MessageId"].as_str().expect("an id");
    assert!(&id[14..15] == "4" && "89ab".contains(&id[19..20]), "{id}");
}
