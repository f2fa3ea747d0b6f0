//! Measures publish latency while other clients run expensive operations.
//!
//! One client publishes continuously on its own connection and thread. Meanwhile other clients
//! disconnect, list, delete and so on, on a broker that holds millions of messages and a hundred
//! thousand queues. The result is the latency of the first client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use qwerq::{Client, Explain, Message, QueueOptions, StartAt};
use tokio::task::JoinSet;

use crate::latency::Latency;
use crate::process::{BrokerProcess, Launch};
use crate::publish::CHUNK;
use crate::target::Target;
use qwerq_cli_support::broker;
use qwerq_cli_support::failure::Failure;
use qwerq_cli_support::output;

/// The sizes of the test data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sizes {
    /// Messages in the stream.
    stream: u64,
    /// Messages that expire together.
    expiring: u64,
    /// Total number of queues.
    queues: u64,
    /// Queues that one client uses before it disconnects.
    used: u64,
    /// Queues that one client creates by publishing to them.
    made: u64,
    /// Bytes per read. A hundred reads run concurrently.
    read_bytes: u64,
    /// Bytes that a checkpoint moves.
    checkpoint_bytes: u64,
    /// Queues that receive messages at a low rate.
    trickling: u64,
}

impl Sizes {
    const FULL: Sizes = Sizes {
        stream: 5_000_000,
        expiring: 2_000_000,
        queues: 100_000,
        used: 50_000,
        made: 10_000,
        read_bytes: 8 << 20,
        checkpoint_bytes: 48 << 20,
        trickling: 3_000,
    };

    /// Scales all sizes in proportion to the number of messages in the stream.
    pub(crate) fn of(stream: Option<u64>) -> Sizes {
        let full = Sizes::FULL;
        let Some(stream) = stream else { return full };
        let scaled = |size: u64| (size.saturating_mul(stream) / full.stream).max(10);
        Sizes {
            stream: scaled(full.stream),
            expiring: scaled(full.expiring),
            queues: scaled(full.queues),
            used: scaled(full.used),
            made: scaled(full.made),
            read_bytes: scaled(full.read_bytes).min(full.read_bytes),
            checkpoint_bytes: scaled(full.checkpoint_bytes).min(full.checkpoint_bytes),
            trickling: scaled(full.trickling),
        }
    }
}

/// Publish latencies during one operation.
pub(crate) struct Stall {
    /// The operation, such as `disconnect`.
    pub(crate) during: &'static str,
    pub(crate) waits: Latency,
}

impl Stall {
    pub(crate) fn worst_ms(&self) -> f64 {
        self.waits.percentile_us(100.0) / 1e3
    }
}

/// Messages per read.
const READ_MESSAGES: u64 = 8;

/// Number of concurrent reads.
const READS: usize = 100;

/// Number of offsets that a group commits in sequence.
const COMMITS: u64 = 10;

/// How long to keep measuring after an operation returns, because the broker may still be working
/// on it.
const TAIL_TIME: Duration = Duration::from_millis(500);

/// Time between two publishes of the timed client.
const PAUSE: Duration = Duration::from_millis(1);

/// Time between two messages to the low-rate queues.
const TRICKLE_PAUSE: Duration = Duration::from_millis(4);

const STREAM: &str = "stream";
const EXPIRING: &str = "expiring";
const LARGE: &str = "large";
const GROUP: &str = "group";

