//! [`Load`]: publishers and consumers that keep running through failures, and a ledger that checks
//! the cluster's guarantees.
//!
//! Each publisher has its own ordering key, and publishes consecutive numbers one at a time. If the
//! outcome of a publish is unknown, it retries with the same idempotency key. The ledger checks
//! that no acknowledged message is lost, each key is delivered in order, nothing is stored twice,
//! and nothing is redelivered after a confirmed ack.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq_proto::{Opcode, wire};

use crate::support::patience::{Wait, timed_out, until_count};
use crate::support::session::{Ended, Session};

const QUEUE: &str = "orders";
const CONSUMERS: u64 = 2;
const PUBLISHERS: u64 = 4;

/// A publisher's id and the number of one of its messages.
type Message = (u64, u64);

#[derive(Default)]
struct Ledger {
    acknowledged: BTreeSet<Message>,
    delivered: BTreeSet<Message>,
    /// The messages whose ack was confirmed.
    settled: BTreeSet<Message>,
    /// The broker's id of each message.
    ids: BTreeMap<Message, Vec<u8>>,
    violations: Vec<String>,
    /// The longest time between two acknowledgements.
    gap: Duration,
    last: Option<Instant>,
}

/// Load on a cluster.
pub(crate) struct Load {
    shared: Arc<Shared>,
    publishers: Vec<JoinHandle<()>>,
    consumers: Vec<JoinHandle<()>>,
    /// Stops the threads on drop, even if the test has failed.
    _end: End,
}

struct End(Arc<Shared>);

impl Drop for End {
    fn drop(&mut self) {
        self.0.enough.store(true, Ordering::Release);
        self.0.done.store(true, Ordering::Release);
    }
}

struct Shared {
    nodes: Mutex<Vec<SocketAddr>>,
    ledger: Mutex<Ledger>,
    acknowledged: AtomicU64,
    enough: AtomicBool,
    done: AtomicBool,
}

