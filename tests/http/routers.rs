//! Routers and merged alerts in the dashboard and in `qwer-q status`.

use std::fs;

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::browser;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, json_lines, run_ok, stdout};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

const CONFIG: &str = r#"[[queue]]
jobs = "Photos"
keep_finished = "1d"
visibility_timeout = "1h"
"#;

/// Starts a broker with the job types `photos.job0` and so on, each with one waiting job.
fn with_router(jobs: usize) -> Broker {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let rpcs: String = (0..jobs).map(|n| format!("rpc Job{n}(Photo) returns (Photo);")).collect();
    let proto = format!("syntax = \"proto3\"; message Photo {{}} service Photos {{ {rpcs} }}");
    fs::write(folder.path().join("photos.proto"), proto).expect("a writable folder");
    fs::write(folder.path().join("qwerq.toml"), CONFIG).expect("a writable folder");

    let broker = Broker::start(&["--durability", "none"]);
    let applied = broker.command(&["apply"]).current_dir(folder.path()).finish();
    assert!(applied.status.success(), "{applied:?}");
    for job in 0..jobs {
        post(&broker, job, "messages", &json!({"body": {}}));
    }
    broker
}

fn post(broker: &Broker, job: usize, route: &str, body: &Value) -> Value {
    let path = format!("/api/v1/queues/photos.job{job}/{route}");
    let headers = [("content-type", "application/json")];
    ask(broker.http, "POST", &path, &headers, body.to_string().as_bytes()).ok()
}

#[test]
fn a_router_of_sixty_job_types_works_in_a_browser() {
    if browser::is_ready() {
        browser::run(&with_router(60), "router.test.js", "", &[]);
    }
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
            "6 job types of photos have never had a consumer: 6 messages are waiting.",
            "2 job types of photos have 2 dead letters",
            "in: photos.job0, photos.job1\n",
            "not an image",
            "photos.unrelated has never had a consumer",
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
fn a_stopped_worker_is_one_problem_for_all_its_queues() {
    let broker = Broker::start(&[]);
    for queue in ["mails", "orders", "refunds"] {
        run_ok(&broker, &["publish", queue, "{}"]);
        Raw::hello(broker.address).consume(queue, "workers", 1);
    }

    let merged = "3 queues have no consumer: 3 messages are waiting. The last consumer was test;";
    until("the worker has been gone for 30 s", || run_ok(&broker, &["status"]).contains(merged));
    assert_eq!(broker.get("/").1.matches("data-severity").count(), 1);
}
