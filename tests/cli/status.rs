//! `qwer-q status`, and the next step of `explain`. The thresholds are tested in
//! `broker/core/tests/rules/symptoms.rs`.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use qwerq_proto::{Opcode, wire};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout, words};
use crate::support::http::ask;
use crate::support::patience::{TimeoutReader, until};
use crate::support::raw::Raw;
use crate::support::signal::signal;

/// Text that, unescaped, would run a shell command, control a terminal and add a line.
const HOSTILE: &str = "it's $(exit 7) `exit 7`; \"\u{1b}[2J\nnext: forged";

fn problems(broker: &Broker) -> Vec<Value> {
    json_lines(broker, &["status", "--json"])[0]["troubles"].as_array().expect("a list").clone()
}

fn kinds(broker: &Broker) -> Vec<String> {
    problems(broker)
        .iter()
        .map(|problem| format!("{} {}", text(&problem["queue"]), text(&problem["kind"])))
        .collect()
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

/// Runs a command line in a shell, and asserts that it succeeds. Without `broker`, the line itself
/// must name the broker.
#[track_caller]
fn run_in_shell(broker: Option<&Broker>, line: &str) {
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", line])
        .env("PATH", Path::new(binary()).parent().expect("a folder"))
        .env_remove("QWERQ_BROKER");
    if let Some(broker) = broker {
        broker.configure_client(&mut shell);
    }
    let output = shell.finish();
    assert!(output.status.success(), "{line}: {}", stderr(&output));
}

fn next_step(broker: &Broker, args: &[&str]) -> String {
    let said = run_ok(broker, &[&["explain"], args].concat());
    said.lines()
        .last()
        .and_then(|line| line.strip_prefix("next: "))
        .unwrap_or_else(|| panic!("no next step: {said}"))
        .to_owned()
}

fn connect_named(broker: &Broker, client: &str) -> Raw {
    let mut raw = Raw::connect(broker.address);
    let hello = wire::Hello {
        min_protocol: 1,
        max_protocol: 1,
        client_name: client.to_owned(),
        ..wire::Hello::default()
    };
    let _: wire::HelloAck = raw.ask(Opcode::Hello, &hello, Opcode::HelloAck);
    raw
}

#[test]
fn each_problem_of_the_demo_has_a_queue_an_age_a_cause_and_a_remedy() {
    let demo = Broker::demo(&[]);
    let found = problems(&demo);
    let printed = run_ok(&demo, &["status"]);
    let of_rest = ask(demo.http, "GET", "/api/v1/status", &[], b"").ok();
    for (queue, kind, minutes, cause, remedy) in [
        (
            "payments",
            "refused",
            11,
            &["old-till", "amount_cents"][..],
            "qwer-q queue refusals payments",
        ),
        (
            "stock",
            "stuck-keys",
            19,
            &["sku-9017", "messages are blocked behind it", "warehouse HAM has no bin"],
            "qwer-q message reject stock",
        ),
        (
            "invoices",
            "handler-hangs",
            9,
            &["pdf-0 at 127.0.0.1:", "keeps extending its lease"],
            "qwer-q message retry invoices",
        ),
        (
            "newsletter",
            "no-consumer",
            16,
            &["The last consumer was campaigns-0"],
            "qwer-q peek newsletter",
        ),
        (
            "mails",
            "behind",
            9,
            &["min, which grows by", "mailer-0 takes", "one at a time"],
            "qwer-q explain mails",
        ),
        (
            "refunds",
            "dead-letters",
            10,
            &["partner answered 502"],
            "qwer-q dlq list refunds --by-error",
        ),
    ] {
        for found in [&found, of_rest["troubles"].as_array().expect("a list")] {
            let [problem] =
                found.iter().filter(|problem| problem["queue"] == queue).collect::<Vec<_>>()[..]
            else {
                panic!("{queue} has one problem: {printed}")
            };
            assert_eq!(problem["kind"], kind, "{printed}");
            assert!(
                problem["age_ms"].as_u64().expect("an age") >= minutes * 60_000
                    && problem["since"].is_string(),
                "{problem}"
            );
            contains_all(text(&problem["text"]), &[&[queue, " min"], cause].concat());
            assert!(text(&problem["remedies"][0]["command"]).starts_with(remedy), "{problem}");
        }
        contains_all(&printed, &[&[&*format!("next: {remedy}")], cause].concat());
        if kind != "dead-letters" {
            let explained = &json_lines(&demo, &["explain", queue, "--json"])[0];
            contains_all(text(&explained["text"]), cause);
            assert!(
                explained["details"]["trouble"] == kind && explained["cause"] != "idle",
                "{explained}"
            );
            assert_eq!(next_step(&demo, &[queue]), text(&explained["next"]["command"]));
        }
    }

    assert_eq!(found.len(), 6, "{printed}");
    assert!(
        found.is_sorted_by_key(|problem| text(&problem["severity"])),
        "bad stands before warn: {printed}"
    );
    assert_eq!(demo.run(&["status", "--check"]).status.code(), Some(4));
    assert!(
        run_ok(&demo, &["status", "orders", "--check"]).starts_with("No problems in orders.\n")
    );

    contains_all(&run_ok(&demo, &words("explain orders")), &["\n  backlog: ", "\n  retrying: "]);
    contains_all(
        &run_ok(&demo, &words("status -n 2")),
        &["6 problems: ", "4 more problems are not shown"],
    );

    let consumer =
        &ask(demo.http, "GET", "/api/v1/consumers?queue=mails", &[], b"").ok()["consumers"][0];
    let times = [&consumer["settlement_ms"], &consumer["handler_ms"]]
        .map(|ms| ms.as_u64().expect("a time"));
    assert!(times.iter().all(|ms| *ms >= 1_000), "{consumer}");

    let settled = |part| {
        demo.metric(&format!(
            "qwerq_group_settlement_seconds_{part}{{queue=\"mails\",group=\"mailer\"}}"
        ))
    };
    assert!(settled("count") > 800.0 && settled("sum") > settled("count"));

    // The first remedy that acts on a message resolves the problem, so the other remedies that act
    // on it no longer apply.
    for problem in &found {
        let remedies = problem["remedies"].as_array().expect("a list").iter();
        let acts = |remedy: &&Value| {
            ["message-retry", "message-reject", "message-drop"].contains(&text(&remedy["action"]))
        };
        for remedy in
            remedies.clone().filter(|remedy| !acts(remedy)).chain(remedies.clone().find(acts))
        {
            run_in_shell(Some(&demo), text(&remedy["command"]));
        }
    }

    let ended = ["stock stuck-keys", "invoices handler-hangs", "refunds dead-letters"];
    until("three problems have ended", || {
        !kinds(&demo).iter().any(|kind| ended.contains(&kind.as_str()))
    });
}

#[test]
fn a_healthy_broker_reports_no_problems_and_an_unknown_queue_is_an_error() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders"));
    run_ok(&broker, &words("group create billing -q orders"));
    let said = run_ok(&broker, &["status", "--check"]);
    let [first, second] = said.lines().collect::<Vec<_>>()[..] else { panic!("two lines: {said}") };
    assert_eq!(first, "No problems: 1 queue healthy.");

    contains_all(
        second,
        &["disk: ", " free; cluster: none; certificate: none; last backup: never"],
    );
    assert_eq!(next_step(&broker, &["orders"]), "nothing to do");

    contains_all(
        &fails(&broker, 1, &words("status -q ordres --check")),
        &["queue-not-found", "orders"],
    );

    let folder = tempfile::tempdir().expect("a temporary directory");
    run_ok(&broker, &["backup", "--to", folder.path().join("backup").to_str().expect("UTF-8")]);
    until("the backup is known", || run_ok(&broker, &["status"]).contains(" ago; "));
}

