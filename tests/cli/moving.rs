//! `queue dump` and `queue load`, which move messages between brokers; and `peek --delayed` and
//! `cancel`.

use std::io::{Seek, Write};
use std::process::Output;

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, with_stdin};

pub(super) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub(super) fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &words(line))
}

/// Runs `queue load` with a file on its stdin.
pub(super) fn load(broker: &Broker, args: &str, bytes: impl AsRef<[u8]>) -> Output {
    let mut file = tempfile::tempfile().expect("a temporary file");
    file.write_all(bytes.as_ref()).and_then(|()| file.rewind()).expect("it is writable");
    let mut command = broker.command(&words(&format!("queue load {args}")));
    command.stdin(file).stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped());
    command.spawn().expect("the binary starts").finish()
}

pub(super) fn expect_exit(output: &Output, exit: i32) -> String {
    let said = stdout(output) + &stderr(output);
    assert_eq!(output.status.code(), Some(exit), "{said}");
    said
}

/// Returns the messages of a dump, without their publish times.
pub(super) fn messages(dump: &str) -> Vec<Value> {
    let lines = dump.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    lines
        .filter_map(|mut line| line.as_object_mut()?.remove("published_at").map(|_| line))
        .collect()
}

/// A broker whose queue `old` has messages with the payloads `0`, `1` and so on, and its dump.
fn numbered(count: usize) -> (Broker, String) {
    let broker = Broker::start(&[]);
    expect_exit(
        &with_stdin(
            &broker,
            &["publish", "old"],
            &(0..count).map(|number| format!("{number}\n")).collect::<String>(),
        ),
        0,
    );
    let dump = run(&broker, "queue dump old");
    (broker, dump)
}

