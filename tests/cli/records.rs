//! `find`, and the records of finished messages in the other commands.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, data, fails, json_lines, run_ok, stderr, stdout, words};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

/// A `t.Line` whose `sku` is `inv-1`.
const INVOICE: &[u8] = b"\x0a\x05inv-1";

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &words(line))
}

fn json(broker: &Broker, line: &str) -> Vec<Value> {
    json_lines(broker, &words(&format!("{line} --json")))
}

/// Returns the value at a JSON pointer in each object.
fn each(objects: &[Value], pointer: &str) -> Value {
    objects.iter().map(|object| object.pointer(pointer).cloned().unwrap_or_default()).collect()
}

fn fetch(worker: &mut Raw) -> wire::Delivered {
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: "billing".to_owned(),
        max: 1,
        wait_ms: 60_000,
        ..wire::Fetch::default()
    };
    worker.send(Opcode::Fetch, Some(1), &fetch);
    worker.expect::<wire::Fetched>(Opcode::Fetched).messages.remove(0)
}

/// A broker whose queue `orders` keeps records, and a worker of its group `billing`.
fn shop() -> (Broker, Raw) {
    let broker = Broker::start(&["--visibility-timeout", "1h", "--retry-backoff", "none"]);
    run(&broker, "queue create orders --keep-finished 7d --find-by id");
    run_ok(
        &broker,
        &[
            "contract",
            "register",
            "orders",
            "-p",
            &data("order.proto"),
            "-m",
            "t.Order",
            "--result",
            "t.Line",
        ],
    );
    run(&broker, "group create orders -g billing");
    let worker = Raw::hello(broker.address);
    (broker, worker)
}

/// Publishes an order, which fails with each of `errors` and is then billed. Returns the id of its
/// message.
fn bill(broker: &Broker, worker: &mut Raw, order: &Value, errors: &[&str]) -> String {
    let id = json(broker, &format!("publish orders {order}"))[0]["id"]
        .as_str()
        .expect("an id")
        .to_owned();
    for error in errors {
        let held = fetch(worker);
        worker.settle(
            Opcode::Nack,
            &held,
            wire::Settle { reason: (*error).to_owned(), ..wire::Settle::default() },
        );
    }

    let held = fetch(worker);
    worker.settle(
        Opcode::Ack,
        &held,
        wire::Settle { result: Some(INVOICE.into()), ..wire::Settle::default() },
    );
    id
}

