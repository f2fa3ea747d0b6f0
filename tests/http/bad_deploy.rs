//! A deploy that fails every message, on the command line, in REST and in the dashboard.
//!
//! The broker's `shard/monitoring/recent_outcomes/tests.rs` tests when that becomes a problem.

use std::collections::BTreeSet;

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::rights::{ADMIN, connected, start, token};
use crate::routers::apply_router;
use crate::support::broker::Broker;
use crate::support::browser;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::http::{Answer, ask};
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const LONG_WAITS: &[&str] = &["--visibility-timeout", "1h", "--retry-backoff", "1h..1h"];

const MESSAGES: &str = "/api/v1/queues/orders/groups/billing/messages";

const STACK: &str = "at taxRate (build/tax.js:41:17)\nat <b>bill</b>\u{1b}[2J (build/bill.js:7:3)";

fn run(broker: &Broker, line: &str) -> String {
    run_ok(broker, &words(line))
}

fn json(broker: &Broker, line: &str) -> Vec<Value> {
    json_lines(broker, &words(&format!("{line} --json")))
}

fn post(broker: &Broker, token: &str, path: &str, body: &Value) -> Answer {
    let bearer = format!("Bearer {token}");
    let mut headers = vec![("content-type", "application/json")];
    headers.extend((!token.is_empty()).then_some(("authorization", &*bearer)));
    ask(broker.http, "POST", path, &headers, body.to_string().as_bytes())
}

fn fetch(raw: &mut Raw, queue: &str, max: u32) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: queue.to_owned(),
        group: "billing".to_owned(),
        max,
        ..wire::Fetch::default()
    };
    raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

fn settle(raw: &mut Raw, opcode: Opcode, messages: &[wire::Delivered], settle: wire::Settle) {
    let lease_ids = messages.iter().map(|message| message.lease_id.clone()).collect();
    let settle = wire::Settle { lease_ids, confirm: true, ..settle };
    let settled: wire::Settled = raw.ask(opcode, &settle, Opcode::Settled);
    assert_eq!(settled.refused, []);
}

fn fail(raw: &mut Raw, messages: &[wire::Delivered], reason: &str) {
    let failure =
        wire::Settle { reason: reason.to_owned(), stack: STACK.to_owned(), ..Default::default() };
    settle(raw, Opcode::Nack, messages, failure);
}

/// Publishes `count` orders, and fetches them for the group `billing`.
fn fetch_new(raw: &mut Raw, queue: &str, count: usize) -> Vec<wire::Delivered> {
    raw.publish_payloads(queue, &vec![&b""[..]; count]);
    let mut fetched = Vec::new();
    while fetched.len() < count {
        fetched.extend(fetch(raw, queue, 1_000));
    }
    fetched
}

fn positions(messages: &[wire::Delivered]) -> Vec<(u64, u32)> {
    messages.iter().map(|message| (message.seq, message.attempt)).collect()
}

#[test]
fn a_retrying_message_shows_its_stack_trace_and_keeps_it_when_rejected() {
    let broker = Broker::start(LONG_WAITS);
    let mut worker = Raw::hello(broker.address);
    let orders = fetch_new(&mut worker, "orders", 1);
    fail(&mut worker, &orders, "TypeError: no id");

    let trace =
        "  | at taxRate (build/tax.js:41:17)\n  | at <b>bill</b>\\u001b[2J (build/bill.js:7:3)";
    contains_all(&run(&broker, "message show orders --seq 0"), &[trace]);
    assert_eq!(json(&broker, "message show orders --seq 0")[0]["groups"][0]["stack"], STACK);
    assert_eq!(ask(broker.http, "GET", &format!("{MESSAGES}/0"), &[], b"").ok()["stack"], STACK);
    for path in ["/queues/orders/message?seq=0", "/queues/orders?state=retrying"] {
        let (_, page) = broker.get(path);
        assert!(page.contains("tax.js:41") && !page.contains("<b>bill"), "{page}");
    }

    run(&broker, "message reject orders --seq 0");
    assert_eq!(header(&worker.dead_letters("orders")[0], "qwerq-stack"), Some(STACK));
    contains_all(&run(&broker, "message show orders --seq 0"), &[trace]);
}

