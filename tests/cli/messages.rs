//! The options of `publish`, and how `consume` settles each message.

use std::process::Stdio;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{
    contains_all, data, fails, json_lines, payload, run_ok, stderr, stdout, with_stdin,
};
use crate::support::patience::until;
use serde_json::{Value, json};

/// The payloads of printed messages, as text.
fn texts(messages: &[Value]) -> Vec<String> {
    messages.iter().map(|message| String::from_utf8(payload(message)).expect("text")).collect()
}

fn info(broker: &Broker, queue: &str) -> Value {
    json_lines(broker, &["queue", "info", queue, "--json"]).remove(0)
}

#[test]
fn a_repeated_idempotency_key_is_reported_as_a_duplicate_and_not_stored() {
    let broker = Broker::start(&[]);
    let keyed = |body: &str| {
        json_lines(
            &broker,
            &["publish", "-q", "q", "--body", body, "--idempotency-key", "k-1", "--json"],
        )
        .remove(0)
    };
    let first = keyed("a");
    let second = keyed("b");
    assert_eq!((&first["duplicate"], &second["duplicate"]), (&json!(false), &json!(true)));
    assert_eq!((&second["id"], &second["seq"]), (&first["id"], &json!(0)));

    let said = run_ok(&broker, &["publish", "-q", "q", "--body", "c", "--idempotency-key", "k-1"]);
    contains_all(&said, &["was published before", "position 0", "idempotency key"]);
    assert_eq!(info(&broker, "q")["depth"], 1);
}

#[test]
fn queue_info_shows_how_long_keys_last_while_the_window_is_auto() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "q", "a", "--idempotency-key", "k"]);
    contains_all(&run_ok(&broker, &["queue", "info", "q"]), &["keys_last", "24h"]);
    assert_eq!(info(&broker, "q")["keys_last_ms"], 86_400_000);

    run_ok(&broker, &["queue", "update", "q", "--dedup-window", "5m"]);
    assert_eq!(info(&broker, "q").get("keys_last_ms"), None);

    // It has none of the older keys.
    run_ok(&broker, &["queue", "update", "q", "--dedup-window", "auto"]);
    let keys_last_ms = info(&broker, "q")["keys_last_ms"].as_u64().expect("a duration");
    assert!((300_000..3_600_000).contains(&keys_last_ms), "{keys_last_ms}");
    let repeated = run_ok(&broker, &["publish", "q", "b", "--idempotency-key", "k"]);
    contains_all(&repeated, &["was published before"]);
}

#[test]
fn an_import_with_one_idempotency_key_stores_each_line_once() {
    let broker = Broker::start(&[]);
    for (queue, flags) in [("lines", &[][..]), ("atomic", &["--atomic"])] {
        let import = |key: &str, input: &str| {
            let args = [&["publish", queue, "--idempotency-key", key], flags].concat();
            stdout(&with_stdin(&broker, &args, input))
        };
        assert_eq!(import("k", "a\nb\nc\n"), "published 3 messages\n");
        assert_eq!(
            import("k", "a\r\nb\r\nc\r\nd"),
            "published 4 messages, 3 of them known by the idempotency key\n"
        );
        assert_eq!(import("k", "e\ne\n"), "published 2 messages\n");
        assert_eq!(
            import("k", "e\nc\ne\ne\n"),
            "published 4 messages, 3 of them known by the idempotency key\n"
        );
        assert_eq!(import("other", "a\n"), "published 1 message\n");
        for _ in 0..2 {
            assert_eq!(import("", "x\ny\n"), "published 2 messages\n");
        }
        let stored = texts(&json_lines(&broker, &["peek", queue, "-n", "20"]));
        assert_eq!(stored, ["a", "b", "c", "d", "e", "e", "e", "a", "x", "y", "x", "y"]);
    }
}

