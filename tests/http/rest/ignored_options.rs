//! A mutating route refuses a parameter that contradicts the request, or that was meant to restrict
//! it. It accepts all other parameters.

use serde_json::{Value, json};

use super::{ORDER, get, post, send};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::http::{Answer, ask};

/// The method and path of every mutating route in the OpenAPI document. Each route names a queue of
/// its own.
fn mutating_routes(broker: &Broker) -> Vec<(String, String)> {
    let document = get(broker, "/api/v1/openapi.json").ok();
    let mut routes = Vec::new();
    for (template, item) in document["paths"].as_object().expect("an object") {
        for method in item.as_object().expect("an object").keys().filter(|method| *method != "get")
        {
            let number = (routes.len() + 100).to_string();
            let segments: Vec<&str> = template
                .split('/')
                .map(|segment| if segment.starts_with('{') { &number } else { segment })
                .collect();
            routes.push((method.to_uppercase(), segments.join("/")));
        }
    }
    assert!(routes.len() > 50, "{routes:?}");
    routes
}

fn assert_refused(answer: &Answer, name: &str) {
    answer.problem(400, "invalid-argument");
    contains_all(answer.text(), &[&format!("would ignore `{name}`")]);
}

#[test]
fn every_mutating_route_refuses_a_dry_run_or_a_condition_in_its_query() {
    let broker = Broker::start(&[]);
    for (method, path) in mutating_routes(&broker) {
        for name in ["dry_run", "dryRun", "preview", "if-empty"] {
            assert_refused(
                &send(&broker, &method, &format!("{path}?_=1&{name}=1"), &json!({})),
                name,
            );
        }
    }
}

#[test]
fn a_route_that_changes_many_messages_refuses_selectors_in_its_query() {
    let broker = Broker::start(&[]);
    let routes = mutating_routes(&broker).into_iter().filter(|(method, path)| {
        let is_bulk = ["/purge", "/redrive", "/pause", "/resume", "/seek", "/cancel"]
            .iter()
            .any(|action| path.ends_with(action));
        let is_in_queue = path.contains("/queues/") || path.contains("/schemas/");
        is_in_queue && (is_bulk || method != "POST")
    });
    for (method, path) in routes {
        for name in ["where", "filter", "group", "lane", "ids[]", "until", "limit", "version"] {
            assert_refused(&send(&broker, &method, &format!("{path}?{name}=1"), &json!({})), name);
        }
    }
}

#[test]
fn a_consumer_may_name_its_group_in_every_request() {
    let broker = Broker::start(&[]);
    let call = |action: &str, body: Value| {
        let path = format!("/api/v1/queues/orders/{action}?group=billing&consumer=w1");
        let answer = post(&broker, &path, &body);
        assert!(answer.status < 300, "{action}: {}", answer.text());
        answer
    };
    let fetch = || {
        let fetched = call("fetch", json!({"group": "billing", "wait_ms": 60_000})).ok();
        fetched["messages"][0]["lease_id"].clone()
    };
    call("messages", json!([{"payload_text": "a"}, {"payload_text": "b"}]));

    let lease = fetch();
    call("progress", json!({"lease_id": lease, "percent": 50}));
    call("extend", json!({"lease_ids": [lease], "visibility_timeout_ms": 60_000}));
    call("release", json!({"lease_ids": [lease]}));
    call("nack", json!({"lease_ids": [fetch()], "delay_ms": 0}));
    call("reject", json!({"lease_ids": [fetch()]}));
    call("ack", json!({"lease_ids": [fetch()]}));

    assert_eq!(get(&broker, "/api/v1/queues/orders").ok()["depth"], 0);
    assert_eq!(call("dlq/purge", json!({"group": "billing"})).ok()["purged"], 1);
}