#[test]
fn retrying_messages_are_grouped_by_error_and_lost_errors_form_one_row() {
    let mut broker = Broker::start(LONG_WAITS);
    let mut worker = Raw::hello(broker.address);
    let orders = fetch_new(&mut worker, "orders", 3);
    fail(&mut worker, &orders, "before the restart");
    broker.kill();
    broker.restart();

    let mut worker = Raw::hello(broker.address);
    let orders = fetch_new(&mut worker, "orders", 7);
    for order in orders[..5].chunks(1) {
        fail(&mut worker, order, &format!("order {}: no tax rate", order[0].seq));
    }
    fail(&mut worker, &orders[5..6], "");
    let snooze = wire::Settle { snooze: true, delay_ms: Some(3_600_000), ..Default::default() };
    settle(&mut worker, Opcode::Nack, &orders[6..], snooze);

    let by_error = "message list orders --state retrying --by-error";
    let rows = json(&broker, by_error);
    let counts: Value = rows.iter().map(|row| json!([row["count"], row["error"]])).collect();
    assert_eq!(counts, json!([[5, "order <*>: no tax rate"], [1, ""], [3, null]]));
    assert_eq!((&rows[0]["seq"], &rows[0]["stack"]), (&json!(7), &json!(STACK)));
    contains_all(
        &run(&broker, by_error),
        &[
            "5 x order <*>: no tax rate",
            "qwer-q message show orders -g billing --seq 7",
            "1 x no error text",
            "3 x error lost to a restart",
        ],
    );

    let of_rest = ask(broker.http, "GET", &format!("{MESSAGES}/by-error"), &[], b"").ok();
    assert_eq!((&of_rest["kinds"][0]["count"], &of_rest["unknown"]), (&json!(5), &json!(3)));
    let (_, page) = broker.get("/queues/orders?state=retrying");
    contains_all(&page, &["order &#60;*&#62;: no tax rate", "error lost", "Retry all now"]);
    fails(&broker, 2, &words("message list orders --state dead --by-error"));
}

#[test]
fn retry_all_takes_only_messages_in_backoff_and_keeps_the_order_of_a_key() {
    let mut broker = Broker::start(LONG_WAITS);
    for key in ["ada", "bob", "eve", "joe", "ada"] {
        run(&broker, &format!("publish orders order --key {key}"));
    }
    let mut worker = Raw::hello(broker.address);
    let orders = fetch(&mut worker, "orders", 10);
    fail(&mut worker, &orders[..2], "bug");
    let snooze = wire::Settle { snooze: true, delay_ms: Some(3_600_000), ..Default::default() };
    settle(&mut worker, Opcode::Nack, &orders[2..3], snooze);

    contains_all(
        &run(&broker, "message retry orders --all"),
        &["2 messages of orders are due now"],
    );
    assert_eq!(json(&broker, "message retry orders --all")[0]["retried"], 0);
    // The running attempt still has its lease.
    settle(&mut worker, Opcode::Ack, &orders[3..], wire::Settle::default());
    let mut records = json(&broker, "audit");
    records.retain(|record| record["action"] == "messages.retry");
    assert_eq!(records.len(), 1, "{records:?}");

    broker.kill();
    broker.restart();
    let mut worker = Raw::hello(broker.address);
    let retried = fetch(&mut worker, "orders", 10);
    assert_eq!(positions(&retried), [(0, 2), (1, 2)]);
    settle(&mut worker, Opcode::Ack, &retried, wire::Settle::default());
    assert_eq!(positions(&fetch(&mut worker, "orders", 10)), [(4, 1)]);
}

#[test]
fn a_long_backoff_fails_the_check_also_after_a_restart_but_chosen_delays_do_not() {
    let mut broker = Broker::start(LONG_WAITS);
    run(&broker, "queue create polls --retry-backoff 1s..1h");
    let mut worker = Raw::hello(broker.address);
    let polls = fetch_new(&mut worker, "polls", 12);
    let later = wire::Settle { delay_ms: Some(3_600_000), ..Default::default() };
    settle(&mut worker, Opcode::Nack, &polls, later);
    let orders = fetch_new(&mut worker, "orders", 12);
    fail(&mut worker, &orders, "bug");
    broker.kill();
    broker.restart();

    let mut consumer = Raw::hello(broker.address);
    consumer.consume("polls", "billing", 1);
    let mut problems = json(&broker, "status")[0]["troubles"].as_array().unwrap().clone();
    problems.retain(|problem| problem["kind"] == "long-backoff");
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    contains_all(problem["text"].as_str().unwrap(), &["orders has 12 failed messages in backoff"]);
    assert_eq!(broker.run(&words("status --check")).status.code(), Some(4));
    let gauge = "qwerq_group_long_backoff{queue=\"orders\",group=\"billing\"}";
    assert_eq!(broker.metric(gauge), 1.0);

    let remedy = "message retry orders -g billing --all";
    assert_eq!(problem["remedies"][0]["command"], format!("qwer-q {remedy}"));
    run(&broker, remedy);
    assert_eq!(broker.metric(gauge), 0.0);
}

