//! Pauses, group options and lanes, and how they appear in the metrics and on the overview page.

use serde_json::json;

use super::{get, post, send};
use crate::support::broker::Broker;

const QUEUE: &str = "/api/v1/queues/q";

#[test]
fn a_group_is_created_with_options_changed_and_paused() {
    let broker = Broker::start(&[]);
    send(&broker, "PUT", QUEUE, &json!({"max_in_flight": 9})).ok();
    let crm = format!("{QUEUE}/groups/crm");
    let created =
        send(&broker, "PUT", &crm, &json!({"options": {"rate": "100/s", "max_in_flight": 5}})).ok();
    assert_eq!(created["own_options"], json!(["max_in_flight", "rate"]));
    for wrong in [
        json!({"rate": "fast", "max_in_flight": 1}),
        json!({"max_deliveries": 0}),
        json!({"mode": "stream"}),
        json!({"rate": 5}),
    ] {
        send(&broker, "PATCH", &crm, &wrong).problem(400, "invalid-argument");
    }

    assert_eq!(get(&broker, &crm).ok(), created);
    let changed =
        send(&broker, "PATCH", &crm, &json!({"max_in_flight": "inherit", "rate": null})).ok();
    assert_eq!(
        (&changed["options"]["max_in_flight"], &changed["own_options"]),
        (&json!(9), &json!(["rate"]))
    );

    post(&broker, &format!("{crm}/pause"), &json!({"for_ms": 0})).problem(400, "invalid-argument");
    post(&broker, &format!("{QUEUE}/groups/nobody/pause"), &json!({}))
        .problem(404, "group-not-found");
    let pause =
        post(&broker, &format!("{crm}/pause"), &json!({"for_ms": 3_600_000})).ok()["pause"].clone();
    assert!(pause["group"] == "crm" && pause["until"].is_string(), "{pause}");

    post(&broker, &format!("{QUEUE}/pause"), &json!({})).ok();
    let resumed = post(&broker, &format!("{crm}/resume"), &json!({})).ok();
    assert!(
        resumed["pause"].is_null()
            && resumed["notes"][0].to_string().contains("queue q is still paused"),
        "{resumed}"
    );

    let queue = get(&broker, QUEUE).ok();
    assert_eq!(
        (&queue["paused"], &queue["groups"][0]["pauses"]),
        (&json!(true), &json!([{"group": null, "until": null}]))
    );

    send(&broker, "PUT", "/api/v1/queues/a", &json!({})).ok();
    let listed = get(&broker, "/api/v1/queues").ok();
    assert_eq!((&listed["queues"][0]["paused"], &listed["queues"][1]), (&json!(false), &queue));
}

#[test]
fn a_lane_of_any_name_is_limited_paused_and_listed() {
    let broker = Broker::start(&[]);
    post(
        &broker,
        &format!("{QUEUE}/messages"),
        &json!([{"payload_text": "a", "lane": "../<b>\r"}, {"payload_text": "b"}]),
    )
    .ok();
    send(
        &broker,
        "PATCH",
        &format!("{QUEUE}/lanes"),
        &json!({"lane": "", "options": {"max_in_flight": 2}}),
    )
    .ok();
    send(
        &broker,
        "PATCH",
        &format!("{QUEUE}/lanes"),
        &json!({"lane": "", "options": {"lane_rate": "1/s"}}),
    )
    .problem(400, "invalid-argument");
    post(&broker, &format!("{QUEUE}/lanes/pause"), &json!({"lane": "a", "group": ""}))
        .problem(400, "invalid-name");
    post(&broker, &format!("{QUEUE}/lanes/pause"), &json!({"lane": "../<b>\r"})).ok();
    let listed = get(&broker, &format!("{QUEUE}/lanes")).ok();
    let lanes = listed["lanes"].as_array().expect("a list").iter();
    let lanes: Vec<_> = lanes
        .map(|lane| {
            json!([lane["name"], lane["waiting"], lane["paused"], lane["options"]["max_in_flight"]])
        })
        .collect();
    assert_eq!(
        (lanes, &listed["total"]),
        (vec![json!(["../<b>\r", 1, true, 0]), json!(["", 1, false, 2])], &json!(2))
    );
    assert!(!get(&broker, "/queues/q/lanes").text().contains("<b>"));
    post(&broker, &format!("{QUEUE}/lanes/resume"), &json!({"lane": "../<b>\r"})).ok();
    assert_eq!(get(&broker, &format!("{QUEUE}/lanes?limit=1")).ok()["lanes"][0]["paused"], false);
}

#[test]
fn pauses_and_limits_show_in_metrics_without_a_missing_consumer_alert() {
    let broker = Broker::start(&["--visibility-timeout", "1h"]);
    let of =
        |name: &str| broker.metric(&format!("qwerq_group_{name}{{queue=\"q\",group=\"crm\"}}"));
    post(&broker, &format!("{QUEUE}/messages"), &json!(vec![json!({"payload_text": "x"}); 3])).ok();
    send(&broker, "PUT", &format!("{QUEUE}/groups/crm"), &json!({"options": {"max_in_flight": 1}}))
        .ok();
    assert_eq!([of("paused"), of("at_limit"), of("max_in_flight")], [0.0, 0.0, 1.0]);

    post(&broker, &format!("{QUEUE}/fetch"), &json!({"group": "crm", "max": 1})).ok();
    assert_eq!([of("at_limit"), of("in_flight")], [1.0, 1.0]);
    send(
        &broker,
        "PATCH",
        &format!("{QUEUE}/groups/crm"),
        &json!({"rate": "30/m", "max_in_flight": 0}),
    )
    .ok();
    assert_eq!(of("max_rate"), 0.5);

    send(&broker, "PATCH", &format!("{QUEUE}/groups/crm"), &json!({"rate": "none"})).ok();
    for (lane, at_limit) in [("other", 0.0), ("", 1.0)] {
        post(&broker, &format!("{QUEUE}/lanes/pause"), &json!({"lane": lane})).ok();
        assert_eq!(of("at_limit"), at_limit, "with the lane {lane:?} paused");
    }

    // The lease shows that crm has a consumer. A new group has none.
    assert!(!get(&broker, "/").text().contains("no consumer"));
    send(&broker, "PUT", &format!("{QUEUE}/groups/idle"), &json!({})).ok();
    assert!(get(&broker, "/").text().contains("no consumer"));
    post(&broker, &format!("{QUEUE}/groups/idle/pause"), &json!({})).ok();
    let page = get(&broker, "/");
    assert!(
        page.text().contains("idle</bdi>) is paused") && !page.text().contains("no consumer"),
        "{}",
        page.text()
    );

    post(&broker, &format!("{QUEUE}/groups/crm/pause"), &json!({})).ok();
    assert_eq!(
        [of("paused"), of("at_limit"), broker.metric("qwerq_queue_paused{queue=\"q\"}")],
        [1.0, 0.0, 0.0]
    );
}
