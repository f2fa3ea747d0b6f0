//! FIND, which looks up a message in any state by its id, its `find_by` field or its ordering key.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::cli::contains_all;
use crate::support::find::{
    CONTRACT, Order, ask, find, item, order, publish, register, registration,
};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::records::{message, record_options};
use crate::support::regions::{fetch, publish_items};

const HOUR_MS: u64 = 3_600_000;

fn by(field: &str) -> wire::QueueOptions {
    wire::QueueOptions { find_by: Some(field.to_owned()), ..wire::QueueOptions::default() }
}

fn keeping_by_id() -> wire::QueueOptions {
    wire::QueueOptions { find_by: Some("order_id".to_owned()), ..record_options() }
}

fn start(options: wire::QueueOptions) -> (Broker, Raw) {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    raw.create("q", options);
    register(&mut raw, "q");
    (broker, raw)
}

fn update(
    raw: &mut Raw,
    queue: &str,
    options: wire::QueueOptions,
) -> Result<wire::QueueInfo, wire::Error> {
    ask(
        raw,
        Opcode::QueueUpdate,
        &wire::QueueUpdate {
            name: queue.to_owned(),
            options: Some(options),
            ..wire::QueueUpdate::default()
        },
    )
}

/// Group, state and outcome of each entry for a value in `q`.
#[track_caller]
fn states(raw: &mut Raw, value: &str) -> Vec<String> {
    let found = find(raw, "q", value).messages;
    found
        .iter()
        .map(|entry| format!("{} {} {}", entry.group, entry.state, entry.outcome).trim().to_owned())
        .collect()
}

fn end(raw: &mut Raw, group: &str, opcode: Opcode) {
    let lease_ids =
        fetch(raw, "q", group).into_iter().map(|delivered| delivered.lease_id).collect();
    let settle = wire::Settle {
        lease_ids,
        confirm: true,
        reason: "no card".to_owned(),
        ..wire::Settle::default()
    };
    assert_eq!(raw.ask::<wire::Settled>(opcode, &settle, Opcode::Settled).refused, []);
}

fn uuid(id: &[u8]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(id.try_into().expect("16 bytes")));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

fn redrive(raw: &mut Raw, payload: Option<(&bytes::Bytes, wire::PublishItem)>) {
    let id = payload.as_ref().map(|(id, _)| (*id).clone()).unwrap_or_default();
    let letters =
        Some(wire::DeadLetters { queue: "q".to_owned(), id, ..wire::DeadLetters::default() });
    let redrive = wire::Redrive {
        letters,
        payload: payload.map(|(_, item)| item.payload),
        ..wire::Redrive::default()
    };
    assert_eq!(raw.ask::<wire::Redriven>(Opcode::Redrive, &redrive, Opcode::Redriven).redriven, 1);
}

#[test]
fn a_message_is_found_in_every_state_also_after_a_kill() {
    let (mut broker, mut raw) = start(keeping_by_id());
    let later = publish(&mut raw, "q", wire::PublishItem { delay_ms: Some(HOUR_MS), ..order(1) });
    publish(&mut raw, "q", wire::PublishItem { delay_ms: Some(1), ..order(4711) });
    until("the order falls due", || states(&mut raw, "4711") == ["waiting"]);
    let delivered = fetch(&mut raw, "q", "g").remove(0);
    assert_eq!(states(&mut raw, "4711"), ["g in-flight"]);

    raw.settle(
        Opcode::Nack,
        &delivered,
        wire::Settle { reason: "busy".to_owned(), ..wire::Settle::default() },
    );
    let retrying = find(&mut raw, "q", "4711").messages.remove(0);
    assert_eq!(
        (&*retrying.state, retrying.attempt, &*retrying.error, &*retrying.matched),
        ("retrying", 2, "busy", "field")
    );

    end(&mut raw, "g", Opcode::Reject);
    let [dead] = &find(&mut raw, "q", "4711").messages[..] else {
        panic!("a dead letter and its record are one entry")
    };
    assert_eq!(
        (&*dead.state, &*dead.dead_letter_queue, &*dead.error, dead.record),
        ("dead-letter", "q.dlq", "no card", Some(0))
    );

    redrive(&mut raw, None);
    assert_eq!(states(&mut raw, "4711"), ["g finished dead-lettered", "g waiting"]);
    end(&mut raw, "g", Opcode::Ack);

    for _ in 0..2 {
        assert_eq!(
            states(&mut raw, "4711"),
            ["g finished dead-lettered", "g finished acknowledged"]
        );
        assert_eq!(states(&mut raw, &uuid(&delivered.id)), states(&mut raw, "04711"));
        assert_eq!(
            (states(&mut raw, "1"), states(&mut raw, &uuid(&later))),
            (vec!["delayed".to_owned()], vec!["delayed".to_owned()])
        );
        assert!(states(&mut raw, "471").is_empty());
        broker.kill();
        broker.restart();
        raw = Raw::hello(broker.address);
    }
}

