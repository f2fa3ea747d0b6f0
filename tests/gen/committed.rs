//! The generated code in this repository must match the compiler's current output. `cargo xtask
//! bless` rewrites it.

use std::path::Path;
use std::process::Command;

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{run_ok, stderr, stdout};
use crate::support::conversation;
use crate::support::examples::{
    broker_with_contract, folder, generate, orders_fixture, with_service, with_shop, with_stream,
};
use crate::support::project::NOBODY;

const NEXT: &str = "run `cargo xtask bless` and read the diff";

/// Whether files are rewritten before they are compared.
fn bless() -> bool {
    std::env::var_os("QWERQ_BLESS").is_some()
}

/// Runs `gen` with a broker in a folder.
fn gen_in(broker: &Broker, project: &Path, arguments: &[&str]) {
    let done = broker.command(&[&["gen"], arguments].concat()).current_dir(project).finish();
    assert!(
        done.status.success(),
        "{}, gen {arguments:?}: {}; {NEXT}",
        project.display(),
        stderr(&done)
    );
}

/// Asserts that an example's code and lock are current, and that its broker has the same contracts.
fn check(broker: &Broker, example: &Path, expected: &str) {
    if bless() {
        gen_in(broker, example, &[]);
    }
    let checked = Command::new(binary())
        .args(["gen", "--check"])
        .current_dir(example)
        .env("QWERQ_BROKER", NOBODY)
        .finish();
    assert!(checked.status.success(), "{}: {}; {NEXT}", example.display(), stderr(&checked));
    assert_eq!(stdout(&checked), expected, "{}", example.display());
    gen_in(broker, example, &["verify"]);
}

/// The same for an example that commits its lock and no code.
fn check_lock(broker: &Broker, example: &Path) {
    if bless() {
        gen_in(broker, example, &[]);
    }
    let project = tempfile::tempdir().expect("a temporary directory");
    // It fails if the lock is stale.
    generate(example, project.path());
    gen_in(broker, project.path(), &["--check"]);
    gen_in(broker, project.path(), &["verify"]);
}

#[test]
fn the_code_and_locks_of_the_examples_are_current() {
    const WITH_CODE: &str = "qwerq.lock is up to date\nsrc/queues is up to date\n";
    check(&broker_with_contract(), &orders_fixture("rust"), WITH_CODE);
    check(&with_service(Broker::start), &folder("request-reply"), WITH_CODE);
    check(&with_stream(Broker::start), &folder("stream-replay"), WITH_CODE);
    check_lock(&with_shop(Broker::start), &folder("rust-macros"));
    for example in [
        folder("dead-letter-repair"),
        folder("django"),
        folder("nestjs"),
        folder("php"),
        folder("python-fastapi"),
        folder("ruby"),
        orders_fixture("go"),
        orders_fixture("typescript"),
    ] {
        check_lock(&broker_with_contract(), &example);
    }

    for example in [folder("shop"), folder("spring-boot")] {
        let config = example.join("qwerq.toml");
        let broker = Broker::start(&["--apply", config.to_str().expect("a path in UTF-8")]);
        check_lock(&broker, &example);
    }
}

#[test]
fn the_inferred_contracts_of_the_rust_service_are_current() {
    let example = folder("rust-service");
    let broker = Broker::start(&[]);
    if bless() {
        gen_in(&broker, &example, &[]);
    }
    gen_in(&broker, &example, &["--check"]);
}

#[test]
fn an_examples_code_matches_the_code_generated_from_its_broker() {
    for (broker, example) in [
        (broker_with_contract(), orders_fixture("rust")),
        (with_service(Broker::start), folder("request-reply")),
        (with_stream(Broker::start), folder("stream-replay")),
    ] {
        let copy = tempfile::tempdir().expect("a temporary directory");
        let out = copy.path().join("queues");
        let copied =
            Command::new("cp").arg("-R").arg(example.join("src/queues")).arg(&out).finish();
        assert!(copied.status.success(), "{copied:?}");

        // Remove the strict output's `WithoutRecords` wrapper, which only qwerq.toml can produce.
        let clients = out.join("clients.rs");
        let plain = std::fs::read_to_string(&clients)
            .expect("the example has clients")
            .replace("::qwerq::WithoutRecords<", "")
            .replace(">> {", "> {")
            .replace(".into()", "");
        std::fs::write(clients, plain).expect("the copy is writable");

        let said = run_ok(
            &broker,
            &["gen", "--lang", "rust", "--check", "--out", out.to_str().expect("a path in UTF-8")],
        );
        assert!(said.ends_with("is up to date\n"), "{said}");
    }
}

#[test]
fn the_code_of_the_conversation_is_current() {
    let broker = conversation::broker();
    let out = conversation::data("rust/queues");
    let arguments = ["gen", "--lang", "rust", "--out", out.to_str().expect("a path in UTF-8")];
    if bless() {
        run_ok(&broker, &arguments);
    }
    let checked = broker.run(&[&arguments[..], &["--check"]].concat());
    assert!(checked.status.success(), "{}; {NEXT}", stderr(&checked));
}

#[test]
fn the_code_of_the_outboxs_test_is_current() {
    let arguments = [
        "gen",
        "--strict=false",
        "--lang",
        "rust",
        "--from",
        "tests/data/outbox/proto",
        "--out",
        "tests/clients/outbox/queues",
        "--with",
        "validate",
    ];
    let check = (!bless()).then_some("--check");
    let done = Command::new(binary())
        .args(arguments)
        .args(check)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .finish();
    assert!(done.status.success(), "{}; {NEXT}", stderr(&done));
}

#[test]
fn the_code_of_the_rust_clients_tests_is_current() {
    for fixture in [
        "sdk-templates/rust/runtime/tests/backups",
        "sdk-templates/rust/runtime/tests/imports",
        "sdk-templates/rust/runtime/tests/ledger",
        "sdk-templates/rust/runtime/tests/photos",
        "tests/clients/contract_break/new",
        "tests/clients/replicas",
    ] {
        let check = (!bless()).then_some("--check");
        let done = Command::new(binary())
            .arg("gen")
            .args(check)
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture))
            .env("QWERQ_BROKER", NOBODY)
            .finish();
        assert!(done.status.success(), "{fixture}: {}; {NEXT}", stderr(&done));
    }
}
