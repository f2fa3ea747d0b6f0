//! Compares the objects that `--json` and REST have in common.

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::cli::{data, json_lines, run_ok, words};
use crate::support::http::ask;

#[test]
fn json_output_has_every_field_of_the_rest_object() {
    let broker = Broker::start(&[]);
    run_ok(
        &broker,
        &["contract", "register", "orders", "-p", &data("order.proto"), "-m", "t.Order"],
    );
    run_ok(&broker, &words("group create orders -g billing"));
    for flags in ["--key a", "--lane b --priority 7", "--delay 1h --delay-key c"] {
        run_ok(&broker, &words(&format!("publish orders {{}} {flags}")));
    }

    run_ok(&broker, &words("message reject orders --seq 0"));
    run_ok(&broker, &words("schedule create nightly -q orders --cron @yearly --body {}"));
    for (line, path, pointer, except) in [
        ("queue info orders --json", "queues/orders", "", "oldest_wait_ms"),
        ("group info orders -g billing --json", "queues/orders/groups/billing", "", ""),
        ("lane list orders --json", "queues/orders/lanes", "/lanes/0", "oldest_age_ms"),
        ("peek orders", "queues/orders/messages", "/messages/0", ""),
        ("peek orders --delayed", "queues/orders/delayed", "/messages/0", ""),
        ("dlq list orders --json", "queues/orders/dlq", "/letters/0", "body"),
        ("dlq list orders --by-error --json", "queues/orders/dlq/by-error", "/kinds/0", ""),
        ("schedule info nightly -q orders --json", "queues/orders/schedules/nightly", "", ""),
        ("contract get orders --format json", "schemas/orders/versions/1", "", ""),
        ("contract diff orders --from 1 --json", "schemas/orders/diff?from=1", "", ""),
        ("audit --json", "audit", "/records/0", ""),
    ] {
        let printed = json_lines(&broker, &words(line)).remove(0);
        let answer = ask(broker.http, "GET", &format!("/api/v1/{path}"), &[], b"").ok();
        let fields = answer
            .pointer(pointer)
            .and_then(Value::as_object)
            .unwrap_or_else(|| panic!("{path}: {answer}"));
        for (name, value) in fields.iter().filter(|(name, _)| *name != except) {
            assert_eq!(printed.get(name), Some(value), "{line}: {name}");
        }
    }
}
