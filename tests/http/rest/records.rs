//! Find, status, progress, results and finished messages, by REST and on the dashboard's pages.

use serde_json::{Value, json};

use super::{ORDER, get, post, send};
use crate::rights::{self, ADMIN, request, token};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;

const QUEUE: &str = "/api/v1/queues/q";

fn shop() -> Broker {
    let broker = Broker::start(&["--visibility-timeout", "1h", "--retry-backoff", "none"]);
    let contract = json!({"files": {"order.proto": ORDER}, "message_type": "shop.v1.Order", "result_type": "shop.v1.Receipt"});
    post(&broker, "/api/v1/schemas/q", &contract).ok();
    send(&broker, "PATCH", QUEUE, &json!({"keep_finished_ms": 3_600_000, "find_by": "id"})).ok();
    broker
}

/// Publishes an order and fetches it. Returns the path of its status, and its lease.
fn held(broker: &Broker, order: &str) -> (String, Value) {
    let published =
        post(broker, &format!("{QUEUE}/messages"), &json!({"body": {"id": order}})).ok();
    (format!("{QUEUE}/messages/{}/status", published["id"].as_str().expect("an id")), fetch(broker))
}

fn fetch(broker: &Broker) -> Value {
    post(broker, &format!("{QUEUE}/fetch"), &json!({"wait_ms": 60_000})).ok()["messages"][0]["lease_id"].clone()
}

fn ack(lease: &Value, result: &Value) -> Value {
    json!({"lease_ids": [lease], "result": result})
}

#[test]
fn the_status_follows_a_message_from_its_progress_to_its_result() {
    let broker = shop();
    let (status, lease) = held(&broker, "4711");
    let progress = json!({"lease_id": lease, "percent": 40, "text": "<b>taxes</b>"});
    assert_eq!(post(&broker, &format!("{QUEUE}/progress"), &progress).status, 204);
    post(&broker, "/api/v1/queues/other/progress", &progress).problem(409, "stale-lease");
    let running = get(&broker, &status).ok();
    assert_eq!(
        (&running["state"], &running["progress"]),
        (&json!("in-flight"), &json!({"percent": 40, "text": "<b>taxes</b>"}))
    );
    for page in ["/queues/q?state=in-flight", "/queues/q/message?seq=0", "/search?q=4711"] {
        contains_all(&broker.get(page).1, &["40%: &#60;b&#62;taxes"]);
    }

    let result = json!({"body": {"orderId": "4711"}});
    assert_eq!(post(&broker, &format!("{QUEUE}/ack"), &ack(&lease, &result)).ok()["settled"], 1);
    post(&broker, &format!("{QUEUE}/progress"), &progress).problem(409, "stale-lease");
    let done = get(&broker, &status).ok();
    assert_eq!(
        json!([done["state"], done["outcome"], done["result"], done["progress"]]),
        json!(["finished", "acknowledged", result, null])
    );

    let unknown = get(&broker, &format!("{QUEUE}/messages/01KBCS6XTW0000000000000001/status")).ok();
    assert!(unknown["state"] == "unknown" && unknown["note"].is_string(), "{unknown}");
    get(&broker, &format!("{QUEUE}/messages/4711/status")).problem(400, "invalid-argument");
}

#[test]
fn an_invalid_result_dead_letters_the_message_and_a_malformed_ack_does_nothing() {
    let broker = shop();
    send(&broker, "PATCH", QUEUE, &json!({"on_failure": "retry-forever"})).ok();
    let large = json!({"body": {"orderId": "x".repeat(70_000)}});
    for result in [json!({"body": {"oderId": "a"}}), json!({"payload_base64": "/w=="}), large] {
        let (status, lease) = held(&broker, "a");
        for wrong in
            [ack(&lease, &json!({})), json!({"lease_ids": [lease, lease], "result": {"body": {}}})]
        {
            post(&broker, &format!("{QUEUE}/ack"), &wrong).problem(400, "invalid-argument");
        }
        assert_eq!(get(&broker, &status).ok()["state"], "in-flight");
        let answer = post(&broker, &format!("{QUEUE}/ack"), &ack(&lease, &result));
        assert!([413, 422].contains(&answer.status), "{}", answer.text());
        let dead = get(&broker, &status).ok();
        assert!(
            dead["state"] == "dead-letter"
                && dead["error"].as_str().is_some_and(|error| error.contains("result")),
            "{dead}"
        );
    }
}