#[test]
fn one_end_of_a_backoff_never_makes_it_descend() {
    let broker = Broker::start(&[]);
    let send = |method: &str, path: &str, body: Value| {
        let headers = [("content-type", "application/json")];
        ask(broker.http, method, path, &headers, body.to_string().as_bytes())
    };
    let backoff = |answer: Answer| {
        let options = &answer.ok()["options"];
        json!([options["retry_backoff_first_ms"], options["retry_backoff_max_ms"]])
    };
    let first = |ms: u64| json!({"retry_backoff_first_ms": ms});
    let max = |ms: u64| json!({"retry_backoff_max_ms": ms});

    let queue = "/api/v1/queues/orders";
    send("PUT", queue, max(10)).problem(400, "invalid-argument");
    for _ in 0..2 {
        assert_eq!(backoff(send("PUT", queue, first(7_200_000))), json!([7_200_000, 7_200_000]));
    }
    run(&broker, "group create billing -q orders");
    for (path, longer) in [(queue, 8_000_000), ("/api/v1/queues/orders/groups/billing", 9_000_000)]
    {
        send("PATCH", path, max(10)).problem(400, "invalid-argument");
        assert_eq!(backoff(send("PATCH", path, first(longer))), json!([longer, longer]));
        assert_eq!(backoff(send("PATCH", path, first(20))), json!([20, longer]));
        assert_eq!(backoff(send("PATCH", path, max(20))), json!([20, 20]));
    }
}

/// Fails `count` new jobs of one job type of the router `photos`.
fn fail_jobs(broker: &Broker, worker: &mut Raw, job: usize, count: usize) {
    run(broker, &format!("group create billing -q photos.job{job}"));
    let jobs = fetch_new(worker, &format!("photos.job{job}"), count);
    fail(worker, &jobs, "bug");
}

#[test]
fn the_long_backoffs_of_a_router_are_summed_by_group() {
    let broker = Broker::start(LONG_WAITS);
    apply_router(&broker, 6);
    let mut worker = Raw::hello(broker.address);
    for job in 0..3 {
        fail_jobs(&broker, &mut worker, job, 3);
    }
    // Neither another group nor a queue that only shares the prefix belongs to the sum.
    let unrelated = fetch_new(&mut worker, "photos.unrelated", 3);
    fail(&mut worker, &unrelated, "bug");
    run(&broker, "group create other -q photos.job5");
    worker.publish_payloads("photos.job5", &[&b""[..]]);
    let fetched = post(&broker, "", "/api/v1/queues/photos.job5/fetch", &json!({"group": "other"}));
    let nack = json!({"lease_ids": [fetched.ok()["messages"][0]["lease_id"]]});
    post(&broker, "", "/api/v1/queues/photos.job5/nack", &nack).ok();
    let has_problem = || broker.get("/api/v1/status").1.contains("long-backoff");
    assert!(!has_problem());

    fail_jobs(&broker, &mut worker, 3, 1);
    let retry = "message retry photos --router -g billing --all";
    contains_all(
        &run(&broker, "status"),
        &["4 job types of photos have 10 failed messages in backoff", retry],
    );
    let gauge = "qwerq_group_long_backoff{queue=\"photos.job3\",group=\"billing\"}";
    assert_eq!(broker.metric(gauge), 1.0);
    run(&broker, retry);
    assert!(!has_problem());
}

#[test]
fn retry_all_retries_each_message_once_although_the_worker_still_fails() {
    const COUNT: usize = 5_000;
    let broker = Broker::start(LONG_WAITS);
    let mut worker = Raw::hello(broker.address);
    for _ in 0..5 {
        let orders = fetch_new(&mut worker, "orders", COUNT / 5);
        fail(&mut worker, &orders, "bug");
    }

    let mut retried = BTreeSet::new();
    std::thread::scope(|scope| {
        let request = scope.spawn(|| post(&broker, "", &format!("{MESSAGES}/retry"), &json!({})));
        until("all messages are retried", || {
            let orders = fetch(&mut worker, "orders", 1_000);
            for (seq, attempt) in positions(&orders) {
                assert!(attempt == 2 && retried.insert(seq), "message {seq}, attempt {attempt}");
            }
            fail(&mut worker, &orders, "bug");
            retried.len() == COUNT
        });
        assert_eq!(request.join().unwrap().ok(), json!({"retried": COUNT}));
    });
    assert_eq!(worker.info("orders").backing_off, COUNT as u64);
}

