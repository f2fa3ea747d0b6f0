//! A file with one mistake changes nothing, and the error names the file, the line and a remedy.

use super::{apply, exits_with, shop, trail};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};

/// It comes first in each file, and must not be created.
const GOOD: &str = "[[queue]]\nname = \"good\"\n[[queue.group]]\nname = \"g\"\n";

const TYPED: &str = "[[queue]]\nname = \"typed\"\nmessage = \"shop.v1.Order\"\n";
const PLAIN: &str = "[[queue]]\nname = \"plain\"\n";
const STREAM: &str = "[[queue]]\nname = \"events\"\nmode = \"stream\"\n";
const GROUP: &str = "[[queue.group]]\nname = \"g\"\n";
const SCHEDULE: &str = "[[queue.schedule]]\nname = \"s\"\n";
const DAILY: &str = "[[queue.schedule]]\nname = \"s\"\ncron = \"@daily\"\n";

/// The parts of a file whose last line is wrong, and a fragment of the expected error.
const CASES: &[(&[&str], &str)] = &[
    (&[PLAIN, "max_delivery = 3"], "did you mean `max_deliveries`?"),
    (&[PLAIN, "retries = 3"], "did you mean `max_deliveries`? It includes the first attempt"),
    (&[PLAIN, "maxAttempts = 3"], "did you mean `max_deliveries`?"),
    (&[PLAIN, "ttl = \"1h\""], "did you mean `message_ttl`?"),
    (&[PLAIN, DAILY, "dlq = \"failed\""], "set `dead_letter_queue` directly below a [[queue]]"),
    (
        &["[[output]]\nlang = \"go\"\nout = \"queues\"\n", "retries = 3"],
        "set `max_deliveries` directly below a [[queue]]",
    ),
    (&[PLAIN, "max_deliveries = 0"], "positive whole number"),
    (&[PLAIN, "max_deliveries = -1"], "positive whole number"),
    (&[PLAIN, "max_deliveries = \"many\""], "correct the value; the default is 30"),
    (&[PLAIN, "from = \"proto\""], "at the top of the file"),
    (&[PLAIN, "visibility_timeout = 30"], "write it as 500ms"),
    (&[PLAIN, "max_bytes = \"1MB\""], "write it as 64KiB"),
    (&[PLAIN, "max_message_bytes = \"1GiB\""], "a frame takes at most"),
    (&[PLAIN, "mode = \"Streams\""], "did you mean stream?"),
    (&[PLAIN, "rate = \"inherit\""], "write it as 100/s"),
    (&[PLAIN, "lane_by = \"id\""], "give the queue a contract"),
    (&[TYPED, "lane_by = \"customer.nr\""], "customer.id"),
    (&[TYPED, "lane_by = \"a b\""], "dot-separated field path"),
    (&[STREAM, "lane_rate = \"1/s\""], "has no lanes"),
    (&["[[queue]]\nname = \"there\"\n", "mode = \"stream\""], "cannot become a stream"),
    (&["[[queue]]\n", "name = \"there.dlq\""], "declare `there`"),
    (&["[[queue]]\n", "name = \"good\""], "declared twice"),
    (
        &[TYPED, "[[queue]]\nmessage = \"shop.v1.Order\"\n", "name = \"typed\""],
        "also declared at qwerq.toml:6:8",
    ),
    (&["[[queue]]\nmessage = \"shop.v1.Order\"\n", "name = \"a b\""], "is not a valid queue name"),
    (&[PLAIN, "message = \"Order\""], "did you mean `shop.v1.Order`?"),
    (&[PLAIN, GROUP, "from = \"start\""], "beginning, end"),
    (&[PLAIN, GROUP, "where = \"id == 'a'\""], "give the queue a contract"),
    (&[TYPED, GROUP, "where = \"\""], "it is empty"),
    (&[TYPED, GROUP, "where = \"total_cent > 1\""], "total_cents"),
    (&[TYPED, GROUP, "where = \"now > timestamp('2020-01-01T00:00:00Z')\""], "may not use `now`"),
    (&[STREAM, GROUP, "lane_max_in_flight = 1"], "has no lanes"),
    (&[PLAIN, SCHEDULE, "cron = \"0 3 * *\""], "needs 5 fields"),
    (&[PLAIN, SCHEDULE, "cron = \"0 3 30 2 *\""], "never comes"),
    (&[PLAIN, SCHEDULE, "every = \"5ms\""], "at least 1s"),
    (&[PLAIN, DAILY, "tz = \"Europe/Berlim\""], "did you mean Europe/Berlin?"),
    (&[PLAIN, DAILY, "missed = \"none\""], "use last or all"),
    (&[PLAIN, DAILY, "priority = 10"], "from 0 to 9"),
    (&[PLAIN, DAILY, "hex = \"0g\""], "two hexadecimal digits"),
    (&[PLAIN, DAILY, "raw = \"missing.bin\""], "cannot read"),
    (&[PLAIN, DAILY, "headers = { qwerq-missed = \"1\" }"], "qwerq-"),
    (
        &[PLAIN, "max_message_bytes = 80\n", DAILY, "body = \"twenty bytes or more.\""],
        "raise `max_message_bytes`",
    ),
    (&[PLAIN, "schema_mode = \"strict\"\n", DAILY, "body = \"a\""], "need a contract"),
    (&[STREAM, DAILY, "priority = 9"], "delivers in order"),
    (&[TYPED, DAILY, "body = { idd = \"a\" }"], "idd"),
    (&[TYPED, DAILY, "hex = \"0a\""], "would refuse the message"),
    (
        &[TYPED, "rules = \"enforce\"\n", DAILY, "body = { total_cents = 1 }"],
        "would refuse the message",
    ),
];