#[test]
fn find_returns_one_entry_per_group() {
    for (options, acknowledged) in
        [(keeping_by_id(), "a finished acknowledged"), (by("order_id"), "a finished")]
    {
        let (_broker, mut raw) = start(options);
        for group in ["a", "b", "c"] {
            fetch(&mut raw, "q", group);
        }
        publish(&mut raw, "q", order(7));
        end(&mut raw, "a", Opcode::Ack);
        end(&mut raw, "b", Opcode::Reject);
        assert_eq!(
            states(&mut raw, "7"),
            [acknowledged, "b dead-letter dead-lettered", "c waiting"]
        );
    }
}

#[test]
fn find_by_id_and_ordering_key_needs_no_option() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let keyed =
        |key: String| wire::PublishItem { ordering_key: key, ..wire::PublishItem::default() };
    let id = publish(&mut raw, "q", keyed("first".to_owned()));
    publish_items(&mut raw, "q", (0..2_500).map(|number| keyed(number.to_string())).collect());
    for (value, matched, seq) in [
        (uuid(&id), "id", 0),
        ("first".to_owned(), "ordering-key", 0),
        ("2000".to_owned(), "ordering-key", 2_001),
    ] {
        let [entry] = &find(&mut raw, "q", &value).messages[..] else {
            panic!("{value} is there once")
        };
        assert_eq!((&*entry.matched, message(entry).seq), (matched, seq));
    }

    contains_all(
        &find(&mut raw, "q", "nothing").notes.concat(),
        &["keeps no records", "qwer-q queue update q --keep-finished 7d"],
    );
}

#[test]
fn find_by_covers_messages_and_records_stored_before_it_was_set() {
    let (_broker, mut raw) = start(wire::QueueOptions::default());
    let of = |order_id, customer: &str| {
        item(&Order { order_id, customer: customer.to_owned(), ..Order::default() })
    };
    publish(&mut raw, "q", of(1, "ada"));
    update(&mut raw, "q", keeping_by_id()).expect("the contract has the field");
    publish(&mut raw, "q", of(2, "ada"));
    assert_eq!(states(&mut raw, "1"), ["waiting"]);

    end(&mut raw, "g", Opcode::Ack);
    publish(&mut raw, "q", of(3, "ada"));
    assert_eq!(states(&mut raw, "1"), ["g finished acknowledged"]);

    update(&mut raw, "q", by("customer")).expect("the contract has the field");
    assert_eq!(
        states(&mut raw, "ada"),
        ["g finished acknowledged", "g finished acknowledged", "g waiting"]
    );

    let nothing = find(&mut raw, "q", "1");
    assert_eq!((nothing.messages.len(), &*nothing.find_by), (0, "customer"));
    contains_all(&nothing.notes.concat(), &["the records of `q` reach back to 20"]);
}

#[test]
fn find_matches_the_field_of_omitted_payloads_and_falls_back_to_the_ordering_key() {
    let (_broker, mut raw) =
        start(wire::QueueOptions { find_by: Some("customer".to_owned()), ..record_options() });
    let long = "c".repeat(1_000);
    let large = item(&Order { order_id: 1, customer: long.clone(), padding: vec![0; 20_000] });
    publish(&mut raw, "q", wire::PublishItem { ordering_key: "unused".to_owned(), ..large });
    publish(&mut raw, "q", wire::PublishItem { ordering_key: "key".to_owned(), ..order(2) });
    for state in ["waiting", "finished"] {
        let entry = find(&mut raw, "q", &long).messages.remove(0);
        assert_eq!(
            (&*entry.state, entry.payload_left_out, message(&entry).payload.len()),
            (state, true, 0)
        );
        assert_eq!(find(&mut raw, "q", "key").messages[0].matched, "ordering-key");
        assert!(states(&mut raw, &long[..128]).is_empty() && states(&mut raw, "unused").is_empty());
        end(&mut raw, "g", Opcode::Ack);
    }
}