#[test]
fn a_repeated_import_adds_only_the_line_that_was_corrected() {
    let broker = Broker::start(&[]);
    crate::support::project::register(&broker, "orders", "", &[]);
    for (second, exit) in [("nonsense", 1), ("", 0), (r#"{"id": "b"}"#, 0)] {
        let input = format!("{{\"id\": \"a\"}}\n{second}\n{{\"id\": \"c\"}}\n");
        let import = with_stdin(&broker, &["publish", "orders", "--idempotency-key", "k"], &input);
        assert_eq!(import.status.code(), Some(exit), "{}", stderr(&import));
    }
    let stored = json_lines(&broker, &["peek", "orders"]);
    assert_eq!(stored.iter().map(|it| &it["body"]["id"]).collect::<Vec<_>>(), ["a", "c", "b"]);
}

#[test]
fn lane_and_priority_are_printed_by_peek_consume_and_dlq() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "q", "plain"]);
    run_ok(&broker, &["publish", "q", "last", "--lane", "acme", "--priority", "0"]);
    let told = |args: &[&str]| -> Vec<Value> {
        json_lines(&broker, args)
            .iter()
            .map(|line| json!([line["lane"], line["priority"]]))
            .collect()
    };
    let expected = [json!([null, null]), json!(["acme", 0])];
    assert_eq!(told(&["peek", "q"]), expected);
    assert_eq!(told(&["consume", "q", "-n", "1", "--reject", "no"]), expected[..1]);
    assert!(!run_ok(&broker, &["dlq", "list", "q"]).contains("LANE"));
    assert_eq!(told(&["consume", "q", "-n", "1", "--reject", "no"]), expected[1..]);
    assert_eq!(told(&["dlq", "peek", "q"]), expected);
    assert_eq!(told(&["dlq", "list", "q", "--json"]), [json!([null, 4]), json!(["acme", 0])]);
    contains_all(&run_ok(&broker, &["dlq", "list", "q"]), &["LANE", "PRIORITY", "acme"]);
}

#[test]
fn publish_reports_a_replaced_delayed_message() {
    let broker = Broker::start(&[]);
    let args = ["publish", "q", "--delay", "1h", "--delay-key", "k"];
    let receipt =
        || json_lines(&broker, &[&args[..], &["--body", "x", "--json"]].concat()).remove(0);
    assert_eq!([&receipt()["replaced"], &receipt()["replaced"]], [&json!(false), &json!(true)]);
    assert_eq!(
        stdout(&with_stdin(&broker, &args, "a\n")),
        "published 1 message, 1 of them in place of a delayed message\n"
    );
    contains_all(
        &run_ok(&broker, &["publish", "q", "now", "--delay-key", "k"]),
        &["position 0", "it replaced the message with the same delay key"],
    );
    assert_eq!(json_lines(&broker, &["peek", "q"])[0]["delay_key"], "k");
}

#[test]
fn a_wrong_lane_priority_or_delay_key_is_a_usage_error() {
    let broker = Broker::start(&[]);
    let lane = "ä".repeat(65);
    let key = "k".repeat(257);
    let numbers = ["10", "2.5", "-1", "260", "high"]
        .map(|number| ("--priority", number, "a whole number from 0 to 9"));
    let texts = [
        ("--lane", &*lane, "130 bytes; use at most 128"),
        ("--delay-key", &*key, "257 bytes; use at most 256"),
    ];
    for (flag, value, advice) in numbers.into_iter().chain(texts) {
        let output = broker.run(&["publish", "q", "x", flag, value]);
        assert_eq!(output.status.code(), Some(2), "{flag} {value}");
        contains_all(&stderr(&output), &[flag, advice]);
    }
}

