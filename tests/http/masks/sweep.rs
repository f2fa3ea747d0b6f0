//! Searches every answer to a token with `look` for the secrets of the scene.
//!
//! A new opcode fails in `rights::send` until it has a request. Routes and pages come from the
//! OpenAPI document. A new command fails here until one of the two lists has it.

use serde_json::Value;

use super::scene::{PLACES, Scene, assert_is_clean, secret};
use crate::monitor_permission::answers;
use crate::rights::{ADMIN, request};
use crate::support::cli::{contains_all, stderr, stdout, words};

/// The commands that `look` permits, which are also run with `--json`. `ID` is each message's id.
const READING: &[&str] = &[
    "audit",
    "cluster status",
    "consume events --from beginning --wait 100ms",
    "consume orders --tail --wait 100ms",
    "contract check orders -p order.proto -m Order --result Receipt --last 10",
    "contract clients orders",
    "contract diff orders --from 1",
    "contract get orders",
    "contract history orders",
    "contract list",
    "dlq list orders",
    "dlq list orders --by-error",
    "dlq peek orders",
    "explain orders",
    "explain orders --id ID",
    "export --output exported",
    "find ID",
    "find order-3",
    "group info orders -g billing",
    "group list orders",
    "lane list orders",
    "message list orders",
    "message list orders --by-error",
    "message list orders --state delayed",
    "message list orders --state finished",
    "message show orders -g billing --id ID",
    "peek events",
    "peek orders",
    "peek orders --delayed",
    "peek orders --finished",
    "peek orders --where amount==7",
    "peek orders.dlq",
    "queue dump orders",
    "queue dump orders.dlq --bodies",
    "queue history orders",
    "queue info orders",
    "queue list",
    "queue refusals orders",
    "schedule info nightly -q orders",
    "schedule list",
    "status",
];

/// The commands that change something, or that ask the broker for no message.
const OTHERS: &str = "apply, backup, bench, call, cancel, cert, cluster add, cluster recover, \
    cluster remove, cluster transfer, compact, completions, contract breaking, contract delete, \
    contract infer, contract register, contract retire, contract rollback, contract validate, \
    demo, dev, dlq purge, dlq redrive, doctor, gen verify, group create, group delete, \
    group pause, group resume, group seek, group update, health, init, lane pause, lane resume, \
    lane update, man, message drop, message reject, message release, message retry, \
    outbox relay, outbox retry, outbox sql, outbox status, publish, queue create, queue delete, \
    queue load, queue pause, queue purge, queue resume, queue update, restore, schedule create, \
    schedule delete, schedule pause, schedule resume, schedule run, schedule update, serve, \
    token create, token hash, token list, token revoke, token rotate, token show";

fn command_answers(scene: &Scene, token: &str, flags: &str) -> Vec<(String, String)> {
    let mut answers = Vec::new();
    for line in READING {
        let ids = &scene.ids[..if line.contains("ID") { scene.ids.len() } else { 1 }];
        for (id, format) in ids.iter().flat_map(|id| [(id, ""), (id, " --json")]) {
            let line = format!("{}{format}{flags}", line.replace("ID", id));
            let output = scene.run(token, &words(&line));
            let is_valid =
                output.status.code() != Some(2) || !format.is_empty() || !flags.is_empty();
            assert!(is_valid, "{line}: {}", stderr(&output));
            answers.push((line, stdout(&output) + &stderr(&output)));
        }
    }
    answers
}

/// Requests the routes and pages that need the id or the position of a message.
fn answers_by_id(scene: &Scene, token: &str) -> Vec<(String, String)> {
    let mut paths = Vec::new();
    for (seq, id) in scene.ids.iter().enumerate() {
        paths.extend([
            format!("/api/v1/find?value={id}"),
            format!("/api/v1/queues/orders/explain?id={id}"),
            format!("/api/v1/queues/orders/groups/billing/messages/{seq}"),
            format!("/api/v1/queues/orders/messages/{id}/status?group=billing"),
            format!("/queues/orders/message?seq={seq}"),
            format!("/queues/orders?about=seq&which={seq}"),
            format!("/search?q={id}"),
        ]);
    }
    let get = |path: String| {
        let answer = request(&scene.broker, token, "GET", &path, &Value::Null);
        (path, answer.text().to_owned())
    };
    paths.into_iter().map(get).collect()
}

#[test]
fn every_command_is_listed() {
    let page = include_str!("../../../docs/reference/commands.md");
    let commands: Vec<_> = page.lines().filter_map(|it| it.strip_prefix("## qwer-q ")).collect();
    let starts = |line: &str, command: &str| format!("{line} ").starts_with(&format!("{command} "));
    for command in commands {
        let mut listed = READING.iter().copied().chain(OTHERS.split(", "));
        assert!(listed.any(|line| starts(line, command)), "add `{command}` to one of the lists");
    }
}

#[test]
fn no_request_route_page_command_or_log_line_shows_a_secret() {
    let mut scene = Scene::full();
    for round in ["running", "restarted"] {
        let mut all = answers(&scene.broker, &scene.viewer);
        all.extend(answers_by_id(&scene, &scene.viewer));
        all.extend(command_answers(&scene, &scene.viewer, ""));
        all.extend(command_answers(&scene, &scene.viewer, " --reveal"));
        for (request, answer) in &all {
            assert_is_clean(&format!("{round}: {request}"), answer);
        }
        let seen: String = all.into_iter().map(|(_, answer)| answer).collect();
        contains_all(&seen, &["[masked]", "order-0", "order-4", "later", "visa", "receipt-1"]);

        scene.broker.kill();
        scene.broker.restart();
    }

    assert_eq!(scene.reveals().iter().find(|record| !record.contains("forbidden")), None);
    assert_is_clean("the audit trail", &scene.run_ok(ADMIN, "audit --json"));
    assert_is_clean("the log", &std::fs::read_to_string(scene.log()).expect("it is text"));
}

#[test]
fn a_manager_sees_masks_too_until_it_reveals() {
    let scene = Scene::full();
    let mut masked = answers_by_id(&scene, &scene.manager);
    masked.extend(command_answers(&scene, &scene.manager, ""));
    let needs_values = |line: &str| ["queue dump", "export"].iter().any(|it| line.starts_with(it));
    for (request, answer) in masked.iter().filter(|(line, _)| !needs_values(line)) {
        assert_is_clean(request, answer);
    }

    // This also proves that the scene has every secret.
    let revealed = command_answers(&scene, &scene.manager, " --reveal");
    let seen: String = revealed.into_iter().map(|(_, answer)| answer).collect();
    for place in PLACES.into_iter().filter(|place| *place != "bytes") {
        assert!(seen.contains(&secret(place)), "no command shows the secret in: {place}");
    }
    assert_is_clean("the audit trail", &scene.run_ok(ADMIN, "audit --json"));
}
