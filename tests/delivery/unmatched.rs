//! Changes to filters and limits report the messages that they remove, and new messages that match
//! no group are counted.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, stdout};
use crate::support::http::ask;
use crate::support::patience::{until, until_count};
use crate::support::project::Project;
use crate::support::raw::Raw;
use crate::support::regions::{EU, drain, publish, register, registration, reject_all};

const US: &str = r#"customer.region == "US""#;

/// With these flags, an unmatched dead letter can only be the result of a change or a restart.
const DROPPING: [&str; 2] = ["--on-unmatched", "drop"];

/// The queue `orders` with groups and their filters.
fn routed(groups: &[(&str, &str)]) -> (Broker, Raw) {
    let broker = Broker::start(&DROPPING);
    let raw = register(broker.address, "orders");
    for (group, filter) in groups {
        let created = broker.run(&["group", "create", group, "-q", "orders", "--where", filter]);
        assert!(created.status.success(), "{created:?}");
    }
    (broker, raw)
}

fn update(broker: &Broker, group: &str, filter: &str, flags: &[&str]) -> String {
    run_ok(
        broker,
        &[&["group", "update", group, "-q", "orders", "--where", filter], flags].concat(),
    )
}

/// Runs `apply` with this file content, and returns its stdout.
fn apply(broker: &Broker, file: &str, flags: &[&str]) -> String {
    let project = Project::new(file);
    let output = broker.run(
        &[&["apply", "--config", &project.path("qwerq.toml").to_string_lossy()], flags].concat(),
    );
    assert_eq!(
        output.status.code(),
        Some(if flags.contains(&"--dry-run") { 4 } else { 0 }),
        "{output:?}"
    );
    stdout(&output)
}

fn unmatched(broker: &Broker) -> Vec<Value> {
    json_lines(broker, &["dlq", "list", "orders", "--reason", "unmatched", "--json"])
}

fn await_unmatched(broker: &Broker, count: u64) {
    until_count("the dead letters have arrived", count, || unmatched(broker).len() as u64);
}

#[test]
fn messages_lost_to_a_mistyped_filter_are_counted_and_can_be_redriven() {
    let (broker, mut raw) = routed(&[("all", "number >= 0u")]);
    publish(&mut raw, "orders", 0..40);
    let wrong = r#"customer.region == "eu""#;
    let counts =
        ["takes 40 waiting messages from group all", "no group matches 40 waiting messages"];
    contains_all(
        &update(&broker, "all", wrong, &["--dry-run"]),
        &[&["would be updated"], &counts[..]].concat(),
    );
    let preview = ask(
        broker.http,
        "GET",
        "/api/v1/queues/orders/groups/all/preview?where=number%3E%3D30u",
        &[],
        b"",
    )
    .ok();
    assert_eq!(
        (&preview["dropped"], &preview["removed"], raw.info("orders").depth),
        (&json!(30), &json!(30), 40)
    );

    contains_all(&update(&broker, "all", wrong, &["--yes"]), &counts);
    await_unmatched(&broker, 40);
    contains_all(
        &stdout(&broker.run(&["status"])),
        &["40 dead letters", "it matches the filter of no group"],
    );

    let refused = broker.run(&["dlq", "redrive", "orders"]);
    contains_all(
        &(stdout(&refused) + &stderr(&refused)),
        &["matches the filter of no group", "stays a dead letter"],
    );
    assert_eq!(unmatched(&broker).len(), 40);

    update(&broker, "all", "none", &[]);
    run_ok(&broker, &["dlq", "redrive", "orders"]);
    assert_eq!(drain(&mut raw, "orders", "all"), Vec::from_iter(0..40));
}

#[test]
fn a_preview_counts_a_backlog_that_takes_many_steps() {
    let (broker, mut raw) = routed(&[("all", "number >= 0u")]);
    publish(&mut raw, "orders", 0..40_000);
    contains_all(&update(&broker, "all", EU, &["--dry-run"]), &["takes 20000 waiting messages"]);
}

#[test]
fn a_kill_after_a_filter_change_loses_none_of_the_backlog() {
    let (mut broker, mut raw) = routed(&[("all", "number >= 0u")]);
    publish(&mut raw, "orders", 0..20_000);
    update(&broker, "all", EU, &["--yes"]);
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    until_count("the filter has read the backlog", 10_000, || 20_000 - raw.info("orders").depth);
    assert_eq!(raw.info("orders.dlq").depth, 10_000);
}

