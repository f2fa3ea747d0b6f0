//! `consume | publish`: what `publish` does with lines that describe messages.

use std::fs;
use std::io::{Seek, Write};
use std::process::{Output, Stdio};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, with_stdin, words};

const ENVELOPE: &str = r#"{"id":"m-1","queue":"old","headers":{},"published_at":"today"}"#;

/// Starts a broker on which `old` and `new` take orders, and `archive` takes envelopes.
fn start() -> Broker {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let path = folder.path().join("shop.proto");
    let proto = "syntax = \"proto3\"; message Order { string id = 1; } message Envelope { string id \
        = 1; string queue = 2; map<string, string> headers = 3; string published_at = 4; }";
    fs::write(&path, proto).expect("a writable folder");
    for (queue, message) in [("old", "Order"), ("new", "Order"), ("archive", "Envelope")] {
        let path = path.to_str().expect("UTF-8");
        run_ok(&broker, &["contract", "register", queue, "-p", path, "-m", message]);
    }
    broker
}

fn depth(broker: &Broker, queue: &str) -> u64 {
    json_lines(broker, &["queue", "info", queue, "--json"])[0]["depth"].as_u64().expect("a number")
}

fn with_input(broker: &Broker, line: &str, input: impl Into<Stdio>) -> Output {
    let mut command = broker.command(&words(line));
    command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the binary runs").finish()
}

/// Runs a command whose stdin stays open after `input`, so that it ends only if it stops itself.
fn with_endless_stdin(broker: &Broker, command: &str, input: &str) -> Output {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(input.as_bytes()).expect("the pipe has room");
    with_input(broker, command, reader)
}

#[test]
fn refused_envelopes_stop_an_endless_input() {
    let broker = start();
    let invalid = format!("{}\n", ENVELOPE.replace("{}", "7")).repeat(10);
    for (command, input, line) in [
        ("publish new", format!("{ENVELOPE}\n"), "line 1,"),
        ("publish new --atomic", format!("{ENVELOPE}\n"), "line 1,"),
        ("publish new", format!("{{}}\n{invalid}"), "line 11,"),
        ("publish archive", invalid.clone(), "line 10,"),
    ] {
        let output = with_endless_stdin(&broker, command, &input);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        contains_all(
            &stderr(&output),
            &[&format!("stopped at {line}"), "queue dump", "queue load"],
        );
    }
}

#[test]
fn consume_piped_into_publish_leaves_the_backlog_in_its_queue() {
    let broker = start();
    let orders = format!("{{\"id\": \"{}\"}}\n", "o".repeat(500)).repeat(3_000);
    assert!(with_stdin(&broker, &words("publish old"), &orders).status.success());

    let mut consume = broker.command(&words("consume old -n 3000"));
    let mut consume = consume.stdout(Stdio::piped()).spawn().expect("the binary runs");
    let pipe = consume.stdout.take().expect("stdout is piped");
    let output = with_input(&broker, "publish new", pipe);
    consume.wait().expect("it ends with its pipe");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    // `publish` may have read 1,024 lines ahead.
    assert!(depth(&broker, "old") > 1_500);
}

#[test]
fn invalid_envelopes_do_not_stop_an_archive_that_has_accepted_one() {
    let broker = start();
    let invalid = format!("{}\n", ENVELOPE.replace("{}", "7")).repeat(10);
    // `publish` never stops once its input has ended. These lines keep the pipe open until it has
    // seen the invalid ones.
    let valid = format!("{ENVELOPE}\n").repeat(5_000);
    with_stdin(&broker, &words("publish archive"), &format!("{ENVELOPE}\n{invalid}{valid}"));
    assert_eq!(depth(&broker, "archive"), 5_001);
}

#[test]
fn a_stray_or_invalid_envelope_does_not_stop_the_other_lines() {
    let broker = start();
    let invalid = ENVELOPE.replace("{}", "7");
    with_stdin(&broker, &words("publish archive"), &format!("{invalid}\n{ENVELOPE}\n").repeat(12));
    assert_eq!(depth(&broker, "archive"), 12);

    with_stdin(&broker, &words("publish new"), &format!("{{}}\n{ENVELOPE}\n{{}}\n"));
    assert_eq!(depth(&broker, "new"), 2);

    let mut file = tempfile::tempfile().expect("a temporary file");
    writeln!(file, "{ENVELOPE}\n{{}}").and_then(|()| file.rewind()).expect("it is writable");
    with_input(&broker, "publish new", file);
    assert_eq!(depth(&broker, "new"), 3);
}