#[test]
fn the_publish_receipt_has_the_contract_version() {
    let broker = Broker::start(&[]);
    let receipt =
        json_lines(&broker, &["publish", "-q", "plain", "--body", "x", "--json"]).remove(0);
    assert_eq!(receipt["version"], Value::Null);
    run_ok(
        &broker,
        &["schema", "register", "-q", "orders", "-p", &data("order.proto"), "-m", "t.Order"],
    );
    let receipt =
        json_lines(&broker, &["publish", "-q", "orders", "--body", r#"{"id": "o-1"}"#, "--json"])
            .remove(0);
    assert_eq!(receipt["version"], 1);
}

#[test]
fn atomic_lines_are_stored_all_or_none() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &["schema", "register", "-q", "legacy", "-p", &data("legacy.proto"), "-m", "t2.R"],
    );

    // In the first input, line 2 is not a `t2.R`. In the second, line 4 lacks a required field,
    // which only the broker detects.
    for (lines, parts) in [
        (
            "{\"id\": \"a\"}\n{\"idd\": \"b\"}\n",
            &["error: line 2: not a t2.R", "none of 2 messages was published, because 1 of them"][..],
        ),
        (
            "{\"id\": \"a\"}\n{\"id\": \"b\"}\n\n{\"nums\": [1]}\n",
            &[
                "error: line 4: schema-violation: ",
                "path: id\n",
                "none of 3 messages was published, because 1 of them",
                "without --atomic",
            ],
        ),
    ] {
        let output = with_stdin(&broker, &["publish", "-q", "legacy", "--atomic"], lines);
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""), "{lines}");
        contains_all(&stderr(&output), parts);
        assert_eq!(stderr(&output).matches("error: line").count(), 1, "{}", stderr(&output));
        assert_eq!(info(&broker, "legacy")["depth"], 0);
    }

    let lines = "{\"id\": \"a\"}\n{\"id\": \"b\"}\n";
    let output = with_stdin(&broker, &["publish", "-q", "legacy", "--atomic"], lines);
    assert_eq!(
        (output.status.code(), stdout(&output).as_str()),
        (Some(0), "published 2 messages\n")
    );

    let receipts = with_stdin(&broker, &["publish", "-q", "legacy", "--atomic", "--json"], lines);
    let seqs: Vec<Value> = stdout(&receipts)
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["seq"].clone())
        .collect();
    assert_eq!(seqs, [2, 3]);
    assert_eq!(
        with_stdin(&broker, &["publish", "-q", "legacy", "--atomic"], "").status.code(),
        Some(0),
        "nothing is not an error"
    );

    let lines = ("x".repeat(1_000_000) + "\n").repeat(17);
    let output = with_stdin(&broker, &["publish", "-q", "texts", "--atomic"], &lines);
    assert_eq!(output.status.code(), Some(1));
    contains_all(
        &stderr(&output),
        &["error: message-too-large: the lines up to 17 exceed 16MiB", "leave out --atomic"],
    );
    let output =
        with_stdin(&broker, &["publish", "-q", "texts", "--atomic"], &"x\n".repeat(65_537));
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""));
    assert_eq!(
        stderr(&output),
        "error: --atomic takes at most 65536 messages, and there are more lines\n  next: publish \
         fewer messages at once, or omit --atomic\n"
    );
}

#[test]
fn a_nack_uses_its_delay_flag_or_else_the_queues_backoff() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "jobs", "--retry-backoff", "1h..2h"]);
    run_ok(&broker, &["publish", "-q", "jobs", "--body", "x"]);
    assert_eq!(
        json_lines(&broker, &["consume", "-q", "jobs", "-n", "1", "--nack", "--delay", "0"])[0]["attempt"],
        1
    );
    assert_eq!(
        json_lines(&broker, &["consume", "-q", "jobs", "-n", "1", "--nack"])[0]["attempt"],
        2
    );
    assert_eq!(info(&broker, "jobs")["backing_off"], 1, "an hour, as the queue says");
}

