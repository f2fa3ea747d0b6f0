//! Redrives and loads into a queue whose contract would misread the messages.

use std::process::Output;

use serde_json::{Value, json};

use super::{Bank, NEW, OLD};
use crate::support::cli::{contains_all, json_lines, stderr, with_stdin, words};

const FIELD: &str =
    "`Payment.cents` is written as `int64 cents = 2`, but read as `sint64 cents = 2`";

fn load(bank: &Bank, line: &str, dump: &str) -> Output {
    with_stdin(&bank.broker, &words(&format!("queue load {line}")), dump)
}

/// Runs a redrive that the broker refuses, at least in part, and returns its stderr.
fn refused_redrive(bank: &Bank, line: &str) -> String {
    let output = bank.broker.run(&words(line));
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    stderr(&output)
}

fn bodies(bank: &Bank, queue: &str) -> Vec<Value> {
    let messages = json_lines(&bank.broker, &["peek", queue, "-n", "10"]);
    messages.iter().map(|message| message["body"].clone()).collect()
}

#[test]
fn a_redrive_moves_only_the_messages_that_read_the_same() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.register("new", NEW);
    bank.dead_letter();
    bank.run(r#"publish pay {"id":"free"}"#);
    bank.run("consume pay -n 1 --reject no");

    let refused = refused_redrive(&bank, "dlq redrive pay --to new");
    contains_all(&refused, &[FIELD, "qwer-q queue dump pay.dlq --bodies"]);
    assert_eq!(bodies(&bank, "new"), [json!({"id": "free"})]);
    assert_eq!(bodies(&bank, "pay.dlq"), [json!({"id": "p", "cents": "991"})]);

    assert!(load(&bank, "new", &bank.run("queue dump pay.dlq --bodies")).status.success());
    assert_eq!(bodies(&bank, "new")[1], json!({"id": "p", "cents": "991"}));
}

#[test]
fn a_redrive_compares_a_deleted_contract_with_its_replacement() {
    for deletion in ["queue delete pay --yes", "contract delete pay --yes"] {
        for (fields, is_moved) in [(OLD, true), (NEW, false)] {
            let bank = Bank::new();
            bank.register("pay", OLD);
            bank.dead_letter();
            bank.run(deletion);
            bank.register("pay", fields);

            let redrive = "dlq redrive pay --all-groups";
            if is_moved {
                assert!(!bank.run(redrive).contains("warning"));
                assert_eq!(bodies(&bank, "pay"), [json!({"id": "p", "cents": "991"})]);
            } else {
                contains_all(&refused_redrive(&bank, redrive), &[FIELD]);
                assert_eq!(bank.raw().info("pay.dlq").depth, 1);
            }
        }
    }
}

#[test]
fn a_redrive_refuses_a_message_whose_contract_is_forgotten() {
    let mut bank = Bank::new();
    bank.register("pay", OLD);
    bank.dead_letter();
    bank.run("queue delete pay --yes");
    bank.broker.kill();
    bank.broker.restart();
    bank.register("pay", OLD);

    let refused = refused_redrive(&bank, "dlq redrive pay --all-groups");
    contains_all(&refused, &["has been deleted", "qwer-q queue dump pay.dlq"]);
    let loaded = load(&bank, "pay", &bank.run("queue dump pay.dlq"));
    contains_all(&stderr(&loaded), &["an unknown type"]);
    assert_eq!(bodies(&bank, "pay"), [json!({"id": "p", "cents": "991"})]);
}

#[test]
fn a_load_from_a_pipe_stores_nothing_if_a_value_would_change() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.register("new", NEW);
    bank.run(r#"publish pay {"id":"free"}"#);
    bank.publish("");
    bank.run(r#"publish pay {"id":"last"}"#);

    let dump = bank.run("queue dump pay");
    let without_versions = dump.replace(r#""schema_version":1,"#, "");
    assert_ne!(dump, without_versions);
    for dump in [&dump, &without_versions] {
        let refused = load(&bank, "new", dump);
        assert_eq!(refused.status.code(), Some(1));
        contains_all(&stderr(&refused), &["message 2", FIELD, "--bodies", "nothing was loaded"]);
    }
    assert_eq!(bank.raw().info("new").depth, 0);

    assert!(load(&bank, "new --skip 2", &dump).status.success());
    assert_eq!(bodies(&bank, "new"), [json!({"id": "last"})]);
}

#[test]
fn a_load_judges_each_message_by_its_own_version() {
    let bank = Bank::new();
    bank.register("pay", OLD);
    bank.run(r#"publish pay {"id":"free"}"#);
    bank.register("pay", NEW);
    bank.publish("");
    bank.register("new", &format!("{NEW} string note = 3;"));

    let loaded = load(&bank, "new", &bank.run("queue dump pay"));
    assert!(loaded.status.success(), "{}", stderr(&loaded));
    assert_eq!(bodies(&bank, "new"), [json!({"id": "free"}), json!({"id": "p", "cents": "991"})]);
}

#[test]
fn only_a_stream_takes_a_oneof_member_that_its_contract_lacks() {
    let bank = Bank::new();
    bank.register("pay", "oneof method { string card = 2; string wallet = 3; }");
    bank.run("queue create events --mode stream");
    for queue in ["jobs", "events"] {
        bank.register(queue, "oneof method { string card = 2; }");
    }
    bank.run(r#"publish pay {"wallet":"w"}"#);
    let dump = bank.run("queue dump pay");
    bank.run("consume pay -n 1 --reject no");

    contains_all(&stderr(&load(&bank, "jobs", &dump)), &["`Payment.wallet`", "nothing was loaded"]);
    contains_all(&refused_redrive(&bank, "dlq redrive pay --to jobs"), &["`Payment.wallet`"]);
    assert!(load(&bank, "events", &dump).status.success());
    bank.run("dlq redrive pay --to events");
}
