//! An operator erases the records of one lane, or those that match a filter.

use qwerq_proto::wire;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, run_ok, stderr, stdout, words};
use crate::support::find::{Order, item, register};
use crate::support::http::ask;
use crate::support::raw::Raw;
use crate::support::records::{message, record_options, records};
use crate::support::regions::{fetch, publish_items};

fn order(customer: &str, lane: &str, padding_bytes: usize) -> wire::PublishItem {
    let order =
        Order { order_id: 1, customer: customer.to_owned(), padding: vec![0; padding_bytes] };
    wire::PublishItem { lane: lane.to_owned(), ..item(&order) }
}

/// A broker with a record of each order. One more order of the customer `chen` still waits in the
/// lane `acme`.
fn with_records(orders: &[wire::PublishItem]) -> (Broker, Raw) {
    let broker = Broker::start(&["--durability", "none"]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", record_options());
    register(&mut raw, "q");
    publish_items(&mut raw, "q", orders.to_vec());
    while raw.info("q").depth > 0 {
        for delivered in &fetch(&mut raw, "q", "g") {
            raw.ack(delivered);
        }
    }
    publish_items(&mut raw, "q", vec![order("chen", "acme", 0)]);
    (broker, raw)
}

#[test]
fn a_filter_erases_the_records_of_one_customer_for_good_and_leaves_waiting_messages() {
    // Enough records that the purge takes several steps.
    let orders: Vec<_> =
        (0..1_100).map(|number| order(["chen", "diaz"][number % 2], "", 0)).collect();
    let (mut broker, _) = with_records(&orders);
    let purge = "queue purge q --finished --where customer=='chen'";
    assert_eq!(
        run_ok(&broker, &words(&format!("{purge} --dry-run"))),
        "would erase 550 records of queue q\n"
    );

    contains_all(&fails(&broker, 2, &words(purge)), &["erase the selected records", "--yes"]);
    assert_eq!(
        run_ok(&broker, &words(&format!("{purge} --yes"))),
        "erased 550 records of queue q\n"
    );
    contains_all(&run_ok(&broker, &["audit"]), &["records.purge"]);

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    let left = records(&mut raw, "q");
    assert_eq!((left.len(), raw.info("q").depth), (550, 1));
    assert!(left.iter().all(|record| message(record).payload == orders[1].payload));
}

#[test]
fn a_lane_also_selects_the_records_that_a_filter_cannot_evaluate() {
    let (broker, mut raw) = with_records(&[
        order("chen", "acme", 0),
        order("chen", "acme", 20_000),
        order("chen", "zeta", 0),
    ]);
    let output =
        broker.run(&words("queue purge q --finished --lane acme --where customer!='diaz' --yes"));
    assert_eq!(stdout(&output), "erased 1 record of queue q\n");
    contains_all(&stderr(&output), &["1 message could not be evaluated", "larger than 16 KiB"]);

    let body = br#"{"finished": true, "lane": "acme"}"#;
    let answer = ask(
        broker.http,
        "POST",
        "/api/v1/queues/q/messages/purge",
        &[("content-type", "application/json")],
        body,
    )
    .ok();
    assert_eq!(answer["purged"], 1);

    let lanes: Vec<_> =
        records(&mut raw, "q").iter().map(|record| message(record).lane.clone()).collect();
    assert_eq!((lanes, raw.info("q").depth), (vec!["zeta".to_owned()], 1));
}

#[test]
fn purging_records_of_a_queue_without_any_keeps_its_messages() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("publish q hello --lane acme"));
    assert_eq!(
        run_ok(&broker, &words("queue purge q --finished --lane acme --yes")),
        "erased 0 records of queue q\n"
    );
    assert_eq!(Raw::hello(broker.address).info("q").depth, 1);
}
