//! Fields with `debug_redact`: who sees their values, and which ways around a mask must fail.

mod errors;
mod marks;
mod scene;
mod sweep;

use serde_json::{Value, json};

use self::scene::{CONTRACT, SECRET, Scene, assert_is_clean, order, secret};
use crate::rights::{ADMIN, request, token};
use crate::support::cli::{contains_all, stdout};
use crate::support::{browser, connect};

const UNMARKED: &str = r#"syntax = "proto3"; message Order { string id = 1; string code = 2; }"#;
const MARKED: &str = r#"syntax = "proto3";
    message Order { string id = 1; string code = 2 [debug_redact = true]; }"#;

/// Returns a scene whose queue `orders` has one message, which became a dead letter if `is_dead`.
fn one_order(contract: &str, body: Value, is_dead: bool) -> Scene {
    let scene = Scene::empty();
    scene.register("orders", contract);
    scene.admin("POST", "/queues/orders/messages", json!({"body": body}));
    if is_dead {
        scene.run_ok(ADMIN, "consume orders -n 1 --reject declined");
    }
    scene
}

fn login() -> Value {
    json!({"id": "ada", "code": secret("code")})
}

#[test]
fn revealing_needs_manage_and_is_audited() {
    let scene = one_order(MARKED, login(), false);
    contains_all(&scene.refused(&scene.viewer, &["peek", "orders", "--reveal"]), &["`manage`"]);
    contains_all(&scene.refused(&scene.viewer, &["queue", "dump", "orders"]), &["`manage`"]);
    let path = "/queues/orders/messages?reveal=true";
    scene.ask(&scene.viewer, "GET", path, Value::Null).problem(403, "forbidden");
    let page =
        |token| request(&scene.broker, token, "GET", "/queues/orders?reveal=true", &json!(null));
    assert_is_clean("the page", page(&scene.viewer).text());
    assert!(!page(&scene.viewer).text().contains("id=\"reveal\""));

    let manager = &scene.manager;
    let ways: [&dyn Fn() -> String; 4] = [
        &|| scene.run_ok(manager, "peek orders --reveal"),
        &|| scene.run_ok(manager, "queue dump orders --bodies"),
        &|| scene.ask(manager, "GET", path, Value::Null).text().to_owned(),
        &|| page(manager).text().to_owned(),
    ];
    for way in ways {
        let before = scene.reveals().len();
        contains_all(&way(), &[&secret("code")]);
        let records = scene.reveals();
        assert!(records.len() > before && records.concat().contains("manager"), "{records:?}");
    }
    let unclear = scene.ask(manager, "GET", "/queues/orders/messages?reveal=1", Value::Null);
    unclear.problem(400, "invalid-argument");
}

#[test]
fn consumers_and_their_filters_get_the_real_values() {
    let scene = Scene::empty();
    scene.register("orders", CONTRACT);
    scene.admin("POST", "/queues/orders/messages", json!({"body": order("ada")}));
    let filter = ["group", "create", "orders", "-g", "risk", "--from", "beginning", "--where"];
    let created = scene.run(&scene.manager, &[&filter[..], &["pin > 1000"]].concat());
    assert!(created.status.success(), "{created:?}");

    let worker = token(&scene.broker, "worker", &[("consume", "orders")]);
    let consumed: Value =
        serde_json::from_str(&scene.run_ok(&worker, "consume orders -g risk -n 1 --json")).unwrap();
    assert_eq!(consumed["body"]["card"], order("ada")["card"]);
    assert_eq!(consumed["body"]["pin"], order("ada")["pin"]);
}

