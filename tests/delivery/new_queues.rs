//! Queues and groups that are created on first use or on request. Their creations share commits,
//! and keep the order of requests.

use crate::support::broker::Broker;
use crate::support::raw::Raw;
use prost::Message;
use qwerq_proto::{Frame, Opcode, encode_frame, wire};

fn publish_to(queue: &str) -> wire::Publish {
    let item = wire::PublishItem { payload: "x".into(), ..wire::PublishItem::default() };
    wire::Publish { queue: queue.to_owned(), items: vec![item], ..wire::Publish::default() }
}

/// Reads `count` replies, and sorts them by request id.
fn answers(raw: &mut Raw, count: usize) -> Vec<Frame> {
    let mut frames: Vec<Frame> = (0..count).map(|_| raw.next().expect("an answer")).collect();
    frames.sort_by_key(|frame| frame.request_id);
    frames
}

fn is(frame: &Frame, opcode: Opcode) -> bool {
    frame.opcode == opcode as u8
}

#[test]
fn a_thousand_new_queues_do_not_take_a_commit_each() {
    const QUEUES: u32 = 1_000;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let commits = broker.metric("qwerq_journal_batch_entries_count");
    for number in 0..QUEUES {
        raw.send(Opcode::Publish, Some(number), &publish_to(&format!("published.{number}")));
    }

    assert!(answers(&mut raw, QUEUES as usize).iter().all(|frame| is(frame, Opcode::PublishAck)));
    for number in 0..QUEUES {
        let create =
            wire::QueueCreate { name: format!("created.{number}"), options: None, sets_up: false };
        raw.send(Opcode::QueueCreate, Some(number), &create);
    }

    assert!(
        answers(&mut raw, QUEUES as usize).iter().all(|frame| is(frame, Opcode::QueueInfoResponse))
    );
    // The batch size depends on the machine. Without batching there would be thousands of commits.
    let commits = broker.metric("qwerq_journal_batch_entries_count") - commits;
    assert!(commits < f64::from(QUEUES), "{commits} commits for {} new queues", 2 * QUEUES);
    for name in ["published.0", "published.999"] {
        assert_eq!(raw.info(name).depth, 1, "{name}");
    }
}

#[test]
fn requests_pipelined_behind_the_first_publish_see_the_new_queue() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let name = || wire::QueueName { name: "orders".to_owned() };
    raw.send(Opcode::Publish, Some(1), &publish_to("orders"));
    raw.send(Opcode::Publish, Some(2), &publish_to("orders"));
    raw.send(Opcode::QueuePurge, Some(3), &name());
    raw.send(Opcode::Publish, Some(4), &publish_to("orders"));
    raw.send(Opcode::QueueDelete, Some(5), &name());
    raw.send(Opcode::Publish, Some(6), &publish_to("orders"));
    let other = wire::QueueOptions { max_messages: Some(5), ..wire::QueueOptions::default() };
    raw.send(
        Opcode::QueueCreate,
        Some(7),
        &wire::QueueCreate { name: "orders".to_owned(), options: Some(other), sets_up: false },
    );
    let opcodes = [
        Opcode::PublishAck,
        Opcode::PublishAck,
        Opcode::QueuePurged,
        Opcode::PublishAck,
        Opcode::Done,
        Opcode::PublishAck,
        Opcode::Error,
    ];
    for (answer, opcode) in answers(&mut raw, opcodes.len()).iter().zip(opcodes) {
        assert!(is(answer, opcode), "{opcode:?}, not {answer:?}");
    }
    assert_eq!(raw.info("orders").depth, 1);
}

#[test]
fn the_first_publish_to_a_new_queue_survives_a_disconnect_and_a_kill() {
    let mut broker = Broker::start(&[]);
    for number in 0..50 {
        let mut raw = Raw::hello(broker.address);
        raw.send(Opcode::Publish, Some(1), &publish_to(&format!("left.{number}")));
        assert!(is(&raw.next().expect("an answer"), Opcode::PublishAck));
    }
    broker.kill();
    broker.restart();
    let mut raw = Raw::hello(broker.address);
    for number in 0..50 {
        assert_eq!(raw.info(&format!("left.{number}")).depth, 1);
    }
}

