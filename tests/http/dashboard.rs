//! The dashboard in a browser: `tests/http/browser/dashboard.test.js` against a real broker with a
//! token and a consumer, and `demo.test.js` against the demo.

use std::process::{Child, Stdio};

use qwerq_proto::wire;
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok, stderr};
use crate::support::http::ask;
use crate::support::nodes::Nodes;
use crate::support::page::Page;
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::{browser, tool};

const TOKEN: &str = "s3cret";
const JSON: (&str, &str) = ("content-type", "application/json");

/// A client that consumes until it is dropped.
struct Consumer(Child);

impl Drop for Consumer {
    fn drop(&mut self) {
        // The process may have exited with the broker.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn consume(broker: &Broker, queue: &str, group: &str) -> Consumer {
    let mut command = broker.command(&["consume", "-q", queue, "-g", group]);
    let child = command
        .env("QWERQ_AUTH_TOKEN", TOKEN)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .expect("the binary runs");
    Consumer(child)
}

#[test]
fn every_page_and_action_works_in_a_browser() {
    if !browser::is_ready() {
        return;
    }
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", TOKEN)]);
    let _consumer = consume(&broker, "attended", "workers");
    browser::run(&broker, "dashboard.test.js", TOKEN, &[("PATH", &tool::path().to_string_lossy())]);
}

#[test]
fn logins_searches_options_and_focus_work_in_daily_use() {
    if browser::is_ready() {
        let [broker, other] =
            [(); 2].map(|()| Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", TOKEN)]));
        let other_http = other.http.to_string();
        browser::run(&broker, "daily_use.test.js", TOKEN, &[("QWERQ_OTHER_HTTP", &other_http)]);
    }
}

#[test]
fn forms_keep_numbers_exact_in_a_browser() {
    if browser::is_ready() {
        browser::run(&Broker::start(&[]), "numbers.test.js", "", &[]);
    }
}

/// Runs a test file against a broker with a token. The test may run commands, and pause the broker.
fn run_with_token(test: &str) {
    if browser::is_ready() {
        let broker = Broker::start_with(&["--grpc-port", "0"], &[("QWERQ_AUTH_TOKEN", TOKEN)]);
        let path = tool::path();
        let environment = [
            ("PATH", &*path.to_string_lossy()),
            ("QWERQ_PID", &broker.pid().to_string()),
            ("QWERQ_GRPC", &broker.grpc.expect("the port is open").to_string()),
        ];
        browser::run(&broker, test, TOKEN, &environment);
    }
}

#[test]
fn a_page_keeps_what_was_typed() {
    run_with_token("drafts.test.js");
}

#[test]
fn an_action_does_once_what_its_dialog_counted() {
    run_with_token("actions.test.js");
}

#[test]
fn forms_apply_the_rules_of_the_broker() {
    run_with_token("rules.test.js");
}

#[test]
fn a_page_says_when_it_is_stale_or_may_not_know() {
    run_with_token("stale.test.js");
}

#[test]
fn secrets_stay_out_of_urls_and_end_with_the_login() {
    run_with_token("secrets.test.js");
}

#[test]
fn a_page_states_what_the_broker_does() {
    run_with_token("statements.test.js");
}

#[test]
fn pages_stay_truthful_through_a_failover() {
    if !browser::is_ready() {
        return;
    }
    let nodes = Nodes::formed(3);
    let leader = nodes.leader();
    let describe = |id: u64| {
        let origin = format!("http://{}", nodes.http(id));
        json!({"id": id, "pid": nodes.pid(id), "address": nodes.client(id).to_string(), "origin": origin})
    };
    let listed: Value = [leader].into_iter().chain(nodes.followers(leader)).map(describe).collect();
    let path = tool::path();
    let environment = [("PATH", &*path.to_string_lossy()), ("QWERQ_NODES", &listed.to_string())];
    let address = nodes.client(leader).to_string();
    browser::run_at(&address, nodes.http(leader), "failover.test.js", "", &environment);
}

#[test]
fn a_healthy_broker_shows_no_alerts() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "orders"]);
    let (_, page) = broker.get("/");
    assert!(page.contains(">No problems</h1>") && !page.contains("data-severity"), "{page}");
}

#[test]
fn the_alert_for_a_missing_queue_links_only_to_existing_pages() {
    let broker = Broker::start(&["--auto-create", "false"]);
    assert!(!broker.run(&["publish", "ordres", "{}"]).status.success());
    assert!(
        broker.get("/").1.contains("data-of=\"ordres\""),
        "a broker without queues shows its troubles too"
    );
    run_ok(&broker, &["queue", "create", "orders"]);
    let (_, page) = broker.get("/");
    assert!(
        page.contains("href=\"/new\" title=\"qwer-q queue create ordres\"")
            && !page.contains("/queues/ordres"),
        "{page}"
    );
}