#[test]
fn each_mistake_has_its_line_and_advice_and_changes_nothing() {
    let broker = Broker::start(&[]);
    let project = shop("");
    run_ok(&broker, &["queue", "create", "there"]);
    run_ok(&broker, &["publish", "there", "--body", "a"]);
    let before = trail(&broker);
    for (parts, expected) in CASES {
        let file = format!("{GOOD}{}\n", parts.concat());
        project.write("qwerq.toml", &file);
        let output = super::command(&broker, &project, &["apply"]).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            matches!(output.status.code(), Some(1 | 2)) && output.stdout.is_empty(),
            "{file}{output:?}"
        );

        contains_all(
            &said,
            &[
                "nothing is changed",
                &format!("error: qwerq.toml:{}:", file.lines().count()),
                "help: ",
                expected,
            ],
        );
        assert_eq!(said.matches("error: qwerq.toml:").count(), 1, "{said}");
    }
    assert_eq!(trail(&broker), before);
}

#[test]
fn undeclared_lanes_filters_and_schedules_block_a_contract_even_with_force() {
    let broker = Broker::start(&[]);
    let project = shop(TYPED);
    apply(&broker, &project, &[]);
    for command in [
        "queue update typed --lane-by customer.id",
        "group create large -q typed --where total_cents>1",
        "schedule create s -q typed --every 1d --body {\"id\":\"a\",\"totalCents\":1}",
    ] {
        assert!(broker.run(&command.split(' ').collect::<Vec<_>>()).status.success(), "{command}");
    }

    project.write("qwerq.toml", &format!("{TYPED}{GOOD}"));
    project.edit("order.proto", "Customer customer = 2;\n  int64 total_cents", "string total");
    let before = trail(&broker);
    let said = exits_with(1, &broker, &project, &["apply", "--force", "typed"]);
    contains_all(
        &said,
        &[
            "qwerq.toml:3:11: ",
            "takes its lanes from `customer.id`",
            "filter of group large of typed",
            "its schedule `s`",
        ],
    );
    assert_eq!(trail(&broker), before);
}

#[test]
fn a_filter_that_would_misread_stored_messages_waits_for_an_empty_queue() {
    let broker = Broker::start(&[]);
    let project = shop(&format!("{TYPED}{GROUP}where = \"total_cents > 1\"\n"));
    apply(&broker, &project, &[]);
    run_ok(&broker, &["publish", "typed", r#"{"id": "a", "totalCents": 5}"#]);
    project.edit("order.proto", "int64 total_cents", "sint64 total_cents");
    project.edit("qwerq.toml", "> 1", "> 2");
    contains_all(
        &exits_with(1, &broker, &project, &["apply", "--force", "typed"]),
        &["qwerq.toml:6:9: ", "would misread", "when the queue is empty"],
    );
    run_ok(&broker, &["queue", "purge", "typed", "--yes"]);
    apply(&broker, &project, &["--force", "typed"]);
}