#[test]
fn from_decides_where_a_new_group_begins_and_is_ignored_for_one_that_exists() {
    let broker = Broker::start(&[]);
    assert_eq!(with_stdin(&broker, &["publish", "-q", "q"], "a\nb\nc\n").status.code(), Some(0));
    // Without this group, the messages would be deleted once the first group has settled them.
    run_ok(&broker, &["group", "create", "keeper", "-q", "q"]);
    let from = |group: &'static str, from: &'static str, n: &'static str| {
        ["consume", "-q", "q", "-g", group, "--from", from, "-n", n]
    };
    assert_eq!(texts(&json_lines(&broker, &from("first", "beginning", "3"))), ["a", "b", "c"]);
    assert_eq!(texts(&json_lines(&broker, &from("second", "offset=1", "1"))), ["b"]);

    let again = broker.run(&from("second", "beginning", "1"));
    assert_eq!(again.status.code(), Some(0));
    contains_all(
        &stderr(&again),
        &["note: ", "second", "--from has no effect", "qwer-q group seek second -q q --from"],
    );
    let message: Value = serde_json::from_str(&stdout(&again)).expect("the note is on stderr");
    assert_eq!(message["seq"], 2);
}

#[test]
fn conflicting_or_malformed_flags_are_usage_errors() {
    let broker = Broker::start(&[]);
    for (args, part) in [
        (&["consume", "-q", "q", "--ack", "--nack"][..], "cannot be used with"),
        (&["consume", "-q", "q", "--nack", "--reject", "x"], "cannot be used with"),
        (&["consume", "-q", "q", "--reject", "x", "--leave"], "cannot be used with"),
        (&["consume", "-q", "q", "--delay", "1s"], "--nack"),
        (&["consume", "-q", "q", "--tail", "-g", "g"], "cannot be used with"),
        (&["consume", "-q", "q", "--tail", "--from", "beginning"], "cannot be used with"),
        (&["consume", "-q", "q", "--tail", "--nack"], "cannot be used with"),
        (&["consume", "-q", "q", "--from", "7"], "offset=N"),
        (
            &[
                "publish",
                "-q",
                "q",
                "--body",
                "x",
                "--delay",
                "1s",
                "--deliver-at",
                "2030-01-01T00:00:00Z",
            ],
            "cannot be used with",
        ),
        (
            &["publish", "-q", "q", "--body", "x", "--deliver-at", "tomorrow"],
            "2026-12-01T11:48:03Z",
        ),
        (&["publish", "-q", "q", "--body", "x", "--ttl", "soon"], "soon"),
        (&["dlq", "redrive", "-q", "q", "--to", "r", "--all-groups"], "cannot be used with"),
        (&["dlq", "list", "-q", "q", "--reason", "bad-luck"], "max-deliveries"),
        (&["dlq", "list", "-q", "q", "--since", "yesterday"], "10m for ten minutes ago"),
        (&["dlq", "list", "-q", "q", "--id", "7"], "26 Crockford base32"),
        (&["group", "seek", "g", "-q", "q"], "--from"),
    ] {
        contains_all(&fails(&broker, 2, args), &[part]);
    }
}

#[test]
fn a_rejected_message_follows_the_on_failure_option() {
    let broker = Broker::start(&[]);
    for (queue, on_failure, letters) in [("kept", "dlq", 1), ("gone", "drop", 0)] {
        run_ok(&broker, &["queue", "create", queue, "--on-failure", on_failure]);
        run_ok(&broker, &["publish", "-q", queue, "--body", "x"]);
        assert_eq!(
            json_lines(
                &broker,
                &["consume", "-q", queue, "-n", "1", "--reject", "no such customer"]
            )
            .len(),
            1
        );
        assert_eq!(info(&broker, queue)["depth"], 0);
        if letters > 0 {
            assert_eq!(json_lines(&broker, &["dlq", "list", "-q", queue, "--json"]).len(), letters);
        }
    }

    let queues = json_lines(&broker, &["queue", "list", "--json"]);
    assert_eq!(
        queues.iter().map(|queue| queue["name"].as_str().expect("a name")).collect::<Vec<_>>(),
        ["gone", "kept", "kept.dlq"]
    );
}