#[test]
fn the_steps_of_an_empty_dashboard_publish_and_consume_a_message() {
    let broker = Broker::start(&[]);
    let (status, page) = broker.get("/");
    assert_eq!(status, 200);
    assert!(page.contains("qwer-q demo"), "{page}");

    let (_, steps) = page.split_once("<ol class=\"steps\">").expect("the page has steps");
    let (steps, _) = steps.split_once("</ol>").expect("the list ends");
    let mut commands = Vec::new();
    for rest in steps.split(">qwer-q ").skip(1) {
        let (escaped, _) = rest.split_once('<').expect("the element ends");
        commands.push(format!("qwer-q {}", escaped.replace("&#39;", "'").replace("&#34;", "\"")));
    }
    let folder = tempfile::tempdir().expect("a temporary directory");
    Page::of_commands("the empty dashboard", &commands).run(&broker, folder.path(), |_| {});
    assert_eq!(json_lines(&broker, &["queue", "info", "orders", "--json"])[0]["depth"], 0);
    assert_eq!(broker.metric("qwerq_messages_acked_total").to_string(), "1");
}

#[test]
fn a_queue_that_is_only_called_shows_its_responders_and_offers_no_publish() {
    let broker = Broker::start(&[]);
    let mut responder = Raw::hello(broker.address);
    responder.create("quotes", wire::QueueOptions::default());
    let offers_publish = || broker.get("/queues/quotes").1.contains("/queues/quotes/publish");
    assert!(offers_publish());

    responder.consume_as(&wire::Consume {
        queue: "quotes".to_owned(),
        subscription: 1,
        role: wire::Role::Serve.into(),
        ..wire::Consume::default()
    });
    assert!(!offers_publish());
    let (_, overview) = broker.get("/");
    assert!(overview.contains("data-live=\"workers\">1<"), "{overview}");

    // The responder never answers.
    assert!(!broker.run(&["call", "quotes", "x", "--timeout", "50ms"]).status.success());
    let page = || broker.get("/queues/quotes").1;
    until("the call is counted", || page().contains("<dt>Total</dt><dd>1</dd>"));
    contains_all(&page(), &[">Calls</a>", "Calls per minute"]);
    assert!(!page().contains("id=\"states\"") && !page().contains("Backlog"), "{}", page());

    const WARNING: &str = "responders do not receive published messages";
    let publish = || stderr(&broker.run(&["publish", "quotes", "also a message"]));
    contains_all(&broker.get("/queues/quotes/publish").1, &[WARNING]);
    contains_all(&publish(), &[WARNING, "qwer-q call quotes"]);
    assert!(offers_publish());
    contains_all(&page(), &["id=\"states\"", "<dt>Total</dt><dd>1</dd>"]);

    run_ok(&broker, &["group", "create", "audit", "-q", "quotes"]);
    assert_eq!(publish(), "");
    assert!(!broker.get("/queues/quotes/publish").1.contains(WARNING));
}

