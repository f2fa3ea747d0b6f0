//! Commands escape control characters in names, reasons and errors that clients choose. Payloads,
//! contracts and JSON are printed unchanged.

use std::process::{Output, Stdio};

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok, stderr, stdout};
use crate::support::raw::Raw;
use crate::support::terminal::shown;

/// One control character of each kind, followed by a forged line.
const TEXT: &str = "a\u{1b}[2J\u{7}\r\u{7f}\u{9b}\u{2028}\u{202e}\u{2066}\nforged";

/// Asserts that the command printed [`TEXT`] with all control characters escaped.
#[track_caller]
fn assert_escaped(output: &Output) {
    let said = stdout(output) + &stderr(output);
    let acts = |c: char| "\u{1b}\u{7}\r\u{7f}\u{9b}\u{2028}\u{202e}\u{2066}".contains(c);
    assert!(said.contains("forged") && !said.contains(acts), "{said:?}");
    assert!(!said.lines().any(|line| line.trim_start().starts_with("forged")), "{said}");
}

fn connect_named(broker: &Broker) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: TEXT.to_owned(),
        ..wire::Hello::default()
    };
    let _: wire::HelloAck = raw.ask(Opcode::Hello, &hello, Opcode::HelloAck);
    raw
}

fn register(broker: &Broker, text: &str, flags: &[&str]) -> Output {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("shop.proto");
    std::fs::write(&file, text).expect("writable");
    broker.run(
        &[
            &["schema", "register", "orders", "-p", file.to_str().expect("UTF-8"), "-m", "Order"],
            flags,
        ]
        .concat(),
    )
}

#[test]
fn control_characters_in_client_names_and_contract_comments_are_escaped() {
    let broker = Broker::start(&[]);
    assert!(
        register(&broker, "syntax = \"proto3\";\nmessage Order { string id = 1; }\n", &[])
            .status
            .success()
    );

    let mut raw = connect_named(&broker);
    raw.consume("orders", "billing", 1);
    assert_escaped(&broker.run(&["schema", "clients", "orders"]));

    let breaking = format!(
        "syntax = \"proto3\";\n// {}\nmessage Order {{ int64 id = 1; }}\n",
        TEXT.replace('\n', "")
    );
    let refused = register(&broker, &breaking, &[]);
    assert_escaped(&refused);
    assert!(
        stderr(&refused).contains("\n    clients: breaks `a"),
        "the broker's own lines stay: {}",
        stderr(&refused)
    );

    assert_escaped(&register(&broker, &breaking, &["--force"]));
    assert_escaped(&broker.run(&["schema", "diff", "orders", "--from", "1"]));
    assert_eq!(run_ok(&broker, &["schema", "get", "orders"]), breaking);
}

#[test]
fn keys_and_reasons_are_escaped_in_text_and_unchanged_in_json() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "jobs", "--body", TEXT, "--key", TEXT]);
    run_ok(&broker, &["group", "create", "workers", "-q", "jobs"]);
    assert_escaped(&broker.run(&["explain", "jobs", "--key", TEXT]));
    let as_json = serde_json::to_string(TEXT).expect("a text");
    assert!(run_ok(&broker, &["peek", "jobs"]).contains(&format!("\"payload_text\":{as_json}")));
    run_ok(&broker, &["consume", "jobs", "-g", "workers", "-n", "1", "--reject", TEXT]);
    assert_escaped(&broker.run(&["dlq", "list", "jobs"]));
    assert!(
        json_lines(&broker, &["dlq", "list", "jobs", "--json"])[0]["error"]
            .as_str()
            .is_some_and(|error| error.contains('\u{202e}'))
    );
}

#[test]
fn a_message_on_a_terminal_is_json_with_escaped_control_characters() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["publish", "jobs", "--body", TEXT, "--key", TEXT]);
    for command in [&["peek", "jobs"][..], &["consume", "jobs", "-n", "1"]] {
        let lines = shown(broker.command(command), 80);
        let line = lines.iter().find(|line| line.starts_with('{')).expect("the message");
        assert!(line.is_ascii() && !line.contains(char::is_control), "{line:?}");
        let message: serde_json::Value = serde_json::from_str(line).expect("JSON");
        assert_eq!([&message["payload_text"], &message["ordering_key"]], [TEXT; 2]);
    }
}

#[test]
fn a_responders_error_is_escaped_and_its_reply_is_printed_unchanged() {
    let broker = Broker::start(&[]);
    let mut responder = connect_named(&broker);
    let serve = wire::Consume {
        subscription: 1,
        queue: "echo".into(),
        prefetch: 1,
        role: wire::Role::Serve as i32,
        ..Default::default()
    };
    let _: wire::ConsumeAck = responder.ask(Opcode::Consume, &serve, Opcode::ConsumeAck);
    let mut answered_with = |response: wire::CallResponse| {
        let mut command = broker.command(&["call", "echo", "hello"]);
        let mut caller = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let call: wire::Call = responder.expect(Opcode::Call);
        responder.send(
            Opcode::CallResponse,
            None,
            &wire::CallResponse { call_id: call.call_id, ..response },
        );
        caller.finish()
    };

    // A responder must not be able to inject lines by using the code of a multi-line error.
    let error = qwerq_proto::ErrorCode::SchemaIncompatible
        .with(TEXT.replace('\n', "\n  "))
        .detail(TEXT, TEXT);
    assert_escaped(&answered_with(wire::CallResponse { error: Some(error), ..Default::default() }));
    assert_eq!(
        stdout(&answered_with(wire::CallResponse { payload: TEXT.into(), ..Default::default() })),
        format!("{TEXT}\n")
    );
}