#[test]
fn a_load_preserves_every_message_field_despite_queue_defaults_and_file_encoding() {
    let old = Broker::start(&[]);
    let new = Broker::start(&["--delay", "1h", "--message-ttl", "2h"]);
    run(
        &old,
        "publish q late --deliver-at 2999-01-02T00:00:00Z --ttl 1h --delay-key Käse-🧀 --lane acme \
         --priority 0",
    );
    run(&old, "publish q early --deliver-at 2999-01-01T00:00:00Z");
    run(&old, "publish q --hex 00ff0d0a -H z=1 -H a=ü --key k --priority 9");
    run_ok(&old, &["publish", "q", "--hex", ""]);
    let dump = run(&old, "queue dump q");
    let expected = messages(&dump);
    assert!(dump.is_ascii());
    assert_eq!(
        expected.iter().map(|message| &message["payload_base64"]).collect::<Vec<_>>(),
        ["AP8NCg==", "", "ZWFybHk=", "bGF0ZQ=="]
    );
    assert_eq!(
        (&expected[0]["headers"], &expected[3]["expires_at"]),
        (&json!([["z", "1"], ["a", "ü"]]), &json!("2999-01-02T01:00:00.000Z"))
    );

    let windows = format!("\u{feff}{}", dump.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let forms: [Vec<u8>; 5] = [
        dump.clone().into(),
        windows.into(),
        utf16,
        dump.trim_end().into(),
        dump.replace('\n', "\n\n").into(),
    ];
    for (number, form) in forms.into_iter().enumerate() {
        assert_eq!(
            expect_exit(&load(&new, &format!("q{number}"), form), 0),
            format!("loaded 4 messages into queue q{number}\n")
        );
        assert_eq!(
            messages(&run(&new, &format!("queue dump q{number}"))),
            expected,
            "form {number}"
        );
    }
    run(&new, "cancel q0 --delay-key Käse-🧀");
}

#[test]
fn loading_a_due_message_does_not_replace_a_delayed_one_with_its_key() {
    let broker = Broker::start(&[]);
    run(&broker, "publish old due --delay-key k");
    run(&broker, "publish busy waiting --delay-key k --delay 1d");
    let dump = run(&broker, "queue dump old");
    for (queue, delay_keys) in [("busy", json!([null, "k"])), ("empty", json!(["k"]))] {
        assert_eq!(
            expect_exit(&load(&broker, queue, &dump), 0),
            format!("loaded 1 message into queue {queue}\n")
        );
        let loaded = messages(&run(&broker, &format!("queue dump {queue}")));
        assert_eq!(
            Value::from_iter(loaded.iter().map(|message| message["delay_key"].clone())),
            delay_keys
        );
    }
}

#[test]
fn a_refused_load_stops_and_can_be_resumed_without_duplicates() {
    let (broker, dump) = numbered(2_100);
    for (queue, go_on, outcome) in [
        ("skipped", " --skip 1234", "loaded 866 messages"),
        ("again", "", "1234 stored by an earlier load"),
    ] {
        run(&broker, &format!("queue create {queue} --max-messages 1234"));
        contains_all(
            &expect_exit(&load(&broker, queue, &dump), 1),
            &["queue-full", "message 1235 of the dump", "again with --skip 1234"],
        );
        run(&broker, &format!("queue update {queue} --max-messages 5000"));
        contains_all(
            &expect_exit(&load(&broker, &format!("{queue}{go_on}"), &dump), 0),
            &[outcome],
        );
        assert_eq!(
            messages(&run(&broker, &format!("queue dump {queue}"))),
            messages(&dump),
            "{queue}"
        );
    }

    // A load uses at most half of the queue's idempotency keys. It does not guess what an earlier
    // load stored beyond those.
    run(&broker, "queue create small --dedup-max-keys 10");
    contains_all(&expect_exit(&load(&broker, "small", &dump), 0), &["loaded 2100 messages"]);
    contains_all(
        &expect_exit(&load(&broker, "small", &dump), 1),
        &["an earlier load has stored the first 5 messages", "--skip"],
    );
    run(&broker, "publish small x --idempotency-key x");
    assert_eq!(json_lines(&broker, &words("queue info small --json"))[0]["depth"], 2_101);
}

/// Writes a dump by hand, with the same id and no publish time for each of the base64 `payloads`.
fn with_one_id(queue: &str, payloads: &[&str]) -> String {
    let mut lines = vec![json!({"qwerq_dump": 1, "queue": queue})];
    for payload in payloads {
        lines.push(json!({"id": "01KBM2Q8ZC3F8H4T0V5W6X7Y8Z", "payload_base64": payload}));
    }
    lines.push(json!({"end_of_dump": payloads.len()}));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn payloads(broker: &Broker, queue: &str) -> Vec<Value> {
    let dump = run(broker, &format!("queue dump {queue}"));
    messages(&dump).iter().map(|message| message["payload_base64"].clone()).collect()
}

#[test]
fn a_corrected_dump_adds_only_the_missing_messages() {
    let (broker, dump) = numbered(4);
    let mut lines: Vec<_> = dump.lines().collect();
    lines.remove(2);
    let faulty = lines.join("\n").replace("dump\":4", "dump\":3").replace("Mg==", "eA==");

    expect_exit(&load(&broker, "new", &faulty), 0);
    contains_all(
        &expect_exit(&load(&broker, "new", &dump), 0),
        &["loaded 1 message", "3 stored by an earlier load", "keep their earlier body"],
    );
    assert_eq!(payloads(&broker, "new"), ["MA==", "eA==", "Mw==", "MQ=="]);

    // Only three messages get a key here, so the load cannot recognize the fourth.
    run(&broker, "queue create small --dedup-max-keys 6");
    expect_exit(&load(&broker, "small", &faulty), 0);
    contains_all(&expect_exit(&load(&broker, "small", &dump), 1), &["some of the first 3"]);
    assert_eq!(payloads(&broker, "small"), payloads(&broker, "new"));
}

#[test]
fn messages_with_one_id_are_told_apart_by_occurrence_and_source_queue() {
    let broker = Broker::start(&[]);
    let all = ["MA==", "MQ==", "Mg=="];
    expect_exit(&load(&broker, "new", with_one_id("a", &all[..2])), 0);
    for args in ["new --skip 2", "new --skip 1", "new"] {
        expect_exit(&load(&broker, args, with_one_id("a", &all)), 0);
        assert_eq!(payloads(&broker, "new"), all, "{args}");
    }

    expect_exit(&load(&broker, "new", with_one_id("b", &["Mw=="]) + &with_one_id("a", &all)), 0);
    assert_eq!(payloads(&broker, "new"), ["MA==", "MQ==", "Mg==", "Mw=="]);
}

#[test]
fn a_repeated_load_whose_filter_stamps_a_header_stores_each_message_once() {
    let broker = Broker::start(&[]);
    let dump = with_one_id("a", &["MA==", "MQ=="]);
    for time in ["10:00", "10:01"] {
        let stamped = format!(r#""headers":[["migrated-at","{time}"]],"id""#);
        expect_exit(&load(&broker, "new", dump.replace(r#""id""#, &stamped)), 0);
    }
    assert_eq!(payloads(&broker, "new"), ["MA==", "MQ=="]);
}

#[test]
fn a_dead_letter_that_fails_again_is_loaded_again() {
    let (broker, _) = numbered(1);
    for _ in 0..2 {
        run(&broker, "consume old -n 1 --reject wrong");
        for _ in 0..2 {
            expect_exit(&load(&broker, "old", run(&broker, "queue dump old.dlq")), 0);
        }
        run(&broker, "dlq purge old --yes");
        assert_eq!(payloads(&broker, "old"), ["MA=="]);
    }
}

#[test]
fn a_truncated_or_malformed_dump_loads_nothing_and_names_the_cause() {
    let (broker, dump) = numbered(3);
    let lines: Vec<_> = dump.lines().collect();
    let peeked = run(&broker, "peek old");
    for (file, cause) in [
        (String::new(), "the input is empty"),
        (lines[..4].join("\n"), "cut off at line 4"),
        (dump[..dump.len() - 40].to_owned(), "cut off at line 4"),
        (lines[..2].join("\n") + "\n" + &dump, "cut off at line 3"),
        ([&lines[..2], &lines[3..]].concat().join("\n"), "counts 3 messages, but the dump has 2"),
        (dump.replace("Mg==", "!"), "line 4 of the dump cannot be read: payload_base64"),
        (dump.replace("\"qwerq_dump\":1", "\"qwerq_dump\":2"), "format 2"),
        (dump.replace('\n', "\r"), "its lines end in CR alone"),
        (peeked.clone(), "line 1 is not a dump header"),
    ] {
        contains_all(&expect_exit(&load(&broker, "new", file), 1), &[cause, "nothing was loaded"]);
    }

    fails(&broker, 1, &words("queue info new"));
    contains_all(
        &expect_exit(&with_stdin(&broker, &words("queue load new"), &lines[..4].join("\n")), 1),
        &["cut off at line 4"],
    );
    for envelopes in [&peeked, &dump] {
        contains_all(
            &expect_exit(&with_stdin(&broker, &words("publish other"), envelopes), 0),
            &["warning", "qwer-q queue load"],
        );
    }
}

#[test]
fn dump_and_load_report_settled_dead_expired_and_invalid_messages() {
    let (broker, dump) = numbered(3);
    run(&broker, "group create slow -q old");
    run(&broker, "group create fast -q old");
    run(&broker, "consume old -g fast -n 1 --reject wrong");
    contains_all(
        &expect_exit(&broker.run(&words("queue dump old")), 1),
        &["the group fast has settled 1 message", "--group fast", "--all"],
    );
    assert_eq!(messages(&run(&broker, "queue dump old --all")), messages(&dump));
    assert_eq!(messages(&run(&broker, "queue dump old -g fast")), messages(&dump)[1..]);

    let dead = run(&broker, "queue dump old.dlq");
    contains_all(&dead, &["qwerq-reason", "rejected"]);
    contains_all(
        &expect_exit(&load(&broker, "new.dlq", &dead), 1),
        &["only the broker writes to it"],
    );
    contains_all(
        &expect_exit(&load(&broker, "new", &dead), 0),
        &["loaded 1 message", "warning", "qwerq-reason"],
    );

    let expired = dump.replacen(
        "\"payload_base64",
        "\"expires_at\":\"2020-01-01T00:00:00Z\",\"payload_base64",
        1,
    );
    contains_all(
        &expect_exit(&load(&broker, "aged", expired), 0),
        &["loaded 2 messages", "1 expired"],
    );

    let proto = tempfile::Builder::new().suffix(".proto").tempfile().expect("a temporary file");
    std::fs::write(&proto, "syntax = \"proto3\"; message A { bool b = 1; }")
        .expect("it is writable");
    run_ok(
        &broker,
        &[
            "schema",
            "register",
            "typed",
            "-m",
            "A",
            "-p",
            proto.path().to_str().expect("a plain name"),
        ],
    );
    contains_all(
        &expect_exit(&load(&broker, "typed", &dump), 1),
        &["schema-violation", "to leave that message out, use --skip 1"],
    );
    run(&broker, "queue update typed --on-invalid dlq");
    contains_all(&expect_exit(&load(&broker, "typed", &dump), 0), &["3 to the dead letter queue"]);
}

#[test]
fn delayed_messages_are_listed_by_due_time_and_cancelled_once() {
    let broker = Broker::start(&[]);
    let numbers: Vec<_> = (0..600).map(|number| number.to_string()).collect();
    expect_exit(&with_stdin(&broker, &words("publish q --delay 2d"), &numbers.join("\n")), 0);
    run(&broker, "publish q first --delay 1d --delay-key order-17");
    let listed = json_lines(&broker, &words("peek q --delayed -n 1000"));
    assert!(
        listed[1..].iter().map(|line| line["payload_text"].as_str().expect("text")).eq(&numbers)
    );
    assert!(
        listed[0]["due_at"].as_str() < listed[1]["due_at"].as_str()
            && listed[0].get("seq").is_none(),
        "{}",
        listed[0]
    );
    assert_eq!(json_lines(&broker, &words("peek q --delay-key order-17")), listed[..1]);
    assert_eq!(json_lines(&broker, &words("peek q --delayed")), listed[..10]);

    contains_all(&run(&broker, "cancel q --delay-key order-17"), &["removed", "order-17"]);
    contains_all(
        &fails(&broker, 1, &words("cancel q --delay-key order-17")),
        &["has no delayed message"],
    );
    let by_id = format!("cancel q --json --id {}", listed[7]["id"].as_str().expect("an id"));
    assert_eq!(run(&broker, &by_id), "{\"removed\":true}\n");

    let again = broker.run(&words(&by_id));
    assert_eq!((again.status.code(), stdout(&again).as_str()), (Some(1), "{\"removed\":false}\n"));
    fails(&broker, 2, &words("cancel q"));
}
