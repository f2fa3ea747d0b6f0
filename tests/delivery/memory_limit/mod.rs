//! `--memory-limit`: which publishes a broker refuses near its limit, and what keeps working.
#![cfg(target_os = "linux")]

mod pipeline;
mod rest;

mod release {
    mod load;
}

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::memory::anonymous_bytes;
use crate::support::patience::until;
use crate::support::raw::Raw;

const LIMIT: u64 = 48 << 20;

fn publish(
    client: &mut Raw,
    queue: &str,
    items: Vec<wire::PublishItem>,
) -> Vec<wire::PublishResult> {
    client.publish(&wire::Publish { queue: queue.to_owned(), items, ..wire::Publish::default() })
}

fn refusal(client: &mut Raw, queue: &str, item: wire::PublishItem) -> Option<wire::Error> {
    publish(client, queue, vec![item]).remove(0).error
}

/// A delayed message that takes about a kilobyte of memory.
fn reminder(number: u64) -> wire::PublishItem {
    wire::PublishItem {
        delay_ms: Some(86_400_000),
        delay_key: format!("{number:0250}"),
        idempotency_key: format!("{number:0250}"),
        ..wire::PublishItem::default()
    }
}

/// Publishes reminders from `first` on until they are refused. Returns the next unused number, and
/// the error.
fn fill(client: &mut Raw, first: u64) -> (u64, wire::Error) {
    const BATCH: u64 = 200;
    let mut next = first;
    loop {
        let mut results =
            publish(client, "reminders", (next..next + BATCH).map(reminder).collect());
        if let Some(error) = results.remove(0).error {
            return (next, error);
        }
        assert!(results.iter().all(|result| result.error.is_none()));
        next += BATCH;
        assert!(next * 500 < LIMIT, "{next} reminders cannot fit");
    }
}

/// Returns a broker that has just refused a reminder, the number of stored ones, and the error.
fn full_broker() -> (Broker, u64, wire::Error) {
    let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
    let (stored, error) = fill(&mut Raw::hello(broker.address), 0);
    (broker, stored, error)
}

#[test]
fn a_full_broker_names_the_largest_queue_in_the_error_the_status_and_the_metrics() {
    let (broker, _, error) = full_broker();
    assert_eq!(error.name, "storage-full");
    assert!(error.message.contains("of 48.0 MiB, and queue `reminders` holds"), "{error:?}");

    let status = String::from_utf8(broker.run(&["status"]).stdout).expect("UTF-8");
    for text in ["refuses publishes that need more memory", "of 48.0 MiB; most in reminders ("] {
        assert!(status.contains(text), "{status}");
    }

    let limit = broker.metric("qwerq_memory_limit_bytes");
    let used = broker.metric("qwerq_memory_used_bytes");
    let held = broker.metric("qwerq_queue_memory_bytes{queue=\"reminders\"}");
    assert!((0.7 * limit..limit).contains(&used), "{used} of {limit}");
    assert!((0.4 * used..used).contains(&held), "{held} of {used}");
}

#[test]
fn a_full_broker_accepts_duplicates_replacements_and_other_queues() {
    let (broker, stored, _) = full_broker();
    let mut client = Raw::hello(broker.address);

    assert!(publish(&mut client, "reminders", vec![reminder(0)])[0].duplicate);
    let replacement = wire::PublishItem { idempotency_key: String::new(), ..reminder(1) };
    assert_eq!(refusal(&mut client, "reminders", replacement), None);
    assert_eq!(client.info("reminders").delayed, stored);

    let idempotency_key = "invoice-1".to_owned();
    let payment = wire::PublishItem { idempotency_key, ..wire::PublishItem::default() };
    assert_eq!(refusal(&mut client, "payments", payment), None);
    client.consume("payments", "", 1);
    let delivered = client.take_one();
    client.ack(&delivered);
}

#[test]
fn a_full_broker_restarts_and_accepts_publishes_again_after_a_purge() {
    let (mut broker, stored, _) = full_broker();
    broker.kill();
    broker.restart();
    let mut client = Raw::hello(broker.address);
    assert_eq!(client.info("reminders").delayed, stored);

    let (stored, _) = fill(&mut client, stored);
    client.send(Opcode::QueuePurge, None, &wire::QueueName { name: "reminders".to_owned() });
    client.next().expect("the purge is answered");
    until("the memory is free again", || {
        broker.metric("qwerq_memory_used_bytes") < 0.7 * broker.metric("qwerq_memory_limit_bytes")
    });

    let (refilled, _) = fill(&mut client, stored);
    assert!(refilled - stored > stored / 2, "{stored} before the purge, {refilled} in all");
}

#[test]
fn replacements_with_new_idempotency_keys_are_refused_at_the_limit() {
    let (broker, _, _) = full_broker();
    let mut client = Raw::hello(broker.address);
    let mut keys = 0;
    until("the new keys are refused", || {
        let items = (0..200).map(|number| wire::PublishItem {
            idempotency_key: format!("new-{:0250}", keys + number),
            ..reminder(number)
        });
        let results = publish(&mut client, "reminders", items.collect());
        keys += 200;
        results[0].error.is_some()
    });
    assert!(anonymous_bytes(broker.pid()).is_some_and(|bytes| bytes < LIMIT));
}

#[test]
fn dedup_max_keys_accepts_auto() {
    let broker = Broker::start(&["--dedup-max-keys", "5"]);
    assert!(
        broker.run(&["queue", "create", "orders", "--dedup-max-keys", "auto"]).status.success()
    );

    let options = Raw::hello(broker.address).info("orders").options.expect("it has options");
    assert_eq!(options.dedup_max_keys, Some(qwerq_proto::queue_option::AUTO_COUNT));
}

mod slow {
    use super::*;
    use crate::support::cli::{contains_all, run_ok, stdout, words};

    #[test]
    fn the_history_of_a_stream_gives_way_before_memory_is_full() {
        let broker = Broker::start(&["--memory-limit", &LIMIT.to_string(), "--durability", "none"]);
        run_ok(&broker, &words("queue create log --mode stream --max-age 30d"));
        let event = wire::PublishItem {
            payload: vec![b'.'; 32].into(),
            ordering_key: "ada".to_owned(),
            ttl_ms: Some(86_400_000),
            ..wire::PublishItem::default()
        };

        // Each event takes more than 16 bytes of memory.
        let mut client = Raw::hello(broker.address);
        for batch in 0..LIMIT / 16 / 1_000 {
            let results = publish(&mut client, "log", vec![event.clone(); 1_000]);
            assert_eq!(results.iter().find_map(|result| result.error.as_ref()), None, "{batch}");
        }
        assert!(client.info("log").first_seq > 0);
        contains_all(&stdout(&broker.run(&["status"])), &["shortened the history of log"]);
    }
}
