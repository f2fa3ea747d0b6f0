//! Measures the overhead of lanes: the rate at which a backlog is drained, its memory, and the time
//! from a kill to the first delivery.
//!
//! Each backlog has a broker of its own, and is compared with one without lanes. `fairness.rs`
//! measures what lanes are for.

use std::time::{Duration, Instant};

use qwerq::{Client, ConsumeOptions};

use crate::drain::drain;
use crate::load::Sample;
use crate::pairs;
use crate::process::{BrokerProcess, Launch};
use crate::publish::CHUNK;
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// The queue that holds the backlog.
pub(crate) const QUEUE: &str = "qwerq-bench-lanes";

/// Messages per lane in the throughput measurement, and in the memory measurement.
const LANE_MESSAGES: u64 = 100;
const SHORT_LANE_MESSAGES: u64 = 10;

/// After this time without publishes, a checkpoint has moved all messages into the store.
pub(crate) const CHECKPOINT_WAIT: Duration = Duration::from_secs(12);

/// Publishes in flight while a backlog is filled.
const WINDOW: usize = 4_096;

/// How the lanes of a backlog are stored.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Layout {
    /// Messages have no lane.
    Plain,
    /// Messages rotate through this many lanes.
    Mixed(u64),
    /// One lane after the other, each with the given number of messages.
    Sorted(u64),
}

/// Starts a broker and publishes a backlog to [`QUEUE`].
pub(crate) async fn filled(
    launch: &Launch,
    sample: &Sample,
    layout: Layout,
    messages: u64,
) -> Result<BrokerProcess, Failure> {
    let broker = BrokerProcess::start(launch)?;
    let target = Target::of(&broker);
    let client = target.connect(WINDOW).await?;
    target.fresh_queue(&client, QUEUE).await?;
    let message = |number: u64| match layout {
        Layout::Plain => sample.message(),
        Layout::Mixed(lanes) => sample.message().lane(format!("tenant-{}", number % lanes)),
        Layout::Sorted(each) => sample.message().lane(format!("tenant-{}", number / each)),
    };
    let publisher = client.publisher(QUEUE);
    let mut receipts = std::collections::VecDeque::new();
    for chunk in 0..messages.div_ceil(CHUNK) {
        let end = messages.min((chunk + 1) * CHUNK);
        receipts.push_back(
            publisher.submit_many((chunk * CHUNK..end).map(message).collect::<Vec<_>>()).await,
        );
        let open = if end == messages {
            0
        } else {
            WINDOW / usize::try_from(CHUNK).expect("a chunk is small")
        };
        while receipts.len() > open
            && let Some(receipt) = receipts.pop_front()
        {
            for result in receipt.await {
                result?;
            }
        }
    }
    client.close().await?;
    Ok(broker)
}

/// Returns the messages per second at which a stored backlog is drained, for the plain, mixed and
/// sorted layouts.
pub(crate) async fn rates(
    launch: &Launch,
    sample: &Sample,
    messages: u64,
    round: usize,
) -> Result<[f64; 3], Failure> {
    let mut brokers = Vec::new();
    for layout in [
        Layout::Plain,
        Layout::Mixed(messages.div_ceil(LANE_MESSAGES)),
        Layout::Sorted(LANE_MESSAGES),
    ] {
        brokers.push(filled(launch, sample, layout, messages).await?);
    }

    tokio::time::sleep(CHECKPOINT_WAIT).await;
    let mut rates = [0.0; 3];
    let [first, last] = pairs::order(round, [1, 2]);
    for at in [first, 0, last] {
        let client = Target::of(&brokers[at]).connect(1).await?;
        rates[at] = messages as f64 / drain(&client, QUEUE, messages).await?.as_secs_f64();
        client.close().await?;
        // Its next checkpoint would slow down the others.
        brokers[at].kill();
    }
    Ok(rates)
}

/// Measurements of a broker that was killed and restarted with a backlog.
pub(crate) struct Restart {
    /// Time from the kill to the first delivery.
    pub(crate) first_delivery: Duration,
    /// `RssAnon` after that delivery. `None` if the system does not report it.
    pub(crate) anonymous_bytes: Option<u64>,
}

/// Measures a restart without lanes, and a restart with many short lanes.
pub(crate) async fn restarts(
    launch: &Launch,
    sample: &Sample,
    messages: u64,
) -> Result<[Restart; 2], Failure> {
    let lanes = Layout::Mixed(messages.div_ceil(SHORT_LANE_MESSAGES));
    Ok([
        restart(filled(launch, sample, Layout::Plain, messages).await?).await?,
        restart(filled(launch, sample, lanes, messages).await?).await?,
    ])
}

async fn restart(mut broker: BrokerProcess) -> Result<Restart, Failure> {
    let killed = Instant::now();
    broker.crash_and_restart()?;
    let client: Client = Target::of(&broker).connect(1).await?;
    let mut subscription = client.consume(QUEUE, ConsumeOptions::new()).await?;
    let mut batch = Vec::new();
    subscription
        .next_batch(&mut batch)
        .await
        .ok_or_else(|| Failure::failed("the broker delivers nothing after its restart"))??;
    Ok(Restart {
        first_delivery: killed.elapsed(),
        anonymous_bytes: broker.memory_bytes("RssAnon").ok(),
    })
}
