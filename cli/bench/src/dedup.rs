//! Measures what idempotency keys and delays cost: throughput, memory, startup time and writes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use qwerq::Message;

use crate::load::{Load, Until};
use crate::measurement::Measurements;
use crate::process::BrokerProcess;
use crate::scenario::Bench;
use crate::target::Target;
use crate::{pairs, publish, round_trip};
use qwerq_cli_support::failure::Failure;

const DAY_MS: u64 = 86_400_000;

/// The scenario `writes` adds one message per this many stored messages. That is the ratio for a
/// checkpoint every 10 s and a window of five minutes.
const STORED_PER_ADDED: u64 = 30;

/// The key or the delay that each message of a load has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extra {
    RisingKey,
    RandomKey,
    UniqueKey,
    SameDelay,
    RandomDelay,
}

impl Extra {
    pub(crate) fn add_to(self, message: Message) -> Message {
        // One counter serves all connections and runs, so no key repeats.
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let scattered = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);

        match self {
            Extra::RisingKey => message.idempotency_key(key(number)),
            Extra::RandomKey => message.idempotency_key(key(scattered)),
            Extra::UniqueKey => message.unique_key(key(scattered)),
            Extra::SameDelay => message.delay(Duration::from_millis(DAY_MS)),
            Extra::RandomDelay => message.delay(Duration::from_millis(DAY_MS + scattered % DAY_MS)),
        }
    }
}

/// Returns a key that is as long as a UUID and sorts like `number`.
fn key(number: u64) -> String {
    format!("{number:016x}-0000-0000-000000000")
}

impl Bench {
    /// The scenario `dedup`. With `--rate` it only sustains round trips with random keys.
    pub(crate) async fn dedup(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        if self.load.rate.is_some() {
            let broker = BrokerProcess::start(&self.launch)?;
            let load = Load { extra: Some(Extra::RandomKey), ..self.load.clone() };
            let run = round_trip::run(&Target::of(&broker), &load, &self.sample, true).await?;
            measurements.add("dedup.sustained.per_s", run.per_second(), "msg/s");
            return Ok(());
        }

        self.peak_with(Extra::RandomKey, "dedup.publish", measurements).await?;
        self.peak_with(Extra::UniqueKey, "dedup.unique.publish", measurements).await?;
        let (plain_bytes, plain_ms) = self.restart_after(None).await?;
        let (bytes, ms) = self.restart_after(Some(Extra::RandomKey)).await?;
        measurements.add("dedup.keys", self.queued_messages() as f64, "");
        measurements.add("dedup.more_anonymous_bytes", bytes - plain_bytes, "B");
        measurements.add("dedup.plain.ready_after_kill_ms", plain_ms, "ms");
        measurements.add("dedup.ready_after_kill_ms", ms, "ms");
        Ok(())
    }

    /// The scenario `writes`.
    pub(crate) async fn writes(&self, measurements: &mut Measurements) -> Result<(), Failure> {
        for (name, ordered, random) in [
            ("keys", Extra::RisingKey, Extra::RandomKey),
            ("delays", Extra::SameDelay, Extra::RandomDelay),
        ] {
            let ordered = self.bytes_per_message(ordered).await?;
            let random = self.bytes_per_message(random).await?;
            measurements.add(format!("writes.{name}.ordered_bytes"), ordered, "B");
            measurements.add(format!("writes.{name}.random_over_ordered"), random / ordered, "x");
        }
        Ok(())
    }

    /// Returns a load that publishes `messages` to one queue as fast as possible.
    pub(crate) fn backlog(&self, messages: u64, extra: Option<Extra>) -> Load {
        let until = Until::Messages(messages);
        Load { queues: 1, connections: 1, rate: None, until, extra, ..self.load.clone() }
    }

    /// Publishes a load to its existing queue, and waits for a checkpoint.
    pub(crate) async fn store(&self, target: &Target, load: &Load) -> Result<(), Failure> {
        let client = target.connect(load.window).await?;
        publish::publish(std::slice::from_ref(&client), load, &self.sample).await?;
        client.close().await?;
        target.checkpoint().await
    }

    async fn peak_with(
        &self,
        keys: Extra,
        name: &str,
        measurements: &mut Measurements,
    ) -> Result<(), Failure> {
        let broker = self.broker_of(&self.launch).await?;
        let contract = self.contracts.contains(&true);
        for pair in 0..pairs::PAIRS {
            let mut rates = [0.0; 2];
            for extra in pairs::order(pair, [None, Some(keys)]) {
                let load = Load { extra, ..pairs::short(&self.load) };
                let run = publish::run(&broker.target, &load, &self.sample, contract).await?;
                rates[usize::from(extra.is_some())] = run.per_second();
            }
            measurements.add(format!("{name}.per_s"), rates[1], "msg/s");
            measurements.add(format!("{name}_over_plain"), rates[1] / rates[0], "x");
        }
        Ok(())
    }

    /// Stores a backlog and restarts. Returns the allocated bytes and the startup time in ms.
    async fn restart_after(&self, extra: Option<Extra>) -> Result<(f64, f64), Failure> {
        let mut broker = BrokerProcess::start(&self.launch)?;
        let load = self.backlog(self.queued_messages(), extra);
        load.prepare(&Target::of(&broker), &self.sample, false).await?;
        self.store(&Target::of(&broker), &load).await?;

        let ready = broker.crash_and_restart()?;
        Ok((broker.memory_bytes("RssAnon")? as f64, ready.as_secs_f64() * 1e3))
    }

    /// Returns the bytes written per additional message, including its checkpoint, when a backlog
    /// is already stored.
    async fn bytes_per_message(&self, extra: Extra) -> Result<f64, Failure> {
        let broker = BrokerProcess::start(&self.launch)?;
        let target = Target::of(&broker);
        let stored = self.queued_messages() / 2;
        let backlog = self.backlog(stored, Some(extra));
        backlog.prepare(&target, &self.sample, false).await?;
        self.store(&target, &backlog).await?;

        // The median leaves out a round in which the journal preallocates a segment.
        let added = (stored / STORED_PER_ADDED).max(1);
        let mut rounds = Vec::new();
        for _ in 0..3 {
            let before = broker.written_bytes()?;
            self.store(&target, &self.backlog(added, Some(extra))).await?;
            rounds.push((broker.written_bytes()? - before) as f64 / added as f64);
        }
        Ok(pairs::median(rounds))
    }
}
