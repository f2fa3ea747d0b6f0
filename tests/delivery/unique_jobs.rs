//! How long a message holds its unique key under `unique_until`, and how operators find that
//! message.
//!
//! The core's simulation tests the races with timers, uncommitted batches and crashes.

use bytes::Bytes;
use qwerq_proto::Opcode;
use qwerq_proto::wire::{self, PublishItem};

use crate::relations::{outcomes, publish, run, unique};
use crate::support::broker::Broker;
use crate::support::cli::{
    contains_all, fails, json_lines, run_ok, stderr, stdout, with_stdin, words,
};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions;

const DAY_MS: u64 = 24 * 3_600_000;

/// Starts a broker with the queue `jobs`, whose messages hold their keys until they have finished.
fn start(flags: &str) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let create = format!("queue create jobs --unique-until finished --retry-backoff 1h {flags}");
    run(&broker, create.trim_end());
    let raw = Raw::hello(broker.address);
    (broker, raw)
}

fn delayed(key: &str, delay_ms: u64) -> PublishItem {
    PublishItem { delay_ms: Some(delay_ms), ..unique(key) }
}

/// Publishes a message that must be stored, and returns its id.
#[track_caller]
fn stored(raw: &mut Raw, item: PublishItem) -> Bytes {
    let mut results = publish(raw, "jobs", vec![item]);
    assert_eq!(outcomes(&results), ["new"]);
    results.remove(0).id
}

#[track_caller]
fn assert_held(raw: &mut Raw, item: PublishItem, holder: &Bytes) {
    let results = publish(raw, "jobs", vec![item]);
    assert_eq!((outcomes(&results), &results[0].id), (vec!["duplicate"], holder));
}

fn fetch(raw: &mut Raw, group: &str) -> wire::Delivered {
    let fetch = wire::Fetch {
        queue: "jobs".to_owned(),
        group: group.to_owned(),
        max: 10,
        wait_ms: 20_000,
        ..wire::Fetch::default()
    };
    raw.send(Opcode::Fetch, Some(1), &fetch);
    let mut fetched: wire::Fetched = raw.expect(Opcode::Fetched);
    assert_eq!(fetched.messages.len(), 1, "a worker gets one copy");
    fetched.messages.remove(0)
}

fn settle_next(raw: &mut Raw, group: &str, opcode: Opcode) {
    let delivered = fetch(raw, group);
    raw.settle(opcode, &delivered, wire::Settle::default());
}

#[test]
fn a_job_holds_its_key_while_it_runs_and_retries_and_through_a_restart() {
    let (mut broker, mut raw) = start("");
    let id = stored(&mut raw, unique("7"));
    let running = fetch(&mut raw, "");
    assert_held(&mut raw, unique("7"), &id);

    // A higher priority must not move it, because it would then run twice.
    assert_held(&mut raw, PublishItem { priority: Some(9), ..unique("7") }, &id);
    let (settled, _) = raw.settle(Opcode::Nack, &running, wire::Settle::default());
    assert_eq!(settled.settled, 1);
    assert_held(&mut raw, PublishItem { priority: Some(9), ..unique("7") }, &id);

    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    assert_held(&mut raw, unique("7"), &id);
    assert_eq!((raw.info("jobs").depth, raw.info("jobs").backing_off), (1, 1));

    run(&broker, "message retry jobs -g default --all");
    settle_next(&mut raw, "", Opcode::Ack);
    stored(&mut raw, unique("7"));
}

#[test]
fn a_publish_right_behind_an_unconfirmed_ack_is_stored() {
    let (_broker, mut raw) = start("");
    stored(&mut raw, unique("7"));
    for _ in 0..20 {
        let lease_ids = vec![fetch(&mut raw, "").lease_id];
        raw.send(Opcode::Ack, None, &wire::Settle { lease_ids, ..wire::Settle::default() });
        stored(&mut raw, unique("7"));
    }
}

#[test]
fn every_way_to_end_a_job_frees_its_key() {
    let (broker, mut raw) = start("");
    run(&broker, "group create billing -q jobs");
    for command in [
        "message drop jobs -g billing --seq 0 --yes",
        "message reject jobs -g billing --seq 1",
        "queue purge jobs --yes",
        "queue purge jobs --lane acme --yes",
    ] {
        let id = stored(&mut raw, PublishItem { lane: "acme".to_owned(), ..unique("7") });
        assert_held(&mut raw, unique("7"), &id);
        run(&broker, command);
    }

    let id = stored(&mut raw, delayed("7", DAY_MS));
    assert_held(&mut raw, unique("7"), &id);
    let cancel = wire::CancelDelayed { queue: "jobs".to_owned(), id, ..Default::default() };
    raw.send(Opcode::CancelDelayed, Some(1), &cancel);
    raw.expect::<wire::DelayedCancelled>(Opcode::DelayedCancelled);
    stored(&mut raw, delayed("7", DAY_MS));
    run(&broker, "queue purge jobs --yes");

    stored(&mut raw, PublishItem { ttl_ms: Some(1), ..unique("7") });
    until("the job has expired", || raw.info("jobs").depth == 0);
    stored(&mut raw, unique("7"));
    run(&broker, "queue delete jobs --yes");
    stored(&mut raw, unique("7"));
}