#[test]
fn a_parameter_is_refused_only_if_it_contradicts_the_request_or_would_restrict_it() {
    let broker = Broker::start(&[]);
    let queue = "/api/v1/queues/orders";
    post(&broker, &format!("{queue}/messages"), &json!({"payload_text": "a"})).ok();
    let first = "01KBCS6XTW0000000000000005";
    let second = "01KBCS6XTW0000000000000006";
    let ids = json!({"ids": [first, second]});

    for (request, body, refused) in [
        ("fetch?group=default&max=10&wait_ms=5", json!({}), None),
        ("fetch?limit=2&queue=orders", json!({"max": 2}), None),
        ("fetch?max=1", json!({"max": 2}), Some("max")),
        ("fetch?group=billing", json!({}), Some("group")),
        ("fetch?group=billing", json!({"group": "crm"}), Some("group")),
        ("fetch?where=true", json!({}), Some("where")),
        ("ack?queue=other", json!({"lease_ids": []}), Some("queue")),
        ("messages?delay=1", json!({"payload_text": "b"}), Some("delay")),
        ("messages?delay_ms=1", json!({"payload_text": "b", "delay_ms": 1}), None),
        ("messages/purge?lane=a%20b&dry_run", json!({"lane": "a b", "dry_run": true}), None),
        ("messages/purge?dry_run=true", json!({"lane": "", "dry_run": false}), Some("dry_run")),
        (&format!("dlq/purge?ids={second},{first}"), ids.clone(), None),
        (&format!("dlq/purge?ids={first}"), ids.clone(), Some("ids")),
        ("dlq/purge?reason=rejected", json!({}), Some("reason")),
        ("pause?for_ms=1000", json!({}), Some("for_ms")),
        ("pause?reason=deploy&force=true", json!({}), None),
    ] {
        let answer = post(&broker, &format!("{queue}/{request}"), &body);
        match refused {
            Some(name) => assert_refused(&answer, name),
            None => assert!(answer.status < 300, "{request}: {}", answer.text()),
        }
    }

    let deleted = send(&broker, "DELETE", &format!("{queue}?force=1"), &json!({"queue": "orders"}));
    assert_eq!(deleted.status, 204);
}

#[test]
fn every_mutating_route_accepts_harmless_parameters() {
    let [plain, with_query] =
        ["", "?_=1767225600&ts=1&0.25&request_id=a&utm_source=cron&dry_run=false"].map(|query| {
            let broker = Broker::start(&[]);
            let outcomes = mutating_routes(&broker).into_iter().map(|(method, path)| {
                let answer = send(&broker, &method, &format!("{path}{query}"), &json!({}));
                (
                    method,
                    path,
                    answer.status,
                    (answer.status == 400).then(|| answer.text().to_owned()),
                )
            });
            outcomes.collect::<Vec<_>>()
        });
    assert_eq!(plain, with_query);
}

#[test]
fn a_refused_request_changes_nothing() {
    let broker = Broker::start(&[]);
    let queue = "/api/v1/queues/orders";
    post(&broker, &format!("{queue}/messages"), &json!({"payload_text": "a"})).ok();

    assert_refused(&ask(broker.http, "DELETE", &format!("{queue}?dry%5Frun"), &[], b""), "dry_run");
    assert_refused(&ask(broker.http, "DELETE", queue, &[], b"dry_run=true"), "dry_run");
    assert_refused(&send(&broker, "DELETE", queue, &json!({"group": "billing"})), "group");
    contains_all(
        post(&broker, &format!("{queue}/dlq/purge?where=true"), &json!({})).text(),
        &["put it in the JSON body"],
    );
    post(&broker, &format!("{queue}/purge?customer=ada"), &json!({}))
        .problem(400, "invalid-argument");
    assert_eq!(get(&broker, queue).ok()["depth"], 1);

    assert_eq!(
        ask(
            broker.http,
            "DELETE",
            &format!("{queue}?queue=orders&ticket=7&with_dead_letters=true"),
            &[],
            b""
        )
        .status,
        204
    );
}

#[test]
fn the_query_of_a_registration_may_only_repeat_its_json_body() {
    let broker = Broker::start(&[]);
    let body = json!({"files": {"order.proto": ORDER}, "message_type": "shop.v1.Order"});
    assert_refused(&post(&broker, "/api/v1/schemas/orders?rules=enforce", &body), "rules");
    assert_refused(
        &post(&broker, "/api/v1/schemas/orders?message_type=shop.v1.Receipt", &body),
        "message_type",
    );
    post(&broker, "/api/v1/schemas/orders?message_type=shop.v1.Order", &body).ok();
}