#[test]
fn find_skips_foreign_messages_in_a_named_dlq_and_follows_a_replaced_payload() {
    let (_broker, mut raw) = start(by("order_id"));
    raw.create("failed", wire::QueueOptions::default());
    publish(&mut raw, "failed", order(7));
    update(
        &mut raw,
        "q",
        wire::QueueOptions {
            dead_letter_queue: Some("failed".to_owned()),
            ..wire::QueueOptions::default()
        },
    )
    .expect("it exists");
    let id = publish(&mut raw, "q", order(7));
    end(&mut raw, "g", Opcode::Reject);
    let [dead] = &find(&mut raw, "q", "7").messages[..] else {
        panic!("one is a dead letter of `q`")
    };

    assert_eq!(
        (&*dead.dead_letter_queue, &*dead.reason, &*dead.group, dead.attempt),
        ("failed", "rejected", "g", 1)
    );
    assert!(dead.ended_at_ms() >= message(dead).published_at_ms, "{dead:?}");

    redrive(&mut raw, Some((&id, order(8))));
    assert_eq!(
        (states(&mut raw, "7"), states(&mut raw, "8")),
        (vec![], vec!["g waiting".to_owned()])
    );
}

#[test]
fn find_returns_the_newest_matches_and_flags_that_there_are_more() {
    let (_broker, mut raw) = start(by("order_id"));
    publish_items(&mut raw, "q", vec![order(7); 3_000]);
    let found = find(&mut raw, "q", "7");
    assert!(found.more && found.messages.iter().map(|entry| message(entry).seq).eq(2_900..3_000));
    for value in [String::new(), "7".repeat(1_025)] {
        let refused = ask::<wire::Found>(
            &mut raw,
            Opcode::Find,
            &wire::Find { queue: "q".to_owned(), value, max: 0 },
        );
        assert_eq!(refused.expect_err("no message has such a value").name, "invalid-argument");
    }
}

#[test]
fn find_by_must_name_a_field_of_the_contract_whichever_changes() {
    let (_broker, mut raw) = start(by("order_id"));
    for (field, said) in [
        ("orderId", "did you mean `order_id`?"),
        ("padding", "find needs one string"),
        ("a b", "find_by cannot be"),
    ] {
        contains_all(
            &update(&mut raw, "q", by(field)).expect_err("it is no such field").message,
            &[said],
        );
    }

    let renamed = wire::SchemaRegister {
        force: true,
        ..registration("q", &CONTRACT.replace("order_id", "number"))
    };
    let refused = ask::<wire::SchemaResponse>(&mut raw, Opcode::SchemaRegister, &renamed)
        .expect_err("it lacks the field");
    assert_eq!(refused.details["rule"], "find-field");

    let deleted = ask::<wire::Done>(
        &mut raw,
        Opcode::SchemaDelete,
        &wire::QueueName { name: "q".to_owned() },
    );
    contains_all(&deleted.expect_err("the option needs it").message, &["--find-by none"]);
    assert_eq!(
        update(&mut raw, "q", by("none"))
            .expect("none is a value")
            .options
            .expect("it has options")
            .find_by(),
        "none"
    );

    raw.create("plain", wire::QueueOptions::default());
    assert_eq!(
        update(&mut raw, "plain", by("order_id")).expect_err("it has no contract").name,
        "contract-required"
    );

    // A queue without a contract yet accepts messages, and finds them by the field once it has one.
    raw.create("early", by("order_id"));
    publish(&mut raw, "early", order(7));
    register(&mut raw, "early");
    assert_eq!(find(&mut raw, "early", "7").messages.len(), 1);
}

#[test]
fn explain_reports_the_outcome_of_a_finished_message() {
    let (_broker, mut raw) = start(record_options());
    for group in ["a", "b"] {
        fetch(&mut raw, "q", group);
    }
    let id = publish(&mut raw, "q", order(7));
    let explain = |raw: &mut Raw, id: &[u8]| {
        let request = wire::Explain {
            queue: "q".to_owned(),
            id: id.to_vec().into(),
            ..wire::Explain::default()
        };
        ask::<wire::Explained>(raw, Opcode::Explain, &request)
            .expect("it is explained")
            .explanations
    };
    let causes = |told: Vec<wire::Explanation>| {
        Vec::from_iter(told.into_iter().map(|told| format!("{} {}", told.group, told.cause)))
    };
    end(&mut raw, "a", Opcode::Ack);
    assert_eq!(causes(explain(&mut raw, &id)), ["a finished", "b no-consumer"]);

    end(&mut raw, "b", Opcode::Reject);
    assert_eq!(causes(explain(&mut raw, &id)), ["a finished", "b dead-lettered"]);
    contains_all(
        &explain(&mut raw, &id)[0].text,
        &["message 0 is finished in group `a`: acknowledged at", "after 1 attempt"],
    );
    contains_all(
        &explain(&mut raw, &[9; 16])[0].text,
        &["has no message with that id", "reach back to"],
    );
}
