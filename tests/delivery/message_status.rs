//! MESSAGE_STATUS, which returns the state of the newest message with an id, and PROGRESS, which
//! adds its handler's progress.

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::{contains_all, run_ok};
use crate::support::find::{
    ask, publish, status, status_request, status_with, wait_request, with_result,
};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::records::record_options;
use crate::support::regions::{EU, fetch, order, publish_items, register};

fn start(options: wire::QueueOptions) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", options);
    (broker, raw)
}

fn plain() -> wire::PublishItem {
    wire::PublishItem::default()
}

fn because(reason: &str) -> wire::Settle {
    wire::Settle { reason: reason.to_owned(), ..wire::Settle::default() }
}

/// Reports progress, and returns whether the lease was still valid.
fn report(raw: &mut Raw, delivered: &wire::Delivered, percent: u32, text: &str) -> bool {
    let progress = wire::Progress {
        lease_id: delivered.lease_id.clone(),
        confirm: true,
        percent,
        text: text.to_owned(),
    };
    raw.ask::<wire::Settled>(Opcode::Progress, &progress, Opcode::Settled).settled == 1
}

fn in_group(raw: &mut Raw, id: &Bytes, group: &str) -> Result<String, String> {
    let status = status_with(
        raw,
        wire::MessageStatus { group: group.to_owned(), ..status_request("q", id) },
    );
    status.map(|status| status.state).map_err(|error| error.name)
}

#[test]
fn the_status_follows_a_message_to_its_result() {
    let (_broker, mut raw) = start(record_options());
    let later = publish(&mut raw, "q", wire::PublishItem { delay_ms: Some(3_600_000), ..plain() });
    let delayed = status(&mut raw, "q", &later);
    assert_eq!(
        (&*delayed.state, delayed.due_at_ms() - delayed.published_at_ms),
        ("delayed", 3_600_000)
    );

    let id = publish(&mut raw, "q", plain());
    let now = |raw: &mut Raw| {
        let status = status_with(raw, wait_request("q", &id)).expect("it may still succeed");
        format!("{} {} {:?} {}", status.state, status.attempt, status.percent, status.error)
    };
    assert_eq!(now(&mut raw), "waiting 1 None ");

    let first = fetch(&mut raw, "q", "g").remove(0);
    assert!(report(&mut raw, &first, 0, ""));
    assert_eq!(now(&mut raw), "in-flight 1 Some(0) ");
    raw.settle(Opcode::Nack, &first, because("busy"));
    assert_eq!(now(&mut raw), "retrying 2 None busy");

    let second = fetch(&mut raw, "q", "g").remove(0);
    assert!(!report(&mut raw, &first, 99, "of the first attempt"));
    assert_eq!(now(&mut raw), "in-flight 2 None busy");
    raw.settle(Opcode::Ack, &second, with_result("done".into()));
    assert!(!report(&mut raw, &second, 50, "late"));
    assert_eq!(now(&mut raw), "finished 2 None ");
    assert_eq!(status(&mut raw, "q", &id).result, Some("done".into()));
}

#[test]
fn progress_is_truncated_and_accepted_only_from_the_lease_holder() {
    let (broker, mut raw) = start(wire::QueueOptions::default());
    let id = publish(&mut raw, "q", plain());
    let delivered = fetch(&mut raw, "q", "g").remove(0);
    let progress = wire::Progress {
        lease_id: delivered.lease_id.clone(),
        confirm: false,
        percent: 250,
        text: "€".repeat(100_000),
    };
    raw.send(
        Opcode::Progress,
        None,
        &wire::Progress { lease_id: Bytes::new(), ..progress.clone() },
    );
    raw.send(Opcode::Progress, None, &progress);
    assert!(!report(&mut Raw::hello(broker.address), &delivered, 1, "not mine"));
    let seen = status(&mut raw, "q", &id);
    assert_eq!((seen.percent, seen.progress_text), (Some(100), "€".repeat(85)));

    let explain = wire::Explain { queue: "q".to_owned(), id, ..wire::Explain::default() };
    let told = ask::<wire::Explained>(&mut raw, Opcode::Explain, &explain)
        .expect("it is explained")
        .explanations;
    assert_eq!(told[0].details["percent"], "100");
}

#[test]
fn progress_of_a_running_handler_is_not_evicted_by_finished_ones() {
    let (_broker, mut raw) = start(wire::QueueOptions::default());
    let id = publish(&mut raw, "q", plain());
    let slow = fetch(&mut raw, "q", "g").remove(0);
    report(&mut raw, &slow, 7, "");
    for _ in 0..4 {
        publish_items(&mut raw, "q", vec![plain(); 100]);
        for delivered in fetch(&mut raw, "q", "g") {
            raw.send(
                Opcode::Progress,
                None,
                &wire::Progress {
                    lease_id: delivered.lease_id.clone(),
                    ..wire::Progress::default()
                },
            );
            raw.send(
                Opcode::Ack,
                None,
                &wire::Settle { lease_ids: vec![delivered.lease_id], ..wire::Settle::default() },
            );
        }
    }
    assert_eq!(status(&mut raw, "q", &id).percent, Some(7));
}

