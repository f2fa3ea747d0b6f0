//! Helpers for reading the records of finished messages.

use qwerq_proto::{Opcode, wire};

use super::raw::Raw;

/// The options of a queue that keeps records for a day, and retries at once.
pub fn record_options() -> wire::QueueOptions {
    wire::QueueOptions {
        keep_finished_ms: Some(86_400_000),
        retry_backoff_first_ms: Some(0),
        ..wire::QueueOptions::default()
    }
}

/// Returns the records of all pages of a list, oldest first.
#[track_caller]
pub fn listed(raw: &mut Raw, mut list: wire::RecordList) -> Vec<wire::Tracked> {
    let mut all = Vec::new();
    loop {
        let page: wire::Records = raw.ask(Opcode::RecordList, &list, Opcode::Records);
        all.extend(page.records);
        list.before = page.next;
        if page.next.is_none() {
            all.reverse();
            return all;
        }
    }
}

/// All records of a queue, the oldest first.
#[track_caller]
pub fn records(raw: &mut Raw, queue: &str) -> Vec<wire::Tracked> {
    listed(raw, wire::RecordList { queue: queue.to_owned(), ..wire::RecordList::default() })
}

/// The message of a record.
pub fn message(record: &wire::Tracked) -> &wire::Delivered {
    record.message.as_ref().expect("a record has its message")
}

/// Position, group and outcome of each record of a queue.
#[track_caller]
pub fn endings(raw: &mut Raw, queue: &str) -> Vec<String> {
    records(raw, queue)
        .iter()
        .map(|record| format!("{} {} {}", message(record).seq, record.group, record.outcome))
        .collect()
}

/// Publishes a message, and settles it in the group `g` with `opcode`, ACK or REJECT.
#[track_caller]
pub fn finish(raw: &mut Raw, queue: &str, payload: &[u8], opcode: Opcode) {
    assert_eq!(raw.publish_payloads(queue, &[payload])[0].error, None);
    let [delivered] = &super::regions::fetch(raw, queue, "g")[..] else {
        panic!("one message waits")
    };
    assert_eq!(raw.settle(opcode, delivered, wire::Settle::default()).0.settled, 1);
}