#[test]
fn delayed_messages_without_a_consumer_are_not_a_problem() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish reminders {} --delay 1h"));
    run_ok(&broker, &["status", "--check"]);
    run_ok(&broker, &words("publish reminders {}"));
    contains_all(
        &run_ok(&broker, &["status"]),
        &["reminders has no consumer group: 1 message is waiting for "],
    );
}

#[test]
fn a_remedy_prints_the_contract_command_and_keeps_its_schema_action() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish reminders {}"));

    let remedy = &problems(&broker)[0]["remedies"][1];
    assert_eq!(remedy["command"], "qwer-q contract clients reminders");
    assert_eq!(remedy["action"], "schema-clients");
}

#[test]
fn a_dead_letter_queue_shows_the_problems_of_its_source() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish orders {}"));
    run_ok(&broker, &words("consume orders -n 1 --reject broken"));
    let status = broker.run(&words("status orders.dlq --check"));
    assert_eq!(status.status.code(), Some(4));
    contains_all(&stdout(&status), &["orders has 1 dead letter"]);
}

#[test]
fn a_token_sees_only_the_problems_of_its_queues() {
    let broker = Broker::protected(&[]);
    for queue in ["orders", "secret"] {
        run_ok(&broker, &["publish", queue, "{}"]);
    }
    broker.limit(&["--look", "orders"]);
    let status = &json_lines(&broker, &["status", "--json"])[0];
    assert_eq!(
        (&status["total"], &status["queues"], kinds(&broker)),
        (&json!(1), &json!(1), vec!["orders never-consumed".to_owned()])
    );
    assert!(status["certificate_until"].is_string(), "{status}");
    contains_all(&fails(&broker, 1, &words("status secret --check")), &["forbidden"]);
    broker.limit(&["--consume", "orders"]);
    contains_all(&stderr(&broker.run(&["status", "--check"])), &["no queue was checked", "`look`"]);
}

