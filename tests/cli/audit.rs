//! `qwer-q audit`: the author, address and outcome of each change, also over REST and on the
//! dashboard.

use serde_json::Value;

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::cli::{contains_all, stderr, stdout};
use crate::support::http::ask;
use crate::support::patience::until;

/// Returns the audit records, newest first.
fn audit_records(broker: &Broker, args: &[&str]) -> Vec<Value> {
    let output = broker.run(&[&["audit", "--json"][..], args].concat());
    assert!(output.status.success(), "{}", stderr(&output));
    stdout(&output).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn actions(records: &[Value]) -> Vec<&str> {
    records.iter().map(|record| record["action"].as_str().expect("text")).collect()
}

fn succeed(broker: &Broker, args: &[&str]) {
    let output = broker.run(args);
    assert!(output.status.success(), "{args:?}: {}", stderr(&output));
}

#[test]
fn every_change_is_audited_with_its_author_and_survives_a_kill() {
    let mut broker = Broker::start(&[]);
    succeed(&broker, &["queue", "create", "orders", "--max-deliveries", "7"]);
    succeed(
        &broker,
        &["queue", "update", "orders", "--max-deliveries", "9", "--message-ttl", "1h"],
    );
    succeed(&broker, &["publish", "orders", "a"]);
    succeed(&broker, &["group", "create", "billing", "-q", "orders"]);
    succeed(&broker, &["group", "seek", "billing", "-q", "orders", "--from", "end", "--yes"]);
    succeed(&broker, &["group", "delete", "billing", "-q", "orders"]);
    succeed(&broker, &["queue", "purge", "orders", "--yes"]);
    succeed(&broker, &["queue", "delete", "orders", "--yes"]);
    succeed(&broker, &["queue", "create", "other"]);
    broker.kill();
    broker.restart();

    let records = audit_records(&broker, &["orders"]);
    let done = [
        "queue.delete",
        "queue.purge",
        "group.delete",
        "group.seek",
        "group.create",
        "queue.update",
        "queue.create",
    ];
    assert_eq!(actions(&records), done);

    let changes = |name: &str| {
        records.iter().find(|record| record["action"] == name).expect("it is there")["changes"]
            .clone()
    };
    let update = serde_json::json!([
        {"name": "max_deliveries", "before": "7", "after": "9"},
        {"name": "message_ttl_ms", "before": "none", "after": "1h"},
    ]);
    assert_eq!(changes("queue.update"), update);
    assert_eq!(
        changes("queue.create"),
        serde_json::json!([{"name": "max_deliveries", "before": null, "after": "7"}])
    );
    for record in &records {
        assert_eq!(
            (&record["who"], &record["by"], &record["outcome"]),
            (&"anybody".into(), &"protocol".into(), &"done".into()),
            "{record}"
        );
        assert!(
            record["from"].as_str().is_some_and(|from| from.starts_with("127.0.0.1:")),
            "{record}"
        );
    }
    assert_eq!(actions(&audit_records(&broker, &["-n", "2"])), ["queue.create", "queue.delete"]);
    assert!(audit_records(&broker, &["--since", "2999-01-01T00:00:00Z"]).is_empty());

    let table = stdout(&broker.run(&["audit", "orders"]));
    contains_all(&table, &["queue.update", "max_deliveries 7 -> 9"]);
    let listed = ask(broker.http, "GET", "/api/v1/audit?queue=orders&limit=4", &[], b"").ok();
    assert_eq!(actions(listed["records"].as_array().expect("a list")), done[..4]);
    let rest = format!("/api/v1/audit?queue=orders&before={}", listed["next"]);
    assert_eq!(
        actions(
            ask(broker.http, "GET", &rest, &[], b"").ok()["records"].as_array().expect("a list")
        ),
        done[4..]
    );

    contains_all(
        ask(broker.http, "GET", "/audit?queue=orders", &[], b"").text(),
        &["queue.update", "max_deliveries: 7 → 9"],
    );
}

#[test]
fn refused_requests_are_aggregated_in_the_audit_trail_without_secrets() {
    let broker = Broker::start_with(&[], &[("QWERQ_AUTH_TOKEN", "s3cret")]);
    let with_token =
        |args: &[&str]| broker.command(args).env("QWERQ_AUTH_TOKEN", "s3cret").finish();
    assert!(with_token(&["queue", "create", "orders"]).status.success());
    for _ in 0..20 {
        assert_eq!(
            ask(broker.http, "GET", "/api/v1/queues", &[("Authorization", "Bearer guessed")], b"")
                .status,
            401
        );
    }
    assert!(!broker.run(&["queue", "list", "--auth-token", "guessed"]).status.success());
    assert!(!with_token(&["queue", "delete", "nothing", "--yes"]).status.success());

    let records = || {
        let output = with_token(&["audit", "--json"]);
        stdout(&output)
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect::<Vec<Value>>()
    };
    let sum = |records: &[Value], wanted: &[(&str, &str)]| {
        let is_wanted = |record: &&Value| wanted.iter().all(|(name, value)| record[name] == *value);
        records
            .iter()
            .filter(is_wanted)
            .map(|record| record["count"].as_u64().expect("a number"))
            .sum::<u64>()
    };
    until("all refusals are there", || {
        let records = records();
        sum(
            &records,
            &[
                ("action", "connect"),
                ("by", "http"),
                ("outcome", "unauthorized"),
                ("from", "127.0.0.1"),
            ],
        ) == 20
            && sum(
                &records,
                &[("action", "connect"), ("by", "protocol"), ("outcome", "unauthorized")],
            ) == 1
            && sum(
                &records,
                &[("action", "queue.delete"), ("who", "admin"), ("outcome", "queue-not-found")],
            ) == 1
    });
    let records = records();
    assert!(records.len() < 10, "they are summed up: {records:#?}");
    assert_eq!(
        sum(&records, &[("action", "queue.create"), ("who", "admin"), ("outcome", "done")]),
        1
    );
    assert!(
        !records.iter().any(|record| record.to_string().contains("guessed")),
        "no secret is noted"
    );
}
