//! A client that creates, fills, purges and deletes queues with pipelined requests.
//!
//! The broker must apply the requests in order. After a crash, the queues must match the state
//! after some request, no earlier than the last answered one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use prost::Message;
use qwerq_proto::wire::start_at::At;
use qwerq_proto::{Opcode, wire};

use super::payload::{number, payload};
use crate::support::raw::Raw;
use crate::support::rng::Rng;

/// The maximum number of requests in flight.
const UNANSWERED: usize = 32;
/// The maximum number of queues at a time.
const QUEUES: usize = 12;
const MESSAGES_PER_PUBLISH: usize = 8;

/// The contents of a queue. A missing queue counts as empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Queue {
    /// Numbers of the messages, in order.
    pub(crate) messages: Vec<u64>,
    pub(crate) groups: BTreeSet<String>,
}

/// Queues by name.
pub(crate) type Contents = BTreeMap<String, Queue>;

#[derive(Clone, Debug)]
enum Step {
    Publish { queue: String, first: u64, count: u64 },
    NewGroup { queue: String, group: String },
    EndGroup { queue: String, group: String },
    Purge { queue: String },
    Delete { queue: String },
}

impl Step {
    fn queue(&self) -> &String {
        match self {
            Step::Publish { queue, .. }
            | Step::NewGroup { queue, .. }
            | Step::EndGroup { queue, .. }
            | Step::Purge { queue }
            | Step::Delete { queue } => queue,
        }
    }

    fn apply(&self, contents: &mut Contents) {
        match self {
            Step::Publish { queue, first, count } => {
                contents.entry(queue.clone()).or_default().messages.extend(*first..first + count);
            }
            Step::NewGroup { queue, group } => {
                contents.entry(queue.clone()).or_default().groups.insert(group.clone());
            }
            Step::EndGroup { queue, group } => {
                contents.entry(queue.clone()).or_default().groups.remove(group);
            }
            Step::Purge { queue } => contents.entry(queue.clone()).or_default().messages.clear(),
            Step::Delete { queue } => {
                contents.remove(queue);
            }
        }
    }

    /// Sends the request without a request id, so that its reply stays in order.
    fn send(&self, raw: &mut Raw, client: u64) -> bool {
        let named = |name: &str| wire::QueueName { name: name.to_owned() };
        match self {
            Step::Publish { queue, first, count } => {
                let item = |number| wire::PublishItem {
                    payload: payload(client, number),
                    ..wire::PublishItem::default()
                };
                let items = (*first..first + count).map(item).collect();
                raw.try_send(
                    Opcode::Publish,
                    None,
                    &wire::Publish { queue: queue.clone(), items, ..wire::Publish::default() },
                )
            }
            Step::NewGroup { queue, group } => {
                let start_at = Some(wire::StartAt { at: Some(At::Beginning(true)) });
                raw.try_send(
                    Opcode::GroupCreate,
                    None,
                    &wire::GroupRequest { queue: queue.clone(), group: group.clone(), start_at },
                )
            }
            Step::EndGroup { queue, group } => {
                let request = wire::GroupRequest {
                    queue: queue.clone(),
                    group: group.clone(),
                    ..wire::GroupRequest::default()
                };
                raw.try_send(Opcode::GroupDelete, None, &request)
            }
            Step::Purge { queue } => raw.try_send(Opcode::QueuePurge, None, &named(queue)),
            Step::Delete { queue } => raw.try_send(Opcode::QueueDelete, None, &named(queue)),
        }
    }
}

/// The client.
pub(crate) struct History {
    client: u64,
    rng: Rng,
    next_message: u64,
    next_queue: u64,
    /// The expected contents after the last answered request.
    known: Contents,
    /// The expected contents after the last sent request.
    latest: Contents,
    /// Sent and not answered.
    unanswered: VecDeque<Step>,
}

impl History {
    pub(crate) fn new(client: u64, seed: u64) -> History {
        History {
            client,
            rng: Rng::new(seed),
            next_message: 0,
            next_queue: 0,
            known: Contents::new(),
            latest: Contents::new(),
            unanswered: VecDeque::new(),
        }
    }

    /// Returns the contents after the last answered request.
    pub(crate) fn contents(&self) -> &Contents {
        &self.known
    }

