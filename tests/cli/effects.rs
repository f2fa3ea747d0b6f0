//! Commands that change a group or an option report the effect on stored messages.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, json_lines, run_ok};
use crate::support::patience::until;
use crate::support::raw::Raw;

/// Publishes ten messages. `billing` has settled 0 and 2, and `mail` starts at the last four.
fn with_backlog(broker: &Broker) -> Raw {
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[&b"x"[..]; 10]);
    run_ok(broker, &["group", "create", "mail", "-q", "orders", "--from", "offset=6"]);
    let fetched = fetch(&mut raw, "billing", 3);
    raw.ack(&fetched[0]);
    raw.ack(&fetched[2]);
    raw
}

fn fetch(raw: &mut Raw, group: &str, max: u32) -> Vec<wire::Delivered> {
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        group: group.to_owned(),
        max,
        ..wire::Fetch::default()
    };
    raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages
}

fn audit_records(broker: &Broker, action: &str) -> Vec<Value> {
    json_lines(broker, &["audit", "--json"])
        .into_iter()
        .filter(|record| record["action"] == action)
        .collect()
}

fn count(name: &str, count: &str) -> Value {
    json!({"name": name, "before": null, "after": count})
}

#[test]
fn a_deletion_of_a_group_counts_its_messages_and_a_dry_run_changes_nothing() {
    let broker = Broker::start(&[]);
    let mut raw = with_backlog(&broker);
    // Ignore the wait time, which grows between calls.
    let mut info = || wire::QueueInfo { oldest_wait_ms: None, ..raw.info("orders") };
    let before = info();
    assert_eq!(
        run_ok(&broker, &["group", "delete", "billing", "-q", "orders", "--dry-run"]),
        "group billing of orders would be deleted\nit would drop 8 messages that it has not \
         settled; the queue would remove 4 messages\n"
    );
    assert_eq!((info(), audit_records(&broker, "group.delete")), (before, Vec::new()));
    assert_eq!(
        run_ok(&broker, &["group", "delete", "billing", "-q", "orders"]),
        "group billing of orders is deleted\nit drops 8 messages that it has not settled; the \
         queue removes 4 messages\n"
    );
    assert_eq!(
        audit_records(&broker, "group.delete")[0]["changes"],
        json!([count("dropped", "8"), count("removed", "4")])
    );

    // A queue without groups keeps its messages.
    contains_all(
        &run_ok(&broker, &["group", "delete", "mail", "-q", "orders"]),
        &["drops 4 messages", "removes 0 messages"],
    );
    assert_eq!(raw.info("orders").depth, 4);
}

#[test]
fn a_seek_counts_skipped_and_redelivered_messages() {
    let broker = Broker::start(&[]);
    let mut raw = with_backlog(&broker);
    let seek = |group, from, more: &[&str]| {
        run_ok(&broker, &[&["group", "seek", group, "-q", "orders", "--from", from], more].concat())
    };
    contains_all(
        &seek("billing", "offset=7", &["--dry-run"]),
        &["would drop 5 messages", "would remove 4 messages"],
    );
    contains_all(
        &seek("mail", "beginning", &["--dry-run"]),
        &["would drop 0 messages", "would get 4 messages again"],
    );
    assert_eq!(raw.info("orders").depth, 8);

    contains_all(&seek("billing", "end", &[]), &["drops 8 messages", "removes 4 messages"]);
    assert_eq!(raw.info("orders").depth, 4);
    assert_eq!(audit_records(&broker, "group.seek")[0]["changes"][1], count("dropped", "8"));
}

#[test]
fn a_group_expires_only_without_leases_and_the_expiry_is_audited() {
    let broker = Broker::start(&[]);
    let mut raw = with_backlog(&broker);
    run_ok(&broker, &["queue", "update", "orders", "--group-expiry", "1ms"]);
    until("the group without a lease expires", || raw.info("orders").groups.len() < 2);
    assert_eq!(raw.info("orders").groups[0].name, "billing");
    let expired = audit_records(&broker, "group.delete").remove(0);
    assert_eq!(
        (&expired["who"], &expired["changes"]),
        (&json!("broker"), &json!([count("dropped", "4")]))
    );
    drop(raw);
    until("the other group expires without its lease", || {
        audit_records(&broker, "group.delete").len() == 2
    });
}

#[test]
fn an_option_update_notes_its_effect_on_stored_messages() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.publish_payloads("orders", &[&b"x"[..]; 3]);
    let failed = fetch(&mut raw, "billing", 1).remove(0);
    raw.settle(
        Opcode::Nack,
        &failed,
        wire::Settle { delay_ms: Some(3_600_000), ..wire::Settle::default() },
    );
    let update =
        |flags: &[&str]| run_ok(&broker, &[&["queue", "update", "orders"], flags].concat());
    assert_eq!(update(&["--delay", "1h", "--max-messages", "2"]), "queue orders is updated\n");
    for (flags, note) in [
        (
            ["--message-ttl", "0s"],
            "3 messages are stored: the new time to live applies to new messages only",
        ),
        (
            ["--retry-backoff", "1s..2s"],
            "1 message is in backoff: the new backoff applies from the next failure",
        ),
        (["--max-deliveries", "1"], "gets one last attempt"),
        (["--on-full", "drop-oldest"], "the broker removes the oldest now"),
    ] {
        contains_all(&update(&flags), &["queue orders is updated\n", note]);
    }
}