impl Shared {
    fn ledger(&self) -> std::sync::MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no panic")
    }

    /// Connects to the current leader. Returns `None` if there is none and `stop` is set.
    fn session(&self, stop: &AtomicBool) -> Option<Session> {
        const PAUSE: Duration = Duration::from_millis(20);
        loop {
            let nodes = self.nodes.lock().expect("no panic").clone();
            for address in nodes {
                if let Ok(session) = Session::open(address, &[]) {
                    return Some(session);
                }
            }
            if stop.load(Ordering::Acquire) {
                return None;
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn publish(&self, publisher: u64) {
        let mut number = 0;
        while !self.enough.load(Ordering::Acquire) {
            let Some(mut session) = self.session(&self.enough) else { return };
            loop {
                if self.enough.load(Ordering::Acquire) {
                    return;
                }
                let item = wire::PublishItem {
                    payload: Bytes::from(format!("{publisher} {number}")),
                    ordering_key: publisher.to_string(),
                    idempotency_key: format!("{publisher}-{number}"),
                    ..wire::PublishItem::default()
                };
                match session.publish(QUEUE, item) {
                    Ok(_) => {
                        let mut ledger = self.ledger();
                        let now = Instant::now();
                        let since =
                            ledger.last.replace(now).map_or(Duration::ZERO, |last| now - last);
                        ledger.gap = ledger.gap.max(since);
                        ledger.acknowledged.insert((publisher, number));
                        number += 1;
                        self.acknowledged.fetch_add(1, Ordering::AcqRel);
                    }
                    Err(Ended::Error(error)) if error.code / 1_000 == 2 => break,
                    Err(Ended::Error(error)) => panic!("a publish is refused: {error:?}"),
                    Err(Ended::Gone) => break,
                }
            }
        }
    }

    fn consume(&self) {
        while let Some(mut session) = self.session(&self.done) {
            let consume = wire::Consume {
                queue: QUEUE.to_owned(),
                subscription: 1,
                prefetch: 8,
                ..wire::Consume::default()
            };
            if session.send(Opcode::Consume, &consume).is_err() {
                continue;
            }

            let mut acking = std::collections::VecDeque::new();
            while let Ok(frame) = session.next() {
                match Opcode::from_u8(frame.opcode) {
                    Some(Opcode::Message) => {
                        let deliver: wire::Deliver =
                            prost::Message::decode(frame.payload).expect("a MESSAGE");
                        for delivered in deliver.messages {
                            let message = self.note_delivery(&delivered);
                            acking.push_back(message);
                            let settle = wire::Settle {
                                lease_ids: vec![delivered.lease_id],
                                confirm: true,
                                ..wire::Settle::default()
                            };
                            // If the send fails, the next read fails too.
                            let _ = session.send(Opcode::Ack, &settle);
                        }
                    }
                    Some(Opcode::Settled) => {
                        let settled: wire::Settled =
                            prost::Message::decode(frame.payload).expect("a SETTLED");
                        let message = acking.pop_front().expect("a SETTLED answers an ACK");
                        if settled.settled == 1 {
                            self.ledger().settled.insert(message);
                        }
                    }
                    Some(Opcode::ConsumeAck) => {}
                    other => panic!("{other:?} is not expected"),
                }
                if self.done.load(Ordering::Acquire) {
                    return;
                }
            }
        }
    }

    fn note_delivery(&self, delivered: &wire::Delivered) -> Message {
        let text = std::str::from_utf8(&delivered.payload).expect("a payload comes back as it was");
        let (publisher, number) = text.split_once(' ').expect("two numbers");
        let message: Message =
            (publisher.parse().expect("a number"), number.parse().expect("a number"));
        let mut ledger = self.ledger();
        let mut violations = Vec::new();
        if ledger.settled.contains(&message) {
            violations.push(format!("{message:?} came back after its ack was confirmed"));
        }

        if message.1 > 0 && !ledger.delivered.contains(&(message.0, message.1 - 1)) {
            violations.push(format!("{message:?} was delivered before the number before it"));
        }
        let id = ledger.ids.entry(message).or_insert_with(|| delivered.id.to_vec());
        if *id != delivered.id {
            violations.push(format!("{message:?} was stored twice"));
        }

        ledger.violations.extend(violations);
        ledger.delivered.insert(message);
        message
    }
}

impl Load {
    /// Starts the load on these nodes.
    pub(crate) fn begin(nodes: Vec<SocketAddr>) -> Load {
        let shared = Arc::new(Shared {
            nodes: Mutex::new(nodes),
            ledger: Mutex::default(),
            acknowledged: AtomicU64::new(0),
            enough: AtomicBool::new(false),
            done: AtomicBool::new(false),
        });
        let spawn = |work: fn(&Shared, u64), number| {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || work(&shared, number))
        };
        let publishers = (0..PUBLISHERS).map(|number| spawn(Shared::publish, number)).collect();
        let consumers =
            (0..CONSUMERS).map(|number| spawn(|shared, _| shared.consume(), number)).collect();
        let _end = End(Arc::clone(&shared));
        Load { shared, publishers, consumers, _end }
    }

    /// Updates the addresses of the nodes.
    pub(crate) fn nodes(&self, nodes: Vec<SocketAddr>) {
        *self.shared.nodes.lock().expect("no panic") = nodes;
    }

    /// Returns the number of acknowledged publishes.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Acquire)
    }

    /// Waits until `more` further publishes are acknowledged.
    pub(crate) fn wait_for_acks(&self, more: u64) {
        let until = self.acknowledged() + more;
        until_count("so many publishes are acknowledged", until, || self.acknowledged());
    }

    /// Stops the publishers, lets the consumers drain the queue, and asserts the guarantees.
    /// Returns the longest gap between two acknowledgements.
    pub(crate) fn check(self) -> Duration {
        self.shared.enough.store(true, Ordering::Release);
        for publisher in self.publishers {
            publisher.join().expect("no panic");
        }
        let mut wait = Wait::default();
        loop {
            let ledger = self.shared.ledger();
            let missing: Vec<Message> =
                ledger.acknowledged.difference(&ledger.delivered).copied().collect();
            drop(ledger);
            if missing.is_empty() {
                break;
            }
            if !wait.keep_waiting(missing.len() as u64) {
                timed_out(&format!(
                    "everything that was acknowledged is delivered; this is not: {missing:?}"
                ));
            }
        }

        self.shared.done.store(true, Ordering::Release);
        for consumer in self.consumers {
            consumer.join().expect("no panic");
        }
        let ledger = self.shared.ledger();
        assert!(ledger.violations.is_empty(), "{:#?}", ledger.violations);
        ledger.gap
    }
}
