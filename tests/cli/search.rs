//! `--where` of `peek`, `consume --tail` and `dlq`.

use std::process::Stdio;

use qwerq_proto::{Opcode, wire};
use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::{DIVIDING, EU, drain, numbers, publish, register, reject_all};
use crate::support::terminal::shown;

fn with_orders(count: u32) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = register(broker.address, "orders");
    publish(&mut raw, "orders", 0..count);
    (broker, raw)
}

fn seqs(lines: &str) -> Vec<u64> {
    lines
        .lines()
        .map(|line| {
            serde_json::from_str::<Value>(line).expect("JSON")["seq"].as_u64().expect("a position")
        })
        .collect()
}

#[test]
fn peek_searches_in_bounded_steps_and_counts_unevaluated_messages() {
    let (broker, mut raw) = with_orders(40_000);
    let peek =
        |args: &[&str]| seqs(&run_ok(&broker, &[&["peek", "orders", "--where"], args].concat()));
    assert_eq!(peek(&[r#"customer.region == "EU" && total_cents > 3999500"#]), [39_996, 39_998]);
    assert_eq!(peek(&[EU, "-n", "3", "--from-seq", "5"]), [6, 8, 10]);

    let output = broker.run(&["peek", "orders", "--where", DIVIDING]);
    assert_eq!((output.status.code(), seqs(&stdout(&output))), (Some(0), vec![4, 5]));
    contains_all(&stderr(&output), &["1 message could not be evaluated", "zero"]);
    let mut on_terminal = broker.command(&["peek", "orders", "--where", "number < 0u"]);
    on_terminal.env("TERM", "xterm");
    contains_all(&shown(on_terminal, 100).concat(), &["searching", "read, at most"]);

    let request = wire::Peek {
        queue: "orders".to_owned(),
        max: 1,
        filter: "number < 0u".to_owned(),
        ..wire::Peek::default()
    };
    let step: wire::Fetched = raw.ask(Opcode::Peek, &request, Opcode::Fetched);
    let searched = step.searched.expect("it has searched");
    assert!((1..=16_384).contains(&searched.read), "{searched:?}");
    assert_eq!((step.next_seq, searched.left), (Some(searched.read), 40_000 - searched.read));
}

#[test]
fn an_invalid_or_empty_expression_is_refused_by_every_command() {
    let (broker, _raw) = with_orders(0);
    run_ok(&broker, &["queue", "create", "plain"]);
    let commands: [&[&str]; 5] = [
        &["peek"],
        &["consume", "--tail"],
        &["dlq", "list"],
        &["dlq", "redrive"],
        &["dlq", "purge", "--yes"],
    ];
    for command in commands {
        let refusal = |exit, queue, filter| {
            fails(&broker, exit, &[command, &[queue, "--where", filter]].concat())
        };
        contains_all(
            &refusal(1, "orders", "customer.regio == 'EU'"),
            &["invalid-expression", "`region`", "\n  customer.regio == 'EU'\n", "^\n"],
        );
        contains_all(&refusal(1, "plain", EU), &["contract-required", "queue `plain` has none"]);
        contains_all(&refusal(2, "orders", ""), &["it is empty"]);
    }

    contains_all(
        &fails(&broker, 2, &["consume", "orders", "--where", EU]),
        &["--where needs --tail", "group create"],
    );
    contains_all(
        &fails(&broker, 2, &["peek", "orders", "--delayed", "--where", EU]),
        &["cannot be used with"],
    );
    assert!(
        !fails(&broker, 1, &["peek", "orders", "--where", "'\u{1b}[2J' == nothing"])
            .contains('\u{1b}')
    );
}

#[test]
fn a_tail_gets_only_matches_and_the_others_cost_no_credit() {
    let (broker, mut raw) = with_orders(0);
    let mut tail = Raw::hello(broker.address);
    let role = wire::Role::Tail.into();
    let filter = "number % 1000u == 999u".to_owned();
    tail.consume_as(&wire::Consume {
        subscription: 1,
        queue: "orders".to_owned(),
        role,
        filter,
        prefetch: 3,
        ..wire::Consume::default()
    });
    publish(&mut raw, "orders", 0..4_000);
    assert_eq!(numbers(&tail.take(3)), [999, 1_999, 2_999]);

    let mut command =
        broker.command(&["consume", "orders", "--tail", "-n", "3", "--where", DIVIDING]);
    let mut tail =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts");
    // Keep publishing, because the tail may not have subscribed yet.
    until("the tail has shown three and ended", || {
        publish(&mut raw, "orders", 2..5);
        tail.try_wait().expect("it is ours").is_some()
    });
    let output = tail.finish();
    assert_eq!(
        stdout(&output).lines().filter(|line| line.contains("\"number\":4")).count(),
        3,
        "{output:?}"
    );
    contains_all(&stderr(&output), &["messages could not be evaluated"]);
}

#[test]
fn dead_letters_are_listed_counted_redriven_and_purged_by_their_payloads() {
    let (broker, mut raw) = with_orders(2_500);
    reject_all(&mut raw, "orders", "billing");
    let last = r#"customer.region == "EU" && total_cents > 249400"#;
    assert_eq!(
        seqs(&run_ok(&broker, &["dlq", "list", "orders", "--json", "--where", last])),
        [2_496, 2_498]
    );
    assert_eq!(
        seqs(&run_ok(&broker, &["dlq", "peek", "orders", "--where", last, "-n", "1"])),
        [2_496]
    );
    assert_eq!(seqs(&run_ok(&broker, &["peek", "orders.dlq", "--where", last])), [2_496, 2_498]);
    assert_eq!(
        run_ok(
            &broker,
            &["dlq", "list", "orders", "--json", "--where", last, "--error", "another"]
        ),
        ""
    );

    let kind =
        json_lines(&broker, &["dlq", "list", "orders", "--json", "--by-error", "--where", EU])
            .remove(0);
    assert_eq!(kind["count"], 1_250);
    contains_all(kind["command"].as_str().expect("a command"), &[&format!("--where '{EU}'")]);
    contains_all(
        &stderr(&broker.run(&[
            "dlq",
            "list",
            "orders",
            "--where",
            "number > 0u && 200 / (total_cents - 300) < 0",
        ])),
        &["1 message could"],
    );

    assert_eq!(
        json_lines(
            &broker,
            &["dlq", "redrive", "orders", "--json", "--where", last, "--error", "no stock"]
        )[0]["redriven"],
        2
    );
    assert_eq!(drain(&mut raw, "orders", "billing"), [2_496, 2_498]);

    let output = broker.run(&["dlq", "purge", "orders", "--yes", "--json", "--where", DIVIDING]);
    let purged: serde_json::Value = serde_json::from_str(&stdout(&output)).expect("one object");
    assert_eq!(
        [&purged["purged"], &purged["unevaluated"], &purged["searched"]["unevaluated"]],
        [2, 1, 1]
    );

    contains_all(&stderr(&output), &["1 message could not be evaluated"]);
    assert_eq!(raw.info("orders.dlq").depth, 2_496);
    contains_all(&run_ok(&broker, &["audit", "--json"]), &[DIVIDING, "total_cents > 249400"]);
}

#[test]
fn a_filtered_redrive_skips_messages_that_fail_again_during_it() {
    let (broker, mut raw) = with_orders(1_500);
    reject_all(&mut raw, "orders", "billing");
    let mut next = Some(0);
    let mut redriven = 0;
    while let Some(from_seq) = next {
        let letters = wire::DeadLetters {
            queue: "orders".to_owned(),
            filter: EU.to_owned(),
            from_seq,
            ..wire::DeadLetters::default()
        };
        let step: wire::Redriven = raw.ask(
            Opcode::Redrive,
            &wire::Redrive { letters: Some(letters), ..Default::default() },
            Opcode::Redriven,
        );
        (next, redriven) = (step.next_seq, redriven + step.redriven);
        assert!(redriven <= 750);
        reject_all(&mut raw, "orders", "billing");
    }
    assert_eq!((redriven, Raw::hello(broker.address).info("orders.dlq").depth), (750, 1_500));
}
