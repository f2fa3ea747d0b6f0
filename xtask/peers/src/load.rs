//! The loads. They are the same for every broker, and each ends with a check of the broker's own
//! count.

use std::hash::{BuildHasher, RandomState};
use std::io::{Seek, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use prost::Message;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinSet, spawn_blocking};

use crate::brokers::{Broker, Receipt};

pub const WARM_UP: Duration = Duration::from_millis(500);

/// The minimum duration of a latency load. In a shorter one, a single pause decides the p99.
pub const LATENCY_DURATION_MIN: Duration = Duration::from_secs(10);

/// How long a new server runs before it is measured, so that the work of its start does not count
/// as latency.
pub const SETTLING: Duration = Duration::from_secs(30);

/// The name of the row with [`Round::disk`].
pub const DISK: &str = "the disk alone at 20,000 a second";

/// How long each number of batches is tried.
const TRIAL: Duration = Duration::from_millis(200);

/// A load that takes so much longer than it sends hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Load {
    pub name: &'static str,
    kind: Kind,
    /// Publishes in flight.
    window: u32,
    payload_bytes: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Publish,
    /// Each message has a random idempotency key.
    Deduplicated,
    /// Another connection consumes and acknowledges meanwhile.
    RoundTrip,
    /// Publishes so many messages a second, and measures the time to their acknowledgement.
    Latency(u32),
    /// The same with a consumer, and the time to their delivery.
    Delivery(u32),
}

impl Kind {
    fn rate(self) -> Option<u32> {
        match self {
            Kind::Latency(rate) | Kind::Delivery(rate) => Some(rate),
            Kind::Publish | Kind::Deduplicated | Kind::RoundTrip => None,
        }
    }

    fn has_consumer(self) -> bool {
        matches!(self, Kind::RoundTrip | Kind::Delivery(_))
    }
}

/// The loads in the order of the report: first all throughputs, then all latencies.
pub const LOADS: [Load; 10] = [
    Load { name: "publish, 1 in flight", kind: Kind::Publish, window: 1, payload_bytes: 256 },
    Load { name: "publish, 256 in flight", kind: Kind::Publish, window: 256, payload_bytes: 256 },
    Load {
        name: "publish, 1,024 in flight",
        kind: Kind::Publish,
        window: 1_024,
        payload_bytes: 256,
    },
    Load {
        name: "publish, 8,192 in flight",
        kind: Kind::Publish,
        window: 8_192,
        payload_bytes: 256,
    },
    Load {
        name: "publish, deliver, acknowledge",
        kind: Kind::RoundTrip,
        window: 1_024,
        payload_bytes: 256,
    },
    Load { name: "publish of 4 KiB", kind: Kind::Publish, window: 1_024, payload_bytes: 4_096 },
    Load {
        name: "publish, deduplicated",
        kind: Kind::Deduplicated,
        window: 1_024,
        payload_bytes: 256,
    },
    Load {
        name: "p50 / p99 at 20,000 a second",
        kind: Kind::Latency(20_000),
        window: 1_024,
        payload_bytes: 256,
    },
    Load {
        name: "to delivery at 1,000 a second",
        kind: Kind::Delivery(1_000),
        window: 1_024,
        payload_bytes: 256,
    },
    Load {
        name: "to delivery at 20,000 a second",
        kind: Kind::Delivery(20_000),
        window: 1_024,
        payload_bytes: 256,
    },
];

#[derive(Clone, Copy)]
pub enum Figure {
    PerSecond(f64),
    /// Milliseconds from due to acknowledged or delivered. Infinite if the broker did not keep up
    /// with the rate.
    Latency {
        p50: f64,
        p99: f64,
    },
    /// The load is not implemented for this broker.
    NotMeasured,
}

/// What one start of a server has measured.
pub struct Round {
    /// A figure for each of [`LOADS`].
    pub figures: Vec<Figure>,
    /// The latency of the disk without the broker, just before the latency loads.
    pub disk: Figure,
}

/// The payload. Its contract is in `brokers/qwer_q.rs`.
#[derive(Message)]
struct Order {
    #[prost(string, tag = 1)]
    id: String,
    #[prost(string, tag = 2)]
    customer: String,
    #[prost(uint64, tag = 3)]
    quantity: u64,
    #[prost(double, tag = 4)]
    price: f64,
    #[prost(fixed64, tag = 5)]
    created_at: u64,
    #[prost(string, tag = 6)]
    note: String,
}