#[test]
fn a_wait_for_a_result_that_cannot_come_fails_at_once() {
    let (_broker, mut raw) = start(record_options());
    let rejected = publish(&mut raw, "q", plain());
    let delivered = fetch(&mut raw, "q", "g").remove(0);
    raw.settle(Opcode::Reject, &delivered, because("no card"));
    let failed =
        status_with(&mut raw, wait_request("q", &rejected)).expect_err("it is a dead letter");
    assert_eq!(
        (&*failed.name, &*failed.details["error"], &*failed.details["reason"]),
        ("message-failed", "no card", "rejected")
    );

    let expired = publish(&mut raw, "q", wire::PublishItem { ttl_ms: Some(1), ..plain() });
    until("the message expires", || status(&mut raw, "q", &expired).outcome == "expired");
    contains_all(
        &status_with(&mut raw, wait_request("q", &expired)).expect_err("it has expired").message,
        &["has expired"],
    );

    let purged = publish(&mut raw, "q", plain());
    let _: wire::Purged =
        raw.ask(Opcode::QueuePurge, &wire::QueueName { name: "q".to_owned() }, Opcode::QueuePurged);
    let unknown = status_with(&mut raw, wait_request("q", &purged)).expect_err("it is gone");
    assert!(
        unknown.name == "message-not-found" && unknown.message.contains("reach back to"),
        "{unknown:?}"
    );
    assert_eq!(status(&mut raw, "q", &purged).state, "unknown");
    assert_eq!(
        status_with(&mut raw, status_request("q", &"short".into())).expect_err("it is no id").name,
        "invalid-argument"
    );

    let debounced =
        || wire::PublishItem { delay_key: "k".to_owned(), delay_ms: Some(3_600_000), ..plain() };
    let [replaced, _] = [(); 2].map(|()| publish(&mut raw, "q", debounced()));
    contains_all(
        &status_with(&mut raw, wait_request("q", &replaced))
            .expect_err("another one has its key")
            .message,
        &["replaced"],
    );

    let unrecorded = publish(&mut raw, "plain", plain());
    let off = status_with(&mut raw, wait_request("plain", &unrecorded))
        .expect_err("its end would leave no trace");
    assert!(off.name == "records-off" && off.message.contains("--keep-finished"), "{off:?}");
}

#[test]
fn each_group_has_its_own_status() {
    let (_broker, mut raw) = start(record_options());
    let id = publish(&mut raw, "q", plain());
    assert_eq!(in_group(&mut raw, &id, "not-started-yet"), Ok("waiting".to_owned()));
    let [of_a, of_b] = ["a", "b"].map(|group| fetch(&mut raw, "q", group).remove(0));
    raw.ack(&of_a);
    raw.settle(Opcode::Reject, &of_b, because("no card"));
    let seen = ["a", "b", "c", ""]
        .map(|group| in_group(&mut raw, &id, group).unwrap_or_else(|error| error));
    assert_eq!(seen, ["finished", "dead-letter", "group-not-found", "finished"]);

    // A redriven copy goes only to the group in which the message failed.
    let letters = Some(wire::DeadLetters { queue: "q".to_owned(), ..wire::DeadLetters::default() });
    let _: wire::Redriven = raw.ask(
        Opcode::Redrive,
        &wire::Redrive { letters, ..wire::Redrive::default() },
        Opcode::Redriven,
    );
    let of_a = status_with(
        &mut raw,
        wire::MessageStatus { group: "a".to_owned(), ..wait_request("q", &id) },
    );
    assert_eq!(
        (&*of_a.expect("it was acknowledged").outcome, in_group(&mut raw, &id, "b")),
        ("acknowledged", Ok("waiting".to_owned()))
    );
}

#[test]
fn status_without_a_group_uses_default_or_else_the_oldest_group() {
    let (_broker, mut raw) = start(record_options());
    let id = publish(&mut raw, "q", plain());
    for (new_group, expected) in
        [("billing", "billing"), ("audit", "billing"), ("default", "default")]
    {
        fetch(&mut raw, "q", new_group);
        assert_eq!(
            status_with(&mut raw, wait_request("q", &id)).expect("it is in flight").group,
            expected
        );
    }
}

