//! Routers and merged alerts in the dashboard and in `qwer-q status`.

use std::fs;

use qwerq_proto::wire;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::browser;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr, stdout, words};
use crate::support::handlers::handler;
use crate::support::http::ask;
use crate::support::memory::own_bytes;
use crate::support::patience::until;
use crate::support::raw::Raw;

const CONFIG: &str = r#"[[queue]]
jobs = "Photos"
keep_finished = "1d"
visibility_timeout = "1h"
"#;

/// Starts a broker with the job types `photos.job0` and so on, each with one waiting job.
fn with_router(jobs: usize) -> Broker {
    let broker = Broker::start(&["--durability", "none"]);
    apply_router(&broker, jobs);
    for job in 0..jobs {
        post(&broker, job, "messages", &json!({"body": {}}));
    }
    broker
}

pub(crate) fn apply_router(broker: &Broker, jobs: usize) {
    let rpcs: String = (0..jobs).map(|n| format!("rpc Job{n}(Photo) returns (Photo);")).collect();
    apply(broker, &format!("message Photo {{}} service Photos {{ {rpcs} }}"));
}

/// Applies the router `Photos` of these definitions.
fn apply(broker: &Broker, definitions: &str) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = format!("syntax = \"proto3\"; {definitions}");
    fs::write(folder.path().join("photos.proto"), proto).expect("a writable folder");
    fs::write(folder.path().join("qwerq.toml"), CONFIG).expect("a writable folder");

    let applied = broker.command(&["apply", "--force", "*"]).current_dir(folder.path()).finish();
    assert!(applied.status.success(), "{applied:?}");
}

/// Returns the text between each `start` and the next `end`.
fn between<'a>(page: &'a str, start: &str, end: &str) -> Vec<&'a str> {
    page.split(start).skip(1).filter_map(|rest| Some(rest.split_once(end)?.0)).collect()
}

fn post(broker: &Broker, job: usize, route: &str, body: &Value) -> Value {
    let path = format!("/api/v1/queues/photos.job{job}/{route}");
    let headers = [("content-type", "application/json")];
    ask(broker.http, "POST", &path, &headers, body.to_string().as_bytes()).ok()
}

#[test]
fn json_for_all_job_types_of_a_router_needs_the_types_of_its_file_only_once() {
    const JOBS: usize = 60;
    let broker = Broker::start(&["--durability", "none"]);
    let mut rpcs = String::new();
    let mut messages = String::new();
    for job in 0..JOBS {
        let fields: Vec<_> = (1..=20).map(|n| format!("string f{job}x{n} = {n};")).collect();
        rpcs.push_str(&format!("rpc Job{job}(Photo{job}) returns (Photo{job});"));
        messages.push_str(&format!("message Photo{job} {{ {} }}", fields.concat()));
    }
    apply(&broker, &format!("{messages} service Photos {{ {rpcs} }}"));
    let body = |job: usize| json!({ format!("f{job}x20"): "cat.jpg" });

    // The types of this file take about 2 MiB.
    let before = own_bytes(&broker);
    for job in 0..JOBS {
        post(&broker, job, "messages", &json!({ "body": body(job) }));
        assert_eq!(post(&broker, job, "fetch", &json!({}))["messages"][0]["body"], body(job));
    }
    let grown = own_bytes(&broker).saturating_sub(before);
    assert!(grown < 25 << 20, "{grown} bytes for {JOBS} job types");
}

#[test]
fn status_merges_problems_with_one_cause_before_it_applies_the_limit() {
    let broker = with_router(9);
    run_ok(&broker, &["publish", "photos.unrelated", "{}"]);
    for (job, error) in ["disk full", "disk full", "not an image"].into_iter().enumerate() {
        let lease = &post(&broker, job, "fetch", &json!({}))["messages"][0]["lease_id"];
        post(&broker, job, "reject", &json!({"lease_ids": [lease], "reason": error}));
    }

    contains_all(
        &run_ok(&broker, &["status", "--count", "4"]),
        &[
            "4 problems: ",
            "6 job types of photos have no consumer group: 6 messages are waiting.",
            "2 job types of photos have 2 dead letters",
            "in: photos.job0, photos.job1\n",
            "not an image",
            "photos.unrelated has no consumer group",
        ],
    );
    contains_all(&run_ok(&broker, &["status", "photos"]), &["3 problems in photos."]);
    contains_all(&run_ok(&broker, &["status", "photos", "--expand"]), &["9 problems in photos."]);
    assert_eq!(json_lines(&broker, &["status", "--json"])[0]["total"], 10);
    assert_eq!(ask(broker.http, "GET", "/api/v1/status", &[], b"").ok()["total"], 10);
}

