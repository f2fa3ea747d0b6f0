//! A payment crosses a breaking change on every path to a generated client, in each language. It
//! must arrive intact, be withheld, or be reported with its field.
//!
//! The payer and the payee swap their numbers between `contract_break/old` and `contract_break/new`.
//! This file writes with the old version. Each language has a reader, which is generated from the
//! new version, and prints a line `PATH PAYER` for each payment. It also publishes one, which the
//! broker must refuse unless the new version is registered.

mod reader;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{json_lines, run_ok, stderr, stdout, words};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::{go, node, python};

/// Ann pays Bob.
const PAYMENT: &str = r#"{"payer":"ann","payee":"bob"}"#;
const PAYMENT_BYTES: Bytes = Bytes::from_static(b"\x0a\x03ann\x12\x03bob");

#[derive(Debug, Clone, Copy, PartialEq)]
enum Outcome {
    Intact,
    Withheld,
    Reported,
    Misread,
}

/// Each path, the noun for its payloads in a warning, and its outcome if the reader's version is
/// registered and if it is not. Calls and schedules carry no descriptors, so there is no check of
/// an unregistered reader.
const PATHS: [(&str, &str, Outcome, Option<Outcome>); 7] = [
    ("message", "messages", Outcome::Reported, Some(Outcome::Reported)),
    ("fetch", "messages", Outcome::Withheld, Some(Outcome::Withheld)),
    ("dead-letter", "dead letters", Outcome::Reported, Some(Outcome::Reported)),
    ("result", "results", Outcome::Reported, Some(Outcome::Reported)),
    ("request", "requests", Outcome::Reported, Some(Outcome::Reported)),
    ("reply", "replies", Outcome::Reported, None),
    ("schedule", "schedules", Outcome::Intact, None),
];

/// What a reader has printed and logged.
#[derive(Debug)]
struct Report {
    printed: String,
    logged: String,
}

impl Report {
    fn outcome(&self, path: &str, noun: &str) -> Outcome {
        let prefix = format!("{path} ");
        let warning = format!("misreads {noun} of version 1: `bank.v1.Payment.pay");
        match self.printed.lines().find_map(|line| line.strip_prefix(&prefix)) {
            None => Outcome::Withheld,
            Some("ann") => Outcome::Intact,
            Some(_) if self.logged.matches(&warning).count() == 1 => Outcome::Reported,
            Some(_) => Outcome::Misread,
        }
    }
}

fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/contract_break").join(name)
}

fn apply(broker: &Broker, version: &str) {
    let line = "apply --force payments --force refunds --force quotes";
    let applied = broker.command(&words(line)).current_dir(data(version)).finish();
    assert!(applied.status.success(), "{}", stderr(&applied));
}

fn generate(language: &str, out: &Path) {
    let mut command = Command::new(binary());
    command
        .args(["gen", "--strict=false", "--lang", language, "--from"])
        .arg(data("new"))
        .arg("--out")
        .arg(out);
    let generated = command.finish();
    assert!(generated.status.success(), "{}", stderr(&generated));
}

/// Stores a payment for each path. Returns the id of the one that has a result.
fn store_payments(broker: &Broker) -> String {
    let publish = |queue| json_lines(broker, &["publish", queue, PAYMENT, "--json"]).remove(0);
    let finished_id = publish("payments")["id"].as_str().expect("an id").to_owned();
    publish("payments");

    let mut worker = Raw::hello(broker.address);
    worker.consume("payments", "", 2);
    let taken = worker.take(2);
    let with_result = wire::Settle { result: Some(PAYMENT_BYTES), ..Default::default() };
    worker.settle(Opcode::Ack, &taken[0], with_result);
    worker.settle(Opcode::Reject, &taken[1], wire::Settle::default());
    drop(worker);
    until("the worker has left", || {
        Raw::hello(broker.address).info("payments").groups.iter().all(|it| it.consumers == 0)
    });

    publish("payments");
    publish("refunds");
    run_ok(
        broker,
        &words(&format!("schedule create rent -q payments --every 30d --body {PAYMENT}")),
    );
    finished_id
}

