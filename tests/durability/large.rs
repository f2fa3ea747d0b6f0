//! Messages that are large or were published in bulk stay in the journal after a checkpoint. They
//! survive a kill there, and the doctor finds them.

use std::fs;

use serde_json::Value;

use crate::damage::{doctor, find_in_files, findings, flip_bits};
use crate::support::broker::Broker;
use crate::support::patience::until;
use crate::support::raw::{Raw, header};

const MESSAGES: u64 = 400;

/// Returns 64 KiB that repeat the message's number.
fn payload(number: u64) -> Vec<u8> {
    format!("{number:07} ").repeat(8 << 10).into_bytes()
}

/// Checks the payload of every stored message, and returns their positions.
fn stored(broker: &Broker) -> Vec<u64> {
    let stored = Raw::hello(broker.address).stored("files");
    for message in &stored {
        assert!(message.payload == payload(message.seq), "message {}", message.seq);
    }
    stored.iter().map(|message| message.seq).collect()
}

#[test]
fn large_messages_survive_a_kill_in_the_journal_and_damage_loses_only_one() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    for number in 0..MESSAGES {
        assert!(raw.publish_payloads("files", &[&payload(number)])[0].error.is_none());
    }

    let checkpoints = || broker.metric("qwerq_checkpoint_seconds_count");
    let before = checkpoints();
    raw.publish_payloads("files", &[&payload(MESSAGES)]);
    until("a checkpoint has ended", || checkpoints() > before);
    let store = fs::metadata(broker.data().join("store/data.mdb")).expect("a store").len();
    assert!(
        store < MESSAGES * payload(0).len() as u64 / 2,
        "the store has {store} bytes, so the messages were copied"
    );

    broker.kill();
    assert_eq!(findings(&doctor(broker.data(), &[], 0)), &[] as &[Value]);
    broker.restart();
    assert_eq!(stored(&broker), (0..=MESSAGES).collect::<Vec<_>>());

    assert_eq!(broker.terminate().code(), Some(0));
    for (path, at) in find_in_files(&broker.data().join("journal"), &payload(7)[..100]) {
        flip_bits(&path, at as u64 + 50, 0x11);
    }
    let report = doctor(broker.data(), &[], 1);
    let [finding] = findings(&report) else { panic!("one is damaged: {report}") };
    assert_eq!(report["messages"], MESSAGES, "the damaged one cannot be read: {report}");
    assert_eq!(
        (&finding["queue"], &finding["message"]),
        (&Value::from("files"), &Value::from(7)),
        "{finding}"
    );
    assert!(finding["file"].as_str().is_some_and(|file| file.ends_with(".seg")), "{finding}");

    broker.restart();
    assert_eq!(stored(&broker), (0..=MESSAGES).filter(|seq| *seq != 7).collect::<Vec<_>>());
    let letters = || Raw::hello(broker.address).dead_letters("files");
    until("the damaged message is a dead letter", || letters().len() == 1);
    assert_eq!(header(&letters()[0], "qwerq-reason"), Some("damaged"));
}

#[test]
fn small_messages_that_are_published_in_bulk_are_written_once_and_survive_a_kill() {
    const COUNT: u64 = 60_000;
    let payload = |number: u64| format!("{number:07} ").repeat(64).into_bytes();
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let payloads: Vec<_> = (0..COUNT).map(payload).collect();
    for batch in payloads.chunks(4_000) {
        let batch: Vec<_> = batch.iter().map(Vec::as_slice).collect();
        assert!(raw.publish_payloads("files", &batch).iter().all(|result| result.error.is_none()));
    }

    until("a checkpoint has ended", || broker.metric("qwerq_checkpoint_seconds_count") > 0.0);
    let store = fs::metadata(broker.data().join("store/data.mdb")).expect("a store").len();
    assert!(store < COUNT * 512 / 2, "the store has {store} bytes, so the messages were copied");

    broker.kill();
    let report = doctor(broker.data(), &[], 0);
    assert_eq!((findings(&report), &report["messages"]), (&[][..], &Value::from(COUNT)));
    broker.restart();
    let stored = Raw::hello(broker.address).stored("files");
    assert!(
        stored.iter().map(|message| &message.payload[..]).eq(payloads.iter().map(Vec::as_slice))
    );
}
