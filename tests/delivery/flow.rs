//! Delivery order: lanes, priorities, limits and pauses, and their `qwer-q explain` output.
//! broker/core/tests/rules/flow.rs tests the individual rules. These tests add the shard, its
//! timers and restarts.

use std::time::{Duration, Instant};

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::raw::Raw;

const QUEUE: &str = "mails";

/// More messages than one step sorts.
const BACKLOG: usize = 40_000;

/// Longer than any test.
const HOUR_MS: u64 = 3_600_000;

/// Starts a broker with a queue that has these options and the group `crm`.
fn broker(options: &str) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    run(&broker, &format!("queue create {QUEUE} {options}"));
    run(&broker, &format!("group create crm -q {QUEUE}"));
    let raw = Raw::hello(broker.address);
    (broker, raw)
}

#[track_caller]
fn run(broker: &Broker, command: &str) -> Vec<u8> {
    let output = broker.run(&command.split_whitespace().collect::<Vec<_>>());
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Publishes a message for each lane and priority.
fn publish(raw: &mut Raw, messages: &[(&str, u32)]) {
    for messages in messages.chunks(1_000) {
        let item = |(lane, priority): &(&str, u32)| wire::PublishItem {
            lane: (*lane).to_owned(),
            priority: Some(*priority),
            ..wire::PublishItem::default()
        };
        let publish = wire::Publish {
            queue: QUEUE.to_owned(),
            items: messages.iter().map(item).collect(),
            ..wire::Publish::default()
        };
        assert!(raw.publish(&publish).iter().all(|result| result.error.is_none()));
    }
}

fn fetch(max: u32, wait_ms: u64) -> wire::Fetch {
    wire::Fetch {
        queue: QUEUE.to_owned(),
        group: "crm".to_owned(),
        max,
        wait_ms,
        visibility_timeout_ms: HOUR_MS,
        ..wire::Fetch::default()
    }
}

fn fetched(raw: &mut Raw, request_id: Option<u32>, fetch: &wire::Fetch) -> Vec<wire::Delivered> {
    raw.send(Opcode::Fetch, request_id, fetch);
    raw.expect::<wire::Fetched>(Opcode::Fetched).messages
}

fn consume(prefetch: u32) -> wire::Consume {
    let queue = QUEUE.to_owned();
    let group = "crm".to_owned();
    wire::Consume {
        subscription: 1,
        queue,
        group,
        prefetch,
        visibility_timeout_ms: HOUR_MS,
        ..wire::Consume::default()
    }
}

fn seqs(messages: &[wire::Delivered]) -> Vec<u64> {
    messages.iter().map(|message| message.seq).collect()
}

/// Checks that `explain` reports `cause` and contains `words` for a message. Returns the details.
#[track_caller]
fn explained(broker: &Broker, seq: u64, cause: &str, words: &str) -> serde_json::Value {
    let told: serde_json::Value =
        serde_json::from_slice(&run(broker, &format!("explain -q {QUEUE} --seq {seq} --json")))
            .expect("JSON");
    assert!(
        told["cause"] == cause && told["text"].as_str().is_some_and(|text| text.contains(words)),
        "{cause}, {words:?}: {told}"
    );
    told["details"].clone()
}

#[test]
fn urgent_messages_come_first_and_lanes_take_turns() {
    let (broker, mut raw) = broker("");
    publish(&mut raw, &[("acme", 4), ("acme", 4), ("acme", 0), ("bolt", 4), ("bolt", 4), ("", 9)]);
    raw.consume_as(&consume(2));
    assert_eq!(seqs(&raw.take(2)), [5, 0]);
    assert_eq!(
        explained(
            &broker,
            2,
            "lower-priority",
            "priority 0, and 3 messages with a higher one go first"
        )["messages_ahead"],
        "3"
    );
    assert_eq!(
        explained(
            &broker,
            1,
            "other-lanes",
            "lane `acme` has 1 in flight, and 1 other lane goes first"
        )["lane"],
        "acme"
    );
    assert_eq!(raw.info(QUEUE).ready, 4);
    assert_eq!(seqs(&fetched(&mut raw, None, &fetch(9, 0))), [3, 1, 4, 2]);
}

#[test]
fn the_first_delivery_waits_until_the_backlog_is_sorted() {
    let (mut broker, mut raw) = broker("");
    publish(&mut raw, &vec![("acme", 4); BACKLOG]);
    publish(&mut raw, &[("bolt", 4), ("cora", 9)]);
    let first = [BACKLOG as u64 + 1, 0, BACKLOG as u64];
    for (request_id, wait_ms) in [(Some(1), 0), (Some(1), 1), (None, 0)] {
        assert_eq!(
            seqs(&fetched(&mut raw, request_id, &fetch(3, wait_ms))),
            first,
            "{request_id:?}, {wait_ms}"
        );
        broker.kill();
        broker.restart();
        raw = Raw::hello(broker.address);
    }

    // Ready messages are sent together with CONSUME_ACK, ahead of the reply to a later request.
    raw.send(Opcode::Consume, Some(1), &consume(3));
    let _: wire::ConsumeAck = raw.expect(Opcode::ConsumeAck);
    raw.send(Opcode::QueueInfo, None, &wire::QueueName { name: QUEUE.to_owned() });
    assert_eq!(seqs(&raw.take(3)), first);
}

#[test]
fn max_in_flight_spans_consumers_and_an_ack_wakes_a_waiting_fetch() {
    let (broker, mut raw) = broker("--lane-max-in-flight 1 --max-in-flight 2");
    publish(&mut raw, &[("acme", 9), ("acme", 9), ("bolt", 0), ("cora", 0)]);
    let held = fetched(&mut raw, None, &wire::Fetch { detached: true, ..fetch(9, 0) });
    assert_eq!(seqs(&held), [0, 2]);
    explained(
        &broker,
        1,
        "at-limit",
        "`qwer-q lane update acme -q mails -g crm --max-in-flight N`",
    );
    assert_eq!(
        explained(&broker, 3, "at-limit", "group `crm` has 2 in flight, and its limit is 2")["scope"],
        "group"
    );

    let mut other = Raw::hello(broker.address);
    assert_eq!(fetched(&mut other, None, &fetch(9, 0)), []);
    other.send(Opcode::Fetch, Some(1), &fetch(9, HOUR_MS));
    raw.ack(&held[0]);
    assert_eq!(seqs(&other.expect::<wire::Fetched>(Opcode::Fetched).messages), [1]);
}

#[test]
fn a_rate_limit_spaces_deliveries_even_across_a_restart() {
    let (mut broker, mut raw) = broker("--rate 10/s");
    publish(&mut raw, &[("", 4); 4]);
    let began = Instant::now();
    raw.consume_as(&consume(9));
    raw.take(4);
    assert!(began.elapsed() >= Duration::from_millis(290), "three intervals less the tolerance");

    run(&broker, &format!("group update crm -q {QUEUE} --rate 1/s"));
    broker.kill();
    let began = Instant::now();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(fetched(&mut raw, Some(1), &fetch(9, HOUR_MS)).len(), 1);
    assert!(began.elapsed() >= Duration::from_secs(1));

    run(&broker, &format!("group update crm -q {QUEUE} --rate 1/m"));
    assert_eq!(fetched(&mut raw, None, &fetch(9, 0)).len(), 1, "a new rate begins with a delivery");
    assert_eq!(
        explained(
            &broker,
            3,
            "over-rate",
            "the rate 1/m of group `crm` allows the next delivery in"
        )["rate"],
        "1/m"
    );
}

#[test]
fn a_pause_survives_a_restart_and_ends_by_resume_or_by_itself() {
    let (mut broker, mut raw) = broker("");
    publish(&mut raw, &[("acme", 4), ("a b", 4), ("bolt", 4)]);
    run(&broker, &format!("queue pause {QUEUE}"));
    run(&broker, &format!("lane pause acme -q {QUEUE} --for 1h"));
    assert!(broker.run(&["lane", "pause", "a b", "-q", QUEUE, "-g", "crm"]).status.success());

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_eq!(fetched(&mut raw, None, &fetch(9, 0)), []);
    explained(
        &broker,
        2,
        "paused-by-operator",
        "paused queue `mails`; `qwer-q queue resume mails` ends the pause",
    );
    raw.send(Opcode::Fetch, Some(1), &fetch(9, HOUR_MS));
    run(&broker, &format!("queue resume {QUEUE}"));
    assert_eq!(seqs(&raw.expect::<wire::Fetched>(Opcode::Fetched).messages), [2]);
    explained(&broker, 0, "paused-by-operator", "paused lane `acme` for another");
    explained(&broker, 1, "paused-by-operator", "`qwer-q lane resume LANE -q mails -g crm`");

    let began = Instant::now();
    run(&broker, &format!("lane pause acme -q {QUEUE} --for 300ms"));
    assert_eq!(seqs(&fetched(&mut raw, Some(2), &fetch(9, HOUR_MS))), [0]);
    assert!(began.elapsed() >= Duration::from_millis(299));
}

#[test]
fn an_adaptive_consumer_does_not_prefetch_ahead_of_other_lanes() {
    let (_broker, mut raw) = broker("");
    publish(&mut raw, &[("acme", 4); 9]);
    raw.consume_as(&wire::Consume { adaptive: true, concurrency: 2, ..consume(32) });
    let held = raw.take(2);
    publish(&mut raw, &[("bolt", 4)]);
    let mut next = raw.ack(&held[0]);
    if next.is_empty() {
        next = raw.take(1);
    }
    assert_eq!(seqs(&next), [9]);
}

#[test]
fn a_group_has_its_own_retry_rules() {
    let (broker, mut raw) = broker("");
    run(
        &broker,
        &format!(
            "group update crm -q {QUEUE} --max-deliveries 2 --retry-backoff 2h..2h \
             --visibility-timeout 3h"
        ),
    );
    publish(&mut raw, &[("", 4)]);
    let first =
        fetched(&mut raw, None, &wire::Fetch { visibility_timeout_ms: 0, ..fetch(1, 0) }).remove(0);
    assert_eq!(first.lease_ms, 3 * HOUR_MS);

    raw.settle(Opcode::Nack, &first, wire::Settle::default());
    let details = explained(&broker, 0, "backing-off", "after attempt 1 of 2");
    assert!(
        details["remaining_ms"]
            .as_str()
            .and_then(|ms| ms.parse::<u64>().ok())
            .is_some_and(|ms| ms > HOUR_MS),
        "{details}"
    );
    assert_eq!(raw.consume(QUEUE, "crm", 1).visibility_timeout_ms, 3 * HOUR_MS);
}