#[test]
fn a_job_that_outlives_its_ttl_while_it_runs_keeps_its_key() {
    let (_broker, mut raw) = start("");
    let id = stored(&mut raw, PublishItem { ttl_ms: Some(2_000), ..unique("7") });
    let running = fetch(&mut raw, "");
    stored(&mut raw, PublishItem { ttl_ms: Some(2_000), ..unique("clock") });
    until("the later job has expired", || raw.info("jobs").depth == 1);

    // It takes over the duplicate's expiry, so a failure does not lose that request.
    assert_held(&mut raw, PublishItem { ttl_ms: Some(2_000), ..unique("7") }, &id);
    raw.settle(Opcode::Nack, &running, wire::Settle::default());
    assert_eq!(raw.info("jobs").backing_off, 1);
    until("the job has expired", || raw.info("jobs").depth == 0);
    stored(&mut raw, unique("7"));
}

#[test]
fn a_filter_that_lags_holds_no_key_of_a_job_that_it_will_skip() {
    let (broker, _) = start("");
    let mut raw = regions::register(broker.address, "jobs");
    run(&broker, "group create billing -q jobs");
    for _ in 0..20 {
        publish(&mut raw, "jobs", vec![PublishItem::default(); 1_000]);
    }
    let job = || PublishItem { priority: Some(9), ..unique("7") };
    stored(&mut raw, job());
    let fetch = wire::Fetch {
        queue: "jobs".to_owned(),
        group: "billing".to_owned(),
        max: 1,
        ..wire::Fetch::default()
    };
    let mut fetched = wire::Fetched::default();
    until("the job is leased", || {
        raw.send(Opcode::Fetch, Some(1), &fetch);
        fetched = raw.expect(Opcode::Fetched);
        !fetched.messages.is_empty()
    });

    run_ok(&broker, &["group", "create", "eu", "-q", "jobs", "--where", regions::EU]);
    raw.ack(&fetched.messages[0]);
    stored(&mut raw, job());
}

#[test]
fn a_key_above_the_limit_is_refused_even_if_the_payload_would_be_dead_lettered() {
    let (broker, _) = start("--on-invalid dlq");
    let mut raw = regions::register(broker.address, "jobs");
    let invalid = |bytes| PublishItem { payload: "\u{1}".into(), ..unique(&"k".repeat(bytes)) };
    let results = publish(&mut raw, "jobs", vec![invalid(1_024), invalid(1_025)]);
    assert_eq!([results[0].dead_lettered, results[1].dead_lettered], [true, false]);
}

#[test]
fn a_key_is_held_until_the_last_group_has_finished() {
    let (broker, mut raw) = start("");
    run(&broker, "group create billing -q jobs");
    run(&broker, "group create audit -q jobs");
    let id = stored(&mut raw, unique("7"));

    settle_next(&mut raw, "billing", Opcode::Ack);
    assert_held(&mut raw, unique("7"), &id);
    settle_next(&mut raw, "audit", Opcode::Ack);
    stored(&mut raw, unique("7"));
}

#[test]
fn a_delayed_job_keeps_its_key_when_it_falls_due_under_both_values() {
    for value in ["started", "finished"] {
        let (broker, mut raw) = start("");
        run(&broker, &format!("queue update jobs --unique-until {value}"));
        let results = publish(&mut raw, "jobs", vec![delayed("7", 50), unique("7")]);
        assert_eq!((outcomes(&results), results[1].seq), (vec!["new", "duplicate"], None));

        until("the job is due", || raw.info("jobs").delayed == 0);
        assert_held(&mut raw, delayed("7", DAY_MS), &results[0].id);
        assert_eq!(fetch(&mut raw, "").unique_key, "7");
    }
}