#[test]
fn a_thousand_new_groups_do_not_take_a_commit_each() {
    const GROUPS: u32 = 1_000;
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let commits = broker.metric("qwerq_journal_batch_entries_count");
    let mut frames = Vec::new();
    for number in 0..GROUPS {
        let id = Some(number);
        let queue = "orders".to_owned();
        let group = format!("group.{number}");
        let consume = wire::Consume { subscription: number, ..wire::Consume::default() };
        match number % 4 {
            0 => encode_frame(
                &mut frames,
                Opcode::Consume,
                id,
                &wire::Consume { queue, group, ..consume },
            ),
            1 => encode_frame(
                &mut frames,
                Opcode::Fetch,
                id,
                &wire::Fetch { queue, group, ..wire::Fetch::default() },
            ),
            2 => encode_frame(
                &mut frames,
                Opcode::GroupCreate,
                id,
                &wire::GroupRequest { queue, group, start_at: None },
            ),
            _ => encode_frame(
                &mut frames,
                Opcode::Consume,
                id,
                &wire::Consume { queue: format!("queue.{number}"), ..consume },
            ),
        }
    }

    assert!(raw.write(&frames));
    assert!(!answers(&mut raw, GROUPS as usize).iter().any(|frame| is(frame, Opcode::Error)));
    let commits = broker.metric("qwerq_journal_batch_entries_count") - commits;
    assert!(
        commits < f64::from(GROUPS),
        "{commits} commits for {GROUPS} new groups and their queues"
    );
    assert_eq!((raw.info("orders").groups.len(), raw.info("queue.999").groups.len()), (750, 1));
}

#[test]
fn pipelined_requests_for_new_groups_get_the_same_replies_as_sequential_ones() {
    let broker = Broker::start(&[]);
    let mut raw = Raw::hello(broker.address);
    let start_at = Some(wire::StartAt { at: Some(wire::start_at::At::End(true)) });
    let mut frames = Vec::new();
    let mut ids = 0..;

    // Subscription 0 stands for a publish.
    let requests = [(1, "a"), (2, "a"), (3, "b"), (3, "number.in.use"), (4, ""), (0, ""), (5, "c")];
    for (subscription, group) in requests {
        let queue = "orders".to_owned();
        let group = group.to_owned();
        let consume =
            wire::Consume { subscription, queue, group, start_at, ..wire::Consume::default() };
        match subscription {
            0 => encode_frame(&mut frames, Opcode::Publish, ids.next(), &publish_to("orders")),
            _ => encode_frame(&mut frames, Opcode::Consume, ids.next(), &consume),
        }
    }

    assert!(raw.write(&frames));
    let replies = std::iter::from_fn(|| raw.next())
        .filter(|frame| frame.request_id.is_some())
        .take(requests.len());
    let word = |frame: Frame| match Opcode::from_u8(frame.opcode).expect("an opcode") {
        Opcode::Error => wire::Error::decode(frame.payload).expect("an ERROR").name,
        Opcode::ConsumeAck => format!(
            "existed: {}",
            wire::ConsumeAck::decode(frame.payload).expect("a CONSUME_ACK").group_existed
        ),
        other => other.name().to_owned(),
    };
    let new = "existed: false";
    let old = "existed: true";
    assert_eq!(
        replies.map(word).collect::<Vec<_>>(),
        [new, old, new, "subscription-exists", "group-required", "PUBLISH_ACK", new]
    );

    let groups = Raw::hello(broker.address).info("orders").groups;
    assert_eq!(
        groups.iter().map(|group| (&*group.name, group.ack_floor)).collect::<Vec<_>>(),
        [("a", 0), ("b", 0), ("c", 1)]
    );
}
