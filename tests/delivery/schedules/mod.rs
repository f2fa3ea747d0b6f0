//! Schedules through the command line. `clock.rs` has the cases for which days must pass.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod clock;

use std::fs;

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stderr, stdout};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

/// The arguments of a command about the schedule `tick` of the queue `jobs`.
fn tick<'a>(verb: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
    [&["schedule", verb, "tick", "-q", "jobs"], flags].concat()
}

fn info(broker: &Broker) -> Value {
    json_lines(broker, &tick("info", &["--json"])).remove(0)
}

fn stored(broker: &Broker) -> Vec<wire::Delivered> {
    Raw::hello(broker.address).stored("jobs")
}

fn scheduled_for(message: &wire::Delivered) -> u64 {
    qwerq_broker::timestamp::parse_ms(
        header(message, "qwerq-scheduled-for").expect("it has its time"),
    )
    .expect("a time")
}

#[test]
fn an_interval_schedule_publishes_each_run_with_its_message_options() {
    let broker = Broker::start(&[]);
    let options = ["--body", "ping", "-H", "source=timer", "--lane", "acme", "--priority", "7"];
    run_ok(
        &broker,
        &tick("create", &[&["--every", "1s", "--missed", "all"], &options[..]].concat()),
    );
    until("three times have come", || stored(&broker).len() >= 3);
    run_ok(&broker, &tick("delete", &[]));
    let messages = stored(&broker);
    for (number, message) in (0..).zip(&messages) {
        assert_eq!(
            scheduled_for(message),
            scheduled_for(&messages[0]) + number * 1_000,
            "it does not drift"
        );
        assert!(message.published_at_ms >= scheduled_for(message), "it is not early");
        let options = (
            &message.payload[..],
            header(message, "source"),
            &*message.ordering_key,
            &*message.lane,
            message.priority,
        );
        assert_eq!(options, (&b"ping"[..], Some("timer"), "tick", "acme", Some(7)));
    }

    assert_eq!(
        broker.metric("qwerq_schedule_runs_total{queue=\"jobs\"}").to_string(),
        messages.len().to_string()
    );
    contains_all(
        &fails(&broker, 1, &tick("info", &[])),
        &["schedule-not-found", "qwer-q schedule list -q jobs"],
    );
}

#[test]
fn creating_the_same_schedule_again_changes_nothing_and_an_update_keeps_the_rest() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &tick("create", &["--every", "7d", "--body", "hunter2", "-H", "a=1", "-H", "b=2"]),
    );
    let first = info(&broker);
    run_ok(
        &broker,
        &tick(
            "create",
            &["--every", "168h", "--tz", "utc", "--body", "hunter2", "-H", "b=2", "-H", "a=1"],
        ),
    );
    assert_eq!(info(&broker), first, "a deployment does not move the times");

    let refusal = fails(&broker, 1, &tick("create", &["--every", "7d", "--body", "hunter3"]));
    contains_all(
        &refusal,
        &["schedule-exists", "payload, headers", "qwer-q schedule update tick -q jobs"],
    );

    run_ok(&broker, &tick("update", &["--body", "hunter3", "--key", ""]));
    let updated = info(&broker);
    assert_eq!(updated["next"], first["next"]);
    let message = &updated["message"];
    assert_eq!(
        json!([message["payload_text"], message["headers"], message["ordering_key"]]),
        json!(["hunter3", {"a": "1", "b": "2"}, null])
    );

    run_ok(
        &broker,
        &tick("update", &["--cron", " 0  3 29 feb *", "--tz", "europe/berlin", "--no-headers"]),
    );
    let updated = info(&broker);
    let changed =
        json!([updated["cron"], updated["every_ms"], updated["tz"], updated["message"]["headers"]]);
    assert_eq!(changed, json!(["0 3 29 feb *", null, "Europe/Berlin", {}]));
    assert_eq!(run_ok(&broker, &tick("info", &[])).matches("-02-29T03:00:00+01:00").count(), 5);

    run_ok(&broker, &tick("pause", &[]));
    contains_all(
        &run_ok(&broker, &tick("update", &[])),
        &["no next time until `qwer-q schedule resume tick -q jobs`"],
    );
    contains_all(&fails(&broker, 2, &["queue", "delete", "jobs"]), &["schedules"]);
    for verb in ["pause", "run", "resume", "delete"] {
        run_ok(&broker, &tick(verb, &[]));
    }

    let trail = json_lines(&broker, &["audit", "--json"]);
    let changes = trail
        .iter()
        .rev()
        .filter(|record| record["subject"] == "tick")
        .map(|record| record["action"].to_string());
    let expected = ["create", "update", "update", "pause", "run", "resume", "delete"]
        .map(|verb| format!("\"schedule.{verb}\""));
    assert_eq!(changes.collect::<Vec<_>>(), expected);
    assert!(!json!(trail).to_string().contains("hunter"), "the trail has no body");
}