#[test]
fn status_after_a_seek_ignores_the_earlier_dead_letter() {
    let (_broker, mut raw) = start(record_options());
    let id = publish(&mut raw, "q", plain());
    // The other group keeps the message in the queue.
    let [first, _] = ["a", "b"].map(|group| fetch(&mut raw, "q", group).remove(0));
    raw.settle(Opcode::Reject, &first, because("no card"));
    assert_eq!(in_group(&mut raw, &id, "a"), Ok("dead-letter".to_owned()));

    let start_at = Some(wire::StartAt { at: Some(wire::start_at::At::Beginning(true)) });
    let _: wire::Done = raw.ask(
        Opcode::Seek,
        &wire::GroupRequest { queue: "q".to_owned(), group: "a".to_owned(), start_at },
        Opcode::Done,
    );
    assert_eq!(in_group(&mut raw, &id, "a"), Ok("waiting".to_owned()));

    let again = fetch(&mut raw, "q", "a").remove(0);
    raw.settle(Opcode::Ack, &again, with_result("done".into()));
    let ended = status_with(
        &mut raw,
        wire::MessageStatus { group: "a".to_owned(), ..wait_request("q", &id) },
    );
    assert_eq!(ended.expect("it was acknowledged").result, Some("done".into()));
}

#[test]
fn a_result_survives_being_filtered_out_by_another_group_after_a_restart() {
    let (mut broker, _) = start(record_options());
    let mut raw = register(broker.address, "q");
    let id = publish(&mut raw, "q", order(1));
    let [of_a, _] = ["a", "b"].map(|group| fetch(&mut raw, "q", group).remove(0));
    raw.settle(Opcode::Ack, &of_a, with_result("done".into()));
    broker.kill();
    broker.restart();
    run_ok(&broker, &["group", "update", "b", "-q", "q", "--where", EU, "--yes"]);
    let mut raw = Raw::hello(broker.address);
    until("the filter has settled it", || raw.info("q").depth == 0);
    assert_eq!(raw.dead_letters("q"), []);
    let ended = status_with(
        &mut raw,
        wire::MessageStatus { group: "a".to_owned(), ..wait_request("q", &id) },
    );
    assert_eq!(ended.expect("it was acknowledged").result, Some("done".into()));
}

#[test]
fn status_reports_the_newest_of_several_messages_with_one_id() {
    let (_broker, mut raw) = start(record_options());
    let twin = || wire::PublishItem { id: vec![7; 16].into(), ..plain() };
    let id = publish(&mut raw, "q", twin());
    let older = fetch(&mut raw, "q", "g").remove(0);
    publish(&mut raw, "q", twin());
    assert_eq!(status(&mut raw, "q", &id).state, "waiting");
    let newer = fetch(&mut raw, "q", "g").remove(0);
    for (delivered, result) in [(&newer, "newer"), (&older, "older")] {
        raw.settle(Opcode::Ack, delivered, with_result(result.into()));
        assert_eq!(status(&mut raw, "q", &id).result, Some("newer".into()));
    }
}

#[test]
fn a_message_that_moves_during_a_long_scan_is_never_unknown() {
    // Without hashes the broker reads each of these, in several steps.
    const OTHERS: u32 = 2_500;
    let (broker, mut raw) = start(wire::QueueOptions::default());
    publish_items(&mut raw, "q", vec![plain(); OTHERS as usize]);
    let all = wire::Fetch {
        queue: "q".to_owned(),
        group: "g".to_owned(),
        max: OTHERS,
        ..wire::Fetch::default()
    };
    until("all are dead letters", || {
        let fetched =
            ask::<wire::Fetched>(&mut raw, Opcode::Fetch, &all).expect("it fetches").messages;
        let lease_ids = fetched.into_iter().map(|delivered| delivered.lease_id).collect();
        let _: wire::Settled = raw.ask(
            Opcode::Reject,
            &wire::Settle { lease_ids, confirm: true, ..because("") },
            Opcode::Settled,
        );
        raw.info("q").depth == 0
    });
    let id = publish(&mut raw, "q", plain());
    let mut asker = Raw::hello(broker.address);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| {
            for _ in 0..30 {
                let delivered = fetch(&mut raw, "q", "g").remove(0);
                raw.settle(Opcode::Reject, &delivered, because("again"));
                let letters = Some(wire::DeadLetters {
                    queue: "q".to_owned(),
                    from_seq: OTHERS.into(),
                    ..wire::DeadLetters::default()
                });
                let _: wire::Redriven = raw.ask(
                    Opcode::Redrive,
                    &wire::Redrive { letters, ..wire::Redrive::default() },
                    Opcode::Redriven,
                );
            }
        });
        while !mover.is_finished() {
            assert_ne!(status(&mut asker, "q", &id).state, "unknown");
        }
    });
}