#[test]
fn find_prints_a_timeline_across_queues_oldest_first() {
    let (broker, mut worker) = shop();
    let id = bill(
        &broker,
        &mut worker,
        &json!({"id": "4711"}),
        &["tax is down", "line\n\u{1b}[2Jforged"],
    );
    bill(&broker, &mut worker, &json!({"id": "47110"}), &[]);
    run(&broker, "publish mails thanks --key 4711");
    run(&broker, "publish mails reminder --key 4711 --delay 1h");

    let timeline = run(&broker, "find 4711");
    let events = [
        &format!(r#"published {id} {{"id":"4711"}}"#),
        "attempt 1 failed in test: tax is down",
        "attempt 2 failed in test: line\\n",
        "acknowledged by test in attempt 3",
        r#"result {"sku":"inv-1"}"#,
        "thanks",
        "reminder",
        "waiting",
        "delayed",
    ];
    assert!(
        timeline.lines().count() == 1 + events.len() && !timeline.contains('\u{1b}'),
        "{timeline}"
    );

    timeline
        .lines()
        .skip(1)
        .zip(events)
        .for_each(|(line, event)| assert!(line.contains(event), "{event} in {timeline}"));

    let found = json(&broker, "find 4711");
    assert_eq!(each(&found, "/state"), json!(["finished", "waiting", "delayed"]));
    assert_eq!(each(&found, "/matched"), json!(["field", "ordering-key", "ordering-key"]));
    assert_eq!(found[0]["result"], json!({"body": {"sku": "inv-1"}}));
    assert_eq!(
        ask(broker.http, "GET", "/api/v1/find?value=4711", &[], b"").ok()["messages"],
        json!(found)
    );
    assert_eq!(each(&json(&broker, &format!("find {id}")), "/body/id"), json!(["4711"]));
    assert_eq!(each(&json(&broker, "find 4711 -q orders"), "/queue"), json!(["orders"]));

    let newest = broker.run(&words("find 4711 -q mails -n 1"));
    assert!(
        stdout(&newest).contains("reminder") && !stdout(&newest).contains("thanks"),
        "{}",
        stdout(&newest)
    );
    contains_all(&stderr(&newest), &["`mails` has more"]);
}

#[test]
fn a_dead_letter_is_found_once_also_when_its_queue_is_deleted() {
    let broker = Broker::start(&[]);
    for line in [
        "queue create mails",
        "group create mails -g sender",
        "publish mails hello --key 4711",
        "message reject mails --seq 0 --reason bounced",
    ] {
        run(&broker, line);
    }

    contains_all(&run(&broker, "find 4711"), &["dead letter in mails.dlq", "bounced"]);
    assert_eq!(each(&json(&broker, "find 4711"), "/queue"), json!(["mails"]));
    run(&broker, "queue delete mails --yes");
    assert_eq!(each(&json(&broker, "find 4711"), "/queue"), json!(["mails.dlq"]));
    assert_eq!(
        ask(broker.http, "GET", "/api/v1/find?value=4711", &[], b"").ok()["messages"][0]["queue"],
        "mails.dlq"
    );
}

#[test]
fn a_failed_find_reports_the_oldest_record_or_how_to_enable_records() {
    contains_all(
        &fails(&Broker::start(&[]), 1, &words("find 4711")),
        &["message-not-found", "no queue"],
    );
    let (broker, mut worker) = shop();
    bill(&broker, &mut worker, &json!({"id": "1"}), &[]);
    run(&broker, "queue create mails");
    run(&broker, "queue create log --mode stream");
    let oldest = json(&broker, "queue info orders")[0]["records"]["oldest_at"]
        .as_str()
        .expect("a time")
        .to_owned();
    let said = fails(&broker, 1, &words("find -5"));
    contains_all(
        &said,
        &[
            "message-not-found",
            "`-5`",
            &oldest[.."2026-12-01".len()],
            "qwer-q queue update mails --keep-finished 7d",
        ],
    );
    assert!(!said.contains("update log"), "a stream keeps no records: {said}");

    contains_all(&fails(&broker, 1, &words("find 1 -q ordres")), &["queue-not-found"]);
    contains_all(&fails(&broker, 2, &["find", ""]), &["empty"]);
    contains_all(&fails(&broker, 2, &["find", &"x".repeat(1_025)]), &["1024 bytes"]);
    contains_all(&fails(&broker, 1, &words("message show mails --seq 0")), &["--keep-finished"]);
    contains_all(
        &fails(&broker, 1, &words("message show orders --seq 9")),
        &["records reach back to"],
    );
    contains_all(
        &stderr(&broker.run(&words("peek mails --finished"))),
        &["keeps no records", "--keep-finished"],
    );
}

#[test]
fn streams_and_dead_letter_queues_get_no_hint_to_enable_records() {
    let broker = Broker::start(&[]);
    for line in [
        "queue create log --mode stream",
        "queue create mails",
        "group create mails -g sender",
        "publish mails hello",
        "message reject mails --seq 0 --reason bounced",
    ] {
        run(&broker, line);
    }
    for (queue, why) in [("log", "is a stream"), ("mails.dlq", "holds dead letters, and only")] {
        let page = format!("/queues/{queue}?state=finished");
        for said in [stderr(&broker.run(&["peek", queue, "--finished"])), broker.get(&page).1] {
            assert!(said.contains(why) && !said.contains("--keep-finished 7d"), "{said}");
        }
    }
}

#[test]
fn finished_messages_are_listed_searched_shown_and_explained() {
    let (broker, mut worker) = shop();
    let id = bill(&broker, &mut worker, &json!({"id": "a", "qty": 1}), &["tax is down"]);
    bill(&broker, &mut worker, &json!({"id": "b", "qty": 5}), &[]);
    run(&broker, r#"publish orders {"id":"c","qty":9}"#);
    run(&broker, "message reject orders --seq 2 --reason hopeless");

    let listed = |flags: &str| {
        each(&json(&broker, &format!("message list orders --state finished{flags}")), "/body/id")
    };
    assert_eq!(
        [listed(""), listed(" -n 1"), listed(" --where qty<9")],
        [json!(["c", "b", "a"]), json!(["c"]), json!(["b", "a"])]
    );
    assert_eq!(listed(" --outcome dead-lettered"), json!(["c"]));
    assert_eq!(
        each(&json(&broker, "peek orders --finished --where qty==5"), "/result/body/sku"),
        json!(["inv-1"])
    );

    contains_all(
        &run(&broker, "message list orders --state finished"),
        &[&id, "acknowledged", "dead-lettered", "hopeless"],
    );
    contains_all(
        &fails(&broker, 2, &words("message list orders --where qty<9")),
        &["--state finished"],
    );
    contains_all(
        &fails(&broker, 1, &words("peek orders --finished --where qyt<9")),
        &["invalid-expression", "qty"],
    );

    for which in [format!("--id {id}"), "--seq 0".to_owned()] {
        let shown = run(&broker, &format!("message show orders {which}"));
        contains_all(
            &shown,
            &[
                r#""id":"a""#,
                "acknowledged by test in attempt 2",
                r#"result: {"sku":"inv-1"}"#,
                "tax is down",
            ],
        );
    }

    assert_eq!(
        json(&broker, "message show orders --seq 2")[0]["records"][0]["outcome"],
        "dead-lettered"
    );
    contains_all(
        &run(&broker, &format!("explain orders --id {id}")),
        &["acknowledged", "next: nothing to do"],
    );
}

#[test]
fn an_omitted_payload_is_not_shown_as_empty() {
    let (broker, mut worker) = shop();
    let id = bill(&broker, &mut worker, &json!({"id": "big", "note": "x".repeat(20_000)}), &[]);
    contains_all(&run(&broker, "find big"), &["(a payload of "]);
    let found = json(&broker, "find big").remove(0);
    let shown = json(&broker, &format!("message show orders --id {id}")).remove(0);
    assert_eq!(
        (&found["payload_left_out"], found.get("body"), shown.get("body")),
        (&json!(true), None, None)
    );
}

#[test]
fn progress_shows_on_a_message_in_flight() {
    let (broker, mut worker) = shop();
    run(&broker, r#"publish orders {"id":"4711"}"#);
    let progress = wire::Progress {
        lease_id: fetch(&mut worker).lease_id,
        confirm: true,
        percent: 40,
        text: "adding taxes".to_owned(),
    };
    let _: wire::Settled = worker.ask(Opcode::Progress, &progress, Opcode::Settled);
    for line in ["find 4711", "message show orders --seq 0"] {
        contains_all(&run(&broker, line), &["40%: adding taxes"]);
    }

    contains_all(&run(&broker, "message list orders"), &["in-flight 40%"]);
    contains_all(&run(&broker, "explain orders --seq 0"), &["40", "adding taxes"]);
    assert_eq!(
        json(&broker, "message list orders")[0]["progress"],
        json!({"percent": 40, "text": "adding taxes"})
    );
}

#[test]
fn commands_that_erase_records_report_it_and_a_plain_purge_keeps_them() {
    let (broker, mut worker) = shop();
    let records =
        || json(&broker, "queue info orders")[0]["records"]["count"].as_u64().unwrap_or(0);
    bill(&broker, &mut worker, &json!({"id": "a"}), &[]);
    run(&broker, "queue purge orders --yes");
    contains_all(
        &run(&broker, "queue info orders"),
        &["records_since", "keep_finished", "7d", "find_by", "with the result t.Line"],
    );
    run(&broker, "publish orders {} --delay 1h");
    contains_all(
        &fails(&broker, 2, &words("queue purge orders --finished")),
        &["erase all records", "--yes"],
    );
    assert_eq!(
        run(&broker, "queue purge orders --finished --yes"),
        "erased 1 record of queue orders\n"
    );
    assert_eq!((records(), &json(&broker, "queue info orders")[0]["depth"]), (0, &json!(1)));

    for order in ["b", "c"] {
        bill(&broker, &mut worker, &json!({"id": order}), &[]);
    }
    assert!(
        !run(&broker, "queue update orders --keep-finished 1d --keep-finished-bytes 1MiB")
            .contains("erases")
    );

    contains_all(
        &run(&broker, "queue update orders --keep-finished-bytes 1 --dry-run"),
        &["of 2 records", "erases the oldest"],
    );
    contains_all(
        &run(&broker, "queue update orders --keep-finished none --dry-run"),
        &["erases the queue's 2 records"],
    );
    assert_eq!(records(), 2);

    contains_all(
        &run(&broker, "queue update orders --keep-finished none --yes"),
        &["erases the queue's 2 records"],
    );
    until("the records are erased", || records() == 0);
}

#[test]
fn a_contract_with_a_result_is_registered_checked_and_listed() {
    let broker = Broker::start(&[]);
    let file = data("order.proto");
    let with = |verb, flags: &[&'static str]| {
        [&["contract", verb, "jobs", "-p", file.as_str(), "-m", "t.Order"], flags].concat()
    };
    contains_all(
        &run_ok(&broker, &with("register", &["--result", "t.Line"])),
        &["version 1", "--keep-finished"],
    );
    contains_all(&run_ok(&broker, &with("check", &["--result", "t.Line"])), &["which is known"]);
    contains_all(&stdout(&broker.run(&with("check", &[]))), &["result-type-removed"]);
    contains_all(
        &fails(&broker, 1, &with("register", &["--result", "t.Lime"])),
        &["no message `t.Lime`"],
    );
    fails(&broker, 2, &with("register", &["--result", "t.Line", "--reply", "t.Line"]));
    contains_all(&run(&broker, "contract list"), &["t.Line (result)"]);
    assert_eq!(json(&broker, "contract list")[0]["result_type"], "t.Line");
}

#[test]
fn find_notes_that_it_searched_a_field_instead_of_the_ordering_key() {
    let (broker, _) = shop();
    run(&broker, r#"publish orders {"id":"4711"} --key chen"#);
    let searched = [
        "by the field `id`",
        "by ordering key only where that field is empty",
        "qwer-q explain orders --key KEY",
    ];

    let error = fails(&broker, 1, &words("find chen"));
    contains_all(&error, &[&["nothing in queue orders matches `chen`"], &searched[..]].concat());
    contains_all(
        &ask(broker.http, "GET", "/api/v1/find?value=chen", &[], b"").ok()["notes"].to_string(),
        &searched,
    );
}