/// Measures every kind of stall on one broker, which is filled without syncs.
pub(crate) async fn run(launch: &Launch, sizes: Sizes) -> Result<Vec<Stall>, Failure> {
    let mut broker =
        BrokerProcess::start(&Launch { durability: "none".to_owned(), ..launch.clone() })?;
    let expire_at = fill(&Target::of(&broker), sizes).await?;
    broker.restart_with(&launch.durability)?;
    let target = Target::of(&broker);
    let mut stalls = Vec::new();
    stalls.push(during("nothing", &target, pause(Duration::from_secs(1))).await?);
    stalls.push(during("expiry", &target, expiry(&target, expire_at)).await?);

    let client = use_queues(&target, 0..sizes.used).await?;
    stalls.push(during("disconnect", &target, async { Ok(client.close().await?) }).await?);
    stalls.push(during("commit_offset", &target, commit_offsets(&target, sizes)).await?);
    stalls.push(during("reads", &target, reads(&target)).await?);
    stalls.push(
        during("list", &target, async {
            target.connect(1).await?.list_queues().await.map(drop).map_err(Failure::from)
        })
        .await?,
    );
    stalls.push(during("explain", &target, explain(&target, sizes)).await?);
    stalls.push(during("count_versions", &target, count_versions(&target)).await?);
    stalls.push(
        during("new_queues", &target, async {
            use_queues(&target, sizes.queues..sizes.queues + sizes.made).await.map(drop)
        })
        .await?,
    );

    publish_bytes(&target, sizes.checkpoint_bytes).await?;
    stalls.push(during("checkpoint", &target, checkpoint(&target)).await?);
    stalls.push(
        during("deletion", &target, async {
            Ok(target.connect(1).await?.delete_queue(STREAM).await?)
        })
        .await?,
    );
    drop(broker);
    stalls.extend(with_low_rate_queues(launch, sizes).await?);
    Ok(stalls)
}

/// Counts the stream's messages by contract version.
async fn count_versions(target: &Target) -> Result<(), Failure> {
    target.connect(1).await?.schema_counts(STREAM).await?;
    Ok(())
}

/// Measures checkpoints that each follow a publish to many queues.
pub(crate) async fn of_changed_queues(
    launch: &Launch,
    sizes: Sizes,
) -> Result<Vec<Stall>, Failure> {
    let broker = BrokerProcess::start(launch)?;
    let target = Target::of(&broker);
    let mut clients = vec![use_queues(&target, 0..sizes.used).await?];
    target.checkpoint().await?;

    let mut stalls = Vec::new();
    let rounds = if sizes == Sizes::FULL { 3 } else { 1 };
    for _ in 0..rounds {
        clients.push(use_queues(&target, 0..sizes.used).await?);
        stalls.push(during("checkpoint", &target, checkpoint(&target)).await?);
    }
    Ok(stalls)
}

/// Measures on a new broker whose many queues receive messages at a low rate, so that a checkpoint
/// reads many small pieces.
async fn with_low_rate_queues(launch: &Launch, sizes: Sizes) -> Result<Vec<Stall>, Failure> {
    let broker = BrokerProcess::start(launch)?;
    let target = Target::of(&broker);
    let client = use_queues(&target, 0..sizes.trickling).await?;
    let measure = async {
        let low_rate = during("low_rate", &target, checkpoint(&target)).await?;
        let backup = during("backup", &target, back_up(&target)).await?;
        Ok(vec![low_rate, backup])
    };
    tokio::select! {
        stalls = measure => stalls,
        failure = trickle(&client, sizes.trickling) => Err(failure),
    }
}

/// Publishes to one queue after the other, until that fails.
async fn trickle(client: &Client, queues: u64) -> Failure {
    let mut number = 0;
    loop {
        if let Err(error) =
            client.publisher(&name(number % queues)).publish(Message::new("x")).await
        {
            return error.into();
        }
        number += 1;
        tokio::time::sleep(TRICKLE_PAUSE).await;
    }
}

async fn back_up(target: &Target) -> Result<(), Failure> {
    let client = target.connect(1).await?;
    let mut offset = 0;
    loop {
        let part = client.backup_part(offset).await?;
        offset += part.data.len() as u64;
        if part.last {
            return Ok(client.close().await?);
        }
    }
}

async fn pause(time: Duration) -> Result<(), Failure> {
    tokio::time::sleep(time).await;
    Ok(())
}

