//! Measures publishing, either as fast as the window allows or at a fixed rate. A message counts
//! once it is durably acknowledged.

use std::time::{Duration, Instant};

use qwerq::{BatchReceipt, Client};
use tokio::sync::mpsc;

use crate::latency::Latency;
use crate::load::{Load, Sample, Until};
use crate::target::Target;
use qwerq_cli_support::failure::Failure;

/// Number of messages passed to the client in one call.
pub(crate) const CHUNK: u64 = 128;

/// How long a broker is warmed up.
const WARM_UP: Duration = Duration::from_millis(700);

/// The results of a publish run.
pub(crate) struct Publishes {
    pub(crate) messages: u64,
    pub(crate) elapsed: Duration,
    /// Time from due to acknowledged. With a rate, every message is sampled; otherwise only the
    /// first of each chunk.
    pub(crate) latency: Latency,
    /// Mean number of messages per durable commit, if the broker reports commits.
    pub(crate) mean_batch: Option<f64>,
}

impl Publishes {
    pub(crate) fn per_second(&self) -> f64 {
        self.messages as f64 / self.elapsed.as_secs_f64()
    }
}

/// Publishes to fresh queues, which are removed afterwards.
pub(crate) async fn run(
    target: &Target,
    load: &Load,
    sample: &Sample,
    contract: bool,
) -> Result<Publishes, Failure> {
    load.prepare(target, sample, contract).await?;
    let mut clients = Vec::new();
    for _ in 0..load.connections {
        clients.push(target.connect(load.window).await?);
    }
    let commits = target.commits();
    let started = Instant::now();
    let outcome = publish(&clients, load, sample).await?;
    let elapsed = started.elapsed();
    let mean_batch = mean_batch(outcome.messages, commits, target.commits());
    for client in clients {
        client.close().await?;
    }
    load.clean_up(target).await?;
    Ok(Publishes { elapsed, mean_batch, ..outcome })
}

/// Publishes briefly and deletes the messages, so that the journal writes to recycled segments as
/// it does in production.
pub(crate) async fn warm_up(target: &Target, load: &Load, sample: &Sample) -> Result<(), Failure> {
    let load = Load {
        queues: 1,
        connections: 1,
        rate: None,
        until: Until::Elapsed(WARM_UP),
        ..load.clone()
    };
    run(target, &load, sample, false).await.map(drop)
}

/// Publishes on all clients concurrently until the load ends and every message is acknowledged.
pub(crate) async fn publish(
    clients: &[Client],
    load: &Load,
    sample: &Sample,
) -> Result<Publishes, Failure> {
    let (sender, submitted) = mpsc::unbounded_channel();
    let queues = load.queue_names();
    let mut connections = tokio::task::JoinSet::new();
    for (index, client) in clients.iter().enumerate() {
        let publisher = client.publisher(&queues[index % queues.len()]);
        let load = load.clone();
        let sample = sample.clone();
        let sender = sender.clone();
        connections.spawn(async move {
            let mut pace = load.pace();
            loop {
                let first = pace.sent;
                let count = pace.due(CHUNK).await;
                if count == 0 {
                    return Ok(());
                }
                let due = pace.due_at(first);
                let interval = pace.interval();
                let messages: Vec<_> =
                    (first..first + count).map(|n| load.message(&sample, n)).collect();
                let receipt = publisher.submit_many(messages).await;
                if sender.send(Submitted { due, interval, receipt }).is_err() {
                    // The collector has failed, and reports the error.
                    return Ok(());
                }
            }
        });
    }

    drop(sender);
    let collected = collect(submitted).await;
    while let Some(ended) = connections.join_next().await {
        let ended: Result<(), qwerq::Error> =
            ended.map_err(|error| Failure::failed(error.to_string()))?;
        ended?;
    }
    let (messages, latency) = collected?;
    Ok(Publishes { messages, elapsed: Duration::ZERO, latency, mean_batch: None })
}

/// Messages that were handed to the client together.
struct Submitted {
    /// When the first message was due.
    due: Instant,
    /// The time between the messages' due times, or `None` if there is no rate.
    interval: Option<Duration>,
    receipt: BatchReceipt,
}

/// Waits for every receipt. A refusal ends the run, because the result would otherwise measure
/// refusals.
async fn collect(
    mut submitted: mpsc::UnboundedReceiver<Submitted>,
) -> Result<(u64, Latency), Failure> {
    let mut messages = 0;
    let mut latency = Latency::new();
    while let Some(Submitted { due, interval, receipt }) = submitted.recv().await {
        let mut count = 0;
        for result in receipt.await {
            result?;
            count += 1;
        }
        messages += u64::from(count);
        let acknowledged = Instant::now();
        match interval {
            Some(interval) => {
                for n in 0..count {
                    latency.record(acknowledged.saturating_duration_since(due + interval * n));
                }
            }
            None => latency.record(acknowledged.saturating_duration_since(due)),
        }
    }
    Ok((messages, latency))
}

fn mean_batch(messages: u64, before: Option<f64>, after: Option<f64>) -> Option<f64> {
    let commits = after? - before?;
    (commits > 0.0).then(|| messages as f64 / commits)
}
