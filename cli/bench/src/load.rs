//! Load parameters of a scenario: payload size, window, connections and stop condition.

use std::time::{Duration, Instant};

use qwerq::{Message, NewSchema};
use tokio::task::{spawn_blocking, yield_now};

use crate::dedup::Extra;
use crate::target::Target;
use qwerq::Client;
use qwerq_cli_support::broker::contract::JsonContract;
use qwerq_cli_support::failure::Failure;

/// Load parameters from the `bench` flags.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub(crate) payload_bytes: usize,
    /// Publishes in flight, per connection.
    pub(crate) window: usize,
    pub(crate) connections: usize,
    pub(crate) queues: usize,
    pub(crate) groups: usize,
    /// Number of distinct ordering keys. With 0, messages have no key.
    pub(crate) keys: usize,
    /// Messages per second across all connections; `None` is unlimited.
    pub(crate) rate: Option<f64>,
    pub(crate) until: Until,
    /// Whether the queues keep a record of each finished message.
    pub(crate) keeps_records: bool,
    pub(crate) extra: Option<Extra>,
}

/// When a run ends.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Until {
    Elapsed(Duration),
    Messages(u64),
}

/// The benchmark's contract: six fields of common types.
const PROTO: &str = r#"syntax = "proto3";

package qwerq.bench;

message Order {
  string id = 1;
  string customer = 2;
  uint64 quantity = 3;
  double price = 4;
  fixed64 created_at = 5;
  string note = 6;
}
"#;

/// The same contract with five standard value rules, which every sample satisfies.
const PROTO_WITH_RULES: &str = r#"syntax = "proto3";

package qwerq.bench;

import "buf/validate/validate.proto";

message Order {
  string id = 1 [(buf.validate.field).string.max_len = 36];
  string customer = 2 [(buf.validate.field).string.pattern = "^(c-[0-9]+)?$"];
  uint64 quantity = 3 [(buf.validate.field).uint64.gt = 0];
  double price = 4 [(buf.validate.field).double.gte = 0];
  fixed64 created_at = 5;
  string note = 6 [(buf.validate.field).string.max_len = 16777216];
}
"#;

const MESSAGE_TYPE: &str = "qwerq.bench.Order";

/// The contract and a valid payload for it. Scenarios without a contract send the same bytes.
#[derive(Debug, Clone)]
pub(crate) struct Sample {
    descriptor_set: Vec<u8>,
    payload: bytes::Bytes,
    /// The `rules` option of the queues, or `None` for the broker's default.
    rules: Option<&'static str>,
}

impl Sample {
    /// Builds a payload of `bytes` bytes, or of a nearby size if no order encodes to exactly that.
    pub(crate) fn new(bytes: usize) -> Result<Sample, Failure> {
        let compiled = compile(PROTO)?;
        let contract =
            JsonContract::new(&compiled, MESSAGE_TYPE).map_err(|why| cannot_compile(&why))?;
        let encode = |order: &str| contract.encode(order).map_err(|why| cannot_compile(&why));
        let order = match encode(&order(0))?.len() <= bytes {
            true => order,
            false => small_order,
        };
        let mut note = bytes;
        loop {
            let payload = encode(&order(note))?;
            if payload.len() <= bytes || note == 0 {
                return Ok(Sample {
                    descriptor_set: compiled,
                    payload: payload.into(),
                    rules: None,
                });
            }
            note -= (payload.len() - bytes).min(note);
        }
    }

    /// The same payload for queues that enforce five value rules.
    pub(crate) fn with_rules(&self) -> Result<Sample, Failure> {
        Ok(Sample {
            descriptor_set: compile(PROTO_WITH_RULES)?,
            payload: self.payload.clone(),
            rules: Some("enforce"),
        })
    }

    pub(crate) fn message(&self) -> Message {
        Message::new(self.payload.clone())
    }