#[test]
fn each_remedy_unblocks_a_key_despite_shell_characters_in_names_and_errors() {
    let broker = Broker::start(&[]);
    for (at, queue) in ["rejected", "retried", "dropped"].into_iter().enumerate() {
        for _ in 0..3 {
            run_ok(&broker, &["publish", queue, "{}", "--key", HOSTILE]);
        }
        let mut worker = connect_named(&broker, HOSTILE);
        worker.consume(queue, "workers", 1);
        let first = worker.take_one();
        worker.settle(
            Opcode::Nack,
            &first,
            wire::Settle {
                reason: HOSTILE.to_owned(),
                delay_ms: Some(3_600_000),
                ..wire::Settle::default()
            },
        );
        let problem = json_lines(&broker, &["status", queue, "--json"])[0]["troubles"][0].clone();
        let details = json!({"key": HOSTILE, "error": HOSTILE, "client": HOSTILE, "behind": "2", "keys": "1", "seq": "0"});
        assert_eq!((&problem["kind"], &problem["details"]), (&json!("stuck-keys"), &details));
        assert_eq!(
            next_step(&broker, &[queue, "--key", HOSTILE]),
            text(&problem["remedies"][0]["command"])
        );

        // The address is a flag here, so the suggested commands need it too.
        let said = stdout(
            &Command::new(binary())
                .args(["status", queue, "-b", &broker.broker()])
                .env_remove("QWERQ_BROKER")
                .finish(),
        );
        assert!(said.contains("forged") && !said.contains('\u{1b}'), "{said:?}");

        let commands = said.lines().filter_map(|line| {
            line.trim_start().strip_prefix("next: ").or(line.trim_start().strip_prefix("or: "))
        });
        let commands: Vec<_> = commands.collect();
        assert_eq!(commands.len(), 3, "{said}");

        // Without a terminal, nobody can confirm a drop.
        let confirmation = if queue == "dropped" { " --yes" } else { "" };
        run_in_shell(None, &format!("{}{confirmation}", commands[at]));
        assert_eq!(worker.take_one().seq, u64::from(queue != "retried"));
        assert!(!kinds(&broker).contains(&format!("{queue} stuck-keys")));
    }
}

