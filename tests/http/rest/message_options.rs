//! Lane, priority and delay key: every form of publish accepts them, and every view of a message
//! shows them.

use serde_json::{Value, json};

use super::{get, post, register_order, send};
use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::http::ask;

const MESSAGES: &str = "/api/v1/queues/q/messages";

fn marks(message: &Value) -> Value {
    json!([message["lane"], message["priority"]])
}

#[test]
fn every_way_to_publish_takes_lane_and_priority_and_every_view_shows_them() {
    let broker = Broker::start(&[]);
    post(&broker, MESSAGES, &json!({"payload_text": "", "lane": "<a>", "priority": 9})).ok();
    post(
        &broker,
        MESSAGES,
        &json!([{"payload_text": "", "priority": 0}, {"payload_text": "", "priority": 4}]),
    )
    .ok();
    let headers = [
        ("content-type", "application/octet-stream"),
        ("qwerq-message", r#"{"lane": "\u00fc", "priority": 1}"#),
    ];
    ask(broker.http, "POST", MESSAGES, &headers, b"raw").ok();
    let stored: Vec<_> = get(&broker, MESSAGES).ok()["messages"]
        .as_array()
        .expect("a list")
        .iter()
        .map(marks)
        .collect();
    assert_eq!(stored, [json!(["<a>", 9]), json!([null, 0]), json!([null, null]), json!(["ü", 1])]);

    let raw = ask(broker.http, "GET", MESSAGES, &[("accept", "application/octet-stream")], b"");
    assert_eq!(
        marks(
            &serde_json::from_str(raw.header("qwerq-message").expect("the header")).expect("JSON")
        ),
        stored[0]
    );

    let page = get(&broker, "/queues/q/messages");
    contains_all(
        page.text(),
        &["<dt>Lane</dt><dd>ü</dd>", "<dt>Priority</dt><dd>0</dd>", ">priority 9<"],
    );
    assert!(!page.text().contains("<dd><a>"), "a lane is no markup");

    let fetched = &post(&broker, "/api/v1/queues/q/fetch", &json!({"max": 1})).ok()["messages"][0];
    assert_eq!(marks(fetched), stored[0]);
    post(
        &broker,
        "/api/v1/queues/q/reject",
        &json!({"lease_ids": [fetched["lease_id"]], "reason": "no"}),
    )
    .ok();
    assert_eq!(marks(&get(&broker, "/api/v1/queues/q/dlq").ok()["letters"][0]), stored[0]);

    contains_all(
        get(&broker, "/queues/q/dead-letters").text(),
        &["<dt>Lane</dt>", "<dt>Priority</dt><dd>9</dd>"],
    );
    for priority in [json!(10), json!(-1), json!(1.5), json!("high")] {
        let problem = post(&broker, MESSAGES, &json!({"payload_text": "", "priority": priority}))
            .problem(400, "invalid-argument");
        assert!(problem.to_string().contains("priority"), "{problem}");
    }
}

#[test]
fn a_replacement_is_reported_and_frees_its_slot_in_the_lane() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", "/api/v1/queues/q", &json!({"lane_max_messages": 1})).ok();
    let message = |lane: &str, key: &str, delay_ms: u64| json!({"payload_text": "", "lane": lane, "delay_key": key, "delay_ms": delay_ms});
    let later = |lane, key| message(lane, key, 3_600_000);
    assert_eq!(post(&broker, MESSAGES, &later("a", "k")).ok()["replaced"], Value::Null);
    assert_eq!(post(&broker, MESSAGES, &later("a", "k")).ok()["replaced"], true);
    assert_eq!(
        post(&broker, MESSAGES, &json!([later("a", "k"), later("a", "k"), later("a", "k")])).ok()["published"],
        3
    );
    assert_eq!(
        post(&broker, MESSAGES, &later("a", "other")).problem(409, "queue-full")["details"]["lane"],
        "a"
    );
    // A replacement can move to another lane, unless that lane is full.
    assert_eq!(
        post(&broker, MESSAGES, &json!([later("b", "k"), later("a", "other"), later("a", "k")]))
            .ok()["refused"],
        1
    );
    assert_eq!(post(&broker, MESSAGES, &message("b", "k", 1)).ok()["replaced"], true);

    let fetched =
        &post(&broker, "/api/v1/queues/q/fetch", &json!({"wait_ms": 50_000})).ok()["messages"][0];
    assert_eq!((&fetched["lane"], &fetched["delay_key"]), (&json!("b"), &json!("k")));
}

#[test]
fn the_lane_options_are_set_shown_and_removed() {
    let broker = Broker::start(&[]);
    register_order(&broker, "q");
    let patch = |options| send(&broker, "PATCH", "/api/v1/queues/q", &options);
    let options = &patch(json!({"lane_by": "state", "rate": "100 / 1s", "lane_rate": "3/10s"}))
        .ok()["options"];
    assert_eq!(
        json!([options["lane_by"], options["rate"], options["lane_rate"]]),
        json!(["state", "100/s", "3/10s"])
    );

    post(&broker, MESSAGES, &json!({"body": {"state": "STATE_PAID"}, "lane": "ignored"})).ok();
    assert_eq!(get(&broker, MESSAGES).ok()["messages"][0]["lane"], "1");
    assert_eq!(
        get(&broker, "/api/v1/asyncapi.json").json()["channels"]["q"]["x-qwerq-lane-by"],
        "state"
    );

    contains_all(
        get(&broker, "/queues/q/publish").text(),
        &["placeholder=\"from state\" disabled", "name=\"priority\"", "name=\"delay_key\""],
    );
    contains_all(
        get(&broker, "/queues/q/options").text(),
        &["name=\"lane_by\" value=\"state\"", "name=\"lane_max_messages\" value=\"none\""],
    );
    for wrong in [
        json!({"rate": "100"}),
        json!({"lane_rate": "1/2h"}),
        json!({"rate": ""}),
        json!({"lane_by": "placedAt.seconds"}),
    ] {
        patch(wrong).problem(400, "invalid-argument");
    }

    let removed = patch(json!({"lane_by": "none", "rate": "none"})).ok();
    assert_eq!(
        json!([removed["options"]["lane_by"], removed["options"]["rate"]]),
        json!(["none", "none"])
    );

    contains_all(&removed["notes"].to_string(), &["keep their lanes"]);
    assert!(
        !get(&broker, "/new?mode=stream").text().contains("name=\"lane_"),
        "a stream has no lanes"
    );
}
