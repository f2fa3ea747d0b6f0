//! Simulated clients. Publishers retry with an idempotency key until they are acknowledged.
//! Consumers handle, fail or abandon messages, and reconnect. Other clients query message counts.
//! All of them probe the nodes to find the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use prost::Message;
use qwerq_proto::wire::start_at::At;
use qwerq_proto::{Opcode, wire};

use super::connection::Connection;
use super::limits::{LEASE_MS, lane_and_priority};
use super::network::Net;
use super::runtime::{WORLD, dice, instant, sleep, up_to};
use super::shard::{number_of, payload_of};
use crate::session::Operation;
use crate::shard::{Command, PublishCommand};

const QUEUE: &str = "orders";
const GROUP: &str = "billing";

/// The time to live of every message. It is longer than a run, and shorter than the offsets of the
/// wall clocks. A message that expires is never settled, which fails the run.
const TTL_MS: u64 = 20 * 60_000;

/// Delayed messages have ordering keys from here on, one each, because they overtake nothing.
const DELAYED_KEYS: u64 = 1_000_000;

/// The state that the clients share with the world.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) net: Net,
    /// The number of publishers that have not finished.
    pub(super) publishing: Arc<AtomicU64>,
    /// Set when the faults have ended. Consumers then stop failing.
    pub(super) calm: Arc<AtomicBool>,
    pub(super) sessions: Arc<AtomicU64>,
}

impl Clients {
    fn random_node(&self) -> Option<u64> {
        let nodes = self.net.nodes();
        (!nodes.is_empty()).then(|| nodes[dice(|rng| rng.below(nodes.len()))])
    }

    /// Connects to a random running node.
    pub(super) async fn connect(&self) -> Connection {
        loop {
            if let Some(node) = self.random_node() {
                return Connection::new(
                    &self.net,
                    node,
                    self.sessions.fetch_add(1, Ordering::Relaxed),
                );
            }
            sleep(up_to(20, 200)).await;
        }
    }

    pub(super) fn misbehaves(&self, percent: usize) -> bool {
        !self.calm.load(Ordering::Relaxed) && dice(|rng| rng.percent(percent))
    }

    /// Publishes `count` messages in order, numbered from `first`. Each has one of this publisher's
    /// few ordering keys.
    pub(super) async fn publish(self, publisher: u64, first: u64, count: u64) {
        let mut connection = self.connect().await;
        for number in first..first + count {
            let key = publisher * 100 + dice(|rng| u64::try_from(rng.below(3)).expect("small")) + 1;
            self.net.ledger.registers(number, key);
            while !self.is_stored(&mut connection, number, key, None).await {
                sleep(up_to(5, 120)).await;
                connection = self.connect().await;
            }
            self.net.ledger.note(
                WORLD,
                format!("publisher {publisher} hears that message {number} is stored"),
            );
            self.net.ledger.acknowledges(number);
            // Some pauses are so long that a partitioned leader has no failed commit to reveal the
            // partition.
            sleep(if self.misbehaves(4) { up_to(1_000, 5_000) } else { up_to(0, 400) }).await;
        }
        self.publishing.fetch_sub(1, Ordering::Relaxed);
    }

    /// Publishes one message with a delay, and waits until it is acknowledged.
    pub(super) async fn publish_delayed(self, number: u64, delay: Duration) {
        let key = DELAYED_KEYS + number;
        self.net.ledger.registers(number, key);
        self.net.ledger.delays(number, delay);

        let delay_ms = Some(u64::try_from(delay.as_millis()).expect("it is short"));
        while !self.is_stored(&mut self.connect().await, number, key, delay_ms).await {
            sleep(up_to(5, 120)).await;
        }
        self.net.ledger.acknowledges(number);
        self.publishing.fetch_sub(1, Ordering::Relaxed);
    }

