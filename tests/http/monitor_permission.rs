//! The permission `monitor`. A broker is filled with marked data, and a token tries every request,
//! route, page, event and SQS action on it.

use std::collections::BTreeSet;

use qwerq_proto::{ErrorCode, Opcode, wire};
use serde_json::{Value, json};
use tungstenite::client::IntoClientRequest;

use crate::rights::{ADMIN, answer, body, connected, filled, request, send, token};
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stdout};
use crate::support::patience::{TimeoutReader, connect, until};
use crate::support::raw::Raw;
use crate::support::sqs::Sqs;

/// The prefix of every marked text.
pub(crate) const MARK: &str = "PRIVATE";

/// The places in which the scene has a mark.
const MARKED: [&str; 16] = [
    "event", "payload", "header", "key", "lane", "delayed", "nack", "reject", "progress", "filter",
    "label", "schedule", "refused", "finished", "call", "paused",
];

const CONTRACT: &str = r#"syntax = "proto3"; message Order { string id = 1; }"#;

/// The SQS actions that a token may try without a receipt or a task of its own.
const SQS_ACTIONS: &str = "ReceiveMessage GetQueueUrl GetQueueAttributes ListQueues \
    ListDeadLetterSourceQueues ListQueueTags ListMessageMoveTasks SendMessage PurgeQueue";

pub(crate) fn mark(place: &str) -> String {
    format!("{MARK}_{place}")
}

/// Starts a broker whose queue `orders` has marked messages in every state.
pub(crate) fn scene() -> Broker {
    let broker = Broker::start_with(&["--sqs-port", "0"], &[("QWERQ_AUTH_TOKEN", ADMIN)]);
    let call = |method, path: &str, body: Value| {
        let answer = request(&broker, ADMIN, method, &format!("/api/v1{path}"), &body);
        assert!(answer.status < 300, "{path}: {}", answer.text());
        answer
    };
    let post = |verb: &str, body| call("POST", &format!("/queues/orders/{verb}"), body);
    let hour = 3_600_000;
    let options = json!({
        "visibility_timeout_ms": hour, "keep_finished_ms": hour,
        "retry_backoff_first_ms": hour, "retry_backoff_max_ms": hour,
    });
    call("PUT", "/queues/orders", options);
    call("POST", "/schemas/orders", json!({"files": {"order.proto": CONTRACT}}));
    call(
        "PUT",
        "/queues/orders/groups/billing",
        json!({"where": format!("id != '{}'", mark("filter"))}),
    );
    call(
        "PUT",
        "/queues/orders/schedules/nightly",
        json!({"cron": "@yearly", "body": {"id": mark("schedule")}}),
    );

    for (number, place) in ["payload", "payload", "payload", "finished"].into_iter().enumerate() {
        let message = json!({
            "body": {"id": mark(place)},
            "headers": {"customer": mark("header")},
            "ordering_key": format!("{}_{number}", mark("key")),
            "lane": mark("lane"),
        });
        post("messages", message);
    }
    post("messages", json!({"body": {}, "delay_key": mark("delayed"), "delay_ms": hour}));
    post("lanes/pause", json!({"lane": mark("paused")}));

    let mut leases = Vec::new();
    until("all four messages are leased", || {
        let fetched = post("fetch", json!({"group": "billing", "max": 4, "wait_ms": 1_000})).json();
        let messages = fetched["messages"].as_array().expect("a list");
        leases.extend(messages.iter().map(|message| message["lease_id"].clone()));
        leases.len() == 4
    });
    post("nack", json!({"lease_ids": [leases[0]], "reason": mark("nack")}));
    post("reject", json!({"lease_ids": [leases[1]], "reason": mark("reject")}));
    post("progress", json!({"lease_id": leases[2], "percent": 1, "text": mark("progress")}));
    post("ack", json!({"lease_ids": [leases[3]]}));

    call("PUT", "/queues/events", json!({"mode": "stream"}));
    call("POST", "/queues/events/messages", json!({"payload_text": mark("event")}));

    let invalid = json!({"payload_text": mark("refused")});
    assert_eq!(
        request(&broker, ADMIN, "POST", "/api/v1/queues/orders/messages", &invalid).status,
        422
    );
    let mut admin = connected(&broker, ADMIN);
    let label = wire::Header { name: "customer".to_owned(), value: mark("label") };
    let update = wire::QueueUpdate {
        name: "orders".to_owned(),
        labels: vec![label],
        ..wire::QueueUpdate::default()
    };
    let _: wire::QueueInfo = admin.ask(Opcode::QueueUpdate, &update, Opcode::QueueInfoResponse);
    fail_a_call(&broker, &mut admin);
    broker
}