/// Runs a reader while a client of the old version answers its call, and then calls it.
fn converse(broker: &Broker, read: impl FnOnce() -> Report + Send) -> Report {
    let mut responder = Raw::hello(broker.address);
    let get = wire::SchemaGet { queue: "quotes".into(), version: 1, ..Default::default() };
    let found: wire::SchemaResponse =
        responder.ask(Opcode::SchemaGet, &get, Opcode::SchemaResponse);
    let contract = found.version.expect("a version").fingerprint;
    responder.consume_as(&wire::Consume {
        subscription: 1,
        queue: "quotes".into(),
        role: wire::Role::Serve.into(),
        contract: contract.clone(),
        ..Default::default()
    });

    thread::scope(|scope| {
        let reader = scope.spawn(read);
        let call_id = responder.expect::<wire::Call>(Opcode::Call).call_id;
        let reply = wire::CallResponse { call_id, payload: PAYMENT_BYTES, ..Default::default() };
        responder.send(Opcode::CallResponse, None, &reply);
        drop(responder);

        let call = wire::Call {
            queue: "quotes".into(),
            payload: PAYMENT_BYTES,
            timeout_ms: 10_000,
            contract,
            ..Default::default()
        };
        let mut caller = Raw::hello(broker.address);
        until("the reader has ended", || {
            // The call fails until the reader serves.
            caller.send(Opcode::Call, Some(1), &call);
            caller.next();
            reader.is_finished()
        });
        reader.join().expect("the reader succeeds")
    })
}

/// Checks every path. `read` gets the broker's address, and the id of the message with a result.
fn check_paths(read: impl Fn(&str, &str) -> Report + Sync) {
    for is_registered in [true, false] {
        let broker = Broker::start(&[]);
        apply(&broker, "old");
        let finished_id = store_payments(&broker);
        if is_registered {
            apply(&broker, "new");
        }

        let address = broker.broker();
        let report = converse(&broker, || read(&address, &finished_id));
        for (path, noun, registered, unregistered) in PATHS {
            let Some(expected) = (if is_registered { Some(registered) } else { unregistered })
            else {
                continue;
            };
            let outcome = report.outcome(path, noun);
            assert_eq!(outcome, expected, "{path}, registered: {is_registered}: {report:#?}");
        }
        let published = if is_registered { "publish stored" } else { "publish refused" };
        assert!(report.printed.contains(published), "{published}: {report:#?}");

        let withheld = run_ok(&broker, &words("dlq peek refunds --reason incompatible"));
        assert!(withheld.contains("bank.v1.Payment.pay"), "{withheld}");
    }
}

fn check_program(program: &Path, arguments: &[&Path]) {
    check_paths(|address, finished_id| {
        let mut command = Command::new(program);
        let output = command.args(arguments).arg(finished_id).env("QWERQ_BROKER", address).finish();
        assert!(output.status.success(), "{}", stderr(&output));
        Report { printed: stdout(&output), logged: stderr(&output) }
    });
}

#[test]
fn rust_misreads_nothing_silently() {
    check_paths(reader::run);
}

#[test]
fn python_misreads_nothing_silently() {
    let Some(interpreter) = python::interpreter() else { return };
    let folder = tempfile::tempdir().expect("a temporary directory");
    generate("python", &folder.path().join("queues"));
    let program = folder.path().join("reader.py");
    fs::copy(data("reader.py"), &program).expect("copied");
    check_program(&interpreter, &[&program]);
}

#[test]
fn typescript_misreads_nothing_silently() {
    let Some(modules) = node::node_modules() else { return };
    let folder = node::project(&modules);
    generate("typescript", &folder.path().join("src/queues"));
    fs::copy(data("reader.ts"), folder.path().join("src/reader.ts")).expect("copied");
    node::compile(&modules, folder.path());
    check_program(Path::new("node"), &[&folder.path().join("build/reader.js")]);
}

#[test]
fn go_misreads_nothing_silently() {
    if go::is_missing() {
        return;
    }
    let folder = go::module("example.com/reader");
    generate("go", &folder.path().join("queues"));
    fs::copy(data("reader.go"), folder.path().join("main.go")).expect("copied");
    let mut build = Command::new("go");
    build.args(["build", "-o", "reader", "."]).current_dir(&folder).env("GOFLAGS", go::FLAGS);
    let built = build.output().expect("go starts");
    assert!(built.status.success(), "{}", stderr(&built));
    check_program(&folder.path().join("reader"), &[]);
}
