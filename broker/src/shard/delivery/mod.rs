//! Deliveries: turns the decisions of dispatch into MESSAGE frames. A stored message is copied into
//! the frame unchanged.
//!
//! The core's dispatch decides who gets which message. `consume.rs` has subscriptions, `settle.rs`
//! settlements, `fetch.rs` single requests for messages, `receipts.rs` the fetches of front ends,
//! `read.rs` subscriptions without a group, and `serve.rs` those of responders. `transit.rs` keeps
//! leases alive until their messages arrive, and `recalls.rs` takes messages back. `drain.rs` and
//! `claims.rs` carry running jobs over a restart. `misreads.rs` compares the contract versions of
//! each message and its consumer. `batches.rs` serves batch handlers, and `early.rs` holds
//! consumers until their queue is ready.

mod batches;
mod claims;
pub(super) mod consume;
pub(super) mod drain;
pub(super) mod early;
pub(super) mod failed_attempts;
pub(super) mod fetch;
mod group_permissions;
mod handlers;
pub(super) mod misreads;
pub(super) mod new_groups;
pub(super) mod pauses;
pub(super) mod progress;
mod read;
mod recalls;
pub(super) mod receipts;
mod results;
mod serve;
mod settle;
mod stack_traces;
pub(super) mod transit;
pub(super) mod waiting_workers;

use std::collections::BTreeMap;

use qwerq_core::dispatch::Reading;
use qwerq_core::stored::{
    field_bytes, field_length, field_varint, split_attachment, varint, varint_len,
};
use qwerq_core::{Delivery, Millis, QueueId, Seq, SubscriptionKey};
use qwerq_proto::{LEASE_ID_BYTES, MAX_FRAME_BYTES, Opcode, encode_payload_frame, wire};
use qwerq_storage::store::Write;
use rustc_hash::{FxHashMap, FxHashSet};

use super::connections::reply;
use super::lookup::{Gaps, peeked, queue_of};
use super::screen::Screen;
use super::{Fault, Shard};
use crate::limits::{ALLOWANCE_BYTES, DELIVER_BYTES};
use crate::session::Requester;
use misreads::{Outgoing, Surroundings};

/// The maximum number of messages delivered to consumers in one turn.
const DELIVERIES_PER_TURN: usize = 4_096;

/// The maximum number of messages sent to readers in one turn.
const READINGS_PER_TURN: usize = 1_024;

/// The maximum bytes per turn for consumers, and again for readers. Copying more would keep other
/// clients waiting.
const BYTES_PER_TURN: usize = 4 << 20;

/// The maximum number of scattered messages to read together, and the size of a message that ends
/// such a read early.
const SCATTERED_MAX: usize = 64;
const SCATTERED_BYTES_MAX: u32 = 4 << 10;

/// The maximum number of frame buffers kept for reuse.
const SPARE_FRAMES_MAX: usize = 64;

/// The field number of `Deliver.messages`.
const DELIVER_MESSAGES: u8 = 2;

/// The field number of `Deliver.report_begun`, and its encoded size.
const DELIVER_REPORT_BEGUN: u8 = 4;
const REPORT_BEGUN_BYTES: usize = 2;

/// The encoding of `Delivered.last_attempt = true`. The tag of field 16 takes two bytes.
const LAST_ATTEMPT: &[u8] = &[0x80, 0x01, 1];

/// The tag of `Delivered.follows`, field 18.
const FOLLOWS_TAG: [u8; 2] = [0x90, 0x01];

/// The payload of a MESSAGE or FETCHED frame, and the counters of the leases in it.
#[derive(Default)]
struct Deliveries {
    bytes: Vec<u8>,
    leases: Vec<u64>,
}

/// The MESSAGE frames that a turn collects, one for each subscription.
#[derive(Default)]
pub(super) struct DeliverFrames {
    frames: FxHashMap<SubscriptionKey, Deliveries>,
    order: Vec<SubscriptionKey>,
    spare: Vec<Deliveries>,
    /// The queues with a new subscription. Their deliveries do not wait for a prefetch, because a
    /// client that does not wait expects its first messages with CONSUME_ACK. The request has
    /// waited for the disk instead (`storage/cold_reads.rs`).
    pub(super) subscribed: FxHashSet<QueueId>,
    /// Deferred CONSUME_ACKs, each with the end of the backlog at the time of the request. For the
    /// same reason, CONSUME_ACK waits while the group sorts that backlog into lanes, or its filter
    /// has not yet found a match in it.
    unanswered: BTreeMap<SubscriptionKey, (Requester, wire::ConsumeAck, Seq)>,
    /// Whether the last turn stopped at a limit or has withheld a message. If so, the next
    /// turn follows at once.
    pub(super) has_more: bool,
}