/// Lets a responder fail a call, which `status` then notes.
fn fail_a_call(broker: &Broker, caller: &mut Raw) {
    let queue = "quotes".to_owned();
    let mut responder = connected(broker, ADMIN);
    responder.consume_as(&wire::Consume {
        subscription: 1,
        queue: queue.clone(),
        role: wire::Role::Serve.into(),
        ..wire::Consume::default()
    });
    caller.send(
        Opcode::Call,
        Some(1),
        &wire::Call { queue, timeout_ms: 60_000, ..wire::Call::default() },
    );

    let call: wire::Call = responder.expect(Opcode::Call);
    let error = Some(ErrorCode::Internal.with(mark("call")));
    let response =
        wire::CallResponse { call_id: call.call_id, error, ..wire::CallResponse::default() };
    responder.send(Opcode::CallResponse, None, &response);
    // The reply may be an ERROR or a CALL_RESPONSE that carries one.
    let _ = answer(caller, 1);
}

/// Returns everything that the broker answers to a token, with the request for each answer.
pub(crate) fn answers(broker: &Broker, secret: &str) -> Vec<(String, String)> {
    let mut answers = protocol_answers(broker, secret);
    answers.extend(http_answers(broker, secret));
    answers.push(("events".to_owned(), events(broker, secret)));

    let sqs = Sqs::of(broker).with_key(secret);
    let queue = sqs.queue("orders");
    for action in SQS_ACTIONS.split_whitespace() {
        let parameters = json!({
            "QueueUrl": queue.url, "QueueName": "orders", "SourceArn": queue.arn,
            "AttributeNames": ["All"], "MessageBody": "x",
        });
        answers.push((action.to_owned(), sqs.call(action, parameters).text().to_owned()));
    }
    answers
}

fn protocol_answers(broker: &Broker, secret: &str) -> Vec<(String, String)> {
    let mut raw = connected(broker, secret);
    let mut names = Vec::new();
    for opcode in Opcode::ALL.iter().copied() {
        if send(&mut raw, opcode, 1) {
            names.push((opcode.name().to_owned(), frames_until_reply(&mut raw)));
        }
    }

    // These fields select a different reply.
    raw.send(
        Opcode::QueueList,
        Some(1),
        &wire::QueueList { with_setup: true, ..wire::QueueList::default() },
    );
    names.push(("QUEUE_LIST with setup".to_owned(), frames_until_reply(&mut raw)));
    for queue in ["", "orders", "orders.dlq"] {
        raw.send(
            Opcode::Status,
            Some(1),
            &wire::Status { queue: queue.to_owned(), merge: true, ..wire::Status::default() },
        );
        names.push((format!("STATUS of `{queue}`"), frames_until_reply(&mut raw)));
    }
    names
}

fn frames_until_reply(raw: &mut Raw) -> String {
    let mut text = String::new();
    loop {
        let frame = raw.next().expect("the connection is open");
        text.push_str(&String::from_utf8_lossy(&frame.payload));
        if frame.request_id.is_some() {
            return text;
        }
    }
}

/// Requests every route and page of the OpenAPI document, for the queue, its dead letters and a
/// stream.
fn http_answers(broker: &Broker, secret: &str) -> Vec<(String, String)> {
    let document = request(broker, ADMIN, "GET", "/api/v1/openapi.json", &Value::Null).ok();
    let mut requests = BTreeSet::new();
    for (path, item) in document["paths"].as_object().expect("paths") {
        for method in item.as_object().expect("operations").keys() {
            let target = filled(&path.replace("{file}", "dashboard.js"));
            for target in
                ["/orders", "/orders.dlq", "/events"].map(|it| target.replace("/orders", it))
            {
                requests.insert((method.to_uppercase(), path.as_str(), target));
            }
        }
    }

    let states = ["delayed", "waiting", "in-flight", "retrying", "dead", "finished", "stored"];
    let mut pages = Vec::from(states.map(|state| format!("/queues/orders?state={state}")));
    pages.extend(
        [
            "/?troubles=all",
            "/queues/orders?q=IVAT",
            "/queues/orders?about=seq&which=0",
            "/queues/orders/message?seq=0",
            "/queues/orders/group-options?group=billing",
            "/queues/orders/schedules?name=nightly",
        ]
        .map(str::to_owned),
    );
    requests.extend(pages.into_iter().map(|page| ("GET".to_owned(), "", page)));

    let mut answers = Vec::new();
    for (method, path, target) in requests {
        let answer = request(broker, secret, &method, &target, &body(&method, path));
        answers.push((
            format!("{method} {target}"),
            String::from_utf8_lossy(&answer.body).into_owned(),
        ));
    }

    // The search page repeats its query, so only its hits count.
    let found =
        request(broker, secret, "GET", &format!("/search?q={}_0", mark("key")), &Value::Null);
    assert_eq!(found.status, 200, "{}", found.text());
    let (_, hits) = found.text().split_once("hits-list").expect("the list of hits");
    answers.push(("GET /search".to_owned(), hits.to_owned()));
    answers
}