/// A batch: the numbers of its messages, and how long after the start it was acknowledged or
/// delivered.
type Acknowledged = (Range<u32>, Duration);

/// Warms up the broker that has just started on `port`, and then measures the disk of `folder` and
/// each of [`LOADS`].
///
/// `plan` has the number of batches in flight that suits this broker, for each load. The first
/// round fills it.
pub async fn run_all<B: Broker>(
    port: u16,
    folder: &Path,
    duration: Duration,
    plan: &mut Vec<u32>,
) -> Result<Round> {
    let settled = tokio::time::Instant::now() + SETTLING;
    LOADS[2].run_in_time::<B>(port, 4, WARM_UP).await.context("warming up")?;
    tokio::time::sleep_until(settled).await;
    let disk = disk_latency(folder, duration.max(LATENCY_DURATION_MIN)).await.context(DISK)?;
    eprintln!("  {DISK:<33} {disk:>16}");

    let mut figures = Vec::new();
    // The latencies come first: a broker may still be freeing the files of a large backlog when the
    // next load begins.
    let (rates, latencies) =
        LOADS.split_at(LOADS.partition_point(|load| load.kind.rate().is_none()));
    for (index, load) in latencies.iter().chain(rates).enumerate() {
        if plan.len() == index {
            plan.push(load.best_batches::<B>(port).await.context(load.name)?);
        }
        let duration = match load.kind.rate() {
            Some(_) => duration.max(LATENCY_DURATION_MIN),
            None => duration,
        };
        let (figure, busy) =
            load.run_in_time::<B>(port, plan[index], duration).await.context(load.name)?;
        eprintln!(
            "  {:<33} {figure:>16}   batches in flight: {:<4} client's core: {:.0}% busy",
            load.name,
            plan[index],
            busy * 100.0
        );
        figures.push(figure);
    }
    figures.rotate_left(latencies.len());
    Ok(Round { figures, disk })
}

/// Measures the latency that the disk of `folder` alone would give a broker: the time until a record
/// of 256 B is synced, at 20,000 records a second.
///
/// Records that arrive during a sync share the next one. The file is filled with zeros first, because
/// syncing a growing file also writes its metadata, which takes longer.
async fn disk_latency(folder: &Path, duration: Duration) -> Result<Figure> {
    const RATE: u32 = 20_000;
    let mut file = tempfile::tempfile_in(folder)?;
    for _ in 0..=duration.as_secs() {
        file.write_all(&vec![0; 256 * RATE as usize])?;
    }
    file.rewind()?;
    rustix::fs::sync();

    let (started, mut synced, mut written) = (Instant::now(), Vec::new(), 0);
    while started.elapsed() < duration {
        let count = wait_until_due(started, RATE, written).await?;
        file.write_all(&vec![1; 256 * count as usize])?;
        file.sync_data()?;
        synced.push((written..written + count, started.elapsed()));
        written += count;
    }
    Ok(latency(&synced, RATE, duration))
}

impl Load {
    /// Returns a load that publishes with `window` messages of 256 B in flight.
    pub fn publishing(window: u32) -> Load {
        Load { name: "publish", kind: Kind::Publish, window, payload_bytes: 256 }
    }

    /// Returns the messages a second with the batch size that suits the broker best.
    pub async fn best_rate<B: Broker>(&self, port: u16, duration: Duration) -> Result<f64> {
        let batches = self.best_batches::<B>(port).await?;
        Ok(self.run_in_time::<B>(port, batches, duration).await?.0.values()[0])
    }