#[test]
fn consume_leave_keeps_the_lease_after_the_command_exits() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "held", "--visibility-timeout", "1h"]);
    let lines = with_stdin(&broker, &["publish", "-q", "held"], "a\nb\n");
    assert_eq!(lines.status.code(), Some(0));
    let left = json_lines(&broker, &["consume", "-q", "held", "-n", "1", "--leave"]).remove(0);
    assert!(
        left["lease_id"]
            .as_str()
            .is_some_and(|id| id.len() == 48 && id.bytes().all(|byte| byte.is_ascii_hexdigit())),
        "{left}"
    );

    let facts = info(&broker, "held");
    assert_eq!((&facts["in_flight"], &facts["ready"]), (&json!(1), &json!(1)));
    let next = json_lines(&broker, &["consume", "-q", "held", "-n", "1"]).remove(0);
    assert_eq!((&next["seq"], next.get("lease_id")), (&json!(1), None));

    run_ok(&broker, &["queue", "create", "brief", "--visibility-timeout", "2s"]);
    run_ok(&broker, &["publish", "-q", "brief", "--body", "x"]);
    json_lines(&broker, &["consume", "-q", "brief", "-n", "1", "--leave"]);
    assert_eq!(
        json_lines(&broker, &["consume", "-q", "brief", "-n", "1"])[0]["attempt"],
        2,
        "its lease has run out"
    );
    assert_eq!(run_ok(&broker, &["consume", "-q", "brief", "--leave", "--wait", "1ms"]), "");
}

#[test]
fn a_tail_prints_new_messages_without_a_group_or_lease() {
    let broker = Broker::start(&[]);
    for (queue, mode) in [("jobs", "queue"), ("events", "stream")] {
        run_ok(&broker, &["queue", "create", queue, "--mode", mode]);
        run_ok(&broker, &["publish", "-q", queue, "--body", "before"]);
        let mut tail = broker
            .command(&["consume", "-q", queue, "--tail", "-n", "1"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary starts");

        // Keep publishing, because the tail may not have subscribed yet.
        until("the tail has shown one and ended", || {
            let has_ended = tail.try_wait().expect("it is ours").is_some();
            if !has_ended {
                run_ok(&broker, &["publish", "-q", queue, "--body", "x"]);
            }
            has_ended
        });
        let output = tail.finish();
        let line: Value = serde_json::from_str(&stdout(&output)).expect("one line of JSON");
        assert_eq!((output.status.code(), payload(&line).as_slice()), (Some(0), b"x".as_slice()));

        let facts = info(&broker, queue);
        assert_eq!(
            (&facts["groups"], &facts["in_flight"], &facts["ready"]),
            (&json!([]), &json!(0), &facts["depth"])
        );
    }
    contains_all(&fails(&broker, 1, &["consume", "-q", "nothing", "--tail"]), &["queue-not-found"]);
}

#[test]
fn a_stream_reader_starts_at_from_and_creates_no_group() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "events", "--mode", "stream"]);
    let lines: String = (0..300).map(|number| format!("m{number}\n")).collect();
    assert_eq!(with_stdin(&broker, &["publish", "-q", "events"], &lines).status.code(), Some(0));
    for _ in 0..2 {
        let all = texts(&json_lines(
            &broker,
            &["consume", "-q", "events", "--from", "beginning", "-n", "300"],
        ));
        assert_eq!((all.len(), all[0].as_str(), all[299].as_str()), (300, "m0", "m299"));
    }

    assert_eq!(
        texts(&json_lines(
            &broker,
            &["consume", "-q", "events", "--from", "offset=298", "-n", "2"]
        )),
        ["m298", "m299"]
    );
    assert_eq!(
        texts(&json_lines(
            &broker,
            &["consume", "-q", "events", "--from", "time=1970-01-01T00:00:00Z", "-n", "1"]
        )),
        ["m0"]
    );
    assert_eq!(
        run_ok(&broker, &["consume", "-q", "events", "--wait", "100ms"]),
        "",
        "it begins at the end"
    );
    assert_eq!(info(&broker, "events")["groups"], json!([]));

    let said =
        fails(&broker, 2, &["consume", "-q", "events", "--from", "beginning", "-n", "1", "--nack"]);
    contains_all(&said, &["without a consumer group", "next: specify a group with --group"]);
}

