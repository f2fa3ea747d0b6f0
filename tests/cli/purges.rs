//! An operator removes the messages of one lane, or those that match a filter.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok, words};
use crate::support::project::register;
use crate::support::raw::Raw;

fn item(lane: &str, idempotency_key: &str, delay_ms: Option<u64>) -> wire::PublishItem {
    wire::PublishItem {
        lane: lane.to_owned(),
        idempotency_key: idempotency_key.to_owned(),
        delay_ms,
        ..wire::PublishItem::default()
    }
}

fn publish(
    raw: &mut Raw,
    items: impl IntoIterator<Item = wire::PublishItem>,
) -> Vec<wire::PublishResult> {
    raw.publish(&wire::Publish {
        queue: "mails".to_owned(),
        items: items.into_iter().collect(),
        ..wire::Publish::default()
    })
}

#[test]
fn purging_a_lane_removes_its_delayed_and_leased_messages_and_their_keys() {
    let mut broker = Broker::start(&["--visibility-timeout", "1h"]);
    let mut raw = Raw::hello(broker.address);
    let with_keys = || {
        [
            item("acme", "a", None),
            item("acme", "b", Some(3_600_000)),
            item("", "c", None),
            item("", "d", Some(3_600_000)),
        ]
    };
    publish(&mut raw, with_keys());
    publish(&mut raw, (0..5_000).map(|n| item(["acme", "other"][n % 2], "", None)));
    let fetch = wire::Fetch { queue: "mails".to_owned(), max: 10, ..wire::Fetch::default() };
    assert_eq!(raw.ask::<wire::Fetched>(Opcode::Fetch, &fetch, Opcode::Fetched).messages.len(), 10);

    contains_all(
        &run_ok(&broker, &words("queue purge mails --lane acme --dry-run")),
        &["would remove", "502 messages"],
    );
    contains_all(
        &fails(&broker, 2, &words("queue purge mails --lane acme")),
        &["--yes", "--dry-run"],
    );
    assert_eq!(raw.stored("mails").len(), 5_002);

    contains_all(
        &run_ok(&broker, &words("queue purge mails --lane acme --yes")),
        &["removed", "502 messages"],
    );
    contains_all(&run_ok(&broker, &["audit"]), &["messages.purge"]);

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let stored = raw.stored("mails");
    assert_eq!((stored.len(), raw.info("mails").delayed), (2_501, 1));
    assert!(stored.iter().all(|message| message.lane != "acme"));

    let duplicates: Vec<_> =
        publish(&mut raw, with_keys()).iter().map(|result| result.duplicate).collect();
    assert_eq!(duplicates, [false, false, true, true]);
    contains_all(
        &run_ok(&broker, &["queue", "purge", "mails", "--lane", "", "--yes"]),
        &["removed 2 messages"],
    );
}

#[test]
fn a_purge_keeps_messages_published_after_its_first_step() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    publish(&mut raw, (0..1_500).map(|_| item("acme", "", Some(3_600_000))));
    let mut purge = wire::MessagesPurge {
        queue: "mails".to_owned(),
        lane: Some("acme".to_owned()),
        ..wire::MessagesPurge::default()
    };
    let mut removed = 0;
    let mut steps = 0;
    while steps == 0 || purge.cursor.is_some() {
        let step: wire::MessagesPurged =
            raw.ask(Opcode::MessagesPurge, &purge, Opcode::MessagesPurged);
        (removed, steps, purge.cursor) = (removed + step.messages, steps + 1, step.next);
        publish(&mut raw, [item("acme", "", None), item("acme", "", Some(7_200_000))]);
    }

    assert_eq!(
        (removed, steps, raw.stored("mails").len(), raw.info("mails").delayed),
        (1_500, 2, 2, 2)
    );
}

#[test]
fn a_purge_filter_works_alone_or_within_a_lane() {
    let broker = Broker::start(&[]);
    register(&broker, "orders", "", &[]);
    for (id, flags) in
        [("1", "--lane a"), ("1", "--lane b"), ("1", "--lane b --delay 1h"), ("2", "--lane b")]
    {
        run_ok(
            &broker,
            &[&["publish", "orders", &format!(r#"{{"id":"{id}"}}"#)], &words(flags)[..]].concat(),
        );
    }

    let purge = |flags: &str| {
        run_ok(
            &broker,
            &[&["queue", "purge", "orders", "--where", "id == '1'"], &words(flags)[..]].concat(),
        )
    };
    contains_all(&purge("--dry-run"), &["would remove 3 messages"]);
    contains_all(&purge("--lane b --yes"), &["removed 2 messages"]);
    contains_all(&purge("--yes"), &["removed 1 message"]);
    assert_eq!(Raw::hello(broker.address).stored("orders").len(), 1);

    contains_all(
        &fails(&broker, 1, &["queue", "purge", "orders", "--yes", "--where", "idd == '2'"]),
        &["idd"],
    );
}

#[test]
fn a_purge_with_a_missing_empty_or_inapplicable_selection_is_refused() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create log --mode stream"));
    run_ok(&broker, &words("publish log kept"));
    contains_all(&fails(&broker, 1, &words("queue purge log --lane a --yes")), &["has no lanes"]);
    contains_all(&fails(&broker, 2, &words("queue purge log --dry-run")), &["--lane"]);
    fails(&broker, 2, &["queue", "purge", "log", "--yes", "--where", ""]);
    assert_eq!(Raw::hello(broker.address).stored("log").len(), 1);
}