#[test]
fn the_suggested_command_for_a_paused_lane_runs_with_any_lane_name() {
    let broker = Broker::start(&[]);
    let lanes = [
        ("acme", true),
        ("it's $(exit 7) *", true),
        ("", true),
        ("--help", false),
        ("a\u{202e}b", false),
    ];
    for (at, (lane, can_be_typed)) in lanes.into_iter().enumerate() {
        let queue = &format!("mails{at}");
        let item = wire::PublishItem { lane: lane.to_owned(), ..wire::PublishItem::default() };
        let results = Raw::hello(broker.address).publish(&wire::Publish {
            queue: queue.clone(),
            items: vec![item],
            ..wire::Publish::default()
        });
        assert_eq!(results[0].error, None);
        run_ok(&broker, &["group", "create", "senders", "-q", queue]);
        run_ok(&broker, &["lane", "pause", "-q", queue, "--", lane]);
        let next = next_step(&broker, &[queue]);
        run_in_shell(Some(&broker), &next);
        let is_resumed =
            json_lines(&broker, &["explain", queue, "--json"])[0]["cause"] == "no-consumer";
        assert_eq!(is_resumed, can_be_typed, "{next}");
    }
}

#[test]
fn the_suggested_command_doubles_the_reached_limit() {
    let broker = Broker::start(&[]);
    for (queue, limit, doubled) in
        [("few", "--max-in-flight 1", "--max-in-flight 2"), ("seldom", "--rate 1/m", "--rate 2/m")]
    {
        run_ok(&broker, &words(&format!("queue create {queue} {limit}")));
        let mut worker = Raw::hello(broker.address);
        worker.publish_payloads(queue, &[b"1", b"2"]);
        worker.consume(queue, "crm", 9);
        worker.take_one();
        let next = next_step(&broker, &[queue]);
        assert_eq!(next, format!("qwer-q group update crm -q {queue} {doubled}"));
        run_in_shell(Some(&broker), &next);
    }
}

#[test]
fn pauses_are_listed_after_serious_problems_and_each_remedy_works() {
    let broker = Broker::start(&[]);
    for line in [
        "queue create asleep",
        "queue pause asleep",
        "queue create half",
        "group create crm -q half",
        "group pause crm -q half",
    ] {
        run_ok(&broker, &words(line));
    }

    run_ok(&broker, &words("queue create tight --max-messages 2"));
    let mut worker = Raw::hello(broker.address);
    worker.publish_payloads("tight", &[b"1", b"2"]);
    worker.consume("tight", "crm", 9);
    assert_eq!(kinds(&broker), ["tight near-full", "asleep paused", "half paused"]);
    for problem in problems(&broker) {
        run_in_shell(Some(&broker), text(&problem["remedies"][0]["command"]));
    }
    run_ok(&broker, &["status", "--check"]);
}

#[test]
fn publishing_to_a_missing_queue_or_contract_is_a_problem_until_it_exists() {
    let broker = Broker::start(&["--auto-create", "false"]);
    let folder = tempfile::tempdir().expect("a temporary directory");
    let file = folder.path().join("shop.proto");
    std::fs::write(&file, "syntax = \"proto3\";\nmessage Order { string id = 1; }\n")
        .expect("writable");
    let mut shop = connect_named(&broker, "shop-1");
    let publish = wire::Publish {
        queue: "orders".to_owned(),
        items: vec![wire::PublishItem::default()],
        contract: vec![7; 32].into(),
        ..Default::default()
    };
    shop.publish(&publish);
    let missing = problems(&broker).remove(0);
    contains_all(
        text(&missing["text"]),
        &["orders does not exist, and has refused 1 message from shop-1"],
    );
    let remedies = missing["remedies"].as_array().expect("a list");
    let commands: Vec<_> = remedies.iter().map(|remedy| text(&remedy["command"])).collect();
    assert_eq!(commands, ["qwer-q queue refusals orders", "qwer-q apply"]);

    // Only an untyped publisher is content with a bare queue.
    shop.publish(&wire::Publish { contract: Vec::new().into(), ..publish.clone() });
    for remedy in problems(&broker)[0]["remedies"].as_array().expect("a list") {
        run_in_shell(Some(&broker), text(&remedy["command"]));
    }
    run_ok(&broker, &["status", "--check"]);

    run_ok(&broker, &words("group create billing -q orders"));
    shop.publish(&publish);
    run_ok(&broker, &words("consume orders -g billing -n 1"));
    assert_eq!(kinds(&broker), ["orders unregistered-contract"]);
    contains_all(
        &run_ok(&broker, &["explain", "orders"]),
        &["shop-1", "its contract is not registered"],
    );
    run_ok(
        &broker,
        &["schema", "register", "orders", "-p", file.to_str().expect("UTF-8"), "-m", "Order"],
    );
    run_ok(&broker, &["status", "--check"]);
    shop.publish(&publish);
    assert_eq!(kinds(&broker), ["orders unregistered-contract"], "that was another contract");
}