#[test]
fn the_grpc_port_shows_secrets_only_to_a_worker() {
    let scene = Scene::empty();
    scene.register("orders", CONTRACT);
    let call = |token: &str, method, body| {
        let port = scene.broker.grpc.expect("the port is on");
        connect::call(port, token, "q_orders.c_active", method, &body)
    };
    call(&scene.manager, "Publish", json!({"body": order("ada")})).ok();
    for wrong in [json!({"pin": secret("refused")}), json!({"code": [secret("refused")]})] {
        let refused = call(&scene.manager, "Publish", json!({"body": wrong}));
        assert_eq!(refused.status, 400);
    }
    assert_eq!(call(&scene.viewer, "Take", json!({"waitMs": 0})).status, 403);

    let worker = token(&scene.broker, "worker", &[("consume", "orders")]);
    let job = call(&worker, "Take", json!({})).ok()["jobs"][0].take();
    assert_eq!(job["body"]["card"], order("ada")["card"]);
    let error = format!("cannot use {}", secret("code"));
    call(&worker, "Reject", json!({"lease": job["delivery"]["lease"], "error": error})).ok();

    for path in ["/queues/orders/refusals", "/queues/orders/dlq"] {
        assert_is_clean(path, &scene.ask(&scene.viewer, "GET", path, Value::Null).ok().to_string());
    }
    let log = std::fs::read_to_string(scene.folder.path().join("log")).expect("the broker logs");
    assert_is_clean("the log", &log);
}

#[test]
fn a_search_cannot_test_a_guess() {
    let scene = Scene::full();
    for filter in [
        "code.startsWith('Z')",
        "size(code) > 3",
        "pin > 0",
        "card.number < 'a'",
        "cards.exists(c, c.number < 'a')",
        "by_name['ada'].number < 'a'",
        "dyn(card).number < 'a'",
        "[card][0].number < 'a'",
        "card == cards[0]",
        "'a' in vault",
        "address.street < 'a'",
    ] {
        for command in [&["peek", "orders"][..], &["dlq", "list", "orders"]] {
            let args = [command, &["--where", filter]].concat();
            let refusal = scene.refused(&scene.viewer, &args);
            let is_expected =
                refusal.contains("--reveal") || refusal.contains("invalid-expression");
            assert!(is_expected, "{filter}: {refusal}");
        }
    }
    contains_all(&scene.run_ok(&scene.viewer, "peek orders --where card.brand=='visa'"), &["visa"]);

    let purge = ["queue", "purge", "orders", "--dry-run", "--where", "pin>0"];
    contains_all(&scene.refused(&scene.manager, &purge), &["--reveal"]);
    scene.run_ok(&scene.manager, &format!("{} --reveal", purge.join(" ")));
    let preview = "/queues/orders/groups/billing/preview?where=pin%3E0";
    scene.ask(&scene.viewer, "GET", preview, Value::Null).problem(403, "forbidden");

    // A right guess and a wrong one get the same answer.
    for line in [
        "find GUESS",
        "find GUESS -q orders",
        "explain orders --key GUESS",
        "explain orders --unique-key GUESS",
        "message show orders --unique-key GUESS",
        "peek orders --delay-key GUESS",
        "message show orders --delay-key GUESS",
    ] {
        let [right, wrong] = [secret("code"), secret("edoc")].map(|guess| {
            let line = line.replace("GUESS", &guess);
            let output = scene.run(&scene.viewer, &line.split(' ').collect::<Vec<_>>());
            format!("{output:?}").replace(&guess, "GUESS")
        });
        assert_eq!(right, wrong, "{line}");
    }
    let page = format!("/queues/orders?state=dead&q={SECRET}");
    let page = request(&scene.broker, &scene.viewer, "GET", &page, &Value::Null);
    assert!(!page.text().contains("order-0"), "{}", page.text());
    let found = scene.run_ok(&scene.manager, &format!("find {} --reveal", secret("code")));
    contains_all(&found, &["order-4"]);
}

#[test]
fn a_mark_covers_earlier_messages_and_survives_a_rollback() {
    let scene = one_order(UNMARKED, login(), true);
    scene.admin("POST", "/queues/orders/messages", json!({"body": login()}));
    contains_all(&scene.run_ok(&scene.viewer, "peek orders"), &[&secret("code")]);

    scene.register("orders", MARKED);
    scene.admin("POST", "/queues/orders/messages", json!({"body": login()}));
    scene.admin("POST", "/schemas/orders/versions/1/activate", json!({}));
    for line in ["peek orders", "peek orders.dlq", "dlq peek orders"] {
        let shown = scene.run_ok(&scene.viewer, line);
        assert_is_clean(line, &shown);
        contains_all(&shown, &["ada", "[masked]"]);
    }
}