    /// Few large batches need few syncs, and many small ones keep client and server busy together.
    /// Which is better depends on the broker and on the disk, so each broker gets what it does best
    /// with.
    async fn best_batches<B: Broker>(&self, port: u16) -> Result<u32> {
        let candidates: &[u32] = match self.kind {
            _ if self.window == 1 => return Ok(1),
            Kind::Latency(_) | Kind::Delivery(_) => &[1, 2, 8, 64],
            // A broker whose batches are limited needs more of them to fill the window.
            Kind::Publish if self.window > 1_024 => &[1, 2, 4, 8, 16, 32],
            Kind::Publish | Kind::Deduplicated | Kind::RoundTrip => &[1, 2, 4, 8],
        };
        let mut best = (1, f64::INFINITY);
        for &batches in candidates {
            let cost = match self.run_in_time::<B>(port, batches, TRIAL).await?.0 {
                Figure::PerSecond(rate) => 1.0 / rate,
                Figure::Latency { p50, .. } => p50,
                Figure::NotMeasured => break,
            };
            if cost < best.1 {
                best = (batches, cost);
            }
        }
        Ok(best.0)
    }

    async fn run_in_time<B: Broker>(
        &self,
        port: u16,
        batches: u32,
        duration: Duration,
    ) -> Result<(Figure, f64)> {
        if self.kind == Kind::Deduplicated && !B::DEDUPLICATES {
            return Ok((Figure::NotMeasured, 0.0));
        }

        // What an earlier load has written must not slow this one.
        rustix::fs::sync();
        tokio::time::timeout(duration + TIMEOUT, self.run::<B>(port, batches, duration))
            .await
            .context("the broker does not answer")?
    }

    /// The figure, and the part of the time in which the client worked.
    async fn run<B: Broker>(
        &self,
        port: u16,
        batches: u32,
        duration: Duration,
    ) -> Result<(Figure, f64)> {
        let (publisher, consumer) = (B::connect(port).await?, B::connect(port).await?);
        publisher.create_queue().await?;
        let (started, worked) = (Instant::now(), processor_seconds());
        let acknowledged = if self.kind.has_consumer() {
            self.round_trip(&publisher, &consumer, batches, duration).await?
        } else {
            self.publish(&publisher, batches, started, duration).await?
        };
        let (seconds, messages) = (started.elapsed().as_secs_f64(), count(&acknowledged));
        let busy = (processor_seconds() - worked) / seconds;
        consumer.close().await?;
        expect_backlog(&publisher, if self.kind.has_consumer() { 0 } else { messages }).await?;
        if self.kind == Kind::Deduplicated {
            self.expect_deduplication(&publisher, messages).await?;
        }
        publisher.delete_queue().await?;
        publisher.close().await?;
        Ok((
            self.kind.rate().map_or(Figure::PerSecond(messages as f64 / seconds), |rate| {
                latency(&acknowledged, rate, duration)
            }),
            busy,
        ))
    }

    /// Checks that a repeated key adds only one message to the backlog.
    async fn expect_deduplication(&self, broker: &impl Broker, backlog: usize) -> Result<()> {
        let key = random_keys(1);
        for _ in 0..2 {
            broker.publish_keyed(&self.payload(), key.clone()).await?.await?;
        }
        expect_backlog(broker, backlog + 1).await
    }

    /// Sends for `duration` with at most `batches` in flight, and waits until all is acknowledged.
    async fn publish<B: Broker>(
        &self,
        broker: &B,
        batches: u32,
        started: Instant,
        duration: Duration,
    ) -> Result<Vec<Acknowledged>> {
        let payload = self.payload();
        let (window, places) = (
            Arc::new(Semaphore::new(self.window as usize)),
            Arc::new(Semaphore::new(batches as usize)),
        );
        let (mut receipts, mut acknowledged) = (JoinSet::new(), Vec::new());
        let mut sent = 0;
        while started.elapsed() < duration {
            let place = places.clone().acquire_owned().await?;
            let wanted = match self.kind.rate() {
                Some(rate) => wait_until_due(started, rate, sent).await?,
                None => self.window / batches,
            };
            let count = wanted.min(self.window).min(B::BATCH_MAX);
            let room = window.clone().acquire_many_owned(count).await?;
            let receipt = if self.kind == Kind::Deduplicated {
                broker.publish_keyed(&payload, random_keys(count)).await?
            } else {
                broker.publish(&payload, count).await?
            };
            receipts.spawn(async move {
                receipt.await?;
                drop((place, room));
                anyhow::Ok((sent..sent + count, started.elapsed()))
            });
            sent += count;
            while let Some(batch) = receipts.try_join_next() {
                acknowledged.push(batch??);
            }
        }
        while let Some(batch) = receipts.join_next().await {
            acknowledged.push(batch??);
        }
        Ok(acknowledged)
    }

