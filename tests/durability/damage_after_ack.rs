//! A message that is damaged after some groups have acknowledged it is a dead letter only for the
//! other groups.

use qwerq_proto::{Opcode, wire};

use crate::compaction::compact;
use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::Broker;
use crate::support::cli::run_ok;
use crate::support::find::{status_request, status_with};
use crate::support::patience::until;
use crate::support::raw::Raw;
use crate::support::regions::fetch;

const GROUPS: [&str; 3] = ["billing", "mail", "statistics"];
const PAYLOAD: &[u8] = b"the only order";

/// Who finds the damage.
#[derive(PartialEq)]
enum Finder {
    Broker,
    Doctor,
}

/// Damages a message that the first `acks` groups have acknowledged. Checks its status in each
/// group, and which groups a redrive reaches.
fn check(queue_flags: &[&str], acks: usize, finder: &Finder) {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &["queue", "create", "failed"]);
    run_ok(&broker, &[&["queue", "create", "q"], queue_flags].concat());
    let mut raw = Raw::hello(broker.address);
    assert!(GROUPS.iter().all(|group| fetch(&mut raw, "q", group).is_empty()));

    let id = raw.publish_payloads("q", &[PAYLOAD]).remove(0).id;
    for group in &GROUPS[..acks] {
        let delivered = fetch(&mut raw, "q", group);
        raw.ack(&delivered[0]);
    }

    broker.kill();
    compact(broker.data());
    for (file, at) in find_in_files(&broker.data().join("store"), PAYLOAD) {
        flip_bits(&file, at as u64, 0xff);
    }
    if *finder == Finder::Doctor {
        doctor(broker.data(), &["--repair"], 0);
    }

    broker.restart();
    let mut raw = Raw::hello(broker.address);
    until("it is a dead letter", || {
        raw.stored("q").is_empty() && !raw.dead_letters("q").is_empty()
    });
    assert_eq!(raw.info("q").depth, 0);

    let was_waiting = [0, 1, 2].map(|index| index >= acks);
    let status = |group: &str| {
        status_with(
            &mut raw,
            wire::MessageStatus { group: group.to_owned(), ..status_request("q", &id) },
        )
    };
    assert_eq!(
        GROUPS.map(status).map(|status| status.expect("the group exists").state == "dead-letter"),
        was_waiting
    );

    let letters =
        Some(wire::DeadLetters { queue: "q".to_owned(), id, ..wire::DeadLetters::default() });
    let redrive =
        wire::Redrive { letters, payload: Some(PAYLOAD.into()), ..wire::Redrive::default() };
    let _: wire::Redriven = raw.ask(Opcode::Redrive, &redrive, Opcode::Redriven);
    assert_eq!(GROUPS.map(|group| fetch(&mut raw, "q", group).len()), was_waiting.map(usize::from));
}

#[test]
fn only_the_waiting_groups_of_a_queue_get_the_dead_letter() {
    check(&[], 1, &Finder::Broker);
    check(&["--dead-letter-queue", "failed"], 1, &Finder::Broker);
}

#[test]
fn only_the_waiting_groups_of_a_stream_get_the_dead_letter() {
    check(&["--mode", "stream"], 2, &Finder::Broker);
    check(&["--mode", "stream"], 3, &Finder::Broker);
}

#[test]
fn a_repair_spares_the_groups_that_have_acknowledged() {
    check(&[], 1, &Finder::Doctor);
}