#[test]
fn messages_acknowledged_before_a_restart_never_become_unmatched() {
    let (mut broker, mut raw) = routed(&[("billing", EU), ("statistics", "number >= 0u")]);
    publish(&mut raw, "orders", 0..4);
    assert_eq!(drain(&mut raw, "orders", "billing"), [0, 2]);
    // The backup forces a checkpoint. The later ack is only in the journal.
    run_ok(&broker, &["backup", "--to", "/dev/null"]);
    publish(&mut raw, "orders", 4..6);
    assert_eq!(drain(&mut raw, "orders", "billing"), [4]);
    broker.kill();
    broker.restart();

    let mut raw = Raw::hello(broker.address);
    contains_all(
        &update(&broker, "statistics", "number > 9u", &["--yes"]),
        &["takes 6 waiting", "no group matches 3 waiting"],
    );
    until_count("the filter has read the backlog", 6, || 6 - raw.info("orders").depth);
    update(&broker, "billing", "none", &[]);
    run_ok(&broker, &["dlq", "redrive", "orders"]);
    assert_eq!(drain(&mut raw, "orders", "billing"), [1, 3, 5]);
}

#[test]
fn a_redriven_message_that_becomes_unmatched_still_belongs_to_its_group() {
    let (broker, mut raw) = routed(&[("billing", EU), ("statistics", EU)]);
    publish(&mut raw, "orders", 0..1);
    assert_eq!(drain(&mut raw, "orders", "billing"), [0]);
    reject_all(&mut raw, "orders", "statistics");
    run_ok(&broker, &["dlq", "redrive", "orders"]);
    update(&broker, "statistics", US, &["--yes"]);
    await_unmatched(&broker, 1);

    update(&broker, "statistics", EU, &[]);
    run_ok(&broker, &["dlq", "redrive", "orders"]);
    assert_eq!(
        ["billing", "statistics"].map(|group| drain(&mut raw, "orders", group)),
        [vec![], vec![0]]
    );
}

#[test]
fn a_widened_filter_takes_over_the_messages_of_a_narrowed_one_across_a_restart() {
    let (mut broker, mut raw) = routed(&[("eu", EU), ("rest", US)]);
    publish(&mut raw, "orders", 0..6);
    assert_eq!(drain(&mut raw, "orders", "eu"), [0, 2, 4]);
    update(&broker, "eu", &format!("{EU} || number < 4u"), &[]);
    let said = update(&broker, "rest", &format!("{US} && number >= 4u"), &["--yes"]);
    assert!(
        said.contains("takes 2 waiting messages from group rest")
            && !said.contains("no group matches"),
        "{said}"
    );

    until_count("eu waits for them", 2, || raw.info("orders").groups[0].lag);
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(
        (drain(&mut raw, "orders", "eu"), drain(&mut raw, "orders", "rest")),
        (vec![1, 3], vec![5])
    );
    assert_eq!((raw.info("orders").depth, unmatched(&broker).len()), (0, 0));
}

#[test]
fn apply_counts_and_changes_all_filters_of_a_queue_in_one_step() {
    let (broker, mut raw) = routed(&[("a", EU), ("b", US)]);
    publish(&mut raw, "orders", 0..10);
    until_count("the filters have judged all", 10, || {
        20 - raw.info("orders").groups.iter().map(|group| group.lag).sum::<u64>()
    });
    let group = |name: &str, filter: &str| {
        format!("[[queue.group]]\nname = '{name}'\nwhere = '{filter}'\n")
    };
    let groups =
        [group("a", US), group("b", &format!("{EU} && number < 4u")), group("c", "number == 4u")]
            .concat();
    let said =
        apply(&broker, &format!("[[queue]]\nname = 'orders'\n{groups}"), &["--force", "orders"]);
    contains_all(
        &said,
        &[
            "takes 5 waiting messages from group a",
            "5 waiting messages from group b",
            "no group matches 2 waiting",
        ],
    );
    await_unmatched(&broker, 2);
    assert_eq!(
        ["a", "b", "c"].map(|group| drain(&mut raw, "orders", group)),
        [vec![1, 3, 5, 7, 9], vec![0, 2], vec![4]]
    );
}

