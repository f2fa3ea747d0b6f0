//! `/api/v1/queues` and the routes of a single queue.

use serde_json::json;

use super::{get, post, send};
use crate::support::broker::Broker;
use crate::support::cli::{json_lines, run_ok};
use crate::support::http::ask;
use crate::support::patience::until;
use crate::support::raw::Raw;

#[test]
fn a_queue_is_created_read_updated_purged_and_deleted() {
    let broker = Broker::start(&[]);
    let made = send(&broker, "PUT", "/api/v1/queues/jobs", &json!({"max_deliveries": 10})).ok();
    assert_eq!(
        (&made["name"], &made["options"]["max_deliveries"], &made["depth"]),
        (&json!("jobs"), &json!(10), &json!(0))
    );

    send(&broker, "PUT", "/api/v1/queues/jobs", &json!({"max_deliveries": 10})).ok();
    send(&broker, "PUT", "/api/v1/queues/jobs", &json!({"max_deliveries": 11}))
        .problem(409, "queue-exists");
    let changed =
        send(&broker, "PATCH", "/api/v1/queues/jobs", &json!({"visibility_timeout_ms": 60_000}))
            .ok();
    assert_eq!(
        (&changed["options"]["visibility_timeout_ms"], &changed["options"]["max_deliveries"]),
        (&json!(60_000), &json!(10))
    );

    post(
        &broker,
        "/api/v1/queues/jobs/messages",
        &json!([{"payload_text": "a"}, {"payload_text": "b"}]),
    )
    .ok();
    assert_eq!(get(&broker, "/api/v1/queues/jobs").ok()["depth"], 2);
    assert_eq!(post(&broker, "/api/v1/queues/jobs/purge", &json!({})).ok(), json!({"purged": 2}));
    assert_eq!(ask(broker.http, "DELETE", "/api/v1/queues/jobs", &[], b"").status, 204);
    get(&broker, "/api/v1/queues/jobs").problem(404, "queue-not-found");
}

#[test]
fn a_purge_with_an_end_keeps_later_messages_and_their_idempotency_keys() {
    let broker = Broker::start(&[]);
    let queue = "/api/v1/queues/jobs";
    let publish = |name: &str| {
        [0, 3_600_000].map(|delay_ms| {
            let key = format!("{name}-{delay_ms}");
            let message =
                json!({"payload_text": name, "delay_ms": delay_ms, "idempotency_key": key});
            post(&broker, &format!("{queue}/messages"), &message).ok()["duplicate"] == true
        })
    };
    publish("counted");
    let counted = get(&broker, queue).ok();
    publish("later");

    let end = format!("end_seq={}&end_delayed={}", counted["next_seq"], counted["next_delayed"]);
    for purged in [2, 0] {
        let answer = post(&broker, &format!("{queue}/purge?{end}"), &json!({})).ok();
        assert_eq!(answer, json!({"purged": purged}));
    }
    assert_eq!(get(&broker, queue).ok()["depth"], 2);
    assert_eq!([publish("later"), publish("counted")], [[true; 2], [false; 2]]);
}

#[test]
fn a_purge_of_some_messages_never_removes_all_by_mistake() {
    let broker = Broker::start(&[]);
    let all = "/api/v1/queues/jobs/purge";
    let path = "/api/v1/queues/jobs/messages/purge";
    post(
        &broker,
        "/api/v1/queues/jobs/messages",
        &json!([{"payload_text": "a", "lane": "acme"}, {"payload_text": "b"}]),
    )
    .ok();
    post(&broker, &format!("{all}?lane=acme"), &json!({})).problem(400, "invalid-argument");
    post(&broker, all, &json!({"lane": "acme"})).problem(400, "invalid-argument");
    post(&broker, &format!("{path}?dry_run=true"), &json!({"lane": "acme"}))
        .problem(400, "invalid-argument");

    // A program with an unset lane variable sends one of these bodies.
    for body in [json!({}), json!({"lane": null}), json!({"dry_run": true})] {
        post(&broker, path, &body).problem(400, "invalid-argument");
    }
    post(&broker, path, &json!({"lane": "acme", "where": ""})).problem(400, "invalid-expression");
    assert_eq!(
        post(&broker, path, &json!({"lane": "acme", "dry_run": true})).ok(),
        json!({"purged": 1})
    );
    assert_eq!(get(&broker, "/api/v1/queues/jobs").ok()["depth"], 2);
    assert_eq!(post(&broker, path, &json!({"lane": "acme"})).ok(), json!({"purged": 1}));
    assert_eq!(get(&broker, "/api/v1/queues/jobs").ok()["depth"], 1);
}