#[test]
fn a_token_sees_only_its_job_types_and_cannot_pause_them() {
    let broker = with_router(3);
    let admin = run_ok(&broker, &["token", "create", "root", "--admin", "--yes"]);
    let rights = ["--look", "photos.job0", "--look", "photos.job1", "--auth-token", admin.trim()];
    let token = run_ok(&broker, &[&["token", "create", "viewer"], &rights[..]].concat());

    let status = stdout(&broker.run(&["status", "photos", "--auth-token", token.trim()]));
    let bearer = format!("Bearer {}", token.trim());
    let page = ask(broker.http, "GET", "/", &[("authorization", &bearer)], b"");
    for shown in [&status, page.text()] {
        assert!(shown.contains("2 job types"), "{shown}");
        assert!(!shown.contains("photos.job2") && !shown.contains("Pause all"), "{shown}");
    }
}

#[test]
fn dead_and_finished_jobs_of_all_types_are_listed_once_across_pages() {
    let broker = with_router(3);
    let mut errors = Vec::new();
    for round in 0..60 {
        let job = round % 3;
        let error = format!("error-{round:02}");
        post(&broker, job, "messages", &json!({"body": {}}));
        let lease = &post(&broker, job, "fetch", &json!({"max": 1}))["messages"][0]["lease_id"];
        post(&broker, job, "reject", &json!({"lease_ids": [lease], "reason": error}));
        errors.push(format!("{round:02}"));
    }

    for state in ["dead", "finished"] {
        let first = format!("/jobs?router=photos&state={state}");
        let (_, page) = broker.get(&first);
        let cursor = between(&page, "after=", "\"")[0];
        let (_, last) = broker.get(&format!("{first}&after={cursor}"));
        assert!(!last.contains("after="), "{last}");

        let both = format!("{page}{last}");
        let mut listed: Vec<&str> =
            between(&both, "error-", "<").into_iter().map(|text| &text[..2]).collect();
        listed.sort_unstable();
        assert_eq!(listed, errors, "{state}");

        let mut times = between(&both, "<time datetime=\"", "\"");
        if state == "finished" {
            times.reverse();
        }
        assert!(times.len() == errors.len() && times.is_sorted(), "{state}: {times:?}");
    }
    assert!(broker.get("/jobs?router=videos").1.contains("There is no router with this name"));
}

/// Starts a broker whose three job types have two dead jobs each, all for different customers.
fn after_outage() -> Broker {
    let broker = with_router(3);
    for customer in 0..6 {
        let job = customer % 3;
        let error = format!("no customer {customer}");
        post(&broker, job, "messages", &json!({"body": {}}));
        let lease = &post(&broker, job, "fetch", &json!({"max": 1}))["messages"][0]["lease_id"];
        post(&broker, job, "reject", &json!({"lease_ids": [lease], "reason": error}));
    }
    broker
}

#[test]
fn dlq_commands_cover_all_job_types_of_a_router() {
    let broker = after_outage();
    let run = |line| run_ok(&broker, &words(line));
    contains_all(
        &run("status"),
        &["errors such as \"no customer ", "qwer-q dlq list photos --router --by-error"],
    );
    contains_all(&run("dlq list photos"), &["QUEUE", "photos.job0", "photos.job2"]);
    contains_all(&run("dlq list photos --by-error"), &["6 x no customer <*>", "redrive photos "]);
    assert_eq!(run("dlq peek photos -n 5").lines().count(), 5);

    contains_all(&stderr(&broker.run(&words("dlq redrive photos -g nope"))), &["group nope"]);
    contains_all(&run("dlq redrive photos -n 3 --rate 100/s"), &["redrove 3 "]);
    assert_eq!(run("dlq list photos --json").lines().count(), 3);

    assert!(broker.run(&words("queue create photos")).status.success());
    contains_all(&stderr(&broker.run(&words("dlq redrive photos"))), &["--router"]);
    contains_all(&run("dlq redrive photos --router"), &["redrove 3 "]);
}