#[test]
fn each_message_is_counted_listed_and_found_in_its_state() {
    let broker = Broker::start(&[]);
    let send = |method, path: &str, body: Value| {
        ask(broker.http, method, &format!("/api/v1{path}"), &[JSON], body.to_string().as_bytes())
            .ok()
    };
    let post = |verb: &str, body| send("POST", &format!("/queues/refunds/{verb}"), body);
    let hour = 3_600_000;
    send(
        "PUT",
        "/queues/refunds",
        json!({"visibility_timeout_ms": hour, "retry_backoff_first_ms": hour, "retry_backoff_max_ms": hour}),
    );
    let proto = "syntax = \"proto3\"; message Refund { string customer = 1; }";
    send(
        "POST",
        "/schemas/refunds",
        json!({"files": {"refund.proto": proto}, "message_type": "Refund"}),
    );
    let all = [
        ("dead", "ada"),
        ("retrying", "ben"),
        ("in-flight", "chen"),
        ("waiting", "dara"),
        ("delayed", "emil"),
    ];
    for (state, customer) in all {
        let delay_ms = if state == "delayed" { hour } else { 0 };
        post(
            "messages",
            json!({"body": {"customer": format!("{customer}@shop")}, "delay_ms": delay_ms}),
        );
    }

    let held = post("fetch", json!({"group": "payouts", "max": 3}));
    post(
        "reject",
        json!({"lease_ids": [held["messages"][0]["lease_id"]], "reason": "closed account"}),
    );
    post(
        "nack",
        json!({"lease_ids": [held["messages"][1]["lease_id"]], "reason": "partner is down"}),
    );

    let shown = |rest: &str| {
        let (status, page) = broker.get(&format!("/queues/refunds{rest}"));
        assert!(
            status == 200 && page.matches("</span> <b>1</b></a>").count() == all.len(),
            "{rest}: {page}"
        );
        let is_shown = |customer: &&str| page.contains(&format!("{customer}@shop&#34;}}</span>"));
        all.map(|(_, customer)| customer).into_iter().filter(is_shown).collect::<Vec<_>>()
    };
    for (state, customer) in all {
        assert_eq!(shown(&format!("?state={state}")), [customer]);
        assert_eq!(shown(&format!("?q={customer}%40")), [customer]);
        assert_eq!(shown(&format!("?q=customer+%3D%3D+'{customer}%40shop'")), [customer]);
    }

    assert_eq!(shown("?q=%40SHOP").len(), all.len());
    assert_eq!(
        [shown("?q=partner"), shown("?q=closed"), shown("?q=nobody")],
        [vec!["ben"], vec!["ada"], vec![]]
    );
    // The URLs of earlier releases.
    assert_eq!(
        [shown("/messages"), shown("/delayed"), shown("/dead-letters")],
        [vec!["ben", "chen", "dara"], vec!["emil"], vec!["ada"]]
    );
    assert_eq!([shown("/messages?text=chen%40"), shown("/messages?from=3")], [["chen"], ["dara"]]);
    assert!(
        broker.get("/queues/refunds?about=seq&which=1").1.contains("Why are messages waiting?")
    );
}

#[test]
fn the_payload_viewer_shows_zeros_and_the_fields_beside_an_unknown_any() {
    let broker = Broker::start(&[]);
    let proto = r#"syntax = "proto3";
        import "google/protobuf/any.proto";
        import "google/protobuf/field_mask.proto";
        enum Level { LOW = 0; HIGH = 1; }
        message Line { int32 units = 1; }
        message Job {
          string name = 1; bool paid = 2; int64 cents = 3; Level level = 4; optional int32 tries = 5;
          repeated Line lines = 6; google.protobuf.Any detail = 7; google.protobuf.FieldMask mask = 8;
          oneof payment { bool cash = 9; }
        }"#;
    let contract = json!({"files": {"job.proto": proto}, "message_type": "Job"}).to_string();
    ask(broker.http, "POST", "/api/v1/schemas/jobs", &[JSON], contract.as_bytes()).ok();
    run_ok(&broker, &["publish", "jobs", r#"{"name": "plain", "lines": [{}]}"#]);
    // The name `odd`, an `Any` of the type `x/Gone` with the bytes `hi`, and the mask path `A`.
    let odd = "0a036f6464 3a0c0a06782f476f6e6512026869 42030a0141".replace(' ', "");
    run_ok(&broker, &["publish", "jobs", "--hex", &odd]);
    // An unknown field.
    run_ok(&broker, &["publish", "jobs", "--hex", "7801"]);

    let page = |query: &str| broker.get(&format!("/queues/jobs?{query}")).1.replace("&#34;", "\"");
    let plain = r#"{"name":"plain","paid":false,"cents":"0","level":"LOW","lines":[{"units":0}]}"#;
    let odd = [r#""name": "odd""#, r#""typeUrl": "x/Gone""#, r#""value": "aGk=""#, r#""paths": "#];
    contains_all(&page("state=waiting"), &[plain]);
    contains_all(&page("state=waiting"), &odd);
    contains_all(&page("q=text:%22paid%22:false"), &[plain]);
    let peeked = json_lines(&broker, &["peek", "jobs"]);
    assert_eq!(peeked[0]["body"], json!({"name": "plain", "lines": [{}]}));
    assert!(peeked[1]["body"].is_null(), "{peeked:?}");

    // The editor must keep the bytes that JSON cannot express.
    run_ok(&broker, &["consume", "jobs", "-n", "3", "--reject", "no"]);
    contains_all(&page("state=dead"), &odd);
    contains_all(&page("state=dead"), &["Payload, in base64", r#""paid": false"#]);
    contains_all(&page("state=dead"), &["field 15 of Job. A redrive as edited removes"]);
}

mod slow {
    use super::*;

    #[test]
    fn the_problems_of_the_demo_are_shown_and_fixed_in_a_browser() {
        if browser::is_ready() {
            browser::run(&Broker::demo(&[]), "demo.test.js", "", &[]);
        }
    }
}
