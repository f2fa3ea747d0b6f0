//! After a repair, no offset of a stream names two events, and the report plays no loss down.

use std::fs;
use std::os::unix::fs::FileExt;
use std::process::Command;

use qwerq_proto::wire;
use qwerq_proto::wire::start_at::At;

use crate::damage::{doctor, find_in_files, flip_bits};
use crate::support::broker::{Broker, binary};
use crate::support::child::Finish;
use crate::support::cli::{contains_all, run_ok, stdout, words};
use crate::support::patience::until;
use crate::support::raw::Raw;

fn event(number: u64) -> String {
    format!("event {number:02} ").repeat(12)
}

/// Publishes one event, and returns its offset.
fn publish(raw: &mut Raw, number: u64) -> u64 {
    raw.publish_payloads("ledger", &[event(number).as_bytes()])[0].seq.expect("it is stored")
}

/// Returns a stopped broker whose journal has the events 0 to 11, each in a record of its own.
fn stopped() -> Broker {
    let mut broker = Broker::start(&[]);
    run_ok(&broker, &words("queue create ledger --mode stream"));
    let mut raw = Raw::hello(broker.address);
    for number in 0..12 {
        assert_eq!(publish(&mut raw, number), number);
    }
    for _ in 0..2 {
        raw.publish_payloads("mails", &[b"hello"]);
    }
    broker.terminate();
    broker
}

#[test]
fn a_reader_with_a_stored_offset_misses_no_event_that_follows_a_lost_one() {
    // The lost events are the newest ones, or others follow them.
    for lost in [8..12, 4..8] {
        let mut broker = stopped();
        let journal = broker.data().join("journal");
        let (file, from) = find_in_files(&journal, event(lost.start).as_bytes()).remove(0);
        let (_, to) = find_in_files(&journal, event(lost.end - 1).as_bytes()).remove(0);
        let file = fs::OpenOptions::new().write(true).open(file).expect("a segment");
        file.write_all_at(&vec![0; to + 50 - from], from as u64).expect("it is writable");
        doctor(broker.data(), &["--repair"], 0);

        broker.restart();
        let mut raw = Raw::hello(broker.address);
        let offsets: Vec<_> = (12..15).map(|number| publish(&mut raw, number)).collect();
        assert!(offsets[0] >= 12, "{offsets:?}");
        raw.consume_as(&wire::Consume {
            queue: "ledger".to_owned(),
            start_at: Some(wire::StartAt { at: Some(At::Offset(lost.end)) }),
            ..wire::Consume::default()
        });
        let read = raw.take((lost.end..15).count());
        let payloads: Vec<_> = read.iter().map(|it| String::from_utf8_lossy(&it.payload)).collect();
        assert_eq!(payloads, Vec::from_iter((lost.end..15).map(event)), "{lost:?} are lost");
        assert!(read.iter().all(|message| message.skipped == 0), "{read:?}");
    }
}

#[test]
fn a_stream_keeps_its_offsets_if_the_repair_knows_which_event_is_lost() {
    let mut broker = stopped();
    let (file, at) = find_in_files(&broker.data().join("journal"), event(5).as_bytes()).remove(0);
    flip_bits(&file, at as u64, 0xff);
    doctor(broker.data(), &["--repair"], 0);

    broker.restart();
    assert_eq!(publish(&mut Raw::hello(broker.address), 12), 12);
}

#[test]
fn the_report_of_a_missing_segment_does_not_say_that_nothing_is_lost() {
    let mut broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    for number in 0..100 {
        raw.publish_payloads("scans", &[event(number).repeat(5_000).as_bytes()]);
    }
    let checkpoints = broker.metric("qwerq_checkpoint_seconds_count");
    until("the segments are pinned", || {
        raw.publish_payloads("mails", &[b"hello"]);
        broker.metric("qwerq_checkpoint_seconds_count") > checkpoints
    });
    broker.terminate();
    let (segment, _) = find_in_files(&broker.data().join("journal"), event(0).as_bytes()).remove(0);
    fs::remove_file(segment).expect("it was there");

    let output = Command::new(binary()).args(["doctor", "--data-dir"]).arg(broker.data()).finish();
    let said = stdout(&output);
    contains_all(&said, &["lost in each case", "no loss beyond the above"]);
    assert!(!said.contains("nothing is lost"), "{said}");
}