#[test]
fn a_wrong_schedule_is_refused_with_the_reason_and_creates_no_queue() {
    let broker = Broker::start(&[]);
    for (flags, says) in [
        (&["--cron", "0 0 31 2 *"][..], "never comes"),
        (&["--cron", "0 0 3 * * *"], "6 fields"),
        (&["--cron", "@reboot"], "`@reboot` is not supported"),
        (&["--cron", "@daily", "--tz", "Europe/Berln"], "did you mean Europe/Berlin?"),
        (&["--every", "999ms"], "at least 1s"),
        (&["--every", "1h", "-H", "qwerq-missed=3"], "invalid-header"),
    ] {
        contains_all(
            &fails(&broker, 1, &tick("create", &[flags, &["--body", "{}"]].concat())),
            &[says],
        );
    }

    contains_all(&fails(&broker, 2, &tick("create", &["--body", "{}"])), &["--cron", "--every"]);
    contains_all(&fails(&broker, 2, &tick("create", &["--every", "1h"])), &["--body"]);
    contains_all(
        &fails(
            &broker,
            1,
            &["schedule", "create", "tick", "-q", "jobs.dlq", "--every", "1h", "--body", ""],
        ),
        &["reserved-queue"],
    );
    assert_eq!(run_ok(&broker, &["queue", "list", "--json"]), "");

    run_ok(&broker, &["queue", "create", "jobs", "--mode", "stream", "--max-message-bytes", "100"]);
    contains_all(
        &fails(&broker, 1, &tick("create", &["--every", "1h", "--body", "", "--priority", "9"])),
        &["wrong-mode"],
    );
    contains_all(
        &fails(&broker, 1, &tick("create", &["--every", "1h", "--body", &"x".repeat(90)])),
        &["message-too-large"],
    );
}

#[test]
fn an_ambiguous_cron_expression_gets_a_warning_with_the_alternative() {
    let broker = Broker::start(&[]);
    let created = broker.run(&tick("create", &["--cron", "0 9 */1 * MON", "--body", "{}"]));
    assert!(created.status.success());
    contains_all(&stderr(&created), &["warning", "Debian", "`0 9 */1 * +MON`"]);
    contains_all(&run_ok(&broker, &tick("info", &[])), &["`0 9 */1 * +MON`"]);
    for (days, is_warned) in [
        ("*/2 * MON-FRI", true),
        ("1 * */2", true),
        ("*/2 * */3", true),
        ("*/1 * +MON", false),
        ("1 * +*/2", false),
        ("*,1 * MON", false),
        ("1,* * MON", true),
        ("*/2 * *", false),
        ("* * */2", false),
        ("? * */2", false),
        ("*/1 * */1", false),
        ("1-31/2 * MON", false),
        ("13 * FRI", false),
    ] {
        let updated = broker.run(&tick("update", &["--cron", &format!("0 9 {days}")]));
        assert!(updated.status.success(), "{updated:?}");
        assert_eq!(
            [stderr(&updated).contains("warning"), info(&broker)["warning"].is_string()],
            [is_warned; 2],
            "{days}"
        );
    }
}