/// The messages and bytes that one turn has sent to consumers, or to readers.
#[derive(Default)]
struct Volume {
    messages: usize,
    bytes: usize,
}

impl Shard {
    /// Delivers ready messages, up to the limits of a turn.
    pub(super) fn deliver(&mut self) -> Result<(), Fault> {
        self.run_group_filters()?;
        self.send_notices();
        let now = self.clock.now();
        self.send_ready_consume_acks(now);

        let subscribed = std::mem::take(&mut self.leader.frames.subscribed);
        let bytes_max = if self.memory.holds_deliveries() { 0 } else { BYTES_PER_TURN };
        let delivered = self.deliver_to_consumers(now, &subscribed, bytes_max)?;
        self.answer_fetches(now)?;
        let read = self.deliver_to_readers(now, &subscribed, bytes_max)?;
        let withheld = self.handle_misreads(now);
        self.deps.metrics.consumed.add((delivered.messages + read.messages - withheld) as u64);

        self.send_collected_frames(now);
        self.notify_blocked_batchers();
        // These notices may refer to messages of this turn.
        self.send_notices();
        self.report_to_tails();

        let has_reached_limit = delivered.messages == DELIVERIES_PER_TURN
            || read.messages == READINGS_PER_TURN
            || self.is_tail_budget_spent()
            || delivered.bytes.max(read.bytes) >= BYTES_PER_TURN;
        let has_withheld = std::mem::take(&mut self.leader.misreads.has_withheld);
        self.leader.frames.has_more =
            has_reached_limit || has_withheld || !self.payloads.damages.is_empty();
        Ok(())
    }

    /// Sends the deferred CONSUME_ACKs whose groups have finished sorting and filtering.
    fn send_ready_consume_acks(&mut self, now: Millis) {
        let unanswered = self.leader.frames.unanswered.iter();
        let deferred: Vec<_> = unanswered.map(|(key, (_, _, end))| (*key, *end)).collect();
        for (key, end) in deferred {
            if !self.is_preparing(now, key, end) {
                self.send_deferred_ack(key);
                let queue = self.leader.dispatch.queue_of_subscription(key);
                self.leader.frames.subscribed.extend(queue);
            }
        }
    }

    /// Leases messages to consumers and waiting fetches, and encodes them. Messages of the queues
    /// in `subscribed` do not wait for a prefetch.
    fn deliver_to_consumers(
        &mut self,
        now: Millis,
        subscribed: &FxHashSet<QueueId>,
        bytes_max: usize,
    ) -> Result<Volume, Fault> {
        let mut sent = Volume::default();
        let mut scattered = Vec::new();
        while sent.messages < DELIVERIES_PER_TURN && sent.bytes < bytes_max {
            let is_ready =
                &mut |queue, seq| subscribed.contains(&queue) || self.payloads.is_ready(queue, seq);
            let Some(delivery) = self.leader.dispatch.next_delivery(&self.state, now, is_ready)
            else {
                break;
            };

            sent.messages += 1;
            self.latencies.delivered(&delivery, now);
            self.activities.of(delivery.queue).delivered += 1;
            if !self.payloads.are_scattered() {
                sent.bytes += self.put_delivery(now, &delivery)?;
                continue;
            }

            scattered.push(delivery);
            let queue = self.state.queue(delivery.queue);
            let facts = queue.and_then(|queue| queue.messages().get(delivery.seq));
            let is_large = facts.is_none_or(|facts| facts.size > SCATTERED_BYTES_MAX);
            if scattered.len() == SCATTERED_MAX || is_large {
                sent.bytes += self.put_scattered(now, &mut scattered)?;
            }
        }

        if !scattered.is_empty() {
            sent.bytes += self.put_scattered(now, &mut scattered)?;
        }
        Ok(sent)
    }

    /// Encodes messages for tails and for stream readers without a group, which take no leases.
    fn deliver_to_readers(
        &mut self,
        now: Millis,
        subscribed: &FxHashSet<QueueId>,
        bytes_max: usize,
    ) -> Result<Volume, Fault> {
        let mut sent = Volume::default();
        while sent.messages < READINGS_PER_TURN
            && sent.bytes < bytes_max
            && !self.is_tail_budget_spent()
        {
            let is_ready =
                &mut |queue, seq| subscribed.contains(&queue) || self.payloads.is_ready(queue, seq);
            let Some(reading) = self.leader.dispatch.next_reading(&self.state, is_ready) else {
                break;
            };
            if !self.reader_takes(&reading)? {
                continue;
            }

            sent.messages += 1;
            let activity = self.activities.of(reading.queue);
            activity.delivered += 1;
            activity.read += 1;
            let put = |frame: &mut Vec<u8>, stored: &[u8]| put_reading(frame, &reading, stored);
            sent.bytes += self.put_message(now, Outgoing::from(&reading), put)?;
        }
        Ok(sent)
    }

