//! A route that changes something refuses every parameter and body key that it does not declare,
//! except `_` and the tracing ids.

use serde_json::json;

use super::{ORDER, get, post, send};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::http::{Answer, ask};

/// A mutating route of the OpenAPI document.
struct Route {
    method: String,
    /// Each route names a queue of its own.
    path: String,
    /// The names of its query parameters.
    declared: Vec<String>,
}

fn mutating_routes(broker: &Broker) -> Vec<Route> {
    let document = get(broker, "/api/v1/openapi.json").ok();
    let mut routes = Vec::new();
    for (template, item) in document["paths"].as_object().expect("an object") {
        let operations = item.as_object().expect("an object");
        for (method, operation) in operations.iter().filter(|(method, _)| *method != "get") {
            let number = (routes.len() + 100).to_string();
            let segments: Vec<&str> = template
                .split('/')
                .map(|segment| if segment.starts_with('{') { &number } else { segment })
                .collect();
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let declared = parameters
                .filter(|parameter| parameter["in"] == "query")
                .map(|parameter| parameter["name"].as_str().expect("a name").to_owned())
                .collect();
            routes.push(Route {
                method: method.to_uppercase(),
                path: segments.join("/"),
                declared,
            });
        }
    }
    assert!(routes.len() > 50, "{} routes", routes.len());
    routes
}

fn assert_refused(answer: &Answer, why: &str) {
    answer.problem(400, "invalid-argument");
    contains_all(answer.text(), &[why]);
}

#[test]
fn every_mutating_route_refuses_an_unknown_query_parameter() {
    let broker = Broker::start(&[]);
    for Route { method, path, .. } in mutating_routes(&broker) {
        for name in ["pretend", "only_if_empty", "group"] {
            let answer = send(&broker, &method, &format!("{path}?_=1&{name}=1"), &json!({}));
            assert_refused(&answer, &format!("unknown query parameter `{name}`"));
        }
    }
}

#[test]
fn every_mutating_route_refuses_an_unknown_key_in_its_body() {
    let broker = Broker::start(&[]);
    for Route { method, path, .. } in mutating_routes(&broker) {
        let answer = send(&broker, &method, &path, &json!({"pretend": true}));
        let why = if method == "DELETE" { "a DELETE takes no body" } else { "pretend" };
        assert_eq!(answer.status, 400, "{method} {path}: {}", answer.text());
        assert!(answer.text().contains(why), "{method} {path}: {}", answer.text());
    }
}

#[test]
fn every_mutating_route_knows_the_parameters_that_it_documents() {
    let broker = Broker::start(&[]);
    for Route { method, path, declared } in mutating_routes(&broker) {
        for name in declared {
            let answer = send(&broker, &method, &format!("{path}?{name}=true"), &json!({}));
            assert!(!answer.text().contains("unknown "), "{method} {path}: {}", answer.text());
        }
    }
}

#[test]
fn a_cache_buster_or_a_tracing_id_changes_no_answer() {
    let harmless = "?_=1767225600&request_id=a&correlationId=b&trace-id=c&traceparent=d&";
    let [plain, with_query] = ["", harmless].map(|query| {
        let broker = Broker::start(&[]);
        let outcomes =
            mutating_routes(&broker).into_iter().map(|Route { method, path, .. }| {
                let answer = send(&broker, &method, &format!("{path}{query}"), &json!({}));
                let refusal = (answer.status == 400).then(|| answer.text().to_owned());
                (method, path, answer.status, refusal)
            });
        outcomes.collect::<Vec<_>>()
    });
    assert_eq!(plain, with_query);
}

#[test]
fn a_refused_deletion_changes_nothing_and_names_the_known_parameters() {
    let broker = Broker::start(&[]);
    let queue = "/api/v1/queues/orders";
    let delete = |query: &str, body: &[u8]| {
        ask(broker.http, "DELETE", &format!("{queue}{query}"), &[], body)
    };
    post(&broker, &format!("{queue}/messages"), &json!({"payload_text": "a"})).ok();

    assert_refused(&delete("?dry%5Frun", b""), "`dry_run`");
    assert_refused(&delete("?withDeadLetters=true", b""), "takes only `with_dead_letters`");
    assert_refused(&delete("", b"dry_run=true"), "a DELETE takes no body");
    assert_eq!(get(&broker, queue).ok()["depth"], 1);

    assert_eq!(delete("?request_id=7&with%5Fdead_letters=true", b"").status, 204);
}

#[test]
fn the_query_of_a_registration_may_only_repeat_its_json_body() {
    let broker = Broker::start(&[]);
    let body = json!({"files": {"order.proto": ORDER}, "message_type": "shop.v1.Order"});
    let register = |query: &str| post(&broker, &format!("/api/v1/schemas/orders?{query}"), &body);

    assert_refused(&register("rules=enforce"), "would ignore `rules`");
    assert_refused(&register("message_type=shop.v1.Receipt"), "would ignore `message_type`");
    register("message_type=shop.v1.Order").ok();
}