#[test]
fn retry_all_needs_a_group_if_there_are_several_and_obeys_a_pause() {
    let broker = Broker::start(LONG_WAITS);
    let mut worker = Raw::hello(broker.address);
    let orders = fetch_new(&mut worker, "orders", 2);
    fail(&mut worker, &orders, "bug");
    run(&broker, "group create mailer -q orders");
    contains_all(&fails(&broker, 1, &words("message retry orders --all")), &["group-required"]);
    contains_all(&run(&broker, "message retry orders -g mailer --all"), &["no message of orders"]);

    run(&broker, "queue pause orders");
    contains_all(&run(&broker, "message retry orders -g billing --all"), &["2 messages", "paused"]);
    assert_eq!(fetch(&mut worker, "orders", 10), []);
    run(&broker, "queue resume orders");
    assert_eq!(positions(&fetch(&mut worker, "orders", 10)), [(0, 2), (1, 2)]);
}

#[test]
fn the_time_to_live_of_a_delayed_message_starts_when_it_is_run() {
    let broker = Broker::start(&[]);
    run(&broker, "publish orders a --delay 24h --ttl 1s --delay-key a");
    run(&broker, "message retry orders --delay-key a");
    until("the message has expired", || json(&broker, "queue info orders")[0]["depth"] == 0);
}

#[test]
fn a_delayed_message_runs_now_and_only_once() {
    let mut broker = Broker::start(&[]);
    let publish = |key: &str| {
        let published =
            json(&broker, &format!("publish orders {key} --delay 1h --delay-key {key}"));
        published[0]["id"].as_str().unwrap().to_owned()
    };
    let ids = ["a", "b", "c", "d"].map(publish);
    for verb in ["reject", "drop --yes"] {
        let refusal = fails(&broker, 1, &words(&format!("message {verb} orders --id {}", ids[0])));
        contains_all(&refusal, &["is delayed, due at", "qwer-q cancel orders --id"]);
    }

    contains_all(&run(&broker, &format!("message retry orders --id {}", ids[2])), &["is due now"]);
    run(&broker, "message retry orders --delay-key b");
    let run_d =
        || post(&broker, "", "/api/v1/queues/orders/delayed/run", &json!({"delay_key": "d"}));
    assert_eq!(run_d().status, 204);
    run_d().problem(404, "message-not-found");
    contains_all(&run(&broker, "audit"), &["message.run", &ids[2]]);

    broker.kill();
    broker.restart();
    let mut worker = Raw::hello(broker.address);
    let due: Vec<_> = fetch(&mut worker, "orders", 10).into_iter().map(|it| it.payload).collect();
    assert_eq!(due, ["c", "b", "d"]);
    assert_eq!(worker.info("orders").delayed, 1);

    run(&broker, "group create mailer -q orders");
    let refusal = fails(&broker, 1, &words("message retry orders -g mailer --delay-key a"));
    contains_all(&refusal, &["is delayed", "omit -g"]);
    run(&broker, "publish orders report --delay 1h --delay-key may --parts 2");
    let refusal = fails(&broker, 1, &words("message retry orders --delay-key may"));
    contains_all(&refusal, &["waits for its parts", "qwer-q message release"]);
}

#[test]
fn a_token_for_one_group_retries_and_cancels_only_its_own_jobs() {
    let broker = start();
    let mut worker = connected(&broker, ADMIN);
    fetch_new(&mut worker, "orders", 1);
    let own = token(&broker, "own", &[("manage", "orders:billing")]);
    let other = token(&broker, "other", &[("manage", "orders:mailer")]);

    let retry_all = format!("{MESSAGES}/retry");
    let cancel = format!("{MESSAGES}/0/drop");
    post(&broker, &other, &retry_all, &json!({})).problem(403, "forbidden");
    post(&broker, &other, &cancel, &json!({})).problem(403, "forbidden");
    let run_delayed = "/api/v1/queues/orders/delayed/run";
    post(&broker, &own, run_delayed, &json!({"delay_key": "a"})).problem(403, "forbidden");

    assert_eq!(post(&broker, &own, &retry_all, &json!({})).ok(), json!({"retried": 0}));
    assert_eq!(post(&broker, &own, &cancel, &json!({})).status, 204);
    assert_eq!(connected(&broker, ADMIN).info("orders").depth, 0);
}

mod slow {
    use super::*;