    /// Sends this turn's MESSAGE frames in the order in which they were begun.
    fn send_collected_frames(&mut self, now: Millis) {
        let mut order = std::mem::take(&mut self.leader.frames.order);
        for key in order.drain(..) {
            if let Some(frame) = self.leader.frames.frames.remove(&key) {
                self.send_frame(now, key, frame);
            }
        }
        self.leader.frames.order = order;
    }

    /// Whether a consumer's group needs further steps to know if there is a message for it below
    /// `end`.
    fn is_preparing(&mut self, now: Millis, key: SubscriptionKey, end: Seq) -> bool {
        self.leader.dispatch.is_sorting(&self.state, now, key) || self.is_filtering(now, key, end)
    }

    /// Whether a request should wait for its group's filter. It does not wait for disk space,
    /// because that may take hours.
    fn is_filtering(&self, now: Millis, key: SubscriptionKey, end: Seq) -> bool {
        let dispatch = &self.leader.dispatch;
        dispatch.is_filtering(&self.state, now, key, end)
            && (!dispatch.awaits_dead_letter(key) || self.has_room_for(Write::DeadLetter))
    }

    /// Reads and encodes deliveries whose messages are far apart in the store, as with many lanes.
    /// Returns their total size.
    fn put_scattered(
        &mut self,
        now: Millis,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<usize, Fault> {
        self.payloads.prepare(deliveries.iter().map(|delivery| (delivery.queue, delivery.seq)));
        deliveries.drain(..).map(|delivery| self.put_delivery(now, &delivery)).sum()
    }

    /// Adds a delivery to its subscription's frame or to the reply of its fetch. Returns the bytes
    /// added, or 0 for a fetch, whose reply does not count against the turn's limit.
    fn put_delivery(&mut self, now: Millis, delivery: &Delivery) -> Result<usize, Fault> {
        if self.traces.are_on() {
            let traces = &mut self.traces;
            let state = &self.state;
            let queue =
                || state.queue(delivery.queue).expect("a delivery comes from a queue").name.clone();
            self.payloads.with(delivery.queue, delivery.seq, |stored| {
                traces.delivering(queue, delivery, stored)
            })?;
        }

        if delivery.subscription.is_pull() {
            let fetches = &mut self.leader.fetches;
            if !fetches.keep_for_receipt(delivery) {
                let put = |stored: &[u8]| fetches.put(delivery, stored);
                let around = Surroundings {
                    state: &self.state,
                    registry: &self.deps.registry,
                    clients: &self.leader.clients,
                };
                self.leader.misreads.read(around, &mut self.payloads, delivery.into(), put)?;
            }
            return Ok(0);
        }

        let put = |frame: &mut Vec<u8>, stored: &[u8]| {
            put_delivered(frame, DELIVER_MESSAGES, delivery, stored)
        };
        self.put_message(now, delivery.into(), put)
    }

    /// Adds a message to a subscription's frame, and sends the frame once it is large. Returns the
    /// bytes to count against the turn's limit.
    fn put_message(
        &mut self,
        now: Millis,
        message: Outgoing,
        put: impl FnOnce(&mut Vec<u8>, &[u8]),
    ) -> Result<usize, Fault> {
        let key = message.to;
        let frames = &mut self.leader.frames;
        let frame = frames.frames.entry(key).or_insert_with(|| {
            frames.order.push(key);
            let mut frame = frames.spare.pop().unwrap_or_default();
            begin_frame(&mut frame.bytes, key);
            frame
        });
        let before = frame.bytes.len();
        let put = |stored: &[u8]| put(&mut frame.bytes, stored);
        let around = Surroundings {
            state: &self.state,
            registry: &self.deps.registry,
            clients: &self.leader.clients,
        };
        if !self.leader.misreads.read(around, &mut self.payloads, message, put)? {
            // Reading it was work too.
            let facts =
                self.state.queue(message.queue).and_then(|it| it.messages().get(message.seq));
            return Ok(facts.map_or(0, |facts| facts.size as usize));
        }
        frame.leases.extend(message.lease.map(|lease| lease.counter));
        let bytes = frame.bytes.len() - before;
        if frame.bytes.len() >= DELIVER_BYTES {
            let mut frame = std::mem::take(frame);
            // A message that is too large to share a frame gets the next one.
            let is_alone = frame.bytes.len() + REPORT_BEGUN_BYTES > MAX_FRAME_BYTES as usize;
            let (alone, its_lease) = if is_alone {
                (frame.bytes.split_off(before), frame.leases.pop())
            } else {
                (Vec::new(), None)
            };
            self.send_frame(now, key, frame);
            let mut next = self.leader.frames.spare.pop().unwrap_or_default();
            begin_frame(&mut next.bytes, key);
            next.bytes.extend_from_slice(&alone);
            next.leases.extend(its_lease);
            self.leader.frames.frames.insert(key, next);
        }
        Ok(bytes)
    }

    /// Sends a MESSAGE frame unless it is empty, and keeps its buffer for reuse.
    fn send_frame(&mut self, now: Millis, key: SubscriptionKey, mut frame: Deliveries) {
        // Skip a frame that contains only the subscription number.
        if frame.bytes.len() > 1 + varint_len(key.number) {
            self.send_deferred_ack(key);
            if self.leader.dispatch.wants_reports(key) {
                field_varint(&mut frame.bytes, DELIVER_REPORT_BEGUN, 1);
            }
            let unread = self.send(key.session, |out| {
                encode_payload_frame(out, Opcode::Message, None, &frame.bytes)
            });
            self.track_transit(now, key.session, &frame);
            if unread > ALLOWANCE_BYTES {
                self.throttle_if_behind(key.session);
            }
        }
        if frame.bytes.capacity() <= 2 * DELIVER_BYTES
            && self.leader.frames.spare.len() < SPARE_FRAMES_MAX
        {
            frame.bytes.clear();
            frame.leases.clear();
            self.leader.frames.spare.push(frame);
        }
    }

    /// Handles a PEEK without a filter, which returns messages without leasing them.
    pub(super) fn peek(
        &mut self,
        requester: Requester,
        screen: &Screen,
        peek: &wire::Peek,
    ) -> Result<(), Fault> {
        let queue = match queue_of(&self.state, &peek.queue) {
            Ok(queue) => queue,
            Err(error) => {
                self.leader.replies.push(reply::error(requester, &error));
                return Ok(());
            }
        };
        let mut fetched = Vec::new();
        let mut gaps = Gaps::new(queue, peek);
        let bytes_max = self.peek_bytes_max(requester.session);
        for (seq, size) in peeked(queue, &self.clock, peek) {
            if !fetched.is_empty() && fetched.len() + size > bytes_max {
                break;
            }
            gaps.reach(seq);
            let put = |stored: &[u8]| {
                put_peeked(
                    &mut fetched,
                    seq,
                    gaps.take(),
                    &screen.stored(&queue.name, seq, stored),
                );
            };
            self.payloads.with(queue.id, seq, put)?;
        }
        if fetched.is_empty() {
            gaps.reach(queue.next_seq());
            let empty = wire::Fetched { skipped: gaps.take(), ..wire::Fetched::default() };
            fetched = prost::Message::encode_to_vec(&empty);
        }

        let mut bytes = Vec::with_capacity(fetched.len() + 16);
        encode_payload_frame(&mut bytes, Opcode::Fetched, requester.request_id, &fetched);
        self.leader.replies.push(reply::Reply::Frames { session: requester.session, bytes });
        Ok(())
    }
}

/// Resets `frame` to a `Deliver` that contains only the subscription number.
fn begin_frame(frame: &mut Vec<u8>, key: SubscriptionKey) {
    frame.clear();
    field_varint(frame, 1, key.number);
}

/// Appends one `Delivered` as the given field of its frame's message: the delivery's own fields,
/// then the stored message.
pub(super) fn put_delivered(frame: &mut Vec<u8>, field: u8, delivery: &Delivery, stored: &[u8]) {
    let (_, stored) = split_attachment(stored);
    let skipped_len = if delivery.skipped == 0 { 0 } else { 1 + varint_len(delivery.skipped) };
    let attempt_len = varint_len(u64::from(delivery.attempt));
    let last_attempt_len = if delivery.is_last_attempt { LAST_ATTEMPT.len() } else { 0 };
    let follows_len = delivery.follows.map_or(0, |seq| FOLLOWS_TAG.len() + varint_len(seq));
    let own = 2
        + LEASE_ID_BYTES
        + 1
        + varint_len(delivery.seq)
        + 1
        + attempt_len
        + skipped_len
        + 1
        + varint_len(delivery.lease_ms);
    field_length(frame, field, own + stored.len() + last_attempt_len + follows_len);
    field_bytes(frame, 1, &delivery.lease_id.to_bytes());
    field_varint(frame, 2, delivery.seq);
    field_varint(frame, 3, u64::from(delivery.attempt));
    if delivery.skipped != 0 {
        field_varint(frame, 4, delivery.skipped);
    }

    field_varint(frame, 5, delivery.lease_ms);
    frame.extend_from_slice(stored);
    if delivery.is_last_attempt {
        frame.extend_from_slice(LAST_ATTEMPT);
    }
    if let Some(seq) = delivery.follows {
        frame.extend_from_slice(&FOLLOWS_TAG);
        varint(frame, seq);
    }
}

/// Appends a stored message to the FETCHED of a PEEK.
pub(super) fn put_peeked(fetched: &mut Vec<u8>, seq: Seq, skipped: u64, stored: &[u8]) {
    let (_, stored) = split_attachment(stored);
    let skipped_len = if skipped == 0 { 0 } else { 1 + varint_len(skipped) };
    field_length(fetched, 1, 1 + varint_len(seq) + skipped_len + stored.len());
    field_varint(fetched, 2, seq);
    if skipped > 0 {
        field_varint(fetched, 4, skipped);
    }
    fetched.extend_from_slice(stored);
}

/// Appends one `Delivered` without a lease.
fn put_reading(frame: &mut Vec<u8>, reading: &Reading, stored: &[u8]) {
    let (_, stored) = split_attachment(stored);
    let skipped_len = if reading.skipped == 0 { 0 } else { 1 + varint_len(reading.skipped) };
    let own = 1 + varint_len(reading.seq) + 2 + skipped_len;
    field_length(frame, DELIVER_MESSAGES, own + stored.len());
    field_varint(frame, 2, reading.seq);
    field_varint(frame, 3, 1);
    if reading.skipped > 0 {
        field_varint(frame, 4, reading.skipped);
    }
    frame.extend_from_slice(stored);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use prost::Message;
    use qwerq_core::stored::Content;
    use qwerq_core::{LeaseId, MessageId, SessionId};

    #[test]
    fn hand_encoded_delivery_decodes_with_prost() {
        let key = SubscriptionKey { session: SessionId(1), number: 300 };
        let lease_id = LeaseId { epoch: 1, counter: 2, secret: 3 };
        let delivery = Delivery {
            subscription: key,
            lease_id,
            queue: QueueId(0),
            seq: 0,
            attempt: 2,
            is_last_attempt: true,
            skipped: 12,
            lease_ms: 30_000,
            at: 0,
            follows: Some(200),
        };
        let content = Content {
            id: MessageId([9; 16]),
            published_at: 1_700_000_000_000,
            schema_version: 3,
            headers: [("a", "1"), ("empty", "")].into_iter(),
            ordering_key: "k",
            lane: "acme",
            priority: qwerq_core::Priority::new(0).unwrap(),
            delay_key: "d",
            payload: b"payload",
        };
        let mut stored = Vec::new();
        let mut frame = Vec::new();
        content.encode(&mut stored);
        qwerq_core::stored::unique_key(&mut stored, "u");
        begin_frame(&mut frame, key);
        put_delivered(&mut frame, DELIVER_MESSAGES, &delivery, &stored);
        put_reading(
            &mut frame,
            &Reading { subscription: key, queue: QueueId(0), seq: 7, skipped: 300 },
            &stored,
        );
        let deliver = wire::Deliver::decode(frame.as_slice()).unwrap();
        let header = |name: &str, value: &str| wire::Header {
            name: name.to_owned(),
            value: value.to_owned(),
        };
        let expected = wire::Delivered {
            lease_id: lease_id.to_bytes().to_vec().into(),
            seq: 0,
            attempt: 2,
            skipped: 12,
            lease_ms: 30_000,
            id: vec![9; 16].into(),
            published_at_ms: 1_700_000_000_000,
            schema_version: 3,
            headers: vec![header("a", "1"), header("empty", "")],
            ordering_key: "k".to_owned(),
            lane: "acme".to_owned(),
            priority: Some(0),
            delay_key: "d".to_owned(),
            payload: "payload".into(),
            last_attempt: true,
            warning: String::new(),
            follows: Some(200),
            unique_key: "u".to_owned(),
            unreadable: false,
        };
        let read = wire::Delivered {
            lease_id: Bytes::new(),
            seq: 7,
            attempt: 1,
            skipped: 300,
            last_attempt: false,
            lease_ms: 0,
            follows: None,
            ..expected.clone()
        };
        assert_eq!(
            deliver,
            wire::Deliver {
                subscription: 300,
                messages: vec![expected, read],
                searched: None,
                report_begun: false
            }
        );
    }
}