#[test]
fn a_dead_letter_keeps_its_masks_in_a_named_queue() {
    let scene = one_order(MARKED, login(), false);
    scene.run_ok(ADMIN, "queue create failures");
    scene.run_ok(ADMIN, "queue update orders --dead-letter-queue failures");
    scene.run_ok(ADMIN, "consume orders -n 1 --reject declined");

    let holder = token(&scene.broker, "holder", &[("manage", "failures")]);
    for args in [
        &["peek", "failures"][..],
        &["peek", "failures", "--reveal"],
        &["queue", "dump", "failures"],
    ] {
        assert_is_clean(&args.join(" "), &stdout(&scene.run(&holder, args)));
    }
    contains_all(&scene.run_ok(&scene.manager, "peek failures --reveal"), &[&secret("code")]);
}

#[test]
fn a_redrive_to_a_queue_without_the_marks_needs_reveal() {
    let scene = one_order(MARKED, login(), true);
    scene.register("unmarked", UNMARKED);
    scene.register("marked", MARKED);
    scene.run_ok(ADMIN, "queue create untyped");
    for target in ["unmarked", "untyped"] {
        let refusal = scene.refused(ADMIN, &["dlq", "redrive", "orders", "--to", target]);
        contains_all(&refusal, &["--reveal"]);
    }

    scene.run_ok(ADMIN, "dlq redrive orders --to marked");
    assert_is_clean("peek", &scene.run_ok(&scene.viewer, "peek marked"));
    scene.run_ok(ADMIN, "consume marked -n 1 --reject declined");
    scene.run_ok(ADMIN, "dlq redrive marked --to unmarked --reveal");
    assert_eq!(scene.reveals().len(), 1);
}

#[test]
fn a_queue_outlives_the_copies_that_a_dead_letter_handler_leaves() {
    for (settle, remedy) in [("--ack", "failures --finished"), ("--reject again", "failures.dlq")] {
        let scene = one_order(MARKED, login(), false);
        scene.run_ok(ADMIN, "queue create failures --keep-finished 1h");
        scene.run_ok(ADMIN, "queue update orders --dead-letter-queue failures");
        scene.run_ok(ADMIN, "consume orders -n 1 --reject declined");
        scene.run_ok(ADMIN, &format!("consume failures -n 1 {settle}"));
        if settle != "--ack" {
            scene.run_ok(ADMIN, "queue purge failures --finished --yes");
        }

        contains_all(&scene.refused(ADMIN, &["queue", "delete", "orders", "--yes"]), &[remedy]);
        scene.run_ok(ADMIN, &format!("queue purge {remedy} --yes"));
        scene.run_ok(ADMIN, "queue delete orders --yes");
    }
}

#[test]
fn a_key_that_encodes_a_secret_is_masked() {
    let scene = Scene::empty();
    scene.register("orders", CONTRACT);
    let message = json!({"body": {"blob": "WlpaWlpa"}, "ordering_key": "WlpaWlpa"});
    scene.admin("POST", "/queues/orders/messages", message);
    assert_is_clean("peek", &scene.run_ok(&scene.viewer, "peek orders"));
}

#[test]
fn a_mask_is_never_stored_as_a_value() {
    let scene = one_order(CONTRACT, order("ada"), true);
    let letter = scene.run_ok(&scene.manager, "dlq peek orders --json");
    let letter: Value = serde_json::from_str(&letter).unwrap();
    let peeked = scene.ask(&scene.manager, "GET", "/queues/orders/dlq", Value::Null);
    assert_is_clean("the dead letters", peeked.text());

    let redrive = |query: &str, body: &Value| {
        let edit = json!({"ids": [letter["id"]], "body": body});
        scene.ask(&scene.manager, "POST", &format!("/queues/orders/dlq/redrive{query}"), edit)
    };
    for body in [letter["body"].clone(), json!({"id": "ada", "code": "[masked]"})] {
        let published = json!({"body": body});
        let published = scene.ask(&scene.manager, "POST", "/queues/orders/messages", published);
        for answer in [redrive("", &body), redrive("?reveal=true", &body), published] {
            assert!([400, 422].contains(&answer.status), "{}", answer.text());
        }
    }
    redrive("", &json!({"id": "ada"})).problem(400, "invalid-argument");

    let page = |query: &str| {
        let path = format!("/queues/orders?state=dead{query}");
        request(&scene.broker, &scene.manager, "GET", &path, &Value::Null).text().to_owned()
    };
    assert!(page("").contains("Reveal to edit") && !page("").contains("Redrive as edited"));
    contains_all(&page("&reveal=true"), &["Redrive as edited", &secret("code")]);
    redrive("?reveal=true", &order("edited")).ok();
    contains_all(&scene.run_ok(ADMIN, "consume orders -n 1"), &["edited", &secret("code")]);
}

