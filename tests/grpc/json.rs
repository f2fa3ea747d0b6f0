//! Connect with JSON, over HTTP/1.1.

use serde_json::{Value, json};

use crate::support::connect;
use crate::support::http::ask;
use crate::{port, register, rest, start};

#[test]
fn a_script_publishes_takes_and_acknowledges_with_a_result() {
    let (broker, _) = start(&[]);
    let call =
        |method, body: Value| connect::call(port(&broker), "", "q_orders.c_active", method, &body);
    let options = json!({"orderingKey": "ada", "idempotency_key": "once", "ttlMs": "60000"});
    let published =
        call("Publish", json!({"body": {"id": "a", "seconds": 60}, "options": options})).ok();

    let job = call("Take", json!({"leaseMs": 5_000})).ok()["jobs"][0].take();
    assert_eq!(job["body"], json!({"id": "a", "seconds": "60"}));
    let delivery = &job["delivery"];
    assert_eq!(
        [&delivery["id"], &delivery["orderingKey"], &delivery["leaseMs"]],
        [&published["id"], &json!("ada"), &json!("5000")]
    );
    let ack = json!({"leases": [delivery["lease"]], "result": {"number": "r7"}});
    assert_eq!(call("Ack", ack.clone()).ok(), json!({}));
    assert_eq!(call("Ack", ack).ok(), json!({"lost": [delivery["lease"]]}));
    assert_eq!(call("Take", json!({"waitMs": 0})).ok(), json!({"jobs": []}));
}

#[test]
fn the_header_idempotency_key_numbers_the_messages_without_a_key_as_in_rest() {
    let (broker, _) = start(&[]);
    let duplicates = |key, messages: Value| -> Vec<bool> {
        let headers = [("content-type", "application/json"), ("idempotency-key", key)];
        let path = "/qwerq.q_orders.c_active.Queue/PublishBatch";
        let body = json!({"messages": messages}).to_string();
        let batch = ask(port(&broker), "POST", path, &headers, body.as_bytes()).ok();
        let results = batch["results"].as_array().expect("a result for each message");
        results.iter().map(|result| result["published"]["duplicate"] == true).collect()
    };
    let plain = json!({"body": {"id": "a"}});
    let keyed = json!({"body": {"id": "a"}, "options": {"idempotencyKey": "own"}});

    assert_eq!(duplicates("k", json!([plain, plain])), [false, false]);
    assert_eq!(duplicates("k", json!([plain, plain, plain])), [true, true, false]);
    assert_eq!(duplicates("k", json!([keyed])), [false]);
}

#[test]
fn a_mistake_is_refused_with_its_name() {
    let (broker, _) = start(&[]);
    rest(&broker, "PUT", "queues/plain", &json!({})).ok();
    for (service, body, status, says) in [
        ("q_orders", json!({"body": {"seconds": "soon"}}), 400, "schema-violation: "),
        ("q_orders", json!({"id": "a"}), 400, "unknown field `id`"),
        ("q_orders", json!({"body": {}, "options": {"delay": 1}}), 400, "delay"),
        ("q_plain", json!({"body": {}}), 400, "contract-required: "),
        ("q_missing", json!({"body": {}}), 404, "queue-not-found: "),
    ] {
        let service = format!("{service}.c_active");
        let refused = connect::call(port(&broker), "", &service, "Publish", &body);
        assert!(refused.status == status && refused.text().contains(says), "{}", refused.text());
    }
    let refusals = rest(&broker, "GET", "queues/orders/refusals", &Value::Null).ok();
    assert_eq!(refusals["refusals"][0]["field"], "seconds");
}

#[test]
fn a_body_has_the_field_names_of_the_version_in_the_path() {
    let (broker, client) = start(&[]);
    register(&broker, "orders", "string id = 1; int64 duration = 2;");
    let call = |service, method, body: Value| {
        connect::call(port(&broker), "", service, method, &body).ok()
    };
    let batch = json!({"messages": [{"body": {"duration": 1}}, {"body": {"duration": 2}}]});
    call("q_orders.c_active", "PublishBatch", batch);

    let body_for = |service| call(service, "Take", json!({}))["jobs"][0]["body"].take();
    assert_eq!(body_for(&client.service), json!({"seconds": "1"}));
    assert_eq!(body_for("q_orders.c_active"), json!({"duration": "2"}));
}