#[test]
fn every_contract_version_must_accept_the_scheduled_message() {
    let broker = Broker::start(&[]);
    let folder = tempfile::tempdir().expect("a folder");
    let [loose, strict] = [("loose", "optional"), ("strict", "required")].map(|(name, label)| {
        let file = folder.path().join(format!("{name}.proto"));
        fs::write(
            &file,
            format!(
                "syntax = \"proto2\"; message Job {{ optional string tenant = 1; \
            {label} int32 size = 2; }}"
            ),
        )
        .expect("writable");
        file.display().to_string()
    });
    let schema = |verb, file: &str, flags: &[&str]| {
        broker.run(&[&["schema", verb, "jobs", "-p", file, "-m", "Job"], flags].concat())
    };
    let is_refused = |output: std::process::Output| {
        contains_all(&(stdout(&output) + &stderr(&output)), &["schedule tick"]);
        assert_eq!(output.status.code(), Some(1));
    };
    run_ok(&broker, &tick("create", &["--every", "7d", "--body", "plain text"]));
    is_refused(schema("register", &loose, &[]));
    run_ok(&broker, &tick("delete", &[]));

    assert!(
        schema("register", &strict, &[]).status.success()
            && schema("register", &loose, &["--force"]).status.success()
    );
    contains_all(
        &fails(&broker, 1, &tick("create", &["--every", "7d", "--body", "{\"tenent\": \"acme\"}"])),
        &["tenent"],
    );
    contains_all(
        &fails(&broker, 1, &tick("create", &["--every", "7d", "--hex", "ff"])),
        &["schema-violation"],
    );
    run_ok(&broker, &tick("create", &["--every", "7d", "--body", "{\"tenant\": \"acme\"}"]));
    assert_eq!(info(&broker)["message"]["body"], json!({"tenant": "acme"}));

    is_refused(schema("check", &strict, &[]));
    is_refused(schema("check", &strict, &["--json"]));
    is_refused(schema("register", &strict, &["--force"]));
    is_refused(broker.run(&["schema", "rollback", "jobs", "--version", "1", "--force"]));

    run_ok(&broker, &["queue", "update", "jobs", "--lane-by", "tenant"]);
    run_ok(&broker, &tick("run", &[]));
    assert!(
        stored(&broker)
            .iter()
            .map(|message| (&*message.lane, message.schema_version))
            .eq([("acme", 2)])
    );
    run_ok(&broker, &tick("update", &["--body", "{\"size\": 1}"]));
    assert!(schema("register", &strict, &["--force"]).status.success());
}

#[test]
fn a_dead_letter_and_its_redrive_keep_the_scheduled_time() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &tick("create", &["--every", "7d", "--body", "ping"]));
    run_ok(&broker, &tick("run", &[]));
    let mut worker = Raw::hello(broker.address);
    worker.consume("jobs", "", 1);
    let first = worker.take_one();
    assert_eq!(header(&first, "qwerq-reason"), None, "clients know a dead letter by this header");
    worker.settle(Opcode::Reject, &first, wire::Settle::default());
    assert_eq!(
        scheduled_for(&Raw::hello(broker.address).dead_letters("jobs")[0]),
        scheduled_for(&first)
    );
    assert!(broker.run(&["dlq", "redrive", "jobs"]).status.success());
    assert_eq!(worker.take_one().headers, first.headers);
}

#[test]
fn schedules_are_listed_across_pages_and_deleted_with_their_queue() {
    let broker = Broker::start(&["--durability", "none"]);
    let mut raw = Raw::hello(broker.address);
    let all: Vec<_> = ["a", "b"]
        .into_iter()
        .flat_map(|queue| (100..310).map(move |name| (queue.to_owned(), name.to_string())))
        .collect();
    for (queue, name) in all.iter().cloned() {
        let set = wire::ScheduleSet {
            queue,
            name,
            every_ms: Some(86_400_000),
            ..wire::ScheduleSet::default()
        };
        let _: wire::ScheduleInfo =
            raw.ask(Opcode::ScheduleCreate, &set, Opcode::ScheduleInfoResponse);
    }

    let listed = |flags: &[&str]| -> Vec<_> {
        let names = |line: Value| {
            serde_json::from_value::<(String, String)>(json!([line["queue"], line["name"]]))
                .expect("names")
        };
        json_lines(&broker, &[&["schedule", "list", "--json"], flags].concat())
            .into_iter()
            .map(names)
            .collect()
    };
    assert_eq!((&listed(&[])[..], &listed(&["b"])[..]), (&all[..], &all[210..]));

    run_ok(&broker, &["queue", "purge", "b", "--yes"]);
    run_ok(&broker, &["queue", "delete", "a", "--yes"]);
    run_ok(&broker, &["queue", "create", "a"]);
    assert_eq!(listed(&[]), all[210..]);
}

