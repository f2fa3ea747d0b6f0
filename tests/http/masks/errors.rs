//! A handler that quotes its message puts secrets into its error and its stack trace.

use serde_json::{Value, json};

use super::scene::{CONTRACT, Scene, assert_is_clean, order, secret};
use super::{MARKED, login};
use crate::rights::ADMIN;
use crate::support::cli::contains_all;

/// Returns a scene in which one message with this body retries, and another is a dead letter.
fn failed(contract: &str, body: &Value, error: &str) -> Scene {
    let scene = Scene::empty();
    let hour = 3_600_000;
    let options = json!({
        "keep_finished_ms": hour, "retry_backoff_first_ms": hour, "retry_backoff_max_ms": hour,
    });
    scene.admin("PUT", "/queues/orders", options);
    scene.register("orders", contract);
    for verb in ["nack", "reject"] {
        scene.admin("POST", "/queues/orders/messages", json!({"body": body}));
        let fetched =
            scene.admin("POST", "/queues/orders/fetch", json!({"wait_ms": 20_000})).json();
        let lease = &fetched["messages"][0]["lease_id"];
        let failure =
            json!({"lease_ids": [lease], "reason": error, "stack": format!("{error} here")});
        scene.admin("POST", &format!("/queues/orders/{verb}"), failure);
    }
    scene
}

/// Returns what a token with `look` can read about the failures.
fn inspections(scene: &Scene) -> String {
    let commands = [
        "message show orders --seq 0 --json",
        "message list orders --json",
        "explain orders --seq 0",
        "explain orders --seq 1",
        "dlq peek orders",
        "dlq list orders --json",
        "peek orders.dlq",
        "status --json",
    ];
    let mut texts = commands.map(|line| scene.run_ok(&scene.viewer, line)).to_vec();
    for path in ["/queues/orders/groups/default/messages/0", "/queues/orders/finished"] {
        let answer = scene.ask(&scene.viewer, "GET", path, Value::Null);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        texts.push(answer.json().to_string());
    }
    texts.join("\n")
}

#[test]
fn the_secrets_of_a_message_are_masked_in_its_error_and_its_stack_trace() {
    let error = format!("ada sent the wrong code {}", secret("code"));
    let scene = failed(MARKED, &login(), &error);

    let shown = inspections(&scene);
    assert_is_clean("an inspection", &shown);
    contains_all(&shown, &["ada sent the wrong code [masked] here"]);

    for line in ["message show orders --seq 0 --json --reveal", "dlq peek orders --reveal"] {
        contains_all(&scene.run_ok(ADMIN, line), &[&error]);
    }
}

#[test]
fn an_error_is_masked_as_a_whole_if_a_secret_has_no_single_form_as_text() {
    let scene = failed(CONTRACT, &order("o-1"), "bad blob 5a 5a 5a 5a");
    let shown = inspections(&scene);
    assert_is_clean("an inspection", &shown);
    assert!(!shown.contains("bad blob"), "{shown}");
}
