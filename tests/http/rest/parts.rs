//! Maximum delays, unique keys and fan-in sets, over REST and on the dashboard.

use serde_json::json;

use super::{JSON, get, post, register_order};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::http::ask;

#[test]
fn a_delayed_set_shows_how_many_parts_have_finished() {
    let broker = Broker::start(&[]);
    let publish =
        |queue: &str, message| post(&broker, &format!("/api/v1/queues/{queue}/messages"), &message);
    let id = publish(
        "reports",
        json!({"body": 1, "delay_key": "may", "delay_ms": 86_400_000, "parts": {"count": 3}}),
    )
    .ok()["id"]
        .clone();
    let part = |key: &str, index: u32| json!({"body": index, "part": {"queue": "reports", "delay_key": key, "index": index, "id": id}});
    assert_eq!(
        publish("pages", json!([part("may", 0), part("may", 1), part("may", 2)])).ok()["published"],
        3
    );
    assert_eq!(publish("pages", part("june", 0)).ok()["late"], true);

    publish("pages", part("may", 3)).problem(400, "invalid-argument");
    run_ok(&broker, &["consume", "pages", "-n", "2"]);
    let waiting = get(&broker, "/api/v1/queues/reports/delayed").ok();
    assert_eq!(
        waiting["messages"][0]["parts"],
        json!({"count": 3, "acknowledged": 2, "failed": 0, "missing": 1, "require_success": true})
    );
    contains_all(get(&broker, "/queues/reports/delayed").text(), &["2 of 3 parts have ended"]);

    let twice =
        publish("jobs", json!([{"body": 1, "unique_key": "7"}, {"body": 2, "unique_key": "7"}]))
            .ok();
    assert_eq!(
        [&twice["results"][0]["duplicate"], &twice["results"][1]["duplicate"]],
        [false, true]
    );

    publish(
        "edits",
        json!({"body": 1, "delay_key": "doc", "delay_ms": 86_400_000, "max_delay_ms": 3_600_000}),
    )
    .ok();
    let edits = get(&broker, "/api/v1/queues/edits/delayed").ok();
    assert_eq!(edits["messages"][0]["due_at"], edits["messages"][0]["latest_due_at"]);
}

#[test]
fn a_part_needs_permission_on_both_queues_even_beside_an_invalid_message() {
    let broker = Broker::start(&[]);
    register_order(&broker, "pages");
    run_ok(&broker, &["queue", "update", "pages", "--on-invalid", "dlq"]);
    run_ok(
        &broker,
        &["publish", "reports", "may", "--delay", "1d", "--delay-key", "may", "--parts", "1"],
    );
    let part =
        |body| json!({"body": body, "part": {"queue": "reports", "delay_key": "may", "index": 0}});
    let invalid = post(&broker, "/api/v1/queues/pages/messages", &part(json!({"nothing": 1})));
    assert_eq!(
        invalid.json()["code"],
        "schema-violation",
        "as a dead letter it would leave its set waiting"
    );

    let create = |args: &[&str]| {
        String::from_utf8(broker.run(args).stdout).expect("a secret is text").trim().to_owned()
    };
    let admin = create(&["token", "create", "root", "--admin", "--yes"]);
    let bearer = format!(
        "Bearer {}",
        create(&["token", "create", "pages", "--publish", "pages", "--auth-token", &admin])
    );
    for body in [
        json!([part(json!({"id": "1"}))]),
        json!([part(json!({"id": "1"})), {"body": {"nothing": 1}}]),
    ] {
        let headers = [JSON, ("authorization", &bearer)];
        ask(
            broker.http,
            "POST",
            "/api/v1/queues/pages/messages",
            &headers,
            body.to_string().as_bytes(),
        )
        .problem(403, "forbidden");
    }
}

#[test]
fn a_retry_may_change_its_parts_but_not_their_order() {
    let broker = Broker::start(&[]);
    let waiting =
        json!({"body": 1, "delay_key": "may", "delay_ms": 86_400_000, "parts": {"count": 3}});
    post(&broker, "/api/v1/queues/reports/messages", &waiting).ok();
    let publish = |text: &str, index: u32| {
        let part = json!({"queue": "reports", "delay_key": "may", "index": index});
        post(&broker, "/api/v1/queues/pages/messages", &json!({"payload_text": text, "part": part}))
    };
    publish("north at 1", 0).ok();
    publish("south at 1", 1).ok();

    publish("south at 1", 0).problem(400, "invalid-argument");
    publish("north at 1", 2).problem(400, "invalid-argument");

    post(&broker, "/api/v1/queues/reports/messages", &waiting).ok();
    for (index, text) in (0..).zip(["north at 2", "south at 2", "west at 2"]) {
        assert_eq!(publish(text, index).ok()["duplicate"], false);
    }
}

#[test]
fn a_released_set_becomes_a_dead_letter_unless_it_accepts_failures() {
    let broker = Broker::start(&[]);
    let waiting =
        json!({"body": 1, "delay_key": "may", "delay_ms": 86_400_000, "parts": {"count": 1}});
    post(&broker, "/api/v1/queues/reports/messages", &waiting).ok();
    let part = |body: u32| {
        post(
            &broker,
            "/api/v1/queues/pages/messages",
            &json!({"body": body, "part": {"queue": "reports", "delay_key": "may", "index": 0}}),
        )
    };
    assert_eq!([&part(1).ok()["duplicate"], &part(1).ok()["duplicate"]], [false, true]);
    assert_eq!(part(2).ok()["duplicate"], false);

    let release =
        || post(&broker, "/api/v1/queues/reports/delayed/release", &json!({"delay_key": "may"}));
    let parts =
        json!({"count": 1, "acknowledged": 0, "failed": 0, "missing": 1, "require_success": true});
    assert_eq!(release().ok(), json!({"parts": parts, "dead_lettered": true}));
    assert_eq!(
        get(&broker, "/api/v1/queues/reports/dlq").ok()["letters"][0]["reason"],
        "parts-failed"
    );
    release().problem(404, "message-not-found");

    let mut lenient = waiting;
    lenient["parts"]["require_success"] = json!(false);
    post(&broker, "/api/v1/queues/reports/messages", &lenient).ok();
    assert_eq!(release().ok()["dead_lettered"], false);
}