    /// Registers the contract for `queue`.
    pub(crate) async fn register(&self, client: &Client, queue: &str) -> Result<(), Failure> {
        let schema = NewSchema {
            queue: queue.to_owned(),
            descriptor_set: self.descriptor_set.clone().into(),
            message_type: MESSAGE_TYPE.to_owned(),
            // The responder echoes the request.
            reply_type: Some(MESSAGE_TYPE.to_owned()),
            ..NewSchema::default()
        };
        client.register_schema_with_rules(schema, self.rules, false).await?;
        Ok(())
    }
}

fn order(note: usize) -> String {
    let note = "x".repeat(note);
    format!(
        r#"{{"id":"o-0000000001","customer":"c-4711","quantity":"2","price":9.99,"createdAt":"1796125683","note":"{note}"}}"#
    )
}

/// Returns a minimal order, for payload sizes that cannot fit all fields.
fn small_order(note: usize) -> String {
    let note = "x".repeat(note);
    format!(r#"{{"quantity":"1","note":"{note}"}}"#)
}

/// Compiles the text of a .proto file to a descriptor set.
pub(crate) fn compile(text: &str) -> Result<Vec<u8>, Failure> {
    let directory = tempfile::tempdir().map_err(|error| cannot_compile(&error))?;
    let path = directory.path().join("bench.proto");
    std::fs::write(&path, text).map_err(|error| cannot_compile(&error))?;
    let compiled =
        qwerq_codegen::compile::compile(&path, &[]).map_err(|error| cannot_compile(&error))?;
    Ok(compiled.descriptor_set)
}

fn cannot_compile(why: &dyn std::fmt::Display) -> Failure {
    Failure::failed(format!("cannot make the bench's contract: {why}"))
}

impl Load {
    /// The names of the queues of a scenario.
    pub(crate) fn queue_names(&self) -> Vec<String> {
        (0..self.queues).map(|i| format!("qwerq-bench-{i}")).collect()
    }

    /// Creates empty queues, and registers the sample's contract if `contract` is set.
    pub(crate) async fn prepare(
        &self,
        target: &Target,
        sample: &Sample,
        contract: bool,
    ) -> Result<(), Failure> {
        let client = target.connect(1).await?;
        for queue in self.queue_names() {
            target.fresh_queue(&client, &queue).await?;
            if self.keeps_records {
                client.update_queue(&queue, crate::records::options()).await?;
            }
            if contract {
                sample.register(&client, &queue).await?;
            }
        }
        Ok(client.close().await?)
    }

    /// Deletes the queues that `prepare` created.
    pub(crate) async fn clean_up(&self, target: &Target) -> Result<(), Failure> {
        let client = target.connect(1).await?;
        for queue in self.queue_names() {
            target.drop_queue(&client, &queue).await?;
        }
        Ok(client.close().await?)
    }

    /// The n-th message of a connection.
    pub(crate) fn message(&self, sample: &Sample, n: u64) -> Message {
        let message = match self.extra {
            Some(extra) => extra.add_to(sample.message()),
            None => sample.message(),
        };
        match u64::try_from(self.keys) {
            Ok(keys) if keys > 0 => message.ordering_key(format!("key-{}", n % keys)),
            _ => message,
        }
    }

    /// Returns the send schedule for one connection of this load, starting now.
    pub(crate) fn pace(&self) -> Pace {
        let connections = self.connections as f64;
        let interval = self.rate.map(|rate| Duration::from_secs_f64(connections / rate));
        let messages = match self.until {
            Until::Messages(n) => Some(n.div_ceil(u64::try_from(self.connections).unwrap_or(1))),
            Until::Elapsed(_) => None,
        };
        let time = match self.until {
            Until::Elapsed(time) => Some(time),
            Until::Messages(_) => None,
        };
        Pace { started: Instant::now(), interval, messages, time, sent: 0 }
    }
}

/// A connection's send schedule: when its next messages are due, and when the run ends.
pub(crate) struct Pace {
    started: Instant,
    interval: Option<Duration>,
    messages: Option<u64>,
    time: Option<Duration>,
    pub(crate) sent: u64,
}

impl Pace {
    /// Waits until at least one message is due, and counts up to `max` as sent. Returns their
    /// number, or 0 once the run is over.
    pub(crate) async fn due(&mut self, max: u64) -> u64 {
        loop {
            if let Some(count) = self.take_due(max) {
                return count;
            }
            // Sleep on a thread, because tokio's timers have only millisecond resolution.
            let time = self.sleep_time();
            if time.is_zero() {
                yield_now().await;
            } else {
                spawn_blocking(move || std::thread::sleep(time))
                    .await
                    .expect("a sleep does not panic");
            }
        }
    }

    /// The blocking version of [`Pace::due`].
    pub(crate) fn due_blocking(&mut self, max: u64) -> u64 {
        loop {
            if let Some(count) = self.take_due(max) {
                return count;
            }
            std::thread::sleep(self.sleep_time());
        }
    }

    /// Returns `None` if the next message is not due yet.
    fn take_due(&mut self, max: u64) -> Option<u64> {
        let elapsed = self.started.elapsed();
        if self.time.is_some_and(|time| elapsed >= time) {
            return Some(0);
        }
        let left = self.messages.map_or(u64::MAX, |messages| messages - self.sent);
        let due = match self.interval {
            None => u64::MAX,
            Some(interval) => {
                let so_far = elapsed.as_nanos() / interval.as_nanos().max(1) + 1;
                u64::try_from(so_far).unwrap_or(u64::MAX) - self.sent
            }
        };
        let count = due.min(left).min(max);
        self.sent += count;
        (due > 0 || left == 0).then_some(count)
    }

    /// Returns how long to sleep before the next message. Spinning for the whole wait would exhaust
    /// the CPU quota of a container or virtual machine, and the benchmark would then measure the
    /// throttling.
    fn sleep_time(&self) -> Duration {
        /// How long a sleep may overshoot. If messages are far apart, the benchmark spins for this
        /// last part of the wait.
        const SLEEP_OVERSHOOT: Duration = Duration::from_micros(200);
        let spin = if self.interval.is_some_and(|interval| interval >= SLEEP_OVERSHOOT * 5) {
            SLEEP_OVERSHOOT
        } else {
            Duration::ZERO
        };
        self.due_at(self.sent).saturating_duration_since(Instant::now() + spin)
    }

    /// Returns the time between two messages, or `None` if there is no rate.
    pub(crate) fn interval(&self) -> Option<Duration> {
        self.interval
    }

    /// Returns when the n-th message was due, or the current time if there is no rate.
    pub(crate) fn due_at(&self, n: u64) -> Instant {
        match self.interval {
            Some(interval) => self.started + interval.mul_f64(n as f64),
            None => Instant::now(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_payload_has_the_size_that_was_asked_for() {
        for bytes in [16, 40, 128, 200, 256, 1_024, 65_536] {
            let sample = Sample::new(bytes).expect("a sample");
            assert!((bytes - 1..=bytes).contains(&sample.payload.len()), "{bytes}");
        }
        assert_eq!(Sample::new(1).expect("the smallest order").payload.len(), 2);
    }

    #[tokio::test]
    async fn a_run_ends_after_its_share_of_the_messages() {
        let load = Load {
            payload_bytes: 1,
            window: 1,
            connections: 2,
            queues: 1,
            groups: 1,
            keys: 0,
            rate: None,
            until: Until::Messages(101),
            keeps_records: false,
            extra: None,
        };
        let mut pace = load.pace();
        assert_eq!((pace.due(50).await, pace.due(50).await), (50, 1));
        assert_eq!(pace.due(50).await, 0);
    }

    #[tokio::test]
    async fn a_rate_makes_messages_due_one_after_the_other() {
        let load = Load {
            payload_bytes: 1,
            window: 1,
            connections: 1,
            queues: 1,
            groups: 1,
            keys: 0,
            rate: Some(1e6),
            until: Until::Messages(20),
            keeps_records: false,
            extra: None,
        };
        let mut pace = load.pace();
        let mut total = 0;
        loop {
            match pace.due(5).await {
                0 => break,
                n => total += n,
            }
        }
        assert_eq!(total, 20);
        assert_eq!(pace.due_at(10) - pace.due_at(0), Duration::from_micros(10));
    }
}
