//! A client that publishes to one queue and consumes it in two groups. It mixes ordering keys,
//! idempotency keys, delays, acks, nacks and releases, and tracks the expected state of each
//! message.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use prost::Message as _;
use qwerq_proto::{Opcode, wire};

use super::payload::{number, payload};
use crate::support::raw::Raw;
use crate::support::rng::Rng;

const GROUPS: [&str; 2] = ["billing", "shipping"];
/// The number of ordering keys. Key 0 stands for no key.
const KEYS: usize = 6;
/// The maximum number of publishes in flight.
const UNANSWERED: usize = 40;
const MESSAGES_PER_PUBLISH: usize = 8;
const PREFETCH: u32 = 64;
/// Far longer than any test, so that no lease expires.
const LEASE_MS: u64 = 3_600_000;
/// The maximum delay.
const DELAY_MS: usize = 3_000;
/// The tolerance for comparing two readings of the clock.
const CLOCKS: Duration = Duration::from_millis(200);

/// The state of a message in one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Fate {
    #[default]
    Open,
    /// Its ack is sent.
    Acked,
    /// The broker died before it confirmed the ack, so the message may or may not be redelivered.
    Doubtful,
    /// The ack is confirmed.
    Settled,
}

#[derive(Clone, Debug)]
struct Order {
    key: usize,
    due: Option<SystemTime>,
    is_acknowledged: bool,
    seq: Option<u64>,
    fates: [Fate; 2],
}

/// Messages that are published together.
#[derive(Clone, Debug)]
struct Batch {
    first: u64,
    count: u64,
    delay_ms: Option<u64>,
    is_idempotent: bool,
}

#[derive(Debug)]
enum Request {
    Publish(Batch),
    Ack {
        group: usize,
        numbers: Vec<u64>,
    },
    /// NACK or RELEASE.
    GiveBack,
}

/// The client.
pub(crate) struct Orders {
    client: u64,
    queue: String,
    rng: Rng,
    orders: Vec<Order>,
    /// The group, key and number of each published message that the group has not acknowledged yet.
    owed: BTreeSet<(usize, usize, u64)>,
    /// The last delivered number, by group and key.
    reached: [[u64; KEYS]; 2],
    requests: BTreeMap<u32, Request>,
    next_request: u32,
    /// Idempotent publishes that were not answered, to be sent again.
    again: Vec<Batch>,
}

impl Orders {
    /// Creates the client and its queue.
    pub(crate) fn new(client: u64, seed: u64, address: SocketAddr) -> Orders {
        let queue = format!("orders-{client}");
        let mut raw = Raw::hello(address);
        raw.create(
            &queue,
            wire::QueueOptions {
                on_failure: Some("retry-forever".to_owned()),
                ..wire::QueueOptions::default()
            },
        );
        for group in GROUPS {
            let request = wire::GroupRequest {
                queue: queue.clone(),
                group: group.to_owned(),
                ..wire::GroupRequest::default()
            };
            let _: wire::Done = raw.ask(Opcode::GroupCreate, &request, Opcode::Done);
        }

        Orders {
            client,
            queue,
            rng: Rng::new(seed),
            orders: Vec::new(),
            owed: BTreeSet::new(),
            reached: [[0; KEYS]; 2],
            requests: BTreeMap::new(),
            next_request: 0,
            again: Vec::new(),
        }
    }

    fn order(&mut self, number: u64) -> &mut Order {
        &mut self.orders[usize::try_from(number).expect("it was counted")]
    }

    fn new_batch(&mut self) -> Batch {
        let first = self.orders.len() as u64;
        let count = 1 + self.rng.below(MESSAGES_PER_PUBLISH) as u64;
        let delay_ms = self.rng.percent(10).then(|| 1 + self.rng.below(DELAY_MS) as u64);
        let due = delay_ms.map(|delay| SystemTime::now() + Duration::from_millis(delay));
        for _ in 0..count {
            // A delayed message gets its position when it falls due, so it would break the order of
            // a key.
            let key = if delay_ms.is_some() { 0 } else { self.rng.below(KEYS) };
            self.orders.push(Order {
                key,
                due,
                is_acknowledged: false,
                seq: None,
                fates: [Fate::Open; 2],
            });
        }
        Batch { first, count, delay_ms, is_idempotent: self.rng.percent(40) }
    }