    /// Publishes a message, and returns whether it was acknowledged.
    async fn is_stored(
        &self,
        connection: &mut Connection,
        number: u64,
        key: u64,
        delay_ms: Option<u64>,
    ) -> bool {
        let (lane, priority) =
            if self.net.ledger.has_limits() { lane_and_priority(number) } else { ("", None) };
        let item = wire::PublishItem {
            lane: lane.to_owned(),
            priority,
            payload: payload_of(number, self.net.ledger.is_large()).into(),
            ordering_key: key.to_string(),
            idempotency_key: number.to_string(),
            delay_ms,
            ttl_ms: Some(TTL_MS),
            ..wire::PublishItem::default()
        };
        let publish = wire::Publish {
            queue: QUEUE.to_owned(),
            items: vec![item],
            ..wire::Publish::default()
        };
        let command =
            |requester| Command::Publish(PublishCommand::new(requester, publish, None, instant()));
        let Some(answer) = connection.ask(command).await else { return false };
        let answer = wire::PublishAck::decode(answer.payload).expect("a PUBLISH_ACK");
        if answer.results[0].duplicate {
            self.net.ledger.count(|covered| &mut covered.duplicates);
        }

        let error = answer.results[0].error.as_ref();
        if error.is_some_and(|error| error.name == "storage-full") {
            self.net.ledger.count(|covered| &mut covered.refused);
        }
        error.is_none()
    }

    /// Polls the queue's counts, which must never be stale, until the run ends. It stays with one
    /// node while that node answers.
    pub(super) async fn look(self) {
        let mut connection = self.connect().await;
        loop {
            sleep(up_to(20, 150)).await;
            // Before the first message there is no queue, which is an error.
            if connection
                .ask(|requester| {
                    Command::operation(
                        requester,
                        Operation::QueueInfo(wire::QueueName { name: QUEUE.to_owned() }),
                    )
                })
                .await
                .is_some()
            {
                self.net.ledger.count(|covered| &mut covered.looks);
            } else {
                connection = self.connect().await;
            }
        }
    }

    /// Consumes until the run ends.
    pub(super) async fn consume(self) {
        loop {
            let mut connection = self.connect().await;
            let consume = subscription();
            if connection
                .ask(|requester| Command::Consume(requester, Box::new(consume)))
                .await
                .is_some()
            {
                self.work(&mut connection).await;
            }
            drop(connection);
            sleep(up_to(5, 150)).await;
        }
    }

    /// Handles the deliveries on a connection until it closes or stays idle for two seconds.
    async fn work(&self, connection: &mut Connection) {
        while let Some(message) = connection.next(Duration::from_secs(2)).await {
            let number = number_of(&message.payload);
            sleep(up_to(0, 60)).await;
            if self.misbehaves(4) {
                // The consumer abandons the message, so its lease expires.
                continue;
            }

            self.net.ledger.limits(|limits| limits.releases(number));
            let settle = |confirm| wire::Settle {
                lease_ids: vec![message.lease_id.clone()],
                confirm,
                ..wire::Settle::default()
            };
            if self.misbehaves(4) {
                connection
                    .tell(|requester| Command::Settle(requester, Opcode::Nack, settle(false)));
                continue;
            }

            if self.misbehaves(2) {
                return;
            }
            self.net.ledger.asks_to_settle(number);
            let Some(answer) = connection
                .ask(|requester| Command::Settle(requester, Opcode::Ack, settle(true)))
                .await
            else {
                return;
            };

            // A message whose lease has expired is redelivered.
            if wire::Settled::decode(answer.payload).expect("a SETTLED").settled == 1 {
                self.net.ledger.settles(number, &message.lease_id);
            }
        }
    }
}

/// The request of an ordinary consumer.
pub(super) fn subscription() -> wire::Consume {
    wire::Consume {
        subscription: 1,
        queue: QUEUE.to_owned(),
        group: GROUP.to_owned(),
        prefetch: 4,
        concurrency: 4,
        visibility_timeout_ms: LEASE_MS,
        start_at: Some(wire::StartAt { at: Some(At::Beginning(true)) }),
        ..wire::Consume::default()
    }
}
