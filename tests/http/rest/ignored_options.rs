//! A mutating route refuses selectors and options that it would ignore, and accepts harmless
//! parameters.

use serde_json::json;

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
fn every_mutating_route_refuses_selectors_and_options_in_its_query() {
    let broker = Broker::start(&[]);
    for (method, path) in mutating_routes(&broker) {
        for name in [
            "where", "group", "lane", "dry_run", "dryRun", "ids[]", "until", "limit", "version",
            "delay", "if-empty",
        ] {
            assert_refused(
                &send(&broker, &method, &format!("{path}?_=1&{name}=1"), &json!({})),
                name,
            );
        }
    }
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
