//! Schedules over REST. Their rules are tested in `delivery`.

use serde_json::json;

use super::{get, post, register_order, send};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines};
use crate::support::http::ask;

const PATH: &str = "/api/v1/queues/orders/schedules/leap";

#[test]
fn a_schedule_is_created_changed_paused_run_and_deleted() {
    let broker = Broker::start(&[]);
    register_order(&broker, "orders");
    let put = |body| send(&broker, "PUT", PATH, &body);
    put(json!({"cron": "@daily"})).problem(400, "invalid-argument");
    assert_eq!(
        put(json!({"cron": "@daily", "tz": "Berlin", "body": {}})).problem(400, "invalid-argument")
            ["details"]["field"],
        "tz"
    );

    put(json!({"cron": "@daily", "every_ms": 1_000, "body": {}})).problem(400, "invalid-argument");
    put(json!({"cron": "@daily", "body": {"idd": "1"}})).problem(422, "schema-violation");
    let leap = json!({"cron": "0 3 29 2 *", "tz": "Asia/Tokyo", "body": {"id": "A-1"}, "headers": {"a": "1"}, "priority": 0, "ttl_ms": 0});
    let created = put(leap.clone()).ok();
    assert!(
        created["next"][4].as_str().is_some_and(|time| time.ends_with("-02-29T03:00:00+09:00")),
        "{created}"
    );
    assert_eq!(put(leap).ok(), created);
    put(json!({"cron": "@daily", "body": {}})).problem(409, "schedule-exists");

    send(&broker, "PATCH", PATH, &json!({"lane": "acme", "headers": {}})).ok();
    assert_eq!(post(&broker, &format!("{PATH}/pause"), &json!({})).ok()["next"], json!([]));
    assert_eq!(post(&broker, &format!("{PATH}/run"), &json!({})).ok()["last_run"]["seq"], 0);
    assert_eq!(post(&broker, &format!("{PATH}/resume"), &json!({})).ok()["next"], created["next"]);
    let read = get(&broker, PATH).ok();
    let message = json!({"body": {"id": "A-1"}, "headers": {}, "ordering_key": "leap", "lane": "acme", "priority": 0, "ttl_ms": 0});
    assert_eq!(read["message"], message);
    assert_eq!(
        json_lines(&broker, &["schedule", "info", "leap", "-q", "orders", "--json"]),
        [read],
        "the command line has the same JSON"
    );
    for path in ["/api/v1/schedules", "/api/v1/queues/orders/schedules"] {
        assert_eq!(
            get(&broker, path).ok(),
            json!({"schedules": json_lines(&broker, &["schedule", "list", "--json"]), "next": null})
        );
    }

    let page =
        ask(broker.http, "GET", "/queues/orders/schedules?name=leap", &[], b"").text().to_owned();
    contains_all(
        &page,
        &["A-1", "acme", "Missed: refused", &format!("data-method=\"PATCH\" data-path=\"{PATH}\"")],
    );
    assert_eq!(
        page.matches("-02-29 03:00:00+09:00").count(),
        6,
        "the dashboard has the next time in the row, and five below"
    );

    assert_eq!(ask(broker.http, "DELETE", PATH, &[], b"").status, 204);
    get(&broker, PATH).problem(404, "schedule-not-found");
}
