//! Commands that change a group or an option report the effect on stored messages.

use qwerq_proto::{Opcode, wire};
use serde_json::{Value, json};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, words};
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
        run_ok(&broker, &["group", "delete", "billing", "-q", "orders", "--yes"]),
        "group billing of orders is deleted\nit drops 8 messages that it has not settled; the \
         queue removes 4 messages\n"
    );
    assert_eq!(
        audit_records(&broker, "group.delete")[0]["changes"],
        json!([count("dropped", "8"), count("removed", "4")])
    );

    // A queue without groups keeps its messages.
    contains_all(
        &run_ok(&broker, &["group", "delete", "mail", "-q", "orders", "--yes"]),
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

    contains_all(&seek("billing", "end", &["--yes"]), &["drops 8 messages", "removes 4 messages"]);
    assert_eq!(raw.info("orders").depth, 4);
    assert_eq!(audit_records(&broker, "group.seek")[0]["changes"][1], count("dropped", "8"));
}

/// Gives the queue `q` a contract with the field `n`.
fn register(broker: &Broker) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let proto = folder.path().join("job.proto").display().to_string();
    std::fs::write(&proto, "syntax = 'proto3'; message Job { int32 n = 1; }").expect("writable");
    run_ok(broker, &["contract", "register", "q", "-p", &proto, "-m", "Job"]);
}

#[test]
fn a_command_that_loses_messages_or_a_contract_changes_nothing_without_yes() {
    for (line, loss) in [
        ("dlq purge q", "permanently remove"),
        ("message drop q -g a --seq 2", "unhandled"),
        ("group delete q -g a", "drop 2 messages"),
        ("group seek q -g a --from end", "remove 2 messages"),
        ("group update q -g a --where n==3", "[filter-skips]"),
        ("queue update q --keep-finished none", "[records-erased]"),
        ("queue update events --max-messages 1", "remove 3 stored messages"),
        ("contract delete q", "delete all versions"),
    ] {
        // Group `b` has finished all four jobs. Group `a` has rejected one, and has two left.
        let broker = Broker::start(&[]);
        let run = |line: &str| run_ok(&broker, &words(line));
        run("queue create q --keep-finished 1d");
        run("queue create events --mode stream");
        register(&broker);
        run("group create q -g a");
        run("group create q -g b");
        for n in 0..4 {
            run(&format!(r#"publish q --body {{"n":{n}}}"#));
            run("publish events x");
        }
        run("consume q -g b -n 4");
        run("consume q -g a -n 1");
        run("consume q -g a -n 1 --reject broken");
        let mut raw = Raw::hello(broker.address);
        let mut state = || {
            let queues = ["q", "q.dlq", "events"].map(|queue| {
                let info = raw.info(queue);
                let groups: Vec<_> =
                    info.groups.into_iter().map(|group| (group.name, group.lag)).collect();
                (info.depth, info.options, groups)
            });
            (queues, broker.get("/api/v1/schemas/q").0)
        };
        until("the settled jobs are removed", || state().0[0].0 == 2);

        let before = state();
        contains_all(&fails(&broker, 2, &words(line)), &[loss, "add --yes"]);
        assert_eq!(state(), before, "{line}");
        run(&format!("{line} --yes"));
        until("the command has had its effect", || state() != before);
    }
}

#[test]
fn a_token_for_one_group_confirms_a_filter_that_loses_messages() {
    let broker = Broker::protected(&[]);
    register(&broker);
    for line in ["group create q -g a", "group create q -g b", r#"publish q {"n":1}"#] {
        run_ok(&broker, &words(line));
    }
    broker.limit(&["--manage", "q:a"]);
    let line = "group update q -g a --where n==3";
    contains_all(&fails(&broker, 2, &words(line)), &["takes 1 waiting message", "add --yes"]);
    run_ok(&broker, &words(&format!("{line} --yes")));
    run_ok(&broker, &words("group delete q -g a"));
}

#[test]
fn a_change_that_loses_no_message_needs_no_yes() {
    let broker = Broker::start(&[]);
    for line in [
        "queue create events --mode stream",
        "publish events x",
        "group create events -g a",
        "group seek events -g a --from end",
        "group seek events -g a --from beginning",
        "queue update events --max-messages 1",
        "group create events -g idle --from end",
        "group delete events -g idle",
    ] {
        run_ok(&broker, &words(line));
    }
    let info = Raw::hello(broker.address).info("events");
    assert_eq!((info.depth, info.groups.len(), info.groups[0].lag), (1, 1, 1));
}

#[test]
fn a_group_expires_only_without_leases_and_the_expiry_is_audited() {
    let broker = Broker::start(&[]);
    let mut raw = with_backlog(&broker);
    let update = "queue update orders --group-expiry 1ms";
    contains_all(&fails(&broker, 2, &words(update)), &["group mail with 4 waiting", "add --yes"]);
    run_ok(&broker, &words(&format!("{update} --yes")));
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
    assert_eq!(update(&["--delay", "1h", "--max-messages", "4"]), "queue orders is updated\n");
    update(&["--max-messages", "2", "--yes"]);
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
        let said = update(&[&flags[..], &["--yes"]].concat());
        contains_all(&said, &["queue orders is updated\n", note]);
    }
}
