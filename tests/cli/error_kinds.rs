//! Dead letters by their error: counting them, and redriving or purging one kind.

use std::process::Command;
use std::time::{Duration, Instant};

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stdout, words};
use crate::support::raw::Raw;

/// Creates one dead letter of the group `billing` in `orders` for each error.
fn reject(broker: &Broker, errors: &[String]) {
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &vec![b"x".as_slice(); errors.len()]);
    let max = u32::try_from(errors.len()).expect("few");
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        max,
        ..wire::Fetch::default()
    };
    for (delivered, error) in raw
        .ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched)
        .messages
        .into_iter()
        .zip(errors)
    {
        raw.send(
            Opcode::Reject,
            None,
            &wire::Settle {
                lease_ids: vec![delivered.lease_id],
                reason: error.clone(),
                ..wire::Settle::default()
            },
        );
    }

    raw.ask::<wire::Settled>(
        Opcode::Ack,
        &wire::Settle { confirm: true, ..wire::Settle::default() },
        Opcode::Settled,
    );
}

fn kinds(broker: &Broker) -> Value {
    json_lines(broker, &words("dlq list orders --by-error --json"))
        .iter()
        .map(|kind| json!([kind["count"], kind["error"]]))
        .collect()
}

#[test]
fn dead_letters_are_counted_listed_redriven_and_purged_by_error_kind() {
    let broker = Broker::start(&[]);
    // The region is the same within each step of 1,000.
    let error = |n: usize| {
        if n.is_multiple_of(10) {
            "partner answered 502".to_owned()
        } else {
            format!("order o-{n} not in region {}", n / 1_000)
        }
    };
    reject(&broker, &(0..2_120).map(error).collect::<Vec<_>>());
    assert_eq!(
        kinds(&broker),
        json!([[1_908, "order <*> not in region <*>"], [212, "partner answered 502"]])
    );

    let listed = run_ok(&broker, &words("dlq list orders --by-error -g billing"));
    contains_all(
        &listed,
        &[
            "\n212 x partner answered 502, ",
            "qwer-q dlq redrive orders -g billing --reason rejected --error 'partner answered 502'",
        ],
    );
    assert_eq!(
        json_lines(
            &broker,
            &["dlq", "list", "orders", "--error", "order <*> not in region 2", "--json"]
        )
        .len(),
        108
    );

    reject(&broker, &["partner answered 503".to_owned()]);
    contains_all(
        &run_ok(&broker, &["dlq", "purge", "orders", "--error", "partner answered 502", "--yes"]),
        &["removed 212 "],
    );
    contains_all(
        &run_ok(&broker, &["dlq", "purge", "orders", "--error", "", "--yes"]),
        &["removed 0 "],
    );
    contains_all(
        &run_ok(&broker, &["dlq", "redrive", "orders", "--error", "order <*> not in region <*>"]),
        &["redrove 1908 "],
    );
    assert_eq!(kinds(&broker), json!([[1, "partner answered 503"]]));
    contains_all(&run_ok(&broker, &words("audit")), &["dlq.purge", "partner answered 502"]);
}

#[test]
fn the_printed_command_works_in_a_shell_whatever_the_error_is() {
    let broker = Broker::start(&[]);
    let errors = [
        "can't `echo` $(echo x) \\ \"a b\" 1",
        "--all-groups",
        "a\u{1b}[2J\u{202e}b\nforged",
        &"long ".repeat(2_000),
        "注文<*>",
    ];
    reject(&broker, &errors.map(str::to_owned));
    let listed = run_ok(&broker, &words("dlq list orders --by-error"));
    assert!(listed.lines().count() == 11 && !listed.contains(['\u{1b}', '\u{202e}']), "{listed}");
    for command in listed.lines().filter_map(|line| line.strip_prefix("    qwer-q ")) {
        let mut shell = Command::new("sh");
        broker.configure_client(shell.args(["-c", &format!("\"$0\" {command}"), binary()]));
        contains_all(&stdout(&shell.finish()), &["redrove 1 "]);
    }
    assert_eq!(run_ok(&broker, &words("dlq list orders --by-error")), "no dead letters\n");
}

#[test]
fn the_printed_command_repeats_the_broker_flag() {
    let broker = Broker::start(&[]);
    reject(&broker, &["not today".to_owned()]);
    let address = broker.broker();
    let mut list = Command::new(binary());
    list.args(["dlq", "list", "orders", "--by-error", "-b", &address]).env_remove("QWERQ_BROKER");
    contains_all(&stdout(&list.finish()), &[&format!("--error 'not today' --broker {address}\n")]);
}

#[test]
fn a_redrive_keeps_its_rate_and_ends_although_its_messages_fail_again() {
    let broker = Broker::start(&[]);
    reject(&broker, &vec!["not today".to_owned(); 12]);
    contains_all(&fails(&broker, 2, &words("dlq redrive orders --rate fast")), &["100/s"]);
    let mut worker = Raw::hello(broker.address);
    worker.consume("orders", "billing", 1);
    let began = Instant::now();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for _ in 0..12 {
                let lease_ids = vec![worker.take_one().lease_id];
                worker.send(
                    Opcode::Reject,
                    None,
                    &wire::Settle { lease_ids, ..wire::Settle::default() },
                );
            }
        });
        contains_all(&run_ok(&broker, &words("dlq redrive orders --rate 20/s")), &["redrove 12 "]);
    });
    assert!(began.elapsed() >= Duration::from_millis(500), "six steps of two have five pauses");
    contains_all(&run_ok(&broker, &words("dlq redrive orders --rate 20/s -n 3")), &["redrove 3 "]);
}