#[test]
fn deleting_a_queue_keeps_its_dead_letters_by_default() {
    let broker = Broker::start(&[]);
    let delete = |path: &str| ask(broker.http, "DELETE", path, &[], b"").status;
    for (query, letters) in [("", 200), ("?with_dead_letters=true", 404)] {
        post(&broker, "/api/v1/queues/jobs/messages", &json!({"payload_text": "a"})).ok();
        let leased = post(&broker, "/api/v1/queues/jobs/fetch", &json!({})).ok();
        post(
            &broker,
            "/api/v1/queues/jobs/reject",
            &json!({"lease_ids": [leased["messages"][0]["lease_id"]]}),
        )
        .ok();
        assert_eq!(delete(&format!("/api/v1/queues/jobs{query}")), 204);
        assert_eq!(get(&broker, "/api/v1/queues/jobs.dlq").status, letters, "{query}");
    }
    assert_eq!(delete("/api/v1/queues/jobs?with_dead_letters=true"), 404);
}

#[test]
fn rest_and_the_cli_return_the_same_queue_json() {
    let broker = Broker::start(&[]);
    post(&broker, "/api/v1/queues/orders/messages", &json!({"payload_text": "a"})).ok();
    let mut shown = json_lines(&broker, &["queue", "info", "orders", "--json"]).remove(0);
    let mut later = get(&broker, "/api/v1/queues/orders").ok();
    let wait = |queue: &mut serde_json::Value| {
        queue["oldest_wait_ms"].take().as_u64().expect("a message waits")
    };
    assert!(wait(&mut shown) <= wait(&mut later));
    assert_eq!(later, shown);
}

#[test]
fn queues_are_listed_in_pages() {
    let broker = Broker::start(&[]);
    for name in ["b", "a", "c-orders", "d-orders"] {
        send(&broker, "PUT", &format!("/api/v1/queues/{name}"), &json!({})).ok();
    }
    let names = |path: &str| {
        let page = get(&broker, path).ok();
        let names: Vec<_> = page["queues"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|queue| queue["name"].clone())
            .collect();
        (json!(names), page["next"].clone())
    };
    assert_eq!(names("/api/v1/queues"), (json!(["a", "b", "c-orders", "d-orders"]), json!(null)));
    assert_eq!(names("/api/v1/queues?limit=2"), (json!(["a", "b"]), json!("b")));
    assert_eq!(
        names("/api/v1/queues?limit=2&after=b"),
        (json!(["c-orders", "d-orders"]), json!(null))
    );
    assert_eq!(
        names("/api/v1/queues?search=orders&limit=1"),
        (json!(["c-orders"]), json!("c-orders"))
    );
    assert_eq!(
        names("/api/v1/queues?search=orders&limit=1&after=c-orders"),
        (json!(["d-orders"]), json!(null))
    );
    assert_eq!(names("/api/v1/queues?after=d-orders"), (json!([]), json!(null)));
    get(&broker, "/api/v1/queues?limit=many").problem(400, "invalid-argument");
}