/// Creates queues and messages, and returns when the expiring messages will expire.
async fn fill(target: &Target, sizes: Sizes) -> Result<Instant, Failure> {
    let client = target.connect(WINDOW).await?;
    let unlimited = || QueueOptions {
        max_messages: Some(1 << 40),
        max_bytes: Some(1 << 50),
        ..QueueOptions::default()
    };
    client
        .create_queue(STREAM, QueueOptions { mode: Some("stream".to_owned()), ..unlimited() })
        .await?;
    client.create_group(STREAM, GROUP, StartAt::Beginning).await?;
    let began = Instant::now();
    publish(&client, STREAM, sizes.stream, || Message::new("x")).await?;
    let each = began.elapsed().div_f64(sizes.stream as f64);

    client.create_queue(LARGE, unlimited()).await?;
    let payload = Bytes::from(vec![
        b'x';
        usize::try_from(sizes.read_bytes / READ_MESSAGES)
            .unwrap_or_default()
    ]);
    publish(&client, LARGE, READ_MESSAGES, || Message::new(payload.clone())).await?;

    let mut making = JoinSet::new();
    for number in 0..sizes.queues {
        let client = client.clone();
        making.spawn(async move {
            client.create_queue(&name(number), QueueOptions::default()).await.map(drop)
        });
        if making.len() >= WINDOW {
            join_one(&mut making).await?;
        }
    }
    while join_one(&mut making).await? {}

    client.create_queue(EXPIRING, unlimited()).await?;
    client.create_group(EXPIRING, GROUP, StartAt::Beginning).await?;
    // Allow enough time to publish all of them and to restart the broker with this data.
    let time =
        each.mul_f64((3 * sizes.expiring + 2 * sizes.stream) as f64) + Duration::from_secs(3);
    let expire_at = Instant::now() + time;
    publish(&client, EXPIRING, sizes.expiring, || {
        Message::new("x").ttl(expire_at.saturating_duration_since(Instant::now()))
    })
    .await?;
    client.close().await?;
    Ok(expire_at)
}

/// Maximum publishes or requests in flight.
const WINDOW: usize = 1_024;

fn name(number: u64) -> String {
    format!("one-of-many.{number}")
}

async fn join_one(tasks: &mut JoinSet<Result<(), qwerq::Error>>) -> Result<bool, Failure> {
    match tasks.join_next().await {
        None => Ok(false),
        Some(ended) => {
            ended.map_err(|error| Failure::failed(error.to_string()))??;
            Ok(true)
        }
    }
}

async fn publish(
    client: &Client,
    queue: &str,
    count: u64,
    message: impl Fn() -> Message,
) -> Result<(), Failure> {
    let publisher = client.publisher(queue);
    let mut receipts = std::collections::VecDeque::new();
    let mut left = count;
    while left > 0 {
        let chunk = left.min(CHUNK);
        left -= chunk;
        receipts.push_back(
            publisher.submit_many((0..chunk).map(|_| message()).collect::<Vec<_>>()).await,
        );
        if receipts.len() > WINDOW / 64 {
            acknowledged(receipts.pop_front()).await?;
        }
    }

    while let Some(receipt) = receipts.pop_front() {
        acknowledged(Some(receipt)).await?;
    }
    Ok(())
}

async fn acknowledged(receipt: Option<qwerq::BatchReceipt>) -> Result<(), Failure> {
    if let Some(receipt) = receipt {
        for result in receipt.await {
            result?;
        }
    }
    Ok(())
}

/// Publishes one message to each of these queues, and returns the client that did so.
async fn use_queues(target: &Target, numbers: std::ops::Range<u64>) -> Result<Client, Failure> {
    let client = target.connect(WINDOW).await?;
    let mut receipts = std::collections::VecDeque::new();
    for number in numbers {
        receipts.push_back(client.submit(&name(number), Message::new("x")).await?);
        if receipts.len() >= WINDOW {
            receipts.pop_front().expect("there are many").await?;
        }
    }
    for receipt in receipts {
        receipt.await?;
    }
    Ok(client)
}

async fn expiry(target: &Target, expire_at: Instant) -> Result<(), Failure> {
    tokio::time::sleep_until(expire_at.into()).await;
    // The queue appears empty at once, however long the broker takes to remove the messages.
    target.connect(1).await?.peek(EXPIRING, 0, 1).await?;
    pause(Duration::from_secs(1)).await
}

async fn commit_offsets(target: &Target, sizes: Sizes) -> Result<(), Failure> {
    let client = target.connect(1).await?;
    for part in 1..=COMMITS {
        client.ack_through(STREAM, GROUP, sizes.stream * part / (COMMITS + 1)).await?;
    }
    Ok(())
}

async fn reads(target: &Target) -> Result<(), Failure> {
    let client = target.connect(1).await?;
    let mut reads = JoinSet::new();
    for _ in 0..READS {
        let client = client.clone();
        reads.spawn(async move {
            client.peek(LARGE, 0, u32::try_from(READ_MESSAGES).expect("a few")).await.map(drop)
        });
    }
    while join_one(&mut reads).await? {}
    Ok(())
}