#[test]
fn jitter_is_a_stable_delay_per_name_that_leaves_the_scheduled_time_unchanged() {
    let mut broker = Broker::start(&[]);
    let next = |broker: &Broker, name: &str| {
        run_ok(
            broker,
            &[
                "schedule",
                "create",
                name,
                "-q",
                "jobs",
                "--cron",
                "0 9 29 2 *",
                "--jitter",
                "10m",
                "--body",
                "x",
            ],
        );
        let request = wire::ScheduleName {
            queue: "jobs".to_owned(),
            name: name.to_owned(),
            ..Default::default()
        };
        Raw::hello(broker.address)
            .ask::<wire::ScheduleInfo>(Opcode::ScheduleInfo, &request, Opcode::ScheduleInfoResponse)
            .next[0]
            .at_ms
    };
    let delays = |broker: &Broker| {
        ["report-1", "report-2", "report-3"].map(|name| next(broker, name) % 3_600_000)
    };
    let first = delays(&broker);
    assert!(first.iter().all(|delay| *delay < 600_000), "{first:?}");
    assert!(
        first[0].abs_diff(first[1]) > 1_000 && first[1].abs_diff(first[2]) > 1_000,
        "{first:?}"
    );

    broker.kill();
    broker.restart();
    assert_eq!(delays(&broker), first);

    contains_all(
        &fails(
            &broker,
            1,
            &tick("create", &["--cron", "0,5 9 * * *", "--jitter", "6m", "--body", "x"]),
        ),
        &["at most 5m"],
    );
    run_ok(
        &broker,
        &tick("create", &["--every", "1s", "--jitter", "1s", "--missed", "all", "--body", "x"]),
    );
    let delay = qwerq_core::schedule::Jitter::new(1_000, "jobs", "tick").delay_ms;
    until("two times have come", || stored(&broker).len() >= 2);
    let messages = stored(&broker);
    assert_eq!(scheduled_for(&messages[1]), scheduled_for(&messages[0]) + 1_000);
    assert!(
        delay > 100
            && messages
                .iter()
                .all(|message| message.published_at_ms >= scheduled_for(message) + delay),
        "{delay}"
    );
    run_ok(&broker, &tick("update", &["--jitter", "0s"]));
    assert_eq!(info(&broker)["jitter_ms"], 0);
}

#[test]
fn a_schedule_from_code_is_upserted_and_stays_marked_as_from_code() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let mut upsert = |ttl_ms| -> wire::ScheduleInfo {
        let set = wire::ScheduleSet {
            queue: "jobs".to_owned(),
            name: "tick".to_owned(),
            every_ms: Some(3_600_000),
            ttl_ms,
            from_code: true,
            ..wire::ScheduleSet::default()
        };
        raw.ask(Opcode::ScheduleCreate, &set, Opcode::ScheduleInfoResponse)
    };
    let first = upsert(Some(5_000));
    assert_eq!(upsert(Some(9_000)).next, first.next);
    run_ok(&broker, &tick("pause", &[]));
    assert!(upsert(None).paused);

    run_ok(&broker, &tick("update", &["--every", "2h"]));
    broker.kill();
    broker.restart();
    let name = wire::ScheduleName {
        queue: "jobs".to_owned(),
        name: "tick".to_owned(),
        ..Default::default()
    };
    let stored: wire::ScheduleInfo =
        Raw::hello(broker.address).ask(Opcode::ScheduleInfo, &name, Opcode::ScheduleInfoResponse);
    assert_eq!((stored.from_code, stored.message.unwrap().ttl_ms), (true, None));
}