#[test]
fn the_dashboard_reveals_and_edits_in_a_browser() {
    if browser::is_ready() {
        let scene = one_order(MARKED, login(), true);
        browser::run(&scene.broker, "masks.test.js", ADMIN, &[]);
        contains_all(&scene.run_ok(ADMIN, "consume orders -n 1"), &["ben", &secret("code")]);
    }
}

#[test]
fn a_redrive_with_another_secret_does_not_uncover_the_unique_key() {
    let scene = Scene::empty();
    scene.register("orders", MARKED);
    let message = json!({"body": login(), "unique_key": secret("code")});
    let publish = || scene.admin("POST", "/queues/orders/messages", message.clone()).json();
    let id = publish()["id"].clone();
    scene.run_ok(ADMIN, "consume orders -n 1 --reject declined");

    let edit = json!({"ids": [id], "body": {"id": "ada", "code": secret("other")}});
    scene.admin("POST", "/queues/orders/dlq/redrive", edit);
    let peeked = scene.run_ok(&scene.viewer, "peek orders");
    assert!(peeked.contains("ada") && !peeked.contains(&secret("code")), "{peeked}");
    assert_eq!(publish()["duplicate"], true);
}

#[test]
fn a_redrive_with_another_secret_is_refused_if_it_would_uncover_the_ordering_key_or_lane() {
    for key in ["ordering_key", "lane"] {
        let scene = Scene::empty();
        scene.register("orders", MARKED);
        let message = json!({"body": login(), key: secret("code")});
        let id = scene.admin("POST", "/queues/orders/messages", message).json()["id"].clone();
        scene.run_ok(ADMIN, "consume orders -n 1 --reject declined");

        let path = "/queues/orders/dlq/redrive";
        let edit = json!({"ids": [id], "body": {"id": "ada", "code": secret("other")}});
        contains_all(scene.ask(ADMIN, "POST", path, edit).text(), &["no longer be masked"]);
        let edit = json!({"ids": [id], "body": {"id": "grace", "code": secret("code")}});
        scene.admin("POST", path, edit);
        let peeked = scene.run_ok(&scene.viewer, "peek orders");
        assert!(peeked.contains("grace") && !peeked.contains(&secret("code")), "{peeked}");
    }
}

#[test]
fn deleting_a_contract_or_a_queue_uncovers_nothing() {
    let scene = one_order(MARKED, login(), true);
    for noun in ["contract", "queue"] {
        let refusal = scene.refused(ADMIN, &[noun, "delete", "orders", "--yes"]);
        contains_all(&refusal, &["masks", "qwer-q queue purge orders.dlq"]);
    }
    scene.run_ok(ADMIN, "queue delete orders --with-dead-letters --yes");

    let scene = one_order(MARKED, login(), true);
    scene.admin("DELETE", "/queues/orders?with_dead_letters=true", Value::Null);
    assert_eq!(scene.ask(ADMIN, "GET", "/queues/orders.dlq", Value::Null).status, 404);
}

#[test]
fn export_and_apply_use_the_real_body_of_a_schedule() {
    let scene = one_order(MARKED, login(), false);
    scene.admin(
        "PUT",
        "/queues/orders/schedules/nightly",
        json!({"cron": "@yearly", "body": login()}),
    );
    contains_all(&scene.refused(&scene.viewer, &["export", "-o", "out"]), &["nightly", "`manage`"]);

    scene.run_ok(&scene.manager, "export -o out");
    let file = std::fs::read_to_string(scene.folder.path().join("out/qwerq.toml")).unwrap();
    contains_all(&file, &[&secret("code")]);
    assert!(!scene.reveals().is_empty());

    scene.run_ok(ADMIN, "apply --config out/qwerq.toml");
    let checked = scene.run(&scene.viewer, &["apply", "--check", "--config", "out/qwerq.toml"]);
    assert!(checked.status.success(), "{checked:?}");
    let info = scene.run_ok(&scene.manager, "schedule info nightly -q orders --reveal");
    contains_all(&info, &[&secret("code")]);
}