#[test]
fn a_version_that_changes_filter_results_needs_force_and_dead_letters_the_unmatched() {
    let broker = Broker::start(&DROPPING);
    let version = |field: &str| {
        registration(
            "orders",
            &format!("syntax = 'proto3'; package shop; message Order {{ {field} }}"),
        )
    };
    let mut raw = Raw::hello(broker.address);
    let _: wire::SchemaResponse = raw.ask(
        Opcode::SchemaRegister,
        &version("optional int32 discount = 1;"),
        Opcode::SchemaResponse,
    );
    assert!(
        broker
            .run(&["group", "create", "billing", "-q", "orders", "--where", "has(discount)"])
            .status
            .success()
    );

    run_ok(&broker, &["publish", "orders", r#"{"discount": 0}"#]);
    raw.send(Opcode::SchemaRegister, None, &version("int32 discount = 1;"));
    contains_all(
        &raw.expect_error("schema-incompatible").message,
        &["group billing", "loses its presence", "or use --force"],
    );
    let forced = wire::SchemaRegister { force: true, ..version("int32 discount = 1;") };
    let _: wire::SchemaResponse = raw.ask(Opcode::SchemaRegister, &forced, Opcode::SchemaResponse);
    await_unmatched(&broker, 1);
}

#[test]
fn a_redrive_is_refused_if_the_group_no_longer_matches_the_dead_letter() {
    let (broker, mut raw) = routed(&[("eu", EU), ("rest", US)]);
    publish(&mut raw, "orders", 0..1);
    reject_all(&mut raw, "orders", "eu");
    update(&broker, "rest", "none", &[]);
    update(&broker, "eu", "number > 0u", &[]);
    let answer = ask(
        broker.http,
        "POST",
        "/api/v1/queues/orders/dlq/redrive",
        &[("content-type", "application/json")],
        b"{}",
    )
    .ok();
    assert_eq!(
        (&answer["redriven"], &answer["refused"], raw.info("orders.dlq").depth),
        (&json!(0), &json!(1), 1)
    );

    contains_all(&answer.to_string(), &["does not match the filter of group `eu`"]);
    run_ok(&broker, &["dlq", "redrive", "orders", "--all-groups"]);
    assert_eq!(drain(&mut raw, "orders", "rest"), [0]);
}

#[test]
fn unmatched_messages_stay_in_a_dead_letter_queue() {
    let (broker, mut raw) = routed(&[("all", "number >= 0u")]);
    publish(&mut raw, "orders", 0..4);
    reject_all(&mut raw, "orders", "all");
    run_ok(&broker, &["group", "create", "eu", "-q", "orders.dlq", "--where", EU]);
    assert_eq!(drain(&mut raw, "orders.dlq", "eu"), [0, 2]);
    run_ok(&broker, &["dlq", "redrive", "orders"]);
    assert_eq!(drain(&mut raw, "orders", "all"), [1, 3]);
}

#[test]
fn new_unmatched_messages_are_counted_and_on_unmatched_dlq_keeps_them() {
    let (broker, mut raw) = routed(&[("eu", EU)]);
    publish(&mut raw, "orders", 0..6);
    until_count("the others are dropped", 3, || raw.info("orders").unmatched_dropped);
    contains_all(&run_ok(&broker, &["queue", "info", "orders"]), &["3 (3 dropped)"]);
    contains_all(
        &stdout(&broker.run(&["status"])),
        &["has dropped 3 messages", "qwer-q queue update orders --on-unmatched dlq"],
    );
    run_ok(&broker, &["queue", "update", "orders", "--on-unmatched", "dlq"]);
    publish(&mut raw, "orders", 6..10);
    await_unmatched(&broker, 2);
    let metric = |outcome| {
        broker.metric(&format!(
            "qwerq_messages_unmatched_total{{queue=\"orders\",outcome=\"{outcome}\"}}"
        ))
    };
    assert_eq!(
        (metric("dropped"), metric("dead-letter"), raw.info("orders").unmatched),
        (3.0, 2.0, 5)
    );
}

#[test]
fn an_unguarded_map_key_in_a_filter_gets_a_warning_and_shows_in_status() {
    let broker = Broker::start(&DROPPING);
    let contract = registration(
        "orders",
        r#"syntax = "proto3"; package shop; message Order { map<string, string> labels = 1; }"#,
    );
    let _: wire::SchemaResponse =
        Raw::hello(broker.address).ask(Opcode::SchemaRegister, &contract, Opcode::SchemaResponse);
    let created = broker.run(&[
        "group",
        "create",
        "acme",
        "-q",
        "orders",
        "--where",
        r#"labels["tenant"] == "acme""#,
    ]);
    contains_all(&stderr(&created), &[r#""tenant" in labels"#]);
    run_ok(&broker, &["publish", "orders", "{}"]);
    until("it is a dead letter", || Raw::hello(broker.address).dead_letters("orders").len() == 1);
    contains_all(
        &stdout(&broker.run(&["status"])),
        &["(group acme) does not get messages that its filter cannot evaluate: 1 message"],
    );
}

#[test]
fn lowering_a_stream_limit_reports_the_loss_for_each_group() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders", "--mode", "stream", "--on-full", "drop-oldest"]);
    let mut raw = register(broker.address, "orders");
    publish(&mut raw, "orders", 0..10);
    run_ok(&broker, &["group", "create", "audit", "-q", "orders", "--from", "offset=4"]);
    let counts =
        ["the new limits remove 7 stored messages", "group audit loses 3 waiting messages"];
    contains_all(
        &run_ok(&broker, &["queue", "update", "orders", "--max-messages", "3", "--dry-run"]),
        &counts,
    );
    let file =
        "[[queue]]\nname = 'orders'\nmode = 'stream'\non_full = 'drop-oldest'\nmax_messages = 3\n";
    contains_all(&apply(&broker, file, &["--dry-run", "--force", "orders"]), &counts);
    assert_eq!(raw.info("orders").depth, 10);
    contains_all(
        &run_ok(&broker, &["queue", "update", "orders", "--max-messages", "3", "--yes"]),
        &counts,
    );
    until_count("the stream has dropped them", 7, || 10 - raw.info("orders").depth);
}