async fn explain(target: &Target, sizes: Sizes) -> Result<(), Failure> {
    let client = target.connect(1).await?;
    let last = client.peek(STREAM, sizes.stream - 1, 1).await?;
    let id = last
        .first()
        .map(|message| Bytes::copy_from_slice(message.id.as_bytes()))
        .ok_or_else(|| Failure::failed("the stream has lost its last message"))?;
    client.explain(Explain { queue: STREAM.to_owned(), id, ..Explain::default() }).await?;
    Ok(())
}

/// Publishes messages that the next checkpoint has to move.
async fn publish_bytes(target: &Target, bytes: u64) -> Result<(), Failure> {
    const MESSAGE_BYTES: usize = 1 << 10;
    let client = target.connect(WINDOW).await?;
    let payload = Bytes::from_static(&[b'x'; MESSAGE_BYTES]);
    publish(&client, LARGE, bytes.div_ceil(MESSAGE_BYTES as u64), || Message::new(payload.clone()))
        .await?;
    Ok(client.close().await?)
}

/// Waits for the next checkpoint to complete.
async fn checkpoint(target: &Target) -> Result<(), Failure> {
    /// The broker checkpoints within ten seconds of the first entry.
    const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);
    let before = target.checkpoints();
    let began = Instant::now();
    while target.checkpoints() <= before && began.elapsed() < CHECKPOINT_TIMEOUT {
        pause(Duration::from_millis(100)).await?;
    }
    Ok(())
}

/// Times a publisher during an operation. If the operation fails, as when the broker drops a
/// client, the error is reported and the timings still count.
async fn during(
    name: &'static str,
    target: &Target,
    happening: impl Future<Output = Result<(), Failure>>,
) -> Result<Stall, Failure> {
    let watched = TimedPublisher::start(target)?;
    if let Err(failure) = happening.await {
        output::note_lines(failure.report_at(name));
    }
    pause(TAIL_TIME).await?;
    Ok(Stall { during: name, waits: watched.stop()? })
}

/// A client that publishes sequentially and records its latency, until it is stopped.
struct TimedPublisher {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<Latency, Failure>>,
}

impl TimedPublisher {
    /// Starts the client, and waits for its first publish.
    fn start(target: &Target) -> Result<TimedPublisher, Failure> {
        let stop = Arc::new(AtomicBool::new(false));
        let (began, beginning) = mpsc::channel();
        let target = target.clone();
        let stopped = Arc::clone(&stop);
        // Use a separate thread, because the main thread is busy decoding the other clients'
        // replies.
        let thread = std::thread::spawn(move || broker::block_on(watch(&target, &stopped, &began)));
        // A closed channel means that the thread exited; `stop` reports why.
        let _ = beginning.recv();
        Ok(TimedPublisher { stop, thread })
    }

    fn stop(self) -> Result<Latency, Failure> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread
            .join()
            .unwrap_or_else(|_| Err(Failure::failed("the client that was watched panicked")))
    }
}

async fn watch(
    target: &Target,
    stop: &AtomicBool,
    began: &mpsc::Sender<()>,
) -> Result<Latency, Failure> {
    let client = target.connect(1).await?;
    let publisher = client.publisher("watched");
    publisher.publish(Message::new("x")).await?;
    // The receiver is gone if the benchmark was interrupted.
    let _ = began.send(());
    let mut waits = Latency::new();
    while !stop.load(Ordering::Relaxed) {
        let sent = Instant::now();
        publisher.publish(Message::new("x")).await?;
        waits.record_one_of_many(sent.elapsed(), PAUSE);
        tokio::time::sleep(PAUSE).await;
    }
    client.close().await?;
    Ok(waits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_keep_their_proportions() {
        assert_eq!(Sizes::of(None), Sizes::FULL);
        let small = Sizes::of(Some(50_000));
        assert_eq!(
            (small.stream, small.expiring, small.queues, small.used, small.made),
            (50_000, 20_000, 1_000, 500, 100)
        );
        assert_eq!(Sizes::of(Some(1)).queues, 10);
    }
}