    /// Publishes while `consumer` consumes, and waits until it has settled each message. Returns
    /// the batches as they were delivered.
    async fn round_trip<B: Broker>(
        &self,
        publisher: &B,
        consumer: &B,
        batches: u32,
        duration: Duration,
    ) -> Result<Vec<Acknowledged>> {
        let (sender, mut confirmations) = mpsc::unbounded_channel();
        let started = Instant::now();
        let consuming = consumer.consume(|count, receipt: Receipt| {
            sender
                .send((count, started.elapsed(), tokio::spawn(receipt)))
                .expect("the receiver lives as long as the consumer");
        });
        let publishing = async {
            let published = count(&self.publish(publisher, batches, started, duration).await?);
            let (mut delivered, mut settled) = (Vec::new(), 0);
            while settled < published {
                let (count, at, receipt) =
                    confirmations.recv().await.expect("the sender lives as long as the publisher");
                receipt.await??;
                delivered.push((settled as u32..(settled + count) as u32, at));
                settled += count;
            }
            ensure!(
                settled == published,
                "{published} messages were published, and {settled} delivered"
            );
            Ok(delivered)
        };
        tokio::select! {
            delivered = publishing => delivered,
            ended = consuming => ended.and_then(|()| bail!("the broker ended the subscription")),
        }
    }

    fn payload(&self) -> Bytes {
        let (id, customer, note) =
            ("o-0000000001".into(), "c-4711".into(), "x".repeat(self.payload_bytes));
        let mut order =
            Order { id, customer, quantity: 2, price: 9.99, created_at: 1_796_125_683, note };
        order.note.truncate(2 * self.payload_bytes - order.encoded_len());
        assert_eq!(order.encoded_len(), self.payload_bytes);
        order.encode_to_vec().into()
    }
}

/// Returns keys of 32 hexadecimal digits, like random UUIDs.
fn random_keys(count: u32) -> Vec<String> {
    let (high, low) = (RandomState::new(), RandomState::new());
    let key = |index| format!("{:016x}{:016x}", high.hash_one(index), low.hash_one(index));
    (0..count).map(key).collect()
}

fn count(batches: &[Acknowledged]) -> usize {
    batches.iter().map(|(numbers, _)| numbers.len()).sum()
}

/// How long after the start a message is due at `rate` a second.
fn due(number: u32, rate: u32) -> Duration {
    Duration::from_secs(1) * number / rate
}

/// Waits until message `next` is due, and returns how many are. A thread sleeps, because the timers
/// of tokio count in milliseconds.
async fn wait_until_due(started: Instant, rate: u32, next: u32) -> Result<u32> {
    if let Some(left) = due(next, rate).checked_sub(started.elapsed()) {
        spawn_blocking(move || std::thread::sleep(left)).await?;
    }
    Ok(((started.elapsed().as_secs_f64() * f64::from(rate)) as u32).saturating_sub(next) + 1)
}

/// Each message counts from the time at which it was due, so a stall shows in all that waited for
/// it.
fn latency(batches: &[Acknowledged], rate: u32, duration: Duration) -> Figure {
    let mut waits: Vec<_> = batches
        .iter()
        .flat_map(|(numbers, at)| {
            numbers.clone().map(|number| at.saturating_sub(due(number, rate)))
        })
        .collect();
    if (waits.len() as f64) < 0.9 * f64::from(rate) * duration.as_secs_f64() {
        return Figure::Latency { p50: f64::INFINITY, p99: f64::INFINITY };
    }
    waits.sort_unstable();
    let percentile = |percent: usize| waits[waits.len() * percent / 100].as_secs_f64() * 1e3;
    Figure::Latency { p50: percentile(50), p99: percentile(99) }
}

/// Some brokers update their count a moment after they have acknowledged.
async fn expect_backlog(broker: &impl Broker, expected: usize) -> Result<()> {
    let started = Instant::now();
    loop {
        let backlog = broker.backlog().await?;
        if backlog == expected {
            return Ok(());
        }
        ensure!(
            started.elapsed() < Duration::from_secs(10),
            "the queue has {backlog} unsettled messages instead of {expected}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn processor_seconds() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
}