#[test]
fn status_watch_prints_changes_and_survives_a_broker_kill() {
    let mut broker = Broker::start(&[]);
    let mut watch = broker
        .command(&words("status --watch --json"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it starts");
    let mut lines = BufReader::new(TimeoutReader::new(
        "status is printed",
        watch.stdout.take().expect("it is piped"),
    ))
    .lines();
    let mut total = || {
        serde_json::from_str::<Value>(&lines.next().expect("a line").expect("text")).expect("JSON")
            ["total"]
            .clone()
    };
    assert_eq!(total(), 0);

    run_ok(&broker, &words("publish orders {}"));
    until("the problem is shown", || total() == 1);
    broker.kill();
    let mut errors = BufReader::new(TimeoutReader::new(
        "the loss is reported",
        watch.stderr.take().expect("it is piped"),
    ))
    .lines();
    assert!(errors.next().expect("a line").expect("text").starts_with("error: "));
    signal(&watch, Signal::INT);
    assert!(watch.finish().status.success());
}

/// `QWERQ_HEALTHY_SECONDS=600` runs it for ten minutes. `broker/core/tests/rules/symptoms.rs` has
/// the same with time as an argument.
#[test]
fn healthy_traffic_with_bursts_and_a_rolling_restart_shows_no_problem() {
    let seconds = std::env::var("QWERQ_HEALTHY_SECONDS")
        .map_or(3, |seconds| seconds.parse().expect("a number of seconds"));
    let broker = Broker::start(&[]);
    let length = Duration::from_secs(seconds);
    let start = |queue| -> Child {
        broker
            .command(&["consume", queue, "-g", "workers"])
            .stdout(Stdio::null())
            .spawn()
            .expect("it starts")
    };
    let stop = |mut worker: Child| {
        signal(&worker, Signal::TERM);
        assert!(worker.finish().status.success());
    };

    // `mails` has one worker, so nobody consumes it while that one restarts.
    let queues = ["orders", "orders", "mails"];
    let mut workers = queues.map(|queue| Some(start(queue)));
    until("the workers consume", || {
        ask(broker.http, "GET", "/api/v1/consumers", &[], b"").ok()["consumers"][2].is_object()
    });
    let mut shop = Raw::hello(broker.address);
    let began = Instant::now();
    for round in (0..).take_while(|round| *round < 12 || began.elapsed() < length) {
        let restarted = round / 4 % workers.len();
        match round % 4 {
            0 => {
                if let Some(worker) = workers[restarted].take() {
                    stop(worker);
                }
            }
            2 => workers[restarted] = Some(start(queues[restarted])),
            _ => {}
        }

        for queue in ["orders", "mails"] {
            let item = |n| wire::PublishItem {
                ordering_key: format!("k{}", n % 50),
                ..wire::PublishItem::default()
            };
            let items = (0..if round % 8 == 1 { 1_000 } else { 10 }).map(item).collect();
            assert!(
                shop.publish(&wire::Publish {
                    queue: queue.to_owned(),
                    items,
                    ..wire::Publish::default()
                })[0]
                    .error
                    .is_none()
            );
        }

        let status = broker.run(&["status", "--check"]);
        assert!(status.status.success(), "round {round}: {}", stdout(&status));
        // Paces the traffic.
        std::thread::sleep((length / 30).min(Duration::from_secs(2)));
    }
    workers.into_iter().flatten().for_each(stop);
}
