//! A JSON publisher that still sends a field which its contract has removed and reserved.

use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
use crate::support::http::ask;
use crate::support::project::register;

const FIELDS: &str = r#"reserved 2; reserved "sent_from";
    message Line { reserved "note"; string article = 1; }
    message Payment { reserved "cash"; oneof kind { string card = 1; } }
    repeated Line lines = 3; map<string, Line> by_name = 4; Payment payment = 5;
"#;

/// Asserts that the command line and REST all accept the body, or all refuse it with `refusal`.
#[track_caller]
fn check(broker: &Broker, body: &Value, refusal: Option<&str>) {
    let text = body.to_string();
    for command in [&["publish", "orders", &text][..], &["contract", "validate", "orders", &text]] {
        match refusal {
            Some(part) => contains_all(&fails(broker, 1, command), &[part]),
            None => drop(run_ok(broker, command)),
        }
    }

    let request = json!({"body": body}).to_string();
    let headers = [("content-type", "application/json")];
    let path = "/api/v1/queues/orders/messages";
    let answer = ask(broker.http, "POST", path, &headers, request.as_bytes());
    match refusal {
        Some(part) => contains_all(&answer.problem(422, "schema-violation").to_string(), &[part]),
        None => assert!(answer.status < 300, "{}", answer.text()),
    }
}

#[test]
fn a_permissive_queue_ignores_a_reserved_key_at_any_depth() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", FIELDS, &[]);
    let line = json!({"note": {"any": [1]}, "article": "tea"});
    let body = json!({
        "id": "a", "sentFrom": "web", "sent_from": 7, "lines": [line], "byName": {"note": line},
        "payment": {"cash": true, "card": "visa"},
    });
    check(&broker, &body, None);

    let line = json!({"article": "tea"});
    let kept =
        json!({"id": "a", "lines": [line], "byName": {"note": line}, "payment": {"card": "visa"}});
    let stored = json_lines(&broker, &words("consume orders -n 2 --json"));
    assert_eq!([&stored[0]["body"], &stored[1]["body"]], [&kept; 2]);
}

#[test]
fn a_misspelled_key_an_emptied_oneof_and_a_strict_queue_are_refused() {
    let broker = Broker::start(&[]);
    let earlier = FIELDS.replace(r#"reserved "cash"; oneof kind {"#, "oneof kind { bool cash = 2;");
    register(&broker, "orders", &earlier, &[]);
    register(&broker, "orders", FIELDS, &["--force"]);
    check(&broker, &json!({"sentFrom": "web", "sentFrm": "web"}), Some("sentFrm"));
    check(&broker, &json!({"note": "of another type"}), Some("has no such field"));
    check(&broker, &json!({"payment": {"cash": true}}), Some("no member of the oneof `kind`"));
    check(&broker, &json!({"payment": {"cash": null}}), None);

    run_ok(&broker, &words("queue update orders --schema-mode strict"));
    check(&broker, &json!({"sentFrom": "web"}), Some("has no such field"));
}

#[test]
fn a_key_beside_an_unset_oneof_is_refused_unless_the_history_shows_that_it_was_no_member() {
    let cash = json!({"payment": {"cash": true}});
    let broker = Broker::start(&[]);
    register(&broker, "orders", FIELDS, &[]);
    check(&broker, &cash, Some("no member of the oneof `kind`"));

    let broker = Broker::start(&[]);
    let renamed = FIELDS.replace(r#"reserved "cash"; oneof kind {"#, "oneof way { bool cash = 2;");
    register(&broker, "orders", &renamed, &[]);
    register(&broker, "orders", FIELDS, &["--force"]);
    check(&broker, &cash, Some("no member of the oneof `kind`"));

    let broker = Broker::start(&[]);
    register(&broker, "orders", &FIELDS.replace(r#"reserved "cash";"#, "bool cash = 2;"), &[]);
    register(&broker, "orders", FIELDS, &["--force"]);
    check(&broker, &cash, None);
}

#[test]
fn a_removed_field_is_ignored_under_its_json_name_and_beside_an_unset_oneof() {
    let broker = Broker::start(&[]);
    let kind = "oneof kind { string card = 3; }";
    register(
        &broker,
        "orders",
        &format!("string sent_from = 2 [json_name = 'origin']; {kind}"),
        &[],
    );
    register(&broker, "orders", &format!("reserved 2; reserved 'sent_from'; {kind}"), &[]);
    for key in ["origin", "sent_from"] {
        check(&broker, &json!({"id": "a", key: "web"}), None);
    }
    check(&broker, &json!({"origins": "web"}), Some("has no such field"));
}