/// Returns the first event that includes the groups of `orders`.
fn events(broker: &Broker, secret: &str) -> String {
    let mut request =
        format!("ws://{}/api/v1/ws", broker.http).into_client_request().expect("an address");
    let bearer = format!("Bearer {secret}").parse().expect("a header");
    request.headers_mut().insert("authorization", bearer);
    let stream = TimeoutReader::new("an event arrives", connect(broker.http));
    let Ok((mut socket, _)) = tungstenite::client(request, stream) else { panic!("no handshake") };

    let watch = json!({"watch": {"groups": ["orders"]}}).to_string();
    socket.send(watch.into()).expect("the broker reads");
    let mut event = String::new();
    until("an event has the groups", || {
        event = socket.read().expect("an event").to_string();
        event.contains("billing")
    });
    event
}

#[test]
fn a_monitoring_token_sees_no_payload_header_key_or_error_anywhere() {
    let broker = scene();
    let monitor = token(&broker, "prometheus", &[("monitor", "*")]);
    for (request, answer) in answers(&broker, &monitor) {
        assert!(!answer.contains(MARK), "{request}: {answer}");
    }

    // The same requests find every mark with `look`.
    let viewer = token(&broker, "viewer", &[("look", "*")]);
    let seen: String = answers(&broker, &viewer).into_iter().map(|(_, answer)| answer).collect();
    for place in MARKED {
        assert!(seen.contains(&mark(place)), "no request shows the mark in: {place}");
    }
}

#[test]
fn a_monitoring_token_sees_the_counts_and_problems_of_its_queues() {
    let broker = scene();
    request(&broker, ADMIN, "PUT", "/api/v1/queues/others", &json!({})).ok();
    let secret = token(&broker, "prometheus", &[("monitor", "orders")]);
    let get = |secret: &str, path: &str| {
        let answer = request(&broker, secret, "GET", path, &Value::Null);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        answer
    };

    let metrics = get(&secret, "/metrics");
    contains_all(metrics.text(), &["queue=\"orders\",group=\"billing\"", "queue=\"orders.dlq\""]);
    assert!(!metrics.text().contains("queue=\"others\""));
    let queue = get(&secret, "/api/v1/queues/orders").json();
    assert_eq!(json!([queue["delayed"], queue["in_flight"]]), json!([1, 1]));
    for page in ["/", "/queues/orders"] {
        contains_all(get(&secret, page).text(), &["data-kind=\"refused\"", "sees the cause"]);
    }

    let check = broker.command(&["status", "--check"]).env("QWERQ_AUTH_TOKEN", &secret).finish();
    assert!(!check.status.success(), "{check:?}");
    contains_all(&stdout(&check), &["orders", "dead letter"]);
    let refusals = get(ADMIN, "/api/v1/audit");
    assert!(!refusals.text().contains("forbidden"), "{}", refusals.text());
}

#[test]
fn a_search_skips_the_queues_that_the_token_may_only_monitor() {
    let broker = scene();
    let secret = token(&broker, "support", &[("monitor", "*"), ("look", "orders")]);
    let key = format!("{}_0", mark("key"));

    let found = broker.command(&["find", &key]).env("QWERQ_AUTH_TOKEN", &secret).finish();
    contains_all(&stdout(&found), &[&mark("payload")]);
    for path in ["/api/v1/find?value=", "/search?q="] {
        let found = request(&broker, &secret, "GET", &format!("{path}{key}"), &Value::Null);
        contains_all(found.text(), &[&mark("payload")]);
    }
}

#[test]
fn a_monitoring_token_survives_a_kill() {
    let mut broker = crate::rights::start();
    let message = json!({"payload_text": "x"});
    request(&broker, ADMIN, "POST", "/api/v1/queues/orders/messages", &message).ok();
    let secret = token(&broker, "prometheus", &[("monitor", "*")]);
    broker.kill();
    broker.restart();
    let metrics = request(&broker, &secret, "GET", "/metrics", &Value::Null);
    contains_all(metrics.text(), &["queue=\"orders\""]);
}

#[test]
fn only_a_token_that_may_look_gets_links_to_the_jobs_of_a_router() {
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", ADMIN)]);
    let folder = tempfile::tempdir().expect("a folder");
    let service = format!("{CONTRACT} service Jobs {{ rpc Ship(Order) returns (Order); }}");
    std::fs::create_dir(folder.path().join("proto")).expect("it is writable");
    for (path, text) in
        [("proto/jobs.proto", &*service), ("qwerq.toml", "[[queue]]\njobs = 'Jobs'")]
    {
        std::fs::write(folder.path().join(path), text).expect("it is writable");
    }
    let applied =
        broker.command(&["apply"]).current_dir(&folder).env("QWERQ_AUTH_TOKEN", ADMIN).finish();
    assert!(applied.status.success(), "{applied:?}");

    for right in ["monitor", "look"] {
        let secret = token(&broker, right, &[(right, "*")]);
        for path in ["/", "/?router=jobs"] {
            let page = request(&broker, &secret, "GET", path, &Value::Null);
            assert_eq!(page.text().contains("/jobs?router="), right == "look", "{right} {path}");
        }
    }
}