#[test]
fn a_router_redrive_continues_after_a_forbidden_job_type_and_fails() {
    let broker = after_outage();
    let admin = run_ok(&broker, &words("token create root --admin --yes"));
    let run = |line: &str, token: &str| {
        broker.run(&words(&format!("{line} --auth-token {}", token.trim())))
    };
    let token = stdout(&run("token create ops --look photos.* --manage photos.job2", &admin));

    let output = run("dlq redrive photos", &token);
    assert_eq!(output.status.code(), Some(1));
    contains_all(&stdout(&output), &["redrove 2 "]);
    contains_all(&stderr(&output), &["photos.job0: forbidden", "photos.job1: forbidden"]);

    let bearer = format!("Bearer {}", token.trim());
    let page = ask(broker.http, "GET", "/jobs?router=photos", &[("authorization", &bearer)], b"");
    assert!(page.text().contains("photos.job0") && !page.text().contains("Redrive all"));
}

#[test]
fn a_removed_job_type_is_marked_until_it_rejoins() {
    let broker = with_router(3);
    let marks = |path: &str| broker.get(path).1.matches("left its router").count();
    let pages = ["/", "/?router=photos", "/queues/photos.job2", "/queues/photos.job1"];

    apply_router(&broker, 2);
    assert_eq!(pages.map(marks), [1, 1, 1, 0]);
    apply_router(&broker, 3);
    assert_eq!(pages.map(marks), [0; 4]);
}

#[test]
fn one_page_lists_the_schedules_of_all_job_types() {
    let broker = with_router(3);
    for queue in ["photos.job0", "photos.job2"] {
        run_ok(
            &broker,
            &["schedule", "create", "nightly", "-q", queue, "--every", "1d", "--body", "{}"],
        );
    }

    let (_, page) = broker.get("/schedules");
    assert_eq!(
        between(&page, "href=\"/queues/", "\""),
        [
            "photos.job0/schedules?name=nightly",
            "photos.job0",
            "photos.job2/schedules?name=nightly",
            "photos.job2"
        ]
    );
}

#[test]
fn a_worker_is_one_row_with_the_number_of_jobs_that_it_can_run() {
    let broker = with_router(30);
    let worker = |shared_limit: u32, concurrency: u32| {
        let mut raw = Raw::hello(broker.address);
        for job in 0..30 {
            // The queue is paused, so that no delivery precedes the next reply.
            post(&broker, job, "pause", &json!({}));
            raw.consume_as(&wire::Consume {
                subscription: u32::try_from(job).expect("a small number") + 1,
                queue: format!("photos.job{job}"),
                concurrency,
                follows_controls: true,
                shared_limit_id: u32::from(shared_limit > 0),
                shared_limit,
                ..wire::Consume::default()
            });
        }
        raw
    };
    // A shared limit that applies, one that is never reached, and none.
    let _workers = [worker(8, 8), worker(100, 1), worker(0, 2)];

    let (_, page) = broker.get("/connections");
    assert_eq!(between(&page, "<summary>", "<"), ["30 queues: photos.*"; 3]);
    assert_eq!(between(&page, "data-label=\"Concurrency\">", "<"), ["8", "30", "60"]);

    let (_, page) = broker.get("/queues/photos.job0/consumers");
    assert_eq!(between(&page, ">shared</span> ", "<"), ["8", "1"]);
}

#[test]
fn a_dead_letter_handler_takes_no_job_slot_and_links_to_its_source_queue() {
    let broker = Broker::start(&[]);
    let mut worker = Raw::hello(broker.address);
    worker.consume_as(&wire::Consume {
        subscription: 2,
        queue: "orders".to_owned(),
        concurrency: 3,
        ..wire::Consume::default()
    });
    worker.consume_as(&handler("orders", ""));

    let (_, page) = broker.get("/connections");
    assert_eq!(between(&page, "data-label=\"Concurrency\">", "<"), ["3"]);
    let links = between(&page, "<li><a class=\"mono\" href=\"", "\"");
    assert_eq!(links, ["/queues/orders/consumers"; 2]);
}

mod slow {
    use super::*;

    #[test]
    fn a_router_of_sixty_job_types_works_in_a_browser() {
        if browser::is_ready() {
            browser::run(&with_router(60), "router.test.js", "", &[]);
        }
    }

    #[test]
    fn a_stopped_worker_is_one_problem_for_all_its_queues() {
        let broker = Broker::start(&[]);
        for queue in ["mails", "orders", "refunds"] {
            run_ok(&broker, &["publish", queue, "{}"]);
            Raw::hello(broker.address).consume(queue, "workers", 1);
        }

        let merged =
            "3 queues have no consumer: 3 messages are waiting. The last consumer was test;";
        until("the worker has been gone for 30 s", || {
            run_ok(&broker, &["status"]).contains(merged)
        });
        contains_all(&run_ok(&broker, &["status"]), &["qwer-q group delete workers -q "]);
        assert_eq!(broker.get("/").1.matches("data-severity").count(), 1);
    }
}
