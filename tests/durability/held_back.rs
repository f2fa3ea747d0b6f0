//! Unmatched messages stay in their own queue while they have no room as dead letters.

use qwerq_proto::wire;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stdout, words};
use crate::support::disk::SmallDisk;
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::{self, EU, drain, numbers, order, publish_items};

/// Creates `orders`, whose only group takes the even numbers.
fn orders(broker: &Broker, flags: &str) -> Raw {
    run_ok(broker, &words(&format!("queue create orders {flags}")));
    let raw = regions::register(broker.address, "orders");
    run_ok(broker, &["group", "create", "eu", "-q", "orders", "--where", EU]);
    raw
}

fn status(broker: &Broker) -> String {
    stdout(&broker.run(&["status"])).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn try_publish(raw: &mut Raw, item: wire::PublishItem) -> wire::PublishResult {
    let publish =
        wire::Publish { queue: "orders".to_owned(), items: vec![item], ..Default::default() };
    raw.publish(&publish).remove(0)
}

#[test]
fn a_dead_letter_queue_over_its_limit_stops_only_the_publishers_of_its_source() {
    for dlq in ["orders.dlq", "failed"] {
        let mut broker = Broker::start(&[]);
        run_ok(&broker, &words("queue create failed"));
        let named = if dlq == "failed" { dlq } else { "none" };
        let mut raw = orders(&broker, &format!("--max-messages 4 --dead-letter-queue {named}"));
        publish_items(&mut raw, "orders", vec![order(1), order(3)]);
        until("they are dead letters", || raw.info("orders").depth == 0);
        run_ok(&broker, &["queue", "update", dlq, "--max-messages", "1", "--yes"]);

        publish_items(&mut raw, "orders", [5, 7, 9, 11].map(order).into());
        until("they are held back", || status(&broker).contains("holds back 4 unmatched"));
        broker.kill();
        broker.restart();
        let mut raw = Raw::hello(broker.address);
        contains_all(&status(&broker), &["holds back 4", &format!("{dlq} is over its limit")]);
        let error = try_publish(&mut raw, order(2)).error.expect("the queue is full");
        contains_all(&error.message, &["is full", "match no group"]);
        assert_eq!(raw.publish_payloads("payments", &[b"x"])[0].error, None);

        // Each purge makes room for two.
        for expected in [[5, 7], [9, 11]] {
            let purge = broker.run(&["queue", "purge", dlq, "--yes"]);
            assert!(purge.status.success(), "{purge:?}");
            until("the next ones are dead letters", || raw.info(dlq).depth == 2);
            assert_eq!(numbers(&raw.stored(dlq)), expected);
        }
        assert_eq!(raw.info("orders").depth, 0);
        assert!(!status(&broker).contains("holds back"), "{}", status(&broker));
    }
}

#[test]
fn on_a_nearly_full_disk_they_block_no_key_and_move_on_when_it_has_room() {
    let Some(disk) = SmallDisk::mount() else { return };
    let broker = disk.broker();
    let mut raw = orders(&broker, "--unique-until finished");
    disk.fill_leaving(80 << 20);
    until("the broker sees it", || status(&broker).contains("nearly full"));

    let keyed = |number| wire::PublishItem {
        ordering_key: "ada".to_owned(),
        unique_key: "ada".to_owned(),
        ..order(number)
    };
    publish_items(&mut raw, "orders", vec![keyed(1)]);
    until("it is held back", || status(&broker).contains("holds back 1 unmatched"));
    contains_all(&status(&broker), &["the disk is nearly full, so"]);
    publish_items(&mut raw, "orders", vec![keyed(2)]);
    assert_eq!(drain(&mut raw, "orders", "eu"), [2]);

    disk.empty();
    until("it is a dead letter", || raw.info("orders").depth == 0);
    assert_eq!(numbers(&raw.dead_letters("orders")), [1]);
}

#[test]
fn a_corrected_filter_gets_them_without_a_redrive() {
    let broker = Broker::start(&[]);
    let mut raw = orders(&broker, "--max-messages 9");
    publish_items(&mut raw, "orders", vec![order(1), order(3)]);
    until("they are dead letters", || raw.info("orders").depth == 0);
    run_ok(&broker, &words("queue update orders.dlq --max-messages 1"));
    publish_items(&mut raw, "orders", [5, 7, 9].map(order).into());
    until("they are held back", || status(&broker).contains("holds back 3"));

    run_ok(&broker, &["group", "update", "eu", "-q", "orders", "--where", "number < 9"]);
    assert_eq!(drain(&mut raw, "orders", "eu"), [5, 7]);
    contains_all(&status(&broker), &["holds back 1"]);
}
