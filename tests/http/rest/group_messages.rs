//! Single messages of a group: listing and showing them, and retrying, rejecting or dropping one.

use serde_json::json;

use super::{JSON, get, post};
use crate::support::broker::Broker;
use crate::support::cli::json_lines;
use crate::support::http::ask;

const MESSAGES: &str = "/api/v1/queues/q/groups/billing/messages";

#[test]
fn a_message_is_listed_shown_and_changed_as_on_the_command_line() {
    let broker = Broker::start(&["--visibility-timeout", "1h", "--retry-backoff", "1h..1h"]);
    let batch: Vec<_> = ["a", "b", "c"]
        .iter()
        .map(|key| json!({"payload_text": key, "ordering_key": key}))
        .collect();
    post(&broker, "/api/v1/queues/q/messages", &json!(batch)).ok();
    let fetch = || {
        post(&broker, "/api/v1/queues/q/fetch", &json!({"max": 3, "group": "billing"})).ok()["messages"].clone()
    };
    post(
        &broker,
        "/api/v1/queues/q/nack",
        &json!({"lease_ids": [fetch()[0]["lease_id"]], "reason": "<b>no</b>"}),
    )
    .ok();
    let listed = get(&broker, MESSAGES).ok();
    assert_eq!(
        listed,
        json!({"messages": json_lines(&broker, &["message", "list", "q", "--json"]), "next": null})
    );

    let page = get(&broker, &format!("{MESSAGES}?state=in-flight&limit=1")).ok();
    assert_eq!(
        (&page["messages"][0]["seq"], &page["messages"][0]["consumer"]),
        (&json!(1), &json!("http"))
    );

    let after = page["next"].as_str().expect("there are more");
    assert_eq!(
        get(&broker, &format!("{MESSAGES}?after={after}")).ok()["messages"],
        json!([listed["messages"][2]])
    );

    let shown = get(&broker, &format!("{MESSAGES}/0")).ok();
    assert_eq!(
        [&shown["state"], &shown["failures"][0]["error"], &shown["message"]["payload_text"]],
        ["retrying", "<b>no</b>", "a"]
    );

    assert_eq!(post(&broker, &format!("{MESSAGES}/0/retry"), &json!({})).status, 204);
    assert_eq!(fetch()[0]["attempt"], 2);
    assert_eq!(
        post(&broker, &format!("{MESSAGES}/0/reject"), &json!({"reason": "hopeless"})).status,
        204
    );
    for path in ["1/reject", "2/drop"] {
        assert_eq!(
            ask(broker.http, "POST", &format!("{MESSAGES}/{path}"), &[JSON], b"").status,
            204
        );
    }

    let letters = get(&broker, "/api/v1/queues/q/dlq").ok()["letters"].clone();
    assert_eq!(
        [&letters[0]["error"], &letters[1]["error"]],
        ["hopeless", "rejected by an operator"]
    );
    assert_eq!(
        post(&broker, &format!("{MESSAGES}/2/drop"), &json!({}))
            .problem(409, "wrong-message-state")["details"]["state"],
        "settled"
    );

    get(&broker, &format!("{MESSAGES}/2")).problem(404, "message-not-found");
    for query in ["state=stuck", "after=x"] {
        get(&broker, &format!("{MESSAGES}?{query}")).problem(400, "invalid-argument");
    }
}