#[test]
fn a_delayed_message_has_no_seq_yet_and_comes_when_it_is_due() {
    let broker = Broker::start(&[]);
    let later =
        json_lines(&broker, &["publish", "-q", "q", "--body", "later", "--delay", "1h", "--json"])
            .remove(0);
    assert_eq!(later["seq"], Value::Null);

    contains_all(
        &run_ok(
            &broker,
            &["publish", "-q", "q", "--body", "much later", "--deliver-at", "2999-01-01T00:00:00Z"],
        ),
        &["delayed"],
    );
    for when in [["--delay", "1ms"], ["--deliver-at", "1970-01-01T00:00:00Z"]] {
        run_ok(&broker, &["publish", "-q", "q", "--body", "soon", when[0], when[1]]);
        assert_eq!(texts(&json_lines(&broker, &["consume", "-q", "q", "-n", "1"])), ["soon"]);
    }

    let facts = info(&broker, "q");
    assert_eq!((&facts["delayed"], &facts["depth"]), (&json!(2), &json!(2)));
    assert_eq!(
        run_ok(&broker, &["queue", "purge", "q", "--yes"]),
        "removed 2 messages from queue q\n"
    );
}

#[test]
fn on_expiry_dlq_dead_letters_an_expired_message() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "q", "--on-expiry", "dlq"]);
    run_ok(&broker, &["group", "create", "g", "-q", "q"]);
    run_ok(&broker, &["publish", "-q", "q", "--body", "x", "--ttl", "1ms"]);
    until("the message has expired", || info(&broker, "q")["depth"] == 0);
    assert_eq!(json_lines(&broker, &["dlq", "list", "-q", "q", "--json"])[0]["reason"], "expired");
}

#[test]
fn on_invalid_dlq_dead_letters_the_message_and_the_receipt_reports_it() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "legacy", "--on-invalid", "dlq"]);
    run_ok(
        &broker,
        &["schema", "register", "-q", "legacy", "-p", &data("legacy.proto"), "-m", "t2.R"],
    );
    let receipt =
        json_lines(&broker, &["publish", "-q", "legacy", "--hex", "", "--json"]).remove(0);
    assert!(receipt["dead_lettered"].as_str().is_some_and(|why| why.contains("id")), "{receipt}");

    contains_all(
        &run_ok(&broker, &["publish", "-q", "legacy", "--hex", ""]),
        &["went to the dead letter queue"],
    );
    let lines =
        with_stdin(&broker, &["publish", "-q", "legacy"], "{\"id\": \"a\"}\n{\"nums\": [1]}\n");
    assert_eq!(
        (lines.status.code(), stdout(&lines).as_str()),
        (Some(0), "published 2 messages, 1 of them to the dead letter queue\n")
    );

    let letter = json_lines(&broker, &["dlq", "list", "-q", "legacy", "--json"]).remove(0);
    assert_eq!((&letter["reason"], &letter["group"]), (&json!("invalid"), &Value::Null));
    contains_all(letter["error"].as_str().expect("text"), &["id"]);
}

#[test]
fn a_key_that_identifies_one_message_refuses_several_lines() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "q"]);
    let depth = || json_lines(&broker, &["queue", "info", "q", "--json"])[0]["depth"].clone();
    let flags: [&[&str]; 3] = [
        &["--unique-key", "a"],
        &["--unique-key", "b", "--atomic"],
        &["--delay-key", "c", "--delay", "1h"],
    ];
    for (stored, flags) in flags.into_iter().enumerate() {
        let args = [&["publish", "q"], flags].concat();
        let refused = with_stdin(&broker, &args, "one\ntwo\n");
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        contains_all(&stderr(&refused), &[flags[0], "nothing was published"]);
        assert_eq!(depth(), stored);

        assert!(with_stdin(&broker, &args, "one\n\n").status.success());
        assert_eq!(depth(), stored + 1);
    }
}