    fn next_step(&mut self) -> Step {
        let names: Vec<_> = self.latest.keys().cloned().collect();
        let is_new = names.is_empty() || names.len() < QUEUES && self.rng.percent(10);
        let queue = if is_new {
            self.next_queue += 1;
            format!("history-{}-{}", self.client, self.next_queue)
        } else {
            names[self.rng.below(names.len())].clone()
        };
        let chance = self.rng.below(100);
        match chance {
            _ if is_new => self.publish(queue),
            0..4 => Step::Purge { queue },
            4..7 => Step::Delete { queue },
            7..10 => {
                let group = format!("group-{}", self.rng.below(3));
                let is_there = self.latest[&queue].groups.contains(&group);
                if is_there {
                    Step::EndGroup { queue, group }
                } else {
                    Step::NewGroup { queue, group }
                }
            }
            _ => self.publish(queue),
        }
    }

    fn publish(&mut self, queue: String) -> Step {
        let first = self.next_message;
        let count = 1 + self.rng.below(MESSAGES_PER_PUBLISH) as u64;
        self.next_message += count;
        Step::Publish { queue, first, count }
    }

    /// Sends requests until the broker is gone, or `enough` returns true.
    pub(crate) fn work(&mut self, raw: &mut Raw, answered: &AtomicU64, enough: impl Fn() -> bool) {
        loop {
            let is_enough = enough();
            if is_enough && self.unanswered.is_empty() {
                return;
            }
            while !is_enough && self.unanswered.len() < UNANSWERED {
                let step = self.next_step();
                let is_taken = step.send(raw, self.client);
                step.apply(&mut self.latest);
                self.unanswered.push_back(step);
                if !is_taken {
                    break;
                }
            }

            let Some(frame) = raw.next() else { return };
            if frame.opcode == Opcode::GoAway as u8 {
                continue;
            }
            let step = self.unanswered.pop_front().expect("an answer answers something");
            let answer = match step {
                Step::Publish { .. } => Opcode::PublishAck,
                Step::Purge { .. } => Opcode::QueuePurged,
                Step::NewGroup { .. } | Step::EndGroup { .. } | Step::Delete { .. } => Opcode::Done,
            };
            if frame.opcode != answer as u8 {
                panic!(
                    "{step:?} is answered by {:?}, {:?}",
                    Opcode::from_u8(frame.opcode),
                    wire::Error::decode(frame.payload)
                );
            }

            if let Ok(ack) = wire::PublishAck::decode(frame.payload)
                && answer == Opcode::PublishAck
            {
                assert!(
                    ack.results.iter().all(|result| result.error.is_none()),
                    "{:?}",
                    ack.results
                );
            }
            step.apply(&mut self.known);
            answered.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Checks after a crash that the queues match the state after some request, and continues from
    /// that state.
    pub(crate) fn check(&mut self, address: SocketAddr) {
        let names: BTreeSet<String> =
            self.known.keys().chain(self.unanswered.iter().map(Step::queue)).cloned().collect();
        let found = self.read(address, &names);
        let mut expected = self.known.clone();
        let mut steps = self.unanswered.drain(..);
        while !are_alike(&expected, &found) {
            let Some(step) = steps.next() else {
                drop(steps);
                panic!(
                    "client {}: the queues are not as they were after any request since the last \
                     answer.\nthen: {:?}\nnow: {found:?}",
                    self.client, self.known
                );
            };
            step.apply(&mut expected);
        }

        drop(steps);
        self.known = expected.clone();
        self.latest = expected;
    }

    /// Reads the contents of these queues from a broker.
    pub(crate) fn read(&self, address: SocketAddr, names: &BTreeSet<String>) -> Contents {
        let mut raw = Raw::hello(address);
        let mut contents = Contents::new();
        for name in names {
            raw.send(Opcode::QueueInfo, None, &wire::QueueName { name: name.clone() });
            let frame = raw.next().expect("the broker runs");
            if frame.opcode == Opcode::Error as u8 {
                continue;
            }

            let info = wire::QueueInfo::decode(frame.payload).expect("what a queue is");
            let messages = raw
                .stored(name)
                .iter()
                .map(|message| number(self.client, &message.payload))
                .collect();
            contents.insert(
                name.clone(),
                Queue {
                    messages,
                    groups: info.groups.into_iter().map(|group| group.name).collect(),
                },
            );
        }
        contents
    }
}

/// Compares contents, treating a missing queue as empty. The broker creates a queue in a separate
/// step, so a crash can leave it empty.
fn are_alike(one: &Contents, other: &Contents) -> bool {
    let empty = Queue::default();
    one.keys()
        .chain(other.keys())
        .all(|name| one.get(name).unwrap_or(&empty) == other.get(name).unwrap_or(&empty))
}