#[test]
fn finished_messages_are_listed_in_pages_searched_found_and_purged() {
    let broker = shop();
    for order in ["a", "b", "c"] {
        let (_, first) = held(&broker, order);
        post(
            &broker,
            &format!("{QUEUE}/nack"),
            &json!({"lease_ids": [first], "reason": format!("<i>{order} is late")}),
        )
        .ok();
        post(
            &broker,
            &format!("{QUEUE}/ack"),
            &ack(&fetch(&broker), &json!({"body": {"orderId": format!("for-{order}")}})),
        )
        .ok();
    }

    let list = |query: &str| get(&broker, &format!("{QUEUE}/finished?{query}")).ok();
    let ids = |page: &Value| {
        page["messages"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|it| it["body"]["id"].clone())
            .collect::<Value>()
    };
    let first = list("limit=2");
    assert_eq!(
        [ids(&first), ids(&list(&format!("before={}", first["next"])))],
        [json!(["c", "b"]), json!(["a"])]
    );
    assert_eq!(
        [ids(&list("where=id%3D%3D'b'")), ids(&list("outcome=dropped"))],
        [json!(["b"]), json!([])]
    );
    assert_eq!(first["records"], get(&broker, QUEUE).ok()["records"]);
    for query in ["finished?outcome=won", "finished?since=yesterday"] {
        get(&broker, &format!("{QUEUE}/{query}")).problem(400, "invalid-argument");
    }
    get(&broker, "/api/v1/find?value=").problem(400, "invalid-argument");
    assert_eq!(ids(&get(&broker, "/api/v1/find?value=b&queue=q").ok()), json!(["b"]));

    for page in ["/search?q=b", "/queues/q?state=finished&q=b+is+late", "/queues/q?q=id+%3D%3D+'b'"]
    {
        let page = broker.get(page).1;
        contains_all(
            &page,
            &["&#60;i&#62;b is late", "acknowledged by http in attempt 2", "for-b"],
        );
        assert!(!page.contains("for-a"), "{page}");
    }

    contains_all(
        &broker.get("/queues/q").1,
        &["Finished</span> <b>3</b>", "for-a", "Records since"],
    );

    assert_eq!(get(&broker, QUEUE).ok()["records"]["next_record"], 3);
    assert_eq!(
        post(&broker, &format!("{QUEUE}/finished/purge?end_record=1"), &json!({})).ok(),
        json!({"purged": 1})
    );
    assert_eq!(
        post(&broker, &format!("{QUEUE}/finished/purge"), &json!({})).ok(),
        json!({"purged": 2})
    );
    let nothing = get(&broker, "/api/v1/find?value=b").ok();
    assert!(nothing["messages"] == json!([]) && nothing["notes"][0].is_string(), "{nothing}");

    post(&broker, &format!("{QUEUE}/ack"), &json!({"lease_ids": [held(&broker, "d").1]})).ok();
    let no_records = json!({"keep_finished_ms": 0});
    let refused = send(&broker, "PATCH", QUEUE, &no_records).problem(409, "harmful-change");
    contains_all(&refused["detail"].to_string(), &["erases the queue's 1 record"]);
    send(&broker, "PATCH", &format!("{QUEUE}?force=true"), &no_records).ok();
    send(&broker, "PUT", "/api/v1/queues/plain", &json!({})).ok();
    for page in ["/queues/plain?state=finished", "/search?q=nothing"] {
        contains_all(&broker.get(page).1, &["--keep-finished 7d"]);
    }
}

#[test]
fn find_is_limited_to_the_queues_of_a_token_and_hides_results_from_publishers() {
    let broker = rights::start();
    let mut status = String::new();
    for queue in ["secret", "orders"] {
        let ask = |method, rest: &str, body| {
            request(&broker, ADMIN, method, &format!("/api/v1/queues/{queue}{rest}"), &body).ok()
        };
        ask("PUT", "", json!({"keep_finished_ms": 3_600_000}));
        let published =
            ask("POST", "/messages", json!({"payload_text": "x", "ordering_key": "4711"}));
        ask(
            "POST",
            "/ack",
            ack(
                &ask("POST", "/fetch", json!({}))["messages"][0]["lease_id"],
                &json!({"body": {"total": 7}}),
            ),
        );
        status = format!(
            "/api/v1/queues/{queue}/messages/{}/status",
            published["id"].as_str().expect("an id")
        );
    }

    let reader = token(&broker, "reader", &[("look", "orders")]);
    let publisher = token(&broker, "shop", &[("publish", "orders")]);
    let seen = |secret: &str, path: &str| request(&broker, secret, "GET", path, &Value::Null);
    for path in
        ["/api/v1/find?value=4711", "/api/v1/find?value=none", "/search?q=4711", "/search?q=none"]
    {
        let [by_admin, by_reader] =
            [ADMIN, &reader].map(|secret| seen(secret, path).text().to_owned());
        assert!(
            by_admin.contains("secret")
                && by_reader.contains("orders")
                && !by_reader.contains("secret"),
            "{path}: {by_reader}"
        );
    }

    assert_eq!(seen(&publisher, "/api/v1/find?value=4711").ok()["messages"], json!([]));
    assert_eq!(seen(&reader, &status).ok()["result"]["payload_text"], r#"{"total":7}"#);
    let withheld = seen(&publisher, &status).ok();
    assert_eq!(
        json!([withheld["state"], withheld["withheld"], withheld["result"]]),
        json!(["finished", true, null])
    );
}
