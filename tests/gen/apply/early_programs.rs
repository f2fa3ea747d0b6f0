//! Programs that start before `apply`, or with a group that it has not declared, create nothing.

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use super::{apply, queue, shop};
use crate::support::broker::Broker;
use crate::support::cli::{contains_all, fails, json_lines, run_ok, stdout, words};
use crate::support::patience::until;
use crate::support::raw::Raw;

const FINGERPRINT: Bytes = Bytes::from_static(&[7; 32]);

fn groups(broker: &Broker) -> Vec<String> {
    let info = Raw::hello(broker.address).info("orders");
    info.groups.into_iter().map(|group| group.name).collect()
}

fn queue_count(broker: &Broker) -> usize {
    json_lines(broker, &words("queue list --json")).len()
}

fn publish(broker: &Broker, id: &str) {
    run_ok(broker, &["publish", "orders", &format!(r#"{{"id": "{id}"}}"#)]);
}

/// Connects a typed worker of `group`, and waits until the broker holds its request.
fn early_worker(broker: &Broker, group: &str) -> Raw {
    let mut worker = Raw::hello(broker.address);
    let consume = wire::Consume {
        subscription: 1,
        queue: "orders".to_owned(),
        group: group.to_owned(),
        contract: FINGERPRINT,
        ..wire::Consume::default()
    };
    worker.send(Opcode::Consume, Some(1), &consume);

    let notice = worker.expect_error("queue-not-found");
    contains_all(&notice.message, &["`orders`", "waits", "qwer-q apply"]);
    worker
}

#[test]
fn a_misspelled_group_is_refused_and_a_late_group_gets_every_message() {
    let broker = Broker::start(&[]);
    let keys = "group = [{ name = 'billing' }, { name = 'shipping' }]\n";
    apply(&broker, &shop(&(queue("orders", "shop.v1.Order") + keys)), &[]);
    publish(&broker, "o-1");

    let refusal = fails(&broker, 1, &words("consume orders --group biling --count 1"));
    contains_all(&refusal, &["group-not-declared", "billing", "shipping"]);
    assert_eq!(groups(&broker), ["billing", "shipping"]);

    for group in ["billing", "shipping"] {
        let printed = run_ok(&broker, &["consume", "orders", "--group", group, "--count", "1"]);
        contains_all(&printed, &["o-1"]);
    }
}

#[test]
fn a_consumer_may_create_only_the_default_group_of_a_queue_without_groups() {
    let broker = Broker::start(&[]);
    apply(&broker, &shop(&queue("orders", "shop.v1.Order")), &[]);
    publish(&broker, "o-1");
    assert!(groups(&broker).is_empty());

    let refusal = fails(&broker, 1, &words("consume orders --group billing --count 1"));
    contains_all(&refusal, &["group-not-declared", "group = [{ name = \"billing\" }]"]);
    contains_all(&run_ok(&broker, &words("consume orders --count 1")), &["o-1"]);
    assert_eq!(groups(&broker), ["default"]);
}

#[test]
fn a_queue_that_apply_did_not_create_still_accepts_new_groups() {
    let broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create orders"));
    apply(&broker, &shop(&queue("orders", "shop.v1.Order")), &[]);

    Raw::hello(broker.address).consume("orders", "billing", 1);
    assert_eq!(groups(&broker), ["billing"]);
}

#[test]
fn a_first_contract_closes_the_groups_of_a_queue_that_an_untyped_consumer_has_created() {
    let billing = "group = [{ name = 'billing' }]\n";
    let open = format!("groups = 'auto'\n{billing}");
    for (early, keys, exit) in
        [("billing", billing, 1), ("audit", billing, 0), ("billing", &open, 0)]
    {
        let broker = Broker::start(&[]);
        Raw::hello(broker.address).consume("orders", early, 0);
        apply(&broker, &shop(&(queue("orders", "shop.v1.Order") + keys)), &[]);
        publish(&broker, "o-1");

        let misspelled = broker.run(&words("consume orders --group biling --count 1"));
        assert_eq!(misspelled.status.code(), Some(exit), "{early} {keys}: {misspelled:?}");
        assert_eq!(groups(&broker).contains(&"biling".to_owned()), exit == 0);
    }
}

#[test]
fn a_typed_publish_creates_no_queue() {
    let broker = Broker::start(&[]);
    let typed_item = wire::PublishItem { contract: FINGERPRINT, ..wire::PublishItem::default() };
    let untyped = wire::Publish {
        queue: "orders".to_owned(),
        items: vec![wire::PublishItem::default()],
        ..wire::Publish::default()
    };
    let mut publisher = Raw::hello(broker.address);

    for typed in [
        wire::Publish { contract: FINGERPRINT, ..untyped.clone() },
        wire::Publish { items: vec![typed_item], ..untyped.clone() },
    ] {
        let refusal = publisher.publish(&typed).remove(0).error.expect("it is refused");
        assert_eq!(refusal.name, "queue-not-found");
        contains_all(&refusal.message, &["qwer-q apply"]);
    }
    assert_eq!(queue_count(&broker), 0);

    publisher.publish(&untyped);
    assert_eq!(publisher.info("orders").depth, 1);
}

#[test]
fn an_early_worker_gets_the_stream_and_the_filter_that_apply_declares() {
    let broker = Broker::start(&[]);
    let mut worker = early_worker(&broker, "billing");
    assert_eq!(queue_count(&broker), 0);

    let keys = "mode = 'stream'\ngroup = [{ name = 'billing', where = 'id == \"o-2\"' }]\n";
    apply(&broker, &shop(&(queue("orders", "shop.v1.Order") + keys)), &[]);
    let _: wire::ConsumeAck = worker.expect(Opcode::ConsumeAck);
    publish(&broker, "o-1");
    publish(&broker, "o-2");

    assert_eq!(worker.take_one().seq, 1);
    assert_eq!(groups(&broker), ["billing"]);
}

#[test]
fn an_early_worker_without_a_group_adds_none_to_the_declared_ones() {
    let broker = Broker::start(&[]);
    let mut worker = early_worker(&broker, "");

    let keys = "group = [{ name = 'billing' }]\n";
    apply(&broker, &shop(&(queue("orders", "shop.v1.Order") + keys)), &[]);

    let refusal: wire::Error = worker.expect(Opcode::Error);
    contains_all(&refusal.message, &["billing"]);
    assert_eq!(groups(&broker), ["billing"]);
}

#[test]
fn a_worker_that_waits_for_a_queue_holds_nothing_and_status_names_the_queue() {
    let broker = Broker::start(&[]);
    let mut worker = Raw::hello(broker.address);
    let consume = |subscription, queue: &str, worker| wire::Consume {
        subscription,
        queue: queue.to_owned(),
        follows_controls: true,
        worker,
        ..wire::Consume::default()
    };
    run_ok(&broker, &words("publish mails first"));
    worker.consume_as(&consume(1, "mails", 7));
    let early = worker.take_one();

    let missing = wire::Consume { contract: FINGERPRINT, ..consume(2, "orders", 7) };
    worker.send(Opcode::Consume, Some(2), &missing);
    worker.expect_error("queue-not-found");
    let recall: wire::Recall = worker.expect(Opcode::Recall);
    assert_eq!(recall.lease_ids, [early.lease_id]);
    let release = wire::Settle { lease_ids: recall.lease_ids, confirm: true, ..Default::default() };
    let _: wire::Settled = worker.ask(Opcode::Release, &release, Opcode::Settled);

    // A later subscription waits too, but another worker of that connection does not.
    worker.consume_as(&consume(3, "texts", 7));
    worker.consume_as(&consume(4, "pings", 8));
    for queue in ["texts", "pings"] {
        run_ok(&broker, &["publish", queue, queue]);
    }
    assert_eq!(worker.take_one().payload, "pings");
    assert_eq!(["mails", "texts"].map(|queue| worker.info(queue).in_flight), [0, 0]);
    let status = broker.run(&words("status --check"));
    assert_eq!(status.status.code(), Some(4));
    contains_all(&stdout(&status), &["orders does not exist", "qwer-q apply"]);

    apply(&broker, &shop(&queue("orders", "shop.v1.Order")), &[]);
    let mut other = Raw::hello(broker.address);
    until("the worker receives both messages", || {
        ["mails", "texts"].map(|queue| other.info(queue).in_flight) == [1, 1]
    });
    assert!(!run_ok(&broker, &["status"]).contains("does not exist"));
}

#[test]
fn an_early_worker_can_stop() {
    let broker = Broker::start(&[]);
    let mut worker = early_worker(&broker, "billing");

    let unsubscribe = wire::Unsubscribe { subscription: 1, ..wire::Unsubscribe::default() };
    worker.send(Opcode::Unsubscribe, Some(2), &unsubscribe);
    let _: wire::ConsumeAck = worker.expect(Opcode::ConsumeAck);
    let ended: wire::SubscriptionEnded = worker.expect(Opcode::SubscriptionEnded);
    assert_eq!(ended.reason, None);
}

#[test]
fn an_early_fetch_returns_nothing_at_the_end_of_its_wait() {
    let broker = Broker::start(&[]);
    let mut consumer = Raw::hello(broker.address);
    let fetch = wire::Fetch {
        queue: "orders".to_owned(),
        max: 1,
        wait_ms: 50,
        contract: FINGERPRINT,
        ..wire::Fetch::default()
    };
    consumer.send(Opcode::Fetch, Some(1), &fetch);

    consumer.expect_error("queue-not-found");
    assert_eq!(consumer.expect::<wire::Fetched>(Opcode::Fetched), wire::Fetched::default());
    assert_eq!(queue_count(&broker), 0);
}