    #[test]
    fn the_failing_job_types_of_a_router_are_one_problem_with_one_remedy() {
        let broker = Broker::start(LONG_WAITS);
        apply_router(&broker, 4);
        let mut worker = Raw::hello(broker.address);
        for job in 0..3 {
            run(&broker, &format!("group create billing -q photos.job{job}"));
            let jobs = fetch_new(&mut worker, &format!("photos.job{job}"), 10);
            fail(&mut worker, &jobs, ["no module PIL", "no such bucket", "disk full"][job]);
        }
        // A subscription keeps the group from having no consumer.
        let consumers = [0, 1, 2].map(|job| {
            let mut consumer = Raw::hello(broker.address);
            consumer.consume(&format!("photos.job{job}"), "billing", 1);
            consumer
        });
        until("all job types have the problem", || {
            broker.get("/api/v1/status").1.matches("all-failing").count() == 3
        });
        assert!(
            broker
                .get("/metrics")
                .1
                .contains("all_failing{queue=\"photos.job0\",group=\"billing\"} 1")
        );
        let errors = "message list photos --router -g billing --state retrying --by-error";
        let retry = "message retry photos --router -g billing --all";
        contains_all(
            &run(&broker, "status"),
            &[
                "1 problem",
                "3 job types of photos are failing most of their messages",
                errors,
                retry,
            ],
        );
        contains_all(
            &run(&broker, errors),
            &["10 x no module PIL in photos.job0", "10 x disk full"],
        );
        contains_all(&broker.get("/").1, &["/api/v1/queues/{queue}/groups/billing/messages/retry"]);

        let checked = broker.run(&words("status --check"));
        assert_eq!(checked.status.code(), Some(4));

        // Only a token with `look` sees the error.
        let created = json(&broker, "token create ops --admin --yes");
        let admin = created[0]["secret"].as_str().unwrap();
        let as_admin = |line: &str| {
            let done = broker.command(&words(line)).env("QWERQ_AUTH_TOKEN", admin).finish();
            assert!(done.status.success(), "{done:?}");
            String::from_utf8(done.stdout).unwrap()
        };
        let monitor: Value =
            serde_json::from_str(&as_admin("token create prometheus --monitor * --json")).unwrap();
        let bearer = format!("Bearer {}", monitor["secret"].as_str().unwrap());
        let seen = ask(broker.http, "GET", "/api/v1/status", &[("authorization", &bearer)], b"");
        assert!(
            seen.text().contains("all-failing") && !seen.text().contains("PIL"),
            "{}",
            seen.text()
        );

        drop(consumers);
        contains_all(
            &as_admin("message retry photos --all"),
            &["30 messages of photos are due now"],
        );
    }

    #[test]
    fn a_router_with_few_failures_in_each_job_type_is_failing_until_most_jobs_succeed() {
        let broker = Broker::start(LONG_WAITS);
        apply_router(&broker, 6);
        let mut worker = Raw::hello(broker.address);
        for job in 0..6 {
            fail_jobs(&broker, &mut worker, job, 8);
        }
        let problems = || broker.get("/api/v1/status").1.matches("all-failing").count();
        assert_eq!(problems(), 0);

        until("all job types have the problem", || problems() == 6);
        let title = "6 job types of photos are failing most of their messages";
        contains_all(&run(&broker, "status"), &[title]);
        let gauge = "qwerq_group_all_failing{queue=\"photos.job5\",group=\"billing\"}";
        assert_eq!(broker.metric(gauge), 1.0);

        // One more failure keeps this job type in the sum, with its successes.
        let mut worker = Raw::hello(broker.address);
        let jobs = fetch_new(&mut worker, "photos.job0", 61);
        fail(&mut worker, &jobs[..1], "bug");
        settle(&mut worker, Opcode::Ack, &jobs[1..], wire::Settle::default());
        assert_eq!(broker.metric(gauge), 0.0);

        // The other five job types have had only failures, so `status` still warns about each.
        until("five job types have the problem", || problems() == 5);
    }

    #[test]
    fn the_whole_incident_is_handled_in_a_browser() {
        if !browser::is_ready() {
            return;
        }
        let broker = Broker::start(&[]);
        let folder = tempfile::tempdir().unwrap();
        let project = folder.path().join("shop");
        let project = project.to_str().unwrap();
        run_ok(&broker, &["init", project, "--lang", "typescript"]);
        let packages = crate::support::root().join("sdk-templates/typescript/runtime/node_modules");
        std::os::unix::fs::symlink(packages, format!("{project}/node_modules")).unwrap();
        let applied = broker.command(&["apply"]).current_dir(project).finish();
        assert!(applied.status.success(), "{applied:?}");

        browser::run(&broker, "bad_deploy.test.js", "", &[("QWERQ_PROJECT", project)]);
    }
}