#[test]
fn invalid_queue_requests_get_specific_errors() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/.hidden", &json!({})).problem(400, "invalid-name");
    send(&broker, "PUT", "/api/v1/queues/a.dlq", &json!({})).problem(403, "reserved-queue");
    send(&broker, "PUT", "/api/v1/queues/a%20b", &json!({})).problem(400, "invalid-name");
    send(&broker, "PUT", "/api/v1/queues/a", &json!({"mode": "pile"}))
        .problem(400, "invalid-argument");
    let typo = send(&broker, "PUT", "/api/v1/queues/a", &json!({"max_delivery": 1}))
        .problem(400, "invalid-argument");
    assert!(
        typo["detail"].as_str().is_some_and(|detail| detail.contains("max_delivery")),
        "{typo}"
    );

    let headers = [super::JSON];
    ask(broker.http, "PUT", "/api/v1/queues/a", &headers, b"{").problem(400, "invalid-argument");
    ask(broker.http, "PUT", "/api/v1/queues/a", &[("content-type", "text/plain")], b"{}")
        .problem(415, "unsupported");
    ask(broker.http, "PUT", "/api/v1/queues/a", &[], b"{}").problem(415, "unsupported");
    ask(
        broker.http,
        "PUT",
        "/api/v1/queues/a",
        &[("content-type", "application/x-protobuf")],
        b"{}",
    )
    .problem(415, "unsupported");
    get(&broker, "/api/v1/nothing").problem(404, "unsupported");
    let answer = post(&broker, "/api/v1/queues/a", &json!({}));
    answer.problem(405, "unsupported");
    let allow = answer.header("allow").expect("the methods");
    assert!(
        ["GET", "PUT", "PATCH", "DELETE"].iter().all(|method| allow.contains(method)),
        "{allow}"
    );
}

#[test]
fn a_long_backlog_behind_a_failed_key_counts_as_not_ready() {
    let broker = Broker::start(&[]);
    let messages = vec![json!({"payload_text": "x", "ordering_key": "customer-7"}); 3_000];
    post(&broker, "/api/v1/queues/keyed/messages", &json!(messages)).ok();
    let fetched = post(&broker, "/api/v1/queues/keyed/fetch", &json!({"max": 1})).ok();
    let leases: Vec<_> = fetched["messages"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|message| &message["lease_id"])
        .collect();
    assert_eq!(leases.len(), 1);

    post(
        &broker,
        "/api/v1/queues/keyed/nack",
        &json!({"lease_ids": leases, "delay_ms": 3_600_000}),
    )
    .ok();
    let queue = get(&broker, "/api/v1/queues/keyed").ok();
    assert_eq!(
        (&queue["depth"], &queue["backing_off"], &queue["ready"]),
        (&json!(3_000), &json!(1), &json!(0))
    );
}

#[test]
fn a_queue_shows_its_consumers_and_its_oldest_wait() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let shown = || {
        let rest = get(&broker, "/api/v1/queues/mails").ok();
        let listed = json_lines(&broker, &["queue", "list", "--json"]).remove(0);
        assert_eq!(
            (&rest["consumers"], rest["oldest_wait_ms"].is_null()),
            (&listed["consumers"], listed["oldest_wait_ms"].is_null())
        );
        (listed["consumers"].as_u64().expect("a number"), listed["oldest_wait_ms"].as_u64())
    };
    post(
        &broker,
        "/api/v1/queues/mails/messages",
        &json!({"payload_text": "later", "delay_ms": 3_600_000}),
    )
    .ok();
    assert_eq!(shown(), (0, None), "a delayed message does not wait");

    raw.publish_payloads("mails", &[b"first"]);
    until("the wait grows without a group", || shown().1 > Some(20));
    raw.consume("mails", "mailer", 1);
    raw.take_one();
    assert_eq!(shown(), (1, None), "a message in flight does not wait");

    raw.publish_payloads("mails", &[b"second"]);
    assert!(shown().1.is_some());
    let table = run_ok(&broker, &["queue", "list"]);
    assert!(
        table.contains("CONTRACT  CONSUMERS  OLDEST WAIT\n") && table.ends_with("s\n"),
        "{table}"
    );
}
