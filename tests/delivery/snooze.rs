//! A snoozed message is redelivered later, keeps blocking its ordering key, and uses no attempt.

use qwerq_proto::{Opcode, wire};

use crate::support::broker::Broker;
use crate::support::raw::{Raw, header};

const QUEUE: &str = "mails";

fn snooze(delay_ms: u64) -> wire::Settle {
    wire::Settle { snooze: true, delay_ms: Some(delay_ms), ..wire::Settle::default() }
}

/// Returns a consumer that holds the first of two messages with one ordering key. The queue allows
/// one delivery.
fn first_of_two(broker: &Broker) -> (Raw, wire::Delivered) {
    let mut raw = Raw::hello(broker.address);
    let options = wire::QueueOptions {
        max_deliveries: Some(1),
        visibility_timeout_ms: Some(3_600_000),
        ..wire::QueueOptions::default()
    };
    raw.create(QUEUE, options);
    let item = wire::PublishItem {
        payload: "mail".into(),
        ordering_key: "ada".to_owned(),
        ..wire::PublishItem::default()
    };
    raw.publish(&wire::Publish {
        queue: QUEUE.to_owned(),
        items: vec![item; 2],
        ..wire::Publish::default()
    });
    raw.consume(QUEUE, "g", 8);
    let first = raw.take_one();
    (raw, first)
}

#[test]
fn a_snooze_survives_a_restart_and_holds_its_key_until_an_operator_retries_it() {
    let mut broker = Broker::start(&[]);
    let (mut raw, first) = first_of_two(&broker);
    assert_eq!(raw.settle(Opcode::Nack, &first, snooze(3_600_000)).0.settled, 1);
    broker.kill();
    broker.restart();
    let mut operator = Raw::hello(broker.address);
    let list = wire::MessageList {
        queue: QUEUE.to_owned(),
        state: "snoozed".to_owned(),
        ..wire::MessageList::default()
    };
    let listed: wire::MessageStates =
        operator.ask(Opcode::MessageList, &list, Opcode::MessageStates);
    assert!(
        listed
            .states
            .iter()
            .map(|state| (state.seq, state.state.as_str(), state.attempt))
            .eq([(0, "snoozed", 1)])
    );

    let mut worker = Raw::hello(broker.address);
    worker.consume(QUEUE, "g", 8);
    let name =
        wire::MessageName { queue: QUEUE.to_owned(), seq: Some(0), ..wire::MessageName::default() };
    let _: wire::Done = operator.ask(Opcode::MessageRetry, &name, Opcode::Done);
    let again = worker.take_one();
    assert_eq!((again.seq, again.attempt), (0, 1));
}

#[test]
fn a_snooze_costs_no_attempt_and_a_later_dead_letter_has_the_stack() {
    let broker = Broker::start(&[]);
    let (mut raw, first) = first_of_two(&broker);
    let (settled, _) = raw.settle(Opcode::Nack, &first, snooze(u64::MAX));
    assert!(
        settled.refused[0].error.as_ref().is_some_and(|error| error.message.contains("365 days")),
        "{settled:?}"
    );

    let again =
        raw.settle(Opcode::Nack, &first, snooze(1)).1.pop().unwrap_or_else(|| raw.take_one());
    raw.settle(
        Opcode::Nack,
        &again,
        wire::Settle { stack: "€".repeat(2_000), ..wire::Settle::default() },
    );
    let dead_letters = Raw::hello(broker.address).dead_letters(QUEUE);
    assert_eq!(header(&dead_letters[0], "qwerq-attempts"), Some("1"));
    let shortened = format!("{}\n[... lines omitted by the broker ...]\n", "€".repeat(1_339));
    assert_eq!(header(&dead_letters[0], "qwerq-stack"), Some(shortened.as_str()));
}