    fn publish(&mut self, raw: &mut Raw, batch: Batch) -> bool {
        let item = |number: u64| {
            let key = self.orders[usize::try_from(number).expect("it was counted")].key;
            wire::PublishItem {
                payload: payload(self.client, number),
                ordering_key: if key == 0 { String::new() } else { format!("key-{key}") },
                idempotency_key: if batch.is_idempotent {
                    format!("{number}")
                } else {
                    String::new()
                },
                delay_ms: batch.delay_ms,
                ..wire::PublishItem::default()
            }
        };
        let items = (batch.first..batch.first + batch.count).map(item).collect();
        let publish =
            wire::Publish { queue: self.queue.clone(), items, ..wire::Publish::default() };
        self.request(raw, Opcode::Publish, &publish, Request::Publish(batch))
    }

    fn request(
        &mut self,
        raw: &mut Raw,
        opcode: Opcode,
        message: &impl prost::Message,
        request: Request,
    ) -> bool {
        self.requests.insert(self.next_request, request);
        self.next_request += 1;
        raw.try_send(opcode, Some(self.next_request - 1), message)
    }

    /// Runs until the broker is gone. Publishing stays at most `backlog` ahead of the consumers.
    pub(crate) fn work(&mut self, raw: &mut Raw, answered: &AtomicU64, backlog: usize) {
        self.begin(raw);
        loop {
            let is_publish = |request: &&Request| matches!(request, Request::Publish(_));
            while self.owed.len() < backlog
                && self.requests.values().filter(is_publish).count() < UNANSWERED
            {
                let batch = self.new_batch();
                if !self.publish(raw, batch) {
                    break;
                }
            }
            if !self.step(raw) {
                return self.end();
            }
            answered.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Consumes the remaining messages.
    pub(crate) fn finish(&mut self, raw: &mut Raw) {
        self.begin(raw);
        while !self.owed.is_empty() || !self.requests.is_empty() {
            assert!(self.step(raw), "the broker runs");
        }
    }

    fn begin(&mut self, raw: &mut Raw) {
        for batch in std::mem::take(&mut self.again) {
            self.publish(raw, batch);
        }
        for (subscription, group) in (0..).zip(GROUPS) {
            let consume = wire::Consume {
                subscription,
                queue: self.queue.clone(),
                group: group.to_owned(),
                prefetch: PREFETCH,
                visibility_timeout_ms: LEASE_MS,
                ..wire::Consume::default()
            };
            // A failed send shows up at the next read.
            raw.try_send(Opcode::Consume, None, &consume);
        }
    }

    /// Records the unanswered requests after the broker has gone.
    fn end(&mut self) {
        for request in std::mem::take(&mut self.requests).into_values() {
            match request {
                Request::Publish(batch) if batch.is_idempotent => self.again.push(batch),
                Request::Ack { group, numbers } => {
                    for number in numbers {
                        self.order(number).fates[group] = Fate::Doubtful;
                    }
                }
                Request::Publish(_) | Request::GiveBack => {}
            }
        }
    }

    /// Handles the next frame. Returns false if the broker is gone.
    fn step(&mut self, raw: &mut Raw) -> bool {
        let Some(frame) = raw.next() else { return false };
        let mut answers = || {
            frame
                .request_id
                .and_then(|id| self.requests.remove(&id))
                .expect("an answer answers something")
        };
        match Opcode::from_u8(frame.opcode) {
            Some(Opcode::ConsumeAck | Opcode::GoAway) => {}
            Some(Opcode::Message) => {
                let deliver = wire::Deliver::decode(frame.payload).expect("a MESSAGE");
                self.take(raw, deliver);
            }
            Some(Opcode::PublishAck) => {
                let Request::Publish(batch) = answers() else {
                    panic!("a PUBLISH_ACK answers a publish")
                };
                let ack = wire::PublishAck::decode(frame.payload).expect("a PUBLISH_ACK");
                self.published(&batch, &ack.results);
            }
            Some(Opcode::Settled) => {
                let settled = wire::Settled::decode(frame.payload).expect("a SETTLED");
                assert_eq!(settled.refused, [], "nothing that is settled in time is refused");
                if let Request::Ack { group, numbers } = answers() {
                    for number in numbers {
                        self.order(number).fates[group] = Fate::Settled;
                    }
                }
            }
            other => panic!("{other:?} is not expected: {:?}", wire::Error::decode(frame.payload)),
        }
        true
    }

    fn published(&mut self, batch: &Batch, results: &[wire::PublishResult]) {
        assert_eq!(results.len() as u64, batch.count);
        for (number, result) in (batch.first..).zip(results) {
            assert!(result.error.is_none(), "{result:?}");
            if let Some(seq) = result.seq {
                self.is_at(number, seq);
            }
            let Order { key, fates, is_acknowledged, .. } = self.order(number);
            *is_acknowledged = true;
            let key = *key;
            let fates = *fates;
            for group in (0..GROUPS.len()).filter(|group| fates[*group] == Fate::Open) {
                assert!(
                    key == 0 || number >= self.reached[group][key],
                    "order {number} was overtaken by a later one of its key"
                );
                self.owed.insert((group, key, number));
            }
        }
    }

    /// Asserts that a message keeps its position, which proves that it is not stored twice.
    fn is_at(&mut self, number: u64, seq: u64) {
        let known = *self.order(number).seq.get_or_insert(seq);
        assert_eq!(known, seq, "order {number} has two positions");
    }

    fn take(&mut self, raw: &mut Raw, deliver: wire::Deliver) {
        let group = deliver.subscription as usize;
        let mut numbers = Vec::new();
        for delivered in &deliver.messages {
            let number = number(self.client, &delivered.payload);
            self.is_at(number, delivered.seq);
            self.got(group, number);
            numbers.push(number);
        }

        let lease_ids = deliver.messages.into_iter().map(|message| message.lease_id).collect();
        let settle = wire::Settle { lease_ids, confirm: true, ..wire::Settle::default() };
        match self.rng.below(10) {
            0 => {
                let settle = wire::Settle { delay_ms: Some(self.rng.below(50) as u64), ..settle };
                self.request(raw, Opcode::Nack, &settle, Request::GiveBack);
            }
            1 => {
                self.request(raw, Opcode::Release, &settle, Request::GiveBack);
            }
            _ => {
                for number in &numbers {
                    let key = self.order(*number).key;
                    self.order(*number).fates[group] = Fate::Acked;
                    self.owed.remove(&(group, key, *number));
                }
                self.request(raw, Opcode::Ack, &settle, Request::Ack { group, numbers });
            }
        }
    }

    /// Checks and records a delivery to a group.
    fn got(&mut self, group: usize, number: u64) {
        let Order { key, due, is_acknowledged, fates, .. } = self.order(number).clone();
        match fates[group] {
            Fate::Open => {}
            Fate::Doubtful => {
                self.order(number).fates[group] = Fate::Open;
                if is_acknowledged {
                    self.owed.insert((group, key, number));
                }
            }
            Fate::Acked | Fate::Settled => panic!(
                "order {number} came back to {} after its ack: {:?}",
                GROUPS[group], fates[group]
            ),
        }

        assert!(
            due.is_none_or(|due| SystemTime::now() + CLOCKS >= due),
            "order {number} came before it was due"
        );
        if key > 0 {
            assert!(
                number >= self.reached[group][key],
                "order {number} came behind a later one of its key"
            );
            let earlier = self.owed.range((group, key, 0)..(group, key, number)).next();
            assert_eq!(
                earlier, None,
                "order {number} came to {} before an earlier one of its key",
                GROUPS[group]
            );
            self.reached[group][key] = number;
        }
    }

    /// Checks after a crash that every unsettled message is stored exactly once, and that fully
    /// settled ones are gone.
    pub(crate) fn check(&mut self, address: SocketAddr) {
        let mut raw = Raw::hello(address);
        let delayed = raw.info(&self.queue).delayed;
        let mut stored = HashMap::new();
        for message in raw.stored(&self.queue) {
            let number = number(self.client, &message.payload);
            self.is_at(number, message.seq);
            assert!(
                self.order(number).fates != [Fate::Settled; 2],
                "order {number} is there after everybody has acked it"
            );
            assert_eq!(stored.insert(number, message.seq), None, "order {number} is there twice");
        }

        let missing: BTreeSet<u64> = self
            .owed
            .iter()
            .map(|(_, _, number)| *number)
            .filter(|number| !stored.contains_key(number))
            .collect();
        let gone: Vec<_> = missing
            .iter()
            .filter(|number| self.orders[usize::try_from(**number).expect("counted")].due.is_none())
            .collect();
        assert!(
            gone.is_empty(),
            "{} acknowledged orders are gone, of {} that should be there: {gone:?}",
            gone.len(),
            self.owed.len()
        );
        assert!(
            missing.len() as u64 <= delayed,
            "{} delayed orders are gone: {delayed} are left of {missing:?}",
            missing.len()
        );
    }
}
