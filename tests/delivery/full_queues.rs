//! A full queue names what fills it, and blames no group whose backlog is a small part of it.

use qwerq_proto::wire;

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok, stdout, words};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::{self, order, publish_items};

/// Returns the error with which `orders` refuses a message.
#[track_caller]
fn refusal(raw: &mut Raw, item: wire::PublishItem) -> wire::Error {
    let publish =
        wire::Publish { queue: "orders".to_owned(), items: vec![item], ..Default::default() };
    let error = raw.publish(&publish).remove(0).error.expect("the queue is full");
    assert_eq!(error.name, "queue-full");
    error
}

/// Returns the text of `status` about a queue that is full.
fn near_full(broker: &Broker) -> String {
    let status: serde_json::Value =
        serde_json::from_str(&stdout(&broker.run(&["status", "--json"]))).expect("JSON");
    let mut problems = status["troubles"].as_array().expect("a list").iter();
    problems.find(|problem| problem["kind"] == "near-full").expect("it is full").to_string()
}

fn group(broker: &Broker, name: &str, filter: &str) {
    run_ok(broker, &["group", "create", name, "-q", "orders", "--where", filter]);
}

#[test]
fn few_large_messages_of_one_group_outweigh_many_small_ones_of_another() {
    for mode in ["queue", "stream"] {
        let broker = Broker::start(&[]);
        run_ok(&broker, &words(&format!("queue create orders --mode {mode} --max-bytes 10KiB")));
        let mut raw = regions::register(broker.address, "orders");
        group(&broker, "billing", "number > 0");
        group(&broker, "archive", "number == 0");
        let header = wire::Header { name: "scan".to_owned(), value: ".".repeat(3_000) };
        let large = wire::PublishItem { headers: vec![header], ..order(0) };
        publish_items(&mut raw, "orders", vec![large.clone(); 3]);
        regions::publish(&mut raw, "orders", 1..26);
        until("the filters have run", || {
            raw.info("orders").groups.iter().map(|group| group.lag).sum::<u64>() == 28
        });

        assert_eq!(refusal(&mut raw, large).details["group"], "archive", "{mode}");
        assert!(!near_full(&broker).contains("billing"), "{mode}");
    }
}

#[test]
fn delayed_messages_are_named_instead_of_a_group_with_a_small_backlog() {
    for mode in ["queue", "stream"] {
        let broker = Broker::start(&[]);
        run_ok(&broker, &words(&format!("queue create orders --mode {mode} --max-messages 10")));
        run_ok(&broker, &words("group create billing -q orders"));
        let mut raw = Raw::hello(broker.address);
        let delayed = wire::PublishItem { delay_ms: Some(3_600_000), ..order(0) };
        publish_items(&mut raw, "orders", vec![delayed; 8]);
        regions::publish(&mut raw, "orders", 1..3);

        let error = refusal(&mut raw, order(3));
        contains_all(&error.message, &["delayed messages take most of it"]);
        assert!(!error.details.contains_key("group"), "{error:?}");
        contains_all(&near_full(&broker), &["Delayed messages take most of it"]);
    }
}

#[test]
fn no_group_is_named_if_each_has_a_small_part_of_the_backlog() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders --max-messages 9"));
    let mut raw = regions::register(broker.address, "orders");
    group(&broker, "a", "number < 3");
    group(&broker, "b", "number >= 3 && number < 6");
    group(&broker, "c", "number >= 6");
    regions::publish(&mut raw, "orders", 0..9);
    until("the filters have run", || raw.info("orders").groups.iter().all(|group| group.lag == 3));

    let error = refusal(&mut raw, order(9));
    contains_all(&error.message, &["no single group"]);
    assert!(!error.details.contains_key("group"), "{error:?}");
}

#[test]
fn the_replay_of_a_new_group_does_not_count_as_its_backlog() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders --mode stream --max-messages 10"));
    let mut raw = regions::register(broker.address, "orders");
    run_ok(&broker, &words("group create slow -q orders"));
    regions::publish(&mut raw, "orders", 0..10);
    assert_eq!(regions::drain(&mut raw, "orders", "slow").len(), 10);
    let replay = ["group", "create", "replay", "-q", "orders", "--from", "beginning"];
    run_ok(&broker, &[&replay[..], &["--where", "number < 12"]].concat());
    regions::publish(&mut raw, "orders", 10..20);
    until("the filter has run", || raw.info("orders").groups.iter().any(|group| group.lag == 12));

    assert_eq!(refusal(&mut raw, order(20)).details["group"], "slow");
}