#[test]
fn a_dead_letter_is_redriven_only_while_its_key_is_free() {
    for flags in ["", "--dead-letter-queue failed"] {
        let (broker, mut raw) = start("");
        run(&broker, "queue create failed");
        run(&broker, format!("queue update jobs --max-deliveries 3 {flags}").trim_end());
        let mut ids = Vec::new();
        for _ in 0..3 {
            ids.push(stored(&mut raw, unique("7")));
            settle_next(&mut raw, "", Opcode::Reject);
        }
        assert_eq!(outcomes(&publish(&mut raw, "failed", vec![unique("7")])), ["new"]);

        let redrive = broker.run(&words("dlq redrive jobs"));
        contains_all(&(stdout(&redrive) + &stderr(&redrive)), &["holds the unique key"]);
        assert_eq!((raw.info("jobs").depth, raw.dead_letters("jobs").len()), (1, 2));

        // To delete an old job must not free the key of a newer one.
        run(&broker, "dlq purge jobs --yes");
        assert_held(&mut raw, unique("7"), &ids[0]);
    }
}

#[test]
fn copies_from_before_the_option_was_set_hold_their_key_until_the_last_has_finished() {
    let (broker, mut raw) = start("");
    run(&broker, "queue update jobs --unique-until started");
    let first = stored(&mut raw, unique("7"));
    settle_next(&mut raw, "", Opcode::Nack);
    stored(&mut raw, unique("7"));

    run(&broker, "queue update jobs --unique-until finished");
    settle_next(&mut raw, "", Opcode::Ack);
    assert_held(&mut raw, unique("7"), &first);
}

#[test]
fn a_dump_keeps_the_keys_and_loses_no_copy() {
    let (broker, mut raw) = start("");
    run(&broker, "queue update jobs --unique-until started");
    // IDs need not be unique.
    let copy = || PublishItem { id: Bytes::from_static(&[7; 16]), ..unique("7") };
    stored(&mut raw, copy());
    settle_next(&mut raw, "", Opcode::Nack);
    let ids = [copy(), delayed("8", DAY_MS)].map(|item| stored(&mut raw, item));
    run(&broker, "publish jobs old --unique-key 9");
    let dump = run(&broker, "queue dump jobs");

    let (other, mut raw) = start("");
    stored(&mut raw, unique("9"));
    let load = with_stdin(&other, &words("queue load jobs"), &dump);
    contains_all(&stdout(&load), &["loaded 3 messages", "1 left out because another message"]);
    assert_held(&mut raw, unique("7"), &ids[0]);
    assert_held(&mut raw, unique("8"), &ids[1]);

    run(&other, "queue create events --mode stream");
    let load = with_stdin(&other, &words("queue load events"), &dump);
    contains_all(&stdout(&load), &["loaded 4 messages"]);
}

#[test]
fn show_explain_find_and_the_dashboard_name_the_holder_of_a_key() {
    let (broker, _raw) = start("");
    run(&broker, "group create billing -q jobs");
    for (key, flags) in [("now", ""), ("later", " --delay 1d")] {
        let publish = format!("publish jobs bill --json --unique-key {key}{flags}");
        let published = json_lines(&broker, &words(&publish));
        let id = published[0]["id"].as_str().expect("an id");

        let shown = run(&broker, &format!("message show jobs --unique-key {key}"));
        contains_all(&shown, &[id, &format!("\"unique_key\":\"{key}\"")]);
        let explained = run(&broker, &format!("explain jobs --unique-key {key}"));
        contains_all(&explained, &[&format!("{id} holds the unique key")]);
        contains_all(&run(&broker, &format!("find {key} --json")), &[id, "unique-key"]);
        contains_all(&broker.get(&format!("/search?q={key}")).1, &[id, "holds this unique key"]);
        let (_, json) = broker.get(&format!("/api/v1/queues/jobs/explain?unique_key={key}"));
        contains_all(&json, &[id]);
    }

    let free = "no message of queue `jobs` holds that unique key";
    contains_all(&run(&broker, "explain jobs --unique-key other"), &[free]);
    contains_all(&fails(&broker, 1, &words("message show jobs --unique-key other")), &[free]);
}

#[test]
fn a_duplicate_is_marked_as_resent_only_if_its_retry_key_matched() {
    let (_broker, mut raw) = start("");
    let mut send = |keys: &[(&str, &str)], priority| {
        let item = |(idempotency_key, unique_key): &(&str, &str)| PublishItem {
            idempotency_key: (*idempotency_key).to_owned(),
            priority,
            ..unique(unique_key)
        };
        let results = publish(&mut raw, "jobs", keys.iter().map(item).collect());
        results.iter().map(|result| (result.duplicate, result.resent)).collect::<Vec<_>>()
    };
    let stored = ("\u{1}client-a1.0", "ada");
    let discarded = ("\u{1}client-a2.1", "ada");
    let own = ("order-7", "bob");

    // The originals are pending in the first request, and committed in the later ones.
    assert_eq!(
        send(&[stored, stored, discarded, own], None),
        [(false, false), (true, true), (true, false), (false, false)]
    );
    for priority in [None, Some(9)] {
        assert_eq!(
            send(&[stored, discarded, own], priority),
            [(true, true), (true, false), (true, false)]
        );
    }
}
